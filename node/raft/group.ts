/**
 * One replica of one Raft group: events go in, an outbox comes out. It knows no disk, socket or clock; `now` is in monotonic milliseconds. The state is in
 * state.ts; what events do to it is in election.ts, leadership.ts, replication.ts, thrift.ts and following.ts, membership.ts, reads.ts, heartbeat.ts,
 * links.ts, durability.ts, snapshots.ts and repair.ts.
 */
import { hasSave, onSaved, rewrite, takeSave } from './durability.js';
import { campaign, campaignAsTransferTarget, onVoteReply, onVoteRequest, voteSaved } from './election.js';
import { acknowledge, onAppend } from './following.js';
import { heartbeatFor, onHeartbeat, onHeartbeatReply } from './heartbeat.js';
import { checkInvariants } from './invariants.js';
import {
  beginTransfer,
  bestTransferTarget,
  isQuick,
  tellTransferTarget,
  watchDeadline,
  watchOver,
} from './leadership.js';
import { linkDown, linkUp } from './links.js';
import type { LogView } from './log.js';
import { aim, changeMembers, informStranger } from './membership.js';
import { everyone, isQuorum, isVoter } from './quorum.js';
import { confirmReads, onReadIndex, onReadIndexReply, read } from './reads.js';
import { endRepair, enterRepairTerm, settleRepair } from './repair.js';
import { appendOwn, commitReached, onAppendReply, onLoaded, replicateAll } from './replication.js';
import type { Run } from './run.js';
import {
  compact,
  configurationAt,
  install,
  mayInstall,
  type Snapshot,
  snapshotFailed,
  snapshotSent,
} from './snapshots.js';
import { type GroupOptions, initialState } from './start.js';
import { clusterTime, configurationOf, follow, type Outbox, type Save, type State } from './state.js';
import { spare, sparedUntil } from './thrift.js';
import type { Configuration, GroupId, GroupMessage, Heartbeat, Members, NodeId, Proposal } from './types.js';
import { type EntryTimes, type Load, loadOf, matchesOf, timesOf, type View, viewOf } from './view.js';

/** Why a proposal was refused. */
export type Refusal = 'not leader' | 'handing over' | 'too much uncommitted';

/**
 * A replica without a leader asks for an election at least once in two election timeouts. One request may be lost, so it counts as cut off for twice as long.
 */
const CUT_OFF_ELECTIONS = 4;

export class RaftGroup {
  readonly #s: State;
  readonly #stir: () => void;
  #stirred = true;

  constructor(options: GroupOptions) {
    this.#s = initialState(options);
    this.#stir = options.stir ?? (() => {});
  }

  // --- what happens -------------------------------------------------------------------------------------------------------------

  /** A message from another replica. `round` is the number of the next heartbeat round. @throws RunError on a malformed run. */
  receive(from: NodeId, message: GroupMessage, round: number, now: number): void {
    // Nothing comes of many acknowledgements: those stir only if something does.
    const s = message.kind === 'append_reply' ? this.#seenAt(now) : this.#at(now);
    if (s.repair?.phase === 'asking') return;
    switch (message.kind) {
      case 'vote_request':
        onVoteRequest(s, from, message);
        informStranger(s, from, message);
        break;
      case 'vote_reply':
        onVoteReply(s, from, message);
        break;
      case 'append':
        onAppend(s, from, message);
        break;
      case 'append_reply':
        if (onAppendReply(s, from, message)) tellTransferTarget(s);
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
    changeMembers(s);
    this.#stirIfNews();
  }

  /** Appends entries to the log. Returns the index of the first entry, or why they were refused. */
  propose(entries: readonly Proposal[], now: number): number | Refusal {
    const s = this.#at(now);
    if (s.role !== 'leader') return 'not leader';
    if (s.transfer !== null) return 'handing over';
    if (s.uncommittedBytes > s.settings.uncommitted_bytes_max) return 'too much uncommitted';
    const before = s.uncommittedBytes;
    const first = appendOwn(s, entries);
    spare(s, first, s.uncommittedBytes - before);
    replicateAll(s);
    return first;
  }

  /**
   * Sets the members that the group is to get; null: those that it has. May be called at any time on any replica: a leader acts on it as long as it leads. A
   * target without voters is ignored.
   */
  aim(target: Members | null, now: number): void {
    aim(this.#at(now), target);
  }

  /** Asks for the index at which a read may be answered. The result comes in the outbox under `context`, which has to be new for every attempt. */
  read(context: number, round: number, now: number, isUrgent = true): void {
    read(this.#at(now), '', context, round, isUrgent);
  }

  /** True when neither the disk here nor that of `to` is slow, so that a transfer of leadership would not make commands wait for long. */
  isQuick(to: NodeId, now: number): boolean {
    return isQuick(this.#seenAt(now), to);
  }

  /** Begins to transfer leadership to another voter; false when that is not possible. */
  transfer(to: NodeId, now: number): boolean {
    return beginTransfer(this.#at(now), to);
  }

  /** The best transfer target: of the voters that are connected and were heard lately, the one with the longest durable log; '' when there is none. */
  transferTarget(now: number, among?: (id: NodeId) => boolean): NodeId {
    return bestTransferTarget(this.#seenAt(now), among);
  }

  /** Stops leading, for example because the node's disk is full. */
  resign(reason: string, now: number): void {
    const s = this.#at(now);
    if (s.role === 'leader') follow(s, s.term, '', reason);
  }

  /** A link to a peer is up. Messages arrive over it in order, and none that was sent before. */
  connected(peer: NodeId, now: number): void {
    linkUp(this.#at(now), peer);
  }

  /** The link to a peer is down. */
  disconnected(peer: NodeId, now: number): void {
    linkDown(this.#at(now), peer);
  }

  /** The deadline has passed. The caller has made sure that no message was waiting. */
  tick(now: number): void {
    const s = this.#seenAt(now);
    if (now >= sparedUntil(s)) replicateAll(s);
    if (s.role === 'leader') watchOver(s);
    else if (now >= s.electionAt) campaign(s);
    changeMembers(s);
    this.#stirIfNews();
  }

  /** A save and all earlier ones are durable, and their runs have places on disk. */
  saved(sequence: number, now: number): void {
    // Others than a leader always need a turn: a deadline moves when a vote is durable.
    const s = this.leads ? this.#seenAt(now) : this.#at(now);
    const took = onSaved(s, sequence);
    acknowledge(s);
    if (took !== undefined) voteSaved(s, took);
    commitReached(s);
    confirmReads(s);
    settleRepair(s);
    changeMembers(s);
    this.#stirIfNews();
  }

  /** A run that the outbox asked for has been read from disk. */
  loaded(run: Run, bytes: Buffer, now: number): void {
    onLoaded(this.#at(now), run, bytes);
  }

  /** The state machine has applied up to `index`. */
  applied(index: number): void {
    this.#s.applied = index;
    this.#shrink(index);
  }

  /** The state machine applies nothing for a while: entries that arrive meanwhile are dropped from memory once they are durable. */
  hold(): void {
    this.#shrink(Number.POSITIVE_INFINITY);
  }

  /** A run that the state machine lacks has been read from disk. @throws RunError when the bytes are not those of the run */
  reloaded(run: Run, bytes: Buffer): void {
    this.#s.log.load(run, bytes);
  }

  /** Saves all entries that are not applied again, if they have no more than `bytes_max`: the older parts of the log on disk can then be removed. */
  rewrite(bytes_max: number, now: number): void {
    rewrite(this.#at(now), bytes_max);
  }

  /** Limits the bytes of the log in memory. Entries that are not durable or not applied stay. */
  trim(cache_bytes_max: number): void {
    this.#shrink(this.#s.applied, cache_bytes_max);
  }

  /**
   * Removes entries up to `index` from the log, except from a run that ends behind it. `checkpoint` is the index of a flushed checkpoint, not below `index`.
   * Afterwards storage may remove entries up to `log.start`.
   */
  compact(index: number, checkpoint = index): void {
    compact(this.#s, index, checkpoint);
  }

  /** A follower that the outbox named has installed a snapshot as of `index`. */
  snapshotSent(peer: NodeId, index: number, now: number): void {
    snapshotSent(this.#at(now), peer, index);
  }

  /** Sending a snapshot to a follower that the outbox named has failed: the outbox will name it again. */
  snapshotFailed(peer: NodeId, now: number): void {
    snapshotFailed(this.#at(now), peer);
  }

  /**
   * Whether a snapshot from the leader of `leaderTerm` may replace the state of this replica. To be called when the rows of the snapshot are durable, before
   * they are used. First pass the leader's offer to `heartbeat`, with commit 0, because its term has to be durable.
   */
  mayInstall(index: number, leaderTerm: number): boolean {
    return mayInstall(this.#s, index, leaderTerm);
  }

  /**
   * The rows of a snapshot are in use: this replica has applied up to its index. Between a `mayInstall` that returned true and this call, the state machine
   * must apply nothing. Returns false, and changes nothing, when this replica has applied that far by itself.
   */
  install(snapshot: Snapshot, now: number): boolean {
    return install(this.#at(now), snapshot);
  }

  /**
   * Sets the greatest term of all other members. Each has to be asked over a link that came up after this replica's start; a member under repair answers with
   * the term on its disk. From now on this replica follows, without a vote.
   */
  repairTerm(term: number, now: number): void {
    enterRepairTerm(this.#at(now), term);
  }

  /** It has been recorded that the repair is over: from now on this replica votes again. */
  repairDone(): void {
    endRepair(this.#s);
    // Tell the leader, if it has verified anything yet: only now can this replica be a transfer target or a voter.
    this.#s.ackOwed = this.#s.verified > 0;
    acknowledge(this.#s);
  }

  /** The row of a leader for `peer` in heartbeat `round`, or null when this replica does not lead `peer`. */
  heartbeatFor(peer: NodeId, round: number, now: number): Heartbeat['groups'][number] | null {
    return heartbeatFor(this.#seenAt(now), peer, round);
  }

  /** Takes a leader's heartbeat. Returns null when this replica follows that leader in that term, else this replica's own term. */
  heartbeat(from: NodeId, term: number, commit: number, time: number, now: number): number | null {
    const stray = onHeartbeat(this.#seenAt(now), from, term, commit, time);
    this.#stirIfNews();
    return stray;
  }

  /** A peer has answered heartbeat `round`, which was sent at `sentAt`: it follows (`stray` null), or is in term `stray`. */
  heartbeatReply(from: NodeId, round: number, sentAt: number, stray: number | null, now: number): void {
    const s = this.#seenAt(now);
    onHeartbeatReply(s, from, round, sentAt, stray);
    changeMembers(s);
    this.#stirIfNews();
  }

  // --- what comes out ---------------------------------------------------------------------------------------------------------------

  /** What has to be made durable now, or null. Each batch may hold at most one save of a group; saves have to complete in order. */
  takeSave(now: number): Save | null {
    return takeSave(this.#s, now);
  }

  /** Everything else that came out since the last call. */
  take(): Outbox {
    const s = this.#s;
    this.#stirred = false;
    const taken = { ...s.out };
    s.out.messages = [];
    s.out.reads = [];
    s.out.loads = [];
    s.out.snapshots = [];
    s.out.repaired = false;
    s.out.changed = false;
    s.out.reason = '';
    return taken;
  }

  /** True when there may be something to take: an event came since the last `take`, or something has to be saved. */
  get stirred(): boolean {
    return this.#stirred || hasSave(this.#s);
  }

  /** Monotonic time at which `tick` is due. */
  deadline(): number {
    const s = this.#s;
    return s.role === 'leader' ? Math.min(watchDeadline(s), sparedUntil(s)) : s.electionAt;
  }

  /** True when reads that are in a hurry wait for a round that has not been sent yet. */
  wantsRound(nextRound: number): boolean {
    return (this.#s.reads.findLast(({ isUrgent }) => isUrgent)?.round ?? 0) >= nextRound;
  }

  view(): View {
    return viewOf(this.#s);
  }

  /** On a leader: the greatest index that is durable on each member, itself included. */
  matches(): Record<NodeId, number> {
    return matchesOf(this.#s);
  }

  /** On a leader: when the heartbeat that a member answered last was sent, monotonic ms; undefined for a node that is no member. */
  contactAt(id: NodeId): number | undefined {
    return this.#s.progress.get(id)?.contactAt;
  }

  /** On a leader: members that were heard within `ms` are being sent the log behind this entry; Infinity when there are none. */
  neededBehind(ms: number, now: number): number {
    let index = Number.POSITIVE_INFINITY;
    for (const { connected, state, contactAt, match } of this.#s.progress.values())
      if (connected && state !== 'snapshot' && match > 0 && now - contactAt < ms) index = Math.min(index, match);
    return index;
  }

  /** On a leader: bytes of entries that are on their way to a member. */
  bytesTo(id: NodeId): number {
    return this.#s.progress.get(id)?.bytes ?? 0;
  }

  /** True while entries are on their way to any member. */
  get isSending(): boolean {
    for (const { bytes } of this.#s.progress.values()) if (bytes > 0) return true;
    return false;
  }

  /** Members that have refused this replica a pre-vote since `time`, monotonic ms. */
  refusedBy(time: number): NodeId[] {
    return [...this.#s.refusedBy].filter(([, at]) => at >= time).map(([id]) => id);
  }

  /** True when a member does not hear the leader although this replica does: the member has lately asked for an election. */
  isCutOff(id: NodeId, now: number): boolean {
    const { cutOff, settings } = this.#s;
    return now - (cutOff.get(id) ?? Number.NEGATIVE_INFINITY) < CUT_OFF_ELECTIONS * settings.election_ms;
  }

  /** How full the queues of this replica are. */
  load(): Load {
    return loadOf(this.#s);
  }

  /** When what became of an entry. */
  times(index: number): EntryTimes {
    return timesOf(this.#s, index);
  }

  /** The configuration in force at an entry that is not purged, for a checkpoint there. */
  configurationAt(index: number): Configuration {
    return configurationAt(this.#s, index);
  }

  /** The configuration in force: the same object until it changes. */
  get configuration(): Configuration {
    return configurationOf(this.#s);
  }

  /** True when the node is a member, by the configuration in force. */
  includes(id: NodeId): boolean {
    return everyone(configurationOf(this.#s)).includes(id);
  }

  /** True when the members for which `has` holds could commit entries, by the configuration in force. */
  canDecide(has: (id: NodeId) => boolean): boolean {
    return isQuorum(configurationOf(this.#s), has);
  }

  /** True when the node has a vote, by the configuration in force. */
  hasVoter(id: NodeId): boolean {
    return isVoter(configurationOf(this.#s), id);
  }

  /** @throws InvariantError when the state contradicts the algorithm. */
  check(): void {
    checkInvariants(this.#s);
  }

  // Single facts that are cheap to read, for code that runs often.

  get id(): GroupId {
    return this.#s.group;
  }
  get leads(): boolean {
    return this.#s.role === 'leader';
  }
  get term(): number {
    return this.#s.term;
  }
  /** The term on disk. A checkpoint may be flushed only when this has reached the `term` at the time of its cut (snapshots.ts, mayInstall). */
  get durableTerm(): number {
    return this.#s.durableTerm;
  }
  /** False when this replica is not in the group: not yet or no longer. */
  get takesPart(): boolean {
    return this.includes(this.#s.self);
  }
  /** True while this replica has no vote because it has lost part of its data. */
  get repairing(): boolean {
    return this.#s.repair !== null;
  }
  /** The candidate that this replica voted for in `term`, or ''. */
  get vote(): NodeId {
    return this.#s.vote;
  }
  get leader(): NodeId {
    return this.#s.leader;
  }
  get commit(): number {
    return this.#s.commit;
  }
  /** The highest commit index that it has heard of since its start: it may lack entries up to there. 0 until it has heard of one. */
  get told(): number {
    return this.#s.told;
  }
  /** True on a leader whose no-op is committed. */
  get settled(): boolean {
    return this.#s.role === 'leader' && this.#s.commit >= this.#s.termStart;
  }
  /** Cluster time, ms. On a leader it goes on between events. */
  timeAt(now: number): number {
    return clusterTime(this.#seenAt(now));
  }
  get log(): LogView {
    return this.#s.log;
  }

  // Entries that still have to be written stay in memory, even when an older record on disk has them too (`rewrite`).
  #shrink(needed: number, cache_bytes_max?: number): void {
    const { log, unsaved } = this.#s;
    log.shrink(Math.min(needed, (unsaved[0]?.first ?? Number.POSITIVE_INFINITY) - 1), cache_bytes_max);
  }

  #at(now: number): State {
    this.#stirUp();
    return this.#seenAt(now);
  }

  #stirUp(): void {
    if (!this.#stirred) this.#stir();
    this.#stirred = true;
  }

  // Most heartbeats of a cluster at rest only say that all is as before, and of the disks that save an entry only one makes the majority. The end of the turn
  // need not look at the group for the others.
  #stirIfNews(): void {
    const { applied, commit, out } = this.#s;
    const { messages, reads, loads, snapshots, repaired, changed } = out;
    const isNews = repaired || changed || messages.length + reads.length + loads.length + snapshots.length > 0;
    if (isNews || applied < commit || hasSave(this.#s)) this.#stirUp();
  }

  #seenAt(now: number): State {
    this.#s.now = Math.max(this.#s.now, now);
    return this.#s;
  }
}
