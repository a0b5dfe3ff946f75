/** Tracks and persists which nodes are members of the cluster, and accepts peer links only from those nodes. */

import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import type { VoterSets } from '../../protocol/schema/failure-tolerance.js';
import { allGroupNames } from '../../protocol/schema/routing.js';
import { FILE_CLIENT_PREFIX } from '../../protocol/schema/services/files.js';
import { ownValue } from '../../protocol/util/records.js';
import type { CloseReason, Connection } from '../../protocol/wire/connection.js';
import { type MessageOf, PROTOCOL_VERSION, type WireMessage } from '../../protocol/wire/messages.js';
import { OLDEST_PEER_ENTRY_VERSION, OLDEST_PEER_RELEASE } from '../../protocol/wire/version-floor.js';
import type { JoiningNode } from '../engine/log-entries.js';
import type { Environment } from '../environment/environment.js';
import { isOlderCopy } from '../storage/boot-ids.js';
import { OlderCopyError } from '../storage/errors.js';
import type { Identity, SkippedEntry } from '../storage/identity.js';
import {
  Bootstrap,
  hasMembersDigest,
  type MemberInfo,
  type PeerIntroduction,
  ShardCountConflict,
} from './bootstrap.js';
import { DirectAddresses } from './direct-addresses.js';
import { announcedVersion, featureValue, MemberFeatures } from './features.js';
import { ELECTION_MS_MIN, Gossip } from './gossip.js';
import type { LinkFailureHandlers } from './link-failures.js';
import type { LinkFaultInjector } from './link-fault-injector.js';
import { MemberClocks } from './member-clocks.js';
import { type PeerLinkHandlers, PeerLinks } from './peer-links.js';
import { PeerPathMonitor } from './peer-path-monitor.js';

/** A member that announces an older entry version would close the connection at `cut_clients`. */
const CUT_CLIENTS_ENTRY_VERSION = 11;

export interface MembershipOptions {
  readonly id: string;
  /** The initial members: the configuration of every Raft group before its first entry. */
  readonly initialMembers: readonly string[];
  readonly shards: number;
  /** Member addresses from the settings. They take precedence over the addresses on the cluster map. */
  readonly members: ReadonlyMap<string, string>;
  /** The `join` setting: additional addresses to try for members that the node cannot reach. */
  readonly join?: readonly string[];
  readonly identity: Identity;
  readonly raft: { readonly election_ms: number };
  readonly faults?: { readonly links: LinkFaultInjector };
}

export interface MembershipHandlers extends LinkFailureHandlers {
  /** Called once this node is a member. It must not vote or ack entries until the durable `identity` records that. */
  onBootstrapped(): void;
  saveIdentity(identity: Identity, done: () => void): void;
  /** Called if this node's data does not match the cluster's record of it. The node must stop. */
  stop(error: Error): void;
  onLinkUp(peer: string): void;
  onLinkDown(peer: string, reason: CloseReason): void;
  /** Called when a member rejects this node or is rejected by it. Called again only if the reason changes. */
  onRejection(peer: string, error: ConcordError): void;
  onAddressChanged(): void;
  onPeerMessage(peer: string, message: WireMessage): void;
  /** Called when the wall-clock time that the members agree on may have jumped or drifted. */
  onClockJump(): void;
  onOutputQueued(connection: Connection): void;
  wasRemoved(id: string): boolean;
  /** Returns the current and outgoing voters of each Raft group of which this node has a replica. */
  listVoterSets(): VoterSets;
}

export class Membership {
  readonly peers: PeerLinks;
  readonly paths: PeerPathMonitor;
  readonly clocks: MemberClocks;
  readonly features: MemberFeatures;
  readonly gossip: Gossip;
  readonly directAddresses: DirectAddresses;
  readonly #options: MembershipOptions;
  readonly #address: () => string;
  readonly #handlers: MembershipHandlers;
  readonly #lastRejectionByPeer = new Map<string, string>();
  readonly #messageCountByPeer = new Map<string, number>();
  readonly #bootstrap: Bootstrap;
  readonly #faultInjector: LinkFaultInjector | null;
  #hasReportedBootstrap = false;

  /** `address` returns this node's advertised address. */
  constructor(env: Environment, options: MembershipOptions, address: () => string, handlers: MembershipHandlers) {
    this.#options = options;
    this.#address = address;
    this.#handlers = handlers;
    this.#bootstrap = new Bootstrap(options.identity, options.initialMembers, options.shards);
    this.#faultInjector = options.faults?.links ?? null;
    this.features = new MemberFeatures(() => this.identity, options.raft.election_ms);
    const peerHandlers: PeerLinkHandlers = {
      createHello: (peer) => this.#createHello(peer),
      acceptWelcome: (peer, welcome, connection) => this.#acceptWelcome(peer, welcome, connection),
      onLinkUp: (peer) => {
        this.#lastRejectionByPeer.delete(peer);
        // The state that was sent in `hello` or `welcome` may be stale by now.
        this.#sendIntroduction(peer);
        this.#sendCutClients(peer);
        this.gossip.onLinkUp(peer, this.identity.bootstrapped);
        this.directAddresses.onLinkUp(peer);
        this.paths.onLinkUp(peer, this.features.get(peer, 'start'));
        handlers.onLinkUp(peer);
      },
      onLinkDown: (peer, reason) => {
        this.peers.roundTrips.onLinkDown(peer, env.scheduler.now());
        this.paths.onLinkDown(peer);
        this.gossip.onLinkDown(peer);
        this.directAddresses.onLinkDown(peer);
        handlers.onLinkDown(peer, reason);
      },
      idleTimeoutOf: (peer) => this.gossip.idleTimeoutOf(peer),
      findRefusal: (peer) => this.paths.findRefusal(peer),
      explainTimeout: (peer) => this.paths.explainTimeout(peer),
      onAddressChanged: () => handlers.onAddressChanged(),
      onLinkFailureChanged: () => handlers.onLinkFailureChanged(),
      onUnreachable: (peer, failure) => handlers.onUnreachable(peer, failure),
      onRejectedByPeer: (peer, error) => this.#onRejectedByPeer(peer, error),
      onMessage: (peer, message) => this.receive(peer, message),
      onOutputQueued: (connection) => handlers.onOutputQueued(connection),
    };
    const { id: self, members: configured, join: seeds = [], raft } = options;
    const hedge_ms = Math.max(ELECTION_MS_MIN, raft.election_ms);
    const direct = new Map(Object.entries(options.identity.direct ?? {}));
    this.peers = new PeerLinks(
      env,
      { self, configured, seeds, direct, hedge_ms },
      this.#recordedAddresses(),
      peerHandlers,
    );
    this.paths = new PeerPathMonitor(env, {
      peers: this.peers,
      // Members of all releases reserve connections for this client ID.
      createHello: (peer) => ({ ...this.#createHello(peer), role: 'client', id: FILE_CLIENT_PREFIX + self, to: '' }),
      idleTimeoutOf: peerHandlers.idleTimeoutOf,
      listVoterSets: () => handlers.listVoterSets(),
      reportStall: (peer) => this.gossip.reportStalledPath(peer),
    });
    this.#faultInjector?.update(this.peers.ids());
    if (this.#faultInjector !== null) this.#faultInjector.memberAt = (address) => this.peers.memberAt(address);
    this.clocks = new MemberClocks(options.id, {
      now: () => env.scheduler.now(),
      wall: () => env.wall(),
      requestTime: (peer, sent) => this.peers.send(peer, { kind: 'clock_ask', sent }),
      onClockJump: () => handlers.onClockJump(),
    });
    this.gossip = new Gossip(env, this, raft.election_ms);
    this.directAddresses = new DirectAddresses(env.scheduler, this.peers, (addresses) => {
      if (this.#bootstrap.recordDirectAddresses(addresses)) this.#persistIdentity(() => {});
    });
  }

  /** `listening` is the address to which this node's listener is bound. */
  start(listening: string): void {
    this.directAddresses.start(this.#address(), listening);
    if (this.#bootstrap.start().action === 'remember') this.#persistAndAnnounce();
    this.#reportIfBootstrapped();
    const recorded = ownValue(this.identity.addresses, this.#options.id) ?? '';
    this.peers.start(this.#address(), recorded === this.#address() ? '' : recorded);
  }

  /** The last persisted identity of this node, which includes its list of members. */
  get identity(): Identity {
    return this.#bootstrap.durableIdentity;
  }

  /** Returns the IDs of all other members, including those that are not persisted yet. */
  peerIds(): string[] {
    return Object.keys(this.#bootstrap.identity.members);
  }

  allIds(): string[] {
    return [this.#options.id, ...this.peers.ids()].sort();
  }

  /** Returns the members that bootstrapped the cluster. Valid only on a node that was one of them. */
  initialMembers(): JoiningNode[] {
    const { node, incarnation, firstMembers, members } = this.identity;
    return firstMembers.map((id) => [
      id,
      this.addressOf(id),
      id === node ? incarnation : (ownValue(members, id) ?? ''),
    ]);
  }

  /** Returns a member's address, or '' if the node is not a member. */
  addressOf(id: string): string {
    return id === this.#options.id ? this.#address() : this.peers.addressOf(id);
  }

  /** Adopts the cluster map's members at index `asOf`, and updates the links. Returns false if nothing changed. */
  updateMembers(others: ReadonlyMap<string, MemberInfo>, asOf: number, ownAddress?: string): boolean {
    if (this.#bootstrap.updateMembers(others, asOf, ownAddress).action !== 'remember') return false;
    // Persist before connecting, because a member that may get votes or acks must still be known after a crash.
    this.#persistIdentity(() => this.#updateLinks());
    return true;
  }

  /** Validates the `hello` of a node that claims to be a member. Returns null if the node is accepted. */
  admit(hello: MessageOf<'hello'>): ConcordError | null {
    const error = this.#admitPeer(hello) ?? this.#acceptFeatures(hello) ?? this.paths.findRefusal(hello.id);
    if (error?.code === 'UNKNOWN_MEMBER') this.#discoverMember(hello);
    return error;
  }

  /** Returns the number of messages received from a member, excluding pings and pongs. */
  messageCountFrom(peer: string): number {
    return this.#messageCountByPeer.get(peer) ?? 0;
  }

  receive(peer: string, message: WireMessage): void {
    this.peers.onReceived(peer, message);
    if (message.kind === 'pong') {
      this.paths.onLinkPong(peer, message.correlation);
      return;
    }
    this.#messageCountByPeer.set(peer, this.messageCountFrom(peer) + 1);
    if (message.kind === 'introduction') {
      const error = this.#admitPeer({ ...message, id: peer });
      if (error !== null) this.peers.disconnect(peer, error);
      else this.#recordBootId(peer);
      return;
    }
    if (message.kind === 'path_stalled') {
      this.paths.onStallReported(message.member);
      return;
    }
    if (message.kind === 'cut_clients') {
      this.#faultInjector?.clients.inherit(message.clients);
      return;
    }
    if (this.directAddresses.receive(peer, message)) return;
    if (!this.gossip.receive(peer, message)) this.#handlers.onPeerMessage(peer, message);
  }

  /** Persists that a Raft group's corrupt data has been repaired, then calls `done`. */
  markRepaired(group: string, done: () => void): void {
    this.#bootstrap.markRepaired(group);
    this.#persistIdentity(done);
  }

  saveSkipped(skipped: readonly SkippedEntry[], done: () => void): void {
    this.#bootstrap.setSkippedEntries(skipped);
    this.#persistIdentity(done);
  }

  /** Precedes the Raft messages, so that a restarted peer knows the partitions before it can serve a client. */
  #sendCutClients(peer: string): void {
    const clients = this.#faultInjector?.clients.list() ?? [];
    if (clients.length > 0 && Number(this.features.get(peer, 'entries')) >= CUT_CLIENTS_ENTRY_VERSION)
      this.peers.send(peer, { kind: 'cut_clients', clients });
  }

  /**
   * Adds a member that joined while this node was away. That member may now lead the coordination group, and so be the
   * only one that can bring this node up to date. It is trusted if it names this exact cluster and this node's
   * incarnation, which it can only have learned from a member, and if its cluster map is newer than this node's
   * (otherwise it has since been removed). Its next connection attempt is accepted.
   */
  #discoverMember({ id, cluster, bootstrapped, recorded, as_of, incarnation, address }: MessageOf<'hello'>): void {
    const { identity } = this.#bootstrap;
    const knowsThisNode =
      bootstrapped && identity.bootstrapped && cluster === identity.cluster && recorded === identity.incarnation;
    const others = Object.keys(identity.members);
    // The member limit keeps a peer that invents many names from bloating the stored identity.
    if (!knowsThisNode || as_of <= identity.asOf || others.includes(id) || others.length >= LIMITS.members_max - 1)
      return;
    this.#bootstrap.addMember(id, { incarnation, address });
    this.#persistIdentity(() => this.#updateLinks());
  }

  /**
   * Checks a member's features. They include the latest boot ID of this node that the member has seen. If this node
   * does not know that boot ID, its data directory is an outdated copy, and it stops.
   */
  #acceptFeatures({ id, features }: Pick<MessageOf<'hello'>, 'id' | 'features'>): ConcordError | null {
    const { starts, repairing, shards, bootstrapped } = this.identity;
    const isResyncing = repairing.length > 0 && repairing.length >= allGroupNames(shards).length;
    if (isResyncing || !isOlderCopy(starts, featureValue(features, 'met'), this.features.has(id)))
      return this.#acceptRelease(id, features);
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

  /** Records a member's features, unless its release is too old. Both nodes log the error, so it names both. */
  #acceptRelease(id: string, features: readonly string[]): ConcordError | null {
    if (announcedVersion(features) >= OLDEST_PEER_ENTRY_VERSION) {
      this.features.record(id, features);
      return null;
    }
    const error = new ConcordError(
      'VERSION',
      `${id} runs a release before ${OLDEST_PEER_RELEASE}, which is too old for ${this.#options.id}: first upgrade every older node to ${OLDEST_PEER_RELEASE}, or stop all nodes and upgrade them together`,
    );
    this.#reportRejection(id, error);
    return error;
  }

  // Record a member's new boot ID only after sending it the previous one, which lets it detect outdated data.
  #recordBootId(peer: string): void {
    if (this.#bootstrap.recordBootId(peer, this.features.get(peer, 'start'))) this.#persistIdentity(() => {});
  }

  /** Maps each other member to its address on the cluster map, or to '' if it has none. */
  #recordedAddresses(): Map<string, string> {
    const { members, addresses } = this.identity;
    const ids = hasMembersDigest(this.identity) ? Object.keys(members) : [...this.#options.members.keys()];
    return new Map(ids.map((id) => [id, ownValue(addresses, id) ?? '']));
  }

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
    const { members, asOf } = this.#bootstrap.identity;
    const details = { as_of: asOf };
    // A node of another cluster can dial this address. Never send it REMOVED, which would stop it permanently.
    const isForeign = hasMembersDigest(introduction) && introduction.cluster !== this.#bootstrap.identity.cluster;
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
        if (admission.error instanceof ShardCountConflict)
          return new ConcordError('STOPPING', `${this.#options.id} was started with another number of shards`);
        return new ConcordError('STOPPING', `${this.#options.id} has lost its data and is stopping`);
    }
  }

  // UNKNOWN_MEMBER does not stop a bootstrapped node, which knows that it has its data. A rejection based on an older
  // cluster map does not stop the node either, because the peer may not have applied the entry that added it.
  #onRejectedByPeer(peer: string, error: ConcordError): void {
    this.#reportRejection(peer, error);
    const isNotMember = error.code === 'REMOVED' || (!this.identity.bootstrapped && error.code === 'UNKNOWN_MEMBER');
    const { as_of = 0 } = error.details;
    if (isNotMember && Number(as_of) >= this.identity.asOf) this.#handlers.stop(error);
  }

  // Report only a changed reason, because the next attempt follows soon and usually fails in the same way.
  #reportRejection(peer: string, error: ConcordError): void {
    if (this.#lastRejectionByPeer.get(peer) === error.message) return;
    this.#lastRejectionByPeer.set(peer, error.message);
    this.#handlers.onRejection(peer, error);
  }

  // The identity must be durable before it is announced, and before this node casts votes or acks that depend on it.
  #persistAndAnnounce(): void {
    this.#persistIdentity(() => {
      for (const peer of this.peers.ids()) this.#sendIntroduction(peer);
      this.directAddresses.scheduleReport();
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

  // Peers that connected earlier are waiting to learn that this node knows all members or is bootstrapped.
  #sendIntroduction(peer: string): void {
    const { cluster, incarnation, bootstrapped, members } = this.identity;
    if (!hasMembersDigest(this.identity)) return;
    this.peers.send(peer, {
      kind: 'introduction',
      cluster,
      incarnation,
      bootstrapped,
      recorded: ownValue(members, peer) ?? '',
    });
  }

  #reportIfBootstrapped(): void {
    const isMember = hasMembersDigest(this.identity) && this.#bootstrap.identity.bootstrapped;
    if (!isMember || this.#hasReportedBootstrap) return;
    this.#hasReportedBootstrap = true;
    this.#handlers.onBootstrapped();
  }
}
