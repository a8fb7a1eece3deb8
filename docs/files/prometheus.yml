global:
  # The alerts assume this interval.
  scrape_interval: 15s

scrape_configs:
  - job_name: leaderboard-node
    scheme: https
    tls_config: { ca_file: /etc/prometheus/leaderboard-ca.pem }
    static_configs:
      - targets: ["10.0.0.1:8081", "10.0.0.2:8081", "10.0.0.3:8081"]
    # An API key with the scope read. Leave this out if the nodes have no keys.
    authorization: { credentials_file: /etc/prometheus/leaderboard.key }

  - job_name: leaderboard-balancer
    metrics_path: /lb/metrics
    scheme: https
    tls_config: { ca_file: /etc/prometheus/leaderboard-ca.pem }
    static_configs:
      - targets: ["10.0.0.4:8080"]
    authorization: { credentials_file: /etc/prometheus/leaderboard.key }

rule_files: [leaderboard-alerts.yml]
