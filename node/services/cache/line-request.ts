/** Decodes what a command needs from a cache line, and determines which caches must relinquish their copies. */
import type { CacheWrite } from '../../../protocol/coherence/cache-write.js';
import { toValueWrite } from '../../../protocol/coherence/wire.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { type FieldsOf, OPERATIONS } from '../../../protocol/schema/operations.js';
import { HELD_LINE_STATE, TAKE_MODE } from '../../../protocol/schema/services/cache.js';
import { decodePlainWrite, readArgument } from '../../engine/fast-codec.js';
import type { OutcomeOf } from '../../engine/service.js';
import { EXPIRY_RECALL_OPERATION, type LineRow, RECALL_LEVEL, type WaitingRequest } from './rows.js';

/** The envelope fields that turn a `line.take` into a `line.peek`. */
export const LINE_PEEK = { operation: OPERATIONS['line.peek'].number, body: encode([]) };

export const TRANSACTION_OPERATION = OPERATIONS['transaction.commit'].number;
/** A transaction is stored once, and not in the wait queue of each key. There, its body only names the access. */
export const TRANSACTION_ACCESS_BODIES = { check: Buffer.from([0]), write: Buffer.from([1]) } as const;

export type LineRequest =
  /** With `peeks`, the result has the key's record, but no grant. */
  | { readonly take: FieldsOf<'line.take'>; readonly peeks?: true }
  /** With `binds`, the key becomes an ephemeral key of the requesting session. */
  | { readonly write: CacheWrite; readonly binds?: true }
  /** A write that takes effect only while the requesting session has this load lease. */
  | { readonly write: CacheWrite; readonly lease: number; readonly binds?: never }
  | { readonly load: FieldsOf<'line.lease'> }
  | { readonly read: 'value' | 'ttl' }
  | { readonly transaction: keyof typeof TRANSACTION_ACCESS_BODIES }
  /** An internal request to recall the cached copies of a value that has expired or whose session has ended. */
  | { readonly expiry: true };

/** The request that each operation on one key makes. */
export const toLineRequest = {
  'line.take': (take: FieldsOf<'line.take'>) => ({ take }),
  'line.peek': () => ({ take: { mode: TAKE_MODE.S, backup: 0 }, peeks: true }),
  'line.write': (write: FieldsOf<'line.write'>) => ({ write }),
  'line.update': (update: FieldsOf<'line.update'>) => ({ write: toValueWrite(update) }),
  'line.increment': (write: FieldsOf<'line.increment'>) => ({ write }),
  'line.expire': (expiry: FieldsOf<'line.expire'>) => ({ write: { keepsValue: true, ...expiry } }),
  'line.bind': (write: FieldsOf<'line.bind'>) => ({ write, binds: true }),
  'line.lease': (load: FieldsOf<'line.lease'>) => ({ load }),
  'line.load': (load: FieldsOf<'line.load'>) => ({ load }),
  'line.fill': ({ lease, ...change }: FieldsOf<'line.fill'>) => ({
    write: { ...change, condition: null },
    lease,
  }),
  'line.read': () => ({ read: 'value' }),
  'line.ttl': () => ({ read: 'ttl' }),
} satisfies Record<string, (argument: never) => LineRequest>;

export type LineOperationName = keyof typeof toLineRequest;

/** The outcome of the request `Q`. A waiting request is decoded again, so `LineArbiter` chooses at run time. */
export type LineOutcome<Q extends LineRequest> = OutcomeOf<
  Q extends { take: unknown }
    ? 'line.take'
    : Q extends { load: unknown }
      ? 'line.lease'
      : Q extends { write: { by: unknown } }
        ? 'line.increment'
        : Q extends { write: unknown }
          ? 'line.write'
          : Q extends { read: 'ttl' }
            ? 'line.ttl'
            : 'line.read'
>;

const NAMES_BY_OPERATION = new Map(
  (Object.keys(toLineRequest) as LineOperationName[]).map((name) => [OPERATIONS[name].number, name]),
);

/** True for an operation that waits for the one key that its envelope names. */
export function isLineOperation(operation: number): boolean {
  return NAMES_BY_OPERATION.has(operation);
}

/** Decodes a command's request for a cache line. Returns undefined if the body is invalid for the operation. */
export function decodeLineRequest({
  operation,
  body,
}: Pick<WaitingRequest, 'operation' | 'body'>): LineRequest | undefined {
  if (operation === EXPIRY_RECALL_OPERATION) return { expiry: true };
  if (operation === TRANSACTION_OPERATION)
    return { transaction: body.equals(TRANSACTION_ACCESS_BODIES.write) ? 'write' : 'check' };
  const name = NAMES_BY_OPERATION.get(operation);
  const argument = name && ((name === 'line.write' && decodePlainWrite(body)) || readArgument(name, body));
  return name && argument && toLineRequest[name](argument as never);
}

/** Returns the `RECALL_LEVEL` level that the request demands from conflicting caches. */
export function recallLevelOf(request: LineRequest): number {
  if ('take' in request) return request.take.mode === TAKE_MODE.X ? RECALL_LEVEL.give : RECALL_LEVEL.share;
  const isRead =
    'read' in request || 'load' in request || ('transaction' in request && request.transaction === 'check');
  return isRead ? RECALL_LEVEL.share : RECALL_LEVEL.give;
}

/** True if the request needs write permission. So does a request that can make a cache the key's owner. */
export function needsWriteAccess(request: LineRequest): boolean {
  if ('load' in request) return true;
  return 'take' in request ? request.take.mode !== TAKE_MODE.S : recallLevelOf(request) === RECALL_LEVEL.give;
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
