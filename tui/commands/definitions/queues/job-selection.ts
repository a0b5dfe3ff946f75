/** The argument and flags with which a CLI command selects one job, and the flags of job listings. */
import { RemoteQueueAdmin } from '../../../../protocol/client/queues/queue-admin.js';
import type { JobReference } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { CommandCall } from '../../../connection/command-call.js';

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

export const LISTING_FLAGS = [
  { name: 'offset', kind: 'integer', help: 'skip this many jobs (default: 0)' },
  { name: 'reverse', kind: 'switch', help: 'list the jobs in reverse order' },
  { name: 'priority', kind: 'priority', help: 'list only jobs with this priority (default: all)' },
] as const;

/** Reports whether a listing omits jobs. To detect that, the caller reads `n` + 1 jobs, and passes how many it got. */
export function describeTruncation(readCount: number, { n, offset = 0 }: { n: number; offset?: number | undefined }) {
  const truncated = readCount > n;
  return { truncated, ...(truncated && { notes: [`more jobs exist: continue with --offset ${offset + n}`] }) };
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
  if (unique !== undefined) return { unique, group };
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
