/**
 * Heartbeats for all groups of a node: in each numbered round, every peer gets one heartbeat for all groups that this node leads. The answer names the groups
 * in which the peer does not follow, so that quorum checks and reads count a peer only where it follows (coalesced heartbeats).
 */
import type { RaftGroup } from './group.js';
import type { GroupId, Heartbeat, HeartbeatReply, NodeId, Outgoing, PeerMessage, RaftSettings } from './types.js';

/** The times of rounds are noted this often in an election timeout, and kept for two timeouts, however many rounds there are. */
const NOTES_PER_TIMEOUT = 64;
const NOTES_MAX = 2 * NOTES_PER_TIMEOUT;
/**
 * The interval between rounds while nothing new is committed, as a share of an election timeout, unless `heartbeat_ms` is longer: long enough to cost little,
 * and short enough for a transfer target to be known (leadership.ts).
 */
const REST_SHARE = 1 / 4;

interface Note {
  readonly round: number;
  readonly at: number;
}

export class MultiRaft {
  readonly #self: NodeId;
  readonly #settings: RaftSettings;
  readonly #groups = new Map<GroupId, RaftGroup>();
  /** Peers whose link is up, and the election timeout of each, ms. */
  readonly #peers = new Map<NodeId, number>();
  #round = 0;
  /** When the last round was sent, and when the next one is due, monotonic ms. */
  #beatenAt = Number.NEGATIVE_INFINITY;
  #beatAt = Number.POSITIVE_INFINITY;
  /** The groups that this node leads, and the commit index of each when it was last looked at. */
  readonly #led = new Map<RaftGroup, number>();
  /** The groups that may have entries on their way. */
  readonly #sending = new Set<RaftGroup>();
  /** True when a commit index has risen, or a leadership has changed, since the last round. */
  #isNews = false;
  /** When some of the rounds were sent, oldest first. */
  readonly #notes: Note[] = [];
  readonly #messages: Outgoing[] = [];
  /** The member that answered a round last; '' before the first answer. */
  heard: NodeId = '';
  /** How long the last round took to each member and back, ms. */
  readonly #trips = new Map<NodeId, number>();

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
  underWay(peer: NodeId, asking?: RaftGroup): number {
    let bytes = 0;
    for (const group of this.#sending) {
      if (group.isSending) bytes += group.bytesTo(peer);
      else this.#sending.delete(group);
    }
    if (asking !== undefined) this.#sending.add(asking);
    return bytes;
  }

  /** How long a message to a peer and its answer take together, ms, by the last heartbeat; 0 while nobody knows. */
  trip(peer: NodeId): number {
    return this.#trips.get(peer) ?? 0;
  }

  /** `election_ms`: the election timeout of the peer, if it has told that. */
  connected(peer: NodeId, now: number, election_ms = Number.POSITIVE_INFINITY): void {
    this.#peers.set(peer, election_ms);
    for (const group of this.#groups.values()) group.connected(peer, now);
  }

  disconnected(peer: NodeId, now: number): void {
    this.#peers.delete(peer);
    for (const group of this.#groups.values()) group.disconnected(peer, now);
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
  beat(now: number, some: Iterable<RaftGroup> = this.#groups.values()): void {
    const { heartbeat_ms, election_ms } = this.#settings;
    let isWanted = this.#beatAt === Number.POSITIVE_INFINITY;
    for (const group of some) {
      const known = this.#led.get(group) ?? 0;
      const { leads, commit } = group;
      if (known !== (leads ? commit : 0)) this.#isNews = true;
      if (leads) this.#led.set(group, commit);
      else this.#led.delete(group);
      isWanted ||= leads && group.wantsRound(this.nextRound);
    }
    if (this.#led.size === 0) {
      this.#beatAt = Number.POSITIVE_INFINITY;
      return;
    }
    const isNews = this.#isNews;
    if (isNews) this.#beatAt = Math.min(this.#beatAt, this.#beatenAt + heartbeat_ms);
    if (!isWanted && now < this.#beatAt) return;
    this.#round++;
    this.#isNews = false;
    this.#beatenAt = now;
    const rest_ms = Math.max(heartbeat_ms, election_ms * REST_SHARE);
    this.#beatAt = now + Math.min(isNews ? heartbeat_ms : rest_ms, this.#patience_ms());
    this.#note(now);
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
  get beatAt(): number {
    return this.#beatAt;
  }

  /** Monotonic time at which a group's `tick` is due. */
  get tickAt(): number {
    let earliest = Number.POSITIVE_INFINITY;
    for (const group of this.#groups.values()) earliest = Math.min(earliest, group.deadline());
    return earliest;
  }

  /** Calls `tick` of every group whose deadline has passed. */
  tick(now: number): void {
    for (const group of this.#groups.values()) if (now >= group.deadline()) group.tick(now);
  }

  /** Heartbeats and their answers since the last call. */
  take(): Outgoing[] {
    return this.#messages.splice(0);
  }

  #onHeartbeat(from: NodeId, message: Heartbeat, now: number): void {
    // When more than half of the time to the next round has passed, send that round together with the answer: so nodes at rest wake at the same time, and less
    // often.
    if (now - this.#beatenAt >= this.#beatAt - now) this.#beatAt = now;
    const strays: [GroupId, number][] = [];
    for (const [id, term, commit, time] of message.groups) {
      const group = this.#groups.get(id);
      const stray = group === undefined ? 0 : group.heartbeat(from, term, commit, time, now);
      if (stray !== null) strays.push([id, stray]);
    }
    this.#messages.push({ to: from, message: { kind: 'heartbeat_reply', round: message.round, strays } });
  }

  #onHeartbeatReply(from: NodeId, { round, strays }: HeartbeatReply, now: number): void {
    if (round > this.#round) return;
    const sentAt = this.#sentAt(round);
    this.heard = from;
    // The notes leave rounds out, and of the last one it is known exactly.
    const left = round === this.#round ? this.#beatenAt : sentAt;
    if (left > Number.NEGATIVE_INFINITY) this.#trips.set(from, now - left);
    const terms = new Map(strays);
    for (const group of this.#groups.values())
      if (group.leads) group.heartbeatReply(from, round, sentAt, terms.get(group.id) ?? null, now);
  }

  /** The longest interval between rounds that no peer takes for silence: some may have shorter election timeouts than this node. */
  #patience_ms(): number {
    const shortest = Math.min(...this.#peers.values());
    return shortest < this.#settings.election_ms ? shortest * REST_SHARE : Number.POSITIVE_INFINITY;
  }

  #note(now: number): void {
    const last = this.#notes.at(-1);
    if (last !== undefined && now - last.at < this.#settings.election_ms / NOTES_PER_TIMEOUT) return;
    this.#notes.push({ round: this.#round, at: now });
    if (this.#notes.length > NOTES_MAX) this.#notes.shift();
  }

  // When a round was sent, or a little before. -Infinity for a round from before the notes: it proves no contact.
  #sentAt(round: number): number {
    return this.#notes.findLast((note) => note.round <= round)?.at ?? Number.NEGATIVE_INFINITY;
  }
}
