/**
 * Decides whether this node may take part in the cluster. A member that lost its data must never start empty under its old name: with its vote and its part of
 * the log gone, a majority could forget what was acknowledged. So a first start needs every member once, and takes three steps:
 *
 *   acquainted    The node learns the incarnations of the others, which were drawn at random with their data folders.
 *   complete      It knows all of them, and keeps to these: a node with another incarnation is refused. A digest of them becomes part
 *                 of the cluster's name, so that two clusters with the same name can be told apart.
 *   bootstrapped  All others are complete, with the same digest. Only now does the node vote and keep entries.
 *
 * The second and the third step are durable before others are told. So once any node is bootstrapped, every node has fixed the incarnations of all others, and
 * none accepts a member that comes back empty, whichever nodes are down at that time. It would not be enough to be bootstrapped as soon as all others are
 * known: another node that is not complete yet could complete itself with the next incarnation of a member that has already voted.
 *
 * A node that joins later is complete when the cluster has told it the members (join.ts), and bootstrapped when it meets one of them. Bootstrapped nodes learn
 * their fellow members, with incarnations, from the cluster's own map (`learn`).
 */

import { ConcordError } from '../../protocol/errors.js';
import { ownValue } from '../../protocol/records.js';
import type { Identity, SkippedEntry } from '../storage/identity.js';

/** What a peer tells about itself in its hello, welcome or introduction. */
export interface PeerIntroduction {
  readonly id: string;
  /** With a digest once the peer is complete. */
  readonly cluster: string;
  readonly incarnation: string;
  readonly bootstrapped: boolean;
  /** The incarnation of this node that the peer remembers, or ''. */
  readonly recorded: string;
}

/** What the cluster's map tells about a member. */
export interface MemberInfo {
  readonly incarnation: string;
  readonly address: string;
}

/** The result of meeting a peer. */
export type AdmissionResult =
  | { readonly action: 'welcome' }
  /** The peer is welcome, and `Bootstrap.identity` has changed: it has to be saved. */
  | { readonly action: 'remember' }
  /** The peer is not the member that it claims to be. */
  | { readonly action: 'refuse'; readonly error: ConcordError }
  /** This node is not the member that it claims to be, and must stop. */
  | { readonly action: 'stop'; readonly error: ConcordError };

const ACCEPTED: AdmissionResult = { action: 'welcome' };

/** Leads one node from its first start to being a member. */
export class Bootstrap {
  readonly #initialMembers: readonly string[];
  readonly #shards: number;
  /** For each complete peer, the cluster that it named when it was last met, and whether it is bootstrapped. */
  readonly #peerStatus = new Map<string, { cluster: string; bootstrapped: boolean }>();
  #identity: Identity;
  #durableIdentity: Identity;

  /**
   * `identity` is durable. `firstMembers` and `shards` count until it is complete: the ids of all first members, this node among them, and the wanted number of
   * shards.
   */
  constructor(identity: Identity, initialMembers: readonly string[], shards: number) {
    this.#identity = identity;
    this.#durableIdentity = identity;
    this.#initialMembers = [...initialMembers].sort();
    this.#shards = shards;
  }

  /** What this node knows, durable or not. */
  get identity(): Identity {
    return this.#identity;
  }

  /** What is durable: only this may be told to others and acted on. */
  get durableIdentity(): Identity {
    return this.#durableIdentity;
  }

  /** The identity that was handed to `remember` is now durable. */
  markDurable(identity: Identity): void {
    this.#durableIdentity = identity;
  }

  /** The data of a group is no longer damaged. */
  markRepaired(group: string): void {
    const { repairing } = this.#identity;
    this.#identity = { ...this.#identity, repairing: repairing.filter((id) => id !== group) };
  }

  /** Replaces the list of skipped log entries. */
  setSkippedEntries(skipped: readonly SkippedEntry[]): void {
    this.#identity = { ...this.#identity, skipped };
  }

  /** Notes the present start of a member. False when it is known already, or will be saved with the next step. */
  recordBootId(id: string, bootId: string): boolean {
    const { members, met } = this.#identity;
    if (bootId === '' || ownValue(met, id) === bootId) return false;
    const others = Object.entries(met).filter(([other]) => ownValue(members, other) !== undefined);
    this.#identity = { ...this.#identity, met: { ...Object.fromEntries(others), [id]: bootId } };
    return this.#identity.bootstrapped;
  }

  /** A node without other members need not wait. To be called once, first. */
  start(): AdmissionResult {
    return this.#advance(this.#identity);
  }

  /**
   * Takes over the other members from the cluster's map, as of an index of `c`: from now on these are the known members, and no others. An older map changes
   * nothing: it comes up again whenever a log is read anew. `own`: the address of this node on the map, by which a later start notices that the node has moved
   * (join.ts).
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

  /** Adds a member that is not on this node's map of the cluster yet. */
  addMember(id: string, { incarnation, address }: MemberInfo): void {
    const { members, addresses } = this.#identity;
    this.#identity = {
      ...this.#identity,
      members: { ...members, [id]: incarnation },
      addresses: { ...addresses, [id]: address },
    };
  }

  /** Decides whether a peer is accepted. */
  admitPeer(peer: PeerIntroduction): AdmissionResult {
    const own = this.#identity;
    const expected = this.#expectedPeers;
    // The only survivors may be members that joined later, which the settings of this node do not name.
    const knowsOtherIncarnation = peer.bootstrapped && peer.recorded !== '' && peer.recorded !== own.incarnation;
    if (!isComplete(own) && knowsOtherIncarnation && own.cluster === clusterName(peer.cluster))
      return { action: 'stop', error: unknownMemberError(lostDataMessage(own.node, peer.recorded, own.incarnation)) };
    if (!expected.includes(peer.id))
      return rejectPeer(
        'UNKNOWN_MEMBER',
        `${peer.id} is not an expected peer; the members are ${[...expected, own.node].sort().join(', ')}`,
      );
    if (clusterName(own.cluster) !== clusterName(peer.cluster)) return rejectWrongCluster(own, peer);
    const known = ownValue(own.members, peer.id) ?? '';
    if (isComplete(own) && known !== peer.incarnation)
      return rejectPeer('UNKNOWN_MEMBER', lostDataMessage(peer.id, known, peer.incarnation));
    if (!isComplete(peer)) return this.#advance(withPeer(own, peer));
    if (isComplete(own) && own.cluster !== peer.cluster) return rejectWrongCluster(own, peer);
    if (peer.recorded === '')
      return rejectPeer('UNKNOWN_MEMBER', `${peer.id} belongs to a cluster that does not include ${own.node}`);
    if (peer.recorded !== own.incarnation)
      return { action: 'stop', error: unknownMemberError(lostDataMessage(own.node, peer.recorded, own.incarnation)) };
    this.#peerStatus.set(peer.id, { cluster: peer.cluster, bootstrapped: peer.bootstrapped });
    return this.#advance(withPeer(own, peer));
  }

  /** The nodes that this one may meet: the other first members until it is complete, then its known members. */
  get #expectedPeers(): readonly string[] {
    const { cluster, node, members } = this.#identity;
    return isComplete({ cluster }) ? Object.keys(members) : this.#initialMembers.filter((id) => id !== node);
  }

  #advance(next: Identity): AdmissionResult {
    let identity = next;
    if (!isComplete(identity) && this.#expectedPeers.every((id) => ownValue(identity.members, id) !== undefined))
      identity = this.#completeIdentity(identity);
    if (isComplete(identity) && !identity.bootstrapped && this.#allPeersAgree(identity.cluster))
      identity = { ...identity, bootstrapped: true };
    if (identity === this.#identity) return ACCEPTED;
    this.#identity = identity;
    // Merely being acquainted need not be saved: others are not told, and nothing depends on it before all members are known.
    return isComplete(identity) ? { action: 'remember' } : ACCEPTED;
  }

  #completeIdentity(identity: Identity): Identity {
    const members = Object.fromEntries(this.#expectedPeers.map((id) => [id, ownValue(identity.members, id) ?? '']));
    const cluster = `${identity.cluster}#${this.#computeDigest(identity)}`;
    return { ...identity, cluster, firstMembers: this.#initialMembers, shards: this.#shards, members };
  }

  // A bootstrapped node has heard from all others that they are complete.
  #allPeersAgree(cluster: string): boolean {
    const agrees = (id: string) => this.#peerStatus.get(id)?.cluster === cluster;
    return (
      this.#expectedPeers.every(agrees) ||
      this.#expectedPeers.some((id) => agrees(id) && this.#peerStatus.get(id)?.bootstrapped === true)
    );
  }

  // FNV-1a over all incarnations in order of node ids, and over the number of shards: the same on every member.
  #computeDigest({ node, incarnation, members }: Identity): string {
    const parts = this.#initialMembers.map((id) => `${id}=${id === node ? incarnation : ownValue(members, id)};`);
    let hash = 0x811c9dc5;
    for (const char of [...parts, this.#shards].join('')) hash = Math.imul(hash ^ char.charCodeAt(0), 0x01000193);
    return (hash >>> 0).toString(16).padStart(8, '0');
  }
}

/** The name that people gave to the cluster, without the digest. */
export function clusterName(cluster: string): string {
  return cluster.split('#')[0] ?? '';
}

/** True when the name has a digest: the node that uses it knows all members, and accepts no others. */
export function isComplete({ cluster }: { readonly cluster: string }): boolean {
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

function rejectPeer(code: 'UNKNOWN_MEMBER' | 'WRONG_CLUSTER', message: string): AdmissionResult {
  return { action: 'refuse', error: new ConcordError(code, message) };
}

function unknownMemberError(message: string): ConcordError {
  return new ConcordError('UNKNOWN_MEMBER', message);
}

function lostDataMessage(id: string, expected: string, actual: string): string {
  return `${id} connected as incarnation ${actual} instead of ${expected}: its data directory was lost or replaced`;
}
