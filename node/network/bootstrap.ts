/**
 * Decides whether this node may participate in the cluster. A member that has lost its data must never start empty
 * under its old name: without its vote and its log, a majority could lose acknowledged writes. Bootstrapping therefore
 * needs every initial member once, and has three steps:
 *
 *   discovery     The node learns its peers' incarnations: random IDs generated with their data directories.
 *   complete      It knows all incarnations and rejects any other. Their digest becomes part of the cluster's
 *                 name, which distinguishes clusters with the same configured name.
 *   bootstrapped  All peers are complete, with the same digest. Only now does the node vote and store entries.
 *
 * The last two steps are durable before the node announces them. So once any node is bootstrapped, every node has
 * pinned all incarnations, and none accepts a member that returns empty, whichever nodes are down at that time.
 * Bootstrapping as soon as all peers are known would be unsafe: a node that is not complete yet could pin the next
 * incarnation of a member that has already voted.
 *
 * A node that joins later is complete once the cluster has sent it the member list, and bootstrapped once it connects
 * to a member. Bootstrapped nodes learn the members and their incarnations from the cluster map.
 */

import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { ownValue } from '../../protocol/util/records.js';
import type { Identity, SkippedEntry } from '../storage/identity.js';

/** What a peer reports about itself in its `hello`, `welcome` or `introduction` message. */
export interface PeerIntroduction {
  readonly id: string;
  /** The cluster's name, which includes a digest once the peer knows all initial members. */
  readonly cluster: string;
  readonly incarnation: string;
  readonly bootstrapped: boolean;
  /** This node's incarnation as the peer has recorded it, or '' if the peer has none. */
  readonly recorded: string;
}

export interface MemberInfo {
  readonly incarnation: string;
  readonly address: string;
}

export type AdmissionResult =
  | { readonly action: 'welcome' }
  /** The peer is accepted, and this node must persist its own changed identity. */
  | { readonly action: 'remember' }
  /** The peer is not the member that it claims to be. */
  | { readonly action: 'refuse'; readonly error: ConcordError }
  /** This node is not the member that it claims to be, or has the wrong number of shards, and must stop. */
  | { readonly action: 'stop'; readonly error: ConcordError };

/** A peer has already persisted another number of shards. This node has not, so it can boot again with `shards`. */
export class ShardCountConflict extends ConcordError {
  readonly shards: number;

  constructor(peer: string, shards: number, ownShards: number) {
    super(
      'BAD_CONFIG',
      `${peer} began to bootstrap the cluster with ${shards} shards, not ${ownShards}: set \`shards\` to ${shards}`,
    );
    this.shards = shards;
  }
}

const ACCEPTED: AdmissionResult = { action: 'welcome' };

/** Tracks a node's identity from its first start until it is a bootstrapped member. */
export class Bootstrap {
  readonly #initialMembers: readonly string[];
  readonly #shards: number;
  /** The cluster name and bootstrap status last reported by each peer that knows all initial members. */
  readonly #peerStatus = new Map<string, { cluster: string; bootstrapped: boolean }>();
  #identity: Identity;
  #durableIdentity: Identity;

  /** `identity` must be durable. `initialMembers` (including this node) and `shards` apply until it is complete. */
  constructor(identity: Identity, initialMembers: readonly string[], shards: number) {
    this.#identity = identity;
    this.#durableIdentity = identity;
    this.#initialMembers = [...initialMembers].sort();
    this.#shards = shards;
  }

  /** This node's latest identity, which may not be durable yet. */
  get identity(): Identity {
    return this.#identity;
  }

  /** The last persisted identity. Only this one may be announced to peers or acted on. */
  get durableIdentity(): Identity {
    return this.#durableIdentity;
  }

  markDurable(identity: Identity): void {
    this.#durableIdentity = identity;
  }

  markRepaired(group: string): void {
    const { repairing } = this.#identity;
    this.#identity = { ...this.#identity, repairing: repairing.filter((id) => id !== group) };
  }

  setSkippedEntries(skipped: readonly SkippedEntry[]): void {
    this.#identity = { ...this.#identity, skipped };
  }

  /** Records a member's boot ID. Returns false if it is already known or will be saved by the next bootstrap step. */
  recordBootId(id: string, bootId: string): boolean {
    const { members, met } = this.#identity;
    if (bootId === '' || ownValue(met, id) === bootId) return false;
    const others = Object.entries(met).filter(([other]) => ownValue(members, other) !== undefined);
    this.#identity = { ...this.#identity, met: { ...Object.fromEntries(others), [id]: bootId } };
    return this.#identity.bootstrapped;
  }

  /** Records members' direct addresses. Returns false if they are already known or this node is not a member yet. */
  recordDirectAddresses(addresses: readonly (readonly [id: string, address: string])[]): boolean {
    const { members, bootstrapped, direct = {} } = this.#identity;
    if (!bootstrapped || addresses.every(([id, address]) => ownValue(direct, id) === address)) return false;
    const entries = [...Object.entries(direct), ...addresses].filter(([id]) => ownValue(members, id) !== undefined);
    this.#identity = { ...this.#identity, direct: Object.fromEntries(entries) };
    return true;
  }

  /** Must be called once, before any other method. A node without peers is bootstrapped immediately. */
  start(): AdmissionResult {
    return this.#advancePhase(this.#identity);
  }

  /**
   * Replaces the known members with those of the cluster map at log index `asOf`. An older map, which reappears
   * whenever the log is replayed, is ignored. `ownAddress` is this node's address on the map, which lets a later start
   * detect that the node has moved.
   */
  updateMembers(others: ReadonlyMap<string, MemberInfo>, asOf: number, ownAddress?: string): AdmissionResult {
    if (asOf <= this.#identity.asOf) return ACCEPTED;
    const members = Object.fromEntries([...others].map(([id, { incarnation }]) => [id, incarnation]));
    const addresses = Object.fromEntries([...others].map(([id, { address }]) => [id, address]));
    if (ownAddress !== undefined) addresses[this.#identity.node] = ownAddress;
    const { members: known, addresses: knownAddresses } = this.#identity;
    if (recordsEqual(known, members) && recordsEqual(knownAddresses, addresses)) return ACCEPTED;
    this.#identity = { ...this.#identity, members, addresses, asOf };
    return { action: 'remember' };
  }

  /** Adds a member that is not on this node's copy of the cluster map yet. */
  addMember(id: string, { incarnation, address }: MemberInfo): void {
    const { members, addresses } = this.#identity;
    this.#identity = {
      ...this.#identity,
      members: { ...members, [id]: incarnation },
      addresses: { ...addresses, [id]: address },
    };
  }

  admitPeer(peer: PeerIntroduction): AdmissionResult {
    const own = this.#identity;
    const expected = this.#expectedPeers;
    // Check for lost data first, because the only surviving members may be missing from this node's settings.
    const knowsOtherIncarnation = peer.bootstrapped && peer.recorded !== '' && peer.recorded !== own.incarnation;
    if (!hasMembersDigest(own) && knowsOtherIncarnation && own.cluster === clusterName(peer.cluster))
      return { action: 'stop', error: incarnationError(own.node, peer.recorded, own.incarnation) };
    if (!expected.includes(peer.id))
      return rejectPeer(
        'UNKNOWN_MEMBER',
        `${peer.id} is not an expected peer; the members are ${[...expected, own.node].sort().join(', ')}`,
      );
    if (clusterName(own.cluster) !== clusterName(peer.cluster)) return rejectWrongCluster(own, peer);
    const known = ownValue(own.members, peer.id) ?? '';
    if (hasMembersDigest(own) && known !== peer.incarnation)
      return { action: 'refuse', error: incarnationError(peer.id, known, peer.incarnation) };
    if (!hasMembersDigest(peer)) return this.#advancePhase(withPeer(own, peer));
    if (hasMembersDigest(own) && own.cluster !== peer.cluster) {
      const shards = this.#findShardCount(own, peer.cluster);
      return shards === undefined ? rejectWrongCluster(own, peer) : rejectShardCount(own, peer, shards);
    }
    if (peer.recorded === '')
      return rejectPeer('UNKNOWN_MEMBER', `${peer.id} belongs to a cluster that does not include ${own.node}`);
    if (peer.recorded !== own.incarnation)
      return { action: 'stop', error: incarnationError(own.node, peer.recorded, own.incarnation) };
    this.#peerStatus.set(peer.id, { cluster: peer.cluster, bootstrapped: peer.bootstrapped });
    return this.#advancePhase(withPeer(own, peer));
  }

  /** The peers that this node accepts: the other initial members until it has met them all, then the known members. */
  get #expectedPeers(): readonly string[] {
    const { cluster, node, members } = this.#identity;
    return hasMembersDigest({ cluster }) ? Object.keys(members) : this.#initialMembers.filter((id) => id !== node);
  }

  #advancePhase(next: Identity): AdmissionResult {
    let identity = next;
    if (
      !hasMembersDigest(identity) &&
      this.#expectedPeers.every((id) => ownValue(identity.members, id) !== undefined)
    ) {
      for (const [peer, { cluster }] of this.#peerStatus) {
        const shards = this.#findShardCount(identity, cluster) ?? this.#shards;
        if (shards !== this.#shards)
          return { action: 'stop', error: new ShardCountConflict(peer, shards, this.#shards) };
      }
      identity = this.#completeIdentity(identity);
    }
    if (hasMembersDigest(identity) && !identity.bootstrapped && this.#allPeersAgree(identity.cluster))
      identity = { ...identity, bootstrapped: true };
    if (identity === this.#identity) return ACCEPTED;
    this.#identity = identity;
    // A partial member list is not persisted, because it is not announced and nothing depends on it.
    return hasMembersDigest(identity) ? { action: 'remember' } : ACCEPTED;
  }

  #completeIdentity(identity: Identity): Identity {
    const members = Object.fromEntries(this.#expectedPeers.map((id) => [id, ownValue(identity.members, id) ?? '']));
    const cluster = `${identity.cluster}#${this.#computeDigest(identity, this.#shards)}`;
    return { ...identity, cluster, firstMembers: this.#initialMembers, shards: this.#shards, members };
  }

  // One bootstrapped peer suffices, because it has already confirmed that every member has the complete member list.
  #allPeersAgree(cluster: string): boolean {
    const agrees = (id: string) => this.#peerStatus.get(id)?.cluster === cluster;
    return (
      this.#expectedPeers.every(agrees) ||
      this.#expectedPeers.some((id) => agrees(id) && this.#peerStatus.get(id)?.bootstrapped === true)
    );
  }

  // No message has a peer's shard count, but its digest reveals it. Undefined if the digest is of other members.
  #findShardCount(own: Identity, peerCluster: string): number | undefined {
    for (let shards = 1; shards <= LIMITS.shards_max; shards++)
      if (peerCluster.endsWith(`#${this.#computeDigest(own, shards)}`)) return shards;
    return undefined;
  }

  // FNV-1a of all incarnations in node ID order and of the shard count. Every member computes the same value.
  #computeDigest({ node, incarnation, members }: Identity, shards: number): string {
    const parts = this.#initialMembers.map((id) => `${id}=${id === node ? incarnation : ownValue(members, id)};`);
    let hash = 0x811c9dc5;
    for (const char of [...parts, shards].join('')) hash = Math.imul(hash ^ char.charCodeAt(0), 0x01000193);
    return (hash >>> 0).toString(16).padStart(8, '0');
  }
}

/** Returns the configured name of the cluster, without the digest suffix. */
export function clusterName(cluster: string): string {
  return cluster.split('#')[0] ?? '';
}

/** Returns true if the cluster name has a digest, which means that the node knows all members and accepts no others. */
export function hasMembersDigest({ cluster }: { readonly cluster: string }): boolean {
  return cluster.includes('#');
}

function recordsEqual(a: Readonly<Record<string, string>>, b: Readonly<Record<string, string>>): boolean {
  const keys = Object.keys(a);
  return keys.length === Object.keys(b).length && keys.every((key) => a[key] === ownValue(b, key));
}

function withPeer(own: Identity, peer: PeerIntroduction): Identity {
  if (ownValue(own.members, peer.id) === peer.incarnation) return own;
  return { ...own, members: { ...own.members, [peer.id]: peer.incarnation } };
}

function rejectWrongCluster(own: Identity, peer: PeerIntroduction): AdmissionResult {
  return rejectPeer(
    'WRONG_CLUSTER',
    `this node belongs to cluster ${own.cluster}, but the connecting node belongs to ${peer.cluster}`,
  );
}

function rejectShardCount(own: Identity, peer: PeerIntroduction, peerShards: number): AdmissionResult {
  return rejectPeer(
    'WRONG_CLUSTER',
    `cannot bootstrap the cluster: the number of shards is ${own.shards} on ${own.node}, but ${peerShards} on ${peer.id}. The cluster has no data yet: stop all nodes, empty their data directories, and start them with the same \`shards\` setting`,
  );
}

function rejectPeer(code: 'UNKNOWN_MEMBER' | 'WRONG_CLUSTER', message: string): AdmissionResult {
  return { action: 'refuse', error: new ConcordError(code, message) };
}

function incarnationError(id: string, expected: string, actual: string): ConcordError {
  const message = `${id} connected as incarnation ${actual} instead of ${expected}: its data directory was lost or replaced`;
  return new ConcordError('UNKNOWN_MEMBER', message, { details: { data_lost: true } });
}
