# promtool test rules configs/prometheus/alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 15s

tests:
  - name: all is well, with a log as full as it may be
    interval: 15s
    input_series:
      - { series: 'up{job="concord", cluster="a", node="n1", instance="1"}', values: "1x80" }
      - { series: 'up{job="concord", cluster="a", node="n2", instance="2"}', values: "1x80" }
      - { series: 'up{job="concord", cluster="a", node="n3", instance="3"}', values: "1x80" }
      - { series: 'concord_leads{job="concord", cluster="a", node="n1", instance="1", group="c"}', values: "1x80" }
      - { series: 'concord_leads{job="concord", cluster="a", node="n2", instance="2", group="c"}', values: "0x80" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="a", node="n1", instance="1", group="c"}', values: "1x80" }
      # A follower without links of its own says little.
      - { series: 'concord_voters_to_spare{job="concord", cluster="a", node="n2", instance="2", group="c"}', values: "-1x80" }
      - { series: 'concord_disk_log_bytes{job="concord", cluster="a", node="n1", instance="1"}', values: "100x80" }
      - { series: 'concord_disk_log_bytes_limit{job="concord", cluster="a", node="n1", instance="1"}', values: "100x80" }
      - { series: 'concord_disk_space{job="concord", cluster="a", node="n1", instance="1", state="ok"}', values: "1x80" }
      - { series: 'concord_disk_sync_seconds_bucket{job="concord", cluster="a", node="n1", instance="1", le="0.004096"}', values: "0+100x80" }
      - { series: 'concord_disk_sync_seconds_bucket{job="concord", cluster="a", node="n1", instance="1", le="+Inf"}', values: "0+100x80" }
      - { series: 'concord_certificate_end_time_seconds{job="concord", cluster="a", node="n1", instance="1"}', values: "253402300799x80" }
    promql_expr_test:
      - { expr: 'count(ALERTS)', eval_time: 20m, exp_samples: [] }

  - name: a node is lost, and then a second one
    interval: 15s
    input_series:
      - { series: 'up{job="concord", cluster="a", node="n1", instance="1"}', values: "1x80" }
      - { series: 'up{job="concord", cluster="a", node="n2", instance="2"}', values: "1x40 0x40" }
      - { series: 'up{job="concord", cluster="a", node="n3", instance="3"}', values: "0x80" }
      - { series: 'concord_leads{job="concord", cluster="a", node="n1", instance="1", group="c"}', values: "1x40 0x40" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="a", node="n1", instance="1", group="c"}', values: "0x40 -1x40" }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="ConcordNodeDown"}', value: 1 }
          - { labels: '{alertname="ConcordNothingToSpare"}', value: 1 }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="ConcordNodeDown"}', value: 2 }
          - { labels: '{alertname="ConcordGroupWithoutLeader"}', value: 1 }

  - name: what a node complains of
    interval: 15s
    input_series:
      - { series: 'concord_disk_space{job="concord", cluster="a", node="n1", instance="1", state="ok"}', values: "0x80" }
      - { series: 'concord_disk_sync_seconds_bucket{job="concord", cluster="a", node="n1", instance="1", le="0.065536"}', values: "0+90x80" }
      - { series: 'concord_disk_sync_seconds_bucket{job="concord", cluster="a", node="n1", instance="1", le="0.262144"}', values: "0+100x80" }
      - { series: 'concord_disk_sync_seconds_bucket{job="concord", cluster="a", node="n1", instance="1", le="+Inf"}', values: "0+100x80" }
      - { series: 'concord_repairing{job="concord", cluster="a", node="n1", instance="1", group="s1"}', values: "1x80" }
      - { series: 'concord_replica_stopped{job="concord", cluster="a", node="n1", instance="1", group="s1"}', values: "1x80" }
      - { series: 'concord_replicas_differ{job="concord", cluster="a", node="n1", instance="1", group="s2"}', values: "1x80" }
      - { series: 'concord_replica_rebuilds_total{job="concord", cluster="a", node="n1", instance="1"}', values: "0x40 1x40" }
      - { series: 'concord_queue_states{job="concord", cluster="a", node="n1", instance="1", state="dead"}', values: "3x80" }
      - { series: 'concord_client_connections{job="concord", cluster="a", node="n1", instance="1"}', values: "900x80" }
      - { series: 'concord_client_connections_limit{job="concord", cluster="a", node="n1", instance="1"}', values: "1000x80" }
      - { series: 'concord_sessions{job="concord", cluster="a", node="n1", instance="1", group="c"}', values: "10x80" }
      - { series: 'concord_sessions_limit{job="concord", cluster="a", node="n1", instance="1", group="c"}', values: "1000x80" }
      - { series: 'concord_logins_failed_total{job="concord", cluster="a", node="n1", instance="1"}', values: "0+1x80" }
      - { series: 'concord_certificate_end_time_seconds{job="concord", cluster="a", node="n1", instance="1"}', values: "500000x80" }
    promql_expr_test:
      - expr: 'count by (alertname, of) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="ConcordCertificateEnds"}', value: 1 }
          - { labels: '{alertname="ConcordDeadMessages"}', value: 1 }
          - { labels: '{alertname="ConcordDiskFull"}', value: 1 }
          - { labels: '{alertname="ConcordDiskSlow"}', value: 1 }
          - { labels: '{alertname="ConcordLoginsFailed"}', value: 1 }
          - { labels: '{alertname="ConcordNearLimit", of="client_connections"}', value: 1 }
          - { labels: '{alertname="ConcordRepairing"}', value: 1 }
          - { labels: '{alertname="ConcordReplicaStopped"}', value: 1 }
          - { labels: '{alertname="ConcordReplicasDiffer"}', value: 1 }
          - { labels: '{alertname="ConcordSoftwareFault"}', value: 1 }
