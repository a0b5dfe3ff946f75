/** Stores the saved state and the log of jobs. Both stay until the job is deleted, so redrives need no code. */
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { isLargeResult } from '../../../../protocol/schema/job-results.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import {
  JOB_UPDATE_SERVICE,
  type JobUpdate,
  type SavedStateField,
} from '../../../../protocol/schema/services/queues/job-updates.js';
import { RULES_V6, RULES_V7 } from '../../../engine/rules.js';
import { type Instant, type Rejection, rejection } from '../../../engine/service.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { queueFullError } from '../core/capacity.js';
import type { ShardQueueCounts } from '../core/counts.js';
import type { JobFeature, JobProperty } from '../core/job-feature.js';
import type { JobTables } from '../core/job-table.js';
import { UsageRanking } from '../core/usage-ranking.js';
import { saturatingAdd } from '../lifecycle/message-lifecycle.js';
import { JobBlobs, SMALL_BLOB_BYTES_MAX } from './job-blobs.js';
import { findSavedStack } from './saved-stack.js';

const { job_state_bytes_max, job_state_entries_max, job_log_lines_max, job_log_bytes_max } = JOB_UPDATE_SERVICE.limits;
/** Bounds the work of one update. Many small logs can therefore free less than a large line takes. */
const DISPLACED_LOGS_MAX = 8;

/** The new values of a job. An absent value stays unchanged, and null deletes it. */
export interface RecordChange {
  readonly state?: Buffer | null | undefined;
  readonly log?: Buffer | null | undefined;
  readonly lineCount?: number | undefined;
  /** The lines that the log loses because the shard is at its limit of job data. */
  readonly droppedLineCount?: number;
  /** The queue whose first logs make space for this change, and the bytes that they must free. */
  readonly displaces?: { readonly queue: string; readonly bytes: number };
}

export class JobRecords implements JobFeature {
  readonly #jobTables: JobTables;
  /** Each value is an encoded result of `queue.state`. */
  readonly #states: JobBlobs;
  /** Each value is an encoded list of lines. */
  readonly #logs: JobBlobs;
  readonly #queuesByLogBytes = new UsageRanking((queue) => this.logBytesOf(queue));
  readonly #counts: ShardQueueCounts;
  /** The large results of retained jobs. */
  readonly #results: JobBlobs;
  /** A command usually reads a job's state and then changes it. Holds only a small state. */
  #lastDecoded: { readonly blob: Buffer; readonly fields: SavedStateField[] } | undefined;

  constructor(tables: Tables, jobTables: JobTables, counts: ShardQueueCounts) {
    this.#counts = counts;
    this.#jobTables = jobTables;
    this.#states = new JobBlobs(tables, jobTables, 'queues.states');
    this.#logs = new JobBlobs(tables, jobTables, 'queues.logs');
    this.#logs.observeUsage(this.#queuesByLogBytes.invalidate);
    this.#results = new JobBlobs(tables, jobTables, 'queues.results', 7);
  }

  /** The caller must not change the result. */
  stateOf(queue: string, id: number): SavedStateField[] {
    const blob = this.#states.get(queue, id);
    if (blob === undefined || blob.length > SMALL_BLOB_BYTES_MAX) return decodeList(blob);
    if (this.#lastDecoded?.blob !== blob) this.#lastDecoded = { blob, fields: decodeList(blob) };
    return this.#lastDecoded.fields;
  }

  /** Returns the last stack trace in a job's state. Ignores a large state, because one request can list many jobs. */
  stackOf(queue: string, id: number): string | undefined {
    return findSavedStack(decodeList(this.#states.getIfSmall(queue, id) ?? undefined));
  }

  linesOf(queue: string, id: number): string[] {
    return decodeList(this.#logs.get(queue, id));
  }

  /**
   * Computes what `update` changes in the state and the log, or returns an error response if it exceeds a limit. With
   * `canOverdraw`, the state can exceed the shard's limit of job data.
   */
  prepare(queue: string, id: number, update: JobUpdate, canOverdraw: boolean, at: Instant): RecordChange | Rejection {
    const changesState = (update.state ?? update.steps ?? update.sleeps) !== undefined;
    const fields = changesState ? changeState(this.stateOf(queue, id), update, at) : undefined;
    const state = fields && encodeList(fields);
    const excess = fields && describeExcess(fields, state?.length ?? 0);
    if (excess !== undefined)
      return rejection('TOO_BIG', `cannot save the state of job ${id} of queue ${queue}: ${excess}`, { queue, id });
    const changesLog = (update.log ?? update.keep_lines) !== undefined;
    const lines = changesLog ? changeLog(this.linesOf(queue, id), update) : undefined;
    const log = lines && encodeList(lines);
    const stateGrowth = state === undefined ? 0 : this.#states.growthOf(queue, id, state);
    const growth = stateGrowth + (log === undefined ? 0 : this.#logs.growthOf(queue, id, log));
    if (growth <= 0 || this.#jobTables.hasCapacity(growth)) return { state, log, lineCount: lines?.length };
    if (at.rulesVersion >= RULES_V6 && (canOverdraw || stateGrowth <= 0 || this.#jobTables.hasCapacity(stateGrowth)))
      return { state, ...(lines && this.#fitLog(queue, id, lines, log ?? null, at)) };
    return queueFullError(
      queue,
      `cannot update job ${id} of queue ${queue}: the shard's job data has reached its limit of ${this.#jobTables.bytes_max} bytes; complete or remove jobs`,
    );
  }

  /** At the limit of job data, a log grows only at the expense of a queue that stores more logs. */
  #fitLog(queue: string, id: number, lines: string[], log: Buffer | null, at: Instant): RecordChange {
    const canDisplace = at.rulesVersion >= RULES_V7 && !this.#jobTables.isOverdrawn;
    const largest = canDisplace ? this.findLargestLogQueue() : undefined;
    const bytes = Math.max(0, this.#logs.growthOf(queue, id, log));
    if (largest === undefined || this.logBytesOf(largest) - bytes <= this.logBytesOf(queue) + bytes)
      return this.#rotateLog(queue, id, lines);
    return { log, lineCount: lines.length, displaces: { queue: largest, bytes } };
  }

  /** Keeps the newest of `lines` that fit into the log's present size, and at least one. */
  #rotateLog(queue: string, id: number, lines: string[]): RecordChange {
    const size = this.linesOf(queue, id).reduce((sum, line) => sum + Buffer.byteLength(line), 0);
    const kept = changeLog(lines, {}, Math.max(size, Buffer.byteLength(lines.at(-1) ?? '')));
    return { log: encodeList(kept), lineCount: kept.length, droppedLineCount: lines.length - kept.length };
  }

  apply(queue: string, id: number, { state, log, displaces }: RecordChange): void {
    if (displaces !== undefined) this.#displaceLogs(displaces.queue, displaces.bytes);
    if (state !== undefined) this.#states.set(queue, id, state);
    if (log !== undefined) this.#logs.set(queue, id, log);
  }

  /** Replaces the state or the log of a job from a backup, or returns an error response. */
  restore(
    queue: string,
    id: number,
    { state, log }: { state?: SavedStateField[]; log?: string[] },
  ): Rejection | undefined {
    const blob = state && encodeList(state);
    const excess = state && describeExcess(state, blob?.length ?? 0);
    if (excess !== undefined)
      return rejection('TOO_BIG', `cannot restore the state of job ${id} of queue ${queue}: ${excess}`);
    this.apply(queue, id, { state: blob, log: log && encodeList(changeLog(log, {})) });
    return undefined;
  }

  #displaceLogs(queue: string, bytes: number): void {
    const target = this.logBytesOf(queue) - bytes;
    for (let i = 0; i < DISPLACED_LOGS_MAX && this.logBytesOf(queue) > target; i++) {
      const id = this.#logs.firstIdOf(queue);
      if (id === undefined) return;
      this.#counts.droppedLogLines += this.linesOf(queue, id).length;
      this.#logs.set(queue, id, null);
    }
  }

  logBytesOf(queue: string): number {
    return this.#logs.bytesOf(queue);
  }

  findLargestLogQueue(): string | undefined {
    return this.#queuesByLogBytes.largest();
  }

  /** Returns false if no job of the queue has a log. */
  dropFirstLogOf(queue: string): boolean {
    const id = this.#logs.firstIdOf(queue);
    if (id !== undefined) this.#logs.set(queue, id, null);
    return id !== undefined;
  }

  get logBytes(): number {
    return this.#logs.bytes;
  }

  /** Returns false if no job has a log. */
  dropFirstLog(): boolean {
    const job = this.#logs.firstJob();
    if (job !== undefined) this.#logs.set(...job, null);
    return job !== undefined;
  }

  largeResultOf(queue: string, id: number): Buffer | undefined {
    return this.#results.get(queue, id);
  }

  onCompleted(queue: string, id: number, result: Buffer | null, _at: Instant, isRetained: boolean): void {
    if (isRetained && result !== null && isLargeResult(result)) this.#results.set(queue, id, result);
  }

  /** A completed job that runs again must run all its steps. Its state entries stay. */
  onRerun(queue: string, id: number): void {
    this.#results.set(queue, id, null);
    this.#states.set(queue, id, encodeList(this.stateOf(queue, id).filter(([name]) => name === 'state')));
  }

  deliveryPropertiesOf(queue: string, id: number): JobProperty[] {
    const state = this.#states.getIfSmall(queue, id);
    return state === undefined ? [] : [['state', state]];
  }

  describe(queue: string, id: number): JobProperty[] {
    // A job's details already have a field `state`.
    return this.stateOf(queue, id).map(([name, entries]) => [name === 'state' ? 'saved_state' : name, entries]);
  }

  /** True while a large value of a deleted job waits for its deletion. */
  isDiscarding(queue: string, id: number): boolean {
    return [this.#states, this.#logs, this.#results].some((blobs) => blobs.isDiscarding(queue, id));
  }

  deadline(): number {
    return this.#states.hasDiscarded || this.#logs.hasDiscarded || this.#results.hasDiscarded
      ? 0
      : Number.POSITIVE_INFINITY;
  }

  advance(at: Instant): void {
    this.#states.deleteDiscarded(at);
    this.#logs.deleteDiscarded(at);
    this.#results.deleteDiscarded(at);
  }
}

function changeState(current: SavedStateField[], update: JobUpdate, { wall = 0 }: Instant): SavedStateField[] {
  const { state, steps, sleeps } = fromPairs(current);
  const wakeTime = saturatingAdd(wall, update.release_ms ?? 0);
  const newSleeps = update.sleeps?.map((name) => [name, wakeTime] as const);
  const fields: SavedStateField[] = [
    ['state', changeEntries(state, update.state)],
    ['steps', changeEntries(steps, update.steps)],
    ['sleeps', changeEntries(sleeps, newSleeps)],
  ];
  return fields.filter(([, entries]) => entries.length > 0);
}

function changeEntries<V>(
  current: (readonly [string, V])[] = [],
  changes: readonly (readonly [string, V | null])[] = [],
): (readonly [string, V])[] {
  if (changes.length === 0) return current;
  const entries = new Map(current);
  for (const [name, value] of changes)
    if (value === null) entries.delete(name);
    else entries.set(name, value);
  return [...entries];
}

function describeExcess(fields: readonly SavedStateField[], size: number): string | undefined {
  const [name, entries] = fields.find(([, { length }]) => length > job_state_entries_max.value) ?? [];
  if (entries !== undefined)
    return `it would have ${entries.length} entries in \`${name}\` (maximum: ${job_state_entries_max.value}); split the work into several jobs`;
  if (size <= job_state_bytes_max.value) return undefined;
  return `it would have ${size} bytes with its step results (maximum: ${job_state_bytes_max.value}); store large data in a file or cache key`;
}

/** Appends lines, and drops the oldest lines that exceed `keep_lines` or a limit. */
function changeLog(
  current: string[],
  { log = [], keep_lines = job_log_lines_max.value }: JobUpdate,
  bytes_max = job_log_bytes_max.value,
): string[] {
  const lines = current.concat(log);
  const firstAllowed = Math.max(0, lines.length - Math.min(keep_lines, job_log_lines_max.value));
  let first = lines.length;
  for (let size = 0; first > firstAllowed; first--) {
    size += Buffer.byteLength(lines[first - 1] as string);
    if (size > bytes_max) break;
  }
  return lines.slice(first);
}

function encodeList(items: readonly unknown[]): Buffer | null {
  return items.length === 0 ? null : encode(items);
}

function decodeList<T>(blob: Buffer | undefined): T[] {
  return blob === undefined ? [] : (decode(blob) as T[]);
}
