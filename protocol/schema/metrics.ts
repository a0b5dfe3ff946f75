/** The registry of all metrics that a node reports, with their names, units, labels and descriptions. */
import {
  counter,
  gauge,
  histogram,
  limitedGauge,
  type MetricDeclaration,
  type MetricKind,
  summary,
} from './primitives/metric.js';
import { mergeDeclarations } from './services/services.js';
import { USAGE_METRICS } from './usage-metrics.js';

export const METRIC_PREFIX = 'concord_';

/** All metrics, in display order. */
export const METRICS = {
  // Metrics of the node and its process.
  up: gauge('', [], '1 if the node responds. The CLI reports 0 for a node that does not respond.'),
  uptime_seconds: gauge('seconds', [], 'Time since the node started.'),
  version_info: gauge('', ['version'], 'Always 1. The label is the version of Concord that the node runs.'),
  certificate_end_time_seconds: gauge(
    'seconds',
    ['expiring_ca'],
    "Expiry time of the node's TLS certificate chain, as a Unix timestamp. The label is the subject of the CA certificate that expires then, or empty if only the node's own certificate does.",
  ),
  start_time_seconds: gauge('seconds', [], "Start time of the node's process, as a Unix timestamp."),
  cpu_seconds_total: counter('seconds', ['mode'], "CPU time used by the node's process, by mode: user or system."),
  resident_memory_bytes: gauge('bytes', [], "Resident memory (RSS) of the node's process."),
  heap_used_bytes: gauge('bytes', [], 'Size of the JavaScript heap that is in use.'),
  heap_total_bytes: gauge('bytes', [], 'Size of the JavaScript heap allocated from the operating system.'),
  external_memory_bytes: gauge('bytes', [], 'Memory used by buffers outside the JavaScript heap.'),
  event_loop_delay_seconds: summary('seconds', [], 'Event loop delay: how late timers fire in the node process.'),
  turn_seconds: histogram(
    'seconds',
    [],
    "Duration of one iteration of the node's processing loop, from its first input to its last output.",
  ),

  // Metrics of client requests.
  commands_total: counter(
    'commands',
    ['operation', 'outcome'],
    'Commands handled, by outcome: done, refused (rejected by the state machine), pending (queued; the result follows later), failed (not executed) or unknown (possibly executed).',
  ),
  command_seconds: histogram('seconds', ['group'], 'Command latency, from arrival at the leader to the response.'),
  reads_total: counter(
    'reads',
    ['operation', 'outcome'],
    'Linearizable reads handled, by outcome: done, refused (rejected by the state machine) or failed.',
  ),
  read_seconds: histogram('seconds', ['group'], 'Read latency, from arrival at the node to the response.'),
  slowest_seconds: gauge(
    'seconds',
    ['cause'],
    'Total wait time of the 20 slowest commands that this node handled as leader in the last hour, by cause: a disk, a network link or a node.',
  ),
  keepalives_total: counter(
    'keepalives',
    [],
    'Session keepalives received by this node, whether or not it is the leader.',
  ),
  requests_refused_total: counter(
    'requests',
    [],
    'Commands and reads rejected before they reached a Raft group, because the node was stopping or not yet a member, the group was unknown, or the request was malformed.',
  ),
  subscriptions: limitedGauge(
    'subscriptions',
    [],
    'Open subscriptions that this node serves, such as job event listeners and waits for job results.',
  ),
  client_requests: limitedGauge(
    'requests',
    [],
    'In-flight requests of the busiest client connection. At the limit, the node stops reading from that connection.',
  ),
  commands_delayed_total: counter(
    'commands',
    [],
    'Commands that waited on this leader for space in the log. If it keeps rising, clients send more than the disks or links can take.',
  ),
  commands_parked: limitedGauge(
    'commands',
    [],
    'Commands held back because this node has not yet learned of the client session that sent them.',
  ),
  commands_parked_bytes: limitedGauge(
    'bytes',
    [],
    'Total size of the commands held back because this node has not yet learned of the client session that sent them.',
  ),
  commands_waiting: limitedGauge(
    'commands',
    ['group'],
    'Commands proposed to the Raft group that have no response yet.',
  ),
  reads_waiting: limitedGauge(
    'reads',
    ['group'],
    'Reads and keepalives that are waiting for a quorum or for log entries to be applied.',
  ),

  fenced_total: counter(
    'commands',
    ['group'],
    'Commands rejected because their fencing token was older than one already seen, or was no longer held. Counted by the leader.',
  ),
  fence_marks: limitedGauge(
    'locks',
    ['group'],
    'Locks whose highest fencing token the Raft group tracks. At the limit, fenced commands for other locks are rejected.',
  ),

  // Raft consensus metrics.
  term: gauge('', ['group'], 'Current Raft term of the group on this node.'),
  leads: gauge('', ['group'], '1 if this node is the leader of the Raft group, otherwise 0.'),
  has_leader: gauge(
    '',
    ['group'],
    "1 if this node votes in the Raft group and knows its leader. 0 if it votes and knows none, or if it does not vote and cannot reach a majority of the group's replicas.",
  ),
  voters: gauge('members', ['group'], 'Number of voters in the Raft group. Reported only by its leader.'),
  voters_to_spare: gauge(
    'members',
    ['group'],
    'Number of additional voter failures that the Raft group can tolerate; negative if it has no quorum. The leader counts the voters that respond, and other nodes count those they are connected to. A voter does not count while its disk is stalled or full, or while it is catching up or resyncing. During a change of voters, the group also needs a majority of its previous voters.',
  ),
  elections_started_total: counter(
    'elections',
    ['group'],
    'Raft leader elections that this node started as a candidate.',
  ),
  elections_won_total: counter('elections', ['group'], 'Raft leader elections that this node won.'),
  leaderships_lost_total: counter(
    'leaderships',
    ['group'],
    'Times that this node stopped being the leader, including leadership transfers.',
  ),
  leader_changes_total: counter(
    'changes',
    ['group'],
    'Leader changes seen by this node. The same leader in a new term counts as a change.',
  ),
  proposal_entries: histogram(
    'entries',
    ['group'],
    'Number of entries in each batch that this node proposed to the Raft log.',
  ),
  proposed_bytes_total: counter('bytes', ['group'], 'Total payload size of the log entries that this node proposed.'),
  proposals_refused_total: counter(
    'entries',
    ['group'],
    'Proposed log entries rejected because leadership was lost or being transferred, or too much data was uncommitted.',
  ),
  entries_applied_total: counter('entries', ['group'], 'Log entries applied, including those replayed at startup.'),
  entries_ignored_total: counter(
    'entries',
    ['group'],
    'Log entries that had no effect because they were malformed or of an unknown kind.',
  ),
  commit_index: gauge('', ['group'], 'Highest log index that this node knows to be committed.'),
  applied_index: gauge('', ['group'], 'Highest log index that this node has applied to its state machine.'),
  durable_index: gauge('', ['group'], "Highest log index that is synced to this node's disk."),
  last_index: gauge('', ['group'], "Index of the last entry in this node's Raft log."),
  first_index: gauge(
    '',
    ['group'],
    "Index of the first entry in this node's Raft log, or of the next entry if the log is empty.",
  ),
  checkpoint_index: gauge(
    '',
    ['group'],
    'Raft log index up to which the state is saved on disk (checkpointed). Log entries up to this index can be compacted.',
  ),
  replica_stopped: gauge(
    '',
    ['group'],
    '1 if this replica has stopped applying log entries because of a software fault.',
  ),
  replicas_differ: gauge('', ['group'], "1 if a comparison found that the Raft group's replicas have different state."),
  replica_comparisons_total: counter(
    'comparisons',
    [],
    'State comparisons between two or more replicas that included this node.',
  ),
  replica_rebuilds_total: counter(
    'rebuilds',
    [],
    'Stopped replicas on this node that were rebuilt from the state of another node.',
  ),
  wait_repairs_total: counter(
    'repairs',
    [],
    'Connections that were reset because their client found that this node had lost a waiting command or a subscription. Each repair indicates a bug.',
  ),
  internal_errors_total: counter(
    'errors',
    [],
    'Requests that failed with INTERNAL because of an exception on this node.',
  ),
  repairing: gauge(
    '',
    ['group'],
    '1 if the replica is resyncing from its peers after data corruption. It does not vote until it has finished.',
  ),
  uncommitted_bytes: limitedGauge(
    'bytes',
    ['group'],
    'Size of the log entries after the commit index. Commands wait well below the limit. Above it, the leader rejects proposals.',
  ),
  reads_unconfirmed: limitedGauge(
    'reads',
    ['group'],
    'Reads that are waiting for a quorum to confirm the leader; on the leader, this includes the reads of all nodes. At the limit, further reads are rejected.',
  ),
  messages_held: limitedGauge(
    'messages',
    ['group'],
    'Raft votes and acknowledgements that are held back until the state that they confirm is on disk.',
  ),
  appends_in_flight: limitedGauge(
    'appends',
    ['group'],
    'Highest number of unacknowledged Raft append messages to any one follower. At the limit, the leader waits for a response.',
  ),
  log_cache_bytes: limitedGauge(
    'bytes',
    ['group'],
    'Size of the Raft log entries cached in memory. Entries that are unapplied or were just read from disk can exceed the limit.',
  ),

  // Disk and write-ahead log metrics.
  disk_append_seconds: histogram(
    'seconds',
    [],
    'Time until a write batch is durable in the write-ahead log, including waiting for space, writing and syncing.',
  ),
  disk_sync_seconds: histogram('seconds', [], 'Duration of each synchronous write to the write-ahead log.'),
  disk_oldest_sync_seconds: gauge(
    'seconds',
    [],
    'Age of the oldest unfinished write or sync of the log, a checkpoint or a file chunk; 0 if there is none.',
  ),
  disk_stalled: gauge(
    '',
    [],
    '1 while a write or sync has been unfinished for 8 seconds plus 1 second per 2 MiB, otherwise 0.',
  ),
  disk_batch_bytes: histogram('bytes', [], 'Size of the log entries in each write batch of the write-ahead log.'),
  disk_runs_read_total: counter(
    'runs',
    [],
    'Entry batches read from the write-ahead log, to apply them, to send them to a follower, or for the `log` command.',
  ),
  disk_log_bytes: limitedGauge(
    'bytes',
    [],
    'Size of the write-ahead log on disk. The limit is log_budget, which can be exceeded while a lagging member catches up.',
  ),
  log_runs: limitedGauge(
    'runs',
    [],
    'Entry batches in the write-ahead log, each of which is indexed in memory. At the limit, the log is compacted regardless of its size.',
  ),
  disk_free_bytes: gauge('bytes', [], "Space available to the node on the data directory's file system."),
  disk_size_bytes: gauge('bytes', [], "Total size of the data directory's file system."),
  disk_available_bytes: gauge(
    'bytes',
    [],
    'Amount of data that the node can still store before it refuses new data, including unused space in the state store.',
  ),
  disk_reserve_bytes: gauge(
    'bytes',
    [],
    'Disk space that the node keeps for its log, checkpoints and deletions: a quarter of the disk, up to 512 MiB.',
  ),
  disk_space: gauge(
    '',
    ['state'],
    '1 for the current state of the disk: ok, low (the node refuses some or all new data) or full (it cannot store log entries either).',
  ),
  disk_refusing: gauge(
    '',
    ['data'],
    '1 while the node has no disk space for new data of a kind: files, keys or jobs. Files and keys stop first, and leave half of the size of the reserve to queues.',
  ),

  // Checkpoint, state store and snapshot metrics.
  checkpoint_seconds: histogram(
    'seconds',
    [],
    'Duration of each checkpoint, which saves changed state to the on-disk state store, from its start until it is flushed.',
  ),
  checkpoint_bytes: histogram(
    'bytes',
    [],
    'Size of the changed state that each checkpoint wrote to the on-disk state store.',
  ),
  dirty_bytes: limitedGauge(
    'bytes',
    ['group'],
    'Size of the state that has changed since the last checkpoint began. At the limit, a new checkpoint is due.',
  ),
  base_bytes: gauge(
    'bytes',
    [],
    'Size of the state store on disk. Freed space is reused, and only `compact` shrinks the file.',
  ),
  base_full: gauge(
    '',
    [],
    '1 if a checkpoint (a write of changed state to the state store) is waiting for free disk space.',
  ),
  message_memory_bytes: limitedGauge(
    'bytes',
    [],
    'Memory used by message bodies, cache values and their index. The limit is their share of memory_budget. The index, and bodies that are not yet checkpointed, must stay in memory.',
  ),
  message_bodies_bytes: gauge(
    'bytes',
    ['group'],
    'Size of the message bodies and cache values held in memory, excluding those that are only on disk.',
  ),
  message_index_bytes: gauge('bytes', ['group'], 'Memory used by the index of messages and cache values.'),
  snapshots_sending: limitedGauge(
    'snapshots',
    [],
    'Raft snapshots being sent to members that are too far behind to catch up from the log. At the limit, further snapshots wait.',
  ),
  snapshot_chunks: limitedGauge(
    'messages',
    [],
    'Snapshot chunks that this node has sent and that are not yet acknowledged.',
  ),
  snapshots_sent_total: counter('snapshots', [], 'Snapshots that this node sent and the receiver installed.'),
  snapshots_unsent_total: counter(
    'snapshots',
    [],
    'Outgoing snapshots aborted because the receiver disconnected, leadership was lost, or the transfer stopped making progress.',
  ),
  snapshot_sent_bytes_total: counter('bytes', [], 'Total size of the snapshot data that this node sent.'),
  snapshots_receiving: limitedGauge(
    'snapshots',
    [],
    'Snapshots that this node is receiving, at most one per Raft group.',
  ),
  snapshots_installed_total: counter('snapshots', [], 'Snapshots that this node received and installed.'),
  snapshots_declined_total: counter(
    'snapshots',
    [],
    'Incoming snapshots aborted because they were superseded, did not fit on the disk or were no longer usable.',
  ),
  snapshot_received_bytes_total: counter('bytes', [], 'Total size of the snapshot data that this node received.'),
  damage_found_total: counter(
    'folders',
    ['part'],
    'Corrupt directories quarantined since the process started, by part: log (write-ahead log) or base (state store).',
  ),

  ...mergeDeclarations('metrics'),
  ...USAGE_METRICS,

  // Network metrics.
  client_connections: limitedGauge(
    'connections',
    [],
    'Open client connections on this node, including proxied ones. Admitted clients can exceed the limit.',
  ),
  user_connections: limitedGauge(
    'connections',
    [],
    'Open connections of the user with the most connections on this node.',
  ),
  user_request_bytes: limitedGauge(
    'bytes',
    [],
    "Size of the in-flight requests of the busiest user. At the limit, that user's large requests wait.",
  ),
  client_request_bytes: limitedGauge('bytes', [], 'Size of the in-flight requests of the busiest client connection.'),
  request_bytes: limitedGauge('bytes', [], 'Total size of in-flight client requests on this node.'),
  slow_request_bytes: limitedGauge(
    'bytes',
    [],
    'Memory of the large client requests that are arriving slowly on this node.',
  ),
  logins_failed_total: counter('logins', [], 'Authentication attempts that failed because of an invalid secret.'),
  connections_turned_away_total: counter(
    'connections',
    [],
    'New connections closed immediately because too many other connections had not finished their handshake.',
  ),
  tls_handshakes_skipped_total: counter(
    'connections',
    [],
    'Connections that closed while their TLS handshake was queued, usually because the client gave up on a busy node.',
  ),
  client_connections_led: gauge(
    'connections',
    [],
    'Client connections that this node proxies to members that the client cannot reach directly.',
  ),
  client_connections_total: counter('connections', [], 'Client connections accepted since the node started.'),
  client_received_bytes_total: counter('bytes', [], 'Bytes received from clients.'),
  client_received_frames_total: counter('frames', [], 'Protocol frames received from clients.'),
  client_sent_bytes_total: counter('bytes', [], 'Bytes sent to clients.'),
  client_sent_frames_total: counter('frames', [], 'Protocol frames sent to clients.'),
  client_outgoing_bytes: limitedGauge(
    'bytes',
    [],
    'Size of the largest send buffer of any client connection. At the limit, that client is disconnected.',
  ),
  outgoing_bytes: limitedGauge(
    'bytes',
    [],
    'Total size of the unsent responses to clients of this node. At the limit, large responses wait.',
  ),
  member_up: gauge('', ['peer'], '1 if this node is connected to the peer, otherwise 0.'),
  member_slow: gauge(
    '',
    ['peer'],
    '1 if the cluster has found the peer to be slow and moves work off it, otherwise 0.',
  ),
  member_drained: gauge('', ['peer'], '1 if an operator has drained the peer, otherwise 0.'),
  member_round_trip_seconds: gauge(
    'seconds',
    ['peer'],
    'Median of the recent round-trip times from this node to the peer. 0 without a connection.',
  ),
  member_round_trip_tail_seconds: gauge(
    'seconds',
    ['peer'],
    '90th percentile of the recent round-trip times from this node to the peer. 0 without a connection.',
  ),
  member_links_lost_total: counter('links', ['peer'], 'Times that the connection to the peer was lost.'),
  member_received_bytes_total: counter('bytes', ['peer'], 'Bytes received from the peer.'),
  member_received_frames_total: counter('frames', ['peer'], 'Protocol frames received from the peer.'),
  member_sent_bytes_total: counter('bytes', ['peer'], 'Bytes sent to the peer.'),
  member_sent_frames_total: counter('frames', ['peer'], 'Protocol frames sent to the peer.'),
  member_outgoing_bytes: limitedGauge(
    'bytes',
    ['peer'],
    'Size of the send buffer for the peer. At the limit, the connection is closed.',
  ),
  connections_silent: limitedGauge(
    'connections',
    [],
    'Connections that have not yet sent the first message of the handshake (hello). At the limit, an idle one is closed.',
  ),
} as const satisfies Record<string, MetricDeclaration<MetricKind, string>>;

/** The name of a metric, without `METRIC_PREFIX`. */
export type MetricName = keyof typeof METRICS;

export type MetricNameOfKind<K extends MetricKind> = {
  [N in MetricName]: (typeof METRICS)[N]['kind'] extends K ? N : never;
}[MetricName];

export type MetricLabels<N extends MetricName> = Readonly<Record<(typeof METRICS)[N]['labels'][number], string>>;

/** One page of metric rows. `next` is where the next page starts, or null after the last page. */
export interface MetricPage {
  readonly rows: MetricRow[];
  readonly next: number | null;
}

/** One sample of a metric. The name includes the prefix and, for a histogram's series, a suffix. */
export type MetricRow = readonly [name: string, labels: Readonly<Record<string, string>>, value: number];

export const toMetricFields = ([name, labels, value]: MetricRow) => ({ name, labels, value });
