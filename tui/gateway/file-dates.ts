/**
 * Evaluates the conditional headers that have a date (RFC 9110). A date has whole seconds, so it identifies a version
 * only if the file did not change earlier in the same second.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { FileState } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { SHARED_SECOND_MS } from '../../protocol/schema/services/files.js';
import { badRequest } from './problems.js';
import type { RouteCall } from './route.js';

/** The current format, and the obsolete ones of RFC 850 and `asctime`. `Date.parse` alone accepts almost any text. */
const HTTP_DATE =
  /^(?:\w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT|\w{6,9}, \d\d-\w{3}-\d\d [\d:]{8} GMT|\w{3} \w{3} [ \d]\d [\d:]{8} \d{4})$/;

type Call = RouteCall<unknown, unknown>;
type DatedVersion = Pick<FileState, 'version' | 'modified_at'>;

const toSeconds = (time_ms: number) => Math.floor(time_ms / 1000);

/** Returns seconds since 1970, or undefined for an invalid date. */
export function parseHttpDate(text: IncomingHttpHeaders[string]): number | undefined {
  if (typeof text !== 'string' || !HTTP_DATE.test(text)) return undefined;
  const time_ms = Date.parse(text.endsWith('GMT') ? text : `${text} GMT`);
  return Number.isNaN(time_ms) ? undefined : toSeconds(time_ms);
}

/** False if the history no longer has the version. */
async function isFirstInItsSecond(file: DatedVersion, { cluster: { files }, name, options }: Call): Promise<boolean> {
  const history = await files.versions(name, options);
  const index = history.findIndex(({ version }) => version === file.version);
  if (index < 0) return false;
  const { version } = history[index + 1] ?? {};
  if (version === undefined) return file.modified_at % 1000 !== SHARED_SECOND_MS;
  // The ages in the history do not follow corrections of the clocks, so they cannot give the date.
  const previous = await files.stat(name, { ...options, version });
  return previous !== undefined && toSeconds(previous.modified_at) < toSeconds(file.modified_at);
}

async function isUnmodifiedSince(date: number, file: DatedVersion, call: Call): Promise<boolean> {
  const modified = toSeconds(file.modified_at);
  return modified === date ? isFirstInItsSecond(file, call) : modified < date;
}

/**
 * Returns the date of `If-Unmodified-Since`, unless `If-Match` takes precedence. RFC 9110 ignores an invalid date, which
 * would make a write unconditional. @throws HttpError 400
 */
export function getUnmodifiedSince(headers: IncomingHttpHeaders): number | undefined {
  const text = headers['if-unmodified-since'];
  if (text === undefined || headers['if-match'] !== undefined) return undefined;
  const date = parseHttpDate(text);
  if (date !== undefined) return date;
  throw badRequest('If-Unmodified-Since must be an HTTP date, such as "Sun, 06 Nov 1994 08:49:37 GMT"');
}

/** @throws ConcordError CONFLICT */
export async function checkIfUnmodifiedSince(file: DatedVersion, call: Call): Promise<void> {
  const date = getUnmodifiedSince(call.request.headers);
  if (date === undefined || (await isUnmodifiedSince(date, file, call))) return;
  const message = 'If-Unmodified-Since failed: the file has changed after that time, or twice in that second';
  throw new ConcordError('CONFLICT', message, { details: { version: file.version } });
}

/** True if `If-Modified-Since` shows that the caller has this version. `If-None-Match` takes precedence. */
export async function hasCurrentDate(file: DatedVersion, call: Call): Promise<boolean> {
  const { headers } = call.request;
  const date = headers['if-none-match'] === undefined ? parseHttpDate(headers['if-modified-since']) : undefined;
  return date !== undefined && (await isUnmodifiedSince(date, file, call));
}

/** True if `If-Range` has the date of exactly this version. */
export async function hasRangeDate(file: DatedVersion, call: Call): Promise<boolean> {
  const date = parseHttpDate(call.request.headers['if-range']);
  return date === toSeconds(file.modified_at) && (await isUnmodifiedSince(date, file, call));
}
