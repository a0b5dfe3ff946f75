/**
 * Heartbeats for all groups of a node: in each numbered round, every peer gets one heartbeat for all groups that this node leads. The answer names the groups
 * in which the peer does not follow, so that quorum checks and reads count a peer only where it follows (coalesced heartbeats).
 */
import type { RaftGroup } from './group.js';
import type {
  GroupId,
  Heartbeat,
  HeartbeatReply,
  NodeId,
  OutgoingMessage,
  PeerMessage,
  RaftSettings,
} from './types.js';

/** The times of rounds are noted this often in an election timeout, and kept for two timeouts, however many rounds there are. */
const SAMPLES_PER_TIMEOUT = 64;
const ROUND_SAMPLES_MAX = 2 * SAMPLES_PER_TIMEOUT;
/**
 * The interval between rounds while nothing new is committed, as a share of an election timeout, unless `heartbeat_ms` is longer: long enough to cost little,
 * and short enough for a transfer target to be known (leadership.ts).
 */
const IDLE_HEARTBEAT_FRACTION = 1 / 4;

interface RoundSample {
  readonly round: number;
  readonly sentAt: number;
}

export class MultiRaft {
  readonly #self: NodeId;
  readonly #settings: RaftSettings;
  readonly #groups = new Map<GroupId, RaftGroup>();
  /** Peers whose link is up, and the election timeout of each, ms. */
  readonly #peers = new Map<NodeId, number>();
  #round = 0;
  /** When the last round was sent, and when the next one is due, monotonic ms. */
  #lastHeartbeatAt = Number.NEGATIVE_INFINITY;
  #nextHeartbeatAt = Number.POSITIVE_INFINITY;
  /** The groups that this node leads, and the commit index of each when it was last looked at. */
  readonly #ledGroups = new Map<RaftGroup, number>();
  /** The groups that may have entries on their way. */
  readonly #sendingGroups = new Set<RaftGroup>();
  /** True when a commit index has risen, or a leadership has changed, since the last round. */
  #hasChanges = false;
  /** When some of the rounds were sent, oldest first. */
  readonly #roundSamples: RoundSample[] = [];
  readonly #messages: OutgoingMessage[] = [];
  /** The member that answered a round last; '' before the first answer. */
  lastResponder: NodeId = '';
  /** How long the last round took to each member and back, ms. */
  readonly #roundTrips_ms = new Map<NodeId, number>();

  constructor(self: NodeId, settings: RaftSettings) {
    this.#self = self;
    this.#settings = settings;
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

  /** Number of the next round: its answers confirm a read that arrives now. */
  get nextRound(): number {
    return this.#round + 1;
  }

  /** Bytes of entries that all groups have on their way to a peer. A group asks this before it sends any, and only those that have asked are looked at. */
  bytesInFlightTo(peer: NodeId, sender?: RaftGroup): number {
    let bytes = 0;
    for (const group of this.#sendingGroups) {
      if (group.hasEntriesInFlight) bytes += group.bytesInFlightTo(peer);
      else this.#sendingGroups.delete(group);
    }
    if (sender !== undefined) this.#sendingGroups.add(sender);
    return bytes;
  }

  /** How long a message to a peer and its answer take together, ms, by the last heartbeat; 0 while nobody knows. */
  roundTripTo(peer: NodeId): number {
    return this.#roundTrips_ms.get(peer) ?? 0;
  }

  /** `election_ms`: the election timeout of the peer, if it has told that. */
  onConnected(peer: NodeId, now: number, election_ms = Number.POSITIVE_INFINITY): void {
    this.#peers.set(peer, election_ms);
    for (const group of this.#groups.values()) group.onConnected(peer, now);
  }

  onDisconnected(peer: NodeId, now: number): void {
    this.#peers.delete(peer);
    for (const group of this.#groups.values()) group.onDisconnected(peer, now);
  }

  /** A message from another node's core. @throws RunError on a malformed run. */
  receive(from: NodeId, message: PeerMessage, now: number): void {
    if (message.kind === 'heartbeat') this.#onHeartbeat(from, message, now);
    else if (message.kind === 'heartbeat_reply') this.#onHeartbeatReply(from, message, now);
    else this.#groups.get(message.group)?.receive(from, message, this.nextRound, now);
  }

  /**
   * Sends a round when one is due or reads wait for it. Called at the end of each turn, so there is at most one round a turn. `some`: the groups that had an
   * event since the last call.
   */
  sendHeartbeatsIfDue(now: number, dirtyGroups: Iterable<RaftGroup> = this.#groups.values()): void {
    const { heartbeat_ms, election_ms } = this.#settings;
    let isRoundNeeded = this.#nextHeartbeatAt === Number.POSITIVE_INFINITY;
    for (const group of dirtyGroups) {
      const previousCommit = this.#ledGroups.get(group) ?? 0;
      const { isLeader, commit } = group;
      if (previousCommit !== (isLeader ? commit : 0)) this.#hasChanges = true;
      if (isLeader) this.#ledGroups.set(group, commit);
      else this.#ledGroups.delete(group);
      isRoundNeeded ||= isLeader && group.needsHeartbeatRound(this.nextRound);
    }
    if (this.#ledGroups.size === 0) {
      this.#nextHeartbeatAt = Number.POSITIVE_INFINITY;
      return;
    }
    const hasChanges = this.#hasChanges;
    if (hasChanges) this.#nextHeartbeatAt = Math.min(this.#nextHeartbeatAt, this.#lastHeartbeatAt + heartbeat_ms);
    if (!isRoundNeeded && now < this.#nextHeartbeatAt) return;
    this.#round++;
    this.#hasChanges = false;
    this.#lastHeartbeatAt = now;
    const idle_ms = Math.max(heartbeat_ms, election_ms * IDLE_HEARTBEAT_FRACTION);
    this.#nextHeartbeatAt = now + Math.min(hasChanges ? heartbeat_ms : idle_ms, this.#intervalLimit_ms());
    this.#sampleRound(now);
    for (const peer of this.#peers.keys()) {
      const groups: Heartbeat['groups'] = [];
      for (const group of this.#groups.values()) {
        const row = group.heartbeatFor(peer, this.#round, now);
        if (row !== null) groups.push(row);
      }
      if (groups.length > 0)
        this.#messages.push({ to: peer, message: { kind: 'heartbeat', round: this.#round, groups } });
    }
  }

  /** Monotonic time at which `beat` is due. */
  get nextHeartbeatAt(): number {
    return this.#nextHeartbeatAt;
  }

  /** Monotonic time at which a group's `tick` is due. */
  get nextTickAt(): number {
    let earliest = Number.POSITIVE_INFINITY;
    for (const group of this.#groups.values()) earliest = Math.min(earliest, group.deadline());
    return earliest;
  }

  /** Calls `tick` of every group whose deadline has passed. */
  tick(now: number): void {
    for (const group of this.#groups.values()) if (now >= group.deadline()) group.tick(now);
  }

  /** Heartbeats and their answers since the last call. */
  takeMessages(): OutgoingMessage[] {
    return this.#messages.splice(0);
  }

  #onHeartbeat(from: NodeId, message: Heartbeat, now: number): void {
    // When more than half of the time to the next round has passed, send that round together with the answer: so nodes at rest wake at the same time, and less
    // often.
    if (now - this.#lastHeartbeatAt >= this.#nextHeartbeatAt - now) this.#nextHeartbeatAt = now;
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
    // The notes leave rounds out, and of the last one it is known exactly.
    const departedAt = round === this.#round ? this.#lastHeartbeatAt : sentAt;
    if (departedAt > Number.NEGATIVE_INFINITY) this.#roundTrips_ms.set(from, now - departedAt);
    const peerTerms = new Map(strays);
    for (const group of this.#groups.values())
      if (group.isLeader) group.onHeartbeatReply(from, round, sentAt, peerTerms.get(group.id) ?? null, now);
  }

  /** The longest interval between rounds that no peer takes for silence: some may have shorter election timeouts than this node. */
  #intervalLimit_ms(): number {
    const shortest = Math.min(...this.#peers.values());
    return shortest < this.#settings.election_ms ? shortest * IDLE_HEARTBEAT_FRACTION : Number.POSITIVE_INFINITY;
  }

  #sampleRound(now: number): void {
    const last = this.#roundSamples.at(-1);
    if (last !== undefined && now - last.sentAt < this.#settings.election_ms / SAMPLES_PER_TIMEOUT) return;
    this.#roundSamples.push({ round: this.#round, sentAt: now });
    if (this.#roundSamples.length > ROUND_SAMPLES_MAX) this.#roundSamples.shift();
  }

  // When a round was sent, or a little before. -Infinity for a round from before the notes: it proves no contact.
  #sendTimeOf(round: number): number {
    return this.#roundSamples.findLast((sample) => sample.round <= round)?.sentAt ?? Number.NEGATIVE_INFINITY;
  }
}
