/** The argument and flags with which a CLI command selects one job, and how commands list jobs. */
import { RemoteQueueAdmin } from '../../../../protocol/client/queues/queue-admin.js';
import type { CallOptions, JobReference } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { type CommandCall, type CommandOutcome, runWithReceipt } from '../../../connection/command-call.js';
import { readAllPages } from '../complete-listing.js';

export const QUEUE_ARGUMENT = { name: 'queue', kind: 'queue', help: 'the queue name' } as const;

export const JOB_ID_ARGUMENT = {
  name: 'id',
  kind: 'index',
  help: 'the job ID, as returned by `produce` or listed by `peek`; omit it with --key or --unique',
  replacedByFlag: ['key', 'unique'],
  adviceIfInvalid: 'For a job key, such as a custom BullMQ job ID, use --key',
} as const;

export const JOB_SELECTION_FLAGS = [
  { name: 'key', kind: 'text', help: 'select the job that has this key, instead of an ID' },
  { name: 'unique', kind: 'text', help: 'select the newest job that holds this unique key, instead of an ID' },
  { name: 'group', kind: 'text', help: 'with --unique, name the message group of the job (default: none)' },
] as const;

export const MATCH_FLAG = {
  name: 'match',
  kind: 'text',
  help: 'select only jobs whose name, key, unique key, message group, partition, body, last error or result contains this text, ignoring case (default: all)',
} as const;

export const LISTING_FLAGS = [
  MATCH_FLAG,
  { name: 'offset', kind: 'integer', help: 'skip this many jobs (default: 0)' },
  { name: 'reverse', kind: 'switch', help: 'list the jobs in reverse order' },
  { name: 'priority', kind: 'priority', help: 'list only jobs with this priority (default: all)' },
] as const;

/** The length of a listing without a limit in the TUI, and of `peek`. */
export const FIRST_PAGE_JOBS = 20;
export const JOB_COUNT_ARGUMENT = {
  name: 'n',
  kind: 'count',
  help: `the maximum number of jobs to list, up to 500 (default: all; ${FIRST_PAGE_JOBS} in the TUI)`,
  optional: true,
  adviceIfInvalid: 'Outside the TUI, omit n to list all jobs',
} as const;
/** A page is held as a whole, and with `--raw` each of its jobs can have megabytes of chunks. */
const PAGE_JOBS = { raw: 20, other: 100 };

interface JobListing<Job, Row> {
  /** Reads `n` jobs, or fewer at the end. `after` is the last job of the previous page. */
  readPage(n: number, after: Job | undefined, options: CallOptions): Promise<Job[]>;
  toRows(jobs: readonly Job[]): Promise<Row[]>;
  rawValueOf(row: Row): unknown;
}

/** Lists up to `n` jobs, or all of them. The result is null if `--raw` has already printed it. */
export async function listJobs<Job, Row>(
  { readPage, toRows, rawValueOf }: JobListing<Job, Row>,
  { n: limit, offset = 0 }: { readonly n: number | undefined; readonly offset?: number | undefined },
  call: CommandCall,
): Promise<CommandOutcome<Row[] | null>> {
  const n = limit ?? (call.isOnScreen ? FIRST_PAGE_JOBS : undefined);
  const { entry, toOutcome } = await runWithReceipt(call, (options) => {
    // Read one extra job to detect whether more jobs exist.
    if (n !== undefined) return readPage(n + 1, undefined, options);
    async function* readPages(): AsyncGenerator<Job[]> {
      const length = call.isRaw ? PAGE_JOBS.raw : PAGE_JOBS.other;
      for (let page: Job[] | undefined; page === undefined || page.length === length; yield page)
        page = await readPage(length, page?.at(-1), options);
    }
    const advice = 'List one page at a time with the argument <n> and --offset, or pipe all values with --raw.';
    const toRawValues = async (page: readonly Job[]) => (await toRows(page)).map(rawValueOf);
    return readAllPages({ pages: readPages(), advice, toRawValues }, call);
  });
  const outcome = toOutcome(entry && (await toRows(entry.slice(0, n))));
  if (n === undefined || entry === null || entry.length <= n) return { ...outcome, truncated: false };
  return { ...outcome, truncated: true, notes: [`more jobs exist: continue with --offset ${offset + n}`] };
}

interface SelectionFlags {
  readonly key?: string;
  readonly unique?: string;
  readonly group?: string;
}

/** Returns undefined if the command selects no job. @throws ConcordError USAGE */
export function toJobReference(
  id: number | undefined,
  { key, unique, group }: SelectionFlags,
): JobReference | undefined {
  if ([id, key, unique].filter((value) => value !== undefined).length > 1)
    throw new ConcordError('USAGE', 'select the job in only one way: by its ID, with --key or with --unique');
  if (group !== undefined && unique === undefined)
    throw new ConcordError('USAGE', '--group needs --unique, the unique key of the job');
  if (unique !== undefined) return { unique, group: group ?? null };
  return key === undefined ? id : { key };
}

/** Returns the ID of the selected job, which replies report. @throws ConcordError USAGE or NOT_FOUND */
export async function findJobId(queue: string, id: number | undefined, flags: SelectionFlags, call: CommandCall) {
  const job = toJobReference(id, flags) as JobReference;
  if (typeof job === 'number') return job;
  const resolver = RemoteQueueAdmin.resolverOf((await call.cluster()).queue(queue));
  return await resolver.run(job, call.callOptions(call.node), async (foundId) => foundId);
}

/** Returns the columns `name` and `key` of a job, each only if one of the listed jobs has it. */
export function identityColumns<Job extends { readonly name?: string | null; readonly key?: string | null }>(
  jobs: readonly Job[],
) {
  const [hasNames, hasKeys] = [jobs.some(({ name }) => name), jobs.some(({ key }) => key)];
  return ({ name = null, key = null }: Job) => ({ ...(hasNames && { name }), ...(hasKeys && { key }) });
}
