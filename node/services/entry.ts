/** The entries in a group's log that its state machine applies: one kind byte, followed by the payload of that kind. */
import { decode, encode } from '../../protocol/codec.js';
import { decodeEnvelope, type Envelope } from '../../protocol/envelope.js';
import { flag, list, text, tuple, u32, u53 } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Permission } from '../../protocol/rights.js';
import { PERMISSION_LIST, packPermissions, unpackPermissions } from '../../protocol/services/users.js';

/** Kind bytes. 0 to 15 belong to the consensus core. Numbers are never used twice. */
export const ENTRY_KINDS = {
  /** A command of a session that has a lane in this group: its envelope. */
  command: 16,
  /** A command of a session that may have no lane: an index of `c` at which the session was open (48 bits), then the envelope. */
  firstCommand: 17,
  /** Sessions have ended by an index of `c`: [index, ids]. Only in shards. */
  sweep: 18,
  /** Sessions were not renewed in time: [ids]. Only in group `c`. */
  expire: 19,
  /** Has no content: it only lets cluster time pass, so that waits end. */
  tick: 20,
  /** No holder of a lock has a token below this one: [floor]. Only in shards. */
  fences: 21,
  /**
   * The date by the wall clocks of a majority: [ms since 1970 or 0, whether the clocks may have been set since the last
   * such entry]. Version 3. Version 4 can append the spread: how much later the true time can be, ms.
   */
  date: 22,
  /** Next times of schedules with cron expressions: [date, [[queue, name, `made`, next date or 0 for never]...]], dates in ms since 1970. In shards. Version 3. */
  plan: 23,
  /** Has no content: every replica computes a digest of its state as of this entry (digest.ts). Version 4. */
  digest: 24,
  /** Replaces `plan` with times that follow the wall clock: [[queue, name, `made`, `last`, next, problem]...]. In shards. Version 4. */
  wallPlan: 25,
  /** Ends the waits and holds of sessions that these permissions do not cover: [[rights, [ids]]...]. Version 4. */
  revoke: 26,
  /** A `date` directly before a `revoke`. What is due happens in that entry, once forbidden waits have ended. Version 4. */
  deferredDate: 27,
  /** The cluster has its first members: [full name, number of shards, copies of each, [newcomers]]. This and the following in group `c`. */
  found: 32,
  /** Shards should have other replicas: [moves]. */
  place: 33,
  /** Shards have the wanted replicas: [[group, epoch]...]. */
  settled: 34,
  /** Leaving members no longer have a replica of any group: [[id, since]...]. */
  gone: 35,
} as const;

/** Most sessions in one sweep or expiry; further ones wait for the next entry. */
export const ENTRY_SESSIONS_MAX = 10_000;

/** Maximum number of users in a `revoke` entry. The permissions of one user can take 50 KB. */
const REVOCATIONS_MAX = 16;

/** Most schedules that one entry plans. Further ones are planned by the next entry. */
export const PLANS_MAX = 100;

/** The next time of a schedule, ms since 1970; 0 for never. `made`: index of the entry that made the schedule or last changed its times. */
export type PlannedRun = readonly [queue: string, name: string, made: number, next: number];

/** Maximum number of schedules in a `wallPlan` entry. */
export const WALL_PLANS_MAX = 1000;

/** A `Plan` that is ignored unless the schedule still has that `made` and `last`. See `CronState` for the fields. */
export type WallPlannedRun = readonly [
  queue: string,
  name: string,
  made: number,
  last: number,
  next: number,
  problem: string,
];

/** A node as it comes to a cluster, with the incarnation of its data. */
export type JoiningNode = readonly [id: string, address: string, incarnation: string];

/** Where a shard should be from now on, unless its epoch has changed. `leader` may be ''. */
export type ShardMove = readonly [group: string, epoch: number, replicas: readonly string[], leader: string];

/** The permissions that a user has left, and that user's sessions. */
export interface Revocation {
  readonly rights: readonly Permission[];
  readonly sessions: readonly number[];
}

/** A decoded entry. The body of an envelope is a slice of the entry's bytes. */
export type DecodedEntry =
  | { readonly kind: 'command'; readonly envelope: Envelope }
  | { readonly kind: 'firstCommand'; readonly openAtIndex: number; readonly envelope: Envelope }
  | { readonly kind: 'sweep'; readonly horizon: number; readonly sessions: readonly number[] }
  | { readonly kind: 'expire'; readonly sessions: readonly number[] }
  | { readonly kind: 'revoke'; readonly revocations: readonly Revocation[] }
  | { readonly kind: 'tick' | 'digest' }
  | { readonly kind: 'fences'; readonly floor: number }
  | {
      readonly kind: 'date';
      readonly wall: number;
      readonly isClockReset: boolean;
      readonly spread?: number;
      readonly isDeferred?: true;
    }
  | { readonly kind: 'plan'; readonly wall: number; readonly plans: readonly PlannedRun[] }
  | { readonly kind: 'wallPlan'; readonly plans: readonly WallPlannedRun[] }
  | {
      readonly kind: 'found';
      readonly cluster: string;
      readonly shards: number;
      readonly copies: number;
      readonly members: readonly JoiningNode[];
    }
  | { readonly kind: 'place'; readonly moves: readonly ShardMove[] }
  | { readonly kind: 'settled'; readonly shards: readonly (readonly [group: string, epoch: number])[] }
  | { readonly kind: 'gone'; readonly members: readonly (readonly [id: string, since: number])[] };

/** An entry that no client has sent. */
export type InternalEntry = Exclude<DecodedEntry, { envelope: Envelope }>;

const INDEX_BYTES = 6;
const SWEEP = tuple(u53, list(u53, ENTRY_SESSIONS_MAX));
const EXPIRE = list(u53, ENTRY_SESSIONS_MAX);
const REVOKE = list(tuple(PERMISSION_LIST, list(u53, ENTRY_SESSIONS_MAX)), REVOCATIONS_MAX);
const FENCES = tuple(u53);
const TIMESTAMP = tuple(u53, flag);
const TIMESTAMP_WITH_SPREAD = tuple(u53, flag, u53);
const PLAN = tuple(u53, list(tuple(text(LIMITS.name_length_max), text(LIMITS.name_length_max), u53, u53), PLANS_MAX));
const name = text(LIMITS.name_length_max);
const WALL_PLAN = list(tuple(name, name, u53, u53, u53, text(LIMITS.message_length_max)), WALL_PLANS_MAX);
const id = text(LIMITS.id_length_max);
const group = text(LIMITS.group_length_max);
const JOINING_NODE = tuple(id, text(LIMITS.address_length_max), text(LIMITS.incarnation_length_max));
const BOOTSTRAP = tuple(text(LIMITS.name_length_max), u32, u32, list(JOINING_NODE, LIMITS.members_max));
const PLACE = list(tuple(group, u53, list(id, LIMITS.members_max), id), LIMITS.shards_max);
const SETTLED = list(tuple(group, u53), LIMITS.shards_max);
const REMOVAL = list(tuple(id, u53), LIMITS.members_max);
const TICK: DecodedEntry = { kind: 'tick' };
const DIGEST: DecodedEntry = { kind: 'digest' };

/** The entry of a command. `envelope`: the bytes that came from the client. */
export function encodeCommandEntry(envelope: Buffer): Buffer {
  return withHeader(ENTRY_KINDS.command, 1, envelope);
}

/** The entry of a command whose session may have no lane in this shard. `alive`: an index of `c`, below 2^48, at which the session was open. */
export function encodeFirstCommandEntry(openAtIndex: number, envelope: Buffer): Buffer {
  const bytes = withHeader(ENTRY_KINDS.firstCommand, 1 + INDEX_BYTES, envelope);
  bytes.writeUIntBE(openAtIndex, 1, INDEX_BYTES);
  return bytes;
}

/** The entry that removes at most ENTRY_SESSIONS_MAX sessions from a shard. All of them have ended by the index `horizon` of `c`. */
export function encodeSweepEntry(horizon: number, sessions: readonly number[]): Buffer {
  return withHeader(ENTRY_KINDS.sweep, 1, encode([horizon, sessions]));
}

/** The entry that ends at most ENTRY_SESSIONS_MAX sessions in `c` whose TTL has passed. */
export function encodeExpireEntry(sessions: readonly number[]): Buffer {
  return withHeader(ENTRY_KINDS.expire, 1, encode(sessions));
}

/** The entries that apply these revocations, each with at most ENTRY_SESSIONS_MAX sessions. */
export function encodeRevokeEntries(revocations: readonly Revocation[]): Buffer[] {
  const entries: unknown[][] = [];
  let capacity = 0;
  for (const { rights, sessions } of revocations)
    for (let from = 0; from < sessions.length; ) {
      if (capacity === 0 || entries.at(-1)?.length === REVOCATIONS_MAX) {
        entries.push([]);
        capacity = ENTRY_SESSIONS_MAX;
      }
      const batch = sessions.slice(from, from + capacity);
      entries.at(-1)?.push([packPermissions(rights), batch]);
      from += batch.length;
      capacity -= batch.length;
    }
  return entries.map((rows) => withHeader(ENTRY_KINDS.revoke, 1, encode(rows)));
}

/** The entry that only lets cluster time pass. */
export function encodeTickEntry(): Buffer {
  return Buffer.from([ENTRY_KINDS.tick]);
}

/** The entry at which the replicas compare their state. */
export function encodeDigestEntry(): Buffer {
  return Buffer.from([ENTRY_KINDS.digest]);
}

/** The entry after which a shard refuses tokens below `floor`, and forgets them. */
export function encodeFencesEntry(floor: number): Buffer {
  return withHeader(ENTRY_KINDS.fences, 1, encode([floor]));
}

/** The entry that tells the date by the wall clocks of a majority, 0 when it is not known, and whether clocks may have been set. See dates.ts. */
export function encodeTimestampEntry(wall: number, isClockReset: boolean, spread = 0): Buffer {
  return withHeader(ENTRY_KINDS.date, 1, encode(spread === 0 ? [wall, isClockReset] : [wall, isClockReset, spread]));
}

/** An entry with the next times of at most PLANS_MAX schedules. `wall`: the present date, ms since 1970. */
export function encodePlanEntry(wall: number, plans: readonly PlannedRun[]): Buffer {
  return withHeader(ENTRY_KINDS.plan, 1, encode([wall, plans]));
}

/** An entry with the next times of at most WALL_PLANS_MAX schedules. */
export function encodeWallPlanEntry(plans: readonly WallPlannedRun[]): Buffer {
  return withHeader(ENTRY_KINDS.wallPlan, 1, encode(plans));
}

/**
 * The entry that founds the cluster with that full name: 1 to LIMITS.shards_max `shards`, with at least 1 of `copies` each. `members` are the configuration
 * with which every replica of every group has begun. Has no effect once there are members.
 */
export function encodeBootstrapEntry(
  cluster: string,
  shards: number,
  copies: number,
  members: readonly JoiningNode[],
): Buffer {
  return withHeader(ENTRY_KINDS.found, 1, encode([cluster, shards, copies, members]));
}

/** The entry that changes where shards should be. A move has no effect if its epoch is over, or if one of its replicas is no member. */
export function encodePlaceEntry(moves: readonly ShardMove[]): Buffer {
  return withHeader(ENTRY_KINDS.place, 1, encode(moves));
}

/** The entry that records that shards have the replicas which were wanted at these epochs. */
export function encodeSettledEntry(shards: readonly (readonly [group: string, epoch: number])[]): Buffer {
  return withHeader(ENTRY_KINDS.settled, 1, encode(shards));
}

/**
 * The entry that removes members for good, each with the `since` of its row, which changes when the node joins again. Before it is proposed, the members have
 * to be leaving and, after that, in no configuration of any group.
 */
export function encodeRemovalEntry(members: readonly (readonly [id: string, since: number])[]): Buffer {
  return withHeader(ENTRY_KINDS.gone, 1, encode(members));
}

/** Decodes an entry; undefined when its kind is not known here, or its payload does not fit the kind. */
export function decodeEntry(bytes: Buffer): DecodedEntry | undefined {
  try {
    switch (bytes[0]) {
      case ENTRY_KINDS.command:
        return { kind: 'command', envelope: decodeEnvelope(bytes, 1) };
      case ENTRY_KINDS.firstCommand:
        return {
          kind: 'firstCommand',
          openAtIndex: bytes.readUIntBE(1, INDEX_BYTES),
          envelope: decodeEnvelope(bytes, 1 + INDEX_BYTES),
        };
      case ENTRY_KINDS.sweep: {
        const [horizon, sessions] = SWEEP.check(decode(bytes.subarray(1)));
        return { kind: 'sweep', horizon, sessions };
      }
      case ENTRY_KINDS.expire:
        return { kind: 'expire', sessions: EXPIRE.check(decode(bytes.subarray(1))) };
      case ENTRY_KINDS.revoke: {
        const rows = REVOKE.check(decode(bytes.subarray(1)));
        const revocations = rows.map(([rights, sessions]) => ({ rights: unpackPermissions(rights), sessions }));
        return { kind: 'revoke', revocations };
      }
      case ENTRY_KINDS.tick:
        return bytes.length === 1 ? TICK : undefined;
      case ENTRY_KINDS.digest:
        return bytes.length === 1 ? DIGEST : undefined;
      case ENTRY_KINDS.fences: {
        const [floor] = FENCES.check(decode(bytes.subarray(1)));
        return { kind: 'fences', floor };
      }
      case ENTRY_KINDS.date: {
        const payload = decode(bytes.subarray(1));
        if (Array.isArray(payload) && payload.length === 3) {
          const [wall, isClockReset, spread] = TIMESTAMP_WITH_SPREAD.check(payload);
          return { kind: 'date', wall, isClockReset, spread };
        }
        const [wall, isClockReset] = TIMESTAMP.check(payload);
        return { kind: 'date', wall, isClockReset };
      }
      case ENTRY_KINDS.deferredDate: {
        const date = decodeEntry(withHeader(ENTRY_KINDS.date, 1, bytes.subarray(1)));
        return date?.kind === 'date' ? { ...date, isDeferred: true } : undefined;
      }
      case ENTRY_KINDS.plan: {
        const [wall, plans] = PLAN.check(decode(bytes.subarray(1)));
        return { kind: 'plan', wall, plans };
      }
      case ENTRY_KINDS.wallPlan:
        return { kind: 'wallPlan', plans: WALL_PLAN.check(decode(bytes.subarray(1))) };
      case ENTRY_KINDS.found: {
        const [cluster, shards, copies, members] = BOOTSTRAP.check(decode(bytes.subarray(1)));
        return { kind: 'found', cluster, shards, copies, members };
      }
      case ENTRY_KINDS.place:
        return { kind: 'place', moves: PLACE.check(decode(bytes.subarray(1))) };
      case ENTRY_KINDS.settled:
        return { kind: 'settled', shards: SETTLED.check(decode(bytes.subarray(1))) };
      case ENTRY_KINDS.gone:
        return { kind: 'gone', members: REMOVAL.check(decode(bytes.subarray(1))) };
      default:
        return undefined;
    }
  } catch {
    return undefined;
  }
}

function withHeader(kind: number, headerBytes: number, payload: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(headerBytes + payload.length);
  bytes[0] = kind;
  payload.copy(bytes, headerBytes);
  return bytes;
}
