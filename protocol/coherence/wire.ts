/** Encodes and decodes the messages between a cache and the shards. */
import { decodeBody } from '../encoding/body-value.js';
import { decode, encode } from '../encoding/codec.js';
import { bytes, either, type FieldValue, flag, orNull, tuple, u53 } from '../encoding/fields.js';
import { encodeValue } from '../encoding/user-value.js';
import { ConcordError } from '../errors.js';
import { type FieldsOf, OPERATIONS } from '../schema/operations.js';
import {
  CACHE_SERVICE,
  EVICTABLE_MARKERS,
  endsWithMarker,
  HELD_LINE_STATE,
  KEEP_EXPIRY_MARKER,
  TAKE_MODE,
} from '../schema/services/cache.js';
import type { GiveAction, LineGrant, TakeMode } from './actions.js';
import { type LineRecord, withEvictable } from './cache-line.js';
import type { CacheWrite } from './cache-write.js';

const { operations } = CACHE_SERVICE;

export const LINE_OPERATIONS = {
  take: operations['line.take'].number,
  give: operations['line.give'].number,
  release: operations['line.release'].number,
  watch: operations['line.watch'].number,
  recover: operations['line.recover'].number,
  save: operations['line.save'].number,
  reclaim: operations['line.reclaim'].number,
} as const;

export function encodeTake(mode: TakeMode, backup: number): Buffer {
  return encode([TAKE_MODE[mode], backup]);
}

/** Encodes the argument of `line.give`. Each expiry is sent as the time that remains at `now_ms`. */
export function encodeGive(gives: readonly GiveAction[], now_ms: number): Buffer {
  return encode(
    gives.map(({ key, grant, keep, backupSession, record }) => [
      key,
      grant,
      HELD_LINE_STATE[keep],
      backupSession,
      record && toWireRecord(record, now_ms),
    ]),
  );
}

/** Builds a wire `record`. An expired value is sent as deleted, because a remaining time of 0 means "never". */
function toWireRecord(record: LineRecord, now_ms: number): unknown[] {
  const { value, version, expiresAt_ms, latest_ms } = record;
  if (now_ms >= (latest_ms ?? expiresAt_ms)) return [null, version, 0, []];
  const markers: unknown[] = latest_ms === undefined ? [] : [KEEP_EXPIRY_MARKER];
  if (record.isEvictable) markers.push(EVICTABLE_MARKERS.written);
  return [value, version, timeToExpiry(record, now_ms), markers];
}

/** Time until a record expires, in ms. Because 0 means "never", the result for an expired record is 1. */
export function timeToExpiry(record: LineRecord, now_ms: number): number {
  const until_ms = record.latest_ms ?? record.expiresAt_ms;
  if (until_ms === Number.POSITIVE_INFINITY) return 0;
  // Times are floating-point, so rounding can push the result above the maximum that a message can carry.
  return Math.min(Math.max(1, Math.ceil(until_ms - now_ms)), Number.MAX_SAFE_INTEGER);
}

/** @throws ConcordError INTERNAL if the response is malformed */
export function decodeGrant(response: unknown): LineGrant {
  const [grant, state, record, backup] = checkResponse('line.take', response);
  const [value, version, expire_left_ms, writers] = record;
  return {
    grant,
    state: state === HELD_LINE_STATE.E ? 'E' : 'S',
    value,
    version,
    expire_left_ms,
    ...(endsWithMarker(writers, EVICTABLE_MARKERS.granted) && { isEvictable: true }),
    backup,
  };
}

/** Decodes a `line.give` response: whether the shard accepted each cache line. @throws ConcordError INTERNAL */
export function decodeGiveResponse(response: unknown): readonly boolean[] {
  return checkResponse('line.give', response);
}

/** Encodes a write for a backup replica as [value, version, ms until expiry or 0], plus true if it is evictable. */
export function encodeBackupRecord(record: LineRecord, now_ms: number): Buffer {
  const fields = [record.value, record.version, timeToExpiry(record, now_ms)];
  return encode(record.isEvictable ? [...fields, true] : fields);
}

const BACKUP_RECORD_ITEMS = [orNull(bytes(CACHE_SERVICE.limits.value_bytes_max.value)), u53, u53] as const;
const BACKUP_RECORD_FIELD = either(tuple(...BACKUP_RECORD_ITEMS), tuple(...BACKUP_RECORD_ITEMS, flag));

/** Decodes a write that another node has sent to this backup replica. Returns undefined if it is malformed. */
export function decodeBackupRecord(encoded: Buffer, now_ms: number): LineRecord | undefined {
  try {
    const [value, version, left_ms, isEvictable] = BACKUP_RECORD_FIELD.check(decode(encoded));
    const expiresAt_ms = left_ms === 0 ? Number.POSITIVE_INFINITY : now_ms + left_ms;
    return withEvictable({ value, version, expiresAt_ms }, isEvictable);
  } catch {
    return undefined;
  }
}

type KeyedRecords = readonly (readonly [key: string, record: LineRecord])[];

/** Encodes `line.recover`: the writes that a backup replica holds for an owning cache whose session has ended. */
export function encodeRecover(owner: number, isLast: boolean, records: KeyedRecords, now_ms: number): Buffer {
  return encode([owner, isLast, toWireRows(records, now_ms)]);
}

/** Encodes `line.save`: the writes that a backup replica holds for an owning cache that may still be running. */
export function encodeSave(owner: number, records: KeyedRecords, now_ms: number): Buffer {
  return encode([owner, toWireRows(records, now_ms)]);
}

function toWireRows(records: KeyedRecords, now_ms: number): unknown[] {
  return records.map(([key, record]) => [key, toWireRecord(record, now_ms)]);
}

/** The cache lines that a shard recalls from a cache, and those that the cache must recover as backup replica. */
export interface RecallNotice {
  readonly recalls: readonly (readonly [key: string, grant: number, keep: number])[];
  readonly orphans: readonly (readonly [owner: number, key: string])[];
}

/** @throws ConcordError INTERNAL */
export function decodeRecallNotice(response: unknown): RecallNotice {
  const [recalls, orphans] = checkResponse('line.watch', response);
  return { recalls, orphans };
}

/** The write that a `line.update` describes. */
export function toValueWrite({ value, version, evictable }: FieldsOf<'line.update'>): CacheWrite {
  return { value, expire_ms: null, condition: ['version', version], evictable };
}

/** The operations that a node's cache can also apply in memory. */
export type WriteOperationName = 'line.write' | 'line.update' | 'line.increment' | 'line.expire';

/** True for the operations whose argument is the whole `change` of a `cache_write`. The others have their name first. */
export function isUnnamedWrite(name: WriteOperationName): boolean {
  return name === 'line.write' || name === 'line.update';
}

/** Decodes the `change` of a `cache_write`. @throws ConcordError BAD_MESSAGE, FieldError */
export function decodeCacheWrite(encoded: Buffer): CacheWrite {
  const change = decode(encoded);
  const [first, second] = Array.isArray(change) ? (change as unknown[]) : [];
  if (first === 'line.increment') {
    const [by, expire_ms, evictable = false] = OPERATIONS[first].argument.check(second);
    return { by, expire_ms, evictable };
  }
  if (first === 'line.expire') {
    const [expire_ms] = OPERATIONS[first].argument.check(second);
    return { keepsValue: true, expire_ms };
  }
  // The third item of a `line.write` is a condition, which is never a boolean.
  if (Array.isArray(change) && (change.length === 2 || typeof change[2] === 'boolean')) {
    const [value, version, evictable = null] = operations['line.update'].argument.check(change);
    return toValueWrite({ value, version, evictable });
  }
  const [value, expire_ms, condition, evictable = false] = operations['line.write'].argument.check(change);
  return { value, expire_ms, condition, evictable };
}

/** Returns the command that applies a write through the shard's log. */
export function encodeForwardedWrite(write: CacheWrite): { readonly operation: number; readonly body: Buffer } {
  const command = (name: WriteOperationName, argument: readonly unknown[]) => ({
    operation: OPERATIONS[name].number,
    body: encode(argument),
  });
  if ('by' in write) return command('line.increment', OPERATIONS['line.increment'].argument.toTuple(write));
  if ('keepsValue' in write) return command('line.expire', [write.expire_ms]);
  const { value, expire_ms, condition, evictable } = write;
  const [, expected] = condition ?? [];
  return expire_ms === null
    ? command('line.update', typeof evictable === 'boolean' ? [value, expected, evictable] : [value, expected])
    : command('line.write', operations['line.write'].argument.toTuple({ ...write, expire_ms }));
}

type ResponseCheckedOperation = 'line.take' | 'line.give' | 'line.watch';

function checkResponse<N extends ResponseCheckedOperation>(
  name: N,
  response: unknown,
): FieldValue<(typeof operations)[N]['result']> {
  try {
    return operations[name].result.check(response) as FieldValue<(typeof operations)[N]['result']>;
  } catch (error) {
    throw new ConcordError('INTERNAL', `cannot decode the response to ${name}: ${(error as Error).message}`);
  }
}

const VALUE_BYTES_MAX = CACHE_SERVICE.limits.value_bytes_max.value;

/** @throws ConcordError INVALID, TOO_BIG */
export function encodeCacheValue(value: unknown): Buffer {
  const bytes = encodeValue(value);
  if (bytes.length <= VALUE_BYTES_MAX) return bytes;
  throw new ConcordError('TOO_BIG', `the cache value has ${bytes.length} bytes; the maximum is ${VALUE_BYTES_MAX}`);
}

/** Decodes stored bytes. Returns undefined for null, which means that the key does not exist. */
export function decodeCacheValue(bytes: Buffer | null): unknown {
  return bytes === null ? undefined : decodeBody(bytes);
}

/** Decodes the value in the details of a CONFLICT. Returns any other error unchanged. */
export function withDecodedValue(error: unknown): unknown {
  if (!(error instanceof ConcordError) || !Buffer.isBuffer(error.details['value'])) return error;
  const { code, message, definite, details } = error;
  return new ConcordError(code, message, {
    definite,
    details: { ...details, value: decodeBody(error.details['value']) },
  });
}
