/** Reads a queue's jobs and schedules one response at a time, without decoding bodies, for the library and the CLI. */

import { ConcordError } from '../../errors.js';
import { parseReference } from '../../schema/chunked-values.js';
import type { ArgumentOf, ResultOf } from '../../schema/operations.js';
import { fromPairs, toPairs, type ValuesByName } from '../../schema/primitives/named-values.js';
import type { RequestDestination } from '../../schema/routing.js';
import { JOB_ERROR, JOB_ROW, JOB_STANDING } from '../../schema/services/queues/job-admin.js';
import type { MessageState } from '../../schema/services/queues/queue-model.js';
import { LISTED_SCHEDULE } from '../../schema/services/queues/schedules.js';
import { isValueGone, rereadIfGone } from '../session/chunked/downloads.js';
import type { ClusterConnection } from '../session/connection.js';
import { startOwnDeadline } from '../session/deadlines.js';
import type { CallOptions } from '../session/types.js';
import { type ChildPage, readChildPages } from './flows/child-pages.js';
import type { QueuedMessage } from './types.js';

/** The number of maximum-length stack traces that fit in one response. */
const STACK_TRACES_PER_PAGE = 170;
const SCHEDULES_PER_PAGE = 1000;
const JOBS_PER_SEARCH_PAGE = 500;
/** The limits of a listing for which the caller has set none. */
const UNLIMITED_LISTING_JOBS_MAX = 10_000;
const UNLIMITED_LISTING_BYTES_MAX = 64 << 20;

export type JobPart = 'body' | 'result';
export type JobRow = NonNullable<ResultOf<'queue.get'>>;

/** The fields of `queue.jobs`, with the total number of jobs in place of the page size. */
export type JobSelection = Omit<ValuesByName<ArgumentOf<'queue.jobs'>[number]>, 'most'> & {
  /** Undefined: all jobs, or TOO_BIG if they are too many. */
  readonly n: number | undefined;
  /** The chunked values to download. Default: none, so the rows have their references. */
  readonly downloads?: readonly JobPart[];
  /** Selects the jobs, which `n` and `offset` then count. It gets the whole row, even with `brief`. Default: all. */
  readonly accepts?: ((row: JobRow) => Promise<boolean>) | undefined;
};

export interface MessageSelection
  extends Pick<JobSelection, 'n' | 'offset' | 'reverse' | 'priority' | 'downloads' | 'accepts'> {
  /** Default: all states. */
  readonly state?: MessageState | undefined;
  /** The last message of the previous page. Default: start at the first message. */
  readonly after?: Pick<QueuedMessage, 'priority' | 'id'> | undefined;
}

export class QueueInspector {
  readonly #connection: ClusterConnection;
  readonly #target: RequestDestination;

  constructor(connection: ClusterConnection, target: RequestDestination) {
    this.#connection = connection;
    this.#target = target;
  }

  /** Returns `n` jobs, or fewer if the queue has no more. With `isOnePage`, stops at the first page that has any. */
  async jobs(
    { n: limit, downloads, accepts, ...selection }: JobSelection,
    options: CallOptions | undefined,
    isOnePage = false,
  ): Promise<JobRow[]> {
    const rows: JobRow[] = [];
    const n = limit ?? UNLIMITED_LISTING_JOBS_MAX + 1;
    let bytes = 0;
    let skipped = accepts ? (selection.offset ?? 0) : 0;
    const countMissing = () => n - rows.length + Math.max(0, skipped);
    let matchedShare = 1;
    // A search takes as long as the queue is long, so the timeout applies to each of its requests.
    const remaining = accepts ? () => options : startOwnDeadline(this.#connection, options);
    for (let position = {}; ;) {
      const missing = countMissing();
      // The caller's next listing reads the jobs after the last match again, so a page should end near that match.
      const searched = Math.min(Math.ceil(missing / matchedShare), JOBS_PER_SEARCH_PAGE);
      const search = accepts && { brief: undefined, offset: undefined, most: searched };
      const fields = { ...selection, most: missing, ...search, ...position };
      const argument = toPairs<ArgumentOf<'queue.jobs'>[number]>(fields);
      const {
        jobs = [],
        cursor,
        offset,
      } = fromPairs(await this.#connection.request(this.#target, 'queue.jobs', argument, options));
      for (const row of jobs) {
        let whole = await this.withBody(row, options);
        if (whole && accepts && (!(await accepts(whole)) || skipped-- > 0)) continue;
        if (whole && downloads) whole = await this.#downloadListed(whole, remaining, downloads);
        if (whole === undefined) continue;
        rows.push(whole);
        if (rows.length === limit) return rows;
        if (limit !== undefined) continue;
        const { body, result } = JOB_ROW.toFields(whole);
        bytes += (body?.length ?? 0) + (result?.length ?? 0);
        if (rows.length === n || bytes > UNLIMITED_LISTING_BYTES_MAX) throw createListingError(this.#target.name);
      }
      if (cursor === undefined || rows.length >= n || (isOnePage && rows.length > 0)) return rows;
      matchedShare = (missing - countMissing()) / Math.max(1, jobs.length);
      position = { cursor, offset: offset || undefined };
    }
  }

  /** A large body needs a response of its own. Returns undefined if the job has left its queue since `row` was read. */
  async withBody(row: JobRow, options: CallOptions | undefined): Promise<JobRow | undefined> {
    const [id, state, ownBody, ...rest] = row;
    if (ownBody !== null) return row;
    const body = await this.#storedBody(id, options);
    return body === null && state !== 'completed' ? undefined : [id, state, body, ...rest];
  }

  /** Downloads the chunked body of a delivery, or the body that has replaced it. Returns null if the job is gone. */
  loadBody(id: number, reference: Buffer, { onReceipt: _, ...options }: CallOptions): Promise<Buffer | null> {
    return rereadIfGone(async (isRepeat) => {
      const stored = isRepeat ? await this.#storedBody(id, options) : reference;
      return stored && (await this.#connection.downloads.load(this.#target, stored, options));
    });
  }

  /** Returns a job's body or the reference to it, or null if the job is gone. */
  async #storedBody(id: number, options: CallOptions | undefined): Promise<Buffer | null> {
    const argument: ArgumentOf<'queue.lookup'> = [
      ['id', id],
      ['with_body', true],
    ];
    const { body = null } = fromPairs(await this.#connection.request(this.#target, 'queue.lookup', argument, options));
    return body;
  }

  /** Reads a job. A chunked value stays a reference unless `downloads` names it. */
  job(id: number, options: CallOptions | undefined, downloads: readonly JobPart[] = []): Promise<JobRow | undefined> {
    const remaining = startOwnDeadline(this.#connection, options);
    return rereadIfGone(async () => {
      for (;;) {
        const row = await this.#connection.request(this.#target, 'queue.get', [id], remaining());
        if (row === null) return undefined;
        // If the job has changed its state before its large body was read, read the job again.
        const whole = await this.withBody(row, remaining());
        if (whole !== undefined) return await this.#download(whole, remaining, downloads);
      }
    });
  }

  async #download(row: JobRow, remaining: () => CallOptions | undefined, parts: readonly JobPart[]): Promise<JobRow> {
    const fields = { ...JOB_ROW.toFields(row) };
    for (const part of parts) {
      const stored = fields[part];
      if (stored && parseReference(stored))
        fields[part] = await this.#connection.downloads.load(this.#target, stored, remaining());
    }
    return JOB_ROW.toTuple(fields);
  }

  /** Returns undefined if the job has left its state during the download. */
  async #downloadListed(row: JobRow, remaining: () => CallOptions | undefined, parts: readonly JobPart[]) {
    try {
      return await this.#download(row, remaining, parts);
    } catch (error) {
      if (!isValueGone(error)) throw error;
      const listed = JOB_ROW.toFields(row);
      const current = await this.job(listed.id, remaining(), parts);
      if (current === undefined) return undefined;
      const { state, body, result } = JOB_ROW.toFields(current);
      return state === listed.state ? JOB_ROW.toTuple({ ...listed, body, result }) : undefined;
    }
  }

  /** Returns `n` messages in delivery order, or fewer if the queue has no more. */
  async messages({ after, ...selection }: MessageSelection, options: CallOptions): Promise<QueuedMessage<Buffer>[]> {
    const cursor = after && [after.priority, after.id];
    const rows = await this.jobs({ ...selection, cursor, brief: true }, options);
    return rows.map(JOB_ROW.toFields).map(({ id, state, body, standing, error, attributes }) => {
      const { priority, deliveries, failures, until_ms } = JOB_STANDING.toFields(standing);
      return {
        ...{ id, state: state as MessageState, body: body as Buffer, deliveries, failures, priority, until_ms },
        reason: error === null ? '' : JOB_ERROR.toFields(error).reason,
        ...Object.fromEntries(attributes),
      };
    });
  }

  /** Returns the stack trace of each dead letter's last error, or '' if it has none. */
  async stackTraces(letters: readonly { readonly id: number }[], options: CallOptions): Promise<string[]> {
    const stacks: string[] = [];
    for (let offset = 0; offset < letters.length; offset += STACK_TRACES_PER_PAGE) {
      const ids = letters.slice(offset, offset + STACK_TRACES_PER_PAGE).map(({ id }) => id);
      stacks.push(...(await this.#connection.request(this.#target, 'queue.stacks', [ids], options)));
    }
    return stacks;
  }

  /** Returns the timing of the schedules whose names follow `after`. Only an empty page is the last. */
  async schedulePage(after: string, options: CallOptions) {
    const rows = await this.#connection.request(this.#target, 'schedule.list', [after, SCHEDULES_PER_PAGE], options);
    return rows.map(LISTED_SCHEDULE.toFields).map(({ name, every_ms, next_ms }) => ({ name, every_ms, next_ms }));
  }

  childPages(id: number, options: CallOptions, pageSize?: number): AsyncGenerator<ChildPage, undefined> {
    return readChildPages(this.#connection, this.#target, id, options, pageSize);
  }
}

function createListingError(queue: string): ConcordError {
  const limits = `${UNLIMITED_LISTING_JOBS_MAX} jobs or ${UNLIMITED_LISTING_BYTES_MAX >> 20} MiB`;
  const advice = 'set the size of a page with `n`, and pass its last job as `after`';
  return new ConcordError('TOO_BIG', `the listing of queue ${queue} has more than ${limits}: ${advice}`);
}
