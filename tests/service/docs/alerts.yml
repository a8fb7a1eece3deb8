# Cases for `promtool test rules`.
rule_files: [../../../docs/files/leaderboard-alerts.yml]
tests:
  - name: healthy, with a former member and damage of long ago
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'raft_peer_up{job="leaderboard-node",instance="a",peer="2"}', values: 1x300 }
      - { series: 'raft_peer_up{job="leaderboard-node",instance="a",peer="3"}', values: NaN NaN }
      - { series: 'raft_stalled{job="leaderboard-node",instance="a",cause="apply"}', values: 0x300 }
      - { series: 'leaderboard_build_info{job="leaderboard-node",instance="a",commit="a"}', values: 1x300 }
      - { series: 'wal_damages_total{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'process_start_time_seconds{job="leaderboard-node",instance="a"}', values: 0x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: []
  - name: a balancer is down
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'up{job="leaderboard-balancer",instance="c"}', values: 0x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="LeaderboardBalancerDown"}', value: 1 }
  - name: the leader cannot commit
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'raft_stalled{job="leaderboard-node",instance="a",cause="replication"}', values: 1x300 }
      - { series: 'raft_peer_up{job="leaderboard-node",instance="a",peer="2"}', values: 0 0 0 1 0 0 0 1 0 0 0 1 0 0 0 1 0 0 0 1 0 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="LeaderboardWritesStall"}', value: 1 }
          - { labels: '{alertname="LeaderboardLinkDown"}', value: 1 }
  - name: a former leader hangs
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'raft_is_leader{job="leaderboard-node",instance="b"}', values: 0x300 }
      - { series: 'raft_stalled{job="leaderboard-node",instance="b",cause="apply"}', values: 1x300 }
      - { series: 'raft_stall_step_downs_total{job="leaderboard-node",instance="b",cause="apply"}', values: 0 1x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="LeaderboardNodeStalled"}', value: 1 }
          - { labels: '{alertname="LeaderboardLeaderGaveWay"}', value: 1 }
  - name: a follower cannot forward
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'raft_unfit{job="leaderboard-node",instance="b",reason="forwarding"}', values: 1x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="LeaderboardNodeUnfit"}', value: 1 }
  - name: damage at the start
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'wal_damages_total{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'process_start_time_seconds{job="leaderboard-node",instance="a"}', values: 0x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="LeaderboardDiskDamaged"}', value: 1 }
  - name: memory is full
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'leaderboard_memory_full{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'leaderboard_memory_used_bytes{job="leaderboard-node",instance="a"}', values: 9x300 }
      - { series: 'leaderboard_memory_max_bytes{job="leaderboard-node",instance="a"}', values: 9x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="LeaderboardMemoryFull"}', value: 1 }
          - { labels: '{alertname="LeaderboardMemoryNearlyFull"}', value: 1 }
  - name: two commits
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'raft_is_leader{job="leaderboard-node",instance="b"}', values: 0x300 }
      - { series: 'leaderboard_build_info{job="leaderboard-node",instance="a",commit="a"}', values: 1x300 }
      - { series: 'leaderboard_build_info{job="leaderboard-node",instance="b",commit="b"}', values: 1x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="LeaderboardVersionsMixed"}', value: 1 }
  - name: the backup moves to another node after 10 minutes, and stops after 30
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'backup_current_timestamp_seconds{job="leaderboard-node",instance="a"}', values: 0+15x40 600x260 }
      - { series: 'backup_current_timestamp_seconds{job="leaderboard-node",instance="b"}', values: 0x40 615+15x79 1800x180 }
      - { series: 'backup_current_timestamp_seconds{job="leaderboard-node",instance="c"}', values: 0x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 38m
        exp_samples:
          - { labels: '{alertname="LeaderboardBackupStopped"}', value: 1 }
  - name: there never was a backup
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'backup_current_timestamp_seconds{job="leaderboard-node",instance="a"}', values: 0x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LeaderboardBackupStopped"}', value: 1 }
  - name: findings without another metric
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'leaderboard_finding{job="leaderboard-node",instance="a",cause="balancer_unconfirmed"}', values: 1x300 }
      - { series: 'leaderboard_finding{job="leaderboard-balancer",instance="b",cause="cluster_replaced"}', values: 1x300 }
      - { series: 'leaderboard_finding{job="leaderboard-node",instance="a",cause="files_refused"}', values: 1x300 }
      - { series: 'leaderboard_finding{job="leaderboard-node",instance="a",cause="certificate_invalid"}', values: 1x300 }
      - { series: 'leaderboard_finding{job="leaderboard-node",instance="a",cause="authority_expiring"}', values: 1x300 }
      - { series: 'leaderboard_finding{job="leaderboard-node",instance="a",cause="joining"}', values: 1x300 }
      - { series: 'leaderboard_finding{job="leaderboard-node",instance="a",cause="not_a_member"}', values: 1x300 }
      - { series: 'leaderboard_finding{job="leaderboard-node",instance="a",cause="no_leader"}', values: 1x300 }
      - { series: 'leaderboard_finding{job="leaderboard-node",instance="a",cause="leader_not_a_member"}', values: 1x300 }
      - { series: 'leaderboard_finding{job="leaderboard-node",instance="a",cause="follower_silent"}', values: 1x300 }
      - { series: 'leaderboard_finding{job="leaderboard-node",instance="a",cause="entries_lost"}', values: 1x300 }
      - { series: 'leaderboard_finding{job="leaderboard-node",instance="a",cause="disk_hangs"}', values: 1x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LeaderboardBalancerRefusesWrites"}', value: 1 }
          - { labels: '{alertname="LeaderboardClusterReplaced"}', value: 1 }
          - { labels: '{alertname="LeaderboardCertificateInvalid"}', value: 1 }
          - { labels: '{alertname="LeaderboardFilesRefused"}', value: 1 }
          - { labels: '{alertname="LeaderboardAuthorityExpires"}', value: 1 }
          - { labels: '{alertname="LeaderboardDiskHangs"}', value: 1 }
          - { labels: '{alertname="LeaderboardFollowerSilent"}', value: 1 }
          - { labels: '{alertname="LeaderboardNodeLeftOut"}', value: 5 }
  - name: of three unfit nodes, two have a more exact alert
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'raft_unfit{job="leaderboard-node",instance="b",reason="state_machine"}', values: 1x300 }
      - { series: 'raft_stalled{job="leaderboard-node",instance="b",cause="apply"}', values: 1x300 }
      - { series: 'raft_unfit{job="leaderboard-node",instance="c",reason="state_machine"}', values: 1x300 }
      - { series: 'raft_stalled{job="leaderboard-node",instance="c",cause="apply"}', values: 0x300 }
      - { series: 'raft_unfit{job="leaderboard-node",instance="d",reason="disk_full"}', values: 1x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LeaderboardNodeStalled"}', value: 1 }
          - { labels: '{alertname="LeaderboardNodeUnfit"}', value: 1 }
          - { labels: '{alertname="LeaderboardDiskFull"}', value: 1 }
  - name: one node is ahead, one is behind, and one is only scraped later than the leader
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'raft_commit_index{job="leaderboard-node",instance="a"}', values: 10+10x300 }
      - { series: 'raft_applied_index{job="leaderboard-node",instance="b"}', values: 9000x300 }
      - { series: 'raft_applied_index{job="leaderboard-node",instance="c"}', values: 1x300 }
      - { series: 'raft_applied_index{job="leaderboard-node",instance="d"}', values: 19+10x300 }
      - { series: 'raft_follower_lag_entries{job="leaderboard-node",instance="a",peer="3"}', values: 200000x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="LeaderboardNodeAhead"}', value: 1 }
          - { labels: '{alertname="LeaderboardNodeStandsStill"}', value: 1 }
          - { labels: '{alertname="LeaderboardFollowerBehind"}', value: 1 }
  - name: one node is down, and the log of the other is missing
    interval: 15s
    input_series:
      - { series: 'up{job="leaderboard-node",instance="a"}', values: 0x300 }
      - { series: 'raft_logs_missing_total{job="leaderboard-node",instance="b"}', values: 1x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LeaderboardHasNoLeader"}', value: 1 }
          - { labels: '{alertname="LeaderboardNodeDown"}', value: 1 }
          - { labels: '{alertname="LeaderboardLogMissing"}', value: 1 }
  - name: two leaders, and two states
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'raft_is_leader{job="leaderboard-node",instance="b"}', values: 1x300 }
      - { series: 'state_diverged{job="leaderboard-node",instance="c"}', values: 1x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LeaderboardTwoLeaders"}', value: 1 }
          - { labels: '{alertname="LeaderboardStateDiverged"}', value: 1 }
  - name: a wrong clock, and little space
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'raft_peer_clock_ahead_seconds{job="leaderboard-node",instance="a",peer="2"}', values: -60x300 }
      - { series: 'board_time_ahead_seconds{job="leaderboard-node",instance="a"}', values: 60x300 }
      - { series: 'disk_free_bytes{job="leaderboard-node",instance="a"}', values: 9x300 }
      - { series: 'disk_total_bytes{job="leaderboard-node",instance="a"}', values: 99x300 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LeaderboardClocksApart"}', value: 1 }
          - { labels: '{alertname="LeaderboardDaysStandStill"}', value: 1 }
          - { labels: '{alertname="LeaderboardDiskNearlyFull"}', value: 1 }
  - name: one balancer reaches no node, one misses a node, and one has just lost all
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'balancer_node_healthy{job="leaderboard-balancer",instance="c",node="a"}', values: 0x300 }
      - { series: 'balancer_node_healthy{job="leaderboard-balancer",instance="c",node="b"}', values: 0x300 }
      - { series: 'balancer_node_healthy{job="leaderboard-balancer",instance="c",node="former"}', values: NaN NaN NaN NaN NaN NaN NaN NaN NaN }
      - { series: 'balancer_node_healthy{job="leaderboard-balancer",instance="d",node="a"}', values: 0x300 }
      - { series: 'balancer_node_healthy{job="leaderboard-balancer",instance="d",node="b"}', values: 1x300 }
      - { series: 'balancer_node_healthy{job="leaderboard-balancer",instance="e",node="a"}', values: 1x6 0x300 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="LeaderboardBalancerHasNoNode",instance="c"}', value: 1 }
  - name: clients queue at two balancers, seldom at a third, and during one spike at a fourth
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'http_intake_busy_seconds_total{job="leaderboard-balancer",instance="c",queue="connections"}', values: 0+15x300 }
      - { series: 'http_intake_busy_seconds_total{job="leaderboard-balancer",instance="c",queue="requests"}', values: 0+15x300 }
      - { series: 'http_intake_busy_seconds_total{job="leaderboard-balancer",instance="d",queue="requests"}', values: 0+13x300 }
      - { series: 'http_intake_busy_seconds_total{job="leaderboard-balancer",instance="e",queue="requests"}', values: 0+3x300 }
      - { series: 'http_intake_busy_seconds_total{job="leaderboard-balancer",instance="f",queue="requests"}', values: 0x19 0+15x12 180x300 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LeaderboardBalancerBusy",instance="c"}', value: 1 }
          - { labels: '{alertname="LeaderboardBalancerBusy",instance="d"}', value: 1 }
  - name: one balancer fails many requests, one few, one is idle, and one had a short outage
    interval: 15s
    input_series:
      - { series: 'raft_is_leader{job="leaderboard-node",instance="a"}', values: 1x300 }
      - { series: 'balancer_requests_total{job="leaderboard-balancer",instance="c"}', values: 0+100x300 }
      - { series: 'balancer_requests_failed_total{job="leaderboard-balancer",instance="c"}', values: 0+5x300 }
      - { series: 'balancer_requests_total{job="leaderboard-balancer",instance="d"}', values: 0+10000x300 }
      - { series: 'balancer_requests_failed_total{job="leaderboard-balancer",instance="d"}', values: 0+5x300 }
      - { series: 'balancer_requests_total{job="leaderboard-balancer",instance="e"}', values: 0x300 }
      - { series: 'balancer_requests_failed_total{job="leaderboard-balancer",instance="e"}', values: 0x300 }
      - { series: 'balancer_requests_total{job="leaderboard-balancer",instance="f"}', values: 0+100x300 }
      - { series: 'balancer_requests_failed_total{job="leaderboard-balancer",instance="f"}', values: 0x19 100 200x300 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LeaderboardBalancerFails",instance="c"}', value: 1 }
