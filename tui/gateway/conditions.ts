/** Implements conditional requests and ranges (RFC 9110). The entity tag of a key or file is its version. */
import type { IncomingHttpHeaders } from 'node:http';
import * as z from 'zod';
import { ConcordError } from '../../protocol/errors.js';
import { JSON_TYPE, stringify } from './bodies.js';
import { FENCE_HEADER, integer, RawResponse, type RouteCall } from './route.js';

export const CONDITION_HEADERS = [...FENCE_HEADER, 'if-match', 'if-none-match'] as const;
export const VERSIONED = z.object({ version: integer('The version, which in quotes is the `ETag`.') });

export const toEtag = (version: number) => `"${version}"`;

export function withEtag<T extends { version: number }>(result: T): RawResponse {
  return new RawResponse(200, { 'content-type': JSON_TYPE, etag: toEtag(result.version) }, stringify(result));
}

/** Also accepts a tag without its quotes, which a shell easily drops, or one that a compressing proxy has made weak. */
function parseTags(header: string): number[] {
  const tags = header.match(/(?:W\/)?"[^"]*"|[^\s,]+/g) ?? [''];
  return tags.map((tag) => Number(/^(?:W\/)?"?([1-9]\d*)"?$/.exec(tag)?.[1]));
}

const hasTag = (header: string, version: number) =>
  header === '*' ? version > 0 : parseTags(header).includes(version);

function checkIfMatch({ 'if-match': tags }: IncomingHttpHeaders, version: number): void {
  if (tags === undefined || hasTag(tags, version)) return;
  const actual = version === 0 ? 'the key or file does not exist' : `the current ETag is ${toEtag(version)}`;
  throw new ConcordError('CONFLICT', `If-Match failed: ${actual}`, { details: { version } });
}

/** Returns the response 304 if the caller has this version. @throws ConcordError CONFLICT */
export function checkReadConditions(
  headers: IncomingHttpHeaders,
  version: number,
  vary?: { vary: string },
): RawResponse | undefined {
  checkIfMatch(headers, version);
  return hasTag(headers['if-none-match'] ?? '', version)
    ? new RawResponse(304, { etag: toEtag(version), ...vary })
    : undefined;
}

type Condition = { ifVersion?: number };
type ReadCurrent = () => Promise<{ readonly version: number } | undefined>;

/** Returns undefined if the headers allow several versions, because the cluster compares only one. */
function toFixedCondition({ 'if-match': tags, 'if-none-match': excluded }: IncomingHttpHeaders): Condition | undefined {
  if (tags === undefined) return excluded === undefined ? {} : excluded === '*' ? { ifVersion: 0 } : undefined;
  const [ifVersion = 0, ...others] = parseTags(tags);
  return Number.isSafeInteger(ifVersion) && others.length === 0 && excluded === undefined ? { ifVersion } : undefined;
}

/** `mustRead` is true if `readCurrent` checks a condition of its own. @throws ConcordError CONFLICT */
export async function toWriteCondition(
  headers: IncomingHttpHeaders,
  readCurrent: ReadCurrent,
  mustRead = false,
): Promise<Condition> {
  const fixed = mustRead ? undefined : toFixedCondition(headers);
  if (fixed !== undefined) return fixed;
  const { version = 0 } = (await readCurrent()) ?? {};
  if (checkReadConditions(headers, version) === undefined) return { ifVersion: version };
  const message = `If-None-Match failed: the current ETag is ${toEtag(version)}`;
  throw new ConcordError('CONFLICT', message, { details: { version } });
}

/** Repeats the write if another one has come between it and `readCurrent`, since the new version may also be allowed. */
export async function writeConditionally<T>(
  { request: { headers }, options }: RouteCall<unknown, unknown>,
  readCurrent: ReadCurrent,
  write: (condition: Condition) => Promise<T>,
  mustRead = false,
): Promise<T> {
  const fixed = mustRead ? undefined : toFixedCondition(headers);
  if (fixed !== undefined) return await write(fixed);
  const end_ms = performance.now() + options.timeout_ms;
  for (;;) {
    const condition = await toWriteCondition(headers, readCurrent, mustRead);
    try {
      return await write(condition);
    } catch (error) {
      if (!(error instanceof ConcordError) || error.code !== 'CONFLICT' || performance.now() > end_ms) throw error;
    }
  }
}

/** Returns the inclusive range to send, which is unsatisfiable if `start > end`. A server may ignore other forms. */
export function selectRange(header: string | undefined, size: number) {
  const [, first = '', last = ''] = /^bytes=(\d*)-(\d*)$/i.exec(header ?? '') ?? [];
  if (first + last === '') return undefined;
  if (first === '' && size === 0) return undefined;
  if (first === '') return { start: Math.max(0, size - Number(last)), end: size - 1 };
  return { start: Number(first), end: Math.min(Number(last || size), size - 1) };
}
