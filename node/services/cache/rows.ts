/** The rows that a shard stores for each cache key, and their codecs. */
import {
  bytes,
  either,
  type Field,
  FieldError,
  flag,
  list,
  tuple,
  u32,
  u53,
} from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { plainRow, type RowCodec } from '../../engine/tables/stored-table.js';

/** Each writer's last write to a key, for deduplication: [session, write number, resulting version]. */
export type LastWrites = readonly (readonly [session: number, number: number, version: number])[];

/** The row of a key that has a value, or whose cache line is held by a cache. Never changed in place. */
export interface KeyRow {
  /** The value's position in the `ValueStore`, or 0 if the key has no value. */
  readonly position: number;
  readonly version: number;
  /** Wall-clock expiry time in ms (0: never). Ignored while a cache owns the key, because the owner expires it. */
  readonly expires: number;
  readonly writers: LastWrites;
  /** Set if the value is evictable: its number in the `EvictionOrder`. */
  readonly rank?: number | undefined;
}

export const NO_WRITERS: LastWrites = [];

/** What a recall demands of a cache: nothing, a downgrade to a shared copy, or dropping its copy. */
export const RECALL_LEVEL = { none: 0, share: 1, give: 2 } as const;

export interface LineHold {
  readonly session: number;
  /** Index of the log entry that granted the hold. All messages about the hold carry this index. */
  readonly grantIndex: number;
  recallLevel: number;
}

/** The operation number of the internal request that recalls the cached copies of a value that must be deleted. */
export const EXPIRY_RECALL_OPERATION = 0;

export interface WaitingRequest {
  /** Index of the command's log entry, which determines the order of waiting requests. */
  readonly logIndex: number;
  /** The requesting session, or 0 for the internal request that deletes a value. */
  readonly session: number;
  readonly lane: number;
  readonly operation: number;
  readonly body: Buffer;
}

/** The holders of a cache line and its waiting requests. The row exists only while there is at least one of either. */
export interface LineRow {
  /** Holds in order of grant. Replaced on change, as an exact-length array takes a fifth of the memory of a Map. */
  holds: readonly LineHold[];
  /** The session of the cache that holds the cache line exclusively, or 0 if it is free or shared. */
  owner: number;
  /** The session of the backup replica, which keeps a copy of the owner's newest write, or 0. */
  backup: number;
  /** True if the owner's session has ended and the shard is waiting for the backup replica's records. */
  isOrphaned: boolean;
  readonly waiting: WaitingRequest[];
}

export function newLine(): LineRow {
  return { holds: [], owner: 0, backup: 0, isOrphaned: false, waiting: [] };
}

export function holdOf({ holds }: LineRow, session: number): LineHold | undefined {
  return holds.find((hold) => hold.session === session);
}

/**
 * A stored key version. It can exceed 2^53 - 1, because a cache can write back any version, and writes, lost owners and
 * restores add to it. `KeyStore.renumber` brings it back into range before a client receives it.
 */
const VERSION_FIELD: Field<number> = {
  typeName: 'a version',
  check(value) {
    if (typeof value !== 'number' || !Number.isInteger(value) || value < 0) throw new FieldError('expected a version');
    return value;
  },
};
export const VERSION_ROW: RowCodec<unknown, number> = { ...plainRow(VERSION_FIELD), since: 3 };

const WRITERS_FIELD = list(tuple(u53, u53, u53), LIMITS.items_max);
const KEY_ITEMS = [u53, VERSION_FIELD, u53, WRITERS_FIELD] as const;
/** The longer form never appears before `RULES_V8`. */
const KEY_FIELDS = either(tuple(...KEY_ITEMS), tuple(...KEY_ITEMS, u53));
const HOLDS_FIELD = list(tuple(u53, u53, u32), LIMITS.items_max);
const WAITING_FIELD = list(tuple(u53, u53, u53, u32, bytes(LIMITS.body_bytes_max)), LIMITS.items_max);
const LINE_FIELDS = tuple(HOLDS_FIELD, u53, u53, flag, WAITING_FIELD);

export const KEY_ROW: RowCodec<string, KeyRow> = {
  since: 3,
  pack: ({ position, version, expires, writers, rank }) =>
    rank === undefined ? [position, version, expires, writers] : [position, version, expires, writers, rank],
  unpack(packed) {
    const [position, version, expires, writers, rank] = KEY_FIELDS.check(packed);
    return { position, version, expires, writers: writers.length === 0 ? NO_WRITERS : writers, rank };
  },
};

export const LINE_ROW: RowCodec<string, LineRow> = {
  since: 3,
  pack: ({ holds, owner, backup, isOrphaned, waiting }) => [
    holds.map(({ session, grantIndex, recallLevel }) => [session, grantIndex, recallLevel]),
    owner,
    backup,
    isOrphaned,
    waiting.map(({ logIndex, session, lane, operation, body }) => [logIndex, session, lane, operation, body]),
  ],
  unpack(packed) {
    const [holds, owner, backup, isOrphaned, waiting] = LINE_FIELDS.check(packed);
    return {
      holds: holds.map(([session, grantIndex, recallLevel]) => ({ session, grantIndex, recallLevel })),
      owner,
      backup,
      isOrphaned,
      waiting: waiting.map(([logIndex, session, lane, operation, body]) => ({
        logIndex,
        session,
        lane,
        operation,
        body,
      })),
    };
  },
};
