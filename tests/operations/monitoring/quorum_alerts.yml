# For `promtool test rules`: the quorum's alerts with their real thresholds and durations.
rule_files: [../../../tools/deploy/prometheus/alerts.yml]
evaluation_interval: 1m

tests:
  - name: a voter is behind, also after a change of the leader
    interval: 1m
    input_series:
      - series: 'chiplog_kraft_voter_lag_seconds{job="kafka", instance="a", voter="2"}'
        values: 0.4x3 stale
      - series: 'chiplog_kraft_voter_lag_seconds{job="kafka", instance="a", voter="3"}'
        values: 0 30 90 150 stale
      - series: 'chiplog_kraft_voter_lag_seconds{job="kafka", instance="b", voter="3"}'
        values: _x4 20 80 140 200 0
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="ChiplogKraftVoterBehind", job="kafka", voter="3"}', value: 1}]
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []

  - name: a rolling restart is quiet, and further elections are not
    interval: 1m
    input_series:
      - series: 'kafka_server_raft_metrics_current_epoch{job="kafka", instance="a"}'
        values: 1 2 3 4 4 4 5 6 7x20
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples: []
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="ChiplogKraftFrequentElections", job="kafka"}', value: 1}]
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: []

  - name: a broker stays fenced
    interval: 1m
    input_series:
      - series: 'kafka_controller_kafkacontroller_fencedbrokercount{job="kafka", instance="a"}'
        values: 0 1x11 0
      - series: 'kafka_controller_kafkacontroller_fencedbrokercount{job="kafka", instance="b"}'
        values: 0x13
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{alertname="ChiplogKraftBrokersFenced", job="kafka"}', value: 1}]
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: []

  - name: no controller is active
    interval: 1m
    input_series:
      - series: 'kafka_controller_kafkacontroller_activecontrollercount{job="kafka", instance="a"}'
        values: 1 0 0 0 0
      - series: 'kafka_controller_kafkacontroller_activecontrollercount{job="kafka", instance="b"}'
        values: 0 0 0 0 1
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="ChiplogControllerCountNotOne", job="kafka"}', value: 1}]
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
