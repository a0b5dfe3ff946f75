/** What a command wants with a line, and what other caches have to give back for it. */
import type { ArgumentOf } from '../../../protocol/operations.js';
import { CACHE_SERVICE, HOLD_STATE, TAKE_MODE } from '../../../protocol/services/cache.js';
import { readArgument } from '../values.js';
import { EXPIRY_OPERATION, type LineRow, RECALL, type WaitingRequest } from './rows.js';

const LINE_WRITE = CACHE_SERVICE.operations['line.write'].number;
const LINE_UPDATE = CACHE_SERVICE.operations['line.update'].number;
const LINE_READ = CACHE_SERVICE.operations['line.read'].number;

/** The argument of `line.write`. An `expire_ms` of null keeps the expiry of the key. */
export type KeyWrite = readonly [
  value: Buffer | null,
  expire_ms: number | null,
  condition: ArgumentOf<'line.write'>[2],
];

export function updateToWrite([value, version]: ArgumentOf<'line.update'>): KeyWrite {
  return [value, null, ['version', version]];
}

/** What a command wants with a line. */
export type LineRequest =
  | { readonly take: ArgumentOf<'line.take'> }
  | { readonly write: KeyWrite }
  | { readonly read: true }
  /** No session asks: the value has expired, but copies that were told too long a time to live have to come back first. */
  | { readonly expiry: true };

/** Reads from a command what it wants with a line; undefined when the body does not fit the command. */
export function decodeLineRequest({
  operation,
  body,
}: Pick<WaitingRequest, 'operation' | 'body'>): LineRequest | undefined {
  if (operation === EXPIRY_OPERATION) return { expiry: true };
  if (operation === LINE_WRITE) {
    const write = readArgument('line.write', body);
    return write && { write };
  }
  if (operation === LINE_UPDATE) {
    const update = readArgument('line.update', body);
    return update && { write: updateToWrite(update) };
  }
  if (operation === LINE_READ) return readArgument('line.read', body) && { read: true };
  const take = readArgument('line.take', body);
  return take && { take };
}

/** What the caches that are in the way of a request have to give back. */
export function recallLevelOf(request: LineRequest): number {
  return 'write' in request || 'expiry' in request || ('take' in request && modeOf(request.take) === TAKE_MODE.X)
    ? RECALL.give
    : RECALL.share;
}

/**
 * True when the cache of `session` has to give back something before the request of `by` can be served. Copies may stay beside each other. A write or read
 * through the log does not count as a use of the session's own copy: that copy is treated like all others.
 */
export function isConflicting(line: LineRow, session: number, requester: number, request: LineRequest): boolean {
  if ('take' in request && session === requester) return false;
  return session === line.owner || recallLevelOf(request) === RECALL.give;
}

/** What a cache may keep of a recalled line. */
export function stateAfterRecall(recall: number): number {
  return recall === RECALL.share ? HOLD_STATE.S : HOLD_STATE.I;
}

export function modeOf([mode]: ArgumentOf<'line.take'>): number {
  return mode;
}
