/** Decodes what a command needs from a cache line, and determines which caches must relinquish their copies. */
import type { ArgumentOf } from '../../../protocol/schema/operations.js';
import { CACHE_SERVICE, HELD_LINE_STATE, TAKE_MODE } from '../../../protocol/schema/services/cache.js';
import { readArgument } from '../../engine/fast-codec.js';
import { EXPIRY_RECALL_OPERATION, type LineRow, RECALL_LEVEL, type WaitingRequest } from './rows.js';

const LINE_WRITE = CACHE_SERVICE.operations['line.write'].number;
const LINE_UPDATE = CACHE_SERVICE.operations['line.update'].number;
const LINE_READ = CACHE_SERVICE.operations['line.read'].number;

/** The argument of `line.write`. If `expire_ms` is null, the key keeps its expiry time. */
export type KeyWrite = readonly [
  value: Buffer | null,
  expire_ms: number | null,
  condition: ArgumentOf<'line.write'>[2],
];

export function toConditionalWrite([value, version]: ArgumentOf<'line.update'>): KeyWrite {
  return [value, null, ['version', version]];
}

export type LineRequest =
  | { readonly take: ArgumentOf<'line.take'> }
  | { readonly write: KeyWrite }
  | { readonly read: true }
  /** An internal request to recall the cached copies of an expired value, because their own TTLs would end too late. */
  | { readonly expiry: true };

/** Decodes a command's request for a cache line. Returns undefined if the body is invalid for the operation. */
export function decodeLineRequest({
  operation,
  body,
}: Pick<WaitingRequest, 'operation' | 'body'>): LineRequest | undefined {
  if (operation === EXPIRY_RECALL_OPERATION) return { expiry: true };
  if (operation === LINE_WRITE) {
    const write = readArgument('line.write', body);
    return write && { write };
  }
  if (operation === LINE_UPDATE) {
    const update = readArgument('line.update', body);
    return update && { write: toConditionalWrite(update) };
  }
  if (operation === LINE_READ) return readArgument('line.read', body) && { read: true };
  const take = readArgument('line.take', body);
  return take && { take };
}

/** Returns the `RECALL_LEVEL` level that the request demands from conflicting caches. */
export function recallLevelOf(request: LineRequest): number {
  return 'write' in request || 'expiry' in request || ('take' in request && takeModeOf(request.take) === TAKE_MODE.X)
    ? RECALL_LEVEL.give
    : RECALL_LEVEL.share;
}

/**
 * True if the cache of `session` must downgrade or drop its copy before the request of `requester` can be served.
 * Shared copies can coexist. For a read or write through the log, the requester's own copy conflicts like any other.
 */
export function isConflicting(line: LineRow, session: number, requester: number, request: LineRequest): boolean {
  if ('take' in request && session === requester) return false;
  return session === line.owner || recallLevelOf(request) === RECALL_LEVEL.give;
}

/** Returns the state (`HELD_LINE_STATE.S` or `HELD_LINE_STATE.I`) in which a cache can keep a recalled cache line. */
export function stateAfterRecall(recall: number): number {
  return recall === RECALL_LEVEL.share ? HELD_LINE_STATE.S : HELD_LINE_STATE.I;
}

export function takeModeOf([mode]: ArgumentOf<'line.take'>): number {
  return mode;
}
