/** Decides which nodes are members of the cluster, persists that knowledge, and admits links only to those nodes. */

import type { CloseReason, Connection } from '../../protocol/connection.js';
import { ConcordError } from '../../protocol/errors.js';
import { allGroupNames } from '../../protocol/groups.js';
import { LIMITS } from '../../protocol/limits.js';
import { type Message, type MessageOf, PROTOCOL_VERSION } from '../../protocol/messages.js';
import { ownValue } from '../../protocol/records.js';
import type { JoiningNode } from '../services/entry.js';
import { OlderCopyError } from '../storage/errors.js';
import type { Identity, SkippedEntry } from '../storage/identity.js';
import { isOlderCopy } from '../storage/starts.js';
import type { Environment } from '../world/world.js';
import { Bootstrap, isComplete, type MemberInfo, type PeerIntroduction } from './bootstrap.js';
import { MemberClocks } from './clocks.js';
import type { LinkFaultInjector } from './faulty-links.js';
import { featureValue, MemberFeatures } from './features.js';
import { ELECTION_MS_MIN, Gossip } from './gossip.js';
import type { LinkFailureHandlers } from './link-failures.js';
import { type PeerLinkHandlers, PeerLinks } from './peers.js';

export interface MembershipOptions {
  readonly id: string;
  /** The initial members: the configuration of every Raft group before its first entry. */
  readonly initialMembers: readonly string[];
  readonly shards: number;
  /** Addresses of members from the settings. They take precedence over those on the cluster map. */
  readonly members: ReadonlyMap<string, string>;
  /** The `join` setting: addresses at which the node also looks for members that it cannot reach. */
  readonly join?: readonly string[];
  readonly identity: Identity;
  readonly raft: { readonly election_ms: number };
  /** Only on a node that allows fault injection. */
  readonly faults?: { readonly peerHandlers: LinkFaultInjector };
}

/** Events for the node, about the other members and its own membership. */
export interface MembershipHandlers extends LinkFailureHandlers {
  /** Called once, when this node is or has become a member. It may promise nothing before the durable `identity` says so too. */
  onBootstrapped(): void;
  saveIdentity(identity: Identity, done: () => void): void;
  /** This node is not the member that it claims to be, and must stop. */
  stop(error: Error): void;
  onLinkUp(peer: string): void;
  onLinkDown(peer: string, reason: CloseReason): void;
  /** A member refuses this node, or is refused by it. Called again only when the reason changes. */
  onRejection(peer: string, error: ConcordError): void;
  /** The address of a member has changed. */
  onAddressChanged(): void;
  onPeerMessage(peer: string, message: Message): void;
  /** By the clocks of the members, the date may differ from what was known. */
  onClockJump(): void;
  onOutputQueued(connection: Connection): void;
  /** True when that node is a former member. */
  wasRemoved(id: string): boolean;
}

export class Membership {
  readonly peers: PeerLinks;
  readonly clocks: MemberClocks;
  readonly features: MemberFeatures;
  readonly gossip: Gossip;
  readonly #options: MembershipOptions;
  readonly #address: () => string;
  readonly #handlers: MembershipHandlers;
  /** By member, why it last refused this node or was refused. */
  readonly #lastRejections = new Map<string, string>();
  /** By member, the number of messages that it has sent, without pings and pongs. */
  readonly #messageCounts = new Map<string, number>();
  readonly #bootstrap: Bootstrap;
  readonly #faultInjector: LinkFaultInjector | null;
  #hasReportedBootstrap = false;

  /** `address` returns where this node is reached. */
  constructor(env: Environment, options: MembershipOptions, address: () => string, handlers: MembershipHandlers) {
    this.#options = options;
    this.#address = address;
    this.#handlers = handlers;
    this.#bootstrap = new Bootstrap(options.identity, options.initialMembers, options.shards);
    this.#faultInjector = options.faults?.peerHandlers ?? null;
    this.features = new MemberFeatures(() => this.identity, options.raft.election_ms);
    const peerHandlers: PeerLinkHandlers = {
      createHello: (peer) => this.#createHello(peer),
      acceptWelcome: (peer, welcome, connection) => this.#acceptWelcome(peer, welcome, connection),
      onLinkUp: (peer) => {
        this.#lastRejections.delete(peer);
        // What hello or welcome said may be outdated by now.
        this.#sendIntroduction(peer);
        this.gossip.onLinkUp(peer, this.identity.bootstrapped);
        handlers.onLinkUp(peer);
      },
      onLinkDown: (peer, reason) => {
        this.gossip.onLinkDown(peer);
        handlers.onLinkDown(peer, reason);
      },
      idleTimeoutOf: (peer) => this.gossip.idleTimeoutOf(peer),
      onAddressChanged: () => handlers.onAddressChanged(),
      onLinkFailureChanged: () => handlers.onLinkFailureChanged(),
      onUnreachable: (peer, failure) => handlers.onUnreachable(peer, failure),
      onRejectedByPeer: (peer, error) => this.#onRejectedByPeer(peer, error),
      onMessage: (peer, message) => this.receive(peer, message),
      onOutputQueued: (connection) => handlers.onOutputQueued(connection),
    };
    const { id: self, members: configured, join: seeds = [], raft } = options;
    const hedge_ms = Math.max(ELECTION_MS_MIN, raft.election_ms);
    this.peers = new PeerLinks(
      env,
      { self, configured, seeds, hedge_ms, faultInjector: this.#faultInjector },
      this.#recordedAddresses(),
      peerHandlers,
    );
    this.#faultInjector?.update(this.peers.ids());
    this.clocks = new MemberClocks(options.id, {
      now: () => env.scheduler.now(),
      wall: () => env.wall(),
      requestTime: (peer, sent) => this.peers.send(peer, { kind: 'clock_ask', sent }),
      onClockJump: () => handlers.onClockJump(),
    });
    this.gossip = new Gossip(env, this, raft.election_ms);
  }

  /** Begins to connect to the other members. */
  start(): void {
    if (this.#bootstrap.start().action === 'remember') this.#persistAndAnnounce();
    this.#reportIfBootstrapped();
    const recorded = ownValue(this.identity.addresses, this.#options.id) ?? '';
    this.peers.start(recorded === this.#address() ? '' : recorded);
  }

  /** What this node knows about itself and the others, as far as it is durable. */
  get identity(): Identity {
    return this.#bootstrap.durableIdentity;
  }

  /** All other members, as far as known now, durable or not. */
  peerIds(): string[] {
    return Object.keys(this.#bootstrap.identity.members);
  }

  /** All members, this node included. */
  allIds(): string[] {
    return [this.#options.id, ...this.peers.ids()].sort();
  }

  /** The first members as they were when the cluster was founded. Only for a node that was one of them. */
  initialMembers(): JoiningNode[] {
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
  updateMembers(others: ReadonlyMap<string, MemberInfo>, asOf: number, ownAddress?: string): boolean {
    if (this.#bootstrap.updateMembers(others, asOf, ownAddress).action !== 'remember') return false;
    // A member that may get promises has to be known after a crash too (raft/repair.ts).
    this.#persistIdentity(() => this.#updateLinks());
    return true;
  }

  /** Judges the hello of a node that claims to be a member: null when it is accepted. */
  admit(hello: MessageOf<'hello'>): ConcordError | null {
    const error = this.#admitPeer(hello) ?? this.#acceptFeatures(hello);
    if (error?.code === 'UNKNOWN_MEMBER') this.#discoverMember(hello);
    return error;
  }

  /** The number of messages that have come from a member, without pings and pongs. */
  messageCountFrom(peer: string): number {
    return this.#messageCounts.get(peer) ?? 0;
  }

  /** A message has come from a member, on any connection. */
  receive(peer: string, message: Message): void {
    if (message.kind === 'pong') return;
    this.#messageCounts.set(peer, this.messageCountFrom(peer) + 1);
    if (message.kind === 'introduction') {
      const error = this.#admitPeer({ ...message, id: peer });
      if (error !== null) this.peers.disconnect(peer, error);
      else this.#recordBootId(peer);
      return;
    }
    if (this.#faultInjector?.canReceiveFrom(peer) !== false && !this.gossip.receive(peer, message))
      this.#handlers.onPeerMessage(peer, message);
  }

  /** An error when an injected fault cuts this node off from the member, else null. */
  partitionError(peer: string): ConcordError | null {
    if (this.#faultInjector?.isCut(peer) !== true) return null;
    return new ConcordError(
      'UNREACHABLE',
      `an injected fault partitions ${this.#options.id} from ${peer}: run \`heal\` to end it`,
    );
  }

  /** The data of a group is no longer damaged. `done` is called when that is recorded. */
  markRepaired(group: string, done: () => void): void {
    this.#bootstrap.markRepaired(group);
    this.#persistIdentity(done);
  }

  /** Persists the list of skipped log entries, then calls `done`. */
  saveSkipped(skipped: readonly SkippedEntry[], done: () => void): void {
    this.#bootstrap.setSkippedEntries(skipped);
    this.#persistIdentity(done);
  }

  /**
   * Learns of a member that joined while this node was away. Such a member may lead `c` by now, and so may be the only one that can bring this node up to date.
   * It is believed when it names this very cluster and this node's incarnation, which only a member can have told it, and when its map is newer than this
   * node's: otherwise it would have been removed since. It is accepted at its next attempt.
   */
  #discoverMember({ id, cluster, bootstrapped, recorded, as_of, incarnation, address }: MessageOf<'hello'>): void {
    const { identity } = this.#bootstrap;
    const knowsThisNode =
      bootstrapped && identity.bootstrapped && cluster === identity.cluster && recorded === identity.incarnation;
    const others = Object.keys(identity.members);
    // A node that uses many invented names must not fill the identity.
    if (!knowsThisNode || as_of <= identity.asOf || others.includes(id) || others.length >= LIMITS.members_max - 1)
      return;
    this.#bootstrap.addMember(id, { incarnation, address });
    this.#persistIdentity(() => this.#updateLinks());
  }

  /**
   * Takes the features of a member, with the newest start of this node that it has met: if this node does not know that start, its data folder is an older
   * copy.
   */
  #acceptFeatures({ id, features }: Pick<MessageOf<'hello'>, 'id' | 'features'>): ConcordError | null {
    const { starts, repairing, shards, bootstrapped } = this.identity;
    const isResyncing = repairing.length > 0 && repairing.length >= allGroupNames(shards).length;
    if (isResyncing || !isOlderCopy(starts, featureValue(features, 'met'), this.features.has(id))) {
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
  #recordBootId(peer: string): void {
    if (this.#bootstrap.recordBootId(peer, this.features.get(peer, 'start'))) this.#persistIdentity(() => {});
  }

  /** The other members and their addresses on the cluster map, or ''. */
  #recordedAddresses(): Map<string, string> {
    const { members, addresses } = this.identity;
    const ids = isComplete(this.identity) ? Object.keys(members) : [...this.#options.members.keys()];
    return new Map(ids.map((id) => [id, ownValue(addresses, id) ?? '']));
  }

  /** Keeps links to the known members, and to no other nodes. */
  #updateLinks(): void {
    const addresses = this.#recordedAddresses();
    this.#faultInjector?.update([...addresses.keys()]);
    this.peers.update(addresses, this.identity.asOf);
  }

  #createHello(peer: string): MessageOf<'hello'> {
    return {
      kind: 'hello',
      protocol: PROTOCOL_VERSION,
      cluster: this.identity.cluster,
      role: 'peer',
      id: this.#options.id,
      incarnation: this.identity.incarnation,
      bootstrapped: this.identity.bootstrapped,
      address: this.#address(),
      features: this.features.featuresFor(peer),
      auth: Buffer.alloc(0),
      recorded: ownValue(this.identity.members, peer) ?? '',
      as_of: this.identity.asOf,
      to: peer,
    };
  }

  #acceptWelcome(peer: string, welcome: MessageOf<'welcome'>, connection: Connection): boolean {
    const error =
      welcome.id === peer
        ? (this.#admitPeer(welcome) ?? this.#acceptFeatures(welcome))
        : new ConcordError('WRONG_NODE', `expected node ${peer} at this address, but found ${welcome.id}`);
    if (error === null) {
      this.#recordBootId(peer);
      return true;
    }
    this.#reportRejection(peer, error);
    connection.refuse(error.code, error.message, error.details);
    return false;
  }

  #admitPeer(introduction: PeerIntroduction): ConcordError | null {
    const { id } = introduction;
    const fault = this.partitionError(id);
    if (fault !== null) return fault;
    const { members, asOf } = this.#bootstrap.identity;
    const details = { as_of: asOf };
    // A node of another cluster can dial an address that this node has taken over. REMOVED would make it stop for good.
    const isForeign = isComplete(introduction) && introduction.cluster !== this.#bootstrap.identity.cluster;
    if (!isForeign && ownValue(members, id) === undefined && this.#handlers.wasRemoved(id))
      return new ConcordError('REMOVED', `${id} was removed from the cluster`, { details });
    const admission = this.#bootstrap.admitPeer(introduction);
    switch (admission.action) {
      case 'welcome':
        return null;
      case 'remember':
        this.#persistAndAnnounce();
        return null;
      case 'refuse':
        return new ConcordError(admission.error.code, admission.error.message, { details });
      case 'stop':
        this.#handlers.stop(admission.error);
        return new ConcordError('STOPPING', `${this.#options.id} has lost its data and is stopping`);
    }
  }

  // A member remembers another incarnation of this node. A bootstrapped node has its data, whatever others think. And a member that was away, or is reading its
  // log anew, may not have reached the entry yet that made this node a member.
  #onRejectedByPeer(peer: string, error: ConcordError): void {
    this.#reportRejection(peer, error);
    const isNotMember = error.code === 'REMOVED' || (!this.identity.bootstrapped && error.code === 'UNKNOWN_MEMBER');
    const { as_of = 0 } = error.details;
    if (isNotMember && Number(as_of) >= this.identity.asOf) this.#handlers.stop(error);
  }

  // The next attempt follows soon, and will most likely end in the same way.
  #reportRejection(peer: string, error: ConcordError): void {
    if (this.#lastRejections.get(peer) === error.message) return;
    this.#lastRejections.set(peer, error.message);
    this.#handlers.onRejection(peer, error);
  }

  // What this node knows has to be durable before others are told, and before this node makes promises that depend on it.
  #persistAndAnnounce(): void {
    this.#persistIdentity(() => {
      for (const peer of this.peers.ids()) this.#sendIntroduction(peer);
      this.#reportIfBootstrapped();
    });
    this.#reportIfBootstrapped();
  }

  #persistIdentity(done: () => void): void {
    const { identity } = this.#bootstrap;
    this.#handlers.saveIdentity(identity, () => {
      this.#bootstrap.markDurable(identity);
      done();
    });
  }

  // Nodes that met this one earlier wait until it is complete, or a member.
  #sendIntroduction(peer: string): void {
    const { cluster, incarnation, bootstrapped, members } = this.identity;
    if (!isComplete(this.identity)) return;
    // An introduction is sent only once on each connection. If the member cannot hear it, close the connection: there will be a new one when the fault is over.
    const fault = this.partitionError(peer);
    if (fault !== null) this.peers.disconnect(peer, fault);
    else
      this.peers.send(peer, {
        kind: 'introduction',
        cluster,
        incarnation,
        bootstrapped,
        recorded: ownValue(members, peer) ?? '',
      });
  }

  #reportIfBootstrapped(): void {
    const isMember = isComplete(this.identity) && this.#bootstrap.identity.bootstrapped;
    if (!isMember || this.#hasReportedBootstrap) return;
    this.#hasReportedBootstrap = true;
    this.#handlers.onBootstrapped();
  }
}
