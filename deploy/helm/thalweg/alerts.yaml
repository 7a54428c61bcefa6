# Alert rules. docs/reference/metrics.md explains each alert and its fix.
# Each alert has cases in crates/testing/testkit/tests/integration/alerts.

groups:
  - name: thalweg
    rules:
      - alert: ThalwegPartitionsWithoutLeader
        expr: max(thalweg_cluster_partitions_without_leader) > 0
        for: 30s
        labels: { severity: critical }
        annotations: { summary: "{{ $value }} partitions have no leader" }

      - alert: ThalwegPartitionsBelowMinimum
        expr: max(thalweg_cluster_partitions_below_minimum) > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $value }} partitions are below min.insync.replicas and reject acks=all" }

      - alert: ThalwegPartitionsUnderReplicated
        expr: max(thalweg_cluster_partitions_under_replicated) > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $value }} partitions are under-replicated" }

      # A partition that is larger than a broker's share puts nothing at risk.
      - alert: ThalwegBalancerBlocked
        expr: max by (kind) (thalweg_balancer_obstacles{kind!="large partition"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "replicas cannot move as they should: {{ $labels.kind }}" }

      - alert: ThalwegReplicasLinger
        expr: thalweg_broker_lingering_replicas > 0
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "{{ $value }} replicas of partitions led by {{ $labels.instance }} stay out of sync" }

      # A standalone server has no quorum to report on. It is the only process with the metrics of both a broker and a gateway.
      - alert: ThalwegNoActiveController
        expr: >-
          sum(thalweg_controller_active) != 1
          or absent(thalweg_controller_active or (thalweg_broker_partitions and thalweg_cluster_partitions))
        for: 30s
        labels: { severity: critical }
        annotations: { summary: "no controller is active, or more than one is" }

      - alert: ThalwegInstanceDown
        expr: up == 0
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} {{ $labels.instance }} is down" }

      # A stopped container leaves DNS, so ThalwegInstanceDown does not fire for it. The 0.9 quantile ignores the
      # short overlap of an old container and its replacement.
      - alert: ThalwegInstancesMissing
        expr: >-
          quantile_over_time(0.9, sum by (job) (up)[1h:1m])
          > (sum by (job) (up) or 0 * count by (job) (last_over_time(up[1h])))
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} is missing instances: the count in the last hour was {{ printf \"%.0f\" $value }}" }

      - alert: ThalwegNotReady
        expr: thalweg_ready == 0
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} {{ $labels.instance }} is not ready; see its /readyz" }

      # The second half finds a panic before the first scrape, which is no increase.
      - alert: ThalwegPanics
        expr: increase(thalweg_panics_total[1h]) > 0 or (thalweg_panics_total > 0 unless thalweg_panics_total offset 1h)
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} {{ $labels.instance }} has met a bug and survived it" }

      - alert: ThalwegNodesFenced
        expr: max(thalweg_cluster_nodes_fenced) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $value }} registered nodes are fenced" }

      - alert: ThalwegLogDirFailed
        expr: thalweg_broker_log_dir_failed > 0
        labels: { severity: critical }
        annotations: { summary: "broker {{ $labels.instance }} has a failed log directory" }

      - alert: ThalwegDiskFull
        expr: thalweg_broker_disk_full > 0
        labels: { severity: critical }
        annotations: { summary: "broker {{ $labels.instance }} rejects records: its disk is full" }

      - alert: ThalwegBrokerDegraded
        expr: thalweg_broker_degraded > 0
        labels: { severity: warning }
        annotations: { summary: "broker {{ $labels.instance }} is degraded: {{ $labels.cause }}" }

      - alert: ThalwegClockWrong
        expr: abs(thalweg_clock_ahead_seconds) >= 30
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "the clock of {{ $labels.job }} {{ $labels.instance }} is off by {{ $value }} s" }

      - alert: ThalwegClocksJumped
        expr: max(abs(thalweg_clock_jump_seconds)) > 0
        labels: { severity: warning }
        annotations: { summary: "all clocks have jumped by {{ $value }} s; if they are wrong, correct them before data expires" }

      - alert: ThalwegDiskFillsUp
        expr: >-
          predict_linear(thalweg_broker_disk_available_bytes[1h], 6 * 3600) < thalweg_broker_disk_reserve_bytes
          and thalweg_broker_disk_full == 0
        for: 15m
        labels: { severity: warning }
        annotations: { summary: "broker {{ $labels.instance }} will run out of disk space within six hours" }

      - alert: ThalwegDamagedPlaces
        expr: thalweg_broker_damaged_places > 0
        labels: { severity: critical }
        annotations: { summary: "broker {{ $labels.instance }} found corrupt data on its disk" }

      # A repair can end between two scrapes, so ThalwegDamagedPlaces may never fire for it.
      - alert: ThalwegDamageRepaired
        expr: increase(thalweg_broker_repaired_ranges_total[1h]) > 0
        labels: { severity: warning }
        annotations: { summary: "broker {{ $labels.instance }} repaired corrupt data; check its disk" }

      # Before the first pass, the time counts from the start of the process.
      - alert: ThalwegScrubOverdue
        expr: >-
          time() - (thalweg_broker_scrub_completed_timestamp_seconds > 0 or process_start_time_seconds) > 30 * 86400
          and thalweg_broker_partitions > 0
        for: 1h
        labels: { severity: warning }
        annotations: { summary: "broker {{ $labels.instance }} has not completed a scrub for {{ $value | humanizeDuration }}" }

      # A replica leaves these states during each retry.
      - alert: ThalwegCompactionFails
        expr: max_over_time(thalweg_broker_compaction_partitions{state=~"damaged|disk_full|failed"}[10m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations: { summary: "broker {{ $labels.instance }} cannot compact {{ $value }} replicas: {{ $labels.state }}" }

      - alert: ThalwegCompactionOff
        expr: thalweg_broker_compaction_partitions{state=~"disabled|needs_feature_level"} > 0
        for: 1h
        labels: { severity: warning }
        annotations: { summary: "broker {{ $labels.instance }} does not compact {{ $value }} replicas: {{ $labels.state }}" }

      # Neither age nor dirty ratio is enough: an idle topic keeps old dirty records in its active segment.
      - alert: ThalwegCompactionBehind
        expr: >-
          thalweg_broker_compaction_oldest_dirty_seconds > 3600
          and ignoring (state) thalweg_broker_compaction_state{state=~"queued|running|uncommitted"}
        for: 1h
        labels: { severity: warning }
        annotations: { summary: "compaction of {{ $labels.topic }}-{{ $labels.partition }} on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind" }

      - alert: ThalwegProduceSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(thalweg_broker_produce_seconds_bucket[5m]))) > 1
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "broker {{ $labels.instance }} has a p99 produce latency of {{ $value }} s" }

      - alert: ThalwegBatchesUnacknowledged
        expr: rate(thalweg_broker_unacknowledged_batches_total[5m]) > 0
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "broker {{ $labels.instance }} does not acknowledge batches in time" }

      - alert: ThalwegConnectionsRefused
        expr: rate(thalweg_kafka_connections_refused_total[5m]) > 0
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} {{ $labels.instance }} has reached its Kafka connection limit" }

      - alert: ThalwegCoordinatorLoadsFail
        expr: rate(thalweg_coordinator_loads_failed_total[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "coordinator {{ $labels.instance }} cannot load groups" }

      - alert: ThalwegGroupBehind
        expr: max by (group, topic) (thalweg_gateway_group_lag_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "group {{ $labels.group }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}" }

      - alert: ThalwegQueueRecordsDeleted
        expr: increase(thalweg_share_deleted_records_total[1h]) > 0
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} {{ $labels.instance }} deleted records that a share group had not finished" }

      - alert: ThalwegDeadLettersStuck
        expr: thalweg_share_stuck_windows > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} {{ $labels.instance }} cannot write dead letters" }

      - alert: ThalwegArchiveFails
        expr: thalweg_archive_failing_partitions > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "broker {{ $labels.instance }} has tiered storage failures on {{ $value }} partitions" }

      - alert: ThalwegRecoveryPointOld
        expr: min by (job) (thalweg_backup_recovery_point_age_seconds) > 3600
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "the newest complete backup began {{ $value | humanizeDuration }} ago" }

      - alert: ThalwegObjectsMissing
        expr: thalweg_backup_missing_objects > 0
        labels: { severity: critical }
        annotations: { summary: "{{ $value }} objects in the bucket are missing or damaged" }

      - alert: ThalwegMirrorHalted
        expr: max by (topic) (thalweg_mirror_halted_partitions) > 0
        labels: { severity: critical }
        annotations: { summary: "{{ $value }} partitions of {{ $labels.topic }} are no longer copied, and the groups' offsets wait for them" }

      - alert: ThalwegMirrorLateRecords
        expr: max(thalweg_mirror_late_partitions) > 0
        labels: { severity: critical }
        annotations: { summary: "{{ $value }} promoted partitions have records at the source that are not here; see thalweg mirror status" }

      - alert: ThalwegMirrorProblems
        expr: max(thalweg_mirror_problems) > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "a mirror's copier reports {{ $value }} problems; see thalweg mirror status" }

      # A new active controller knows only the stored recovery point, which can be ten minutes old.
      - alert: ThalwegMirrorRecoveryPointOld
        expr: min by (topic) (thalweg_mirror_recovery_point_age_seconds) > 900
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "the copy of {{ $labels.topic }} and its offsets is {{ $value | humanizeDuration }} old" }

      - alert: ThalwegTransactionBlocksReaders
        expr: thalweg_broker_oldest_open_transaction_seconds > 300
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "a transaction on broker {{ $labels.instance }} has been open for {{ $value | humanizeDuration }}" }

      - alert: ThalwegTransactionalIdsEvicted
        expr: increase(thalweg_coordinator_transactional_ids_evicted_total[1h]) > 0
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} {{ $labels.instance }} removed idle transactional ids to make room for new ones" }

      # Other programs export these two metrics too, and only Thalweg's processes export thalweg_ready.
      - alert: ThalwegOpenFilesNearLimit
        expr: process_open_fds > 0.8 * process_max_fds and thalweg_ready
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} {{ $labels.instance }} has {{ $value }} files open" }

      - alert: ThalwegCertificateExpires
        expr: thalweg_tls_certificate_expiry_time_seconds - time() < 30 * 86400
        labels: { severity: warning }
        annotations: { summary: "the certificate that {{ $labels.job }} {{ $labels.instance }} shows to clients expires in {{ $value | humanizeDuration }}" }

      - alert: ThalwegNodeCertificateExpires
        expr: thalweg_node_certificate_expiry_time_seconds - time() < 30 * 86400
        labels: { severity: warning }
        annotations: { summary: "the certificate of {{ $labels.job }} {{ $labels.instance }} for connections between nodes expires in {{ $value | humanizeDuration }}" }

      - alert: ThalwegCertificateReloadFails
        expr: thalweg_tls_reload_failing == 1 or thalweg_node_reload_failing == 1
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} {{ $labels.instance }} cannot use its certificate files" }

      - alert: ThalwegListenerOpen
        expr: thalweg_open_listeners > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} {{ $labels.instance }} has a listener that unauthenticated clients can use" }

      - alert: ThalwegAuditEventsLost
        expr: increase(thalweg_audit_events_lost_total[1h]) > 0
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} {{ $labels.instance }} dropped audit events" }

      - alert: ThalwegTokenKeysFail
        expr: thalweg_login_token_keys_failing == 1
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} {{ $labels.instance }} cannot read the keys that sign tokens" }
