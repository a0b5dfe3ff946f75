/**
 * A cache as a third party would write it from the wire specification of release 0.2.0: it serves a copy until it
 * receives a recall or its lease ends, whatever its session's TTL. It shares no code with Concord's own caches, and uses
 * the client library only to open sessions and to send commands.
 */
import type { Cluster } from '../../../../protocol/client/types.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { OPERATIONS, type ResultOf } from '../../../../protocol/schema/operations.js';
import { HELD_LINE_STATE, TAKE_MODE } from '../../../../protocol/schema/services/cache.js';
import { type Connection, dial } from '../../../../protocol/wire/connection.js';
import type { WireMessage } from '../../../../protocol/wire/messages.js';
import { hello } from '../../../support/protocol/handshake-messages.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulatedProcess } from '../../environment/time.js';

const NAME = 'foreign';
const SHARD = 's0';
const POLL_INTERVAL_MS = 400;
/** The share of its TTL for which a client can rely on a session, because clock rates can differ by 5 %. */
const LEASE_SHARE = 0.95 / 1.05;

type Recalls = readonly (readonly [key: string, grant: number, keep: number])[];

/** Caches the keys of a cluster that has one shard. */
export class ForeignCache {
  readonly name = NAME;
  readonly client: Cluster;
  hitCount = 0;
  grantCount = 0;
  readonly #cluster: SimulatedCluster;
  readonly #process: SimulatedProcess;
  readonly #ttl_ms: number;
  readonly #connections = new Map<string, Connection>();
  readonly #copies = new Map<string, { readonly grant: number; readonly value: unknown }>();
  /** The newest recalled grant of each key, because a recall can overtake its grant. */
  readonly #recalledGrants = new Map<string, number>();
  readonly #responseHandlers = new Map<number, (response: WireMessage) => void>();
  #lastCorrelation = 0;
  #session = 0;
  #leaseEnd = 0;

  static async start(cluster: SimulatedCluster, ttl_ms: number): Promise<ForeignCache> {
    const cache = new ForeignCache(cluster, await cluster.result(cluster.client(NAME, { ttl_ms })), ttl_ms);
    // The client library opens its session with the first command.
    await cluster.result(cache.client.command('line.read', [], { key: NAME }));
    await cluster.advance(2 * POLL_INTERVAL_MS);
    return cache;
  }

  private constructor(cluster: SimulatedCluster, client: Cluster, ttl_ms: number) {
    this.#cluster = cluster;
    this.client = client;
    this.#process = cluster.processOf(NAME);
    this.#ttl_ms = ttl_ms;
    this.#poll();
  }

  /** Returns the key's value, or null if it has none. Calls must not overlap. */
  async read(key: string, mode: number = TAKE_MODE.S, timeout_ms = 20_000): Promise<unknown> {
    const copy = this.#copies.get(key);
    if (copy !== undefined && this.#process.now() < this.#leaseEnd) {
      this.hitCount++;
      return copy.value;
    }
    this.#copies.delete(key);
    const session = this.client.session.id;
    const receipt = await this.client.command('line.take', [mode, 0], { key, timeout_ms });
    const [grant, , [bytes]] = receipt.value as ResultOf<'line.take'>;
    const value = bytes && decode(bytes);
    if (grant > 0) this.grantCount++;
    if (grant > (this.#recalledGrants.get(key) ?? 0) && session === this.#session)
      this.#copies.set(key, { grant, value });
    return value;
  }

  /** Sends `keepalive` and `line.watch` to every node, which saves tracking the leaders. */
  #poll(): void {
    this.#process.after(POLL_INTERVAL_MS, () => this.#poll());
    const session = this.client.session.id;
    if (session !== this.#session) {
      this.#session = session;
      this.#leaseEnd = 0;
      this.#copies.clear();
    }
    for (const node of this.#cluster.ids) {
      const connection = this.#connections.get(node) ?? this.#connect(node);
      if (!connection.isOpen || session === 0) continue;
      const leaseEnd = this.#process.now() + this.#ttl_ms * LEASE_SHARE;
      const onRenewed = (response: WireMessage) => {
        if (response.kind === 'answer') this.#leaseEnd = Math.max(this.#leaseEnd, leaseEnd);
      };
      connection.send({ kind: 'keepalive', correlation: this.#expectResponse(onRenewed), session });
      const onWatching = (response: WireMessage) => {
        if (response.kind === 'reply' && response.ok) this.#relinquish((decode(response.result) as [Recalls])[0]);
      };
      connection.send({
        kind: 'read',
        correlation: this.#expectResponse(onWatching),
        deadline_ms: POLL_INTERVAL_MS,
        group: SHARD,
        name: '',
        fence: '',
        operation: OPERATIONS['line.watch'].number,
        body: encode([session]),
      });
    }
  }

  /** Returns a new correlation ID. Its response is ignored if the session has changed by then. */
  #expectResponse(handle: (response: WireMessage) => void): number {
    const session = this.#session;
    this.#responseHandlers.set(++this.#lastCorrelation, (response) => {
      if (session === this.#session) handle(response);
    });
    return this.#lastCorrelation;
  }

  #connect(node: string): Connection {
    const { network, random } = this.#cluster;
    const env = { scheduler: this.#process, network: network.forProcess(this.#process), random };
    const connection = dial(env, this.#cluster.address(node), hello({ id: NAME }), {
      onReady() {},
      onMessage: (_, message) => {
        if (message.kind === 'recalls') this.#relinquish(message.recalls);
        else if ('correlation' in message) this.#responseHandlers.get(message.correlation)?.(message);
      },
      onClose: () => this.#connections.delete(node),
    });
    this.#connections.set(node, connection);
    return connection;
  }

  #relinquish(recalls: Recalls): void {
    for (const [key, grant] of recalls) {
      this.#recalledGrants.set(key, Math.max(grant, this.#recalledGrants.get(key) ?? 0));
      if (this.#copies.get(key)?.grant === grant) this.#copies.delete(key);
      // After a failure, the next `line.watch` repeats the recall.
      this.client.command('line.give', [[key, grant, HELD_LINE_STATE.I, 0, null]], { key }).catch(ignoreCallFailure);
    }
  }
}

export function ignoreCallFailure(error: unknown): void {
  if (!(error instanceof ConcordError)) throw error;
}
