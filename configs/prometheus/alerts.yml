# What is worth waking somebody for (critical), and what can wait for the morning (warning). Each says what to do.
groups:
  - name: concord
    rules:
      - alert: ConcordNodeDown
        expr: up{job="concord"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.cluster }} does not answer"
          description: >-
            Look at its machine and at the end of node.log in its data folder, and start it again. If the machine is gone for good: concord
            remove {{ $labels.node }} --force, invite another one, and take this one out of nodes.yml.

      # Nodes that are down tell nothing, not even that nobody leads.
      - alert: ConcordDown
        expr: max by (cluster) (up{job="concord"}) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No node of {{ $labels.cluster }} answers: all of it stands still"
          description: >-
            See whether Prometheus itself is cut off. Else start the nodes again: they go on with all that was acknowledged, as soon as more
            than half of them are up.

      - alert: ConcordGroupWithoutLeader
        expr: sum by (cluster, group) (concord_leads{job="concord"}) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.group }} of {{ $labels.cluster }} has no leader: what it holds stands still"
          description: >-
            More than half of its voters have to be up and in touch. concord health says who is missing: start those nodes, or mend the
            network between them. Nothing that was acknowledged is lost.

      - alert: ConcordNothingToSpare
        expr: >-
          min by (cluster) (concord_voters_to_spare{job="concord"} and on (cluster, instance, group) concord_leads{job="concord"} == 1) <= 0
          and on (cluster) count by (cluster) (up{job="concord"}) > 2
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "One more failure stops a part of {{ $labels.cluster }}"
          description: >-
            Bring back the node that is missing before anything else is restarted; concord health names it. Where groups have fewer than three
            copies by choice this is always so: take the alert out.

      - alert: ConcordDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (cluster, node, instance, le) (rate(concord_disk_sync_seconds_bucket{job="concord"}[5m]))) > 0.1
        for: 5m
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

      - alert: ConcordRepairing
        expr: max by (cluster, node, instance) (concord_repairing{job="concord"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} has been getting back lost data for 15 minutes"
          description: >-
            It needs the others for that: start those that are down. If they are all up, see in its node.log for whom it waits, and test its disk.

      - alert: ConcordReplicaStopped
        expr: concord_replica_stopped{job="concord"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A software fault has stopped the replica of {{ $labels.group }} on {{ $labels.node }}"
          description: >-
            Run concord health: it names the log entry and the operation. If every replica is stopped, the group is unavailable until
            you run the skip command that health prints. See node/software-faults.md.

      - alert: ConcordReplicasDiffer
        expr: max by (cluster, group) (concord_replicas_differ{job="concord"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The replicas of {{ $labels.group }} in {{ $labels.cluster }} have different state"
          description: >-
            The difference was not repaired automatically. Run concord health: it names the replicas and the next step. See
            node/software-faults.md.

      # An automatic repair can finish between two scrapes, but the bug behind it remains.
      - alert: ConcordSoftwareFault
        expr: >-
          increase(concord_replica_rebuilds_total{job="concord"}[1h]) > 0 or increase(concord_internal_errors_total{job="concord"}[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A software fault on {{ $labels.node }} has failed a request or caused the rebuild of a replica"
          description: >-
            Search node.log for "replica stopped", "replicas differ" and "internal error", and report the bug with that log.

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
          label_replace({job="concord", __name__=~"concord_.+", __name__!~"concord_(disk_log_bytes|log_runs|log_cache_bytes|dirty_bytes|message_memory_bytes|appends_in_flight|messages_held|snapshots_sending|snapshots_receiving|snapshot_chunks)|.+_(limit|bucket|sum|count|total)"}, "of", "$1", "__name__", "concord_(.+)")
          / on (cluster, node, instance, group, peer, of)
          label_replace({job="concord", __name__=~"concord_.+_limit"}, "of", "$1", "__name__", "concord_(.+)_limit")
          > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.of }} of {{ $labels.node }} {{ $labels.group }} is at {{ $value | humanizePercentage }} of its limit"
          description: >-
            At the limit more is refused or has to wait. concord metrics {{ $labels.of }} shows the numbers, the list of metrics in
            node/README.md what they count. Find the program that makes so many, or spread its work.

      - alert: ConcordLoginsFailed
        expr: increase(concord_logins_failed_total{job="concord"}[10m]) > 5
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} secrets that were none were shown to {{ $labels.node }} within 10 minutes"
          description: >-
            A program with an old secret says LOGIN_FAILED itself: concord user NAME secret draws another one. If none does, somebody guesses,
            and the firewall should keep others from the port.

      - alert: ConcordCertificateEnds
        expr: concord_certificate_end_time_seconds{job="concord"} - time() < 7 * 86400
        labels: { severity: critical }
        annotations:
          summary: "The certificate of {{ $labels.node }} ends in {{ $value | humanizeDuration }}"
          description: >-
            After that no new connection comes up. Put a renewed one into the files that cert and key name: they are read every minute.
