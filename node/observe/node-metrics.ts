/** Everything that a node measures: which number of which of its parts each metric is. */

import { type CacheHistory, STATE_CHANGES } from '../../protocol/client/cache/history.js';
import type { Histogram } from '../../protocol/histogram.js';
import { LIMITS } from '../../protocol/limits.js';
import { majorityOf } from '../../protocol/replication.js';
import { describeWait } from '../../protocol/waits.js';
import { dirtyBytesMax, ENTRY_BATCHES_MAX } from '../checkpoints/checkpoints.js';
import { BODY_MEMORY_FRACTION } from '../checkpoints/state-keeper.js';
import type { NodeFiles } from '../files/node-files.js';
import type { GroupCommit } from '../groups/group-commit.js';
import type { Groups } from '../groups/groups.js';
import type { Network } from '../network/network.js';
import { HELD_KINDS } from '../raft/durability.js';
import { lastOf } from '../raft/run.js';
import type { RaftSettings } from '../raft/types.js';
import { READS_MAX } from '../replicas/pending-reads.js';
import type { Replica } from '../replicas/replica.js';
import { type Commands, PARKED_BYTES_MAX, PARKED_MAX } from '../requests/commands.js';
import type { Reads } from '../requests/reads.js';
import { LastBackup } from '../services/last-backup.js';
import type { HoldingName } from '../services/machine.js';
import { CHUNKS_IN_FLIGHT_MAX, SENDING_MAX } from '../snapshots/sender.js';
import type { ProcessProbe } from '../world/process.js';
import { addLocks } from './lock-metrics.js';
import { Metrics } from './metrics.js';
import { addEachQueue, addQueues } from './queue-metrics.js';
import { addQuorum } from './quorum-metrics.js';
import type { StateSources } from './state.js';

/** The subsystems that have metrics. */
export interface Parts extends StateSources {
  readonly commands: Commands;
  readonly reads: Reads;
  readonly loop: { readonly durations: Histogram };
  readonly groupCommit: GroupCommit;
  readonly files: NodeFiles;
}

/** The metrics of a node. */
export function nodeMetrics(parts: Parts): Metrics {
  const metrics = new Metrics();
  metrics.add('up', {}, () => 1);
  metrics.add('uptime_seconds', {}, () => Math.round(parts.now() - parts.startedAt) / 1000);
  metrics.add('version_info', { version: parts.options.version }, () => 1);
  const { process, certificate } = parts.env;
  if (process !== undefined) addProcess(metrics, process, parts.options.data);
  if (certificate !== undefined)
    metrics.add('certificate_end_time_seconds', {}, () => Math.floor(certificate.ends_at / 1000));
  metrics.histogram('turn_seconds', {}, parts.loop.durations);
  addRequests(metrics, parts);
  for (const replica of parts.groups.replicas()) {
    addReplica(metrics, replica, parts.options.raft, parts.network.connections_max);
    metrics.add('voters_to_spare', { group: replica.raft.id }, () => toSpare(replica, parts));
    addHoldings(metrics, replica);
  }
  addKept(metrics, parts);
  addIntegrity(metrics, parts);
  metrics.add('sessions_expired_total', {}, () => parts.groups.sessionWatch.expiredCount);
  addLocks(metrics, parts.groups);
  addQueues(metrics, parts.groups);
  addEachQueue(metrics, parts.groups, parts.options, parts.now);
  addQuorum(metrics, parts.groups, (id) => parts.network.peers.isUp(id));
  addCache(metrics, parts.cache.host.controller.history);
  addLines(metrics, parts.groups);
  addFiles(metrics, parts.files);
  addDisk(metrics, parts);
  addClients(metrics, parts.network);
  addMembers(metrics, parts);
  return metrics;
}

/** What a process tells of itself. */
export function addProcess(metrics: Metrics, process: ProcessProbe, data = '.'): void {
  metrics.add('start_time_seconds', {}, () => process.started);
  metrics.add('cpu_seconds_total', { mode: 'user' }, () => process.cpu().user);
  metrics.add('cpu_seconds_total', { mode: 'system' }, () => process.cpu().system);
  metrics.add('resident_memory_bytes', {}, () => process.memory().resident);
  metrics.add('heap_used_bytes', {}, () => process.memory().heapUsed);
  metrics.add('heap_total_bytes', {}, () => process.memory().heapTotal);
  metrics.add('external_memory_bytes', {}, () => process.memory().external);
  metrics.summary('event_loop_delay_seconds', {}, process.loopDelay);
  for (const part of ['free', 'size'] as const)
    metrics.varying(`disk_${part}_bytes`, () => {
      const disk = process.disk(data);
      return disk === null ? [] : [[{}, disk[part]]];
    });
}

function addRequests(metrics: Metrics, { groups, commands, reads, network }: Parts): void {
  metrics.tally('commands_total', groups.commandCounts);
  metrics.tally('reads_total', groups.readCounts);
  // Summed up once for each look, which begins with the names.
  let causes = new Map<string, number>();
  const names = () => {
    causes = causesOf(groups);
    return [...causes.keys()];
  };
  metrics.each('cause', names).add('slowest_seconds', (cause) => (causes.get(cause) ?? 0) / 1000);
  metrics.add('keepalives_total', {}, () => reads.keepalives);
  metrics.add('requests_refused_total', {}, () => commands.misdirected + reads.misdirected);
  metrics.limited('client_requests', {}, LIMITS.requests_max, () => network.clients.highestRequestCount);
  metrics.limited('commands_parked', {}, PARKED_MAX, () => commands.parked);
  metrics.limited('commands_parked_bytes', {}, PARKED_BYTES_MAX, () => commands.parkedBytes);
}

/** What the slowest commands waited for, ms by cause. */
function causesOf(groups: Groups): Map<string, number> {
  const causes = new Map<string, number>();
  for (const wait of groups.slowCommands().flatMap(({ waits }) => waits))
    causes.set(describeWait(wait), (causes.get(describeWait(wait)) ?? 0) + wait.ms);
  return causes;
}

function addReplica(metrics: Metrics, replica: Replica, settings: RaftSettings, connections_max: number): void {
  const { raft, counts } = replica;
  const { elections } = counts;
  const labels = { group: raft.id };
  metrics.histogram('command_seconds', labels, counts.commandLatency);
  metrics.histogram('read_seconds', labels, counts.readLatency);
  // Each client may have this many commands under way, and all of them may be in one group.
  const requests_max = connections_max * LIMITS.requests_max;
  metrics.limited('commands_waiting', labels, requests_max, () => replica.commandsWaiting);
  metrics.limited('reads_waiting', labels, READS_MAX, () => replica.readsWaiting);
  metrics.add('fenced_total', labels, () => counts.fencedCommands);
  metrics.add('term', labels, () => raft.term);
  metrics.add('leads', labels, () => Number(raft.leads));
  metrics.add('elections_started_total', labels, () => elections.campaigns);
  metrics.add('elections_won_total', labels, () => elections.won);
  metrics.add('leaderships_lost_total', labels, () => elections.lost);
  metrics.add('leader_changes_total', labels, () => elections.leaderChanges);
  metrics.histogram('proposal_entries', labels, counts.proposalSizes);
  metrics.add('proposed_bytes_total', labels, () => counts.proposedBytes);
  metrics.add('proposals_refused_total', labels, () => counts.rejectedProposals);
  metrics.add('entries_applied_total', labels, () => counts.appliedEntries);
  metrics.add('entries_ignored_total', labels, () => replica.machine.ignored);
  metrics.add('commit_index', labels, () => raft.commit);
  metrics.add('applied_index', labels, () => replica.applied);
  metrics.add('durable_index', labels, () => raft.log.durable);
  metrics.add('last_index', labels, () => raft.log.last);
  metrics.add('first_index', labels, () => raft.log.first);
  metrics.add('repairing', labels, () => Number(raft.repairing));
  metrics.limited('uncommitted_bytes', labels, settings.uncommitted_bytes_max, () => uncommittedBytes(replica));
  metrics.limited('reads_unconfirmed', labels, settings.reads_max, () => raft.load().reads);
  metrics.limited('messages_held', labels, LIMITS.members_max * HELD_KINDS, () => raft.load().held);
  metrics.limited('appends_in_flight', labels, settings.appends_in_flight_max, () => raft.load().appends);
  metrics.limited('log_cache_bytes', labels, settings.log_cache_bytes_max, () => raft.log.cached);
}

function toSpare({ raft }: Replica, { groups, network, options, now }: Parts): number {
  const { voters } = raft.view().configuration;
  // A node that stands still, or is cut off, keeps its connections. Its leader notices that it does not answer.
  const isThere = (id: string) =>
    raft.leads ? now() - (raft.contactAt(id) ?? 0) < options.raft.election_ms : network.peers.isUp(id);
  const there = voters.filter((id) => id === groups.multiRaft.self || isThere(id)).length;
  return there - majorityOf(voters.length);
}

function uncommittedBytes({ raft }: Replica): number {
  let bytes = 0;
  for (let run = raft.log.runAt(raft.commit + 1); run !== undefined; run = raft.log.runAt(lastOf(run) + 1))
    bytes += run.size;
  return bytes;
}

function addHoldings(metrics: Metrics, replica: Replica): void {
  const labels = { group: replica.raft.id };
  for (const [key, { limit }] of Object.entries(replica.machine.holdings())) {
    const name = key as HoldingName;
    metrics.limited(name, labels, limit, () => replica.machine.holdings()[name]?.held ?? 0);
  }
}

function addLines(metrics: Metrics, groups: Groups): void {
  metrics.named('cache_waited_for', 'cache', () => waitersByCache(groups));
  metrics.add('cache_recalls_total', {}, () => groups.counts.lines.recalls);
  metrics.add('cache_losses_total', {}, () => groups.counts.lines.losses);
}

/** The number of requests that wait for each cache to relinquish a cache line, in the shards that this node leads. */
function waitersByCache(groups: Groups): (readonly [requests: number, cache: string])[] {
  const requests = new Map<string, number>();
  for (const { raft, machine, suspended } of groups.shards()) {
    if (!raft.leads || suspended) continue;
    for (const [session, waiting] of machine.waitedFor()) {
      const cache = groups.sessions.find(session)?.client ?? `session ${session}`;
      requests.set(cache, (requests.get(cache) ?? 0) + waiting);
    }
  }
  return [...requests].map(([cache, waiting]) => [waiting, cache] as const).sort(([a], [b]) => b - a);
}

function addFiles(metrics: Metrics, files: NodeFiles): void {
  metrics.add('file_chunks', {}, () => files.store.chunkCount);
  metrics.add('file_chunk_bytes', {}, () => files.store.totalBytes);
  metrics.add('file_versions_missing', {}, () => files.counts.missing);
  metrics.add('file_chunks_fetched_total', {}, () => files.counts.fetched);
  metrics.add('file_fetched_bytes_total', {}, () => files.counts.fetched_bytes);
  metrics.add('file_chunks_damaged_total', {}, () => files.counts.damaged);
  metrics.add('file_chunks_removed_total', {}, () => files.counts.removed);
}

function addCache(metrics: Metrics, { counts, linesByState, transitions }: CacheHistory): void {
  metrics.add('cache_hits_total', {}, () => counts.hits);
  metrics.add('cache_misses_total', {}, () => counts.misses);
  metrics.add('cache_writes_total', {}, () => counts.writes);
  metrics.add('cache_invalidations_total', {}, () => counts.invalidations);
  metrics.add('cache_write_backs_total', {}, () => counts.write_backs);
  metrics.add('cache_evictions_total', {}, () => counts.evictions);
  for (const [from, to, cause] of STATE_CHANGES)
    metrics.add('cache_transitions_total', { from, to, cause }, () => transitions.get(`${from} ${to} ${cause}`) ?? 0);
  for (const state of ['M', 'E', 'S'] as const) metrics.add('cache_lines', { state }, () => linesByState[state]);
}

function addDisk(metrics: Metrics, { groupCommit, log, stateStorage }: Parts): void {
  metrics.histogram('disk_append_seconds', {}, groupCommit.appendLatency);
  metrics.histogram('disk_sync_seconds', {}, log.syncs);
  metrics.histogram('disk_batch_bytes', {}, groupCommit.batchBytes);
  metrics.add('disk_runs_read_total', {}, () => log.reads);
  metrics.limited('disk_log_bytes', {}, stateStorage.budgets.log_budget, () => log.bytes());
  metrics.limited('log_runs', {}, ENTRY_BATCHES_MAX, () => stateStorage.checkpoints.entryBatchCount);
  for (const state of ['ok', 'low', 'full'] as const)
    metrics.add('disk_space', { state }, () => Number(log.space() === state));
}

function addKept(metrics: Metrics, { groups, stateStorage }: Parts): void {
  const { store, budgets, checkpoints, snapshotSender, snapshotReceiver, corruptions } = stateStorage;
  const messageBytes = (id: string, part: 'resident' | 'indexed') =>
    groups.messageStoresOf(id).reduce((bytes, messages) => bytes + messages[part], 0);
  const lastBackup = () => groups.coordination.machine.service(LastBackup)?.time ?? 0;
  metrics.add('last_backup_time_seconds', {}, () => Math.floor(lastBackup() / 1000));
  metrics.histogram('checkpoint_seconds', {}, checkpoints.durations);
  metrics.histogram('checkpoint_bytes', {}, checkpoints.sizes);
  for (const replica of groups.replicas()) {
    const { id } = replica.raft;
    const labels = { group: id };
    metrics.add('checkpoint_index', labels, () => checkpoints.indexOf(id));
    metrics.limited('dirty_bytes', labels, dirtyBytesMax(budgets), () => replica.machine.dirty);
    if (groups.messageStoresOf(id).length === 0) continue;
    metrics.add('message_bodies_bytes', labels, () => messageBytes(id, 'resident'));
    metrics.add('message_index_bytes', labels, () => messageBytes(id, 'indexed'));
  }
  const memory = () => groups.messageStores().reduce((bytes, { resident, indexed }) => bytes + resident + indexed, 0);
  metrics.limited('message_memory_bytes', {}, budgets.memory_budget * BODY_MEMORY_FRACTION, memory);
  metrics.add('base_bytes', {}, () => store.bytes());
  metrics.add('base_full', {}, () => Number(store.full));
  metrics.limited('snapshots_sending', {}, SENDING_MAX, () => snapshotSender.sending);
  metrics.limited('snapshot_chunks', {}, SENDING_MAX * CHUNKS_IN_FLIGHT_MAX, () => snapshotSender.inFlight);
  metrics.add('snapshots_sent_total', {}, () => snapshotSender.sent);
  metrics.add('snapshots_unsent_total', {}, () => snapshotSender.failed);
  metrics.add('snapshot_sent_bytes_total', {}, () => snapshotSender.sentBytes);
  metrics.limited('snapshots_receiving', {}, groups.multiRaft.groups.size, () => snapshotReceiver.receiving);
  metrics.add('snapshots_installed_total', {}, () => snapshotReceiver.installed);
  metrics.add('snapshots_declined_total', {}, () => snapshotReceiver.failed);
  metrics.add('snapshot_received_bytes_total', {}, () => snapshotReceiver.receivedBytes);
  for (const part of ['log', 'base'] as const)
    metrics.add('damage_found_total', { part }, () => corruptions.filter((one) => one.part === part).length);
}

function addIntegrity(metrics: Metrics, { groups, integrity }: Parts): void {
  for (const replica of groups.replicas()) {
    const labels = { group: replica.raft.id };
    const status = () => (groups.isMemberOf(replica) ? integrity.statusOf(replica) : {});
    metrics.add('replica_stopped', labels, () => Number(status().stopped !== undefined));
    metrics.add('replicas_differ', labels, () => Number(status().differs !== undefined));
  }
  metrics.add('replica_comparisons_total', {}, () => integrity.comparer.completedCount);
  metrics.add('replica_rebuilds_total', {}, () => integrity.recovery.rebuildCount);
  metrics.add('internal_errors_total', {}, () => integrity.internalErrors);
}

function addClients(metrics: Metrics, network: Network): void {
  const { clients } = network;
  const { traffic } = clients;
  metrics.limited('client_connections', {}, network.clients_max, () => clients.size);
  metrics.limited(
    'user_connections',
    {},
    Math.floor(network.clients_max / 2),
    () => clients.highestUserUsage.connections,
  );
  metrics.limited('user_request_bytes', {}, LIMITS.user_request_bytes_max, () => clients.highestUserUsage.bytes);
  metrics.limited('client_request_bytes', {}, LIMITS.request_bytes_max, () => clients.highestRequestBytes);
  metrics.limited('request_bytes', {}, LIMITS.node_request_bytes_max, () => clients.budget.used);
  metrics.add('logins_failed_total', {}, () => network.failedLogins);
  metrics.add('connections_turned_away_total', {}, () => network.rejectedConnections);
  metrics.add('client_connections_led', {}, () => network.proxy.size);
  metrics.add('client_connections_total', {}, () => clients.openedCount);
  metrics.add('client_received_bytes_total', {}, () => traffic.receivedBytes);
  metrics.add('client_received_frames_total', {}, () => traffic.receivedFrames);
  metrics.add('client_sent_bytes_total', {}, () => traffic.sentBytes);
  metrics.add('client_sent_frames_total', {}, () => traffic.sentFrames);
  metrics.limited('client_outgoing_bytes', {}, LIMITS.outgoing_bytes_max, () => clients.highestOutgoingBytes);
  metrics.limited('connections_silent', {}, network.handshakes_max, () => network.pendingHandshakes);
}

function addMembers(metrics: Metrics, { network: { peers } }: Parts): void {
  const members = metrics.each('peer', () => peers.ids());
  members.add('member_up', (peer) => Number(peers.isUp(peer)));
  members.add('member_links_lost_total', (peer) => peers.disconnectCountOf(peer));
  members.add('member_received_bytes_total', (peer) => peers.trafficOf(peer).receivedBytes);
  members.add('member_received_frames_total', (peer) => peers.trafficOf(peer).receivedFrames);
  members.add('member_sent_bytes_total', (peer) => peers.trafficOf(peer).sentBytes);
  members.add('member_sent_frames_total', (peer) => peers.trafficOf(peer).sentFrames);
  members.limited('member_outgoing_bytes', LIMITS.outgoing_bytes_max, (peer) => peers.outgoingBytesOf(peer));
}
