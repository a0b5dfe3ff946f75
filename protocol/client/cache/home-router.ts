/**
 * Routes the calls for a key to its home node: the leader of its shard, or a substitute if that node's cache cannot
 * serve. All clients choose the same node, so the key's cache line stays in one cache. Any choice is coherent.
 */
import type { ConcordError } from '../../errors.js';
import { READ_FLAGS } from '../../schema/services/cache.js';
import { shardGroupName, shardOf } from '../../schema/shards.js';
import type { Link } from '../links/link.js';
import { Query, type QueryRoute, type QuerySpec } from '../session/calls/query.js';
import type { ClusterConnection } from '../session/connection.js';
import { WriteOrder } from './write-order.js';

/** The minimum interval, and the timeout, of the reads that check whether a node's cache has its lease again. */
const LEASE_PROBE_MS = 1000;

export class HomeRouter {
  readonly #connection: ClusterConnection;
  readonly #writeOrder: WriteOrder;
  /** A home stays in place while its shard has no leader, so that an election moves each cache line at most once. */
  readonly #lastLeaderByShard: string[] = [];
  /** The nodes whose caches have no lease, each with the earliest time of its next probe. */
  readonly #probeTimeByLink = new WeakMap<Link, number>();

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
    this.#writeOrder = new WriteOrder(connection.timers, (link) => this.#canServe(link));
  }

  /** Returns undefined if the call goes to the `node` that it names, or to the client's first available node. */
  routeRead(key: string, node: string): QueryRoute | undefined {
    const { env, settings } = this.#connection;
    // Without `follow`, a rejection is final, so the restart of any home would fail calls.
    if (node !== '' || env.usesTextbookCache || !settings.follow) return undefined;
    return { chooseLink: (tried) => this.#chooseLink(key, tried), onRejected: this.#onRejected };
  }

  routeWrite(key: string, node: string): QueryRoute | undefined {
    const route = this.routeRead(key, node);
    return route && this.#writeOrder.wrap(key, route);
  }

  #chooseLink(key: string, tried: ReadonlySet<Link>): Link | undefined {
    const { links } = this.#connection;
    const shard = shardOf(key, links.shards);
    const leader = links.leaderOf(shardGroupName(shard)) || (this.#lastLeaderByShard[shard] ?? '');
    this.#lastLeaderByShard[shard] = leader;
    for (const node of this.#candidates(shard, leader)) {
      const link = links.connectedLink(node);
      if (link === undefined || tried.has(link)) continue;
      if (this.#canServe(link)) return link;
      this.#probeLease(link, key);
    }
    return links.firstAvailable(tried);
  }

  /** The order of the substitutes depends only on the shard and the cluster map, on which all clients agree. */
  *#candidates(shard: number, leader: string): Iterable<string> {
    yield leader;
    const { links } = this.#connection;
    const nodes = links.members.map(({ id }) => id).sort();
    nodes.unshift(...nodes.splice(shard % nodes.length));
    yield* nodes.sort((a, b) => Number(links.isAvoided(a)) - Number(links.isAvoided(b)));
  }

  #canServe(link: Link): boolean {
    return !link.isStopping && !link.isCutOff && !this.#probeTimeByLink.has(link);
  }

  readonly #onRejected = (error: ConcordError, link: Link): void => {
    if (isLeaseError(error)) this.#probeTimeByLink.set(link, this.#connection.timers.now() + LEASE_PROBE_MS);
  };

  /** A cache without a lease takes 100 ms to reject a request, so no call of the application serves as the probe. */
  #probeLease(link: Link, key: string): void {
    const { timers, queries } = this.#connection;
    const due_ms = this.#probeTimeByLink.get(link);
    if (due_ms === undefined || timers.now() < due_ms) return;
    this.#probeTimeByLink.set(link, timers.now() + LEASE_PROBE_MS);
    const flags = READ_FLAGS.noValue;
    const spec: QuerySpec = {
      node: link.node,
      group: '',
      needsLeader: false,
      followsRedirects: false,
      hasEffect: false,
      buildMessage: (correlation, deadline_ms) => ({ kind: 'cache_read', correlation, deadline_ms, key, flags }),
      onResponse: () => this.#probeTimeByLink.delete(link),
      onFailure: (error) => {
        if (!isLeaseError(error)) this.#probeTimeByLink.delete(link);
      },
    };
    new Query(queries, spec, LEASE_PROBE_MS);
  }
}

/** A cache that cannot reach one shard still serves the others. */
function isLeaseError({ code, details }: ConcordError): boolean {
  return code === 'NO_LEADER' && details['unreachable_shard'] === undefined;
}
