/**
 * One replica of one Raft group: events go in, an outbox comes out. It knows no disk, socket or clock; `now` is in monotonic milliseconds. The state is in
 * state.ts; what events do to it is in election.ts, leadership.ts, replication.ts, thrift.ts and following.ts, membership.ts, reads.ts, heartbeat.ts,
 * links.ts, durability.ts, snapshots.ts and repair.ts.
 */
import { hasUnsavedChanges, onWriteDurable, rewriteUnapplied, takeWrite } from './durability.js';
import { campaign, campaignAsTransferTarget, onVoteDurable, onVoteReply, onVoteRequest } from './election.js';
import { acknowledgeEntries, onAppend } from './following.js';
import { heartbeatFor, onHeartbeat, onHeartbeatReply } from './heartbeat.js';
import { checkInvariants } from './invariants.js';
import {
  beginTransfer,
  bestTransferTarget,
  canTransferQuickly,
  checkLeadership,
  leadershipDeadline,
  sendTimeoutNowIfReady,
} from './leadership.js';
import { onLinkDown, onLinkUp } from './links.js';
import type { LogView } from './log.js';
import { advanceMembership, informRemovedNode, setTargetMembers } from './membership.js';
import { allMembers, isQuorum, isVoter } from './quorum.js';
import { confirmReads, onReadIndex, onReadIndexReply, requestReadIndex } from './reads.js';
import { checkRepairComplete, endRepair, enterRepairTerm } from './repair.js';
import { appendAsLeader, commitQuorumIndex, onAppendReply, onBatchLoaded, replicateAll } from './replication.js';
import type { EntryBatch } from './run.js';
import {
  canInstallSnapshot,
  compactLog,
  configurationAt,
  installSnapshot,
  onSnapshotFailed,
  onSnapshotSent,
  type RaftSnapshot,
} from './snapshots.js';
import { createRaftState, type RaftGroupOptions } from './start.js';
import {
  becomeFollower,
  clusterTime,
  configurationOf,
  type LogWrite,
  type RaftOutbox,
  type RaftState,
} from './state.js';
import { deferReplication, deferralDeadline } from './thrift.js';
import type { Configuration, GroupId, GroupMessage, Heartbeat, Members, NodeId, Proposal } from './types.js';
import {
  type EntryTimes,
  entryTimesOf,
  matchIndexesOf,
  queueDepthsOf,
  type RaftQueueDepths,
  type RaftView,
  raftViewOf,
} from './view.js';

/** Why a proposal was refused. */
export type ProposalRejection = 'not leader' | 'handing over' | 'too much uncommitted';

/**
 * A replica without a leader asks for an election at least once in two election timeouts. One request may be lost, so it counts as cut off for twice as long.
 */
const CUT_OFF_TIMEOUTS = 4;

export class RaftGroup {
  readonly #state: RaftState;
  readonly #onDirty: () => void;
  #isDirty = true;

  constructor(options: RaftGroupOptions) {
    this.#state = createRaftState(options);
    this.#onDirty = options.onDirty ?? (() => {});
  }

  // --- what happens -------------------------------------------------------------------------------------------------------------

  /** A message from another replica. `round` is the number of the next heartbeat round. @throws RunError on a malformed run. */
  receive(from: NodeId, message: GroupMessage, round: number, now: number): void {
    // Nothing comes of many acknowledgements: those stir only if something does.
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

  /** Appends entries to the log. Returns the index of the first entry, or why they were refused. */
  propose(entries: readonly Proposal[], now: number): number | ProposalRejection {
    const s = this.#beginEvent(now);
    if (s.role !== 'leader') return 'not leader';
    if (s.transfer !== null) return 'handing over';
    if (s.uncommittedBytes > s.settings.uncommitted_bytes_max) return 'too much uncommitted';
    const bytesBefore = s.uncommittedBytes;
    const first = appendAsLeader(s, entries);
    deferReplication(s, first, s.uncommittedBytes - bytesBefore);
    replicateAll(s);
    return first;
  }

  /**
   * Sets the members that the group is to get; null: those that it has. May be called at any time on any replica: a leader acts on it as long as it leads. A
   * target without voters is ignored.
   */
  setTargetMembers(target: Members | null, now: number): void {
    setTargetMembers(this.#beginEvent(now), target);
  }

  /** Asks for the index at which a read may be answered. The result comes in the outbox under `context`, which has to be new for every attempt. */
  requestReadIndex(context: number, round: number, now: number, isUrgent = true): void {
    requestReadIndex(this.#beginEvent(now), '', context, round, isUrgent);
  }

  /** True when neither the disk here nor that of `to` is slow, so that a transfer of leadership would not make commands wait for long. */
  canTransferQuickly(to: NodeId, now: number): boolean {
    return canTransferQuickly(this.#stateAt(now), to);
  }

  /** Begins to transfer leadership to another voter; false when that is not possible. */
  transferLeadership(to: NodeId, now: number): boolean {
    return beginTransfer(this.#beginEvent(now), to);
  }

  /** The best transfer target: of the voters that are connected and were heard lately, the one with the longest durable log; '' when there is none. */
  bestTransferTarget(now: number, isEligible?: (id: NodeId) => boolean): NodeId {
    return bestTransferTarget(this.#stateAt(now), isEligible);
  }

  /** Stops leading, for example because the node's disk is full. */
  resign(reason: string, now: number): void {
    const s = this.#beginEvent(now);
    if (s.role === 'leader') becomeFollower(s, s.term, '', reason);
  }

  /** A link to a peer is up. Messages arrive over it in order, and none that was sent before. */
  onConnected(peer: NodeId, now: number): void {
    onLinkUp(this.#beginEvent(now), peer);
  }

  /** The link to a peer is down. */
  onDisconnected(peer: NodeId, now: number): void {
    onLinkDown(this.#beginEvent(now), peer);
  }

  /** The deadline has passed. The caller has made sure that no message was waiting. */
  tick(now: number): void {
    const s = this.#stateAt(now);
    if (now >= deferralDeadline(s)) replicateAll(s);
    if (s.role === 'leader') checkLeadership(s);
    else if (now >= s.electionAt) campaign(s);
    advanceMembership(s);
    this.#markDirtyIfChanged();
  }

  /** A save and all earlier ones are durable, and their runs have places on disk. */
  onWriteDurable(sequence: number, now: number): void {
    // Others than a leader always need a turn: a deadline moves when a vote is durable.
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

  /** A run that the outbox asked for has been read from disk. */
  onBatchLoaded(batch: EntryBatch, bytes: Buffer, now: number): void {
    onBatchLoaded(this.#beginEvent(now), batch, bytes);
  }

  /** The state machine has applied up to `index`. */
  onApplied(index: number): void {
    this.#state.applied = index;
    this.#evict(index);
  }

  /** The state machine applies nothing for a while: entries that arrive meanwhile are dropped from memory once they are durable. */
  evictUnapplied(): void {
    this.#evict(Number.POSITIVE_INFINITY);
  }

  /** A run that the state machine lacks has been read from disk. @throws RunError when the bytes are not those of the run */
  cacheBatch(batch: EntryBatch, bytes: Buffer): void {
    this.#state.log.load(batch, bytes);
  }

  /** Saves all entries that are not applied again, if they have no more than `bytes_max`: the older parts of the log on disk can then be removed. */
  rewriteUnapplied(bytes_max: number, now: number): void {
    rewriteUnapplied(this.#beginEvent(now), bytes_max);
  }

  /** Limits the bytes of the log in memory. Entries that are not durable or not applied stay. */
  trimCache(cache_bytes_max: number): void {
    this.#evict(this.#state.applied, cache_bytes_max);
  }

  /**
   * Removes entries up to `index` from the log, except from a run that ends behind it. `checkpoint` is the index of a flushed checkpoint, not below `index`.
   * Afterwards storage may remove entries up to `log.start`.
   */
  compact(index: number, checkpoint = index): void {
    compactLog(this.#state, index, checkpoint);
  }

  /** A follower that the outbox named has installed a snapshot as of `index`. */
  onSnapshotSent(peer: NodeId, index: number, now: number): void {
    onSnapshotSent(this.#beginEvent(now), peer, index);
  }

  /** Sending a snapshot to a follower that the outbox named has failed: the outbox will name it again. */
  onSnapshotFailed(peer: NodeId, now: number): void {
    onSnapshotFailed(this.#beginEvent(now), peer);
  }

  /**
   * Whether a snapshot from the leader of `leaderTerm` may replace the state of this replica. To be called when the rows of the snapshot are durable, before
   * they are used. First pass the leader's offer to `heartbeat`, with commit 0, because its term has to be durable.
   */
  canInstall(index: number, leaderTerm: number): boolean {
    return canInstallSnapshot(this.#state, index, leaderTerm);
  }

  /**
   * The rows of a snapshot are in use: this replica has applied up to its index. Between a `mayInstall` that returned true and this call, the state machine
   * must apply nothing. Returns false, and changes nothing, when this replica has applied that far by itself.
   */
  installSnapshot(snapshot: RaftSnapshot, now: number): boolean {
    return installSnapshot(this.#beginEvent(now), snapshot);
  }

  /**
   * Sets the greatest term of all other members. Each has to be asked over a link that came up after this replica's start; a member under repair answers with
   * the term on its disk. From now on this replica follows, without a vote.
   */
  enterRepairTerm(term: number, now: number): void {
    enterRepairTerm(this.#beginEvent(now), term);
  }

  /** It has been recorded that the repair is over: from now on this replica votes again. */
  endRepair(): void {
    endRepair(this.#state);
    // Tell the leader, if it has verified anything yet: only now can this replica be a transfer target or a voter.
    this.#state.ackOwed = this.#state.verified > 0;
    acknowledgeEntries(this.#state);
  }

  /** The row of a leader for `peer` in heartbeat `round`, or null when this replica does not lead `peer`. */
  heartbeatFor(peer: NodeId, round: number, now: number): Heartbeat['groups'][number] | null {
    return heartbeatFor(this.#stateAt(now), peer, round);
  }

  /** Takes a leader's heartbeat. Returns null when this replica follows that leader in that term, else this replica's own term. */
  onHeartbeat(from: NodeId, term: number, commit: number, time: number, now: number): number | null {
    const peerTerm = onHeartbeat(this.#stateAt(now), from, term, commit, time);
    this.#markDirtyIfChanged();
    return peerTerm;
  }

  /** A peer has answered heartbeat `round`, which was sent at `sentAt`: it follows (`stray` null), or is in term `stray`. */
  onHeartbeatReply(from: NodeId, round: number, sentAt: number, peerTerm: number | null, now: number): void {
    const s = this.#stateAt(now);
    onHeartbeatReply(s, from, round, sentAt, peerTerm);
    advanceMembership(s);
    this.#markDirtyIfChanged();
  }

  // --- what comes out ---------------------------------------------------------------------------------------------------------------

  /** What has to be made durable now, or null. Each batch may hold at most one save of a group; saves have to complete in order. */
  takeWrite(now: number): LogWrite | null {
    return takeWrite(this.#state, now);
  }

  /** Everything else that came out since the last call. */
  takeOutbox(): RaftOutbox {
    const s = this.#state;
    this.#isDirty = false;
    const outbox = { ...s.out };
    s.out.messages = [];
    s.out.reads = [];
    s.out.loads = [];
    s.out.snapshots = [];
    s.out.repaired = false;
    s.out.changed = false;
    s.out.stepDownReason = '';
    return outbox;
  }

  /** True when there may be something to take: an event came since the last `take`, or something has to be saved. */
  get isDirty(): boolean {
    return this.#isDirty || hasUnsavedChanges(this.#state);
  }

  /** Monotonic time at which `tick` is due. */
  deadline(): number {
    const s = this.#state;
    return s.role === 'leader' ? Math.min(leadershipDeadline(s), deferralDeadline(s)) : s.electionAt;
  }

  /** True when reads that are in a hurry wait for a round that has not been sent yet. */
  needsHeartbeatRound(nextRound: number): boolean {
    return (this.#state.reads.findLast(({ isUrgent }) => isUrgent)?.round ?? 0) >= nextRound;
  }

  view(): RaftView {
    return raftViewOf(this.#state);
  }

  /** On a leader: the greatest index that is durable on each member, itself included. */
  matchIndexes(): Record<NodeId, number> {
    return matchIndexesOf(this.#state);
  }

  /** On a leader: when the heartbeat that a member answered last was sent, monotonic ms; undefined for a node that is no member. */
  contactAt(id: NodeId): number | undefined {
    return this.#state.progress.get(id)?.contactAt;
  }

  /** On a leader: members that were heard within `ms` are being sent the log behind this entry; Infinity when there are none. */
  lowestActiveMatch(ms: number, now: number): number {
    let index = Number.POSITIVE_INFINITY;
    for (const { isConnected, state, contactAt, match } of this.#state.progress.values())
      if (isConnected && state !== 'snapshot' && match > 0 && now - contactAt < ms) index = Math.min(index, match);
    return index;
  }

  /** On a leader: bytes of entries that are on their way to a member. */
  bytesInFlightTo(id: NodeId): number {
    return this.#state.progress.get(id)?.bytesInFlight ?? 0;
  }

  /** True while entries are on their way to any member. */
  get hasEntriesInFlight(): boolean {
    for (const { bytesInFlight } of this.#state.progress.values()) if (bytesInFlight > 0) return true;
    return false;
  }

  /** Members that have refused this replica a pre-vote since `time`, monotonic ms. */
  preVoteRefusersSince(time: number): NodeId[] {
    return [...this.#state.preVoteRefusedAt].filter(([, refusedAt]) => refusedAt >= time).map(([id]) => id);
  }

  /** True when a member does not hear the leader although this replica does: the member has lately asked for an election. */
  isCutOff(id: NodeId, now: number): boolean {
    const { cutOffAt, settings } = this.#state;
    return now - (cutOffAt.get(id) ?? Number.NEGATIVE_INFINITY) < CUT_OFF_TIMEOUTS * settings.election_ms;
  }

  /** How full the queues of this replica are. */
  queueDepths(): RaftQueueDepths {
    return queueDepthsOf(this.#state);
  }

  /** When what became of an entry. */
  entryTimes(index: number): EntryTimes {
    return entryTimesOf(this.#state, index);
  }

  /** The configuration in force at an entry that is not purged, for a checkpoint there. */
  configurationAt(index: number): Configuration {
    return configurationAt(this.#state, index);
  }

  /** The configuration in force: the same object until it changes. */
  get configuration(): Configuration {
    return configurationOf(this.#state);
  }

  /** True when the node is a member, by the configuration in force. */
  includes(id: NodeId): boolean {
    return allMembers(configurationOf(this.#state)).includes(id);
  }

  /** True when the members for which `has` holds could commit entries, by the configuration in force. */
  isQuorum(has: (id: NodeId) => boolean): boolean {
    return isQuorum(configurationOf(this.#state), has);
  }

  /** True when the node has a vote, by the configuration in force. */
  hasVoter(id: NodeId): boolean {
    return isVoter(configurationOf(this.#state), id);
  }

  /** @throws InvariantError when the state contradicts the algorithm. */
  checkInvariants(): void {
    checkInvariants(this.#state);
  }

  // Single facts that are cheap to read, for code that runs often.

  get id(): GroupId {
    return this.#state.group;
  }
  get isLeader(): boolean {
    return this.#state.role === 'leader';
  }
  get term(): number {
    return this.#state.term;
  }
  /** The term on disk. A checkpoint may be flushed only when this has reached the `term` at the time of its cut (snapshots.ts, mayInstall). */
  get durableTerm(): number {
    return this.#state.durableTerm;
  }
  /** False when this replica is not in the group: not yet or no longer. */
  get isMember(): boolean {
    return this.includes(this.#state.self);
  }
  /** True while this replica has no vote because it has lost part of its data. */
  get isRepairing(): boolean {
    return this.#state.repair !== null;
  }
  /** The candidate that this replica voted for in `term`, or ''. */
  get vote(): NodeId {
    return this.#state.vote;
  }
  get leader(): NodeId {
    return this.#state.leader;
  }
  get commit(): number {
    return this.#state.commit;
  }
  /** The highest commit index that it has heard of since its start: it may lack entries up to there. 0 until it has heard of one. */
  get knownCommit(): number {
    return this.#state.knownCommit;
  }
  /** True on a leader whose no-op is committed. */
  get isEstablishedLeader(): boolean {
    return this.#state.role === 'leader' && this.#state.commit >= this.#state.termStart;
  }
  /** Cluster time, ms. On a leader it goes on between events. */
  clusterTimeAt(now: number): number {
    return clusterTime(this.#stateAt(now));
  }
  get log(): LogView {
    return this.#state.log;
  }

  // Entries that still have to be written stay in memory, even when an older record on disk has them too (`rewrite`).
  #evict(evictUpTo: number, cache_bytes_max?: number): void {
    const { log, unsaved } = this.#state;
    log.evict(Math.min(evictUpTo, (unsaved[0]?.first ?? Number.POSITIVE_INFINITY) - 1), cache_bytes_max);
  }

  #beginEvent(now: number): RaftState {
    this.#markDirty();
    return this.#stateAt(now);
  }

  #markDirty(): void {
    if (!this.#isDirty) this.#onDirty();
    this.#isDirty = true;
  }

  // Most heartbeats of a cluster at rest only say that all is as before, and of the disks that save an entry only one makes the majority. The end of the turn
  // need not look at the group for the others.
  #markDirtyIfChanged(): void {
    const { applied, commit, out } = this.#state;
    const { messages, reads, loads, snapshots, repaired, changed } = out;
    const hasOutput = repaired || changed || messages.length + reads.length + loads.length + snapshots.length > 0;
    if (hasOutput || applied < commit || hasUnsavedChanges(this.#state)) this.#markDirty();
  }

  #stateAt(now: number): RaftState {
    this.#state.now = Math.max(this.#state.now, now);
    return this.#state;
  }
}
