/** Declares a route. Its validation, its types and its OpenAPI operation all follow from the declaration. */

import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import type { Readable } from 'node:stream';
import * as z from 'zod';
import type { Client } from '../../protocol/client/cluster.js';
import { onAbort } from '../../protocol/client/session/abort.js';
import type { CallOptions, OperationOptions } from '../../protocol/client/types.js';
import type { Field, FieldValue } from '../../protocol/encoding/fields.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Param } from '../../protocol/schema/primitives/params.js';
import { JOB_CHUNK_SERVICE } from '../../protocol/schema/services/queues/job-chunks.js';
import type { PooledClient } from './client-pool.js';
import { GATEWAY_LIMITS } from './limits.js';
import type { ResponseBuffers } from './response-buffers.js';

export const HEADERS = {
  'concord-fence':
    'The `fence` of a lease. The request fails with `FENCED` if the cluster has seen a higher token of that lock.',
  'idempotency-key':
    "A unique text that makes a retry safe. A retry adds no job, for the queue's `dedup_window_ms` (default: 5 minutes), and a retry of an acquire returns the same lease while that lease lasts.",
  'if-match': 'The `ETag` that the key or file must have, a list of alternatives, or `*` if it must exist.',
  'if-none-match':
    'Each `ETag` that the key or file must not have, or `*` if it must not exist. Otherwise a read gets 304, and a write 412.',
  'if-modified-since':
    'The `Last-Modified` date that the caller has. If the file is unchanged, the response is 304. Ignored with `If-None-Match`.',
  'if-unmodified-since':
    'The request fails with 412 if the file has changed since this `Last-Modified` date. Ignored with `If-Match`.',
  'concord-metadata':
    'The metadata of the file: a JSON object of strings, such as `{"owner": "ada"}`, with `\\u` escapes beyond ASCII. Default: unchanged in a conditional request, otherwise none.',
  range: 'One range of bytes, such as `bytes=0-1023` or `bytes=-100`.',
  'if-range': 'The `ETag` or `Last-Modified` date that the file must have for `Range` to apply.',
};

export interface RouteCall<Query, Body> {
  readonly cluster: Client;
  readonly client: PooledClient;
  readonly request: IncomingMessage;
  /** The first path parameter: a queue, a lock, a key or the path of a file. */
  readonly name: string;
  /** The path parameter `id`. */
  readonly id: number;
  /** The path parameter `schedule`. */
  readonly schedule: string;
  readonly query: Query;
  readonly body: Body;
  readonly options: CallOptions & { readonly timeout_ms: number };
  /** Has `signal`, and only the caller's own `timeout_ms`, so that the default timeout restarts with each chunk. */
  readonly downloadOptions: CallOptions;
  /** Aborted if the caller disconnects or the gateway shuts down. */
  readonly signal: AbortSignal;
  readonly buffers: ResponseBuffers;
  /** Reserves the memory for streaming `length` bytes until the response ends. Call it once. @throws HttpError 429 */
  admitTransfer(length: number): void;
}

/** Resolves when the connection can take more, or has closed. */
export type WriteChunk = (text: string) => Promise<void> | undefined;

/** A response that needs its own status or headers. */
export class RawResponse {
  readonly status: number;
  readonly headers: OutgoingHttpHeaders;
  readonly content: string | Buffer | Readable | ((write: WriteChunk) => Promise<void>);

  constructor(status: number, headers: OutgoingHttpHeaders, content: RawResponse['content'] = '') {
    this.status = status;
    this.headers = headers;
    this.content = content;
  }
}

type Fields<Shape extends z.ZodRawShape> = z.infer<z.ZodObject<Shape>>;

export interface Route<
  Query extends z.ZodRawShape = z.ZodRawShape,
  Body extends z.ZodRawShape = z.ZodRawShape,
  Result = unknown,
> {
  readonly id: string;
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE';
  /** Relative to `/v1`. A final `{key}` or `{path}` can contain slashes. */
  readonly path: string;
  readonly summary: string;
  readonly headers?: readonly (keyof typeof HEADERS)[];
  readonly query?: Query;
  /** The fields of a JSON body. */
  readonly body?: Body;
  /** Default: that of `GATEWAY_LIMITS`. */
  readonly body_bytes_max?: number;
  readonly example?: object;
  /** A body without fields. A `value` becomes `body.value`, and the route reads a `file` from `request`. */
  readonly takes?: 'value' | 'file';
  readonly result: z.ZodType<Result> | 'value' | 'file' | 'events';
  run(call: RouteCall<Fields<Query>, Fields<Body>>): Promise<NoInfer<Result> | RawResponse>;
}

export function defineRoute<Query extends z.ZodRawShape, Body extends z.ZodRawShape, Result>(
  route: Route<Query, Body, Result>,
): Route {
  return route as Route;
}

export const integer = (description: string, min = 0, max = Number.MAX_SAFE_INTEGER) =>
  z.int().min(min).max(max).describe(description);

const LIFETIME_RULE = 'it must be a whole number of milliseconds above 0, or "never"';
/** 0 is what a computed lifetime becomes when no time is left, so it must not mean `never`. */
export const lifetime = (description: string) =>
  z
    .union([z.int().min(1, LIFETIME_RULE), z.enum(['never'])], LIFETIME_RULE)
    .describe(description)
    .transform((ms) => (ms === 'never' ? Number.POSITIVE_INFINITY : ms))
    .exactOptional();

/** Zod would create an error for each invalid entry. The library reports the exact limit. */
const ENTRIES_MAX = 1000;
const TEXT_BY_NAME = z.preprocess(
  (input, context) => {
    if (typeof input === 'object' && Object.keys(input ?? {}).length > ENTRIES_MAX)
      context.addIssue('it has too many entries');
    return input;
  },
  z.record(z.string(), z.string()),
);

export function toSchema(declared: Field<unknown> & Pick<Param, 'help' | 'default'>): z.ZodType {
  const { help } = declared;
  const { shape, bound } = declared.shape?.kind === 'orNull' ? declared.shape.field : declared;
  if (shape?.kind === 'flag') return z.boolean().describe(help);
  if (shape?.kind === 'oneOf') return z.enum(shape.choices).describe(help);
  if (shape?.kind === 'text') return z.string().max(shape.max).describe(help);
  if (shape?.kind !== 'integer') return TEXT_BY_NAME.describe(help);
  const { min, max } = bound?.kind === 'range' ? bound : shape;
  return integer(help, declared.default === 0 ? 0 : min, max);
}

/** Derives the fields of a body or a result from declared parameters. A field whose default is null is optional. */
export function schemaOf<P extends Param>(declared: readonly P[]) {
  const fields = declared.map((item) => {
    const schema = toSchema(item);
    if (item.default === undefined) return [item.key, schema];
    return [item.key, item.default === null ? schema.exactOptional() : schema.default(item.default)];
  });
  return Object.fromEntries(fields) as { [Item in P as Item['key']]: z.ZodType<FieldValue<Item>> };
}

export const FENCE_HEADER = ['concord-fence'] as const;
export const NAME = z.string().min(1).max(LIMITS.name_length_max);
export const WAIT_MS = integer('How long to wait, in milliseconds.', 0, GATEWAY_LIMITS.wait_ms_max);
export const VALUE = z
  .unknown()
  .describe(
    'Any JSON value. Bytes are `{"$bytes": "AP8="}` and a date is `{"$date": "2030-01-01T00:00:00.000Z"}`, in exactly these forms.',
  );
export const JOB_VALUE = VALUE.describe(
  `${VALUE.description} It can have ${JOB_CHUNK_SERVICE.limits.chunked_value_bytes_max.value >> 20} MiB.`,
);
export const COMMON_QUERY = {
  timeout_ms: integer(
    "The timeout of the gateway's request to the cluster, without `wait_ms`. Default: `--timeout` (5,000), plus 1,000 per MB of an uploaded job body or result.",
    1,
    60_000,
  ).exactOptional(),
};

export const parametersOf = ({ path }: Route) => Array.from(path.matchAll(/\{(\w+)\}/g), ([, name]) => name as string);

/**
 * Runs a command that waits. The connection does not count as idle during the wait. HTTP cannot report an outage and
 * keep waiting, as the library does, so an outage ends the wait once the request's timeout has passed.
 */
export async function runWait<T>(
  { request, options, signal }: RouteCall<unknown, unknown>,
  wait_ms: number,
  run: (options: OperationOptions & { readonly timeout_ms: number }) => Promise<T>,
): Promise<T> {
  const timeout_ms = options.timeout_ms + wait_ms;
  request.socket.setTimeout(timeout_ms + GATEWAY_LIMITS.idle_ms_max);
  const retriesEnd_ms = performance.now() + options.timeout_ms;
  const wait = new AbortController();
  const unlisten = onAbort(signal, () => wait.abort());
  if (signal.aborted) wait.abort();
  const onError = (error: ConcordError) => {
    if (performance.now() >= retriesEnd_ms) wait.abort(error);
  };
  try {
    return await run({ ...options, timeout_ms, signal: wait.signal, onError });
  } catch (error) {
    throw wait.signal.reason instanceof ConcordError ? wait.signal.reason : error;
  } finally {
    unlisten();
  }
}
