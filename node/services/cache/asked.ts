/** What a command wants with a line, and what other caches have to give back for it. */
import type { ArgumentOf } from '../../../protocol/operations.js';
import { CACHE_SERVICE, HOLD_STATE, TAKE_MODE } from '../../../protocol/services/cache.js';
import { readArgument } from '../values.js';
import { EXPIRY, type Line, RECALL, type Request } from './rows.js';

const WRITES = CACHE_SERVICE.operations['line.write'].number;
const UPDATES = CACHE_SERVICE.operations['line.update'].number;
const READS = CACHE_SERVICE.operations['line.read'].number;

/** The argument of `line.write`. An `expire_ms` of null keeps the expiry of the key. */
export type Write = readonly [value: Buffer | null, expire_ms: number | null, condition: ArgumentOf<'line.write'>[2]];

export function writeOfUpdate([value, version]: ArgumentOf<'line.update'>): Write {
  return [value, null, ['version', version]];
}

/** What a command wants with a line. */
export type Asked =
  | { readonly take: ArgumentOf<'line.take'> }
  | { readonly write: Write }
  | { readonly read: true }
  /** No session asks: the value has expired, but copies that were told too long a time to live have to come back first. */
  | { readonly expiry: true };

/** Reads from a command what it wants with a line; undefined when the body does not fit the command. */
export function readAsked({ operation, body }: Pick<Request, 'operation' | 'body'>): Asked | undefined {
  if (operation === EXPIRY) return { expiry: true };
  if (operation === WRITES) {
    const write = readArgument('line.write', body);
    return write && { write };
  }
  if (operation === UPDATES) {
    const update = readArgument('line.update', body);
    return update && { write: writeOfUpdate(update) };
  }
  if (operation === READS) return readArgument('line.read', body) && { read: true };
  const take = readArgument('line.take', body);
  return take && { take };
}

/** What the caches that are in the way of a request have to give back. */
export function wantedBy(asked: Asked): number {
  return 'write' in asked || 'expiry' in asked || ('take' in asked && modeOf(asked.take) === TAKE_MODE.X)
    ? RECALL.give
    : RECALL.share;
}

/**
 * True when the cache of `session` has to give back something before the request of `by` can be served. Copies may stay beside each other. A write or read
 * through the log does not count as a use of the session's own copy: that copy is treated like all others.
 */
export function hasToGive(line: Line, session: number, by: number, asked: Asked): boolean {
  if ('take' in asked && session === by) return false;
  return session === line.owner || wantedBy(asked) === RECALL.give;
}

/** What a cache may keep of a recalled line. */
export function kept(recall: number): number {
  return recall === RECALL.share ? HOLD_STATE.S : HOLD_STATE.I;
}

export function modeOf([mode]: ArgumentOf<'line.take'>): number {
  return mode;
}
