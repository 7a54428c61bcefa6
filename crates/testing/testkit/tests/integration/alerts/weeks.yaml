# Cases that last too long to be evaluated every minute; see minutes.yaml.

rule_files: [../../../../../../deploy/observability/alerts.yaml]
evaluation_interval: 1d

tests:
  - name: b1 never completes a scrub, b2 does on day 20, b3 has no partitions, and b4 did only in its first hour
    interval: 1d
    input_series:
      - { series: 'thalweg_broker_scrub_completed_timestamp_seconds{job="broker",instance="b1"}', values: '0+0x32' }
      - { series: 'process_start_time_seconds{job="broker",instance="b1"}', values: '0+0x32' }
      - { series: 'thalweg_broker_partitions{job="broker",instance="b1"}', values: '4+0x32' }
      - { series: 'thalweg_broker_scrub_completed_timestamp_seconds{job="broker",instance="b2"}', values: '0+0x19 1728000+0x12' }
      - { series: 'process_start_time_seconds{job="broker",instance="b2"}', values: '0+0x32' }
      - { series: 'thalweg_broker_partitions{job="broker",instance="b2"}', values: '4+0x32' }
      - { series: 'thalweg_broker_scrub_completed_timestamp_seconds{job="broker",instance="b3"}', values: '0+0x32' }
      - { series: 'process_start_time_seconds{job="broker",instance="b3"}', values: '0+0x32' }
      - { series: 'thalweg_broker_partitions{job="broker",instance="b3"}', values: '0+0x32' }
      - { series: 'thalweg_broker_scrub_completed_timestamp_seconds{job="broker",instance="b4"}', values: '0 3600+0x31' }
      - { series: 'process_start_time_seconds{job="broker",instance="b4"}', values: '0+0x32' }
      - { series: 'thalweg_broker_partitions{job="broker",instance="b4"}', values: '4+0x32' }
    alert_rule_test:
      - { alertname: ThalwegScrubOverdue, eval_time: 31d, exp_alerts: [] }
      - alertname: ThalwegScrubOverdue
        eval_time: 32d
        exp_alerts:
          - exp_labels: { severity: warning, job: broker, instance: b1 }
            exp_annotations: { summary: "broker b1 has not completed a scrub for 32d 0h 0m 0s" }
          - exp_labels: { severity: warning, job: broker, instance: b4 }
            exp_annotations: { summary: "broker b4 has not completed a scrub for 31d 23h 0m 0s" }
