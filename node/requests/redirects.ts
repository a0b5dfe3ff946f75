/** Routes clients to the right node: lists the members and leaders, and builds redirect errors. */
import { ConcordError } from '../../protocol/errors.js';
import type { Scheduler } from '../../protocol/platform/env.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import type { Requester } from '../network/client.js';
import type { ClientConnection } from '../network/clients.js';
import type { NodeNetwork } from '../network/network.js';
import type { Groups } from '../replication/groups/groups.js';
import type { Replica } from '../replication/replicas/replica.js';

/**
 * An announcement costs the node a socket write for each client, and an election or a restart has many changes in quick
 * succession. After an announcement to a large fleet, changes therefore wait and share the next one.
 */
const ANNOUNCEMENT_CLIENTS_MIN = 100;
const ANNOUNCEMENT_PAUSE_MS_PER_CLIENT = 0.4;
const ANNOUNCEMENT_PAUSE_MS_MAX = 1000;

export class Redirects {
  readonly #self: string;
  readonly #groups: Groups;
  readonly #network: NodeNetwork;
  /** The `avoided` message, with the members of the last usable cluster map. */
  #avoided: MessageOf<'avoided'> = { kind: 'avoided', members: [], map: 0, down: [] };
  readonly #scheduler: Scheduler;
  readonly #unannounced = new Set<'avoided' | 'leaders'>();
  #isPaused = false;

  constructor(self: string, groups: Groups, network: NodeNetwork, scheduler: Scheduler) {
    this.#scheduler = scheduler;
    this.#self = self;
    this.#groups = groups;
    this.#network = network;
  }

  /** Returns each member's ID and address from the cluster map or, until that is usable, from this node's own list. */
  members(): [id: string, address: string][] {
    const { clusterMap } = this.#groups;
    const members =
      this.#mapVersion > 0 ? clusterMap.members() : this.#network.members.allIds().map((id) => ({ id, address: '' }));
    return [...members].map(({ id, address }) => [id, this.#network.members.addressOf(id) || address]);
  }

  /**
   * The cluster map version that this node can report to clients. It is 0 while a snapshot is replacing the map, and
   * after a restart until the node has reapplied the membership that it knew, as the map could list removed members.
   */
  get #mapVersion(): number {
    const { clusterMap, coordination } = this.#groups;
    return coordination.suspended || coordination.applied < this.#network.members.identity.asOf
      ? 0
      : clusterMap.changedIndex;
  }

  /** Builds the `leaders` message, which is pushed to each client when it connects and whenever the content changes. */
  leadersMessage(): MessageOf<'leaders'> {
    const groups = [...this.#groups.replicas()]
      .filter((replica) => this.#groups.isMemberOf(replica))
      .map(({ raft: { id, term, leader } }): [string, number, string] => [id, term, leader]);
    const { shards } = this.#network;
    return { kind: 'leaders', members: this.members(), groups, shards, map: this.#mapVersion };
  }

  /** `avoided` comes first, because a client starts to route its requests as soon as it has `leaders`. */
  greet(client: ClientConnection): void {
    if (client.acceptsAvoidedMembers) client.push(this.#avoided);
    client.push(this.leadersMessage());
  }

  /** Pushes the slow and drained members to the clients if they have changed. Returns true if the map has changed. */
  announceAvoidedMembers(): boolean {
    const previous = this.#avoided;
    const map = this.#mapVersion;
    if (map === 0 || map === previous.map) return false;
    const { clusterMap } = this.#groups;
    const members = [...clusterMap.members()].map(({ id }) => id).filter((id) => clusterMap.avoidanceOf(id));
    this.#avoided = { ...previous, members, map };
    if (previous.map === 0 || members.join() !== previous.members.join()) this.#announce('avoided');
    return true;
  }

  /** Pushes the members that are down to the clients if they have changed, so that the clients need not poll them. */
  announceDownMembers(): void {
    const down = this.#network.peers.ids().filter((id) => this.#network.isPeerDown(id));
    if (down.join() === this.#avoided.down.join()) return;
    this.#avoided = { ...this.#avoided, down };
    this.#announce('avoided');
  }

  announceLeaders(): void {
    this.#announce('leaders');
  }

  #announce(kind: 'avoided' | 'leaders'): void {
    this.#unannounced.add(kind);
    if (!this.#isPaused) this.#pushUnannounced();
  }

  #pushUnannounced(): void {
    const { clients } = this.#network;
    const avoided = this.#unannounced.delete('avoided') ? this.#avoided : undefined;
    const leaders = this.#unannounced.delete('leaders') ? this.leadersMessage() : undefined;
    for (const client of clients.all()) {
      if (avoided !== undefined && client.acceptsAvoidedMembers) client.push(avoided);
      if (leaders !== undefined) client.push(leaders);
    }
    if (clients.size < ANNOUNCEMENT_CLIENTS_MIN) return;
    this.#isPaused = true;
    this.#scheduler.after(Math.min(clients.size * ANNOUNCEMENT_PAUSE_MS_PER_CLIENT, ANNOUNCEMENT_PAUSE_MS_MAX), () => {
      this.#isPaused = false;
      if (this.#unannounced.size > 0) this.#pushUnannounced();
    });
  }

  /**
   * Makes `clients` resend their waits. A client of any release does that after a change of leader, so the node reports
   * the end of its leadership. A stopped replica keeps its role, and therefore reports a new start in the same term.
   */
  announceDroppedWaits({ raft }: Replica, clients: Iterable<Requester>): void {
    const current = this.leadersMessage();
    const groups = current.groups.filter(([id]) => id !== raft.id);
    groups.push([raft.id, raft.term, '']);
    for (const client of clients) {
      client.push({ ...current, groups });
      if (raft.isLeader) client.push(current);
    }
  }

  /** Builds the redirect for a Raft group of which this node is not a member, from the cluster map. */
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

  /** Builds the error for a command that this node cannot run because it does not lead the Raft group. */
  notLeaderError(replica: Replica): ConcordError {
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

/** Adds the current leader, which `notLeader` provides, to a replica's `NOT_LEADER` error. */
export function withLeaderHint(error: ConcordError, notLeader: () => ConcordError): ConcordError {
  if (error.code !== 'NOT_LEADER') return error;
  const redirect = notLeader();
  if (error.definite) return redirect;
  const { code, message, details } = redirect;
  return new ConcordError(code, `${message}; the command may still be executed`, { definite: false, details });
}
