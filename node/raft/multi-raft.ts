/**
 * Coalesced heartbeats for all Raft groups of a node. In each numbered round, every peer gets one heartbeat for all
 * groups that this node leads. The reply lists the groups in which the peer does not follow this node, so that quorum
 * checks and reads count the peer only where it follows.
 */
import { OVERDUE_HEARTBEAT_FRACTION } from './congestion.js';
import type { RaftGroup } from './group.js';
import { LinkTurns } from './link-turns.js';
import { HeartbeatLatencies } from './read-rounds.js';
import { ThriftSchedule } from './thrift-schedule.js';
import type {
  GroupId,
  Heartbeat,
  HeartbeatReply,
  NodeId,
  OutgoingMessage,
  PeerMessage,
  RaftSettings,
} from './types.js';

/** Send times of heartbeat rounds are sampled at most this often per election timeout, and kept for two timeouts. */
const ROUND_SAMPLES_PER_TIMEOUT = 64;
const ROUND_SAMPLES_MAX = 2 * ROUND_SAMPLES_PER_TIMEOUT;
/**
 * Heartbeat interval while nothing new is committed, as a fraction of the election timeout (at least `heartbeat_ms`).
 * It is long enough to be cheap, and short enough that voters stay eligible as transfer targets.
 */
const IDLE_HEARTBEAT_FRACTION = 1 / 4;

interface RoundSample {
  readonly round: number;
  readonly sentAt: number;
}

export class MultiRaft {
  readonly thrift: ThriftSchedule;
  readonly linkTurns: LinkTurns;
  readonly #self: NodeId;
  readonly #settings: RaftSettings;
  readonly #groups = new Map<GroupId, RaftGroup>();
  /** The election timeout of each connected peer, in ms. */
  readonly #electionTimeoutByPeer = new Map<NodeId, number>();
  #round = 0;
  #lastHeartbeatAt = Number.NEGATIVE_INFINITY;
  #nextHeartbeatAt = Number.POSITIVE_INFINITY;
  /** When the latest round was sent, which unlike `#lastHeartbeatAt` includes the rounds that only confirm reads. */
  #lastRoundAt = Number.NEGATIVE_INFINITY;
  readonly #latencies = new HeartbeatLatencies();
  /** The groups with reads for which only a majority was asked, and when all members are asked. */
  readonly #groupsWithOpenReads = new Set<RaftGroup>();
  #askAllAt = Number.POSITIVE_INFINITY;
  readonly #commitByLedGroup = new Map<RaftGroup, number>();
  readonly #sendingGroups = new Set<RaftGroup>();
  /** True if a commit index or a leadership has changed since the last heartbeat round. */
  #hasChanges = false;
  readonly #roundSamples: RoundSample[] = [];
  readonly #messages: OutgoingMessage[] = [];
  /** The member that most recently answered a heartbeat, or '' before the first reply. */
  lastResponder: NodeId = '';
  readonly #roundTrips_ms = new Map<NodeId, number>();
  /** For each peer, when its last heartbeat arrived, and when the last heartbeat that it answered was sent. */
  readonly #heartbeatAtByPeer = new Map<NodeId, number>();
  readonly #contactAtByPeer = new Map<NodeId, number>();

  constructor(self: NodeId, settings: RaftSettings) {
    this.#self = self;
    this.#settings = settings;
    this.thrift = new ThriftSchedule(settings.thrift_ms);
    this.linkTurns = new LinkTurns(settings, (peer) => this.bytesInFlightTo(peer));
  }

  get self(): NodeId {
    return this.#self;
  }

  get groups(): ReadonlyMap<GroupId, RaftGroup> {
    return this.#groups;
  }

  add(group: RaftGroup): void {
    this.#groups.set(group.id, group);
  }

  /** Number of the next heartbeat round. Its replies confirm a read that arrives now. */
  get nextRound(): number {
    return this.#round + 1;
  }

  /** Returns the bytes that all Raft groups have in flight to a peer. A group passes itself before it sends. */
  bytesInFlightTo(peer: NodeId, sender?: RaftGroup): number {
    let bytes = 0;
    for (const group of this.#sendingGroups) {
      if (group.hasEntriesInFlight) bytes += group.bytesInFlightTo(peer);
      else this.#sendingGroups.delete(group);
    }
    if (sender !== undefined) this.#sendingGroups.add(sender);
    return bytes;
  }

  /** Returns the round-trip time of the last heartbeat to a peer in ms, or 0 if it is unknown. */
  roundTripTo(peer: NodeId): number {
    return this.#roundTrips_ms.get(peer) ?? 0;
  }

  /** `election_ms` is the peer's election timeout, if the peer has announced it. */
  onConnected(peer: NodeId, now: number, election_ms = Number.POSITIVE_INFINITY): void {
    this.#electionTimeoutByPeer.set(peer, election_ms);
    for (const group of this.#groups.values()) group.onConnected(peer, now);
  }

  onDisconnected(peer: NodeId, now: number): void {
    this.#electionTimeoutByPeer.delete(peer);
    this.linkTurns.onDisconnected(peer);
    this.#heartbeatAtByPeer.delete(peer);
    this.#contactAtByPeer.delete(peer);
    this.#latencies.forget(peer);
    for (const group of this.#groups.values()) group.onDisconnected(peer, now);
  }

  /** Handles a Raft message from a peer. @throws EntryBatchError if an entry batch is malformed */
  receive(from: NodeId, message: PeerMessage, now: number): void {
    if (message.kind === 'heartbeat') this.#onHeartbeat(from, message, now);
    else if (message.kind === 'heartbeat_reply') this.#onHeartbeatReply(from, message, now);
    else this.#groups.get(message.group)?.receive(from, message, this.nextRound, now);
    if (message.kind === 'append') this.onDataFromPeer(from, now);
    else if (message.kind === 'append_reply' || message.kind === 'heartbeat_reply') {
      this.onDataReachingPeer(from, now);
      this.linkTurns.resume(from, now);
    }
  }

  /** Called when data from `peer` has arrived, even a part of a message. Its heartbeats may wait behind more data. */
  onDataFromPeer(peer: NodeId, now: number): void {
    const heartbeatAt = this.#heartbeatAtByPeer.get(peer) ?? Number.NEGATIVE_INFINITY;
    if (this.#isOverdue(heartbeatAt, now))
      for (const group of this.#groups.values()) group.onDataFromPeer(peer, heartbeatAt, now);
  }

  /** Called when `peer` reports that it has received data from this node, even a part of a message. */
  onDataReachingPeer(peer: NodeId, now: number): void {
    if (this.#isOverdue(this.#contactAtByPeer.get(peer) ?? Number.NEGATIVE_INFINITY, now))
      for (const group of this.#commitByLedGroup.keys()) group.onDataReachingPeer(peer, now);
  }

  #isOverdue(lastAt: number, now: number): boolean {
    return now - lastAt >= OVERDUE_HEARTBEAT_FRACTION * this.#settings.election_ms;
  }

  /** Sends the deferred entries of all groups together, if they are due. Called after an iteration's proposals. */
  sendDeferredEntriesIfDue(now: number): void {
    if (this.thrift.releaseIfDue(now))
      for (const group of this.#commitByLedGroup.keys()) group.sendDeferredEntries(now);
  }

  /** Sends heartbeats if due or if reads need them. Called once per loop iteration with the groups that had events. */
  sendHeartbeatsIfDue(now: number, dirtyGroups: Iterable<RaftGroup> = this.#groups.values()): void {
    const { heartbeat_ms, election_ms, thrift_ms } = this.#settings;
    let isRegular = this.#nextHeartbeatAt === Number.POSITIVE_INFINITY;
    let asked: Set<NodeId> | undefined;
    for (const group of dirtyGroups) {
      const previousCommit = this.#commitByLedGroup.get(group) ?? 0;
      const { isLeader, commit } = group;
      if (previousCommit !== (isLeader ? commit : 0)) this.#hasChanges = true;
      if (isLeader) this.#commitByLedGroup.set(group, commit);
      else this.#commitByLedGroup.delete(group);
      if (!isLeader || !group.needsHeartbeatRound(this.nextRound)) continue;
      asked ??= new Set();
      this.#groupsWithOpenReads.add(group);
      isRegular ||= !group.chooseReadQuorum(this.nextRound, this.#latencies, asked, now);
    }
    if (this.#commitByLedGroup.size === 0) {
      this.#nextHeartbeatAt = Number.POSITIVE_INFINITY;
      this.#closeReads();
      return;
    }
    const hasChanges = this.#hasChanges;
    if (hasChanges) this.#nextHeartbeatAt = Math.min(this.#nextHeartbeatAt, this.#lastHeartbeatAt + heartbeat_ms);
    if (isRegular || now >= this.nextHeartbeatAt) {
      this.#hasChanges = false;
      this.#lastHeartbeatAt = now;
      const idle_ms = Math.max(heartbeat_ms, election_ms * IDLE_HEARTBEAT_FRACTION);
      this.#nextHeartbeatAt = now + Math.min(hasChanges ? heartbeat_ms : idle_ms, this.#heartbeat_ms_max());
      this.#closeReads();
      this.#sendRound(this.#electionTimeoutByPeer.keys(), now);
    } else if (asked !== undefined) {
      this.#askAllAt = Math.min(this.#askAllAt, now + thrift_ms);
      this.#sendRound(asked, now);
    }
  }

  #closeReads(): void {
    this.#groupsWithOpenReads.clear();
    this.#askAllAt = Number.POSITIVE_INFINITY;
  }

  /** Every heartbeat has the rows of all groups, because its reply counts for each group that it does not list. */
  #sendRound(peers: Iterable<NodeId>, now: number): void {
    this.#round++;
    this.#lastRoundAt = now;
    this.#sampleRound(now);
    for (const peer of peers) {
      const groups: Heartbeat['groups'] = [];
      for (const group of this.#commitByLedGroup.keys()) {
        const row = group.heartbeatFor(peer, this.#round, now);
        if (row !== null) groups.push(row);
      }
      if (groups.length === 0) continue;
      this.#latencies.onSent(peer, this.#round, now);
      this.#messages.push({ to: peer, message: { kind: 'heartbeat', round: this.#round, groups } });
    }
  }

  /** Makes the next heartbeat round due at the monotonic time `at`, unless it is due earlier. */
  scheduleHeartbeat(at: number): void {
    this.#nextHeartbeatAt = Math.min(this.#nextHeartbeatAt, at);
  }

  get nextHeartbeatAt(): number {
    return Math.min(this.#nextHeartbeatAt, this.#askAllAt);
  }

  /** The earliest monotonic time at which any group's `tick` is due. */
  get nextTickAt(): number {
    let earliest = Number.POSITIVE_INFINITY;
    for (const group of this.#groups.values()) earliest = Math.min(earliest, group.deadline());
    return earliest;
  }

  tick(now: number): void {
    for (const group of this.#groups.values()) if (now >= group.deadline()) group.tick(now);
  }

  takeMessages(): OutgoingMessage[] {
    return this.#messages.splice(0);
  }

  #onHeartbeat(from: NodeId, message: Heartbeat, now: number): void {
    // If half the heartbeat interval has passed, send this node's next heartbeats now, so that idle nodes wake
    // together.
    if (now - this.#lastHeartbeatAt >= this.#nextHeartbeatAt - now) this.#nextHeartbeatAt = now;
    this.#heartbeatAtByPeer.set(from, now);
    const strays: [GroupId, number][] = [];
    for (const [id, term, commit, time] of message.groups) {
      const group = this.#groups.get(id);
      const ownTerm = group === undefined ? 0 : group.onHeartbeat(from, term, commit, time, now);
      if (ownTerm !== null) strays.push([id, ownTerm]);
    }
    this.#messages.push({ to: from, message: { kind: 'heartbeat_reply', round: message.round, strays } });
  }

  #onHeartbeatReply(from: NodeId, { round, strays }: HeartbeatReply, now: number): void {
    if (round > this.#round) return;
    const sentAt = this.#sendTimeOf(round);
    this.lastResponder = from;
    this.#contactAtByPeer.set(from, sentAt);
    // The sampled send times are approximate, but that of the latest heartbeat round is exact.
    const departedAt = round === this.#round ? this.#lastRoundAt : sentAt;
    if (departedAt > Number.NEGATIVE_INFINITY) this.#roundTrips_ms.set(from, now - departedAt);
    const peerTerms = new Map(strays);
    for (const group of this.#commitByLedGroup.keys())
      if (group.isLeader) group.onHeartbeatReply(from, round, sentAt, peerTerms.get(group.id) ?? null, now);
    this.#latencies.onReply(from, round, strays.length === 0, now);
    for (const group of this.#groupsWithOpenReads)
      if (!group.needsHeartbeatRound(1)) this.#groupsWithOpenReads.delete(group);
    if (this.#groupsWithOpenReads.size === 0) this.#closeReads();
  }

  /** The longest heartbeat interval that is safe for peers whose election timeout is shorter than this node's. */
  #heartbeat_ms_max(): number {
    const shortest = Math.min(...this.#electionTimeoutByPeer.values());
    return shortest < this.#settings.election_ms ? shortest * IDLE_HEARTBEAT_FRACTION : Number.POSITIVE_INFINITY;
  }

  #sampleRound(now: number): void {
    const last = this.#roundSamples.at(-1);
    if (last !== undefined && now - last.sentAt < this.#settings.election_ms / ROUND_SAMPLES_PER_TIMEOUT) return;
    this.#roundSamples.push({ round: this.#round, sentAt: now });
    if (this.#roundSamples.length > ROUND_SAMPLES_MAX) this.#roundSamples.shift();
  }

  // Returns a lower bound for a round's send time. A round older than all samples gives -Infinity (no contact).
  #sendTimeOf(round: number): number {
    return this.#roundSamples.findLast((sample) => sample.round <= round)?.sentAt ?? Number.NEGATIVE_INFINITY;
  }
}
