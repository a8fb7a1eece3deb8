# Three nodes, the balancer and the continuous backup: see docs/containers.md.
name: leaderboard

x-container: &container
  image: leaderboard:local
  pull_policy: never
  restart: unless-stopped
  # As process 1, a command of `docker compose run` would ignore Ctrl-C.
  init: true
  read_only: true
  # An import writes its refused rows there.
  working_dir: /tmp
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 30s
  # By default, Docker keeps logs without a limit.
  logging:
    driver: json-file
    options: {max-size: 20m, max-file: "5"}

x-node: &node
  <<: *container
  command:
    - node
    - --id-from-hostname
    - --peers=1=leaderboard-0:7081,2=leaderboard-1:7081,3=leaderboard-2:7081
    - --advertise={hostname}:7081
    - --raft=0.0.0.0:7081
    - --http=0.0.0.0:8081
    - --data-dir=/var/lib/leaderboard/data
    - --api-keys=/run/secrets/leaderboard/keys
    - --tls-ca=/run/secrets/leaderboard/ca.pem
    - --tls-cert=/run/secrets/leaderboard/n{id}.pem
    - --tls-key=/run/secrets/leaderboard/n{id}.key
  # For `docker compose exec`.
  env_file: secrets/node.env
  environment:
    LEADERBOARD_ENDPOINTS: leaderboard-0:8081,leaderboard-1:8081,leaderboard-2:8081
    # The network of the containers does not leave this machine.
    LEADERBOARD_INSECURE_CLIENTS: "true"
  # Raise the backup's limit with it.
  mem_limit: 1g

services:
  leaderboard-0:
    <<: *node
    hostname: leaderboard-0
    volumes:
      - data-0:/var/lib/leaderboard
      - ./secrets/mounted:/run/secrets/leaderboard:ro
      # For imports and exports with `docker compose exec`. A tmpfs would count against the node's memory.
      - /tmp
  leaderboard-1:
    <<: *node
    hostname: leaderboard-1
    volumes:
      - data-1:/var/lib/leaderboard
      - ./secrets/mounted:/run/secrets/leaderboard:ro
      - /tmp
  leaderboard-2:
    <<: *node
    hostname: leaderboard-2
    volumes:
      - data-2:/var/lib/leaderboard
      - ./secrets/mounted:/run/secrets/leaderboard:ro
      - /tmp
  balancer:
    <<: *container
    command:
      - balancer
      - --listen=0.0.0.0:8080
      - --nodes=leaderboard-0:8081,leaderboard-1:8081,leaderboard-2:8081
      - --api-keys=/run/secrets/leaderboard/keys
    env_file: secrets/balancer.env
    environment:
      # Only while the port is published on loopback.
      LEADERBOARD_INSECURE_CLIENTS: "true"
    volumes:
      - balancer-secrets:/run/secrets/leaderboard:ro
    depends_on:
      balancer-secrets: {condition: service_healthy}
    ports: ["127.0.0.1:8080:8080"]
    healthcheck:
      test:
        - CMD
        - sh
        - -c
        - for s in http https; do curl -fsSk -m 2 --noproxy '*' $$s://$$0 && exit; done; exit 1
        - 127.0.0.1:8080/readyz
    mem_limit: 512m
  backup:
    <<: *container
    command: [backup, follow, /var/lib/leaderboard/archive]
    # The other services start without this file too. make-secrets adds it.
    env_file:
      - path: secrets/backup.env
        required: false
    environment:
      LEADERBOARD_ENDPOINTS: leaderboard-0:8081,leaderboard-1:8081,leaderboard-2:8081
    volumes:
      - backup:/var/lib/leaderboard
      - /tmp
    # The backup has no port, but tells a node when it is up to date and its archive is sound.
    healthcheck:
      test:
        - CMD
        - sh
        - -c
        - leaderboard status -o json | grep -Eq '"backup_age_seconds":\s*[12]?[0-9]\b'
      # `status` also waits for nodes that do not answer.
      timeout: 30s
    # Three times a node's: `restore-board` holds the boards with and without the mistake, and its upload.
    mem_limit: 3g
  # Keeps a copy of the balancer's files up to date. A mount of their directory would give it the nodes' private keys,
  # and a mount of a single file keeps the old content when an editor replaces the file.
  balancer-secrets:
    <<: *container
    entrypoint: [sh, -c]
    command:
      - |
        trap 'exit 0' TERM
        cd /var/lib/leaderboard || exit
        while true; do
          # The health check waits for the last one.
          for name in ca.pem http.pem http.key token-keys keys; do
            original=/run/secrets/leaderboard/$$name
            if [ -e "$$original" ]; then
              cmp -s "$$original" "$$name" || { install -m 644 "$$original" .new && mv .new "$$name"; }
            elif [ -e "$$name" ]; then
              rm "$$name"
            fi
          done
          # The balancer takes a content that lasts for a second, so it skips a copy of a half-written file.
          sleep 0.5
        done
    network_mode: none
    volumes:
      - balancer-secrets:/var/lib/leaderboard
      - ./secrets/mounted:/run/secrets/leaderboard:ro
    healthcheck:
      test: [CMD, cmp, /run/secrets/leaderboard/keys, /var/lib/leaderboard/keys]
    mem_limit: 32m

volumes:
  data-0:
  data-1:
  data-2:
  backup:
  balancer-secrets:
