/**
 * One replica of one Raft group, as a pure state machine: events go in and an outbox comes out. It has no disk, socket
 * or clock, and `now` is always in monotonic milliseconds. This class is a facade: the other files in this directory
 * define the `RaftState` and handle the events.
 */

import { onDataFromPeer, onDataReachingPeer } from './congestion.js';
import { hasUnsavedChanges, onWriteDurable, rewriteUnapplied, takeWrite } from './durability.js';
import {
  campaign,
  campaignAsTransferTarget,
  forceElectionTimeout,
  onVoteDurable,
  onVoteReply,
  onVoteRequest,
} from './election.js';
import type { EntryBatch } from './entry-batch.js';
import { acknowledgeEntries, onAppend } from './follower.js';
import { heartbeatFor, onHeartbeat, onHeartbeatReply } from './heartbeat.js';
import { createRaftState, type RaftGroupOptions } from './initial-state.js';
import { checkInvariants } from './invariants.js';
import {
  beginTransfer,
  bestTransferTarget,
  canTransferQuickly,
  checkLeadership,
  leadershipDeadline,
  mayHaveSlowDisk,
  sendTimeoutNowIfReady,
} from './leadership.js';
import { onLinkDown, onLinkUp } from './links.js';
import { advanceMembership, informRemovedNode, setTargetMembers } from './membership.js';
import { isQuorum, isVoter } from './quorum.js';
import type { LogStart, RaftLogView } from './raft-log.js';
import { chooseReadQuorum, type HeartbeatLatencies } from './read-rounds.js';
import { confirmReads, holdReads, onReadIndex, onReadIndexReply, requestReadIndex } from './reads.js';
import { checkRepairComplete, endRepair, enterRepairTerm } from './repair.js';
import {
  appendAsLeader,
  commitQuorumIndex,
  onAppendReply,
  onBatchLoaded,
  replicate,
  replicateAll,
} from './replication.js';
import {
  canDiscardState,
  canInstallSnapshot,
  compactLog,
  configurationAt,
  installSnapshot,
  onSnapshotFailed,
  onSnapshotSent,
  type RaftSnapshot,
} from './snapshots.js';
import {
  becomeFollower,
  clusterTime,
  configurationOf,
  createOutbox,
  hasOutput,
  type LogWrite,
  type RaftOutbox,
  type RaftState,
} from './state.js';
import { deferReplication, deferralDeadline } from './thrift.js';
import type {
  Configuration,
  GroupId,
  GroupMessage,
  Heartbeat,
  Members,
  NodeId,
  Proposal,
  RaftSettings,
} from './types.js';
import {
  type EntryTimes,
  entryTimesOf,
  type HistoryView,
  historyViewOf,
  matchIndexesOf,
  queueDepthsOf,
  type RaftQueueDepths,
  type RaftView,
  raftViewOf,
} from './view.js';

export type ProposalRejection = 'not leader' | 'handing over' | 'too much uncommitted';

/**
 * A member counts as cut off from the leader for this many election timeouts after its pre-vote request. A leaderless
 * replica sends one at least every two timeouts, and one request may be lost.
 */
const CUT_OFF_ELECTION_TIMEOUTS = 4;

const EMPTY_OUTBOX = createOutbox();

export class RaftGroup {
  readonly id: GroupId;
  readonly log: RaftLogView;
  readonly #state: RaftState;
  readonly #onDirty: () => void;
  #isDirty = true;

  constructor(options: RaftGroupOptions) {
    this.#state = createRaftState(options);
    this.id = this.#state.group;
    this.log = this.#state.log;
    this.#onDirty = options.onDirty ?? (() => {});
  }

  /** `round` is the number of the next heartbeat round. @throws EntryBatchError if an entry batch is malformed */
  receive(from: NodeId, message: GroupMessage, round: number, now: number): void {
    // An append reply often produces no output, so it marks the Raft group dirty only if it changes something.
    const s = message.kind === 'append_reply' ? this.#stateAt(now) : this.#beginEvent(now);
    if (s.repair?.phase === 'asking') return;
    switch (message.kind) {
      case 'vote_request':
        onVoteRequest(s, from, message);
        informRemovedNode(s, from, message);
        break;
      case 'vote_reply':
        onVoteReply(s, from, message);
        break;
      case 'append':
        onAppend(s, from, message);
        break;
      case 'append_reply':
        if (onAppendReply(s, from, message)) sendTimeoutNowIfReady(s);
        break;
      case 'timeout_now':
        if (message.term === s.term && s.leader === from) campaignAsTransferTarget(s);
        break;
      case 'read_index':
        onReadIndex(s, from, message, round);
        break;
      case 'read_index_reply':
        onReadIndexReply(s, message);
        break;
    }
    confirmReads(s);
    advanceMembership(s);
    this.#markDirtyIfChanged();
  }

  /** Appends entries to the leader's log. Returns the index of the first entry, or the reason for rejection. */
  propose(entries: readonly Proposal[], now: number): number | ProposalRejection {
    const s = this.#beginEvent(now);
    if (s.role !== 'leader') return 'not leader';
    if (s.transfer !== null) return 'handing over';
    if (s.uncommittedBytes > s.settings.uncommitted_bytes_max) return 'too much uncommitted';
    const bytesBefore = s.uncommittedBytes;
    const first = appendAsLeader(s, entries);
    deferReplication(s, first, s.uncommittedBytes - bytesBefore, now);
    replicateAll(s);
    return first;
  }

  /**
   * Sets the members that the Raft group should move to; null keeps the current members. Can be called on any replica,
   * but only a leader acts on it, for as long as it leads. A target without voters is ignored.
   */
  setTargetMembers(target: Members | null, now: number): void {
    setTargetMembers(this.#beginEvent(now), target);
  }

  /** Requests a read index. The result appears in the outbox under `context`, which must be unique per attempt. */
  requestReadIndex(context: number, round: number, now: number, isUrgent = true): void {
    requestReadIndex(this.#beginEvent(now), '', context, round, isUrgent);
  }

  /** While `isHeld`, the leader's and the followers' new reads wait. Their read index is the commit index at the end. */
  holdReads(isHeld: boolean, now: number): void {
    if (isHeld !== this.#state.holdsReads) holdReads(this.#beginEvent(now), isHeld);
  }

  /** True if neither this node's disk nor that of `to` is slow, so a transfer would delay commands only briefly. */
  canTransferQuickly(to: NodeId, now: number): boolean {
    return canTransferQuickly(this.#stateAt(now), to);
  }

  /** True if `to`, as leader, might transfer the leadership back because its disk is slow. */
  mayHaveSlowDisk(to: NodeId, now: number): boolean {
    return mayHaveSlowDisk(this.#stateAt(now), to);
  }

  /** Returns false if a leadership transfer to `to` is not possible. */
  transferLeadership(to: NodeId, now: number): boolean {
    return beginTransfer(this.#beginEvent(now), to);
  }

  /** Returns the connected, responsive voter with the longest durable log, or '' if there is none. */
  bestTransferTarget(now: number, isEligible?: (id: NodeId) => boolean): NodeId {
    return bestTransferTarget(this.#stateAt(now), isEligible);
  }

  forceElectionTimeout(now: number): void {
    forceElectionTimeout(this.#beginEvent(now));
  }

  /** Steps down as leader, for example because the node's disk is full. */
  resign(reason: string, now: number): void {
    const s = this.#beginEvent(now);
    if (s.role === 'leader') becomeFollower(s, s.term, '', reason);
  }

  /** Called when a link to a peer is up. The link must deliver messages in order, and none from an earlier link. */
  onConnected(peer: NodeId, now: number): void {
    onLinkUp(this.#beginEvent(now), peer);
  }

  onDisconnected(peer: NodeId, now: number): void {
    onLinkDown(this.#beginEvent(now), peer);
  }

  /** Called when `deadline` has passed. The caller must first have delivered all waiting messages. */
  tick(now: number): void {
    const s = this.#stateAt(now);
    if (now >= deferralDeadline(s)) replicateAll(s);
    if (s.role === 'leader') checkLeadership(s);
    else if (now >= s.electionAt) campaign(s);
    advanceMembership(s);
    this.#markDirtyIfChanged();
  }

  /** Sends the entries that thrifty replication has deferred until `now` or earlier. */
  sendDeferredEntries(now: number): void {
    if (now >= deferralDeadline(this.#state)) replicateAll(this.#beginEvent(now));
  }

  resumeReplication(to: NodeId, now: number): void {
    if (this.isLeader) replicate(this.#beginEvent(now), to);
  }

  /** Called when disk write `sequence` and all earlier ones are durable and their entry batches have locations. */
  onWriteDurable(sequence: number, now: number): void {
    // A non-leader is always marked dirty, because its election deadline moves when a vote becomes durable.
    const s = this.isLeader ? this.#stateAt(now) : this.#beginEvent(now);
    const hardStateWrite_ms = onWriteDurable(s, sequence);
    acknowledgeEntries(s);
    if (hardStateWrite_ms !== undefined) onVoteDurable(s, hardStateWrite_ms);
    commitQuorumIndex(s);
    confirmReads(s);
    checkRepairComplete(s);
    advanceMembership(s);
    this.#markDirtyIfChanged();
  }

  onBatchLoaded(batch: EntryBatch, bytes: Buffer, now: number): void {
    onBatchLoaded(this.#beginEvent(now), batch, bytes);
  }

  onApplied(index: number): void {
    this.#state.applied = index;
    this.#evict(index);
  }

  /** Evicts durable entries above the memory limit even if they are unapplied. For use while applying is paused. */
  evictUnapplied(): void {
    this.#evict(Number.POSITIVE_INFINITY);
  }

  /** Caches an entry batch read from disk for applying. @throws EntryBatchError if `bytes` is another batch */
  cacheBatch(batch: EntryBatch, bytes: Buffer): void {
    this.#state.log.load(batch, bytes);
  }

  /** Rewrites the unapplied entries, if they fit in `bytes_max`, so that older log segments can be deleted. */
  rewriteUnapplied(bytes_max: number, now: number): void {
    rewriteUnapplied(this.#beginEvent(now), bytes_max);
  }

  /** Evicts entries from memory down to the given limit. Entries that are not yet durable and applied stay. */
  trimCache(cache_bytes_max: number): void {
    this.#evict(this.#state.applied, cache_bytes_max);
  }

  /** Removes whole entry batches up to `index`, which must not exceed `checkpoint`, a flushed checkpoint's index. */
  compact(index: number, checkpoint = index): void {
    compactLog(this.#state, index, checkpoint);
  }

  /** True if the follower still waits for the snapshot that the outbox requested, and responds to heartbeats. */
  needsSnapshot(peer: NodeId, now: number): boolean {
    const { progress, settings } = this.#state;
    const follower = progress.get(peer);
    return (
      follower?.state === 'snapshot' && follower.isConnected && now - follower.contactAt < 2 * settings.election_ms
    );
  }

  /** Called when a follower has installed the snapshot that the outbox requested, which ends at `index`. */
  onSnapshotSent(peer: NodeId, index: number, now: number): void {
    onSnapshotSent(this.#beginEvent(now), peer, index);
  }

  /** Called when sending a snapshot to a follower has failed. The outbox will request another. */
  onSnapshotFailed(peer: NodeId, now: number): void {
    onSnapshotFailed(this.#beginEvent(now), peer);
  }

  /**
   * True if a snapshot, whose rows are durable but not yet in use, can replace this replica's state. First pass the
   * leader's offer to `onHeartbeat` with commit 0, because `leaderTerm` must be durable.
   */
  canInstall(index: number, leaderTerm: number): boolean {
    return canInstallSnapshot(this.#state, index, leaderTerm);
  }

  /** True if a majority without this replica has all that its state contains. `offered` is a leader's checkpoint. */
  canDiscardState(offered: LogStart): boolean {
    return canDiscardState(this.#state, offered);
  }

  /**
   * Advances the replica to a snapshot whose rows are now in use. The state machine must apply nothing between
   * `canInstall` and this call. Returns false, and changes nothing, if the replica has already applied that far.
   */
  installSnapshot(snapshot: RaftSnapshot, now: number): boolean {
    return installSnapshot(this.#beginEvent(now), snapshot);
  }

  /**
   * Makes a replica under repair follow, without voting. `term` is the highest term of all other members, each queried
   * over a link opened after this replica started. A member under repair reports the term on its disk.
   */
  enterRepairTerm(term: number, now: number): void {
    enterRepairTerm(this.#beginEvent(now), term);
  }

  /** Lets the replica vote again. Call this once the end of its repair has been persisted. */
  endRepair(): void {
    endRepair(this.#state);
    // If the leader has verified any entries, notify it that this replica can now be a voter or transfer target.
    this.#state.owesAckToLeader = this.#state.leaderMatchIndex > 0;
    acknowledgeEntries(this.#state);
  }

  /** Returns this group's row in the heartbeat to `peer`, or null if this replica does not lead `peer`. */
  heartbeatFor(peer: NodeId, round: number, now: number): Heartbeat['groups'][number] | null {
    return heartbeatFor(this.#stateAt(now), peer, round);
  }

  /** Returns null if this replica follows the heartbeat's sender in that term, and otherwise its own term. */
  onHeartbeat(from: NodeId, term: number, commit: number, time: number, now: number): number | null {
    const peerTerm = onHeartbeat(this.#stateAt(now), from, term, commit, time);
    this.#markDirtyIfChanged();
    return peerTerm;
  }

  /** Handles the reply to a heartbeat sent at `sentAt`. `peerTerm` is null if the peer follows this leader. */
  onHeartbeatReply(from: NodeId, round: number, sentAt: number, peerTerm: number | null, now: number): void {
    const s = this.#stateAt(now);
    onHeartbeatReply(s, from, round, sentAt, peerTerm);
    advanceMembership(s);
    this.#markDirtyIfChanged();
  }

  /** Called while data from `peer` delays its heartbeats, the last of which arrived at `heartbeatAt`. */
  onDataFromPeer(peer: NodeId, heartbeatAt: number, now: number): void {
    onDataFromPeer(this.#stateAt(now), peer, heartbeatAt);
  }

  /** Called while `peer` receives data that delays this node's heartbeats. */
  onDataReachingPeer(peer: NodeId, now: number): void {
    onDataReachingPeer(this.#stateAt(now), peer);
  }

  /** Returns the next disk write, or null. The node can sync one per Raft group together, but must keep their order. */
  takeWrite(now: number): LogWrite | null {
    return takeWrite(this.#state, now);
  }

  takeOutbox(): RaftOutbox {
    const outbox = this.#state.out;
    this.#isDirty = false;
    if (!hasOutput(outbox)) return EMPTY_OUTBOX;
    this.#state.out = createOutbox();
    return outbox;
  }

  /** True if there may be output: an event has arrived since the last `takeOutbox`. */
  get isDirty(): boolean {
    return this.#isDirty;
  }

  get needsWrite(): boolean {
    return hasUnsavedChanges(this.#state);
  }

  /** Monotonic time at which `tick` is due. */
  deadline(): number {
    const s = this.#state;
    return s.role === 'leader' ? Math.min(leadershipDeadline(s), deferralDeadline(s)) : s.electionAt;
  }

  /** True if an urgent read waits for a reply to `nextRound` or a later round. */
  needsHeartbeatRound(nextRound: number): boolean {
    return (this.#state.reads.findLast(({ isUrgent }) => isUrgent)?.round ?? 0) >= nextRound;
  }

  /** Adds the members that must get `round` for its reads to `asked`. Returns false if all members must get it. */
  chooseReadQuorum(round: number, latencies: HeartbeatLatencies, asked: Set<NodeId>, now: number): boolean {
    return chooseReadQuorum(this.#stateAt(now), round, latencies, asked);
  }

  view(): RaftView {
    return raftViewOf(this.#state);
  }

  history(): HistoryView {
    return historyViewOf(this.#state);
  }

  /** On a leader, returns the highest durable index of each member, including the leader. */
  matchIndexes(): Record<NodeId, number> {
    return matchIndexesOf(this.#state);
  }

  /** On a leader, when it last reached the member, in monotonic ms; undefined for a non-member. */
  lastContactAt(id: NodeId): number | undefined {
    return this.#state.progress.get(id)?.reachedAt;
  }

  /** On a leader, the lowest match index of replicating members that responded within `ms`, or Infinity if none. */
  lowestActiveMatchIndex(ms: number, now: number, isIncluded: (id: NodeId) => boolean): number {
    let index = Number.POSITIVE_INFINITY;
    for (const [id, { isConnected, state, contactAt, match }] of this.#state.progress)
      if (isConnected && state !== 'snapshot' && match > 0 && now - contactAt < ms && isIncluded(id))
        index = Math.min(index, match);
    return index;
  }

  bytesInFlightTo(id: NodeId): number {
    return this.#state.progress.get(id)?.bytesInFlight ?? 0;
  }

  get hasEntriesInFlight(): boolean {
    for (const { bytesInFlight } of this.#state.progress.values()) if (bytesInFlight > 0) return true;
    return false;
  }

  preVoteRefusersSince(time: number): NodeId[] {
    return [...this.#state.preVoteRefusedAt].filter(([, refusedAt]) => refusedAt >= time).map(([id]) => id);
  }

  /** True if the member recently requested a pre-vote while this replica was in contact with the leader. */
  isCutOff(id: NodeId, now: number): boolean {
    const { cutOffAtByPeer, settings } = this.#state;
    return (
      now - (cutOffAtByPeer.get(id) ?? Number.NEGATIVE_INFINITY) < CUT_OFF_ELECTION_TIMEOUTS * settings.election_ms
    );
  }

  queueDepths(): RaftQueueDepths {
    return queueDepthsOf(this.#state);
  }

  entryTimes(index: number): EntryTimes {
    return entryTimesOf(this.#state, index);
  }

  /** Returns the Raft configuration at log entry `index`, which must not be compacted. */
  configurationAt(index: number): Configuration {
    return configurationAt(this.#state, index);
  }

  /** The active configuration. Returns the same object until the configuration changes. */
  get settings(): RaftSettings {
    return this.#state.settings;
  }

  get configuration(): Configuration {
    return configurationOf(this.#state);
  }

  includes(id: NodeId): boolean {
    return this.hasVoter(id) || configurationOf(this.#state).learners.includes(id);
  }

  isQuorum(has: (id: NodeId) => boolean): boolean {
    return isQuorum(configurationOf(this.#state), has);
  }

  hasVoter(id: NodeId): boolean {
    return isVoter(configurationOf(this.#state), id);
  }

  checkInvariants(): void {
    checkInvariants(this.#state);
  }

  get isLeader(): boolean {
    return this.#state.role === 'leader';
  }
  get term(): number {
    return this.#state.term;
  }
  /** The term on disk. A checkpoint can be flushed only once this has reached the term in which it began. */
  get durableTerm(): number {
    return this.#state.durableTerm;
  }
  get isMember(): boolean {
    return this.includes(this.#state.self);
  }
  /** True while this replica cannot vote because it has lost data. */
  get isRepairing(): boolean {
    return this.#state.repair !== null;
  }
  get vote(): NodeId {
    return this.#state.vote;
  }
  get leader(): NodeId {
    return this.#state.leader;
  }
  get commit(): number {
    return this.#state.commit;
  }
  /** Highest commit index seen since startup, or 0. The local log may not have reached it yet. */
  get knownCommit(): number {
    return this.#state.knownCommit;
  }
  /** True on a leader that has committed the no-op entry of its term. */
  get isEstablishedLeader(): boolean {
    return this.#state.role === 'leader' && this.#state.commit >= this.#state.termStartIndex;
  }
  /** Returns the cluster time in ms. On a leader it also advances between events. */
  clusterTimeAt(now: number): number {
    return clusterTime(this.#stateAt(now));
  }

  // Entries that await a write stay in memory, even if an older record on disk has them too (`rewriteUnapplied`).
  #evict(evictUpTo: number, cache_bytes_max?: number): void {
    const { log, unsavedBatches, applied, progress } = this.#state;
    const savedUpTo = (unsavedBatches[0]?.first ?? Number.POSITIVE_INFINITY) - 1;
    log.evict(Math.min(evictUpTo, savedUpTo), cache_bytes_max);
    if (log.hasLargeBatches)
      log.evictLarge(Math.min(applied, savedUpTo, ...progress.values().map(({ match }) => match)));
  }

  #beginEvent(now: number): RaftState {
    this.#markDirty();
    return this.#stateAt(now);
  }

  #markDirty(): void {
    if (!this.#isDirty) this.#onDirty();
    this.#isDirty = true;
  }

  // Most idle heartbeats and disk writes produce no output, and the loop iteration can then skip this Raft group.
  #markDirtyIfChanged(): void {
    const { applied, commit, out } = this.#state;
    if (hasOutput(out) || applied < commit || hasUnsavedChanges(this.#state)) this.#markDirty();
  }

  #stateAt(now: number): RaftState {
    this.#state.now = Math.max(this.#state.now, now);
    return this.#state;
  }
}
