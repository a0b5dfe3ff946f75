/** Implements conditional requests and ranges (RFC 9110). The entity tag of a key or file is its version. */
import type { IncomingHttpHeaders } from 'node:http';
import * as z from 'zod';
import { ConcordError } from '../../../protocol/errors.js';
import { JSON_TYPE, stringify } from './bodies.js';
import { badRequest } from './problems.js';
import { FENCE_HEADER, integer, RawResponse } from './route.js';

export const CONDITION_HEADERS = [...FENCE_HEADER, 'if-match', 'if-none-match'] as const;
export const VERSIONED = z.object({ version: integer('The version, which in quotes is the `ETag`.') });

export const toEtag = (version: number) => `"${version}"`;

export function withEtag<T extends { version: number }>(result: T): RawResponse {
  return new RawResponse(200, { 'content-type': JSON_TYPE, etag: toEtag(result.version) }, stringify(result));
}

/** Also accepts a tag without its quotes, which a shell easily drops, or one that a compressing proxy has made weak. */
function parseTags(header: string): number[] {
  return header.split(',').map((tag) => Number(/^(?:W\/)?"?([1-9]\d*)"?$/.exec(tag.trim())?.[1]));
}

const hasTag = (header: string, version: number) =>
  header === '*' ? version > 0 : parseTags(header).includes(version);

function checkIfMatch({ 'if-match': tags }: IncomingHttpHeaders, version: number): void {
  if (tags === undefined || hasTag(tags, version)) return;
  const actual = version === 0 ? 'the key or file does not exist' : `the current ETag is ${toEtag(version)}`;
  throw new ConcordError('CONFLICT', `If-Match failed: ${actual}`, { details: { version } });
}

/** Returns the response 304 if the caller has this version. @throws ConcordError CONFLICT */
export function checkReadConditions(headers: IncomingHttpHeaders, version: number): RawResponse | undefined {
  checkIfMatch(headers, version);
  return hasTag(headers['if-none-match'] ?? '', version) ? new RawResponse(304, { etag: toEtag(version) }) : undefined;
}

/** The cluster compares only one version, so `*` and a list of tags need `readCurrent`. */
export async function toWriteCondition(
  headers: IncomingHttpHeaders,
  readCurrent: () => Promise<{ readonly version: number } | undefined>,
): Promise<{ ifVersion?: number }> {
  const { 'if-match': tags, 'if-none-match': excluded } = headers;
  if (excluded === '*' && tags === undefined) return { ifVersion: 0 };
  if (excluded !== undefined)
    throw badRequest('in a write, If-None-Match must be * and cannot be combined with If-Match');
  if (tags === undefined) return {};
  const [ifVersion = 0, ...others] = parseTags(tags);
  if (Number.isSafeInteger(ifVersion) && others.length === 0) return { ifVersion };
  const { version = 0 } = (await readCurrent()) ?? {};
  checkIfMatch(headers, version);
  return { ifVersion: version };
}

/** Returns the inclusive range to send, which is unsatisfiable if `start > end`. A server may ignore other forms. */
export function selectRange(headers: IncomingHttpHeaders, size: number, version: number) {
  const [, first = '', last = ''] = /^bytes=(\d*)-(\d*)$/i.exec(headers.range ?? '') ?? [];
  if (first + last === '' || (headers['if-range'] ?? toEtag(version)) !== toEtag(version)) return undefined;
  if (first === '') return { start: Math.max(0, size - Number(last)), end: size - 1 };
  return { start: Number(first), end: Math.min(Number(last || size), size - 1) };
}
