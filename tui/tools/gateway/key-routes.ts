/** The routes of the cache. */
import * as z from 'zod';
import type { KeyEvent, KeyWatch } from '../../../protocol/client/types.js';
import { LIMITS } from '../../../protocol/limits.js';
import { delay } from '../../platform/control-flow.js';
import { BYTES_TYPE, JSON_TYPE, stringify } from './bodies.js';
import { CONDITION_HEADERS, checkReadConditions, toEtag, toWriteCondition, VERSIONED, withEtag } from './conditions.js';
import { badRequest, HttpError, stopping, toProblem } from './problems.js';
import { defineRoute, FENCE_HEADER, integer, NAME, RawResponse } from './route.js';

const HEARTBEAT_INTERVAL_MS = 15_000;
const durability = z
  .enum(['quorum', 'memory'])
  .default('quorum')
  .describe('Responds once the write is on the disks of a majority, or in the memory of two nodes.');
const KEY = { path: '/keys/{key}', headers: CONDITION_HEADERS };

const formatEvent = (name: string, data: unknown) => `event: ${name}\ndata: ${stringify(data)}\n\n`;

/** A `Promise.race` per heartbeat would leak memory for as long as `next` is pending. */
async function* sendHeartbeatsUntil<T>(next: Promise<T>): AsyncGenerator<string, T> {
  const settled = new AbortController();
  void Promise.allSettled([next]).then(() => settled.abort());
  for (;;) {
    await delay(HEARTBEAT_INTERVAL_MS, settled.signal);
    if (settled.signal.aborted) return await next;
    yield ':\n\n';
  }
}

/** The last event is always `error`, so that the caller learns why the watch has ended. */
async function* streamEvents(watch: KeyWatch, initial: KeyEvent[], causeOfEnd: () => unknown) {
  try {
    for (const event of initial.splice(0)) yield formatEvent(event.kind, event);
    yield formatEvent('ready', {});
    for (;;) {
      const { done, value } = yield* sendHeartbeatsUntil(watch.next());
      if (done) throw causeOfEnd();
      yield formatEvent(value.kind, value);
    }
  } catch (error) {
    yield formatEvent('error', toProblem(error));
  } finally {
    watch.close();
  }
}

export const KEY_ROUTES = [
  defineRoute({
    ...KEY,
    id: 'getKey',
    method: 'GET',
    summary: "Read a key's value",
    result: 'value',
    async run({ cluster, name, request: { headers }, options }) {
      const entry = await cluster.cache().entry(name, options);
      if (entry === undefined)
        throw new HttpError(404, 'NOT_FOUND', `key ${name} does not exist`, 'Check the key, which may have expired.');
      const { value, version } = entry;
      const respond = (type: string, content: string | Buffer) =>
        checkReadConditions(headers, version) ??
        new RawResponse(200, { 'content-type': type, etag: toEtag(version) }, content);
      if (Buffer.isBuffer(value) && headers.accept !== JSON_TYPE) return respond(BYTES_TYPE, value);
      if (typeof value === 'string' && headers.accept === 'text/plain')
        return respond('text/plain; charset=utf-8', value);
      return respond(JSON_TYPE, stringify(value));
    },
  }),
  defineRoute({
    ...KEY,
    id: 'putKey',
    method: 'PUT',
    summary: 'Set a key to JSON, a string or bytes',
    query: { expire_ms: integer('The time until the key expires. 0 means no expiry.').default(0), durability },
    takes: 'value',
    result: VERSIONED,
    async run({ cluster, client, name, request, query, body, options }) {
      const condition = await toWriteCondition(request.headers, () => cluster.cache().entry(name, options));
      const { version } = await client.writes.run(query.durability, () =>
        cluster.cache().set(name, body['value'], { ...options, ...query, ...condition }),
      );
      return withEtag({ version });
    },
  }),
  defineRoute({
    ...KEY,
    id: 'deleteKey',
    method: 'DELETE',
    summary: 'Delete a key, if it exists',
    query: { durability },
    result: VERSIONED,
    async run({ cluster, client, name, request, query, options }) {
      const condition = await toWriteCondition(request.headers, () => cluster.cache().entry(name, options));
      const { version } = await client.writes.run(query.durability, () =>
        cluster.cache().delete(name, { ...options, ...query, ...condition }),
      );
      return { version };
    },
  }),
  defineRoute({
    id: 'incrementKey',
    method: 'POST',
    path: '/keys/{key}/increment',
    summary: 'Add to an integer atomically',
    headers: FENCE_HEADER,
    body: {
      by: z.int().default(1),
      expire_ms: integer('If the request creates the key, the time until the key expires. 0 means no expiry.').default(
        0,
      ),
      durability,
    },
    example: { by: 1 },
    result: z.object({ value: z.int(), ttl_ms: integer('The time until the key expires, or null.').nullable() }),
    async run({ cluster, client, name, body: { by, ...settings }, options }) {
      const { value, ttl_ms } = await client.writes.run(settings.durability, () =>
        cluster.cache().incrementWithTtl(name, by, { ...options, ...settings }),
      );
      return { value, ttl_ms: Number.isFinite(ttl_ms) ? Math.ceil(ttl_ms) : null };
    },
  }),
  defineRoute({
    id: 'watchKeys',
    method: 'GET',
    path: '/watch',
    summary: 'Watch a key or a prefix, as server-sent events',
    query: {
      key: NAME.exactOptional().describe('The key to watch.'),
      prefix: z
        .string()
        .max(LIMITS.name_length_max)
        .exactOptional()
        .describe('The start of the keys to watch, instead of `key`.'),
    },
    result: 'events',
    async run({ cluster, query: { key, prefix }, options, signal }) {
      if ((key === undefined) === (prefix === undefined)) throw badRequest('a watch needs either `key` or `prefix`');
      let outage: unknown;
      const onError = (error: unknown) => {
        outage = error;
        watch.close();
      };
      const settings = { ...options, signal, onError };
      const watch = key ? cluster.cache().watch(key, settings) : cluster.cache().watchPrefix(prefix ?? '', settings);
      const initial = await watch.takeInitial().catch((error) => Promise.reject(outage ?? error));
      // nginx buffers a response without the second header.
      const headers = { 'content-type': 'text/event-stream', 'x-accel-buffering': 'no' };
      return new RawResponse(
        200,
        headers,
        streamEvents(watch, initial, () => outage ?? stopping()),
      );
    },
  }),
];
