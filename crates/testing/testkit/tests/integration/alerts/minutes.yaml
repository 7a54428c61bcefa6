# Cases for `promtool test rules`. Time begins at 0, and `3+0x2` stands for three samples of 3, a minute apart.
# alerts.rs compares each series with those of a real process of its job.

rule_files: [../../../../../../deploy/observability/alerts.yaml]
evaluation_interval: 1m

tests:
  - name: partitions lose their leader
    interval: 1m
    input_series:
      - { series: 'thalweg_cluster_partitions_without_leader{job="gateway",instance="g1"}', values: '0+0x2 2+0x2 0+0x1' }
    alert_rule_test:
      - { alertname: ThalwegPartitionsWithoutLeader, eval_time: 3m, exp_alerts: [] }
      - alertname: ThalwegPartitionsWithoutLeader
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: { summary: "2 partitions have no leader" }
      - { alertname: ThalwegPartitionsWithoutLeader, eval_time: 6m, exp_alerts: [] }

  - name: partitions fall below their minimum
    interval: 1m
    input_series:
      - { series: 'thalweg_cluster_partitions_below_minimum{job="gateway",instance="g1"}', values: '0+0x2 2+0x2 0+0x1' }
    alert_rule_test:
      - { alertname: ThalwegPartitionsBelowMinimum, eval_time: 3m, exp_alerts: [] }
      - alertname: ThalwegPartitionsBelowMinimum
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: { summary: "2 partitions are below min.insync.replicas and reject acks=all" }
      - { alertname: ThalwegPartitionsBelowMinimum, eval_time: 6m, exp_alerts: [] }

  - name: replicas are out of sync
    interval: 1m
    input_series:
      - { series: 'thalweg_cluster_partitions_under_replicated{job="gateway",instance="g1"}', values: '0+0x2 2+0x6 0+0x1' }
    alert_rule_test:
      - { alertname: ThalwegPartitionsUnderReplicated, eval_time: 7m, exp_alerts: [] }
      - alertname: ThalwegPartitionsUnderReplicated
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations: { summary: "2 partitions are under-replicated" }
      - { alertname: ThalwegPartitionsUnderReplicated, eval_time: 10m, exp_alerts: [] }

  - name: a move is stuck, beside a partition that is only large
    interval: 1m
    input_series:
      - { series: 'thalweg_balancer_obstacles{job="controller",instance="c1",kind="stuck move"}', values: '0 1+0x11 0+0x1' }
      - { series: 'thalweg_balancer_obstacles{job="controller",instance="c1",kind="large partition"}', values: '1+0x14' }
    alert_rule_test:
      - { alertname: ThalwegBalancerBlocked, eval_time: 10m, exp_alerts: [] }
      - alertname: ThalwegBalancerBlocked
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, kind: stuck move }
            exp_annotations: { summary: "replicas cannot move as they should: stuck move" }
      - { alertname: ThalwegBalancerBlocked, eval_time: 14m, exp_alerts: [] }

  - name: replicas of live brokers stay out of sync
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_lingering_replicas{job="broker",instance="b1"}', values: '0+0x2 2+0x3 0+0x1' }
    alert_rule_test:
      - { alertname: ThalwegReplicasLinger, eval_time: 4m, exp_alerts: [] }
      - alertname: ThalwegReplicasLinger
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1 }
            exp_annotations: { summary: "2 replicas of partitions led by b1 stay out of sync" }
      - { alertname: ThalwegReplicasLinger, eval_time: 7m, exp_alerts: [] }

  - name: one controller is active, then none, another, and two
    interval: 1m
    input_series:
      - { series: 'thalweg_controller_active{job="controller",instance="c1"}', values: '1+0x2 0+0x5 1+0x2' }
      - { series: 'thalweg_controller_active{job="controller",instance="c2"}', values: '0+0x5 1+0x5' }
    alert_rule_test:
      - { alertname: ThalwegNoActiveController, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegNoActiveController
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: { summary: "no controller is active, or more than one is" }
      - { alertname: ThalwegNoActiveController, eval_time: 8m, exp_alerts: [] }
      - alertname: ThalwegNoActiveController
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: { summary: "no controller is active, or more than one is" }

  - name: no controller of a cluster can be scraped
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_partitions{job="broker",instance="b1"}', values: '4+0x3' }
      - { series: 'thalweg_cluster_partitions{job="gateway",instance="g1"}', values: '4+0x3' }
    alert_rule_test:
      - alertname: ThalwegNoActiveController
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: { summary: "no controller is active, or more than one is" }

  - name: a standalone server runs, and then stops
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_partitions{job="standalone",instance="s1"}', values: '0+0x5 stale' }
      - { series: 'thalweg_cluster_partitions{job="standalone",instance="s1"}', values: '0+0x5 stale' }
    alert_rule_test:
      - { alertname: ThalwegNoActiveController, eval_time: 5m, exp_alerts: [] }
      - alertname: ThalwegNoActiveController
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: { summary: "no controller is active, or more than one is" }

  - name: a process cannot be scraped
    interval: 1m
    input_series:
      - { series: 'up{job="broker",instance="b1"}', values: '1+0x2 0+0x2 1+0x1' }
    alert_rule_test:
      - { alertname: ThalwegInstanceDown, eval_time: 3m, exp_alerts: [] }
      - alertname: ThalwegInstanceDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1 }
            exp_annotations: { summary: "broker b1 is down" }
      - { alertname: ThalwegInstanceDown, eval_time: 6m, exp_alerts: [] }

  - name: a broker and the only gateway leave DNS
    interval: 1m
    input_series:
      - { series: 'up{job="broker",instance="b1"}', values: '1+0x120' }
      - { series: 'up{job="broker",instance="b2"}', values: '1+0x29 stale' }
      - { series: 'up{job="gateway",instance="g1"}', values: '1+0x29 stale' }
    alert_rule_test:
      - { alertname: ThalwegInstancesMissing, eval_time: 29m, exp_alerts: [] }
      - alertname: ThalwegInstancesMissing
        eval_time: 32m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker }
            exp_annotations: { summary: "broker is missing instances: the count in the last hour was 2" }
          - exp_labels: { severity: warning, job: gateway }
            exp_annotations: { summary: "gateway is missing instances: the count in the last hour was 1" }
      - { alertname: ThalwegInstancesMissing, eval_time: 95m, exp_alerts: [] }

  - name: a container and its replacement overlap
    interval: 1m
    input_series:
      - { series: 'up{job="broker",instance="b1"}', values: '1+0x31 stale' }
      - { series: 'up{job="broker",instance="b2"}', values: '_x30 1+0x10' }
    alert_rule_test:
      - { alertname: ThalwegInstancesMissing, eval_time: 35m, exp_alerts: [] }

  - name: a process is not ready
    interval: 1m
    input_series:
      - { series: 'thalweg_ready{job="broker",instance="b1"}', values: '1+0x2 0+0x3 1+0x1' }
    alert_rule_test:
      - { alertname: ThalwegNotReady, eval_time: 4m, exp_alerts: [] }
      - alertname: ThalwegNotReady
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1 }
            exp_annotations: { summary: "broker b1 is not ready; see its /readyz" }
      - { alertname: ThalwegNotReady, eval_time: 7m, exp_alerts: [] }

  - name: nodes are fenced
    interval: 1m
    input_series:
      - { series: 'thalweg_cluster_nodes_fenced{job="gateway",instance="g1"}', values: '0+0x2 2+0x11 0+0x1' }
    alert_rule_test:
      - { alertname: ThalwegNodesFenced, eval_time: 12m, exp_alerts: [] }
      - alertname: ThalwegNodesFenced
        eval_time: 13m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations: { summary: "2 registered nodes are fenced" }
      - { alertname: ThalwegNodesFenced, eval_time: 15m, exp_alerts: [] }

  - name: a log directory fails
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_log_dir_failed{job="broker",instance="b1"}', values: '0+0x2 1+0x1 0+0x1' }
    alert_rule_test:
      - { alertname: ThalwegLogDirFailed, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegLogDirFailed
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: critical, job: broker, instance: b1 }
            exp_annotations: { summary: "broker b1 has a failed log directory" }
      - { alertname: ThalwegLogDirFailed, eval_time: 5m, exp_alerts: [] }

  - name: a disk hangs
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_degraded{job="broker",instance="b1",cause="disk hangs"}', values: '0+0x2 1+0x1 0+0x1' }
    alert_rule_test:
      - { alertname: ThalwegBrokerDegraded, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegBrokerDegraded
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1, cause: disk hangs }
            exp_annotations: { summary: "broker b1 is degraded: disk hangs" }
      - { alertname: ThalwegBrokerDegraded, eval_time: 5m, exp_alerts: [] }

  - name: one clock is wrong, and then all jump
    interval: 1m
    input_series:
      - { series: 'thalweg_clock_ahead_seconds{job="broker",instance="b1"}', values: '2+0x1 -60+0x1 0+0x2' }
      - { series: 'thalweg_clock_jump_seconds{job="broker",instance="b1"}', values: '0+0x4 7200 0' }
    alert_rule_test:
      - { alertname: ThalwegClockWrong, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegClockWrong
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1 }
            exp_annotations: { summary: "the clock of broker b1 is off by 60 s" }
      - { alertname: ThalwegClockWrong, eval_time: 4m, exp_alerts: [] }
      - { alertname: ThalwegClocksJumped, eval_time: 4m, exp_alerts: [] }
      - alertname: ThalwegClocksJumped
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations: { summary: "all clocks have jumped by 7200 s; if they are wrong, correct them before data expires" }
      - { alertname: ThalwegClocksJumped, eval_time: 6m, exp_alerts: [] }

  - name: a disk is full
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_disk_full{job="broker",instance="b1"}', values: '0+0x2 1+0x1 0+0x1' }
    alert_rule_test:
      - { alertname: ThalwegDiskFull, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegDiskFull
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: critical, job: broker, instance: b1 }
            exp_annotations: { summary: "broker b1 rejects records: its disk is full" }
      - { alertname: ThalwegDiskFull, eval_time: 5m, exp_alerts: [] }

  - name: the disk of b1 lasts five hours until it is full early, and that of b2 fifteen
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_disk_available_bytes{job="broker",instance="b1"}', values: '4000-10x40' }
      - { series: 'thalweg_broker_disk_reserve_bytes{job="broker",instance="b1"}', values: '1000+0x40' }
      - { series: 'thalweg_broker_disk_full{job="broker",instance="b1"}', values: '0+0x29 1+0x10' }
      - { series: 'thalweg_broker_disk_available_bytes{job="broker",instance="b2"}', values: '10000-10x40' }
      - { series: 'thalweg_broker_disk_reserve_bytes{job="broker",instance="b2"}', values: '1000+0x40' }
      - { series: 'thalweg_broker_disk_full{job="broker",instance="b2"}', values: '0+0x40' }
    alert_rule_test:
      - { alertname: ThalwegDiskFillsUp, eval_time: 15m, exp_alerts: [] }
      - alertname: ThalwegDiskFillsUp
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1 }
            exp_annotations: { summary: "broker b1 will run out of disk space within six hours" }
      - { alertname: ThalwegDiskFillsUp, eval_time: 30m, exp_alerts: [] }

  - name: a segment is corrupt
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_damaged_places{job="broker",instance="b1"}', values: '0+0x2 1+0x1 0+0x1' }
    alert_rule_test:
      - { alertname: ThalwegDamagedPlaces, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegDamagedPlaces
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: critical, job: broker, instance: b1 }
            exp_annotations: { summary: "broker b1 found corrupt data on its disk" }
      - { alertname: ThalwegDamagedPlaces, eval_time: 5m, exp_alerts: [] }

  - name: a range is repaired once
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_repaired_ranges_total{job="broker",instance="b1"}', values: '0+0x2 1+0x70' }
    alert_rule_test:
      - { alertname: ThalwegDamageRepaired, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegDamageRepaired
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1 }
            exp_annotations: { summary: "broker b1 repaired corrupt data; check its disk" }
      - { alertname: ThalwegDamageRepaired, eval_time: 65m, exp_alerts: [] }

  - name: compaction keeps failing on b1 between its retries, and fails once on b2
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_compaction_partitions{job="broker",instance="b1",state="failed"}', values: '2+0x4 0 2+0x4 0 2+0x4 0+0x15' }
      - { series: 'thalweg_broker_compaction_partitions{job="broker",instance="b2",state="disk_full"}', values: '1 0+0x30' }
      - { series: 'thalweg_broker_compaction_partitions{job="broker",instance="b1",state="clean"}', values: '5+0x30' }
    alert_rule_test:
      - { alertname: ThalwegCompactionFails, eval_time: 14m, exp_alerts: [] }
      - alertname: ThalwegCompactionFails
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1, state: failed }
            exp_annotations: { summary: "broker b1 cannot compact 2 replicas: failed" }
      - { alertname: ThalwegCompactionFails, eval_time: 28m, exp_alerts: [] }

  - name: the cleaner is off
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_compaction_partitions{job="broker",instance="b1",state="disabled"}', values: '0+0x2 2+0x61 0+0x1' }
    alert_rule_test:
      - { alertname: ThalwegCompactionOff, eval_time: 62m, exp_alerts: [] }
      - alertname: ThalwegCompactionOff
        eval_time: 63m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1, state: disabled }
            exp_annotations: { summary: "broker b1 does not compact 2 replicas: disabled" }
      - { alertname: ThalwegCompactionOff, eval_time: 65m, exp_alerts: [] }

  - name: partition 0 waits for the cleaner, and partition 1 is only idle
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_compaction_oldest_dirty_seconds{job="broker",instance="b1",topic="prices",partition="0"}', values: '7200+60x60' }
      - { series: 'thalweg_broker_compaction_state{job="broker",instance="b1",topic="prices",partition="0",state="queued"}', values: '1+0x60' }
      - { series: 'thalweg_broker_compaction_oldest_dirty_seconds{job="broker",instance="b1",topic="prices",partition="1"}', values: '7200+60x60' }
      - { series: 'thalweg_broker_compaction_state{job="broker",instance="b1",topic="prices",partition="1",state="active_segment"}', values: '1+0x60' }
    alert_rule_test:
      - { alertname: ThalwegCompactionBehind, eval_time: 59m, exp_alerts: [] }
      - alertname: ThalwegCompactionBehind
        eval_time: 60m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1, topic: prices, partition: "0" }
            exp_annotations: { summary: "compaction of prices-0 on b1 is 3h 0m 0s behind" }

  - name: two in a hundred batches are slow on b1, and none on b2
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_produce_seconds_bucket{job="broker",instance="b1",le="0.524288"}', values: '0+98x10' }
      - { series: 'thalweg_broker_produce_seconds_bucket{job="broker",instance="b1",le="2.097152"}', values: '0+98x10' }
      - { series: 'thalweg_broker_produce_seconds_bucket{job="broker",instance="b1",le="+Inf"}', values: '0+100x10' }
      - { series: 'thalweg_broker_produce_seconds_bucket{job="broker",instance="b2",le="0.524288"}', values: '0+100x10' }
      - { series: 'thalweg_broker_produce_seconds_bucket{job="broker",instance="b2",le="2.097152"}', values: '0+100x10' }
      - { series: 'thalweg_broker_produce_seconds_bucket{job="broker",instance="b2",le="+Inf"}', values: '0+100x10' }
    alert_rule_test:
      - { alertname: ThalwegProduceSlow, eval_time: 5m, exp_alerts: [] }
      - alertname: ThalwegProduceSlow
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, instance: b1 }
            exp_annotations: { summary: "broker b1 has a p99 produce latency of 2.097152 s" }

  - name: batches time out
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_unacknowledged_batches_total{job="broker",instance="b1"}', values: '0+0x2 1+1x7 8+0x8' }
    alert_rule_test:
      - { alertname: ThalwegBatchesUnacknowledged, eval_time: 3m, exp_alerts: [] }
      - alertname: ThalwegBatchesUnacknowledged
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1 }
            exp_annotations: { summary: "broker b1 does not acknowledge batches in time" }
      - { alertname: ThalwegBatchesUnacknowledged, eval_time: 17m, exp_alerts: [] }

  - name: connections are refused
    interval: 1m
    input_series:
      - { series: 'thalweg_kafka_connections_refused_total{job="gateway",instance="g1"}', values: '0+0x2 1+1x7 8+0x8' }
    alert_rule_test:
      - { alertname: ThalwegConnectionsRefused, eval_time: 3m, exp_alerts: [] }
      - alertname: ThalwegConnectionsRefused
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateway, instance: g1 }
            exp_annotations: { summary: "gateway g1 has reached its Kafka connection limit" }
      - { alertname: ThalwegConnectionsRefused, eval_time: 17m, exp_alerts: [] }

  - name: loads keep failing
    interval: 1m
    input_series:
      - { series: 'thalweg_coordinator_loads_failed_total{job="coordinator",instance="c1"}', values: '0+0x2 1+1x7 8+0x8' }
    alert_rule_test:
      - { alertname: ThalwegCoordinatorLoadsFail, eval_time: 7m, exp_alerts: [] }
      - alertname: ThalwegCoordinatorLoadsFail
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, job: coordinator, instance: c1 }
            exp_annotations: { summary: "coordinator c1 cannot load groups" }
      - { alertname: ThalwegCoordinatorLoadsFail, eval_time: 17m, exp_alerts: [] }

  - name: a group falls behind
    interval: 1m
    input_series:
      - { series: 'thalweg_gateway_group_lag_seconds{job="gateway",instance="g1",group="billing",topic="orders"}', values: '200+0x2 600+0x6 200+0x1' }
    alert_rule_test:
      - { alertname: ThalwegGroupBehind, eval_time: 7m, exp_alerts: [] }
      - alertname: ThalwegGroupBehind
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, group: billing, topic: orders }
            exp_annotations: { summary: "group billing is 10m 0s behind in orders" }
      - { alertname: ThalwegGroupBehind, eval_time: 10m, exp_alerts: [] }

  - name: a transaction stays open
    interval: 1m
    input_series:
      - { series: 'thalweg_broker_oldest_open_transaction_seconds{job="broker",instance="b1"}', values: '200+0x2 600+0x2 200+0x1' }
    alert_rule_test:
      - { alertname: ThalwegTransactionBlocksReaders, eval_time: 3m, exp_alerts: [] }
      - alertname: ThalwegTransactionBlocksReaders
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1 }
            exp_annotations: { summary: "a transaction on broker b1 has been open for 10m 0s" }
      - { alertname: ThalwegTransactionBlocksReaders, eval_time: 6m, exp_alerts: [] }

  - name: retention passes a queue, and dead letters cannot be written
    interval: 1m
    input_series:
      - { series: 'thalweg_share_deleted_records_total{job="broker",instance="b1"}', values: '0+0x2 9+0x70' }
      - { series: 'thalweg_share_stuck_windows{job="broker",instance="b1"}', values: '0+0x2 1+0x6 0+0x1' }
    alert_rule_test:
      - { alertname: ThalwegQueueRecordsDeleted, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegQueueRecordsDeleted
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1 }
            exp_annotations: { summary: "broker b1 deleted records that a share group had not finished" }
      - { alertname: ThalwegQueueRecordsDeleted, eval_time: 65m, exp_alerts: [] }
      - { alertname: ThalwegDeadLettersStuck, eval_time: 7m, exp_alerts: [] }
      - alertname: ThalwegDeadLettersStuck
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1 }
            exp_annotations: { summary: "broker b1 cannot write dead letters" }
      - { alertname: ThalwegDeadLettersStuck, eval_time: 10m, exp_alerts: [] }

  - name: the bucket fails, backups stop, and a sweep misses objects
    interval: 1m
    input_series:
      - { series: 'thalweg_archive_failing_partitions{job="broker",instance="b1"}', values: '0+0x2 3+0x6 0+0x60' }
      - { series: 'thalweg_backup_recovery_point_age_seconds{job="broker",instance="b1"}', values: '0+60x70' }
      - { series: 'thalweg_backup_missing_objects{job="broker",instance="b1"}', values: '0+0x2 2+0x66' }
    alert_rule_test:
      - { alertname: ThalwegArchiveFails, eval_time: 7m, exp_alerts: [] }
      - alertname: ThalwegArchiveFails
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1 }
            exp_annotations: { summary: "broker b1 has tiered storage failures on 3 partitions" }
      - { alertname: ThalwegRecoveryPointOld, eval_time: 65m, exp_alerts: [] }
      - alertname: ThalwegRecoveryPointOld
        eval_time: 66m
        exp_alerts:
          - exp_labels: { severity: warning, job: broker }
            exp_annotations: { summary: "the newest complete backup began 1h 6m 0s ago" }
      - { alertname: ThalwegObjectsMissing, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegObjectsMissing
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: critical, job: broker, instance: b1 }
            exp_annotations: { summary: "2 objects in the bucket are missing or damaged" }

  - name: partitions of one mirror topic halt, and it is copied anew
    interval: 1m
    input_series:
      - { series: 'thalweg_mirror_halted_partitions{job="gateway",instance="g1",topic="orders"}', values: '0+0x2 2+0x2 0+0x1' }
      - { series: 'thalweg_mirror_halted_partitions{job="gateway",instance="g2",topic="orders"}', values: '0+0x2 2+0x2 0+0x1' }
      - { series: 'thalweg_mirror_halted_partitions{job="gateway",instance="g1",topic="prices"}', values: '0+0x7' }
    alert_rule_test:
      - { alertname: ThalwegMirrorHalted, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegMirrorHalted
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: critical, topic: orders }
            exp_annotations: { summary: "2 partitions of orders are no longer copied, and the groups' offsets wait for them" }
      - { alertname: ThalwegMirrorHalted, eval_time: 6m, exp_alerts: [] }

  - name: a forgotten producer writes at the source, and its records are brought over
    interval: 1m
    input_series:
      - { series: 'thalweg_mirror_late_partitions{job="gateway",instance="g1"}', values: '0 2 0' }
    alert_rule_test:
      - alertname: ThalwegMirrorLateRecords
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: { summary: "2 promoted partitions have records at the source that are not here; see thalweg mirror status" }
      - { alertname: ThalwegMirrorLateRecords, eval_time: 2m, exp_alerts: [] }

  - name: a copier has a problem that passes, and then two that last
    interval: 1m
    input_series:
      - { series: 'thalweg_mirror_problems{job="gateway",instance="g1"}', values: '1+0x3 0 2+0x6 0' }
    alert_rule_test:
      - { alertname: ThalwegMirrorProblems, eval_time: 9m, exp_alerts: [] }
      - alertname: ThalwegMirrorProblems
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations: { summary: "a mirror's copier reports 2 problems; see thalweg mirror status" }
      - { alertname: ThalwegMirrorProblems, eval_time: 12m, exp_alerts: [] }

  - name: the copier of one topic stops, and one gateway hears no more of another
    interval: 1m
    input_series:
      - { series: 'thalweg_mirror_recovery_point_age_seconds{job="gateway",instance="g1",topic="orders"}', values: '0+60x25' }
      - { series: 'thalweg_mirror_recovery_point_age_seconds{job="gateway",instance="g1",topic="prices"}', values: '5+0x25' }
      - { series: 'thalweg_mirror_recovery_point_age_seconds{job="gateway",instance="g2",topic="prices"}', values: '0+60x25' }
    alert_rule_test:
      - { alertname: ThalwegMirrorRecoveryPointOld, eval_time: 20m, exp_alerts: [] }
      - alertname: ThalwegMirrorRecoveryPointOld
        eval_time: 21m
        exp_alerts:
          - exp_labels: { severity: warning, topic: orders }
            exp_annotations: { summary: "the copy of orders and its offsets is 21m 0s old" }

  - name: a transactional id is evicted once
    interval: 1m
    input_series:
      - { series: 'thalweg_coordinator_transactional_ids_evicted_total{job="coordinator",instance="c1"}', values: '0+0x2 1+0x70' }
    alert_rule_test:
      - { alertname: ThalwegTransactionalIdsEvicted, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegTransactionalIdsEvicted
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning, job: coordinator, instance: c1 }
            exp_annotations: { summary: "coordinator c1 removed idle transactional ids to make room for new ones" }
      - { alertname: ThalwegTransactionalIdsEvicted, eval_time: 65m, exp_alerts: [] }

  - name: a server and another program run out of files
    interval: 1m
    input_series:
      - { series: 'process_open_fds{job="standalone",instance="s1"}', values: '700+0x2 900+0x6' }
      - { series: 'process_max_fds{job="standalone",instance="s1"}', values: '1000+0x9' }
      - { series: 'thalweg_ready{job="standalone",instance="s1"}', values: '1+0x9' }
      - { series: 'process_open_fds{job="foreign",instance="f1"}', values: '900+0x9' }
      - { series: 'process_max_fds{job="foreign",instance="f1"}', values: '1000+0x9' }
    alert_rule_test:
      - { alertname: ThalwegOpenFilesNearLimit, eval_time: 7m, exp_alerts: [] }
      - alertname: ThalwegOpenFilesNearLimit
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, job: standalone, instance: s1 }
            exp_annotations: { summary: "standalone s1 has 900 files open" }

  - name: a certificate for clients has 30 days and two minutes left, and is renewed
    interval: 1m
    input_series:
      - { series: 'thalweg_tls_certificate_expiry_time_seconds{job="gateway",instance="g1"}', values: '2592120+0x3 9000000' }
    alert_rule_test:
      - { alertname: ThalwegCertificateExpires, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegCertificateExpires
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateway, instance: g1 }
            exp_annotations: { summary: "the certificate that gateway g1 shows to clients expires in 29d 23h 59m 0s" }
      - { alertname: ThalwegCertificateExpires, eval_time: 4m, exp_alerts: [] }

  - name: a node's certificate has 30 days and two minutes left, and is renewed
    interval: 1m
    input_series:
      - { series: 'thalweg_node_certificate_expiry_time_seconds{job="gateway",instance="g1"}', values: '2592120+0x3 9000000' }
    alert_rule_test:
      - { alertname: ThalwegNodeCertificateExpires, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegNodeCertificateExpires
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateway, instance: g1 }
            exp_annotations: { summary: "the certificate of gateway g1 for connections between nodes expires in 29d 23h 59m 0s" }
      - { alertname: ThalwegNodeCertificateExpires, eval_time: 4m, exp_alerts: [] }

  - name: the files for clients are unusable
    interval: 1m
    input_series:
      - { series: 'thalweg_tls_reload_failing{job="gateway",instance="g1"}', values: '0+0x2 1+0x6 0+0x1' }
    alert_rule_test:
      - { alertname: ThalwegCertificateReloadFails, eval_time: 7m, exp_alerts: [] }
      - alertname: ThalwegCertificateReloadFails
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateway, instance: g1 }
            exp_annotations: { summary: "gateway g1 cannot use its certificate files" }
      - { alertname: ThalwegCertificateReloadFails, eval_time: 10m, exp_alerts: [] }

  - name: only the files for nodes are unusable
    interval: 1m
    input_series:
      - { series: 'thalweg_tls_reload_failing{job="gateway",instance="g1"}', values: '0+0x5' }
      - { series: 'thalweg_node_reload_failing{job="gateway",instance="g1"}', values: '1+0x5' }
    alert_rule_test:
      - alertname: ThalwegCertificateReloadFails
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateway, instance: g1 }
            exp_annotations: { summary: "gateway g1 cannot use its certificate files" }

  - name: a listener is open
    interval: 1m
    input_series:
      - { series: 'thalweg_open_listeners{job="gateway",instance="g1"}', values: '0+0x2 1+0x6 0+0x1' }
    alert_rule_test:
      - { alertname: ThalwegListenerOpen, eval_time: 7m, exp_alerts: [] }
      - alertname: ThalwegListenerOpen
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateway, instance: g1 }
            exp_annotations: { summary: "gateway g1 has a listener that unauthenticated clients can use" }
      - { alertname: ThalwegListenerOpen, eval_time: 10m, exp_alerts: [] }

  - name: an audit event is dropped once
    interval: 1m
    input_series:
      - { series: 'thalweg_audit_events_lost_total{job="gateway",instance="g1"}', values: '0+0x2 1+0x70' }
    alert_rule_test:
      - { alertname: ThalwegAuditEventsLost, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegAuditEventsLost
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateway, instance: g1 }
            exp_annotations: { summary: "gateway g1 dropped audit events" }
      - { alertname: ThalwegAuditEventsLost, eval_time: 65m, exp_alerts: [] }

  - name: a request panics
    interval: 1m
    input_series:
      - { series: 'thalweg_panics_total{job="gateway",instance="g1"}', values: '0+0x2 1+0x70' }
    alert_rule_test:
      - { alertname: ThalwegPanics, eval_time: 2m, exp_alerts: [] }
      - alertname: ThalwegPanics
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateway, instance: g1 }
            exp_annotations: { summary: "gateway g1 has met a bug and survived it" }
      - { alertname: ThalwegPanics, eval_time: 65m, exp_alerts: [] }

  - name: a request panics before the first scrape
    interval: 1m
    input_series:
      - { series: 'thalweg_panics_total{job="gateway",instance="g1"}', values: '1+0x70' }
    alert_rule_test:
      - alertname: ThalwegPanics
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateway, instance: g1 }
            exp_annotations: { summary: "gateway g1 has met a bug and survived it" }
      - { alertname: ThalwegPanics, eval_time: 65m, exp_alerts: [] }

  - name: the token keys cannot be read
    interval: 1m
    input_series:
      - { series: 'thalweg_login_token_keys_failing{job="gateway",instance="g1"}', values: '0+0x2 1+0x6 0+0x1' }
    alert_rule_test:
      - { alertname: ThalwegTokenKeysFail, eval_time: 7m, exp_alerts: [] }
      - alertname: ThalwegTokenKeysFail
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, job: gateway, instance: g1 }
            exp_annotations: { summary: "gateway g1 cannot read the keys that sign tokens" }
      - { alertname: ThalwegTokenKeysFail, eval_time: 10m, exp_alerts: [] }
