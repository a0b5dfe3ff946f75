/**
 * Counts the clients that have a session but have not reconnected to this node since its start. If a rolling restart
 * went on without them, their handshakes would pile up at two nodes, and they could reach no leader within their TTL.
 */
import type { Scheduler } from '../../../protocol/platform/env.js';
import { ownValue } from '../../../protocol/util/records.js';
import type { StatusSources } from './node-status.js';

/** The wait ends this long after the node's start. */
const CLIENT_WAIT_MS = 60_000;
/** The wait ends if no further client has returned for this long, which is twice a client's longest redial backoff. */
const CLIENT_QUIET_MS = 3000;

type ClientSources = Pick<StatusSources, 'options' | 'groups' | 'network'>;

export class ReturningClients {
  readonly #scheduler: Scheduler;
  readonly #sources: ClientSources;
  /** The sessions that were open when the wait began, so that no new client can extend it. Null outside the wait. */
  #sessions: number[] | null = null;
  /** The highest number so far, so that a client that keeps reconnecting cannot extend the wait. */
  #returnedCount = 0;
  #progressAt = 0;
  #endsAt: number;

  constructor(scheduler: Scheduler, sources: ClientSources) {
    this.#scheduler = scheduler;
    this.#sources = sources;
    this.#endsAt = scheduler.now() + CLIENT_WAIT_MS;
  }

  /** Call it only if the node is otherwise ready: after it has returned null once, it always does. */
  describeWait(): string | null {
    const count = this.#advance();
    if (count > 0) return `the node is waiting for ${count} ${count === 1 ? 'client' : 'clients'} to reconnect`;
    return this.#finish();
  }

  /** Begins or advances the wait, once the node has caught up and so knows the open sessions. */
  countAwaited(): number {
    return this.#sources.network.members.gossip.isStarting ? 0 : this.#advance();
  }

  #advance(): number {
    const now = this.#scheduler.now();
    if (now >= this.#endsAt || !this.#haveOthersKeptQuorum()) {
      // Before the wait, the links to the other members may still be opening.
      if (this.#sessions !== null) this.#finish();
      return 0;
    }
    if (this.#sessions === null) {
      const { groups, network } = this.#sources;
      this.#sessions = [...groups.sessions.all()].flatMap(({ id, client }) =>
        network.clients.isNode(client) ? [] : id,
      );
      this.#progressAt = now;
    }
    const { returned, missing } = this.#countClients(this.#sessions);
    if (returned > this.#returnedCount) [this.#returnedCount, this.#progressAt] = [returned, now];
    if (missing === 0 || now - this.#progressAt >= CLIENT_QUIET_MS) {
      this.#finish();
      return 0;
    }
    // Only the quorum probe of a node with `http` advances the wait regularly.
    this.#sources.network.members.gossip.setAwaitsClients(Boolean(this.#sources.options.http));
    return missing;
  }

  #finish(): null {
    this.#sessions = null;
    this.#sources.network.members.gossip.setAwaitsClients(false);
    this.#endsAt = Number.NEGATIVE_INFINITY;
    return null;
  }

  /** A connection names its client but not its session, and several clients can have one name. */
  #countClients(ids: readonly number[]): { returned: number; missing: number } {
    const { groups, network } = this.#sources;
    const connectionsByName = new Map<string, number>();
    // A relayed connection breaks when its relay restarts, which can be the next step of the rolling restart.
    for (const { name, isKeepaliveThread, origin } of network.clients.all())
      if (!isKeepaliveThread && origin?.claimed_address == null)
        connectionsByName.set(name, (connectionsByName.get(name) ?? 0) + 1);
    const names = ids.flatMap((id) => groups.sessions.find(id)?.client ?? []);
    let returned = 0;
    for (const name of names) {
      const connections = connectionsByName.get(name) ?? 0;
      if (connections > 0) returned++;
      connectionsByName.set(name, connections - 1);
    }
    return { returned, missing: names.length - returned };
  }

  /**
   * True if members that have been running since before this node's start form a quorum of `c` without it. They are
   * then ready, so the wait cannot leave a load balancer without nodes, as it could if all nodes started together.
   */
  #haveOthersKeptQuorum(): boolean {
    const { options, groups, network } = this.#sources;
    const { features, gossip, directAddresses } = network.members;
    const steady = network.peers
      .connected()
      .filter((id) => features.get(id, 'start') === ownValue(options.identity.met, id) && !gossip.isPeerBehind(id));
    return steady.some((peer) =>
      groups.coordination.raft.isQuorum(
        (id) => id === peer || (steady.includes(id) && directAddresses.hasReportedLink(peer, id)),
      ),
    );
  }
}
