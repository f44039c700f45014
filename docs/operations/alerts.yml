# Rules for Prometheus. Thresholds are starting points: a lag that is normal for a nightly batch is
# an incident for a payment. The metrics are explained in metrics.md.
groups:
  - name: raftmq
    rules:
      - alert: NoLeader
        expr: raftmq_namesrv_groups - raftmq_namesrv_leaders > 0
        for: 5s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} broker groups have no leader: their queues accept no messages"
      - alert: LeaderChangesOften
        expr: max by (cluster, node_id) (changes(raftmq_raft_term[10m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }}: more than three elections in ten minutes: look for slow disks and links"
      - alert: ReplicaBehind
        # A superseded replica's log is of another history.
        expr: >
          max by (cluster, node_id) (raftmq_log_end_offset unless raftmq_superseded == 1)
          - on (cluster, node_id) group_right () (raftmq_log_end_offset unless raftmq_superseded == 1)
          > 268435456
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is more than 256 MiB behind its leader"
      - alert: ReplicasDiffer
        # A rolling upgrade or change of a setting passes through a difference.
        expr: max by (cluster, node_id) (raftmq_replica_settings_differing > 0 or raftmq_replica_builds > 1)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }}: the replicas differ in their builds or settings; mqadmin clusterList shows how"
      - alert: NodeMissing
        expr: raftmq_namesrv_nodes_down > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A broker node is down: the group may not survive another failure"
      - alert: DiskFillsUp
        expr: raftmq_disk_used_percent > 75
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} % of the disk is in use; when a majority is above 85 %, consumed messages are deleted early, and then sends are refused"
      - alert: DiskFull
        expr: raftmq_disk_used_percent > 85
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the disk is nearly full. This replica will fall behind; if a majority is as full, consumed messages are deleted early, and then sends are refused"
      - alert: MessagesHeld
        expr: sum by (cluster, consumer_group, topic) (raftmq_held_bytes)
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.consumer_group }} keeps messages of {{ $labels.topic }} past their retention time:
            about {{ $value | humanize1024 }}B are unread. Last activity:
            {{ with printf "max(raftmq_held_last_active_timestamp_seconds{cluster=%q,consumer_group=%q,topic=%q})" $labels.cluster $labels.consumer_group $labels.topic | query }}{{ . | first | value | humanizeTimestamp }}{{ else }}unknown{{ end }}.
            Let it consume them, or give them up: mqadmin topicStatus -t {{ $labels.topic }} has the commands
      - alert: NoSpaceForSends
        expr: max by (cluster, node_id, topic) (raftmq_topic_sends_refused) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} refuses sends to {{ $labels.topic }} for lack of space: mqadmin topicStatus -t {{ $labels.topic }} has the cause and the remedies"
      - alert: UnreadMessagesEvicted
        # Only expire_unread allows this. A series appears with its first loss, which increase() does not see.
        expr: >
          sum by (consumer_group, topic, cause) (
            (raftmq_evicted_unread_messages_total unless raftmq_evicted_unread_messages_total offset 10m)
            or increase(raftmq_evicted_unread_messages_total[10m])
          ) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.consumer_group }} lost unread messages of {{ $labels.topic }} to a {{ $labels.cause }} limit, because expire_unread is set"
      - alert: ConsumerLate
        expr: max by (consumer_group, topic) (rocketmq_consumer_lag_latency) > 300000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumer_group }} is more than five minutes behind on {{ $labels.topic }}"
      - alert: NobodyConsumes
        expr: >
          sum by (consumer_group) (rocketmq_consumer_ready_messages) > 0
          unless sum by (consumer_group) (rocketmq_consumer_connections) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Messages wait for {{ $labels.consumer_group }}, which has no consumer"
      - alert: DeadLetters
        expr: sum by (consumer_group) (increase(rocketmq_send_to_dlq_messages_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumer_group }} has new dead letters: mqadmin dlqRedrive redrives them"
      - alert: SlowSends
        expr: >
          histogram_quantile(0.99, sum by (le) (rate(raftmq_call_seconds_bucket{rpc="send"}[5m]))) > 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "p99 of sends is above 200 ms"
      - alert: SlowDisk
        expr: >
          rate(raftmq_log_sync_milliseconds_total[5m]) / rate(raftmq_log_syncs_total[5m]) > 50
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: log fsyncs take {{ $value }} ms; sends wait for the disks of a majority"
      - alert: SendsRefused
        expr: sum by (code) (rate(raftmq_calls_total{rpc="send",code=~"429..|50..."}[5m])) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Sends fail with {{ $labels.code }}"
      - alert: DelayedMessagesLate
        expr: max(rocketmq_timer_dequeue_latency) > 10000
        labels: {severity: warning}
        annotations:
          summary: "Delayed messages are delivered more than ten seconds late"
      - alert: TransactionsPileUp
        expr: deriv(raftmq_transactions_pending[15m]) > 0 and raftmq_transactions_pending > 1000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Half messages pile up: are their producers online to answer transaction checks?"
      - alert: TransactionsParked
        expr: max(raftmq_transactions_parked unless raftmq_superseded == 1) > 0
        labels: {severity: warning}
        annotations:
          summary: "Transactions were parked: mqadmin txList, txResolve"
      - alert: Damage
        expr: increase(raftmq_damage_found_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found corrupt files and repairs them from its peers: replace the disk"
      - alert: ReplicasDiverged
        expr: max by (cluster, node_id) (raftmq_raft_peer_diverged) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }}: one replica has acknowledged messages that the others lack: do not wipe it; see restore.md"
      - alert: StandbyBehind
        # The lowest figure: a standby that is cut off alone reports only its own.
        expr: min by (cluster, node_id) (raftmq_standby_lag_seconds) > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A failover of {{ $labels.node_id }} would lose {{ $value | humanizeDuration }}: see mqadmin standbyStatus"
      - alert: StandbyDown
        # A Prometheus that sees no leader takes the standbys' own count.
        expr: >
          2 * (
            max by (cluster, node_id) (raftmq_standby_replicas_connected and on (cluster, node_id, instance) raftmq_raft_role{role="leader"} == 1)
            or max by (cluster, node_id) (raftmq_standby_replicas_connected)
          ) <= max by (cluster, node_id) (raftmq_standby_replicas)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} has too few standbys in reach for a failover: see mqadmin standbyStatus"
      - alert: StandbyMissing
        # The second part is for the active region: other broker groups of the cluster have standbys.
        expr: >
          max by (cluster, node_id) (raftmq_namesrv_group_missing)
          or (count by (cluster, node_id) (raftmq_raft_role{role="leader"} == 1)
            and on (cluster) raftmq_standby_replicas
            unless on (cluster, node_id) raftmq_standby_replicas)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} has no running standby, so a failover leaves its queues behind: see standby-reference.md"
      - alert: ReplicaSuperseded
        expr: max by (cluster, node_id) (raftmq_superseded) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A failover has left replicas of {{ $labels.node_id }} behind: run mqadmin exportLostMessages, then rejoinStandby"
      - alert: BackupStale
        # The second part: other replicas have backup.url, but the leader does not. It needs a voter
        # in sight, because a region of standbys or superseded replicas has no leader.
        expr: >
          max by (cluster, node_id) (raftmq_backup_age_seconds) > 120
          or (count by (cluster, node_id) (raftmq_backup_failures_total)
            and count by (cluster, node_id) (raftmq_raft_role{role="learner"} == 0 unless ignoring (role) raftmq_superseded == 1)
            unless count by (cluster, node_id) (raftmq_backup_age_seconds))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} has no recent backup: see backupError in mqadmin brokerStatus, and the leader's backup.url"
      - alert: BackupErrors
        expr: sum by (cluster, node_id) (increase(raftmq_backup_failures_total[70m])) > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }}: backup uploads or deletions have been failing for two hours: see the leader's log"
      - alert: RolloutStuck
        expr: max by (cluster, consumer_group, topic) (raftmq_rollout_waiting_messages) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumer_group }}: messages of {{ $labels.topic }} wait because its members have had different filters for an hour: see mqadmin consumerProgress"
      - alert: RolloutBlocksOrder
        expr: max by (cluster, consumer_group, topic) (raftmq_rollout_blocked_seconds) > 120
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumer_group }}: ordered consumers of {{ $labels.topic }} have been waiting {{ $value | humanizeDuration }} for a member with another filter: see mqadmin consumerProgress"
      - alert: HandoverBlocked
        expr: max by (cluster, consumer_group, topic) (raftmq_handover_blocked_seconds) > 300
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumer_group }}: a hand-over has been holding messages of {{ $labels.topic }} for {{ $value | humanizeDuration }} without progress: see mqadmin consumerProgress"
      - alert: TierUploadLag
        expr: max by (cluster, node_id) (raftmq_tier_upload_lag_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }}: uploads to tiered storage are {{ $value | humanizeDuration }} behind, so its disks fill: see mqadmin tierStatus"
      - alert: TierUnhealthy
        expr: min by (cluster, node_id) (raftmq_tier_healthy) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }}: tiered storage fails on a replica: see tierError in mqadmin brokerStatus"
      - alert: TierObjectsDamaged
        expr: max by (cluster, node_id) (raftmq_tier_damaged_objects) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} has missing or corrupt tiered objects, which can stop consumers: run mqadmin verifyTier"
      - alert: CertificateExpiresSoon
        expr: >
          (raftmq_tls_expiry_timestamp_seconds or raftmq_namesrv_tls_expiry_timestamp_seconds)
          - time() > 0 < 21 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a certificate in tls.{{ $labels.file }}_file expires in {{ $value | humanizeDuration }}: replace the file"
      - alert: CertificateExpired
        expr: (raftmq_tls_expiry_timestamp_seconds or raftmq_namesrv_tls_expiry_timestamp_seconds) <= time()
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: a certificate in tls.{{ $labels.file }}_file has expired: clients and nodes that verify it cannot connect"
