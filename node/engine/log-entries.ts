/** Encodes and decodes the log entries that a state machine applies: one kind byte, followed by a payload. */
import { decode, decodeViews, encode } from '../../protocol/encoding/codec.js';
import {
  bytes as bytesField,
  type Field,
  flag,
  list,
  orNull,
  text,
  tuple,
  u32,
  u53,
} from '../../protocol/encoding/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Fence } from '../../protocol/schema/fence.js';
import type { Permission } from '../../protocol/schema/primitives/permissions.js';
import { PERMISSION_LIST, packPermissions, unpackPermissions } from '../../protocol/schema/services/users.js';
import { decodeEnvelope, type Envelope } from '../../protocol/wire/envelope.js';

/** The first byte of each kind of log entry. 0 to 15 belong to the Raft core. Numbers are never reused. */
export const ENTRY_KINDS = {
  /** A command of a session that already has a lane in this Raft group. The payload is the command's envelope. */
  command: 16,
  /** A command of a session that may be new to the shard: [48-bit index of group `c` when it was open, envelope]. */
  firstCommand: 17,
  /** Removes ended sessions from a shard: [coordination group index by which they had ended, session IDs]. */
  sweep: 18,
  /** Ends sessions that were not renewed within their TTL: [session IDs]. Only in the coordination group. */
  expire: 19,
  /** An empty entry that only advances cluster time, so that waiting commands can time out. */
  tick: 20,
  /** Sets a shard's minimum fencing token, below which no lock holder has a token: [minimum]. */
  fences: 21,
  /**
   * A timestamp entry (version 3): [Unix time in ms on a majority's clocks or 0, whether the clocks may have been reset
   * since the last timestamp]. Version 4 can append the spread: how much later the true time can be, in ms.
   */
  date: 22,
  /** The next runs of cron schedules in a shard (version 3): [current Unix time in ms, [`PlannedRun`...]]. */
  plan: 23,
  /** An empty entry that makes every replica hash its state, for comparison. Version 4. */
  digest: 24,
  /** Replaces `plan` with run times that follow the wall clock: [`PlannedCronRun`...]. In shards; version 4. */
  wallPlan: 25,
  /** Ends the waits and holds that users' remaining permissions forbid: [[rights, session IDs]...]. Version 4. */
  revoke: 26,
  /** A timestamp entry that precedes a `revoke` entry. Timed work is deferred until the revocation. Version 4. */
  deferredDate: 27,
  /** A `command` that follows unsequenced commands of its session: [envelope...], with the command last. Version 4. */
  combinedCommand: 28,
  /** Adapts a shard's queues to a lack of disk space: [`jobs_max`, `dropTarget`] of `PressureDecision`. Version 6. */
  pressure: 29,
  /** Wraps the entry of a command, and marks its session as able to download chunked job bodies. Version 8. */
  chunkReader: 30,
  /** `fences` for any group: [minimum, [[lock, token]...] to exempt from it, the same to exempt no more]. Version 9. */
  exemptingFences: 31,
  /** Bootstraps the cluster: [full name, shard count, replication factor, initial members]. Only in group `c`. */
  found: 32,
  /** Changes the target replicas of shards: [`ShardMove`...]. Only in group `c`. */
  place: 33,
  /** Records that shards have reached their target replicas: [[group, epoch]...]. Only in group `c`. */
  settled: 34,
  /** Removes leaving members that no longer host any replica: [[id, since]...]. Only in group `c`. */
  gone: 35,
  /** Confirms that a leader has written the audit lines of all commands up to a log index: [index]. Version 11. */
  audited: 36,
  /** The time that a temporary cluster has skipped since its start: [total in ms]. In shards; version 11. */
  skipped: 37,
} as const;

/** Maximum number of sessions in one `sweep` or `expire` entry. Further sessions wait for the next entry. */
export const ENTRY_SESSIONS_MAX = 10_000;

/** A `revoke` entry has at most this many users, because the permissions of one user can take 50 KB. */
const REVOCATIONS_MAX = 16;

/** Maximum length of each list of an `exemptingFences` entry. Both lists together fit the work budget of one entry. */
export const EXEMPTIONS_PER_ENTRY_MAX = 200;

/** Maximum number of schedules in one `plan` entry. Further schedules wait for the next entry. */
const PLANS_PER_ENTRY_MAX = 100;

/** A schedule's next run (Unix ms; 0: never). `made` is the index of the entry that last set its timing. */
export type PlannedRun = readonly [queue: string, name: string, made: number, next: number];

export const WALL_PLANS_MAX = 1000;

/** A cron schedule's next run. Ignored if the schedule's timing (`made`) or last run (`last`) has changed since. */
export type PlannedCronRun = readonly [
  queue: string,
  name: string,
  made: number,
  last: number,
  next: number,
  problem: string,
];

/** A node that joins the cluster. `incarnation` is the random ID of its data directory. */
export type JoiningNode = readonly [id: string, address: string, incarnation: string];

/** A shard's new target replicas and preferred leader (or ''). Ignored if the shard's epoch has changed. */
export type ShardMove = readonly [group: string, epoch: number, replicas: readonly string[], leader: string];

export interface Revocation {
  readonly rights: readonly Permission[];
  readonly sessions: readonly number[];
}

/** The changes to a Raft group's exempt tokens that accompany an increase of its minimum token. */
export interface ExemptionChanges {
  /** Tokens that are still held. */
  readonly held: readonly Fence[];
  /** Exempt tokens that are no longer held. */
  readonly released: readonly Fence[];
}

export interface PressureDecision {
  /** Maximum number of jobs in flight per queue that retains jobs. Null while the shard accepts new data. */
  readonly jobs_max: number | null;
  /** The shard drops history until the bytes that it has ever dropped reach this total, or no history is left. */
  readonly dropTarget: number;
}

/** A decoded log entry. The body of an envelope shares memory with the entry's bytes. */
export type DecodedEntry =
  | {
      readonly kind: 'command';
      readonly envelope: Envelope;
      readonly preceding?: readonly Envelope[];
      readonly readsChunks?: true;
    }
  | {
      readonly kind: 'firstCommand';
      readonly openAtIndex: number;
      readonly envelope: Envelope;
      readonly readsChunks?: true;
    }
  | { readonly kind: 'sweep'; readonly horizon: number; readonly sessions: readonly number[] }
  | { readonly kind: 'expire'; readonly sessions: readonly number[] }
  | { readonly kind: 'revoke'; readonly revocations: readonly Revocation[] }
  | { readonly kind: 'tick' | 'digest' }
  | { readonly kind: 'audited'; readonly index: number }
  | { readonly kind: 'skipped'; readonly total_ms: number }
  | ({ readonly kind: 'pressure' } & PressureDecision)
  | { readonly kind: 'fences'; readonly floor: number; readonly exemptions?: ExemptionChanges }
  | {
      readonly kind: 'date';
      readonly wall: number;
      readonly isClockReset: boolean;
      readonly spread?: number;
      readonly isDeferred?: true;
    }
  | { readonly kind: 'plan'; readonly wall: number; readonly plans: readonly PlannedRun[] }
  | { readonly kind: 'wallPlan'; readonly plans: readonly PlannedCronRun[] }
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

export type InternalEntry = Exclude<DecodedEntry, { envelope: Envelope }>;

const INDEX_BYTES = 6;
const COMBINED_PAYLOAD = list(bytesField(LIMITS.envelope_bytes_max), LIMITS.window_max);
const SWEEP_PAYLOAD = tuple(u53, list(u53, ENTRY_SESSIONS_MAX));
const EXPIRE_PAYLOAD = list(u53, ENTRY_SESSIONS_MAX);
const REVOKE_PAYLOAD = list(tuple(PERMISSION_LIST, list(u53, ENTRY_SESSIONS_MAX)), REVOCATIONS_MAX);
const FENCES_PAYLOAD = tuple(u53);
const AUDITED_PAYLOAD = tuple(u53);
const SKIPPED_PAYLOAD = tuple(u53);
const FENCE_LIST = list(tuple(text(LIMITS.name_length_max), u53), EXEMPTIONS_PER_ENTRY_MAX);
const EXEMPTING_FENCES_PAYLOAD = tuple(u53, FENCE_LIST, FENCE_LIST);
const PRESSURE_PAYLOAD = tuple(orNull(u32), u53);
const TIMESTAMP = tuple(u53, flag);
const TIMESTAMP_WITH_SPREAD = tuple(u53, flag, u53);
const PLAN_PAYLOAD = tuple(
  u53,
  list(tuple(text(LIMITS.name_length_max), text(LIMITS.name_length_max), u53, u53), PLANS_PER_ENTRY_MAX),
);
const nameField = text(LIMITS.name_length_max);
const WALL_PLAN_PAYLOAD = list(
  tuple(nameField, nameField, u53, u53, u53, text(LIMITS.message_length_max)),
  WALL_PLANS_MAX,
);
const nodeIdField = text(LIMITS.id_length_max);
const groupIdField = text(LIMITS.group_length_max);
const JOINING_NODE = tuple(nodeIdField, text(LIMITS.address_length_max), text(LIMITS.incarnation_length_max));
const BOOTSTRAP_PAYLOAD = tuple(text(LIMITS.name_length_max), u32, u32, list(JOINING_NODE, LIMITS.members_max));
const PLACEMENT_PAYLOAD = list(
  tuple(groupIdField, u53, list(nodeIdField, LIMITS.members_max), nodeIdField),
  LIMITS.shards_max,
);
const SETTLED_PAYLOAD = list(tuple(groupIdField, u53), LIMITS.shards_max);
const REMOVAL_PAYLOAD = list(tuple(nodeIdField, u53), LIMITS.members_max);

/** The MessagePack payloads of each kind of entry. A test compares them with those of each release. */
export const ENTRY_PAYLOADS: Partial<Record<keyof typeof ENTRY_KINDS, readonly Field<unknown>[]>> = {
  sweep: [SWEEP_PAYLOAD],
  expire: [EXPIRE_PAYLOAD],
  fences: [FENCES_PAYLOAD],
  exemptingFences: [EXEMPTING_FENCES_PAYLOAD],
  date: [TIMESTAMP, TIMESTAMP_WITH_SPREAD],
  plan: [PLAN_PAYLOAD],
  wallPlan: [WALL_PLAN_PAYLOAD],
  revoke: [REVOKE_PAYLOAD],
  combinedCommand: [COMBINED_PAYLOAD],
  pressure: [PRESSURE_PAYLOAD],
  found: [BOOTSTRAP_PAYLOAD],
  place: [PLACEMENT_PAYLOAD],
  settled: [SETTLED_PAYLOAD],
  gone: [REMOVAL_PAYLOAD],
  audited: [AUDITED_PAYLOAD],
  skipped: [SKIPPED_PAYLOAD],
};

const TICK_ENTRY: DecodedEntry = { kind: 'tick' };
const DIGEST_ENTRY: DecodedEntry = { kind: 'digest' };

export function encodeCommandEntry(envelope: Buffer): Buffer {
  return withHeader(ENTRY_KINDS.command, 1, envelope);
}

/** For a session that may be new to the shard, and was open at `openAtIndex` (< 2^48) of the coordination group. */
export function encodeFirstCommandEntry(openAtIndex: number, envelope: Buffer): Buffer {
  const bytes = withHeader(ENTRY_KINDS.firstCommand, 1 + INDEX_BYTES, envelope);
  bytes.writeUIntBE(openAtIndex, 1, INDEX_BYTES);
  return bytes;
}

/** `envelopes` belong to one session that has a lane here, and all but the last must be unsequenced commands. */
export function encodeCombinedCommandEntry(envelopes: readonly Buffer[]): Buffer {
  return withHeader(ENTRY_KINDS.combinedCommand, 1, encode(envelopes));
}

export function encodeChunkReaderEntry(commandEntry: Buffer): Buffer {
  return withHeader(ENTRY_KINDS.chunkReader, 1, commandEntry);
}

/** Removes up to `ENTRY_SESSIONS_MAX` sessions from a shard. They all had ended by index `horizon` of group `c`. */
export function encodeSweepEntry(horizon: number, sessions: readonly number[]): Buffer {
  return withHeader(ENTRY_KINDS.sweep, 1, encode([horizon, sessions]));
}

export function encodeExpireEntry(sessions: readonly number[]): Buffer {
  return withHeader(ENTRY_KINDS.expire, 1, encode(sessions));
}

/** Splits the revocations into entries of at most `ENTRY_SESSIONS_MAX` sessions each. */
export function encodeRevokeEntries(revocations: readonly Revocation[]): Buffer[] {
  const entries: unknown[][] = [];
  let capacity = 0;
  for (const { rights, sessions } of revocations)
    for (let from = 0; from < sessions.length;) {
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

export function encodeTickEntry(): Buffer {
  return Buffer.from([ENTRY_KINDS.tick]);
}

export function encodeDigestEntry(): Buffer {
  return Buffer.from([ENTRY_KINDS.digest]);
}

export function encodeAuditedEntry(index: number): Buffer {
  return withHeader(ENTRY_KINDS.audited, 1, encode([index]));
}

export function encodeSkippedTimeEntry(total_ms: number): Buffer {
  return withHeader(ENTRY_KINDS.skipped, 1, encode([total_ms]));
}

/** After this entry, a Raft group rejects tokens below `floor` that are not exempt, and deletes its records of them. */
export function encodeTokenFloorEntry(floor: number, exemptions?: ExemptionChanges): Buffer {
  if (exemptions === undefined) return withHeader(ENTRY_KINDS.fences, 1, encode([floor]));
  const pack = ({ lock, token }: Fence) => [lock, token];
  const payload = [floor, exemptions.held.map(pack), exemptions.released.map(pack)];
  return withHeader(ENTRY_KINDS.exemptingFences, 1, encode(payload));
}

export function encodePressureEntry({ jobs_max, dropTarget }: PressureDecision): Buffer {
  return withHeader(ENTRY_KINDS.pressure, 1, encode([jobs_max, dropTarget]));
}

/** `wall` is the Unix time in ms on the clocks of a majority, or 0 if unknown. See `WallClockTimeline`. */
export function encodeTimestampEntry(wall: number, isClockReset: boolean, spread = 0): Buffer {
  return withHeader(ENTRY_KINDS.date, 1, encode(spread === 0 ? [wall, isClockReset] : [wall, isClockReset, spread]));
}

export function encodeCronPlanEntry(plans: readonly PlannedCronRun[]): Buffer {
  return withHeader(ENTRY_KINDS.wallPlan, 1, encode(plans));
}

/**
 * `cluster` is the full name, `shards` is 1 to `LIMITS.shards_max`, and `copies` is at least 1. `members` must be the
 * initial configuration of every Raft group. The entry has no effect if the cluster already has members.
 */
export function encodeBootstrapEntry(
  cluster: string,
  shards: number,
  copies: number,
  members: readonly JoiningNode[],
): Buffer {
  return withHeader(ENTRY_KINDS.found, 1, encode([cluster, shards, copies, members]));
}

/** A shard move has no effect if its epoch is outdated, or if one of its target replicas is not a member. */
export function encodePlaceEntry(moves: readonly ShardMove[]): Buffer {
  return withHeader(ENTRY_KINDS.place, 1, encode(moves));
}

export function encodeShardsSettledEntry(shards: readonly (readonly [group: string, epoch: number])[]): Buffer {
  return withHeader(ENTRY_KINDS.settled, 1, encode(shards));
}

/**
 * Removes members permanently. `since` comes from the member's row, and changes if the node rejoins. The proposer must
 * have seen each member in the state `leaving` and, after that, absent from every Raft group's configuration.
 */
export function encodeRemovalEntry(members: readonly (readonly [id: string, since: number])[]): Buffer {
  return withHeader(ENTRY_KINDS.gone, 1, encode(members));
}

/** Returns undefined if the entry's kind is unknown to this release or its payload is malformed. */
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
      case ENTRY_KINDS.combinedCommand: {
        const preceding = COMBINED_PAYLOAD.check(decodeViews(bytes.subarray(1))).map((item) => decodeEnvelope(item));
        const envelope = preceding.pop();
        return envelope && { kind: 'command', envelope, preceding };
      }
      case ENTRY_KINDS.chunkReader: {
        const entry = bytes[1] === ENTRY_KINDS.chunkReader ? undefined : decodeEntry(bytes.subarray(1));
        return entry !== undefined && 'envelope' in entry ? { ...entry, readsChunks: true } : undefined;
      }
      case ENTRY_KINDS.sweep: {
        const [horizon, sessions] = SWEEP_PAYLOAD.check(decode(bytes.subarray(1)));
        return { kind: 'sweep', horizon, sessions };
      }
      case ENTRY_KINDS.expire:
        return { kind: 'expire', sessions: EXPIRE_PAYLOAD.check(decode(bytes.subarray(1))) };
      case ENTRY_KINDS.revoke: {
        const rows = REVOKE_PAYLOAD.check(decode(bytes.subarray(1)));
        const revocations = rows.map(([rights, sessions]) => ({ rights: unpackPermissions(rights), sessions }));
        return { kind: 'revoke', revocations };
      }
      case ENTRY_KINDS.tick:
        return bytes.length === 1 ? TICK_ENTRY : undefined;
      case ENTRY_KINDS.digest:
        return bytes.length === 1 ? DIGEST_ENTRY : undefined;
      case ENTRY_KINDS.audited: {
        const [index] = AUDITED_PAYLOAD.check(decode(bytes.subarray(1)));
        return { kind: 'audited', index };
      }
      case ENTRY_KINDS.skipped: {
        const [total_ms] = SKIPPED_PAYLOAD.check(decode(bytes.subarray(1)));
        return { kind: 'skipped', total_ms };
      }
      case ENTRY_KINDS.fences: {
        const [floor] = FENCES_PAYLOAD.check(decode(bytes.subarray(1)));
        return { kind: 'fences', floor };
      }
      case ENTRY_KINDS.exemptingFences: {
        const [floor, held, released] = EXEMPTING_FENCES_PAYLOAD.check(decode(bytes.subarray(1)));
        const unpack = ([lock, token]: readonly [string, number]) => ({ lock, token });
        return { kind: 'fences', floor, exemptions: { held: held.map(unpack), released: released.map(unpack) } };
      }
      case ENTRY_KINDS.pressure: {
        const [jobs_max, dropTarget] = PRESSURE_PAYLOAD.check(decode(bytes.subarray(1)));
        return { kind: 'pressure', jobs_max, dropTarget };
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
        const [wall, plans] = PLAN_PAYLOAD.check(decode(bytes.subarray(1)));
        return { kind: 'plan', wall, plans };
      }
      case ENTRY_KINDS.wallPlan:
        return { kind: 'wallPlan', plans: WALL_PLAN_PAYLOAD.check(decode(bytes.subarray(1))) };
      case ENTRY_KINDS.found: {
        const [cluster, shards, copies, members] = BOOTSTRAP_PAYLOAD.check(decode(bytes.subarray(1)));
        return { kind: 'found', cluster, shards, copies, members };
      }
      case ENTRY_KINDS.place:
        return { kind: 'place', moves: PLACEMENT_PAYLOAD.check(decode(bytes.subarray(1))) };
      case ENTRY_KINDS.settled:
        return { kind: 'settled', shards: SETTLED_PAYLOAD.check(decode(bytes.subarray(1))) };
      case ENTRY_KINDS.gone:
        return { kind: 'gone', members: REMOVAL_PAYLOAD.check(decode(bytes.subarray(1))) };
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
