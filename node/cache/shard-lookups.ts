/**
 * Serves the misses of a node's cache from the node's own replica of the shard, and decides which keys get a cache line.
 * Each read has its own lookup, so none gets a result from before it began. The lookups of one loop iteration share a
 * read index.
 */
import type { CacheHost } from '../../protocol/client/cache/host.js';
import { createLookup } from '../../protocol/coherence/lookup.js';
import { ABSENT_LOOKUPS_MAX, RecentReads } from '../../protocol/coherence/recent-reads.js';
import { decode } from '../../protocol/encoding/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import type { ResultOf } from '../../protocol/schema/operations.js';
import { READ_FLAGS } from '../../protocol/schema/services/cache.js';
import { shardGroupName, shardOf } from '../../protocol/schema/shards.js';
import type { MessageOf, WireMessage } from '../../protocol/wire/messages.js';
import { type Requester, replaceResponse } from '../network/client.js';

type CacheRead = MessageOf<'cache_read'>;

export interface LocalShards {
  has(group: string): boolean;
  /** Serves a linearizable read, and always responds. */
  read(client: Requester, message: MessageOf<'read'>): void;
}

export interface LookupHandlers<R> {
  /** `reply` is the result of the `cache_read`. The client's connection has capacity for it. */
  onLookedUp(request: R, reply: unknown): void;
  onError(request: R, error: ConcordError): void;
}

export class ShardLookups<R extends { readonly client: Requester; readonly key: string }> {
  /** The reads whose lookup is in flight. The result of a read that is removed from this set is discarded. */
  readonly inFlight = new Set<R>();
  readonly #host: CacheHost<R>;
  readonly #shards: LocalShards;
  readonly #handlers: LookupHandlers<R>;
  /** Kept apart from `LineAdmission`, so that a flood of absent keys does not keep existing ones out of the cache. */
  readonly #absentKeys: RecentReads;

  constructor(host: CacheHost<R>, shards: LocalShards, handlers: LookupHandlers<R>) {
    this.#host = host;
    this.#shards = shards;
    this.#handlers = handlers;
    this.#absentKeys = new RecentReads(host.controller.limits);
  }

  /** Serves a read with `READ_FLAGS.lookup` that has missed the cache. */
  read(request: R, read: CacheRead): void {
    const { key, flags } = read;
    const { controller, links } = this.#host;
    const group = links.shards === 0 ? '' : shardGroupName(shardOf(key, links.shards));
    const prefersLine = !(flags & READ_FLAGS.ttl) && (controller.isRequesting(key) || this.#isOftenAbsent(key));
    if (prefersLine || !this.#host.hasLease() || !this.#shards.has(group)) {
      // If a write invalidates the cache line, the earlier reads must not make the next miss take it again.
      this.#absentKeys.delete(key);
      this.#fallBack(request, read);
      return;
    }
    const { client } = request;
    const requester = replaceResponse(client, (response) => response);
    requester.mustDefer = (result) => client.mustDefer?.(result, 'lookup') === true;
    requester.queueLargeResponse = (produce) => client.queueLargeResponse(produce, 'lookup');
    requester.respond = (response) => {
      if (this.inFlight.delete(request)) this.#onResponse(request, read, response);
    };
    const no_value = (flags & (READ_FLAGS.noValue | READ_FLAGS.ttl)) !== 0;
    this.inFlight.add(request);
    this.#shards.read(
      requester,
      createLookup(read, group, { no_value, evicted_grant: controller.evictedGrantOf(key) }),
    );
  }

  /** Removes and returns the reads in flight: those of `keys`, or all. */
  abandon(keys?: ReadonlySet<string>): R[] {
    return [...this.inFlight].filter((request) => (keys?.has(request.key) ?? true) && this.inFlight.delete(request));
  }

  #isOftenAbsent(key: string): boolean {
    return this.#absentKeys.countOf(key, this.#host.timers.now()) >= ABSENT_LOOKUPS_MAX;
  }

  /** Counts a read that a lookup can serve. Returns true if it should take the cache line instead. */
  #admit({ key, flags }: CacheRead, value: Buffer | null, version: number): boolean {
    const { controller, timers } = this.#host;
    if (flags & (READ_FLAGS.ttl | READ_FLAGS.forWrite)) return false;
    if (value === null) this.#absentKeys.add(key, 0, timers.now());
    return value !== null && controller.admission.admit(key, version, value.length, timers.now());
  }

  #onResponse(request: R, read: CacheRead, response: WireMessage): void {
    // A request for the cache line would add to the load that has caused these errors.
    if (response.kind === 'failure' && (response.code === 'OVERLOADED' || response.code === 'DEADLINE')) {
      this.#handlers.onError(request, new ConcordError(response.code, response.message));
      return;
    }
    const { key, flags } = read;
    const found =
      response.kind === 'reply' && response.ok ? (decode(response.result) as ResultOf<'line.lookup'>) : null;
    const [value = null, version = 0, ttl_ms = 0] = found ?? [];
    if (found === null || this.#admit(read, value, version)) {
      this.#fallBack(request, read);
      return;
    }
    const { controller } = this.#host;
    const reply = [value, version, controller.stateOf(key) ?? 'I', 'miss'];
    if (!(flags & READ_FLAGS.forWrite)) controller.history.counts.misses++;
    if (flags & READ_FLAGS.ttl) reply.push(ttl_ms);
    this.#handlers.onLookedUp(request, reply);
  }

  #fallBack(request: R, { key, flags }: CacheRead): void {
    if (flags & READ_FLAGS.ttl) this.#handlers.onLookedUp(request, null);
    else this.#host.read(key, request, (flags & READ_FLAGS.forWrite) !== 0);
  }
}
