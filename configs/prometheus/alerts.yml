# Critical alerts should page an operator; warnings can wait for working hours. Each description gives the next step.
# Every target needs the labels cluster and node. One cause raises one alert: state that replicas share is aggregated by
# cluster, and `unless ALERTS` inhibits an alert while a more severe one above it fires.
groups:
  - name: concord
    rules:
      # If all nodes are down, there are no metrics from which the other alerts could fire.
      - alert: ConcordDown
        expr: max by (cluster) (up{job="concord"}) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Prometheus cannot scrape any node of {{ $labels.cluster }}"
          description: >-
            Run concord health. If the cluster responds, check the nodes' http setting and the network between
            Prometheus and the nodes. Otherwise start the nodes: the cluster resumes with all acknowledged data as soon
            as a majority is up.

      # A leader that cannot be scraped may still be working, so the other nodes must confirm the loss.
      - alert: ConcordGroupWithoutLeader
        expr: >-
          count by (cluster) (
            max by (cluster, group) (concord_leads{job="concord"}) == 0
            unless on (cluster, group) concord_has_leader{job="concord"} == 1
            and on (cluster, group) concord_has_leader{job="concord"} == 0
          )
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} Raft groups of {{ $labels.cluster }} have no leader: their data is unavailable"
          description: >-
            A majority of each Raft group's voters must be up and connected. Run concord health to find the missing
            nodes, then start them or repair the network between them. No acknowledged data is lost.

      # A cluster with spare nodes starts to replace a failed one after replace_ms (default: 5 minutes). Keep `for` above that.
      # A stalled or full disk has its own critical alert.
      - alert: ConcordNothingToSpare
        expr: >-
          min by (cluster) (
            concord_voters_to_spare{job="concord"}
            and on (cluster, instance, group) concord_leads{job="concord"} == 1
            unless on (cluster, instance, group) concord_voters{job="concord"} < 3
          ) <= 0
          and on (cluster) count by (cluster) (up{job="concord"}) > 2
          unless on (cluster) ALERTS{alertname="ConcordGroupWithoutLeader", alertstate="firing"}
          unless on (cluster) (concord_disk_stalled{job="concord"} == 1 or concord_disk_space{job="concord", state="full"} == 1)
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "One more node failure would make part of {{ $labels.cluster }} unavailable"
          description: >-
            {{ range query (printf `up{job="concord", cluster=%q} == 0` $labels.cluster) }}{{ .Labels.node }} is unreachable. {{ end }}Run
            concord health to find the node that is missing or resyncing, and bring it back before you restart any other
            node.

      - alert: ConcordNodeDown
        expr: >-
          up{job="concord"} == 0
          unless on (cluster) ALERTS{alertname=~"Concord(Down|GroupWithoutLeader|NothingToSpare)", alertstate="firing"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus cannot scrape node {{ $labels.node }} of {{ $labels.cluster }}"
          description: >-
            Run concord health. If it shows the node as up, check the node's http setting and the network between
            Prometheus and the node. Otherwise read the end of the node's log and start the node. If its machine is
            permanently lost, replace the node (see node/docs/maintenance.md) and remove it from nodes.yml.

      # Only the leader of c is sure to have the current verdict. A node that is distant by design should be drained.
      - alert: ConcordNodeSlow
        expr: >-
          max by (cluster, peer) (
            concord_member_round_trip_tail_seconds{job="concord"}
            and on (cluster, instance, peer) concord_member_slow{job="concord"} == 1
            and on (cluster, instance, peer) concord_member_up{job="concord"} == 1
            and on (cluster, instance) concord_leads{job="concord", group="c"} == 1
            unless on (cluster, instance, peer) concord_member_drained{job="concord"} == 1
          )
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.peer }} of {{ $labels.cluster }} is slow: its p90 round-trip time is {{ $value | humanizeDuration }}"
          description: >-
            Work avoids the node, but commands will wait for it if another node fails. Check the node's network and CPU
            load. If the node is distant by design, run concord drain {{ $labels.peer }}. See
            node/docs/troubleshooting.md.

      # A sync that never finishes is in no histogram, so ConcordDiskSlow cannot detect it.
      - alert: ConcordDiskStalled
        expr: concord_disk_oldest_sync_seconds{job="concord"} and on (cluster, instance) concord_disk_stalled{job="concord"} == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.node }} of {{ $labels.cluster }} has not finished a write for {{ $value | humanizeDuration }}"
          description: >-
            The node does not count toward a quorum, so do not stop any other node. Check the disk and the kernel log of
            the node's machine. The node resumes automatically when the write finishes. See
            node/docs/troubleshooting.md.

      # On an idle node, a single slow sync is the 99th percentile for the whole window, so `for` is longer than that.
      - alert: ConcordDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (cluster, node, instance, le) (rate(concord_disk_sync_seconds_bucket{job="concord"}[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 disk sync latency on {{ $labels.node }} is {{ $value | humanizeDuration }}"
          description: >-
            Every command waits for a disk sync on a majority of replicas. Check whether other processes write to this
            disk, and whether the disk is network storage or is failing. Put the data directory on a local SSD.

      - alert: ConcordDiskFull
        expr: concord_disk_space{job="concord", state="ok"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.node }} is full or nearly full"
          description: >-
            The node refuses new files and keys first, and then jobs: see concord_disk_refusing. Purge
            finished jobs, delete keys or files, or add disk space, but do not delete anything inside the data
            directory. The node resumes automatically.

      - alert: ConcordDiskNearReserve
        expr: >-
          concord_disk_available_bytes{job="concord"} < concord_disk_reserve_bytes{job="concord"}
          unless on (cluster, instance) concord_disk_space{job="concord", state="ok"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.cluster }} can store only {{ $value | humanize1024 }}B more"
          description: >-
            The node will then refuse new jobs with NO_SPACE, and keys and files earlier. Purge finished jobs,
            delete keys or files, or add disk space.

      - alert: ConcordDiskLow
        expr: >-
          concord_disk_free_bytes{job="concord"} < 0.1 * concord_disk_size_bytes{job="concord"} < 50 * 2^30
          unless on (cluster, instance) concord_disk_space{job="concord", state="ok"} == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.node }} of {{ $labels.cluster }} has only {{ $value | humanize1024 }}B free"
          description: >-
            Less than 10% and less than 50 GiB are free. Free or add space on the data directory's file system, but do
            not delete anything inside the data directory.

      - alert: ConcordRepairing
        expr: max by (cluster, node, instance) (concord_repairing{job="concord"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} has been resyncing lost or corrupt data from its peers for 15 minutes"
          description: >-
            The repair needs the other replicas, so start any node that is down. If all nodes are up, check this node's
            log to see which peer it is waiting for, and test its disk.

      # Only the leader of c is known to have current records of the files' copies.
      - alert: ConcordFilesLost
        expr: >-
          max by (cluster) (concord_files_lost{job="concord"} and on (cluster, instance) concord_leads{job="concord", group="c"} == 1) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} files of {{ $labels.cluster }} have no copy on any node"
          description: >-
            Run concord lost to list the files, and keep all backups and the data of removed nodes. Upload the files
            again, or give them up with concord lost remove. See node/docs/troubleshooting.md.

      - alert: ConcordFilesAtRisk
        expr: >-
          max by (cluster) (concord_file_copies_to_spare{job="concord"} and on (cluster, instance) concord_leads{job="concord", group="c"} == 1) == 0
          and on (cluster) count by (cluster) (up{job="concord"}) > 2
          unless on (cluster) ALERTS{alertname=~"Concord(GroupWithoutLeader|FilesLost)", alertstate="firing"}
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Some files of {{ $labels.cluster }} are on at most one running node"
          description: >-
            Run concord health to see which nodes have the only copies, and why the others lack them. Do not stop,
            remove or reset those nodes until the others have fetched the files.

      # A restart resets concord_cache_losses_total, and a replay of the log raises it again, so the rule uses the time.
      - alert: ConcordCacheWritesLost
        expr: time() - (max by (cluster) (concord_cache_last_loss_time_seconds{job="concord"}) > 0) < 3600
        labels: { severity: warning }
        annotations:
          summary: "Keys of {{ $labels.cluster }} may have lost writes with memory durability"
          description: >-
            Two nodes failed before a flush, so keys reverted to their last flushed values. Run concord doctor to see
            how many, and some of their names. Use quorum durability for data that must not be lost. See
            node/docs/troubleshooting.md.

      - alert: ConcordReplicaStopped
        expr: count by (cluster) (concord_replica_stopped{job="concord"} == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A software fault has stopped {{ $value }} replicas in {{ $labels.cluster }}"
          description: >-
            Run concord health to see the log entry and the operation that caused the fault. If every replica of a Raft
            group is stopped, the group is unavailable until you run the skip command that health prints. See
            node/docs/troubleshooting.md.

      - alert: ConcordReplicasDiffer
        expr: count by (cluster) (max by (cluster, group) (concord_replicas_differ{job="concord"}) == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The replicas of {{ $value }} Raft groups in {{ $labels.cluster }} have different state"
          description: >-
            The replicas have diverged and were not repaired automatically. Run concord health to see the affected
            replicas and the next step. See node/docs/troubleshooting.md.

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
          summary: "{{ $value }} messages are in the dead-letter queues of {{ $labels.cluster }}"
          description: >-
            These messages failed too many times, or a worker rejected them. Run concord queues to find the affected
            queues and concord dead to see the reasons. After fixing the workers, use concord redrive to retry the
            messages, or concord purge to delete them.

      # A backlog that workers are catching up on gets younger. The queue is named if the nodes publish per-queue metrics.
      - alert: ConcordQueueFallingBehind
        expr: >-
          (
            max by (cluster, queue) (concord_queue_oldest_message_seconds{job="concord"}) > 900
            > max by (cluster, queue) (concord_queue_oldest_message_seconds{job="concord"} offset 10m)
            or on (cluster)
            max by (cluster) (concord_queue_oldest_seconds{job="concord"}) > 900
            > max by (cluster) (concord_queue_oldest_seconds{job="concord"} offset 10m)
          )
          unless on (cluster) ALERTS{alertname="ConcordDiskFull", alertstate="firing"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The oldest ready job of {{ with $labels.queue }}queue {{ . }}{{ else }}a queue{{ end }} in {{ $labels.cluster }} has waited for {{ $value | humanizeDuration }}"
          description: >-
            The queue is paused, or its workers are missing or too slow, so its backlog can fill the disks. Run concord
            queues to see each queue's oldest job and stored bytes, and concord why QUEUE for the cause. If jobs are
            meant to wait for longer than 15 minutes, raise both thresholds of this rule.

      # Excludes limits that are reached in normal operation: logs, caches and checkpoints free space automatically,
      # senders apply backpressure, and history is dropped. Queues are named if the nodes publish per-queue metrics.
      - alert: ConcordNearLimit
        expr: >-
          max by (cluster, of, queue) (concord_queue_usage_ratio{job="concord"})
          or on (cluster, of)
          max by (cluster, of) (label_replace({job="concord", __name__=~"concord_.+", __name__!~"concord_(disk_log_bytes|log_runs|log_cache_bytes|dirty_bytes|message_memory_bytes|appends_in_flight|messages_held|snapshots_sending|snapshots_receiving|snapshot_chunks|client_requests|client_request_bytes|queue_completed_jobs|queue_completed_bytes|queue_events|queue_event_bytes|queue_job_time_rows|queue_errors|queue_error_stacks|cache_watch_changes)|.+_(limit|bucket|sum|count|total)"}, "of", "$1", "__name__", "concord_(.+)")
          / on (cluster, node, instance, group, peer, of)
          label_replace({job="concord", __name__=~"concord_.+_limit"}, "of", "$1", "__name__", "concord_(.+)_limit"))
          >= 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.of }}{{ with $labels.queue }} of queue {{ . }}{{ end }} in {{ $labels.cluster }} is at {{ $value | humanizePercentage }} of its limit"
          description: >-
            At the limit, further requests are rejected or delayed. For stored data, concord health names the queue or
            Raft group, and the remedy. For a full queue, add workers, redrive or purge its dead letters, or raise its
            max-messages or max-bytes. For client_connections and user_connections, raise the node setting connections.
            For other limits, run concord metrics {{ $labels.of }}, find the client that causes the load, and reduce or
            spread that load.

      - alert: ConcordLoginsFailed
        expr: max by (cluster) (increase(concord_logins_failed_total{job="concord"}[10m])) > 5
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} logins failed on a node of {{ $labels.cluster }} within 10 minutes"
          description: >-
            A client with an outdated secret fails with LOGIN_FAILED; create a new secret for it with concord user NAME
            secret. If none of your clients reports that error, an attacker may be guessing secrets: restrict access to
            the port with a firewall.

      - alert: ConcordCertificateEnds
        expr: min by (cluster, expiring_ca) (concord_certificate_end_time_seconds{job="concord"}) - time() < 7 * 86400
        labels: { severity: critical }
        annotations:
          summary: "{{ if $labels.expiring_ca }}The CA certificate {{ $labels.expiring_ca }}{{ else }}A node certificate{{ end }} of {{ $labels.cluster }} expires in {{ $value | humanizeDuration }}"
          description: >-
            After the certificate expires, no new connections can be established. Write a renewed certificate to the
            files that the cert, key and ca settings name; nodes reload them every minute. See node/docs/certificates.md.

      # Assumes daily backups. Uses the maximum over all nodes, because a restarting node reports 0 until it has loaded its state.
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
            Run concord backup daily with a dated file name, and keep several backups on another machine.

      - alert: ConcordMixedVersions
        expr: >-
          count by (cluster) (
            count by (cluster, version) (concord_version_info{job="concord"})
          ) > 1
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: "The nodes of {{ $labels.cluster }} have run {{ $value }} different versions for 2 hours"
          description: >-
            Finish the upgrade, one node at a time. New features stay unavailable until every member runs the new version.
