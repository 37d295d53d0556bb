# For `promtool test rules`: the alerts of tiered storage with their real thresholds and durations.
rule_files: [../../../tools/deploy/prometheus/alerts.yml]
evaluation_interval: 1m

tests:
  - name: an outage fires, and a single failure or a disabled topic does not
    interval: 1m
    input_series:
      - series: 'chiplog_tiered_waiting_partitions{reason="error"}'
        values: 1 0 6x7 0x5
      - series: 'chiplog_tiered_waiting_partitions{reason="disabled"}'
        values: 3x15
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples: [{labels: '{alertname="ChiplogTieredCopyFailing"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []

  - name: the metadata is not loaded
    interval: 1m
    input_series:
      - series: 'chiplog_tiered_waiting_partitions{reason="metadata"}'
        values: 6x11 0
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="ChiplogTieredMetadataNotLoaded"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: []

  - name: a segment waits, beside an old one that is copied at once
    interval: 1m
    input_series:
      - series: 'chiplog_tiered_copy_lag_seconds{topic="held"}'
        values: 0+60x50 0
      - series: 'chiplog_tiered_copy_lag_seconds{topic="old"}'
        values: 0x44 600000 0x6
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 45m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 46m
        exp_samples: [{labels: '{alertname="ChiplogTieredCopyBehind"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 51m
        exp_samples: []

  - name: reads keep failing on one node, and fail once on another
    interval: 1m
    input_series:
      - series: 'kafka_server_brokertopicmetrics_remotefetcherrors_total{instance="a"}'
        values: 0+5x15 75x10
      - series: 'kafka_server_brokertopicmetrics_remotefetcherrors_total{instance="a", topic="t"}'
        values: 0+5x15 75x10
      - series: 'kafka_server_brokertopicmetrics_remotefetcherrors_total{instance="b"}'
        values: 0 1x25
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{alertname="ChiplogTieredReadsFailing"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: []

  - name: deletes keep failing
    interval: 1m
    input_series:
      - series: 'kafka_server_brokertopicmetrics_remotedeleteerrorspersec'
        values: 0+2x35 70x10
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 31m
        exp_samples: [{labels: '{alertname="ChiplogTieredDeletesFailing"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 42m
        exp_samples: []
