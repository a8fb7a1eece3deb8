# Nodes and balancers, for Kubernetes 1.31 or later: see docs/containers.md.
apiVersion: v1
kind: Service
metadata:
  name: leaderboard-nodes
spec:
  clusterIP: None
  # A node gets ready only after the others have found it.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: leaderboard, app.kubernetes.io/component: node}
  ports:
    - {name: raft, port: 7081}
    - {name: https, port: 8081}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: leaderboard
spec:
  serviceName: leaderboard-nodes
  replicas: 3
  # A lone pod is never ready, nor is one that waits to be added. Updates still go one by one.
  podManagementPolicy: Parallel
  # With the type alone, a pod that is deleted during an update can come back with the old template.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  selector:
    matchLabels: {app.kubernetes.io/name: leaderboard, app.kubernetes.io/component: node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: leaderboard, app.kubernetes.io/component: node}
    spec:
      automountServiceAccountToken: false
      # Their variables would begin with LEADERBOARD_, like the options.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 70
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: leaderboard, app.kubernetes.io/component: node}
      containers:
        - name: node
          image: leaderboard:local
          args:
            - node
            - --id-from-hostname
            # The initial members, whatever the number of replicas.
            - "--peers=1=leaderboard-0.leaderboard-nodes:7081,\
              2=leaderboard-1.leaderboard-nodes:7081,\
              3=leaderboard-2.leaderboard-nodes:7081"
            - --advertise={hostname}.leaderboard-nodes:7081
            - --raft=0.0.0.0:7081
            - --http=0.0.0.0:8081
            - --data-dir=/var/lib/leaderboard/data
            - --api-keys=/run/secrets/leaderboard/keys
            - --http-tls-cert=/run/secrets/leaderboard/http.pem
            - --http-tls-key=/run/secrets/leaderboard/http.key
            - --tls-ca=/run/secrets/leaderboard/ca.pem
            - --tls-cert=/run/secrets/leaderboard/n{id}.pem
            - --tls-key=/run/secrets/leaderboard/n{id}.key
            - --log-format=json
          # For `kubectl exec`. An import writes its refused rows to the working directory.
          workingDir: /tmp
          env:
            - name: LEADERBOARD_ENDPOINTS
              value: "https://leaderboard-0.leaderboard-nodes:8081,\
                https://leaderboard-1.leaderboard-nodes:8081,\
                https://leaderboard-2.leaderboard-nodes:8081"
            - {name: LEADERBOARD_CA, value: /run/secrets/leaderboard/ca.pem}
            - name: LEADERBOARD_API_KEY
              valueFrom:
                secretKeyRef: {name: leaderboard, key: admin-key}
          ports:
            - {name: raft, containerPort: 7081}
            - {name: https, containerPort: 8081}
          # Unlike httpGet, the probes pass with and without TLS for clients.
          startupProbe:
            exec: &livez
              command:
                - sh
                - -c
                - for s in http https; do curl -fsSk -m 4 --noproxy '*' $s://$0 && exit; done; exit 1
                - 127.0.0.1:8081/livez
            timeoutSeconds: 10
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            exec: *livez
            timeoutSeconds: 10
            failureThreshold: 6
          # Passes only at a member that has applied all that is committed.
          readinessProbe:
            exec:
              command:
                - sh
                - -c
                - for s in http https; do curl -fsSk -m 2 --noproxy '*' $s://$0 && exit; done; exit 1
                - 127.0.0.1:8081/readyz
            periodSeconds: 2
            timeoutSeconds: 5
          # The pod that was updated before has a new address, and DNS may cache its old one for 30 s.
          lifecycle:
            preStop:
              sleep: {seconds: 35}
          # The node takes the limit as its --memory-max.
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/leaderboard}
            - {name: secrets, mountPath: /run/secrets/leaderboard, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        # For imports and exports with `kubectl exec`. On disk, because memory would count against the node's limit.
        - name: tmp
          emptyDir: {}
        - name: secrets
          secret: {secretName: leaderboard, defaultMode: 288}  # 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: leaderboard-nodes
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: leaderboard, app.kubernetes.io/component: node}
---
apiVersion: v1
kind: Service
metadata:
  name: leaderboard
spec:
  selector: {app.kubernetes.io/name: leaderboard, app.kubernetes.io/component: balancer}
  ports:
    - {name: https, port: 8080}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: leaderboard-balancer
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: leaderboard, app.kubernetes.io/component: balancer}
  template:
    metadata:
      labels: {app.kubernetes.io/name: leaderboard, app.kubernetes.io/component: balancer}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: balancer
          image: leaderboard:local
          args:
            - balancer
            - --listen=0.0.0.0:8080
            - "--nodes=https://leaderboard-0.leaderboard-nodes:8081,\
              https://leaderboard-1.leaderboard-nodes:8081,\
              https://leaderboard-2.leaderboard-nodes:8081"
            - --nodes-ca=/run/secrets/leaderboard/ca.pem
            - --api-keys=/run/secrets/leaderboard/keys
            - --http-tls-cert=/run/secrets/leaderboard/http.pem
            - --http-tls-key=/run/secrets/leaderboard/http.key
            - --log-format=json
          env:
            - name: LEADERBOARD_NODES_KEY
              valueFrom:
                secretKeyRef: {name: leaderboard, key: balancer-key}
          ports:
            - {name: https, containerPort: 8080}
          # No liveness or readiness probe: they would queue with the clients of a busy balancer, and
          # Kubernetes would then restart or withdraw all replicas together.
          # A new pod gets clients once it reaches a node, and may wait an hour for that.
          startupProbe:
            exec:
              command:
                - sh
                - -c
                - for s in http https; do curl -fsSk -m 2 --noproxy '*' $s://$0 && exit; done; exit 1
                - 127.0.0.1:8080/readyz?level=stale
            periodSeconds: 2
            failureThreshold: 1800
            timeoutSeconds: 5
          # Connections keep arriving until the Service has dropped the pod.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          resources:
            requests: {cpu: 250m, memory: 128Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: secrets, mountPath: /run/secrets/leaderboard, readOnly: true}
      volumes:
        - name: secrets
          secret:
            secretName: leaderboard
            # Skips the items that the Secret lacks. Without `keys`, the balancer refuses to start.
            optional: true
            items:
              - {key: keys, path: keys}
              - {key: token-keys, path: token-keys}
              - {key: ca.pem, path: ca.pem}
              - {key: http.pem, path: http.pem}
              - {key: http.key, path: http.key}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: leaderboard-balancer
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app.kubernetes.io/name: leaderboard, app.kubernetes.io/component: balancer}
