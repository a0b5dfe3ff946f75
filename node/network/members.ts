/** Decides which nodes are members of the cluster, persists that knowledge, and admits links only to those nodes. */

import type { CloseReason, Connection } from '../../protocol/connection.js';
import { ConcordError } from '../../protocol/errors.js';
import { allGroupNames } from '../../protocol/groups.js';
import { LIMITS } from '../../protocol/limits.js';
import { type Message, type MessageOf, PROTOCOL_VERSION } from '../../protocol/messages.js';
import { ownValue } from '../../protocol/records.js';
import type { Newcomer } from '../services/entry.js';
import { OlderCopyError } from '../storage/errors.js';
import type { Identity, SkippedEntry } from '../storage/identity.js';
import { isOlderCopy } from '../storage/starts.js';
import type { World } from '../world/world.js';
import { Bootstrap, type Introduction, isComplete, type MemberFacts } from './bootstrap.js';
import { Clocks } from './clocks.js';
import type { FaultyLinks } from './faulty-links.js';
import { featureOf, MemberFeatures } from './features.js';
import { ELECTION_MS_MIN, Gossip } from './gossip.js';
import type { LinkFailureHandlers } from './link-failures.js';
import { type PeerHandlers, Peers } from './peers.js';

export interface MembersOptions {
  readonly id: string;
  /** The initial members: the configuration of every Raft group before its first entry. */
  readonly firstMembers: readonly string[];
  readonly shards: number;
  /** Addresses of members from the settings. They take precedence over those on the cluster map. */
  readonly members: ReadonlyMap<string, string>;
  /** The `join` setting: addresses at which the node also looks for members that it cannot reach. */
  readonly join?: readonly string[];
  readonly identity: Identity;
  readonly raft: { readonly election_ms: number };
  /** Only on a node that allows fault injection. */
  readonly faults?: { readonly links: FaultyLinks };
}

/** Events for the node, about the other members and its own membership. */
export interface MembersHandlers extends LinkFailureHandlers {
  /** Called once, when this node is or has become a member. It may promise nothing before the durable `identity` says so too. */
  bootstrapped(): void;
  remember(identity: Identity, done: () => void): void;
  /** This node is not the member that it claims to be, and must stop. */
  stop(error: Error): void;
  up(peer: string): void;
  down(peer: string, reason: CloseReason): void;
  /** A member refuses this node, or is refused by it. Called again only when the reason changes. */
  refused(peer: string, error: ConcordError): void;
  /** The address of a member has changed. */
  moved(): void;
  peerMessage(peer: string, message: Message): void;
  /** By the clocks of the members, the date may differ from what was known. */
  clocksMoved(): void;
  dirty(connection: Connection): void;
  /** True when that node is a former member. */
  wasRemoved(id: string): boolean;
}

export class Members {
  readonly peers: Peers;
  readonly clocks: Clocks;
  readonly features: MemberFeatures;
  readonly gossip: Gossip;
  readonly #options: MembersOptions;
  readonly #address: () => string;
  readonly #handlers: MembersHandlers;
  /** By member, why it last refused this node or was refused. */
  readonly #refusals = new Map<string, string>();
  /** By member, the number of messages that it has sent, without pings and pongs. */
  readonly #received = new Map<string, number>();
  readonly #bootstrap: Bootstrap;
  readonly #faulty: FaultyLinks | null;
  #bootstrapped = false;

  /** `address` returns where this node is reached. */
  constructor(world: World, options: MembersOptions, address: () => string, handlers: MembersHandlers) {
    this.#options = options;
    this.#address = address;
    this.#handlers = handlers;
    this.#bootstrap = new Bootstrap(options.identity, options.firstMembers, options.shards);
    this.#faulty = options.faults?.links ?? null;
    this.features = new MemberFeatures(() => this.identity, options.raft.election_ms);
    const links: PeerHandlers = {
      hello: (peer) => this.#hello(peer),
      welcomed: (peer, welcome, connection) => this.#welcomed(peer, welcome, connection),
      up: (peer) => {
        this.#refusals.delete(peer);
        // What hello or welcome said may be outdated by now.
        this.#introduce(peer);
        this.gossip.up(peer, this.identity.bootstrapped);
        handlers.up(peer);
      },
      down: (peer, reason) => {
        this.gossip.down(peer);
        handlers.down(peer, reason);
      },
      silenceLimit: (peer) => this.gossip.idleTimeoutOf(peer),
      moved: () => handlers.moved(),
      linkFailureChanged: () => handlers.linkFailureChanged(),
      unreachable: (peer, failure) => handlers.unreachable(peer, failure),
      turnedAway: (peer, error) => this.#turnedAway(peer, error),
      message: (peer, message) => this.receive(peer, message),
      dirty: (connection) => handlers.dirty(connection),
    };
    const { id: self, members: configured, join: seeds = [], raft } = options;
    const hedge_ms = Math.max(ELECTION_MS_MIN, raft.election_ms);
    this.peers = new Peers(world, { self, configured, seeds, hedge_ms, faulty: this.#faulty }, this.#places(), links);
    this.#faulty?.update(this.peers.ids());
    this.clocks = new Clocks(options.id, {
      now: () => world.scheduler.now(),
      wall: () => world.wall(),
      ask: (peer, sent) => this.peers.send(peer, { kind: 'clock_ask', sent }),
      moved: () => handlers.clocksMoved(),
    });
    this.gossip = new Gossip(world, this, raft.election_ms);
  }

  /** Begins to connect to the other members. */
  begin(): void {
    if (this.#bootstrap.begin().verdict === 'remember') this.#keep();
    this.#join();
    const recorded = ownValue(this.identity.addresses, this.#options.id) ?? '';
    this.peers.start(recorded === this.#address() ? '' : recorded);
  }

  /** What this node knows about itself and the others, as far as it is durable. */
  get identity(): Identity {
    return this.#bootstrap.kept;
  }

  /** All other members, as far as known now, durable or not. */
  others(): string[] {
    return Object.keys(this.#bootstrap.identity.members);
  }

  /** All members, this node included. */
  all(): string[] {
    return [this.#options.id, ...this.peers.ids()].sort();
  }

  /** The first members as they were when the cluster was founded. Only for a node that was one of them. */
  firstMembers(): Newcomer[] {
    const { node, incarnation, firstMembers, members } = this.identity;
    return firstMembers.map((id) => [
      id,
      this.addressOf(id),
      id === node ? incarnation : (ownValue(members, id) ?? ''),
    ]);
  }

  /** The address of a member; '' for a node that is none. */
  addressOf(id: string): string {
    return id === this.#options.id ? this.#address() : this.peers.addressOf(id);
  }

  /**
   * Takes over the other members from the cluster's map, as of an index of `c`. From now on there are links to these and to no other nodes. False when nothing
   * has changed. `own`: the address of this node on the map.
   */
  learn(others: ReadonlyMap<string, MemberFacts>, asOf: number, own?: string): boolean {
    if (this.#bootstrap.learn(others, asOf, own).verdict !== 'remember') return false;
    // A member that may get promises has to be known after a crash too (raft/repair.ts).
    this.#remember(() => this.#link());
    return true;
  }

  /** Judges the hello of a node that claims to be a member: null when it is accepted. */
  admit(hello: MessageOf<'hello'>): ConcordError | null {
    const error = this.#meet(hello) ?? this.#hear(hello);
    if (error?.code === 'UNKNOWN_MEMBER') this.#hearOf(hello);
    return error;
  }

  /** The number of messages that have come from a member, without pings and pongs. */
  receivedFrom(peer: string): number {
    return this.#received.get(peer) ?? 0;
  }

  /** A message has come from a member, on any connection. */
  receive(peer: string, message: Message): void {
    if (message.kind === 'pong') return;
    this.#received.set(peer, this.receivedFrom(peer) + 1);
    if (message.kind === 'introduction') {
      const error = this.#meet({ ...message, id: peer });
      if (error !== null) this.peers.cut(peer, error);
      else this.#keepStart(peer);
      return;
    }
    if (this.#faulty?.hears(peer) !== false && !this.gossip.receive(peer, message))
      this.#handlers.peerMessage(peer, message);
  }

  /** An error when an injected fault cuts this node off from the member, else null. */
  cutOff(peer: string): ConcordError | null {
    if (this.#faulty?.isCut(peer) !== true) return null;
    return new ConcordError(
      'UNREACHABLE',
      `an injected fault partitions ${this.#options.id} from ${peer}: run \`heal\` to end it`,
    );
  }

  /** The data of a group is no longer damaged. `done` is called when that is recorded. */
  repaired(group: string, done: () => void): void {
    this.#bootstrap.repaired(group);
    this.#remember(done);
  }

  /** Persists the list of skipped log entries, then calls `done`. */
  saveSkipped(skipped: readonly SkippedEntry[], done: () => void): void {
    this.#bootstrap.skip(skipped);
    this.#remember(done);
  }

  /**
   * Learns of a member that joined while this node was away. Such a member may lead `c` by now, and so may be the only one that can bring this node up to date.
   * It is believed when it names this very cluster and this node's incarnation, which only a member can have told it, and when its map is newer than this
   * node's: otherwise it would have been removed since. It is accepted at its next attempt.
   */
  #hearOf({ id, cluster, bootstrapped, recorded, as_of, incarnation, address }: MessageOf<'hello'>): void {
    const { identity } = this.#bootstrap;
    const isToldOfUs =
      bootstrapped && identity.bootstrapped && cluster === identity.cluster && recorded === identity.incarnation;
    const others = Object.keys(identity.members);
    // A node that uses many invented names must not fill the identity.
    if (!isToldOfUs || as_of <= identity.asOf || others.includes(id) || others.length >= LIMITS.members_max - 1) return;
    this.#bootstrap.hearOf(id, { incarnation, address });
    this.#remember(() => this.#link());
  }

  /**
   * Takes the features of a member, with the newest start of this node that it has met: if this node does not know that start, its data folder is an older
   * copy.
   */
  #hear({ id, features }: Pick<MessageOf<'hello'>, 'id' | 'features'>): ConcordError | null {
    const { starts, repairing, shards, bootstrapped } = this.identity;
    const refills = repairing.length > 0 && repairing.length >= allGroupNames(shards).length;
    if (refills || !isOlderCopy(starts, featureOf(features, 'met'), this.features.has(id))) {
      this.features.record(id, features);
      return null;
    }
    const self = this.#options.id;
    const error = bootstrapped
      ? new OlderCopyError(`${id} has seen a more recent start of ${self} than the data directory records`)
      : new ConcordError(
          'START_FAILED',
          `the data directory of ${self} is a copy from before the node became a member: delete it`,
        );
    this.#handlers.stop(error);
    return new ConcordError(
      'STOPPING',
      `${self} was started on an outdated copy of its data directory and is restarting to resync`,
    );
  }

  // Note the start of a member only after the member has learned which start this node met before: that may be what shows the member that its data folder is an
  // older copy.
  #keepStart(peer: string): void {
    if (this.#bootstrap.metStart(peer, this.features.get(peer, 'start'))) this.#remember(() => {});
  }

  /** The other members and their addresses on the cluster map, or ''. */
  #places(): Map<string, string> {
    const { members, addresses } = this.identity;
    const ids = isComplete(this.identity) ? Object.keys(members) : [...this.#options.members.keys()];
    return new Map(ids.map((id) => [id, ownValue(addresses, id) ?? '']));
  }

  /** Keeps links to the known members, and to no other nodes. */
  #link(): void {
    const places = this.#places();
    this.#faulty?.update([...places.keys()]);
    this.peers.update(places, this.identity.asOf);
  }

  #hello(peer: string): MessageOf<'hello'> {
    return {
      kind: 'hello',
      protocol: PROTOCOL_VERSION,
      cluster: this.identity.cluster,
      role: 'peer',
      id: this.#options.id,
      incarnation: this.identity.incarnation,
      bootstrapped: this.identity.bootstrapped,
      address: this.#address(),
      features: this.features.toSend(peer),
      auth: Buffer.alloc(0),
      recorded: ownValue(this.identity.members, peer) ?? '',
      as_of: this.identity.asOf,
      to: peer,
    };
  }

  #welcomed(peer: string, welcome: MessageOf<'welcome'>, connection: Connection): boolean {
    const error =
      welcome.id === peer
        ? (this.#meet(welcome) ?? this.#hear(welcome))
        : new ConcordError('WRONG_NODE', `expected node ${peer} at this address, but found ${welcome.id}`);
    if (error === null) {
      this.#keepStart(peer);
      return true;
    }
    this.#tell(peer, error);
    connection.refuse(error.code, error.message, error.details);
    return false;
  }

  #meet(introduction: Introduction): ConcordError | null {
    const { id } = introduction;
    const fault = this.cutOff(id);
    if (fault !== null) return fault;
    const { members, asOf } = this.#bootstrap.identity;
    const details = { as_of: asOf };
    // A node of another cluster can dial an address that this node has taken over. REMOVED would make it stop for good.
    const isForeign = isComplete(introduction) && introduction.cluster !== this.#bootstrap.identity.cluster;
    if (!isForeign && ownValue(members, id) === undefined && this.#handlers.wasRemoved(id))
      return new ConcordError('REMOVED', `${id} was removed from the cluster`, { details });
    const meeting = this.#bootstrap.meet(introduction);
    switch (meeting.verdict) {
      case 'welcome':
        return null;
      case 'remember':
        this.#keep();
        return null;
      case 'refuse':
        return new ConcordError(meeting.error.code, meeting.error.message, { details });
      case 'stop':
        this.#handlers.stop(meeting.error);
        return new ConcordError('STOPPING', `${this.#options.id} has lost its data and is stopping`);
    }
  }

  // A member remembers another incarnation of this node. A bootstrapped node has its data, whatever others think. And a member that was away, or is reading its
  // log anew, may not have reached the entry yet that made this node a member.
  #turnedAway(peer: string, error: ConcordError): void {
    this.#tell(peer, error);
    const isStranger = error.code === 'REMOVED' || (!this.identity.bootstrapped && error.code === 'UNKNOWN_MEMBER');
    const { as_of = 0 } = error.details;
    if (isStranger && Number(as_of) >= this.identity.asOf) this.#handlers.stop(error);
  }

  // The next attempt follows soon, and will most likely end in the same way.
  #tell(peer: string, error: ConcordError): void {
    if (this.#refusals.get(peer) === error.message) return;
    this.#refusals.set(peer, error.message);
    this.#handlers.refused(peer, error);
  }

  // What this node knows has to be durable before others are told, and before this node makes promises that depend on it.
  #keep(): void {
    this.#remember(() => {
      for (const peer of this.peers.ids()) this.#introduce(peer);
      this.#join();
    });
    this.#join();
  }

  #remember(done: () => void): void {
    const { identity } = this.#bootstrap;
    this.#handlers.remember(identity, () => {
      this.#bootstrap.keep(identity);
      done();
    });
  }

  // Nodes that met this one earlier wait until it is complete, or a member.
  #introduce(peer: string): void {
    const { cluster, incarnation, bootstrapped, members } = this.identity;
    if (!isComplete(this.identity)) return;
    // An introduction is sent only once on each connection. If the member cannot hear it, close the connection: there will be a new one when the fault is over.
    const fault = this.cutOff(peer);
    if (fault !== null) this.peers.cut(peer, fault);
    else
      this.peers.send(peer, {
        kind: 'introduction',
        cluster,
        incarnation,
        bootstrapped,
        recorded: ownValue(members, peer) ?? '',
      });
  }

  #join(): void {
    const isMember = isComplete(this.identity) && this.#bootstrap.identity.bootstrapped;
    if (!isMember || this.#bootstrapped) return;
    this.#bootstrapped = true;
    this.#handlers.bootstrapped();
  }
}
