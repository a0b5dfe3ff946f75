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
      # Only the leader's value counts: a follower may lack connections while the group is healthy.
      - { series: 'concord_voters_to_spare{job="concord", cluster="a", node="n2", instance="2", group="c"}', values: "-1x80" }
      - { series: 'concord_disk_log_bytes{job="concord", cluster="a", node="n1", instance="1"}', values: "100x80" }
      - { series: 'concord_disk_log_bytes_limit{job="concord", cluster="a", node="n1", instance="1"}', values: "100x80" }
      - { series: 'concord_disk_space{job="concord", cluster="a", node="n1", instance="1", state="ok"}', values: "1x80" }
      - { series: 'concord_disk_sync_seconds_bucket{job="concord", cluster="a", node="n1", instance="1", le="0.004096"}', values: "0+100x80" }
      - { series: 'concord_disk_sync_seconds_bucket{job="concord", cluster="a", node="n1", instance="1", le="+Inf"}', values: "0+100x80" }
      - { series: 'concord_certificate_end_time_seconds{job="concord", cluster="a", node="n1", instance="1"}', values: "253402300799x80" }
    promql_expr_test:
      - { expr: 'count(ALERTS)', eval_time: 20m, exp_samples: [] }

  - name: a nearly full queue raises one alert, with its name if that is public, and full history raises none
    interval: 1m
    input_series:
      - { series: 'concord_queue_fullest_bytes{job="concord", cluster="a", node="n1", instance="a1", group="s0"}', values: "90x20" }
      - { series: 'concord_queue_fullest_bytes_limit{job="concord", cluster="a", node="n1", instance="a1", group="s0"}', values: "100x20" }
      - { series: 'concord_queue_fullest_bytes{job="concord", cluster="b", node="n1", instance="b1", group="s0"}', values: "90x20" }
      - { series: 'concord_queue_fullest_bytes_limit{job="concord", cluster="b", node="n1", instance="b1", group="s0"}', values: "100x20" }
      - { series: 'concord_queue_usage_ratio{job="concord", cluster="a", node="n1", instance="a1", queue="mail", of="queue_fullest_bytes"}', values: "0.9x20" }
      - { series: 'concord_queue_completed_jobs{job="concord", cluster="a", node="n1", instance="a1", group="s0"}', values: "100x20" }
      - { series: 'concord_queue_completed_jobs_limit{job="concord", cluster="a", node="n1", instance="a1", group="s0"}', values: "100x20" }
    promql_expr_test:
      - expr: 'count by (cluster, of, queue) (ALERTS{alertname="ConcordNearLimit", alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - { labels: '{cluster="a", of="queue_fullest_bytes", queue="mail"}', value: 1 }
          - { labels: '{cluster="b", of="queue_fullest_bytes"}', value: 1 }

  - name: a queue whose oldest job keeps ageing raises one alert, and one that is young or catching up raises none
    interval: 1m
    input_series:
      - { series: 'concord_queue_oldest_message_seconds{job="concord", cluster="a", node="n1", instance="a1", queue="mail"}', values: "0+60x30" }
      - { series: 'concord_queue_oldest_message_seconds{job="concord", cluster="a", node="n1", instance="a1", queue="catching-up"}', values: "3000-30x30" }
      - { series: 'concord_queue_oldest_message_seconds{job="concord", cluster="a", node="n1", instance="a1", queue="young"}', values: "0+10x30" }
      - { series: 'concord_queue_oldest_seconds{job="concord", cluster="a", node="n1", instance="a1"}', values: "3000+60x30" }
      # Cluster b publishes no queue names, and the leader of its shard changes.
      - { series: 'concord_queue_oldest_seconds{job="concord", cluster="b", node="n1", instance="b1"}', values: "1000+60x21 0x8" }
      - { series: 'concord_queue_oldest_seconds{job="concord", cluster="b", node="n2", instance="b2"}', values: "0x21 2320+60x8" }
      - { series: 'concord_queue_oldest_seconds{job="concord", cluster="c", node="n1", instance="c1"}', values: "3000-30x30" }
      # A full disk stops deliveries, and has its own alert.
      - { series: 'concord_queue_oldest_seconds{job="concord", cluster="d", node="n1", instance="d1"}', values: "0+60x30" }
      - { series: 'concord_disk_space{job="concord", cluster="d", node="n1", instance="d1", state="ok"}', values: "0x30" }
    promql_expr_test:
      - expr: 'count by (cluster, queue) (ALERTS{alertname="ConcordQueueFallingBehind", alertstate="firing"})'
        eval_time: 25m
        exp_samples:
          - { labels: '{cluster="a", queue="mail"}', value: 1 }
          - { labels: '{cluster="b"}', value: 1 }

  - name: lost files and files with one copy each raise one alert
    interval: 1m
    input_series:
      - { series: 'up{job="concord", cluster="lost", node="n1", instance="lost1"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="lost", node="n2", instance="lost2"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="lost", node="n3", instance="lost3"}', values: "1x20" }
      - { series: 'concord_leads{job="concord", cluster="lost", node="n1", instance="lost1", group="c"}', values: "1x20" }
      - { series: 'concord_files_lost{job="concord", cluster="lost", node="n1", instance="lost1"}', values: "3x20" }
      - { series: 'concord_file_copies_to_spare{job="concord", cluster="lost", node="n1", instance="lost1"}', values: "0x20" }
      - { series: 'up{job="concord", cluster="risk", node="n1", instance="risk1"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="risk", node="n2", instance="risk2"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="risk", node="n3", instance="risk3"}', values: "1x20" }
      - { series: 'concord_leads{job="concord", cluster="risk", node="n1", instance="risk1", group="c"}', values: "1x20" }
      - { series: 'concord_files_lost{job="concord", cluster="risk", node="n1", instance="risk1"}', values: "0x20" }
      - { series: 'concord_file_copies_to_spare{job="concord", cluster="risk", node="n1", instance="risk1"}', values: "0x20" }
      - { series: 'up{job="concord", cluster="safe", node="n1", instance="safe1"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="safe", node="n2", instance="safe2"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="safe", node="n3", instance="safe3"}', values: "1x20" }
      - { series: 'concord_leads{job="concord", cluster="safe", node="n1", instance="safe1", group="c"}', values: "1x20" }
      - { series: 'concord_files_lost{job="concord", cluster="safe", node="n1", instance="safe1"}', values: "0x20" }
      - { series: 'concord_file_copies_to_spare{job="concord", cluster="safe", node="n1", instance="safe1"}', values: "1x20" }
      # A follower's records can be out of date.
      - { series: 'concord_files_lost{job="concord", cluster="safe", node="n2", instance="safe2"}', values: "5x20" }
    promql_expr_test:
      - expr: 'count by (cluster, alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - { labels: '{cluster="lost", alertname="ConcordFilesLost"}', value: 1 }
          - { labels: '{cluster="risk", alertname="ConcordFilesAtRisk"}', value: 1 }

  - name: an unscraped leader raises one warning, and nothing else is pending
    interval: 1m
    input_series:
      - { series: 'up{job="concord", cluster="a", node="n1", instance="a1"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="a", node="n2", instance="a2"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="a", node="n3", instance="a3"}', values: "0x20" }
      - { series: 'concord_version_info{job="concord", cluster="a", node="n1", instance="a1", version="0.9.0"}', values: "1x20" }
      - { series: 'concord_version_info{job="concord", cluster="a", node="n2", instance="a2", version="0.9.0"}', values: "1x20" }
      - { series: 'concord_leads{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "0x20" }
      - { series: 'concord_has_leader{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "1x20" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "1x20" }
      - { series: 'concord_leads{job="concord", cluster="a", node="n2", instance="a2", group="c"}', values: "0x20" }
      - { series: 'concord_has_leader{job="concord", cluster="a", node="n2", instance="a2", group="c"}', values: "1x20" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="a", node="n2", instance="a2", group="c"}', values: "1x20" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS)'
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="ConcordNodeDown", cluster="a"}', value: 1 }

  - name: a dead node raises one alert at a time, and a second one loses the quorum
    interval: 1m
    input_series:
      - { series: 'up{job="concord", cluster="a", node="n1", instance="a1"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="a", node="n2", instance="a2"}', values: "1x14 0x5" }
      - { series: 'up{job="concord", cluster="a", node="n3", instance="a3"}', values: "0x20" }
      - { series: 'concord_version_info{job="concord", cluster="a", node="n1", instance="a1", version="0.9.0"}', values: "1x20" }
      - { series: 'concord_leads{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "1x14 0x5" }
      - { series: 'concord_has_leader{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "1x14 0x5" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "0x14 -1x5" }
      - { series: 'concord_leads{job="concord", cluster="a", node="n1", instance="a1", group="s0"}', values: "1x14 0x5" }
      - { series: 'concord_has_leader{job="concord", cluster="a", node="n1", instance="a1", group="s0"}', values: "1x14 0x5" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="ConcordNodeDown", cluster="a"}', value: 1 }
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="ConcordNothingToSpare", cluster="a"}', value: 1 }
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 18m
        exp_samples:
          - { labels: '{alertname="ConcordGroupWithoutLeader", cluster="a"}', value: 1 }
    alert_rule_test:
      - alertname: ConcordNothingToSpare
        eval_time: 12m
        exp_alerts:
          - exp_labels: { cluster: a, severity: critical }
            exp_annotations:
              summary: One more node failure would make part of a unavailable
              description: n3 is unreachable. Run concord health to find the node that is missing or resyncing, and bring it back before you restart any other node.

  - name: the quorum is lost, by two failures and by a partition
    interval: 1m
    input_series:
      - { series: 'up{job="concord", cluster="a", node="n1", instance="a1"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="a", node="n2", instance="a2"}', values: "0x20" }
      - { series: 'up{job="concord", cluster="a", node="n3", instance="a3"}', values: "0x20" }
      - { series: 'concord_leads{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "0x20" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "-1x20" }
      - { series: 'up{job="concord", cluster="b", node="n1", instance="b1"}', values: "1x20" }
      - { series: 'concord_leads{job="concord", cluster="b", node="n1", instance="b1", group="c"}', values: "0x20" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="b", node="n1", instance="b1", group="c"}', values: "1x20" }
      - { series: 'concord_has_leader{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "0x20" }
      - { series: 'concord_has_leader{job="concord", cluster="b", node="n1", instance="b1", group="c"}', values: "0x20" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="ConcordGroupWithoutLeader", cluster="a"}', value: 1 }
          - { labels: '{alertname="ConcordGroupWithoutLeader", cluster="b"}', value: 1 }

  - name: a rolling restart with leadership transfers raises nothing
    interval: 15s
    input_series:
      - { series: 'up{job="concord", cluster="a", node="n1", instance="a1"}', values: "1x3 0x1 1x70" }
      - { series: 'up{job="concord", cluster="a", node="n2", instance="a2"}', values: "1x11 0x1 1x60" }
      - { series: 'up{job="concord", cluster="a", node="n3", instance="a3"}', values: "1x19 0x1 1x60" }
      - { series: 'concord_leads{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "1x2 0 stale _ 0x16 1x50" }
      - { series: 'concord_has_leader{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "1x3 stale _ 1x70" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "1x3 stale _ 1x70" }
      - { series: 'concord_leads{job="concord", cluster="a", node="n2", instance="a2", group="c"}', values: "0x4 1x6 stale _ 0x60" }
      - { series: 'concord_has_leader{job="concord", cluster="a", node="n2", instance="a2", group="c"}', values: "1x3 0 1x6 stale _ 1x60" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="a", node="n2", instance="a2", group="c"}', values: "1x3 0x1 1x5 stale _ 1x60" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (max_over_time(ALERTS{alertstate="firing"}[10m]))'
        eval_time: 2m
        exp_samples: []
      - expr: 'count by (alertname, cluster) (max_over_time(ALERTS{alertstate="firing"}[10m]))'
        eval_time: 3m30s
        exp_samples: []
      - expr: 'count by (alertname, cluster) (max_over_time(ALERTS{alertstate="firing"}[10m]))'
        eval_time: 6m
        exp_samples: []

  - name: two dead nodes of five with five replicas lose no quorum
    interval: 1m
    input_series:
      - { series: 'up{job="concord", cluster="a", node="n1", instance="a1"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="a", node="n2", instance="a2"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="a", node="n3", instance="a3"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="a", node="n4", instance="a4"}', values: "0x20" }
      - { series: 'up{job="concord", cluster="a", node="n5", instance="a5"}', values: "0x20" }
      - { series: 'concord_version_info{job="concord", cluster="a", node="n1", instance="a1", version="0.9.0"}', values: "1x20" }
      - { series: 'concord_leads{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "1x20" }
      - { series: 'concord_has_leader{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "1x20" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "0x20" }
      - { series: 'concord_voters{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "5x20" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="ConcordNodeDown", cluster="a"}', value: 2 }
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="ConcordNothingToSpare", cluster="a"}', value: 1 }

  - name: a shard whose replicas are all unscraped is available, one whose replicas are all dead is not
    interval: 1m
    input_series:
      - { series: 'up{job="concord", cluster="a", node="n1", instance="a1"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="a", node="n2", instance="a2"}', values: "0x20" }
      - { series: 'up{job="concord", cluster="a", node="n3", instance="a3"}', values: "0x20" }
      - { series: 'up{job="concord", cluster="a", node="n4", instance="a4"}', values: "0x20" }
      - { series: 'concord_version_info{job="concord", cluster="a", node="n1", instance="a1", version="0.9.0"}', values: "1x20" }
      - { series: 'concord_leads{job="concord", cluster="a", node="n1", instance="a1", group="s0"}', values: "0x20" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="a", node="n1", instance="a1", group="s0"}', values: "-1x20" }
      - { series: 'up{job="concord", cluster="b", node="n1", instance="b1"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="b", node="n2", instance="b2"}', values: "0x20" }
      - { series: 'up{job="concord", cluster="b", node="n3", instance="b3"}', values: "0x20" }
      - { series: 'up{job="concord", cluster="b", node="n4", instance="b4"}', values: "0x20" }
      - { series: 'concord_version_info{job="concord", cluster="b", node="n1", instance="b1", version="0.9.0"}', values: "1x20" }
      - { series: 'concord_leads{job="concord", cluster="b", node="n1", instance="b1", group="s0"}', values: "0x20" }
      - { series: 'concord_has_leader{job="concord", cluster="b", node="n1", instance="b1", group="s0"}', values: "0x20" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="ConcordNodeDown", cluster="a"}', value: 3 }
          - { labels: '{alertname="ConcordGroupWithoutLeader", cluster="b"}', value: 1 }

  - name: a replication factor of 1 is a choice, not a failure
    interval: 1m
    input_series:
      - { series: 'up{job="concord", cluster="a", node="n1", instance="a1"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="a", node="n2", instance="a2"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="a", node="n3", instance="a3"}', values: "1x20" }
      - { series: 'concord_leads{job="concord", cluster="a", node="n1", instance="a1", group="s0"}', values: "1x20" }
      - { series: 'concord_has_leader{job="concord", cluster="a", node="n1", instance="a1", group="s0"}', values: "1x20" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="a", node="n1", instance="a1", group="s0"}', values: "0x20" }
      - { series: 'concord_voters{job="concord", cluster="a", node="n1", instance="a1", group="s0"}', values: "1x20" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS)'
        eval_time: 20m
        exp_samples: []

  - name: a cluster that is down raises one alert, and does not inhibit another cluster's
    interval: 1m
    input_series:
      - { series: 'up{job="concord", cluster="a", node="n1", instance="a1"}', values: "0x20" }
      - { series: 'up{job="concord", cluster="a", node="n2", instance="a2"}', values: "0x20" }
      - { series: 'up{job="concord", cluster="a", node="n3", instance="a3"}', values: "0x20" }
      - { series: 'up{job="concord", cluster="b", node="n1", instance="b1"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="b", node="n2", instance="b2"}', values: "1x20" }
      - { series: 'up{job="concord", cluster="b", node="n3", instance="b3"}', values: "0x20" }
      - { series: 'concord_leads{job="concord", cluster="b", node="n1", instance="b1", group="c"}', values: "1x20" }
      - { series: 'concord_has_leader{job="concord", cluster="b", node="n1", instance="b1", group="c"}', values: "1x20" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="b", node="n1", instance="b1", group="c"}', values: "1x20" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="ConcordDown", cluster="a"}', value: 1 }
          - { labels: '{alertname="ConcordNodeDown", cluster="b"}', value: 1 }

  - name: state that replicas share raises one alert
    interval: 1m
    input_series:
      - { series: 'concord_sessions{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "900x20" }
      - { series: 'concord_sessions_limit{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "1000x20" }
      - { series: 'concord_replica_stopped{job="concord", cluster="a", node="n1", instance="a1", group="s0"}', values: "1x20" }
      - { series: 'concord_certificate_end_time_seconds{job="concord", cluster="a", node="n1", instance="a1"}', values: "500000x20" }
      - { series: 'concord_sessions{job="concord", cluster="a", node="n2", instance="a2", group="c"}', values: "900x20" }
      - { series: 'concord_sessions_limit{job="concord", cluster="a", node="n2", instance="a2", group="c"}', values: "1000x20" }
      - { series: 'concord_replica_stopped{job="concord", cluster="a", node="n2", instance="a2", group="s0"}', values: "1x20" }
      - { series: 'concord_certificate_end_time_seconds{job="concord", cluster="a", node="n2", instance="a2"}', values: "500000x20" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="ConcordNearLimit", cluster="a"}', value: 1 }
          - { labels: '{alertname="ConcordReplicaStopped", cluster="a"}', value: 1 }
          - { labels: '{alertname="ConcordCertificateEnds", cluster="a"}', value: 1 }

  - name: an expiring CA is named apart from a node certificate, also beside a node that reports no CA
    interval: 1m
    input_series:
      - { series: 'concord_certificate_end_time_seconds{job="concord", cluster="a", node="n1", expiring_ca="CN=Issuing"}', values: "86400x5" }
      - { series: 'concord_certificate_end_time_seconds{job="concord", cluster="a", node="n2", expiring_ca=""}', values: "172800x5" }
      - { series: 'concord_certificate_end_time_seconds{job="concord", cluster="a", node="n3"}', values: "259200x5" }
    alert_rule_test:
      - alertname: ConcordCertificateEnds
        eval_time: 0m
        exp_alerts:
          - exp_labels: { cluster: a, expiring_ca: CN=Issuing, severity: critical }
            exp_annotations:
              summary: The CA certificate CN=Issuing of a expires in 1d 0h 0m 0s
              description: &renewal After the certificate expires, no new connections can be established. Write a renewed certificate to the files that the cert, key and ca settings name; nodes reload them every minute. See node/docs/certificates.md.
          - exp_labels: { cluster: a, severity: critical }
            exp_annotations:
              summary: A node certificate of a expires in 2d 0h 0m 0s
              description: *renewal

  - name: low disk space warns, unless much is left or the disk is already full
    interval: 1m
    input_series:
      - { series: 'concord_disk_free_bytes{job="concord", cluster="a", node="n1", instance="a1"}', values: "5000000000x20" }
      - { series: 'concord_disk_size_bytes{job="concord", cluster="a", node="n1", instance="a1"}', values: "100000000000x20" }
      - { series: 'concord_disk_free_bytes{job="concord", cluster="a", node="n2", instance="a2"}', values: "200000000000x20" }
      - { series: 'concord_disk_size_bytes{job="concord", cluster="a", node="n2", instance="a2"}', values: "4000000000000x20" }
      - { series: 'concord_disk_free_bytes{job="concord", cluster="a", node="n3", instance="a3"}', values: "0x20" }
      - { series: 'concord_disk_size_bytes{job="concord", cluster="a", node="n3", instance="a3"}', values: "100000000000x20" }
      - { series: 'concord_disk_space{job="concord", cluster="a", node="n3", instance="a3", state="ok"}', values: "0x20" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="ConcordDiskLow", cluster="a"}', value: 1 }
          - { labels: '{alertname="ConcordDiskFull", cluster="a"}', value: 1 }

  - name: a small disk warns before the node refuses data, although more than 10% of it is free
    interval: 1m
    input_series:
      - { series: 'concord_disk_available_bytes{job="concord", cluster="a", node="n1", instance="a1"}', values: "200000000x20" }
      - { series: 'concord_disk_reserve_bytes{job="concord", cluster="a", node="n1", instance="a1"}', values: "250000000x20" }
      - { series: 'concord_disk_available_bytes{job="concord", cluster="b", node="n1", instance="b1"}', values: "300000000x20" }
      - { series: 'concord_disk_reserve_bytes{job="concord", cluster="b", node="n1", instance="b1"}', values: "250000000x20" }
      - { series: 'concord_disk_available_bytes{job="concord", cluster="c", node="n1", instance="c1"}', values: "0x20" }
      - { series: 'concord_disk_reserve_bytes{job="concord", cluster="c", node="n1", instance="c1"}', values: "250000000x20" }
      - { series: 'concord_disk_space{job="concord", cluster="c", node="n1", instance="c1", state="ok"}', values: "0x20" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="ConcordDiskNearReserve", cluster="a"}', value: 1 }
          - { labels: '{alertname="ConcordDiskFull", cluster="c"}', value: 1 }

  - name: a slow node raises one alert, unless it is drained, down or only briefly slow, or the verdict is outdated
    interval: 15s
    input_series:
      - { series: 'concord_leads{job="concord", cluster="slow", node="n1", instance="slow1", group="c"}', values: "1x40" }
      - { series: 'concord_member_slow{job="concord", cluster="slow", node="n1", instance="slow1", peer="n3"}', values: "1x40" }
      - { series: 'concord_member_up{job="concord", cluster="slow", node="n1", instance="slow1", peer="n3"}', values: "1x40" }
      - { series: 'concord_member_round_trip_tail_seconds{job="concord", cluster="slow", node="n1", instance="slow1", peer="n3"}', values: "0.2x40" }
      - { series: 'concord_leads{job="concord", cluster="slow", node="n2", instance="slow2", group="c"}', values: "0x40" }
      - { series: 'concord_member_slow{job="concord", cluster="slow", node="n2", instance="slow2", peer="n3"}', values: "1x40" }
      - { series: 'concord_member_up{job="concord", cluster="slow", node="n2", instance="slow2", peer="n3"}', values: "1x40" }
      - { series: 'concord_member_round_trip_tail_seconds{job="concord", cluster="slow", node="n2", instance="slow2", peer="n3"}', values: "0.2x40" }
      - { series: 'concord_leads{job="concord", cluster="drained", node="n1", instance="drained1", group="c"}', values: "1x40" }
      - { series: 'concord_member_slow{job="concord", cluster="drained", node="n1", instance="drained1", peer="n3"}', values: "1x40" }
      - { series: 'concord_member_up{job="concord", cluster="drained", node="n1", instance="drained1", peer="n3"}', values: "1x40" }
      - { series: 'concord_member_round_trip_tail_seconds{job="concord", cluster="drained", node="n1", instance="drained1", peer="n3"}', values: "0.2x40" }
      - { series: 'concord_member_drained{job="concord", cluster="drained", node="n1", instance="drained1", peer="n3"}', values: "1x40" }
      - { series: 'concord_leads{job="concord", cluster="down", node="n1", instance="down1", group="c"}', values: "1x40" }
      - { series: 'concord_member_slow{job="concord", cluster="down", node="n1", instance="down1", peer="n3"}', values: "1x40" }
      - { series: 'concord_member_up{job="concord", cluster="down", node="n1", instance="down1", peer="n3"}', values: "0x40" }
      - { series: 'concord_member_round_trip_tail_seconds{job="concord", cluster="down", node="n1", instance="down1", peer="n3"}', values: "0.2x40" }
      - { series: 'concord_leads{job="concord", cluster="brief", node="n1", instance="brief1", group="c"}', values: "1x40" }
      - { series: 'concord_member_slow{job="concord", cluster="brief", node="n1", instance="brief1", peer="n3"}', values: "0x30 1x10" }
      - { series: 'concord_member_up{job="concord", cluster="brief", node="n1", instance="brief1", peer="n3"}', values: "1x40" }
      - { series: 'concord_member_round_trip_tail_seconds{job="concord", cluster="brief", node="n1", instance="brief1", peer="n3"}', values: "0.2x40" }
      - { series: 'concord_leads{job="concord", cluster="outdated", node="n1", instance="outdated1", group="c"}', values: "0x40" }
      - { series: 'concord_member_slow{job="concord", cluster="outdated", node="n1", instance="outdated1", peer="n3"}', values: "1x40" }
      - { series: 'concord_member_up{job="concord", cluster="outdated", node="n1", instance="outdated1", peer="n3"}', values: "1x40" }
      - { series: 'concord_member_round_trip_tail_seconds{job="concord", cluster="outdated", node="n1", instance="outdated1", peer="n3"}', values: "0.2x40" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster, peer) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="ConcordNodeSlow", cluster="slow", peer="n3"}', value: 1 }

  - name: a stalled or full disk raises only its own alert, and a brief stall or a long checkpoint raises none
    interval: 15s
    input_series:
      - { series: 'up{job="concord", cluster="a", node="n1", instance="a1"}', values: "1x80" }
      - { series: 'up{job="concord", cluster="a", node="n2", instance="a2"}', values: "1x80" }
      - { series: 'up{job="concord", cluster="a", node="n3", instance="a3"}', values: "1x80" }
      - { series: 'concord_leads{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "1x80" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="a", node="n1", instance="a1", group="c"}', values: "0x80" }
      - { series: 'up{job="concord", cluster="b", node="n1", instance="b1"}', values: "1x80" }
      - { series: 'up{job="concord", cluster="b", node="n2", instance="b2"}', values: "1x80" }
      - { series: 'up{job="concord", cluster="b", node="n3", instance="b3"}', values: "1x80" }
      - { series: 'concord_leads{job="concord", cluster="b", node="n1", instance="b1", group="c"}', values: "1x80" }
      - { series: 'concord_voters_to_spare{job="concord", cluster="b", node="n1", instance="b1", group="c"}', values: "0x80" }
      - { series: 'concord_disk_stalled{job="concord", cluster="a", node="n2", instance="a2"}', values: "1x80" }
      - { series: 'concord_disk_oldest_sync_seconds{job="concord", cluster="a", node="n2", instance="a2"}', values: "10+15x80" }
      - { series: 'concord_disk_space{job="concord", cluster="b", node="n2", instance="b2", state="ok"}', values: "0x80" }
      - { series: 'concord_disk_space{job="concord", cluster="b", node="n2", instance="b2", state="full"}', values: "1x80" }
      - { series: 'concord_disk_stalled{job="concord", cluster="c", node="n1", instance="c1"}', values: "0 0 0 0 1 0x75" }
      - { series: 'concord_disk_oldest_sync_seconds{job="concord", cluster="c", node="n1", instance="c1"}', values: "12x80" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="ConcordDiskStalled", cluster="a"}', value: 1 }
          - { labels: '{alertname="ConcordDiskFull", cluster="b"}', value: 1 }
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="ConcordDiskStalled", cluster="a"}', value: 1 }
          - { labels: '{alertname="ConcordDiskFull", cluster="b"}', value: 1 }

  - name: a backup is old, missing or recent
    interval: 4m
    input_series:
      - { series: 'concord_last_backup_time_seconds{job="concord", cluster="a", node="n1", instance="a1"}', values: "1x420" }
      - { series: 'concord_last_backup_time_seconds{job="concord", cluster="a", node="n2", instance="a2"}', values: "0x420" }
      - { series: 'concord_last_backup_time_seconds{job="concord", cluster="b", node="n1", instance="b1"}', values: "0x420" }
      - { series: 'concord_last_backup_time_seconds{job="concord", cluster="c", node="n1", instance="c1"}', values: "1x300 72000x120" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 25h
        exp_samples: []
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 27h
        exp_samples:
          - { labels: '{alertname="ConcordBackupOld", cluster="a"}', value: 1 }
          - { labels: '{alertname="ConcordBackupMissing", cluster="b"}', value: 1 }

  - name: a loss of memory writes alerts for an hour, and a later restart does not repeat the alert
    interval: 1m
    input_series:
      - { series: 'concord_cache_last_loss_time_seconds{job="concord", cluster="a", node="n1", instance="a1"}', values: "0x9 600x80 0x2 600x30" }
      - { series: 'concord_cache_last_loss_time_seconds{job="concord", cluster="b", node="n1", instance="b1"}', values: "0x120" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="ConcordCacheWritesLost", cluster="a"}', value: 1 }
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 100m
        exp_samples: []

  - name: versions stay mixed within a cluster
    interval: 4m
    input_series:
      - { series: 'concord_version_info{job="concord", cluster="a", node="n1", instance="a1", version="0.9.0"}', values: "1x50" }
      - { series: 'concord_version_info{job="concord", cluster="a", node="n2", instance="a2", version="0.10.0"}', values: "1x50" }
      - { series: 'concord_version_info{job="concord", cluster="b", node="n1", instance="b1", version="0.9.0"}', values: "1x50" }
      - { series: 'concord_version_info{job="concord", cluster="c", node="n1", instance="c1", version="0.10.0"}', values: "1x50" }
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 1h
        exp_samples: []
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 3h
        exp_samples:
          - { labels: '{alertname="ConcordMixedVersions", cluster="a"}', value: 1 }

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
