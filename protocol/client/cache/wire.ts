/** How messages between a cache and the shards are encoded. */
import { decodeBody } from '../../body-value.js';
import { decode, encode } from '../../codec.js';
import { ConcordError } from '../../errors.js';
import { bytes, type FieldValue, orNull, tuple, u53 } from '../../fields.js';
import { CACHE_SERVICE, HOLD_STATE, SAME_EXPIRY, TAKE_MODE } from '../../services/cache.js';
import { encodeValue } from '../../user-value.js';
import type { GiveAction, LineGrant, TakeMode } from './actions.js';
import type { CacheWrite, LineRecord } from './line.js';

const { operations } = CACHE_SERVICE;

/** Numbers of the operations on lines. */
export const LINE_OPERATIONS = {
  take: operations['line.take'].number,
  give: operations['line.give'].number,
  watch: operations['line.watch'].number,
  recover: operations['line.recover'].number,
  save: operations['line.save'].number,
  reclaim: operations['line.reclaim'].number,
} as const;

export function encodeTake(mode: TakeMode, backup: number): Buffer {
  return encode([TAKE_MODE[mode], backup]);
}

/** The lines that one command gives back. For a value that expires it tells the time that is left now. */
export function encodeGive(gives: readonly GiveAction[], now_ms: number): Buffer {
  return encode(
    gives.map(({ key, grant, keep, backup, record }) => [
      key,
      grant,
      HOLD_STATE[keep],
      backup,
      record && toWireRecord(record, now_ms),
    ]),
  );
}

/** A `record` of the protocol. An expired value is sent as deleted, because a remaining time of 0 means "never". */
function toWireRecord(record: LineRecord, now_ms: number): unknown[] {
  const { value, version, until_ms, latest_ms } = record;
  if (now_ms >= (latest_ms ?? until_ms)) return [null, version, 0, []];
  return [value, version, timeLeft(record, now_ms), latest_ms === undefined ? [] : [SAME_EXPIRY]];
}

/** Time until a record expires, ms; 0: never. So a record that has expired already gets 1. */
function timeLeft(record: LineRecord, now_ms: number): number {
  const until_ms = record.latest_ms ?? record.until_ms;
  if (until_ms === Number.POSITIVE_INFINITY) return 0;
  // Times are no whole numbers. The greatest one that messages can carry may have become a little greater.
  return Math.min(Math.max(1, Math.ceil(until_ms - now_ms)), Number.MAX_SAFE_INTEGER);
}

/** @throws ConcordError INTERNAL when it is no grant */
export function decodeGrant(response: unknown): LineGrant {
  const [grant, state, record, backup] = checkResponse('line.take', response);
  const [value, version, expire_left_ms] = record;
  return { grant, state: state === HOLD_STATE.E ? 'E' : 'S', value: unpooled(value), version, expire_left_ms, backup };
}

/** Which of the lines were given. @throws ConcordError INTERNAL */
export function decodeGiveResponse(response: unknown): readonly boolean[] {
  return checkResponse('line.give', response);
}

/** A record for a backup: [value, version, time left in ms or 0]. */
export function encodeBackupRecord(record: LineRecord, now_ms: number): Buffer {
  return encode([record.value, record.version, timeLeft(record, now_ms)]);
}

const BACKUP_RECORD = tuple(orNull(bytes(CACHE_SERVICE.limits.value_bytes_max.value)), u53, u53);

/** The record that another node has sent; undefined when it cannot be read. */
export function decodeBackupRecord(encoded: Buffer, now_ms: number): LineRecord | undefined {
  try {
    const [value, version, left_ms] = BACKUP_RECORD.check(decode(encoded));
    return { value: unpooled(value), version, until_ms: left_ms === 0 ? Number.POSITIVE_INFINITY : now_ms + left_ms };
  } catch {
    return undefined;
  }
}

type KeyedRecords = readonly (readonly [key: string, record: LineRecord])[];

/** The records that a backup has of an owner whose session has ended. */
export function encodeRecover(owner: number, isLast: boolean, records: KeyedRecords, now_ms: number): Buffer {
  return encode([owner, isLast, toWireRows(records, now_ms)]);
}

/** The records that a backup has of an owner that may live. */
export function encodeSave(owner: number, records: KeyedRecords, now_ms: number): Buffer {
  return encode([owner, toWireRows(records, now_ms)]);
}

function toWireRows(records: KeyedRecords, now_ms: number): unknown[] {
  return records.map(([key, record]) => [key, toWireRecord(record, now_ms)]);
}

/** Recalls and orphans, as `line.watch` and `recalls` tell them. */
export interface RecallNotice {
  readonly recalls: readonly (readonly [key: string, grant: number, keep: number])[];
  readonly orphans: readonly (readonly [owner: number, key: string])[];
}

/** @throws ConcordError INTERNAL */
export function decodeRecallNotice(response: unknown): RecallNotice {
  const [recalls, orphans] = checkResponse('line.watch', response);
  return { recalls, orphans };
}

/** A write, as the argument of `line.write` or `line.update`. @throws ConcordError BAD_MESSAGE, FieldError */
export function decodeCacheWrite(encoded: Buffer): CacheWrite {
  const argument = decode(encoded);
  if (Array.isArray(argument) && argument.length === 2) {
    const [value, version] = operations['line.update'].argument.check(argument);
    return { value: unpooled(value), expire_ms: null, condition: ['version', version] };
  }
  const [value, expire_ms, condition] = operations['line.write'].argument.check(argument);
  return { value: unpooled(value), expire_ms, condition };
}

/** The same bytes in memory of their own. Short Buffers share memory, and one that is kept for long would keep all of it. */
export function unpooled<B extends Buffer | null>(bytes: B): B | Buffer {
  if (bytes === null || bytes.buffer.byteLength === bytes.length) return bytes;
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  bytes.copy(copy);
  return copy;
}

type CheckedOperation = 'line.take' | 'line.give' | 'line.watch';

function checkResponse<N extends CheckedOperation>(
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
