# For "promtool test rules": which alerts fire for which series.
rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - { series: 'oncelog_appends_refused{instance="full"}', values: 0x49 1x20 }
      - { series: 'oncelog_appends_refused{instance="briefly"}', values: 0x59 1 0x10 }
      - { series: 'oncelog_limit_used_ratio{instance="crowded",limit="producers"}', values: 0.3+0.01x70 }
      - { series: 'oncelog_limit_used_ratio{instance="roomy",limit="producers"}', values: 0.7x70 }
      - { series: 'oncelog_disk_free_bytes{instance="fills"}', values: 200000-1000x70 }
      - { series: 'oncelog_disk_free_bytes{instance="slowly"}', values: 200000-10x70 }
      - { series: 'oncelog_disk_free_for_records_bytes{instance="slowly"}', values: 200000-10x70 }
      # These nodes have a minimum of 512 MiB. The first grows by 1 GiB a day, and reaches it in five hours.
      - { series: 'oncelog_disk_free_bytes{instance="near the minimum"}', values: 805306368-745654x70 }
      - { series: 'oncelog_disk_free_for_records_bytes{instance="near the minimum"}', values: 268435456-745654x70 }
      - { series: 'oncelog_disk_free_bytes{instance="below the minimum"}', values: 500000000x70 }
      - { series: 'oncelog_disk_free_for_records_bytes{instance="below the minimum"}', values: 0x70 }
      - { series: 'oncelog_disk_free_bytes{instance="steady"}', values: 536871912x70 }
      - { series: 'oncelog_disk_free_for_records_bytes{instance="steady"}', values: 1000x70 }
      - { series: 'oncelog_timers_delay_seconds{instance="stopped"}', values: 0x49 10+60x20 }
      - { series: 'oncelog_timers_delay_seconds{instance="burst"}', values: 0x59 50 0x10 }
      - { series: 'oncelog_share_dead_letters_total{instance="one job"}', values: 0x49 1x20 }
      - { series: 'oncelog_share_dead_letters_total{instance="old letters"}', values: 7x70 }
      - { series: 'oncelog_share_dead_letters_total{instance="restarted"}', values: 7x49 0x20 }
      - { series: 'oncelog_share_dead_letters_total{instance="one timer"}', values: 0x70 }
      - { series: 'oncelog_timers_failed_total{instance="one timer"}', values: 0x49 1x20 }
      - { series: 'oncelog_sync_seconds{instance="slow"}', values: 0.002x29 0.3x24 0.002 0.3x15 }
      - { series: 'oncelog_sync_seconds{instance="hiccup"}', values: 0.002x44 5x2 0.002x25 }
      - { series: 'oncelog_oldest_transaction_age_seconds{instance="held"}', values: 0+60x70 }
      - { series: 'oncelog_oldest_transaction_age_seconds{instance="busy"}', values: 2x70 }
      - { series: 'oncelog_oldest_prepared_transaction_age_seconds{instance="abandoned"}', values: 0x55 0+60x15 }
      - { series: 'oncelog_oldest_prepared_transaction_age_seconds{instance="restarting"}', values: 0x58 50 110 0x10 }
      - { series: 'oncelog_group_lag_offsets{instance="a",group="stopped",topic="t"}', values: 0x19 5+5x50 }
      - { series: 'oncelog_group_members{instance="a",group="stopped"}', values: 2x19 0x50 }
      - { series: 'oncelog_group_lag_offsets{instance="a",group="old",topic="t"}', values: 7x70 }
      - { series: 'oncelog_group_members{instance="a",group="old"}', values: 0x70 }
      # The clock of a test starts in 1970: these certificates end after half an hour, 13 days and 15 days.
      - { series: 'oncelog_certificate_expiry_time_seconds{instance="ended",use="listener"}', values: 1800x70 }
      - { series: 'oncelog_certificate_expiry_time_seconds{instance="soon",use="cluster_authority"}', values: 1123200x70 }
      - { series: 'oncelog_certificate_expiry_time_seconds{instance="later",use="truststore"}', values: 1296000x70 }
      - { series: 'oncelog_cluster_leads{instance="leader"}', values: 1x70 }
      - { series: 'oncelog_cluster_leads{instance="follower"}', values: 0x70 }
      - { series: 'oncelog_cluster_node_in_sync{instance="leader",node="3"}', values: 0x70 }
      - { series: 'oncelog_cluster_node_in_sync{instance="follower",node="3"}', values: 0x70 }
      - { series: 'oncelog_cluster_node_slow_copy{instance="leader",node="3"}', values: 0x49 1x20 }
      - { series: 'oncelog_cluster_node_slow_copy{instance="follower",node="3"}', values: 0x49 1x20 }
      - { series: 'oncelog_cluster_standby_ready{instance="leader",node="4"}', values: 0x70 }
      - { series: 'oncelog_cluster_standby_ready{instance="leader",node="5"}', values: 1x57 0x13 }
      - { series: 'oncelog_cluster_standby_ready{instance="follower",node="4"}', values: 0x70 }
      - { series: 'oncelog_cluster_standby_ready{instance="standby",node="4"}', values: 0x70 }
      - { series: 'oncelog_cluster_is_standby{instance="standby"}', values: 1x70 }
      - { series: 'oncelog_cluster_leader{instance="standby"}', values: -1x70 }
      - { series: 'oncelog_cluster_disagreements{instance="differs"}', values: 1x70 }
      - { series: 'oncelog_cluster_disagreements{instance="restarting"}', values: 0x49 1x20 }
      - { series: 'oncelog_tier_failing{instance="outage"}', values: 0x39 1x30 }
      - { series: 'oncelog_tier_failing{instance="hiccup"}', values: 0x57 1x3 0x10 }
      - { series: 'oncelog_tier_backlog_bytes{instance="outage"}', values: 100+100x70 }
      - { series: 'oncelog_tier_backlog_bytes{instance="follower"}', values: 100+100x70 }
      - { series: 'oncelog_tier_backlog_bytes{instance="recovering"}', values: 10000-100x70 }
      - { series: 'oncelog_tier_backlog_bytes{instance="busy"}', values: 0x39 100x30 }
      - { series: 'oncelog_tier_restore_points_enabled{instance="outage"}', values: 1x70 }
      - { series: 'oncelog_tier_restore_point_lag_seconds{instance="outage"}', values: 30x29 60+60x40 }
      - { series: 'oncelog_tier_restore_points_enabled{instance="idle"}', values: 1x70 }
      - { series: 'oncelog_tier_restore_point_lag_seconds{instance="idle"}', values: 30x70 }
      - { series: 'oncelog_tier_restore_points_enabled{instance="never"}', values: 1x70 }
      - { series: 'oncelog_tier_restore_points_enabled{instance="follower"}', values: 0x70 }
      - { series: 'oncelog_tier_read_errors_total{instance="outage"}', values: 0x39 1+9x30 }
      - { series: 'oncelog_tier_read_errors_total{instance="hiccup"}', values: 0x54 3x15 }
      - { series: 'oncelog_tier_missing_segments{instance="lost"}', values: 0x49 2x20 }
      - { series: 'oncelog_tier_missing_segments{instance="uploaded again"}', values: 0x58 1x1 0x10 }
      - { series: 'oncelog_tier_unused_segments{instance="lost"}', values: 3x70 }
      - { series: 'oncelog_tier_unused_segments{instance="repaired"}', values: 3x29 0x40 }
    promql_expr_test:
      - expr: count by (alertname, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - { labels: '{alertname="OncelogAppendsRefused",instance="full"}', value: 1 }
          - { labels: '{alertname="OncelogLimitNearlyReached",instance="crowded"}', value: 1 }
          - { labels: '{alertname="OncelogDiskFillsUp",instance="fills"}', value: 1 }
          - { labels: '{alertname="OncelogDiskFillsUp",instance="near the minimum"}', value: 1 }
          - { labels: '{alertname="OncelogDiskFillsUp",instance="below the minimum"}', value: 1 }
          - { labels: '{alertname="OncelogTimersLate",instance="stopped"}', value: 1 }
          - { labels: '{alertname="OncelogDeadLetters",instance="one job"}', value: 1 }
          - { labels: '{alertname="OncelogDeadLetters",instance="one timer"}', value: 1 }
          - { labels: '{alertname="OncelogDiskSlow",instance="slow"}', value: 1 }
          - { labels: '{alertname="OncelogTransactionOpenLong",instance="held"}', value: 1 }
          - { labels: '{alertname="OncelogTransactionPreparedLong",instance="abandoned"}', value: 1 }
          - { labels: '{alertname="OncelogCertificateExpired",instance="ended"}', value: 1 }
          - { labels: '{alertname="OncelogCertificateExpiresSoon",instance="soon"}', value: 1 }
          - { labels: '{alertname="OncelogTierFailing",instance="outage"}', value: 1 }
          - { labels: '{alertname="OncelogTierBacklog",instance="outage"}', value: 1 }
          - { labels: '{alertname="OncelogRestorePointOld",instance="outage"}', value: 1 }
          - { labels: '{alertname="OncelogRestorePointMissing",instance="never"}', value: 1 }
          - { labels: '{alertname="OncelogTierReadsFailing",instance="outage"}', value: 1 }
          - { labels: '{alertname="OncelogTierSegmentsMissing",instance="lost"}', value: 1 }
          - { labels: '{alertname="OncelogTierSegmentsUnused",instance="lost"}', value: 1 }
          - { labels: '{alertname="OncelogGroupStuck",instance="a",group="stopped"}', value: 1 }
          - { labels: '{alertname="OncelogClusterDegraded",instance="leader"}', value: 1 }
          - { labels: '{alertname="OncelogClusterCopySlow",instance="leader"}', value: 1 }
          - { labels: '{alertname="OncelogStandbyNotReady",instance="leader"}', value: 1 }
          - { labels: '{alertname="OncelogStandbyNotReady",instance="standby"}', value: 1 }
          - { labels: '{alertname="OncelogClusterDisagrees",instance="differs"}', value: 1 }

  - interval: 5m
    input_series:
      # The lead changes after twelve hours.
      - { series: 'oncelog_tier_other_stores{job="forgotten",instance="a"}', values: 1x144 }
      - { series: 'oncelog_tier_other_stores{job="forgotten",instance="b"}', values: _x145 1x160 }
      - { series: 'oncelog_tier_other_stores{job="rehearsed",instance="c"}', values: 0x200 1x104 }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples:
          - { labels: '{alertname="OncelogTierOtherStores",job="forgotten"}', value: 1 }
