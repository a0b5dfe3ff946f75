/** The rows that a shard keeps for each key. */
import { bytes, type Field, FieldError, flag, list, tuple, u32, u53 } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { plainRow, type RowCodec } from '../stored-table.js';

/** The last write of each writer to a key: [session, number, version]. */
export type LastWrites = readonly (readonly [session: number, number: number, version: number])[];

/** A key that has a value, or whose line a cache has. Never changed in place. */
export interface KeyRow {
  /** Where the value is stored; 0: the key has no value. */
  readonly position: number;
  readonly version: number;
  /** Date at which the value expires, ms; 0: never. Ignored while a cache owns the line: that cache lets the value expire. */
  readonly expires: number;
  readonly writers: LastWrites;
}

export const NO_WRITERS: LastWrites = [];

/** What a recall demands: nothing; to keep no more than a copy; to keep nothing. */
export const RECALL = { none: 0, share: 1, give: 2 } as const;

/** What a cache has of a line. */
export interface LineHold {
  readonly session: number;
  /** The index of the entry that granted it. All messages about this hold name it. */
  readonly grant: number;
  recall: number;
}

/** Used instead of an operation when an expired value waits for its copies, and no session asks. */
export const EXPIRY_OPERATION = 0;

/** A command that waits for a line. */
export interface WaitingRequest {
  /** Index of the command's entry. Requests wait in this order. */
  readonly index: number;
  /** 0: no session asks. */
  readonly session: number;
  readonly lane: number;
  readonly operation: number;
  readonly body: Buffer;
}

/** The caches that have a line, and the requests that wait for it. There is a row only while there are any. */
export interface LineRow {
  /** In the order of the grants. Replaced when a cache comes or goes: an array of the exact length takes a fifth of a map's memory, and most have one hold. */
  holds: readonly LineHold[];
  /** The session of the cache that has the line alone; 0: the line is free or shared. */
  owner: number;
  /** The session of the cache that keeps the owner's newest record; 0: none. */
  backup: number;
  /** True when the owner's session has ended and its backup is being asked. */
  isOrphaned: boolean;
  readonly waiting: WaitingRequest[];
}

/** What the cache of `session` has of the line. */
export function holdOf({ holds }: LineRow, session: number): LineHold | undefined {
  return holds.find((hold) => hold.session === session);
}

/**
 * A stored version of a key. It can exceed 2^53 - 1: a cache can write back any version, and writes, lost owners and
 * restores add to it. `Entries.renumber` brings it back into range before a client gets it.
 */
const VERSION: Field<number> = {
  typeName: 'a version',
  check(value) {
    if (typeof value !== 'number' || !Number.isInteger(value) || value < 0) throw new FieldError('expected a version');
    return value;
  },
};
export const VERSION_ROW: RowCodec<unknown, number> = { ...plainRow(VERSION), since: 3 };

const WRITERS = list(tuple(u53, u53, u53), LIMITS.items_max);
const KEY_FIELDS = tuple(u53, VERSION, u53, WRITERS);
const HOLDS = list(tuple(u53, u53, u32), LIMITS.items_max);
const WAITING = list(tuple(u53, u53, u53, u32, bytes(LIMITS.body_bytes_max)), LIMITS.items_max);
const LINE = tuple(HOLDS, u53, u53, flag, WAITING);

export const KEY_ROW: RowCodec<string, KeyRow> = {
  since: 3,
  pack: ({ position, version, expires, writers }) => [position, version, expires, writers],
  unpack(packed) {
    const [position, version, expires, writers] = KEY_FIELDS.check(packed);
    return { position, version, expires, writers: writers.length === 0 ? NO_WRITERS : writers };
  },
};

export const LINE_ROW: RowCodec<string, LineRow> = {
  since: 3,
  pack: ({ holds, owner, backup, isOrphaned, waiting }) => [
    holds.map(({ session, grant, recall }) => [session, grant, recall]),
    owner,
    backup,
    isOrphaned,
    waiting.map(({ index, session, lane, operation, body }) => [index, session, lane, operation, body]),
  ],
  unpack(packed) {
    const [holds, owner, backup, isOrphaned, waiting] = LINE.check(packed);
    return {
      holds: holds.map(([session, grant, recall]) => ({ session, grant, recall })),
      owner,
      backup,
      isOrphaned,
      waiting: waiting.map(([index, session, lane, operation, body]) => ({ index, session, lane, operation, body })),
    };
  },
};
