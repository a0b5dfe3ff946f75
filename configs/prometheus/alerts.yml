# Critical alerts are worth waking an operator; warnings can wait for the morning. Each says what to do.
# Every target needs the labels cluster and node. One cause raises one alert: state that replicas share is aggregated by
# cluster, and `unless ALERTS` inhibits an alert while a more severe one above it fires.
groups:
  - name: concord
    rules:
      # Nodes that are down report nothing, not even a missing leader.
      - alert: ConcordDown
        expr: max by (cluster) (up{job="concord"}) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No node of {{ $labels.cluster }} answers Prometheus"
          description: >-
            Run concord health. If the cluster answers, check the http setting of the nodes and the network from Prometheus. Otherwise start
            the nodes: they resume with everything that was acknowledged as soon as a majority is up.

      # A leader that is not scraped is not missing, so the other nodes must confirm the loss. Release 0.2.0 has no
      # concord_has_leader; the last two alternatives cover it.
      - alert: ConcordGroupWithoutLeader
        expr: >-
          count by (cluster) (
            max by (cluster, group) (concord_leads{job="concord"}) == 0
            unless on (cluster, group) concord_has_leader{job="concord"} == 1
            and on (cluster, group) (
              concord_has_leader{job="concord"} == 0
              or max by (cluster, group) (concord_voters_to_spare{job="concord"} unless on (cluster, instance) concord_version_info{job="concord"}) < 0
              or (concord_leads{job="concord"} unless on (cluster, instance) concord_version_info{job="concord"})
                and on (cluster) min by (cluster) (up{job="concord"}) == 1
            )
          )
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} Raft groups of {{ $labels.cluster }} have no leader: their data is unavailable"
          description: >-
            A majority of each group's voters must be up and connected. concord health names the missing nodes: start them, or repair the
            network between them. Nothing that was acknowledged is lost.

      # A cluster with spare nodes starts to replace a failed one after replace_ms (default: 5 minutes). Keep `for` above that.
      - alert: ConcordNothingToSpare
        expr: >-
          min by (cluster) (
            concord_voters_to_spare{job="concord"}
            and on (cluster, instance, group) concord_leads{job="concord"} == 1
            unless on (cluster, instance, group) concord_voters{job="concord"} < 3
          ) <= 0
          and on (cluster) count by (cluster) (up{job="concord"}) > 2
          unless on (cluster) ALERTS{alertname="ConcordGroupWithoutLeader", alertstate="firing"}
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "One more failure stops a part of {{ $labels.cluster }}"
          description: >-
            {{ range query (printf `up{job="concord", cluster=%q} == 0` $labels.cluster) }}{{ .Labels.node }} does not answer. {{ end }}Bring
            back the missing node before you restart another; concord health names it.

      - alert: ConcordNodeDown
        expr: >-
          up{job="concord"} == 0
          unless on (cluster) ALERTS{alertname=~"Concord(Down|GroupWithoutLeader|NothingToSpare)", alertstate="firing"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.cluster }} does not answer Prometheus"
          description: >-
            Run concord health. If it shows the node as up, check the node's http setting and the network from Prometheus. Otherwise read the
            end of the node's log and start it. If its machine is gone for good, replace the node and take it out of nodes.yml.

      # On an idle node, a single slow sync is the 99th percentile for the whole window, so `for` is longer than that.
      - alert: ConcordDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (cluster, node, instance, le) (rate(concord_disk_sync_seconds_bucket{job="concord"}[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One sync in a hundred takes {{ $value | humanizeDuration }} on {{ $labels.node }}"
          description: >-
            Every command waits for the disks of a majority. See what else writes there, and whether the disk is a remote one or fails; put
            the data folder on a local SSD.

      - alert: ConcordDiskFull
        expr: concord_disk_space{job="concord", state="ok"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.node }} is full or nearly so"
          description: >-
            Others lead in its place as long as they have room. Free or add space for the data folder, but delete nothing inside it: the node
            goes on by itself.

      - alert: ConcordDiskLow
        expr: >-
          concord_disk_free_bytes{job="concord"} < 0.1 * concord_disk_size_bytes{job="concord"} < 50 * 2^30
          unless on (cluster, instance) concord_disk_space{job="concord", state="ok"} == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.node }} of {{ $labels.cluster }} has only {{ $value | humanize1024 }}B free"
          description: >-
            Less than 10% and less than 50 GiB are left. Free or add space for the data directory, but delete nothing inside it.

      - alert: ConcordRepairing
        expr: max by (cluster, node, instance) (concord_repairing{job="concord"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} has been getting back lost data for 15 minutes"
          description: >-
            It needs the others for that: start those that are down. If they are all up, see in its log for whom it waits, and test its disk.

      - alert: ConcordReplicaStopped
        expr: count by (cluster) (concord_replica_stopped{job="concord"} == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A software fault has stopped {{ $value }} replicas in {{ $labels.cluster }}"
          description: >-
            Run concord health: it names the log entry and the operation. If every replica is stopped, the group is unavailable until
            you run the skip command that health prints. See node/software-faults.md.

      - alert: ConcordReplicasDiffer
        expr: count by (cluster) (max by (cluster, group) (concord_replicas_differ{job="concord"}) == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The replicas of {{ $value }} Raft groups in {{ $labels.cluster }} have different state"
          description: >-
            The difference was not repaired automatically. Run concord health: it names the replicas and the next step. See
            node/software-faults.md.

      # An automatic repair can finish between two scrapes, but the bug behind it remains.
      - alert: ConcordSoftwareFault
        expr: >-
          count by (cluster) (
            increase(concord_replica_rebuilds_total{job="concord"}[1h]) > 0 or increase(concord_internal_errors_total{job="concord"}[1h]) > 0
          )
        labels: { severity: warning }
        annotations:
          summary: "A software fault in {{ $labels.cluster }} has failed a request or caused the rebuild of a replica"
          description: >-
            Search the logs of the nodes for "replica stopped", "replicas differ" and "internal error", and report the bug with those logs.

      - alert: ConcordDeadMessages
        expr: sum by (cluster) (concord_queue_states{job="concord", state="dead"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} messages of {{ $labels.cluster }} are dead"
          description: >-
            Their workers failed too often, or rejected them. concord queues says where, dead shows why; once the workers are mended, redrive
            has them tried again, and purge removes them.

      # Left out is what fills up in good order: logs, caches and checkpoints make room by themselves, and senders wait for each other.
      - alert: ConcordNearLimit
        expr: >-
          max by (cluster, of) (label_replace({job="concord", __name__=~"concord_.+", __name__!~"concord_(disk_log_bytes|log_runs|log_cache_bytes|dirty_bytes|message_memory_bytes|appends_in_flight|messages_held|snapshots_sending|snapshots_receiving|snapshot_chunks|client_requests|client_request_bytes)|.+_(limit|bucket|sum|count|total)"}, "of", "$1", "__name__", "concord_(.+)")
          / on (cluster, node, instance, group, peer, of)
          label_replace({job="concord", __name__=~"concord_.+_limit"}, "of", "$1", "__name__", "concord_(.+)_limit"))
          > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.of }} in {{ $labels.cluster }} is at {{ $value | humanizePercentage }} of its limit"
          description: >-
            At the limit more is refused or has to wait. concord metrics {{ $labels.of }} shows the numbers, the list of metrics in
            node/README.md what they count. Find the program that makes so many, or spread its work.

      - alert: ConcordLoginsFailed
        expr: max by (cluster) (increase(concord_logins_failed_total{job="concord"}[10m])) > 5
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} logins failed on a node of {{ $labels.cluster }} within 10 minutes"
          description: >-
            A program with an old secret says LOGIN_FAILED itself: concord user NAME secret draws another one. If none does, somebody guesses,
            and the firewall should keep others from the port.

      - alert: ConcordCertificateEnds
        expr: min by (cluster) (concord_certificate_end_time_seconds{job="concord"}) - time() < 7 * 86400
        labels: { severity: critical }
        annotations:
          summary: "A node certificate of {{ $labels.cluster }} expires in {{ $value | humanizeDuration }}"
          description: >-
            After that no new connection comes up. Put a renewed one into the files that cert and key name: they are read every minute.

      # For daily backups. The maximum, because a restarting node reports 0 until it has loaded its state.
      - alert: ConcordBackupOld
        expr: time() - (max by (cluster) (concord_last_backup_time_seconds{job="concord"}) > 0) > 26 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The last backup of {{ $labels.cluster }} is {{ $value | humanizeDuration }} old"
          description: >-
            Check the job that runs concord backup. If you take backups less often than daily, raise the threshold of this rule.

      - alert: ConcordBackupMissing
        expr: max by (cluster) (concord_last_backup_time_seconds{job="concord"}) == 0
        for: 26h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.cluster }} has no recorded backup"
          description: >-
            Run concord backup FILE daily, and keep the file on another machine.

      # Nodes of release 0.2.0 have no concord_version_info. They count as one more version.
      - alert: ConcordMixedVersions
        expr: >-
          count by (cluster) (
            count by (cluster, version) (concord_version_info{job="concord"} or on (cluster, instance) concord_up{job="concord"})
          ) > 1
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: "The nodes of {{ $labels.cluster }} have run {{ $value }} different versions for 2 hours"
          description: >-
            Finish the upgrade, one node at a time. New features stay unavailable until every member runs the new version.
