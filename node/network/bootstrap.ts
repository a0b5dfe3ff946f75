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
export interface Introduction {
  readonly id: string;
  /** With a digest once the peer is complete. */
  readonly cluster: string;
  readonly incarnation: string;
  readonly bootstrapped: boolean;
  /** The incarnation of this node that the peer remembers, or ''. */
  readonly recorded: string;
}

/** What the cluster's map tells about a member. */
export interface MemberFacts {
  readonly incarnation: string;
  readonly address: string;
}

/** The result of meeting a peer. */
export type Meeting =
  | { readonly verdict: 'welcome' }
  /** The peer is welcome, and `Bootstrap.identity` has changed: it has to be saved. */
  | { readonly verdict: 'remember' }
  /** The peer is not the member that it claims to be. */
  | { readonly verdict: 'refuse'; readonly error: ConcordError }
  /** This node is not the member that it claims to be, and must stop. */
  | { readonly verdict: 'stop'; readonly error: ConcordError };

const WELCOME: Meeting = { verdict: 'welcome' };

/** Leads one node from its first start to being a member. */
export class Bootstrap {
  readonly #firstMembers: readonly string[];
  readonly #shards: number;
  /** For each complete peer, the cluster that it named when it was last met, and whether it is bootstrapped. */
  readonly #met = new Map<string, { cluster: string; bootstrapped: boolean }>();
  #identity: Identity;
  #kept: Identity;

  /**
   * `identity` is durable. `firstMembers` and `shards` count until it is complete: the ids of all first members, this node among them, and the wanted number of
   * shards.
   */
  constructor(identity: Identity, firstMembers: readonly string[], shards: number) {
    this.#identity = identity;
    this.#kept = identity;
    this.#firstMembers = [...firstMembers].sort();
    this.#shards = shards;
  }

  /** What this node knows, durable or not. */
  get identity(): Identity {
    return this.#identity;
  }

  /** What is durable: only this may be told to others and acted on. */
  get kept(): Identity {
    return this.#kept;
  }

  /** The identity that was handed to `remember` is now durable. */
  keep(identity: Identity): void {
    this.#kept = identity;
  }

  /** The data of a group is no longer damaged. */
  repaired(group: string): void {
    const { repairing } = this.#identity;
    this.#identity = { ...this.#identity, repairing: repairing.filter((one) => one !== group) };
  }

  /** Replaces the list of skipped log entries. */
  skip(skipped: readonly SkippedEntry[]): void {
    this.#identity = { ...this.#identity, skipped };
  }

  /** Notes the present start of a member. False when it is known already, or will be saved with the next step. */
  metStart(id: string, start: string): boolean {
    const { members, met } = this.#identity;
    if (start === '' || ownValue(met, id) === start) return false;
    const others = Object.entries(met).filter(([other]) => ownValue(members, other) !== undefined);
    this.#identity = { ...this.#identity, met: { ...Object.fromEntries(others), [id]: start } };
    return this.#identity.bootstrapped;
  }

  /** A node without other members need not wait. To be called once, first. */
  begin(): Meeting {
    return this.#change(this.#identity);
  }

  /**
   * Takes over the other members from the cluster's map, as of an index of `c`: from now on these are the known members, and no others. An older map changes
   * nothing: it comes up again whenever a log is read anew. `own`: the address of this node on the map, by which a later start notices that the node has moved
   * (join.ts).
   */
  learn(others: ReadonlyMap<string, MemberFacts>, asOf: number, own?: string): Meeting {
    if (asOf <= this.#identity.asOf) return WELCOME;
    const members = Object.fromEntries([...others].map(([id, { incarnation }]) => [id, incarnation]));
    const addresses = Object.fromEntries([...others].map(([id, { address }]) => [id, address]));
    if (own !== undefined) addresses[this.#identity.node] = own;
    const { members: known, addresses: places } = this.#identity;
    if (isSame(known, members) && isSame(places, addresses)) return WELCOME;
    this.#identity = { ...this.#identity, members, addresses, asOf };
    return { verdict: 'remember' };
  }

  /** Adds a member that is not on this node's map of the cluster yet. */
  hearOf(id: string, { incarnation, address }: MemberFacts): void {
    const { members, addresses } = this.#identity;
    this.#identity = {
      ...this.#identity,
      members: { ...members, [id]: incarnation },
      addresses: { ...addresses, [id]: address },
    };
  }

  /** Decides whether a peer is accepted. */
  meet(peer: Introduction): Meeting {
    const own = this.#identity;
    const expected = this.#expected;
    // The only survivors may be members that joined later, which the settings of this node do not name.
    const knowsOtherData = peer.bootstrapped && peer.recorded !== '' && peer.recorded !== own.incarnation;
    if (!isComplete(own) && knowsOtherData && own.cluster === clusterName(peer.cluster))
      return { verdict: 'stop', error: unknown(lostData(own.node, peer.recorded, own.incarnation)) };
    if (!expected.includes(peer.id))
      return refuse(
        'UNKNOWN_MEMBER',
        `${peer.id} is not an expected peer; the members are ${[...expected, own.node].sort().join(', ')}`,
      );
    if (clusterName(own.cluster) !== clusterName(peer.cluster)) return otherCluster(own, peer);
    const known = ownValue(own.members, peer.id) ?? '';
    if (isComplete(own) && known !== peer.incarnation)
      return refuse('UNKNOWN_MEMBER', lostData(peer.id, known, peer.incarnation));
    if (!isComplete(peer)) return this.#change(acquainted(own, peer));
    if (isComplete(own) && own.cluster !== peer.cluster) return otherCluster(own, peer);
    if (peer.recorded === '')
      return refuse('UNKNOWN_MEMBER', `${peer.id} belongs to a cluster that does not include ${own.node}`);
    if (peer.recorded !== own.incarnation)
      return { verdict: 'stop', error: unknown(lostData(own.node, peer.recorded, own.incarnation)) };
    this.#met.set(peer.id, { cluster: peer.cluster, bootstrapped: peer.bootstrapped });
    return this.#change(acquainted(own, peer));
  }

  /** The nodes that this one may meet: the other first members until it is complete, then its known members. */
  get #expected(): readonly string[] {
    const { cluster, node, members } = this.#identity;
    return isComplete({ cluster }) ? Object.keys(members) : this.#firstMembers.filter((id) => id !== node);
  }

  #change(next: Identity): Meeting {
    let identity = next;
    if (!isComplete(identity) && this.#expected.every((id) => ownValue(identity.members, id) !== undefined))
      identity = this.#complete(identity);
    if (isComplete(identity) && !identity.bootstrapped && this.#agreed(identity.cluster))
      identity = { ...identity, bootstrapped: true };
    if (identity === this.#identity) return WELCOME;
    this.#identity = identity;
    // Merely being acquainted need not be saved: others are not told, and nothing depends on it before all members are known.
    return isComplete(identity) ? { verdict: 'remember' } : WELCOME;
  }

  #complete(identity: Identity): Identity {
    const members = Object.fromEntries(this.#expected.map((id) => [id, ownValue(identity.members, id) ?? '']));
    const cluster = `${identity.cluster}#${this.#digest(identity)}`;
    return { ...identity, cluster, firstMembers: this.#firstMembers, shards: this.#shards, members };
  }

  // A bootstrapped node has heard from all others that they are complete.
  #agreed(cluster: string): boolean {
    const agrees = (id: string) => this.#met.get(id)?.cluster === cluster;
    return (
      this.#expected.every(agrees) ||
      this.#expected.some((id) => agrees(id) && this.#met.get(id)?.bootstrapped === true)
    );
  }

  // FNV-1a over all incarnations in order of node ids, and over the number of shards: the same on every member.
  #digest({ node, incarnation, members }: Identity): string {
    const parts = this.#firstMembers.map((id) => `${id}=${id === node ? incarnation : ownValue(members, id)};`);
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

function isSame(one: Readonly<Record<string, string>>, other: Readonly<Record<string, string>>): boolean {
  const keys = Object.keys(one);
  return keys.length === Object.keys(other).length && keys.every((key) => one[key] === ownValue(other, key));
}

function acquainted(own: Identity, peer: Introduction): Identity {
  if (ownValue(own.members, peer.id) === peer.incarnation) return own;
  return { ...own, members: { ...own.members, [peer.id]: peer.incarnation } };
}

function otherCluster(own: Identity, peer: Introduction): Meeting {
  return refuse(
    'WRONG_CLUSTER',
    `this node belongs to cluster ${own.cluster}, but the connecting node belongs to ${peer.cluster}`,
  );
}

function refuse(code: 'UNKNOWN_MEMBER' | 'WRONG_CLUSTER', message: string): Meeting {
  return { verdict: 'refuse', error: new ConcordError(code, message) };
}

function unknown(message: string): ConcordError {
  return new ConcordError('UNKNOWN_MEMBER', message);
}

function lostData(id: string, remembered: string, now: string): string {
  return `${id} connected as incarnation ${now} instead of ${remembered}: its data directory was lost or replaced`;
}
