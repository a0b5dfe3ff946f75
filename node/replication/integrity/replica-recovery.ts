/**
 * Recovers replicas that a software fault has stopped. A stopped replica keeps its log and its vote, and polls the
 * other replicas of its Raft group. If one of them has the state that it lacks, it transfers its leadership, saves a
 * copy of its checkpoint and installs that replica's snapshot. If all replicas have stopped at the same entry, they
 * wait until an operator skips that entry. A replica that has discarded its state requests a snapshot in the same way.
 */
import { ConcordError } from '../../../protocol/errors.js';
import { ownValue } from '../../../protocol/util/records.js';
import type { MessageOf } from '../../../protocol/wire/messages.js';
import { isOutOfSpace } from '../../environment/callbacks.js';
import type { GroupId, NodeId } from '../../raft/types.js';
import type { SkippedEntry } from '../../storage/identity.js';
import type { Replica } from '../replicas/replica.js';
import { createReplicaStop, isConfinedToReplica, type StopReason } from '../replicas/stop.js';
import { type IntegrityHost, otherMembers } from './host.js';
import type { SkippedEntries } from './skipped-entries.js';
import type { StateCopier } from './state-copy.js';

const PEER_POLL_INTERVAL_MS = 250;
const PEER_REPORT_TTL_MS = 2000;
/**
 * Repeated rebuilds of a replica back off, because the next snapshot may contain the same unreadable row or the next
 * entry may hit the same bug. The backoff resets once the replica has run for the maximum without stopping.
 */
const BACKOFF_MS_MIN = 1000;
const BACKOFF_MS_MAX = 600_000;
const STATE_COPY_RETRY_MS = 10_000;
const SNAPSHOT_REQUEST_INTERVAL_MS = 2000;

interface PeerReport extends MessageOf<'replica_state'> {
  readonly receivedAt: number;
}

interface RecoveryState {
  readonly replica: Replica;
  readonly stop: StopReason;
  /** The only members from which the replica may be rebuilt. Undefined allows any member. */
  readonly allowedSources: readonly NodeId[] | undefined;
  readonly reports: Map<NodeId, PeerReport>;
  /** True until the replica starts reloading the state that it had before the failed log entry. */
  needsReload: boolean;
  copyStatus: 'due' | 'running' | 'done';
  /** The member from which a snapshot was requested, or '' if none was. */
  source: NodeId;
  nextPollAt: number;
  nextRebuildAt: number;
}

export class ReplicaRecovery {
  rebuildCount = 0;
  readonly #host: IntegrityHost;
  readonly #skipped: SkippedEntries;
  readonly #copyState: StateCopier;
  readonly #recoveries = new Map<GroupId, RecoveryState>();
  /** Replicas with a wrong state, to be stopped once they are running, each with the members to rebuild it from. */
  readonly #pendingRebuilds = new Map<Replica, readonly NodeId[]>();
  /** The current rebuild backoff of each Raft group, and when its last rebuild started. */
  readonly #rebuildBackoffs = new Map<GroupId, { readonly ms: number; readonly at: number }>();
  /** For each Raft group and member, when the member last reported its replica as stopped, in monotonic ms. */
  readonly #peerStopTimes = new Map<GroupId, Map<NodeId, number>>();

  constructor(host: IntegrityHost, skipped: SkippedEntries, copyState: StateCopier) {
    this.#host = host;
    this.#skipped = skipped;
    this.#copyState = copyState;
  }

  onReplicaStopped(replica: Replica, error: unknown): void {
    const { raft, stopped: stop } = replica;
    if (stop === null) return;
    const now = this.#host.now();
    const { ms = 0, at = Number.NEGATIVE_INFINITY } = this.#rebuildBackoffs.get(raft.id) ?? {};
    if (now > at + ms + BACKOFF_MS_MAX) this.#rebuildBackoffs.delete(raft.id);
    // Status and metrics still read the state machine, and a partially updated one could throw.
    if (replica.suspended) this.#host.groups.discardState(replica);
    this.#recoveries.set(raft.id, {
      replica,
      stop,
      allowedSources: this.#pendingRebuilds.get(replica),
      reports: new Map(),
      needsReload: stop.cause === 'entry',
      copyStatus: 'due',
      source: '',
      nextPollAt: now,
      nextRebuildAt: stop.cause === 'discarded' ? now : at + ms,
    });
    this.#pendingRebuilds.delete(replica);
    if (stop.cause !== 'discarded')
      this.#host.logEvent('replica stopped', {
        group: raft.id,
        ...stop,
        ...(error instanceof Error && { err: error }),
      });
    this.#host.notifyChanged();
  }

  /** Stops a replica whose state is known to be wrong, and rebuilds it from one of `sources`. */
  scheduleRebuild(replica: Replica, sources: readonly NodeId[]): void {
    if (replica.stopped === null) this.#pendingRebuilds.set(replica, sources);
    this.#host.notifyChanged();
  }

  onReplicaRebuilt(replica: Replica): void {
    const { id: group } = replica.raft;
    const recovery = this.#recoveries.get(group);
    if (recovery === undefined) return;
    if (recovery.stop.cause !== 'discarded') {
      this.rebuildCount++;
      this.#host.logEvent('replica rebuilt', { group, index: replica.applied, from: recovery.source });
    }
    this.#finishRecovery(recovery);
  }

  isRebuildSource(group: GroupId, member: NodeId): boolean {
    return this.#recoveries.get(group)?.source === member;
  }

  /** Returns the other members that have recently reported their replica of this Raft group as stopped. */
  stoppedPeers(group: GroupId): NodeId[] {
    const cutoff = this.#host.now() - PEER_REPORT_TTL_MS;
    return [...(this.#peerStopTimes.get(group) ?? [])].filter(([, at]) => at > cutoff).map(([id]) => id);
  }

  hasStoppedReplica(member: NodeId): boolean {
    return [...this.#peerStopTimes.keys()].some((group) => this.stoppedPeers(group).includes(member));
  }

  /** Responds to a stopped replica's poll. `isTrusted` is false if the local replica differs from a majority. */
  onPoll(from: NodeId, { raft, stopped, readableIndex }: Replica, isTrusted: boolean): void {
    const peers = this.#peerStopTimes.get(raft.id) ?? new Map<NodeId, number>();
    this.#peerStopTimes.set(raft.id, peers.set(from, this.#host.now()));
    this.#host.send(from, {
      kind: 'replica_state',
      group: raft.id,
      applied: isTrusted && stopped?.cause !== 'differs' ? readableIndex : 0,
      stopped: stopped !== null,
      failed: stopped?.cause === 'entry' ? stopped.index : 0,
    });
  }

  onReport(from: NodeId, report: MessageOf<'replica_state'>): void {
    const recovery = this.#recoveries.get(report.group);
    if (recovery === undefined) return;
    recovery.reports.set(from, { ...report, receivedAt: this.#host.now() });
    // Clients are blocked for as long as a stopped replica is the leader.
    this.#transferLeadership(recovery);
  }

  onRebuildRequest(from: NodeId, replica: Replica, index: number): void {
    const { checkpoints, snapshotSender } = this.#host.storage;
    const { id: group } = replica.raft;
    if (replica.readableIndex < index) return;
    checkpoints.request(group, index, (checkpoint) => {
      // A rebuild replaces only the state, so a member that lacks entries needs an ordinary snapshot.
      const lacksEntries = (ownValue(replica.raft.matchIndexes(), from) ?? checkpoint.index) < checkpoint.index;
      snapshotSender.start(group, from, !lacksEntries);
    });
  }

  /** Returns the entry that an operator wants to skip. @throws ConcordError INVALID if skipping it is unsafe */
  entryToSkip(replica: Replica, index: number, force: boolean): SkippedEntry {
    const { self } = this.#host;
    const { id: group } = replica.raft;
    const recovery = this.#recoveries.get(group);
    const reject = (reason: string) => new ConcordError('INVALID', `cannot skip entry ${index} of ${group}: ${reason}`);
    if (recovery?.stop.cause !== 'entry' || recovery.stop.index !== index)
      throw reject(`the replica on ${self} is not stopped at that entry; \`health\` lists the stopped replicas`);
    const reports = this.#freshReports(recovery);
    const [appliedBy] = [...reports].find(([, { applied }]) => applied >= index) ?? [];
    if (appliedBy !== undefined)
      throw reject(`${appliedBy} has applied it, and the stopped replicas will be rebuilt from ${appliedBy}`);
    const unconfirmed = otherMembers(replica, self).filter((id) => reports.get(id)?.failed !== index);
    if (unconfirmed.length === 0) return [group, index, recovery.stop.term];
    const names = unconfirmed.join(', ');
    if (!replica.raft.isQuorum((id) => !unconfirmed.includes(id)))
      throw reject(
        `a majority of the Raft group's replicas must be up and stopped at that entry; start ${names}, or wait for ${names} to catch up`,
      );
    if (force) return [group, index, recovery.stop.term];
    throw reject(`${names} may have applied it; start ${names}, or use --force, which can undo acknowledged commands`);
  }

  /** Returns the monotonic time at which the next call is due. */
  onIterationEnd(now: number): number {
    for (const replica of this.#pendingRebuilds.keys()) {
      const { raft, stopped, suspended, applied: index } = replica;
      if (stopped === null && !suspended)
        replica.stop(createReplicaStop('differs', { index, term: raft.log.termAt(index) ?? 0 }, ''));
    }
    let next = Number.POSITIVE_INFINITY;
    for (const recovery of this.#recoveries.values()) {
      this.#advanceRecovery(recovery, now);
      next = Math.min(next, recovery.nextPollAt);
    }
    return next;
  }

  #advanceRecovery(recovery: RecoveryState, now: number): void {
    const { replica, stop } = recovery;
    const { storage, groups, self } = this.#host;
    const { id: group } = replica.raft;
    // Reload the state before the failed entry, so a stopped coordination group can still authenticate the operator.
    if (recovery.needsReload && storage.isIdle(replica)) {
      recovery.needsReload = false;
      storage.reload(replica);
    }
    if (stop.cause === 'entry' && !recovery.needsReload && this.#skipped.isDurable([group, stop.index, stop.term])) {
      this.#host.logEvent('entry skipped', { group, index: stop.index, term: stop.term, operation: stop.operation });
      this.#finishRecovery(recovery);
      return;
    }
    if (now < recovery.nextPollAt) return;
    recovery.nextPollAt = now + PEER_POLL_INTERVAL_MS;
    if (!groups.isCurrentReplica(replica)) return;
    // If the shard has returned to this node, the replica's configuration can be too old to have the leader.
    const peers = new Set([...otherMembers(replica, self), replica.raft.leader]);
    for (const peer of peers)
      if (peer !== '' && peer !== self) this.#host.send(peer, { kind: 'replica_stopped', group });
    this.#transferLeadership(recovery);
    if (now < recovery.nextRebuildAt) return;
    if (stop.cause === 'discarded') this.#requestLeaderSnapshot(recovery, now);
    else this.#rebuild(recovery, now);
  }

  /** Only the leader can send a snapshot beyond this replica's log. If this replica leads, it first transfers that. */
  #requestLeaderSnapshot(recovery: RecoveryState, now: number): void {
    const { storage } = this.#host;
    const { id: group, leader } = recovery.replica.raft;
    if (!this.#hasNeededState(recovery, leader) || storage.snapshotReceiver.isReceiving(group)) return;
    // An older checkpoint could contain data that was deleted to make the snapshot fit.
    const index = recovery.reports.get(leader)?.applied ?? 0;
    recovery.source = leader;
    recovery.nextRebuildAt = now + SNAPSHOT_REQUEST_INTERVAL_MS;
    this.#host.send(leader, { kind: 'rebuild_request', group, index });
  }

  #transferLeadership(recovery: RecoveryState): void {
    const { raft } = recovery.replica;
    if (!raft.isLeader) return;
    const reports = this.#freshReports(recovery);
    const isRunning = (id: NodeId) => reports.get(id)?.stopped === false && this.#hasNeededState(recovery, id);
    const now = this.#host.now();
    const target = raft.bestTransferTarget(now, isRunning);
    if (target !== '' && raft.transferLeadership(target, now)) this.#host.notifyChanged();
  }

  #rebuild(recovery: RecoveryState, now: number): void {
    const { replica, allowedSources = otherMembers(replica, this.#host.self) } = recovery;
    const { id: group } = replica.raft;
    // Keep the current source if possible, because changing it would restart a snapshot transfer in progress.
    const source = [recovery.source, ...allowedSources].find((id) => this.#hasNeededState(recovery, id));
    if (source === undefined) return;
    if (recovery.copyStatus === 'due' && this.#host.storage.isIdle(replica)) this.#saveStateCopy(recovery);
    if (recovery.copyStatus !== 'done') return;
    if (recovery.source === '') {
      const { ms = 0 } = this.#rebuildBackoffs.get(group) ?? {};
      this.#rebuildBackoffs.set(group, { ms: Math.min(Math.max(2 * ms, BACKOFF_MS_MIN), BACKOFF_MS_MAX), at: now });
    }
    recovery.source = source;
    this.#host.send(source, { kind: 'rebuild_request', group, index: recovery.stop.index });
  }

  #saveStateCopy(recovery: RecoveryState): void {
    const { id: group } = recovery.replica.raft;
    const metadata = this.#host.storage.checkpoints.latestOf(group);
    // Without a checkpoint there is nothing to copy, because the Raft log has the whole history.
    recovery.copyStatus = metadata === undefined ? 'done' : 'running';
    if (metadata === undefined) return;
    this.#copyState(group, metadata, (error, path) => {
      // The copy is only evidence, so a lack of space for it must not keep the replica stopped.
      const canRebuild = error === null || isOutOfSpace(error);
      recovery.copyStatus = canRebuild ? 'done' : 'due';
      recovery.nextRebuildAt = canRebuild ? 0 : this.#host.now() + STATE_COPY_RETRY_MS;
      if (error === null) this.#host.logEvent('state copied', { group, index: metadata.index, path });
      else if (isOutOfSpace(error) || isConfinedToReplica(error))
        this.#host.logEvent('state not copied', { group, err: error });
      else this.#host.fatal(error);
    });
  }

  #hasNeededState(recovery: RecoveryState, member: NodeId): boolean {
    return (this.#freshReports(recovery).get(member)?.applied ?? 0) >= Math.max(1, recovery.stop.index);
  }

  #freshReports({ reports }: RecoveryState): Map<NodeId, PeerReport> {
    const cutoff = this.#host.now() - PEER_REPORT_TTL_MS;
    return new Map([...reports].filter(([, { receivedAt }]) => receivedAt > cutoff));
  }

  #finishRecovery({ replica }: RecoveryState): void {
    const { storage } = this.#host;
    this.#recoveries.delete(replica.raft.id);
    if (storage.isIdle(replica)) storage.snapshotReceiver.cancelRebuild(replica.raft.id);
    replica.restart();
    // A client that the stopped leader has rejected knows no leader.
    if (replica.raft.isLeader) this.#host.announceLeaders();
    this.#host.notifyChanged();
  }
}
