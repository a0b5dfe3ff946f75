/** Where to go with a request: which nodes there are, who leads which group, and how a node refuses what another one has to do. */
import { ConcordError } from '../../protocol/errors.js';
import type { Message } from '../../protocol/messages.js';
import type { Groups } from '../groups/groups.js';
import type { Network } from '../network/network.js';
import type { Replica } from '../replicas/replica.js';

/** What one node knows of it. */
export class Redirects {
  readonly #self: string;
  readonly #groups: Groups;
  readonly #network: Network;

  constructor(self: string, groups: Groups, network: Network) {
    this.#self = self;
    this.#groups = groups;
    this.#network = network;
  }

  /** Id and address of every member, as the map says; before there is one, as far as this node knows them. */
  members(): [id: string, address: string][] {
    const { clusterMap } = this.#groups;
    const members =
      this.#mapVersion > 0 ? clusterMap.members() : this.#network.members.allIds().map((id) => ({ id, address: '' }));
    return [...members].map(({ id, address }) => [id, this.#network.members.addressOf(id) || address]);
  }

  /**
   * The version of the map that this node can tell clients. 0 while a snapshot replaces the map, of which only a part is there; and after a start until the
   * node has applied again what it knew of the members, because before that it would name members that are removed.
   */
  get #mapVersion(): number {
    const { clusterMap, coordination } = this.#groups;
    return coordination.suspended || coordination.applied < this.#network.members.identity.asOf
      ? 0
      : clusterMap.changedIndex;
  }

  /** For clients: pushed to each that comes, and whenever it changes. */
  leadersMessage(): Message {
    const groups = [...this.#groups.replicas()]
      .filter((replica) => this.#groups.isMemberOf(replica))
      .map(({ raft: { id, term, leader } }): [string, number, string] => [id, term, leader]);
    const { shards } = this.#network;
    return { kind: 'leaders', members: this.members(), groups, shards, map: this.#mapVersion };
  }

  /** This node has no part in the group: the map says who has. */
  movedError(group: string): ConcordError {
    const { replicas = [], leader: preferred } = this.#groups.clusterMap.placement(group) ?? {};
    const leader = preferred || replicas.find((id) => this.#network.peers.isUp(id)) || '';
    const details = { leader, address: leader === '' ? '' : this.#network.members.addressOf(leader) };
    return new ConcordError(
      'MOVED',
      `${this.#self} has no replica of ${group}; its replicas are on ${replicas.join(', ')}`,
      {
        details,
      },
    );
  }

  /** Why this node does not run a command of that group. */
  notLeader(replica: Replica): ConcordError {
    const group = replica.raft.id;
    if (!this.#groups.isMemberOf(replica)) return this.movedError(group);
    const { leader } = replica.raft;
    if (leader === '' || leader === this.#self)
      return new ConcordError('NO_LEADER', `${this.#self} knows of no leader for Raft group ${group}`);
    const address = this.#network.members.addressOf(leader);
    return new ConcordError('NOT_LEADER', `the leader of ${group} is ${leader} at ${address}`, {
      details: { leader, address },
    });
  }
}

/** Adds to an error of a replica who the leader is: the replica knows only that its own node is not. `notLeader` gives the error with the leader. */
export function withLeader(error: ConcordError, notLeader: () => ConcordError): ConcordError {
  if (error.code !== 'NOT_LEADER') return error;
  const redirect = notLeader();
  if (error.definite) return redirect;
  const { code, message, details } = redirect;
  return new ConcordError(code, `${message}; the command may still be executed`, { definite: false, details });
}
