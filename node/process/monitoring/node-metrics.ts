/** Registers all metrics of a node, mapping each to the subsystem value that it reports. */

import { type CacheHistory, STATE_CHANGES } from '../../../protocol/coherence/history.js';
import { LIMITS } from '../../../protocol/limits.js';
import { countSpareVoters, voterSetsOf } from '../../../protocol/schema/failure-tolerance.js';
import { describeWait } from '../../../protocol/schema/latency-breakdown.js';
import type { Histogram } from '../../../protocol/util/histogram.js';
import type { ResourceName } from '../../engine/service.js';
import type { ProcessProbe } from '../../environment/process-probe.js';
import type { NodeNetwork } from '../../network/network.js';
import { HELD_MESSAGES_PER_MEMBER } from '../../raft/durability.js';
import { lastIndexOf } from '../../raft/entry-batch.js';
import type { RaftSettings } from '../../raft/types.js';
import { dirtyBytesMax, ENTRY_BATCHES_MAX } from '../../replication/checkpoints/checkpoints.js';
import { MESSAGE_BODY_MEMORY_FRACTION } from '../../replication/checkpoints/state-storage.js';
import type { GroupCommit } from '../../replication/groups/group-commit.js';
import type { Groups } from '../../replication/groups/groups.js';
import { PENDING_READS_MAX } from '../../replication/replicas/pending-reads.js';
import type { Replica } from '../../replication/replicas/replica.js';
import { CONCURRENT_SNAPSHOTS_MAX, UNACKED_CHUNKS_MAX } from '../../replication/snapshots/sender.js';
import type { CommandHandler } from '../../requests/commands.js';
import { PARKED_BYTES_MAX, PARKED_MAX } from '../../requests/parked-commands.js';
import type { ReadHandler } from '../../requests/reads.js';
import { LastBackup } from '../../services/backups/last-backup.js';
import { addFileMetrics } from './file-status.js';
import { usageOf } from './limit-usage.js';
import { addLockMetrics } from './lock-metrics.js';
import { MetricsRegistry } from './metrics.js';
import type { StatusSources } from './node-status.js';
import { previousVotersField } from './node-status.js';
import { addPerQueueMetrics, addQueueMetrics } from './queue-metrics.js';
import { addQuorumMetrics } from './quorum-metrics.js';

/** While a sync has been unfinished for this long, the disk's free space is reported as last measured. */
const DISK_BUSY_MS = 1000;

export interface MetricSources extends StatusSources {
  readonly commands: CommandHandler;
  readonly reads: ReadHandler;
  readonly subscriptions: { readonly size: number };
  readonly waits: { readonly repairCount: number };
  readonly loop: { readonly iterationDurations: Histogram };
  readonly groupCommit: GroupCommit;
}

export function createNodeMetrics(sources: MetricSources): MetricsRegistry {
  const metrics = new MetricsRegistry();
  metrics.add('up', {}, () => 1);
  metrics.add('uptime_seconds', {}, () => Math.round(sources.now() - sources.startedAt) / 1000);
  metrics.add('version_info', { version: sources.options.version }, () => 1);
  const { process, certificate } = sources.env;
  if (process !== undefined)
    addProcessMetrics(metrics, process, sources.options.data, () => sources.diskWatchdog.oldestSync_ms > DISK_BUSY_MS);
  if (certificate !== undefined)
    metrics.addDynamic('certificate_end_time_seconds', () => [
      [{ expiring_ca: certificate.expiring_ca }, Math.floor(certificate.expires_at / 1000)],
    ]);
  metrics.addHistogram('turn_seconds', {}, sources.loop.iterationDurations);
  addRequestMetrics(metrics, sources);
  metrics.addWithLimit('subscriptions', {}, LIMITS.node_subscriptions_max, () => sources.subscriptions.size);
  metrics.add('wait_repairs_total', {}, () => sources.waits.repairCount);
  for (const replica of sources.groups.replicas()) {
    addReplicaMetrics(metrics, replica, sources.options.raft, sources.network.connections_max);
    metrics.add('voters_to_spare', { group: replica.raft.id }, () => failureTolerance(replica, sources));
    addResourceUsageMetrics(metrics, replica);
  }
  addStorageMetrics(metrics, sources);
  addIntegrityMetrics(metrics, sources);
  metrics.add('sessions_expired_total', {}, () => sources.groups.sessionExpirer.expiredCount);
  addLockMetrics(metrics, sources.groups);
  addQueueMetrics(metrics, sources.groups);
  addPerQueueMetrics(metrics, sources.groups, sources.options, sources.now);
  addQuorumMetrics(metrics, sources.groups, (id) => sources.network.peers.isUp(id));
  addCacheMetrics(metrics, sources.cache.host.controller.history);
  addCacheLineMetrics(metrics, sources.groups);
  metrics.add('cache_last_loss_time_seconds', {}, () => sources.cacheLosses.lastLossAt / 1000);
  addEvictionMetrics(metrics, sources);
  addFileMetrics(metrics, sources);
  addDiskMetrics(metrics, sources);
  addClientMetrics(metrics, sources.network);
  addPeerMetrics(metrics, sources);
  return metrics;
}

export function addProcessMetrics(
  metrics: MetricsRegistry,
  process: ProcessProbe,
  dataDirectory = '.',
  isDiskBusy = () => false,
): void {
  metrics.add('start_time_seconds', {}, () => process.startTime);
  metrics.add('cpu_seconds_total', { mode: 'user' }, () => process.cpu().user);
  metrics.add('cpu_seconds_total', { mode: 'system' }, () => process.cpu().system);
  metrics.add('resident_memory_bytes', {}, () => process.memory().resident);
  metrics.add('heap_used_bytes', {}, () => process.memory().heapUsed);
  metrics.add('heap_total_bytes', {}, () => process.memory().heapTotal);
  metrics.add('external_memory_bytes', {}, () => process.memory().external);
  metrics.addSummary('event_loop_delay_seconds', {}, process.loopDelay);
  let disk: ReturnType<ProcessProbe['disk']> = null;
  for (const part of ['free', 'size'] as const)
    metrics.addDynamic(`disk_${part}_bytes`, () => {
      // The call is synchronous, so a hung network file system would block the event loop.
      if (!isDiskBusy()) disk = process.disk(dataDirectory);
      return disk === null ? [] : [[{}, disk[part]]];
    });
}

function addRequestMetrics(metrics: MetricsRegistry, { groups, commands, reads, network }: MetricSources): void {
  metrics.addRequestCounts('commands_total', groups.commandCounts);
  metrics.addRequestCounts('reads_total', groups.readCounts);
  // Recomputed once per scrape, because the label values are always listed before the metric values are read.
  let causes = new Map<string, number>();
  const listCauses = () => {
    causes = waitTimeByCause(groups);
    return [...causes.keys()];
  };
  metrics.perLabel('cause', listCauses).add('slowest_seconds', (cause) => (causes.get(cause) ?? 0) / 1000);
  metrics.add('keepalives_total', {}, () => reads.keepaliveCount);
  metrics.add('requests_refused_total', {}, () => commands.misdirectedCount + reads.misdirectedCount);
  metrics.addWithLimit('client_requests', {}, LIMITS.requests_max, () => network.clients.highestRequestCount);
  metrics.add('commands_delayed_total', {}, () => commands.scheduler.admission.delayedCount);
  metrics.addWithLimit('commands_parked', {}, PARKED_MAX, () => commands.scheduler.parked.size);
  metrics.addWithLimit('commands_parked_bytes', {}, PARKED_BYTES_MAX, () => commands.scheduler.parked.bytes);
}

/** Returns the total time in ms that the slowest commands spent waiting, by cause. */
function waitTimeByCause(groups: Groups): Map<string, number> {
  const causes = new Map<string, number>();
  for (const wait of groups.slowCommands().flatMap(({ waits }) => waits))
    causes.set(describeWait(wait), (causes.get(describeWait(wait)) ?? 0) + wait.ms);
  return causes;
}

function addReplicaMetrics(
  metrics: MetricsRegistry,
  replica: Replica,
  settings: RaftSettings,
  connections_max: number,
): void {
  const { raft, counts } = replica;
  const { elections } = counts;
  const labels = { group: raft.id };
  metrics.addHistogram('command_seconds', labels, counts.commandLatency);
  metrics.addHistogram('read_seconds', labels, counts.readLatency);
  // In the worst case, every client has its maximum of commands in flight, all in one Raft group.
  const requests_max = connections_max * LIMITS.requests_max;
  metrics.addWithLimit('commands_waiting', labels, requests_max, () => replica.commandsWaiting);
  metrics.addWithLimit('reads_waiting', labels, PENDING_READS_MAX, () => replica.readsWaiting);
  metrics.add('fenced_total', labels, () => counts.fenceRejections);
  metrics.add('term', labels, () => raft.term);
  metrics.add('leads', labels, () => Number(raft.isLeader));
  metrics.add('elections_started_total', labels, () => elections.campaigns);
  metrics.add('elections_won_total', labels, () => elections.won);
  metrics.add('leaderships_lost_total', labels, () => elections.lost);
  metrics.add('leader_changes_total', labels, () => elections.leaderChanges);
  metrics.addHistogram('proposal_entries', labels, counts.entriesPerProposal);
  metrics.add('proposed_bytes_total', labels, () => counts.proposedBytes);
  metrics.add('proposals_refused_total', labels, () => counts.rejectedProposals);
  metrics.add('entries_applied_total', labels, () => counts.appliedEntries);
  metrics.add('entries_ignored_total', labels, () => replica.machine.ignoredEntries);
  metrics.add('commit_index', labels, () => raft.commit);
  metrics.add('applied_index', labels, () => replica.applied);
  metrics.add('durable_index', labels, () => raft.log.durable);
  metrics.add('last_index', labels, () => raft.log.last);
  metrics.add('first_index', labels, () => raft.log.first);
  metrics.add('repairing', labels, () => Number(raft.isRepairing));
  metrics.addWithLimit('uncommitted_bytes', labels, settings.uncommitted_bytes_max, () => uncommittedBytes(replica));
  metrics.addWithLimit('reads_unconfirmed', labels, settings.reads_max, () => raft.queueDepths().pendingReads);
  metrics.addWithLimit(
    'messages_held',
    labels,
    LIMITS.members_max * HELD_MESSAGES_PER_MEMBER,
    () => raft.queueDepths().heldMessages,
  );
  metrics.addWithLimit(
    'appends_in_flight',
    labels,
    settings.appends_in_flight_max,
    () => raft.queueDepths().appendsInFlight,
  );
  metrics.addWithLimit('log_cache_bytes', labels, settings.log_cache_bytes_max, () => raft.log.cachedBytes);
}

function failureTolerance(replica: Replica, { network, options, stateStorage, now }: MetricSources): number {
  const { raft } = replica;
  const { gossip } = network.members;
  const { voters } = raft.view().configuration;
  // A paused or partitioned node keeps its connections open, so only the leader notices that it is unresponsive.
  const isReachable = (id: string) =>
    raft.isLeader ? now() - (raft.lastContactAt(id) ?? 0) < options.raft.election_ms : network.peers.isUp(id);
  const resyncing = stateStorage.snapshotSender.recipients(raft.id);
  const makesProgress = (id: string) =>
    id === options.id
      ? !gossip.isBehind && !stateStorage.isInstalling(raft.id)
      : isReachable(id) && !gossip.isPeerBehind(id) && !resyncing.includes(id);
  return countSpareVoters(voterSetsOf({ voters, ...previousVotersField(replica) }), makesProgress);
}

function uncommittedBytes({ raft }: Replica): number {
  let bytes = 0;
  for (
    let batch = raft.log.batchAt(raft.commit + 1);
    batch !== undefined;
    batch = raft.log.batchAt(lastIndexOf(batch) + 1)
  )
    bytes += batch.size;
  return bytes;
}

function addResourceUsageMetrics(metrics: MetricsRegistry, replica: Replica): void {
  const labels = { group: replica.raft.id };
  for (const key of Object.keys(replica.machine.resourceUsage())) {
    const name = key as ResourceName;
    const usage = () => usageOf(replica)[name];
    metrics.addWithLimit(
      name,
      labels,
      () => usage()?.limit ?? 0,
      () => usage()?.held ?? 0,
    );
  }
}

function addEvictionMetrics(metrics: MetricsRegistry, { evictor }: MetricSources): void {
  metrics.add('evictable_keys', {}, () => evictor.state.keys);
  metrics.add('evictable_budget_keys', {}, () => evictor.state.keys_max);
  metrics.add('evictable_bytes', {}, () => evictor.state.bytes);
  metrics.add('evictable_budget_bytes', {}, () => evictor.state.bytes_max);
  metrics.add('evicted_keys_total', {}, () => evictor.state.evictions);
}

function addCacheLineMetrics(metrics: MetricsRegistry, groups: Groups): void {
  metrics.addNamed('cache_waited_for', 'cache', () => waitersByCache(groups));
  metrics.add('cache_recalls_total', {}, () => groups.serviceCounts.cacheLines.recalls);
  metrics.add('cache_losses_total', {}, () => groups.serviceCounts.cacheLines.lostLines);
}

/** Counts the requests that wait for each cache to relinquish a cache line, in the shards that this node leads. */
function waitersByCache(groups: Groups): (readonly [countByCache: number, cache: string])[] {
  const countByCache = new Map<string, number>();
  for (const { raft, machine, suspended } of groups.shards()) {
    if (!raft.isLeader || suspended) continue;
    for (const [session, waiting] of machine.blockedRequests()) {
      const cache = groups.sessions.find(session)?.client ?? `session ${session}`;
      countByCache.set(cache, (countByCache.get(cache) ?? 0) + waiting);
    }
  }
  return [...countByCache].map(([cache, waiting]) => [waiting, cache] as const).sort(([a], [b]) => b - a);
}

function addCacheMetrics(metrics: MetricsRegistry, { counts, linesByState, transitions }: CacheHistory): void {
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

function addDiskMetrics(
  metrics: MetricsRegistry,
  { groupCommit, diskWatchdog, diskGuard, log, stateStorage }: MetricSources,
): void {
  metrics.add('disk_oldest_sync_seconds', {}, () => Math.round(diskWatchdog.oldestSync_ms) / 1000);
  metrics.add('disk_stalled', {}, () => Number(diskWatchdog.stall !== null));
  metrics.addHistogram('disk_append_seconds', {}, groupCommit.appendLatency);
  metrics.addHistogram('disk_sync_seconds', {}, log.syncDurations);
  metrics.addHistogram('disk_batch_bytes', {}, groupCommit.batchBytes);
  metrics.add('disk_runs_read_total', {}, () => log.readCount);
  metrics.addWithLimit('disk_log_bytes', {}, stateStorage.budgets.log_budget, () => log.usedBytes());
  metrics.addWithLimit('log_runs', {}, ENTRY_BATCHES_MAX, () => stateStorage.checkpoints.entryBatchCount);
  for (const state of ['ok', 'low', 'full'] as const)
    metrics.add('disk_space', { state }, () => Number(diskGuard.spaceStatus === state));
  for (const data of ['jobs', 'keys', 'files'] as const)
    metrics.add('disk_refusing', { data }, () => Number(diskGuard.refusedData.includes(data)));
  // The available space is infinite until it is measured, and on a file system that reports no size.
  metrics.add('disk_available_bytes', {}, () =>
    Math.floor(Math.min(stateStorage.reserve.space.availableBytes, Number.MAX_SAFE_INTEGER)),
  );
  metrics.add('disk_reserve_bytes', {}, () => stateStorage.reserve.space.reserveBytes);
}

function addStorageMetrics(metrics: MetricsRegistry, { groups, stateStorage }: MetricSources): void {
  const { store, budgets, checkpoints, snapshotSender, snapshotReceiver, corruptions } = stateStorage;
  const messageBytes = (id: string, part: 'resident' | 'indexed') =>
    groups.messageStoresOf(id).reduce((bytes, messages) => bytes + messages[part], 0);
  const lastBackup = () => groups.coordination.machine.service(LastBackup)?.time ?? 0;
  metrics.add('last_backup_time_seconds', {}, () => Math.floor(lastBackup() / 1000));
  metrics.addHistogram('checkpoint_seconds', {}, checkpoints.durations);
  metrics.addHistogram('checkpoint_bytes', {}, checkpoints.sizes);
  for (const replica of groups.replicas()) {
    const { id } = replica.raft;
    const labels = { group: id };
    metrics.add('checkpoint_index', labels, () => checkpoints.indexOf(id));
    metrics.addWithLimit('dirty_bytes', labels, dirtyBytesMax(budgets), () => replica.machine.dirtyBytes);
    if (groups.messageStoresOf(id).length === 0) continue;
    metrics.add('message_bodies_bytes', labels, () => messageBytes(id, 'resident'));
    metrics.add('message_index_bytes', labels, () => messageBytes(id, 'indexed'));
  }
  const memory = () => groups.messageStores().reduce((bytes, { resident, indexed }) => bytes + resident + indexed, 0);
  metrics.addWithLimit('message_memory_bytes', {}, budgets.memory_budget * MESSAGE_BODY_MEMORY_FRACTION, memory);
  metrics.add('base_bytes', {}, () => store.bytes());
  metrics.add('base_full', {}, () => Number(store.isDiskFull));
  metrics.addWithLimit('snapshots_sending', {}, CONCURRENT_SNAPSHOTS_MAX, () => snapshotSender.activeCount);
  metrics.addWithLimit(
    'snapshot_chunks',
    {},
    CONCURRENT_SNAPSHOTS_MAX * UNACKED_CHUNKS_MAX,
    () => snapshotSender.chunksInFlight,
  );
  metrics.add('snapshots_sent_total', {}, () => snapshotSender.sentCount);
  metrics.add('snapshots_unsent_total', {}, () => snapshotSender.failedCount);
  metrics.add('snapshot_sent_bytes_total', {}, () => snapshotSender.sentBytes);
  metrics.addWithLimit('snapshots_receiving', {}, groups.multiRaft.groups.size, () => snapshotReceiver.activeCount);
  metrics.add('snapshots_installed_total', {}, () => snapshotReceiver.installedCount);
  metrics.add('snapshots_declined_total', {}, () => snapshotReceiver.abortedCount);
  metrics.add('snapshot_received_bytes_total', {}, () => snapshotReceiver.receivedBytes);
  for (const part of ['log', 'base'] as const)
    metrics.add('damage_found_total', { part }, () => corruptions.filter((found) => found.part === part).length);
}

function addIntegrityMetrics(metrics: MetricsRegistry, { groups, integrity }: MetricSources): void {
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

function addClientMetrics(metrics: MetricsRegistry, network: NodeNetwork): void {
  const { clients, slots } = network;
  const { traffic, requests } = clients;
  metrics.addWithLimit(
    'client_connections',
    {},
    () => slots.clients_max,
    () => slots.used,
  );
  metrics.addWithLimit(
    'user_connections',
    {},
    () => slots.userConnections_max,
    () => slots.highestUserCount,
  );
  metrics.addWithLimit('user_request_bytes', {}, requests.userBytes_max, () => clients.highestUserBytes);
  metrics.addWithLimit('client_request_bytes', {}, requests.connectionBytes_max, () => clients.highestRequestBytes);
  metrics.addWithLimit('request_bytes', {}, requests.total.max, () => requests.total.used);
  const { reading, paused } = requests.slow;
  metrics.addWithLimit('slow_request_bytes', {}, reading.max + paused.max, () => reading.used + paused.used);
  metrics.add('logins_failed_total', {}, () => network.failedLogins);
  metrics.add('connections_turned_away_total', {}, () => network.rejectedConnections);
  metrics.add('tls_handshakes_skipped_total', {}, () => network.skippedHandshakes);
  metrics.add('client_connections_led', {}, () => network.proxy.size);
  metrics.add('client_connections_total', {}, () => clients.openedCount);
  metrics.add('client_received_bytes_total', {}, () => traffic.receivedBytes);
  metrics.add('client_received_frames_total', {}, () => traffic.receivedFrames);
  metrics.add('client_sent_bytes_total', {}, () => traffic.sentBytes);
  metrics.add('client_sent_frames_total', {}, () => traffic.sentFrames);
  metrics.addWithLimit('client_outgoing_bytes', {}, LIMITS.outgoing_bytes_max, () => clients.highestOutgoingBytes);
  metrics.addWithLimit('outgoing_bytes', {}, clients.output.max, () => clients.output.used);
  metrics.addWithLimit('connections_silent', {}, network.handshakes_max, () => network.pendingHandshakes);
}

function addPeerMetrics(metrics: MetricsRegistry, { network, groups }: MetricSources): void {
  const { peers } = network;
  const { gossip } = network.members;
  const members = metrics.perLabel('peer', () => peers.ids());
  members.add('member_up', (peer) => Number(peers.isUp(peer)));
  members.add('member_slow', (peer) => Number(groups.clusterMap.avoidanceOf(peer)?.slow != null));
  members.add('member_drained', (peer) => Number(groups.clusterMap.avoidanceOf(peer)?.drained === true));
  // A time of 0 would show a dead peer as the fastest.
  const measured = metrics.perLabel('peer', () => peers.ids().filter((id) => gossip.roundTripTo(id) !== undefined));
  measured.add('member_round_trip_seconds', (peer) => (gossip.roundTripTo(peer)?.median_ms ?? 0) / 1000);
  measured.add('member_round_trip_tail_seconds', (peer) => (gossip.roundTripTo(peer)?.tail_ms ?? 0) / 1000);
  members.add('member_links_lost_total', (peer) => peers.disconnectCountOf(peer));
  members.add('member_received_bytes_total', (peer) => peers.trafficOf(peer).receivedBytes);
  members.add('member_received_frames_total', (peer) => peers.trafficOf(peer).receivedFrames);
  members.add('member_sent_bytes_total', (peer) => peers.trafficOf(peer).sentBytes);
  members.add('member_sent_frames_total', (peer) => peers.trafficOf(peer).sentFrames);
  members.addWithLimit('member_outgoing_bytes', LIMITS.outgoing_bytes_max, (peer) => peers.outgoingBytesOf(peer));
}
