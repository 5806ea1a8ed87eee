# Alerts for Prometheus: add this file to its rule_files. Add your own alert on "up" for the job.
# The annotations name pages of the manual, which is in the repository and in the release archives.
groups:
  - name: oncelog
    rules:
      - alert: OncelogNotServing
        expr: oncelog_serving == 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not serve clients"
          description: "It is still recovering or stopping. Its log says what it does."
      - alert: OncelogAppendsRefused
        expr: oncelog_appends_refused == 1 or oncelog_cluster_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses records"
          description: "The disk is full, or the journal has failed. The status page says which. Free space or restart, as docs/how-to/troubleshoot.md explains."
      - alert: OncelogDiskFillsUp
        # It keeps firing for a node that has reached its minimum. The second line serves releases up to 0.8.0.
        expr: >-
          predict_linear(oncelog_disk_free_for_records_bytes[1h], 6 * 3600) <= 0
          or predict_linear(oncelog_disk_free_bytes[1h], 6 * 3600) < 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} has no space left for records within six hours"
          description: "Delete old records with 'oncelog topic trim', delete topics, shorten their retention, or add space."
      - alert: OncelogLimitNearlyReached
        expr: oncelog_limit_used_ratio > 0.75
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its limit for {{ $labels.limit }}"
          description: "New ones are refused at 100%. Raise the memory limit, or fix the client that keeps creating them. See docs/reference/limits.md."
      - alert: OncelogPartitionsUnavailable
        expr: oncelog_partitions_refused + oncelog_partitions_failed > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Partitions of {{ $labels.instance }} take no records"
          description: "The status page has the errors. On a single broker, 'oncelog verify' finds damage, and 'oncelog repair' fixes it. See docs/how-to/repair.md."
      - alert: OncelogDataDamaged
        expr: oncelog_partitions_damaged > 0 or (oncelog_cluster_node_damaged_partitions > 0 and on (instance) oncelog_cluster_leads == 1)
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports damaged partitions that have not been repaired"
          description: "Consumers may be unable to read past the damage. The log names the partitions, and 'oncelog repair' fixes a single broker. See docs/how-to/repair.md."
      - alert: OncelogStalled
        expr: oncelog_stalled > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Operations of {{ $labels.instance }} wait for longer than 5 s"
          description: "Usually the disk is slow or hangs. The log says what they wait for. See docs/how-to/troubleshoot.md."
      - alert: OncelogDiskSlow
        # The median ignores single slow syncs, and single fast ones.
        expr: quantile_over_time(0.5, oncelog_sync_seconds[10m]) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a sync"
          description: "Writes with fsync durability wait for it, and in a cluster all writes wait for the leader's disk. See docs/how-to/troubleshoot.md."
      - alert: OncelogTimersLate
        expr: oncelog_timers_delay_seconds > 30
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Timers of {{ $labels.instance }} are {{ $value | humanizeDuration }} late"
          description: "An ongoing transaction in their input delays them, they have stopped with an error, or too many are due. The log has the transactional id or the error. See docs/how-to/timers.md."
      - alert: OncelogQueueRecordsLost
        expr: >-
          increase(oncelog_share_records_missed_total[15m]) > 0
          or increase(oncelog_share_records_given_up_total[15m]) > increase(oncelog_share_dead_letters_total[15m])
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A share group on {{ $labels.instance }} has lost records that it had not processed"
          description: "They were deleted, or given up without a dead letter. The log names the group and the topic."
      - alert: OncelogDeadLetters
        expr: >-
          increase(oncelog_share_dead_letters_total[1h]) > 0
          or increase(oncelog_timers_failed_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has written dead letters within the last hour"
          description: "A share group has given records up, or timers could not be accepted or delivered. Handle the letters before the retention of their topic deletes them. See docs/how-to/monitor.md."
      - alert: OncelogTransactionOpenLong
        expr: oncelog_oldest_transaction_age_seconds > 300
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A transaction on {{ $labels.instance }} has been open for more than five minutes"
          description: "Consumers with read_committed wait for it. The status page says how to end it. See docs/how-to/troubleshoot.md."
      - alert: OncelogTransactionPreparedLong
        expr: oncelog_oldest_prepared_transaction_age_seconds > 120
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A prepared transaction on {{ $labels.instance }} has waited for its application for {{ $value | humanizeDuration }}"
          description: "It never times out, and consumers with read_committed wait for it. 'oncelog txn list --prepared' names it. Start its application. See docs/how-to/troubleshoot.md."
      - alert: OncelogCompactionStopped
        expr: oncelog_compactions_stopped > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Compaction has stopped in partitions of {{ $labels.instance }}"
          description: "They grow until the cause is removed. The status page has the errors. See docs/how-to/troubleshoot.md."
      - alert: OncelogTierFailing
        expr: oncelog_tier_failing == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use its bucket"
          description: "Segments stay on the disk, and restore points may be missing. The status page has the error. See docs/how-to/troubleshoot.md."
      - alert: OncelogTierBacklog
        expr: min_over_time(oncelog_tier_backlog_bytes[30m]) > 0 and oncelog_tier_backlog_bytes >= oncelog_tier_backlog_bytes offset 30m unless on (instance) oncelog_cluster_leads == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize1024 }}B of {{ $labels.instance }} wait for their upload, and the backlog does not shrink"
          description: "The bucket is failing or too slow, the rate limit is too low, or an open transaction holds segments back."
      - alert: OncelogRestorePointOld
        expr: oncelog_tier_restore_point_lag_seconds > 900
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The newest restore point of {{ $labels.instance }} may lack the changes of {{ $value | humanizeDuration }}"
          description: "A restore from the bucket would lose them. The status page has the error and the backlog."
      - alert: OncelogRestorePointMissing
        expr: oncelog_tier_restore_points_enabled == 1 unless on (instance) oncelog_tier_restore_point_lag_seconds
        for: 20m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has completed no restore point since it started or became the leader"
          description: "The first restore point of a large store takes long. Otherwise, the status page has the error."
      - alert: OncelogTierReadsFailing
        expr: increase(oncelog_tier_read_errors_total[5m]) > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot read tiered records"
          description: "Consumers of old records wait. The log has the errors, and 'oncelog verify --tier' finds damaged objects. See docs/how-to/backup.md."
      - alert: OncelogTierSegmentsMissing
        expr: oncelog_tier_missing_segments > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The bucket of {{ $labels.instance }} has lost {{ $value }} segments"
          description: "The log names them. Put their objects back while the bucket still has older versions of them. See docs/how-to/troubleshoot.md."
      - alert: OncelogTierSegmentsUnused
        expr: oncelog_tier_unused_segments > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The bucket of {{ $labels.instance }} has {{ $value }} segments that no partition serves"
          description: "The store may have lost a topic, or a part of its list of segments. It keeps the objects. See docs/how-to/troubleshoot.md."
      - alert: OncelogTierOtherStores
        # Only the leader exports the metric, so the condition leaves out the instance.
        expr: max without (instance, pod, node) (max_over_time(oncelog_tier_other_stores[15m])) > 0
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} other stores have held space in the bucket of {{ $labels.job }} for a day"
          description: "A trial copy, a lost original or an old id keeps its objects, and retention frees nothing that it needs. The metric oncelog_tier_other_stores names the broker. 'oncelog restore --list' shows the stores. On a trial copy, one of them is the original, which must stay. See docs/how-to/backup.md."
      - alert: OncelogGroupStuck
        expr: oncelog_group_lag_offsets > 0 and on (instance, group) oncelog_group_members == 0 and on (instance, group) max_over_time(oncelog_group_members[2h]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} has lost its members, and records of {{ $labels.topic }} wait"
          description: "Start its consumers."
      - alert: OncelogCertificateExpiresSoon
        expr: 0 < oncelog_certificate_expiry_time_seconds - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The certificate {{ $labels.subject }} ({{ $labels.use }}) of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Replace it. The broker reads a replaced key store file of a listener by itself; other certificates need a restart."
      - alert: OncelogCertificateExpired
        expr: oncelog_certificate_expiry_time_seconds <= time()
        labels: { severity: critical }
        annotations:
          summary: "The certificate {{ $labels.subject }} ({{ $labels.use }}) of {{ $labels.instance }} has expired"
          description: "New connections that depend on it fail. Replace it, or remove it from the trust store if nothing depends on it."
      - alert: OncelogLoginsRefused
        expr: rate(oncelog_logins_refused_total[5m]) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps refusing the authentication of clients"
          description: "Its log has the addresses of the clients, and the reasons."
      - alert: OncelogClusterNoLeader
        expr: oncelog_cluster_leader == -1 unless on (instance) oncelog_cluster_is_standby == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} knows no leader"
          description: "A majority of the nodes must run and reach each other."
      - alert: OncelogClusterDegraded
        expr: oncelog_cluster_node_in_sync == 0 and on (instance) oncelog_cluster_leads == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} is not in sync"
          description: "'oncelog cluster status' says how many more nodes may fail."
      - alert: OncelogClusterCopySlow
        expr: oncelog_cluster_node_slow_copy == 1 and on (instance) oncelog_cluster_leads == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} does not catch up"
          description: "Its copy is no faster than the writes of the clients. Check its disk, its link and the node that it copies from, or slow the producers down."
      - alert: OncelogStandbyNotReady
        expr: oncelog_cluster_standby_ready == 0 and on (instance) (oncelog_cluster_leads == 1 or oncelog_cluster_is_standby == 1)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The standby {{ $labels.node }} is not ready for a failover"
          description: "'oncelog cluster status' names its problem. See docs/how-to/standby.md."
      - alert: OncelogClusterDisagrees
        expr: oncelog_cluster_disagreements > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has another clock or retention setting than other nodes"
          description: "'oncelog cluster status' names the difference. The settings of the leader decide what all nodes delete."
