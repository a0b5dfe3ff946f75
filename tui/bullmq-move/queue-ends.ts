/** The two ends of a copy. Redis and Concord can each be the source and the target. */
import type { JobsOptions } from 'bullmq';
import type { BullMQJobState } from '../../protocol/schema/services/queues/bullmq.js';
import type { StoredScheduler } from '../../protocol/schema/services/queues/bullmq-format.js';
import { createBatchMapper } from '../../protocol/util/batches.js';
import type { Text } from '../syntax/advice.js';

export type Verb = 'import' | 'export';
export type Side = 'source' | 'target';
export type BySide<T> = Readonly<Record<Side, T>>;
export type ValueField = (typeof VALUE_FIELDS)[number];
export type LimitName = (typeof LIMIT_NAMES)[number];
/** The names of the queues whose workers get jobs, on each system. Null if a system did not respond. */
export type ActiveQueues = Readonly<Record<'redis' | 'concord', string[] | null> & { neither: string[] }>;
export type Hash = Readonly<Record<string, string | undefined>>;
export type CopiedState = Exclude<BullMQJobState, 'active'>;
/** Reasons, by BullMQ's key of a job, scheduler or queue. */
export type Problems = Map<string, string>;
export type OnProgress = (count: number, total: number) => void;

/** Delayed jobs are last, so that one that becomes due during the copy does not overtake the waiting jobs. */
export const COPIED_STATES = ['waiting', 'prioritized', 'waiting-children', 'completed', 'failed', 'delayed'] as const;
/** A failed job can be retried, and its parent can be waiting for that. */
export const UNFINISHED_STATES = COPIED_STATES.filter((state) => state !== 'completed');
export const LIMIT_NAMES = ['concurrency', 'rate'] as const;
export const VALUE_FIELDS = ['data', 'returnvalue'] as const;
export const SIDES = ['source', 'target'] as const;

export interface Reasons {
  /** What the user must fix before the move can end. */
  readonly problems: Problems;
  /** What the target will lack, although the copy succeeds. */
  readonly leftBehind: Problems;
}

export interface ListedJob {
  readonly id: string;
  readonly state: CopiedState;
  /** The Unix time in ms at which a delayed job is due. */
  readonly due?: number | undefined;
}

export interface JobOrigin extends ListedJob {
  readonly queue: Source;
}

/** Takes the place of a large value in a plan (see `job-values.ts`). */
export interface OmittedValue {
  readonly origin: JobOrigin;
  readonly place: ValueField | { readonly childKey: string };
  readonly bytes: number;
  readonly digest: string;
}

export interface Child {
  readonly key: string;
  readonly standing: 'unprocessed' | 'processed' | 'ignored' | 'failed';
  /** The return value as JSON text, or the reason of an ignored failure. */
  readonly result?: string | undefined;
  readonly omitted?: OmittedValue | undefined;
}

export interface Job extends ListedJob {
  /** `<prefix>:<queue>:<id>` */
  readonly key: string;
  /** The fields of BullMQ's hash in Redis, without the options. */
  readonly hash: Hash;
  readonly omitted?: Partial<Record<ValueField, OmittedValue>> | undefined;
  readonly opts: JobsOptions;
  readonly log: readonly string[];
  /** The unprocessed children are last. */
  readonly children: readonly Child[];
  /** The deduplication id that the job holds until it ends. */
  readonly dedup?: string | undefined;
}

export interface DedupId {
  readonly id: string;
  readonly jobId: string;
  /** A Unix time in ms, or undefined for an id that lasts until its job ends. */
  readonly expires: number | undefined;
}

export interface QueueStatus {
  readonly isPaused: boolean;
  readonly limits: Partial<Record<'concurrency' | 'max' | 'duration', string | undefined>>;
  /** The jobs that count against the rate limit until the Unix time `expires`. */
  readonly window: { readonly count: number; readonly expires: number };
}

/** What a target remembers of its copy. Release 0.5.0 stored only the first two fields, and only until it ended. */
export interface CopyRecord {
  /** True if the pause is the user's own, and so outlasts the copy. */
  readonly wasPaused: boolean;
  /** True while the queue can have incomplete copies, so that it must not run. */
  readonly isCopying: boolean;
  /**
   * The target's last id minus its number of jobs, before an unfinished copy added jobs. Each copied job uses up one id,
   * so the gap grows if a job leaves the target.
   */
  readonly idGap?: number | undefined;
  readonly isDone?: boolean;
  readonly id?: string;
  /** The id of the source's own record, if this copy takes the queue back. */
  readonly follows?: string | undefined;
  /** The target had generated the job ids up to this one before the copy, so the source's jobs cannot keep those. */
  readonly issuedId?: number;
  /** The ledger's rounds that were written completely. */
  readonly rounds?: readonly number[];
  /** The sides that are known to have been resumed since the last copy. */
  readonly ran?: BySide<boolean>;
  /** True if the source has got a marker with this record's id. */
  readonly isMarked?: boolean;
  readonly hasPausedSource?: boolean;
  /** True from the start of a move until `--prepare` succeeds. Until then, the application must not move. */
  readonly isPreparing?: boolean;
  readonly isCancelled?: boolean;
}

/** What a source remembers of its move: the target's record, and in `follows` the id of its own record at that time. */
export type SourceMarker = Pick<CopyRecord, 'id' | 'follows' | 'wasPaused'>;

export interface QueueEnd {
  readonly system: 'Redis' | 'Concord';
  readonly prefix: string;
  readonly name: string;
  /** The name by which the user finds the queue on its system. */
  readonly label: string;
  readStatus(): Promise<QueueStatus>;
  /** Returns the highest job id that the queue can have generated. */
  readLastId(): Promise<number>;
  listIds(state: CopiedState): Promise<ListedJob[]>;
  listActiveIds(): Promise<string[]>;
  readSchedulers(problems: Problems): Promise<StoredScheduler[]>;
  readRecord(): Promise<CopyRecord | undefined>;
  readMarker(): Promise<SourceMarker | undefined>;
  readLedger(): Promise<string[]>;
  setPaused(isPaused: boolean): Promise<void>;
}

export interface Source extends QueueEnd {
  /**
   * Omits the jobs that are gone, and adds what it cannot read to `problems`. It keeps only the results of `convert`, and
   * reads few large jobs at a time.
   */
  readJobs<T>(
    listed: readonly ListedJob[],
    convert: (job: Job) => T,
    problems: Problems,
    onProgress: OnProgress,
  ): Promise<T[]>;
  readDedupIds(jobs: readonly Job[], reasons: Reasons): Promise<DedupId[]>;
  /** True if a job of any queue exists and has not completed. */
  isUnfinished(key: string): Promise<boolean>;
  hasMetrics(): Promise<boolean>;
}

/** Every change is idempotent, so that a copy can be repeated after it was killed. */
export interface Target extends Source {
  /** Returns the value for `CopyRecord.issuedId`. */
  readIssuedId(): Promise<number>;
  /** Returns why the target cannot store the job, or `{ shortened }` if it would cut off a part of it. */
  checkJob(job: Job): string | { shortened: string } | undefined;
  /** Returns the limits that the jobs would exceed. With `isRepeat`, they replace the jobs that the queue has. */
  checkCapacity(jobs: readonly Job[], earlier: readonly Job[], isRepeat: boolean): Promise<Excess[]>;
  reserveIds(lastId: number): Promise<void>;
  /** Skips the ids that the queue already has. */
  addJobs(jobs: readonly Job[], problems: Problems, onProgress: OnProgress): Promise<void>;
  /** `jobs` has the jobs of all queues, by key. */
  attachChildren(parents: readonly Job[], jobs: ReadonlyMap<string, Job>, problems: Problems): Promise<void>;
  /** Stops a parent's wait for children that `removeJobs` has deleted, and releases it if they were the last ones. */
  detachChildren(parent: Job, keys: readonly string[]): Promise<void>;
  writeScheduler(scheduler: StoredScheduler): Promise<void>;
  /** Like `addWindow`, keeps a value that the queue already has. */
  addDedupId(id: string, jobId: string, expire_ms: number): Promise<void>;
  /** Without `fields`, removes the limit. */
  writeLimit(name: LimitName, fields: Hash | undefined): Promise<void>;
  addWindow(count: number, left_ms: number): Promise<void>;
  /** `ids` must be in the order of `listJobs`. */
  removeJobs(ids: readonly string[], onProgress: OnProgress): Promise<void>;
  removeScheduler(id: string): Promise<void>;
  /** Removes a deduplication id that expires. */
  removeDedupId(id: string): Promise<void>;
  writeMarker(marker: SourceMarker): Promise<void>;
  removeLedger(): Promise<void>;
  writeRecord(record: CopyRecord): Promise<void>;
  appendToLedger(entries: readonly string[]): Promise<void>;
}

export interface Excess {
  readonly text: Text;
  /** False if the target makes room by dropping completed jobs. */
  readonly isFatal: boolean;
}

const CONCURRENT_CALLS = 250;

export const keyOf = ({ prefix, name }: QueueEnd, end: string) => `${prefix}:${name}:${end}`;

export const otherSide = (side: Side): Side => (side === 'source' ? 'target' : 'source');

export const swapSides = <T>({ source, target }: BySide<T>): BySide<T> => ({ source: target, target: source });

export const toCount = (text: string | undefined) => Math.max(0, Math.trunc(Number(text))) || undefined;

/** Lists the jobs that are not active, each state in its order. */
export async function listJobs(queue: QueueEnd, states: readonly CopiedState[] = COPIED_STATES): Promise<ListedJob[]> {
  // A job that becomes due during the listing is listed twice rather than missed.
  const lists: ListedJob[][] = [];
  for (const state of states.toReversed()) lists.unshift(await queue.listIds(state));
  const seen = new Set<string>();
  return lists.flat().filter(({ id }) => !seen.has(id) && seen.add(id));
}

export const mapInBatches = createBatchMapper(CONCURRENT_CALLS);

export function chunksOf<T>(items: readonly T[], size: number): T[][] {
  return Array.from({ length: Math.ceil(items.length / size) }, (_, i) => items.slice(i * size, (i + 1) * size));
}
