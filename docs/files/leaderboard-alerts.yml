# Alerts for the leaderboard. `page`: users or data are harmed now. `ticket`: look at it on the next working day.
# The job names match prometheus.yml. `causes` lists the findings of `leaderboard status` that an alert sees.
groups:
  - name: leaderboard
    rules:
      - alert: LeaderboardHasNoLeader
        expr: max(raft_is_leader{job="leaderboard-node"}) < 1 or absent(raft_is_leader{job="leaderboard-node"})
        for: 30s
        labels: { severity: page }
        annotations:
          causes: no_leader
          summary: The cluster has no leader and cannot accept writes
          action: Run `leaderboard status`, and start the nodes that do not answer. A majority must run and reach each other.

      - alert: LeaderboardWritesStall
        expr: raft_stalled > 0 and on (job, instance) raft_is_leader == 1
        for: 30s
        labels: { severity: page }
        annotations:
          causes: commit_stalls
          summary: The leader {{ $labels.instance }} makes no progress ({{ $labels.cause }}), so writes time out
          action: Run `leaderboard status`, which names the cause. Check packet loss, the MTU, and the disks of the followers.

      - alert: LeaderboardBalancerDown
        expr: up{job="leaderboard-balancer"} == 0
        for: 1m
        labels: { severity: page }
        annotations:
          causes: no_answer request_refused
          summary: The balancer {{ $labels.instance }} does not answer
          action: If its process has ended or is idle, restart it. If it is busy, add balancers, because scrapes queue with its clients.

      - alert: LeaderboardMemoryFull
        expr: leaderboard_memory_full > 0
        for: 1m
        labels: { severity: page }
        annotations:
          causes: memory_full
          summary: The memory of {{ $labels.instance }} is full, so new players and boards are refused
          action: Delete a board, or raise --memory-max on all nodes.

      - alert: LeaderboardStateDiverged
        expr: state_diverged > 0
        labels: { severity: page }
        annotations:
          causes: diverged
          summary: The scores on {{ $labels.instance }} differ from the leader's
          action: In `leaderboard status`, compare DIGEST between nodes with the same APPLIED. Remove the node that differs, which may be the
            leader, and add it again with an empty directory. Keep the old one. Report the bug with its log.

      - alert: LeaderboardFails
        expr: >
          sum(rate(http_request_seconds_count{job="leaderboard-node", route!~"/readyz|/livez|/metrics", status=~"5.."}[5m]))
          / sum(rate(http_request_seconds_count{job="leaderboard-node", route!~"/readyz|/livez|/metrics"}[5m])) > 0.01
        for: 5m
        labels: { severity: page }
        annotations:
          summary: More than 1 % of the requests to the nodes fail
          action: Look for the `code` in the responses, or in the nodes' logs at level debug.

      - alert: LeaderboardDiskFull
        expr: wal_space_low > 0 or on (job, instance) raft_unfit{reason="disk_full"} > 0
        for: 1m
        labels: { severity: page }
        annotations:
          causes: disk_full
          summary: The disk of {{ $labels.instance }} is full
          action: Free some space. Writes then continue without a restart.

      - alert: LeaderboardLogMissing
        expr: raft_logs_missing_total > 0
        labels: { severity: page }
        annotations:
          causes: log_missing
          summary: The log files of {{ $labels.instance }} were deleted, moved or replaced
          action: Before you stop any node, run `leaderboard backup save FILE --stale` with only this node in `--endpoints`. Keep that file. Replace the node only if a majority still has its original logs.

      - alert: LeaderboardTwoLeaders
        expr: sum by (job) (raft_is_leader{job="leaderboard-node"}) > 1
        for: 1m
        labels: { severity: page }
        annotations:
          causes: two_leaders two_clusters
          summary: Two nodes lead at once. There are two clusters, and each accepts scores that the other lacks
          action: Run `leaderboard status` with all nodes in --endpoints. It names the two leaders, and shows what to do.

      - alert: LeaderboardBalancerHasNoNode
        expr: max by (job, instance) (balancer_node_healthy) == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: The balancer {{ $labels.instance }} can use none of its nodes
          action: Read each `last_error` in `GET /lb/status`. If the nodes run, check the network to them, and the balancer's --nodes.

      # The window is shorter than `for`, so that one short outage pages nobody after its end.
      - alert: LeaderboardBalancerFails
        expr: rate(balancer_requests_failed_total[2m]) / rate(balancer_requests_total[2m]) > 0.01
        for: 5m
        labels: { severity: page }
        annotations:
          summary: The balancer {{ $labels.instance }} itself fails more than 1 % of its requests
          action: Run `leaderboard status` at this balancer. If that finds nothing and `balancer_requests_dropped_total` grows, reduce the load or add capacity.

      # Callers who give up in these queues reach no other metric.
      - alert: LeaderboardBalancerBusy
        expr: max by (job, instance) (rate(http_intake_busy_seconds_total{job="leaderboard-balancer"}[2m])) > 0.7
        for: 5m
        labels: { severity: page }
        annotations:
          summary: Clients queue for the balancer {{ $labels.instance }}, and may time out
          action: Add balancers, or give it more processors, and more memory if it is at its --connections-max. A restart does not help.

      - alert: LeaderboardBalancerRefusesWrites
        expr: leaderboard_finding{cause="balancer_unconfirmed"} > 0
        for: 1m
        labels: { severity: page }
        annotations:
          causes: balancer_unconfirmed
          summary: The balancer {{ $labels.instance }} refuses writes, because too few of its nodes answer
          action: Start them, or take outdated addresses out of its --nodes.

      - alert: LeaderboardClusterReplaced
        expr: leaderboard_finding{cause="cluster_replaced"} > 0
        for: 1m
        labels: { severity: page }
        annotations:
          causes: cluster_replaced
          summary: The nodes of the balancer {{ $labels.instance }} belong to another cluster now
          action: If you have restored the cluster, restart the balancer. Otherwise stop those nodes, and give them their data directories back.

      - alert: LeaderboardCertificateInvalid
        expr: leaderboard_finding{cause="certificate_invalid"} > 0
        for: 1m
        labels: { severity: page }
        annotations:
          causes: certificate_invalid
          summary: A certificate or an authority of {{ $labels.instance }} has expired, or is not valid yet
          action: Run `leaderboard status`, which names it. Replace the files, or correct the clock.

      - alert: LeaderboardClocksApart
        expr: abs(raft_peer_clock_ahead_seconds) > 1
        for: 1m
        labels: { severity: ticket }
        annotations:
          causes: clocks_apart
          summary: The clocks of {{ $labels.instance }} and node {{ $labels.peer }} differ
          action: Run `leaderboard status` to see which clock is wrong, and correct it with NTP.

      - alert: LeaderboardDaysStandStill
        expr: board_time_ahead_seconds > 10
        for: 1m
        labels: { severity: ticket }
        annotations:
          causes: boards_ahead
          summary: A clock was ahead, and the boards' days, weeks and months do not advance until the time is right again
          action: Correct the clocks of all nodes, then run `leaderboard boards reset-time`.

      - alert: LeaderboardDiskNearlyFull
        expr: disk_free_bytes < 1073741824 and disk_free_bytes / disk_total_bytes < 0.1
        for: 5m
        labels: { severity: ticket }
        annotations:
          causes: disk_nearly_full
          summary: The disk of {{ $labels.instance }} is nearly full
          action: Free some space. A node with a full disk accepts no scores.

      - alert: LeaderboardNodeDown
        expr: up{job="leaderboard-node"} == 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          causes: no_answer request_refused
          summary: "{{ $labels.instance }} does not answer"
          action: Restart it. If its disk is lost, remove the node and add a new one. If a second node fails, the cluster may stop.

      # A backup reports to one node at a time. A node without a report has 0, so this also fires if there never was a backup.
      - alert: LeaderboardBackupStopped
        expr: time() - max(backup_current_timestamp_seconds{job="leaderboard-node"}) > 60
        for: 5m
        labels: { severity: ticket }
        annotations:
          causes: backup
          summary: No continuous backup is up to date and healthy, so a mistake could cost scores, or erased names could stay
          action: Run `leaderboard status`, which says why. Start `leaderboard backup follow ARCHIVE`, or read its log.

      # An average, so that a link which keeps failing and returning counts too.
      - alert: LeaderboardLinkDown
        expr: avg_over_time(raft_peer_up[2m]) < 0.75
        for: 3m
        labels: { severity: ticket }
        annotations:
          causes: link_fails
          summary: Messages of {{ $labels.instance }} do not reach node {{ $labels.peer }}
          action: Run `leaderboard status`, which shows whether the node is down, unreachable, or gets no entries.

      - alert: LeaderboardNodeStalled
        expr: raft_stalled{cause="apply"} > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          causes: apply_stalls
          summary: The state machine of {{ $labels.instance }} hangs
          action: Read its log, and restart it unless all nodes hang at the same entry.

      - alert: LeaderboardNodeUnfit
        expr: raft_unfit{reason!="disk_full"} > 0 unless on (job, instance) raft_stalled{cause="apply"} > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          causes: unfit
          summary: The node {{ $labels.instance }} is not fit ({{ $labels.reason }}), so requests may fail there
          action: Run `leaderboard status`, which names the cause. Check its disk, firewalls, certificates, packet loss and the MTU.

      - alert: LeaderboardLeaderGaveWay
        expr: increase(raft_stall_step_downs_total[1h]) > 0
        labels: { severity: ticket }
        annotations:
          summary: The leader {{ $labels.instance }} gave way because it made no progress ({{ $labels.cause }})
          action: Run `leaderboard status`, and read the log of that node.

      - alert: LeaderboardMemoryNearlyFull
        expr: leaderboard_memory_used_bytes / leaderboard_memory_max_bytes > 0.85
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: The memory of {{ $labels.instance }} is nearly full
          action: Delete a board, or raise --memory-max on all nodes.

      - alert: LeaderboardVersionsMixed
        expr: count(count by (version, commit) (leaderboard_build_info{job="leaderboard-node"})) > 1
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: The nodes run different versions
          action: Finish the upgrade. `leaderboard status` shows the version of each node.

      # Damage that a node finds at its start is counted before the first scrape, so it is no increase.
      - alert: LeaderboardDiskDamaged
        expr: >
          increase(wal_damages_total[1h]) > 0
          or wal_damages_total > 0 and on (job, instance) time() - process_start_time_seconds < 3600
        labels: { severity: ticket }
        annotations:
          summary: The disk of {{ $labels.instance }} has damaged stored data
          action: The node repairs the data from the other nodes. If it happens again, replace the disk.

      - alert: LeaderboardDiskForgets
        expr: increase(raft_peers_lost_entries_total[1h]) > 0
        labels: { severity: ticket }
        annotations:
          summary: A node has lost writes that it had acknowledged. The log of {{ $labels.instance }} names it
          action: The leader sends them again. If nobody restored an old copy of its data directory, replace its disk.

      - alert: LeaderboardLeadersChange
        expr: max(increase(raft_leader_changes_total[15m])) > 5
        labels: { severity: ticket }
        annotations:
          summary: The leader changes too often
          action: Check for slow disks (wal_sync_seconds), busy machines and network problems.

      - alert: LeaderboardFollowerBehind
        expr: raft_follower_lag_entries > 100000
        for: 10m
        labels: { severity: ticket }
        annotations:
          causes: behind
          summary: Node {{ $labels.peer }} falls behind the leader
          action: Check its disk, processor and network.

      - alert: LeaderboardNodeStandsStill
        expr: >
          changes(raft_applied_index{job="leaderboard-node"}[5m]) == 0
          and raft_applied_index{job="leaderboard-node"}
          < on (job) group_left () max by (job) (min_over_time(raft_commit_index{job="leaderboard-node"}[5m]))
        for: 5m
        labels: { severity: ticket }
        annotations:
          causes: behind
          summary: "{{ $labels.instance }} lacks log entries and applies none"
          action: Run `leaderboard status`, and read the node's log. If that does not help, replace the node.

      - alert: LeaderboardDiskSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(wal_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: Disk writes on {{ $labels.instance }} take more than 100 ms
          action: Check for other programs that use the disk. Every score waits for the disks of a majority.

      - alert: LeaderboardCertificateExpires
        expr: raft_certificate_expires_timestamp_seconds - time() < 14 * 86400
        labels: { severity: ticket }
        annotations:
          summary: The certificate of {{ $labels.instance }} for other nodes expires within two weeks
          action: Run `leaderboard certs --renew` and copy the files to the node. It loads them without a restart.

      # If your certificates are valid for a few days only, lower the 14 days.
      - alert: LeaderboardClientCertificateExpires
        expr: http_certificate_expires_timestamp_seconds - time() < 14 * 86400
        labels: { severity: ticket }
        annotations:
          summary: The certificate of {{ $labels.instance }} for clients, or an intermediate in its file, expires within two weeks
          action: Renew it, and replace the files. They are loaded without a restart.

      - alert: LeaderboardFilesRefused
        expr: leaderboard_finding{cause="files_refused"} > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          causes: files_refused
          summary: The changed keys or certificates of {{ $labels.instance }} are refused, so revoked keys still work
          action: Correct the files before the process restarts. Its log has the reason.

      - alert: LeaderboardAuthorityExpires
        expr: leaderboard_finding{cause="authority_expiring"} > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          causes: authority_expiring
          summary: The certificate authority for nodes on {{ $labels.instance }} expires soon
          action: Replace the authority and the certificates of all nodes.

      - alert: LeaderboardDiskHangs
        expr: leaderboard_finding{cause="disk_hangs"} > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          causes: disk_hangs
          summary: A sync on {{ $labels.instance }} does not end
          action: Check its disk. If that does not recover, replace the node.

      - alert: LeaderboardFollowerSilent
        expr: leaderboard_finding{cause="follower_silent"} > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          causes: follower_silent
          summary: A member is connected to the leader {{ $labels.instance }}, but does not answer, or still loads its state
          action: Run `leaderboard status`, which names the member. Check its disk and processor.

      - alert: LeaderboardNodeLeftOut
        expr: leaderboard_finding{cause=~"joining|not_a_member|no_leader|leader_not_a_member|entries_lost"} > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          causes: joining not_a_member no_leader leader_not_a_member entries_lost
          summary: The node {{ $labels.instance }} takes no full part in the cluster ({{ $labels.cause }})
          action: Run `leaderboard status` with this node in --endpoints, which says what to do.

      - alert: LeaderboardNodeAhead
        expr: >
          min_over_time(raft_applied_index{job="leaderboard-node"}[1m])
          > on (job) group_left () max by (job) (raft_commit_index and raft_is_leader == 1)
        for: 5m
        labels: { severity: ticket }
        annotations:
          causes: ahead_of_leader
          summary: The node {{ $labels.instance }} has applied entries that its leader lacks
          action: Their data have different origins. Stop this node before it leads, and keep its directory.

      - alert: LeaderboardStrangers
        expr: increase(raft_peers_refused_total[10m]) > 10
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} refuses connections from another node or program"
          action: Its log names the node and the reason. Check for a wrong address or certificate, or an unexpected machine.

      - alert: LeaderboardBalancerMissesNode
        expr: balancer_node_healthy == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: The balancer {{ $labels.instance }} cannot use {{ $labels.node }}
          action: Read its `last_error` in `GET /lb/status`. The node may be down, behind the others, or unreachable from the balancer.
