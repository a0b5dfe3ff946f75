/** The routes of the cache. */
import * as z from 'zod';
import type { CacheHandle } from '../../../protocol/client/cache/cache-handle.js';
import { LIMITS } from '../../../protocol/limits.js';
import { BYTES_TYPE, JSON_TYPE, stringify } from '../bodies.js';
import {
  CONDITION_HEADERS,
  checkReadConditions,
  toEtag,
  VERSIONED,
  withEtag,
  writeConditionally,
} from '../conditions.js';
import { prefers } from '../media-types.js';
import { badRequest, HttpError } from '../problems.js';
import { defineRoute, FENCE_HEADER, integer, lifetime, NAME, RawResponse } from '../route.js';
import { openWatchStream } from '../watch-stream.js';

const VARY = { vary: 'Accept' };
const durability = z
  .enum(['quorum', 'memory'])
  .default('quorum')
  .describe('Responds once the write is on the disks of a majority, or in the memory of two nodes.');
const evictable = z
  .boolean()
  .exactOptional()
  .describe('Lets the cluster delete the key, least recently used first, once evictable keys exceed their budget.');
const KEY = { path: '/keys/{key}', headers: CONDITION_HEADERS };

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
        checkReadConditions(headers, version, VARY) ??
        new RawResponse(200, { 'content-type': type, etag: toEtag(version), ...VARY }, content);
      if (Buffer.isBuffer(value) && !prefers(headers.accept, JSON_TYPE, BYTES_TYPE)) return respond(BYTES_TYPE, value);
      if (typeof value === 'string' && prefers(headers.accept, 'text/plain', JSON_TYPE))
        return respond('text/plain; charset=utf-8', value);
      return respond(JSON_TYPE, stringify(value));
    },
  }),
  defineRoute({
    ...KEY,
    id: 'putKey',
    method: 'PUT',
    summary: 'Set a key to JSON, a string or bytes',
    query: {
      expire_ms: lifetime('The time until the key expires, or `never`, which is the default.'),
      durability,
      evictable,
    },
    takes: 'value',
    result: VERSIONED,
    async run(call) {
      const { cluster, client, name, query, body, options } = call;
      const { version } = await writeConditionally(
        call,
        () => (cluster.cache() as CacheHandle<unknown>).readForWrite(name, options),
        (condition) =>
          client.writes.run(query.durability, () =>
            cluster.cache().set(name, body['value'], { ...options, ...query, ...condition }),
          ),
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
    async run(call) {
      const { cluster, client, name, query, options } = call;
      const { version } = await writeConditionally(
        call,
        () => (cluster.cache() as CacheHandle<unknown>).readForWrite(name, options),
        (condition) =>
          client.writes.run(query.durability, () =>
            cluster.cache().delete(name, { ...options, ...query, ...condition }),
          ),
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
      expire_ms: lifetime(
        'If the request creates the key, the time until the key expires, or `never`, which is the default.',
      ),
      durability,
      evictable,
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
    async run(call) {
      const { key, prefix } = call.query;
      if ((key === undefined) === (prefix === undefined)) throw badRequest('a watch needs either `key` or `prefix`');
      return await openWatchStream(call, key ?? prefix ?? '', key === undefined);
    },
  }),
];
