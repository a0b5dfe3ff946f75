/** Keeps large data and results out of a plan. The copy reads them again, in batches that are limited by bytes. */
import { hash as digest } from 'node:crypto';
import { getOrInsert } from '../../protocol/util/maps.js';
import type { Child, Job, JobOrigin, OmittedValue, Source, ValueField } from './queue-ends.js';
import { VALUE_FIELDS } from './queue-ends.js';

/** In UTF-16 code units. */
const PLANNED_VALUE_LENGTH_MAX = 64 << 10;
const BATCH_BYTES_MAX = 16 << 20;

const digestOf = (text = '') => digest('sha256', text, 'base64url');

export const bytesOfField = ({ hash, omitted }: Job, field: ValueField) =>
  omitted?.[field]?.bytes ?? Buffer.byteLength(hash[field] ?? '');

export const bytesOfResult = ({ result = '', omitted }: Child) => omitted?.bytes ?? Buffer.byteLength(result);

export const omittedBytesOf = ({ omitted = {}, children }: Job) =>
  [...Object.values(omitted), ...children.map((child) => child.omitted)].reduce(
    (sum, value) => sum + (value?.bytes ?? 0),
    0,
  );

export const hasSameData = (a: Job | undefined, b: Job | undefined) =>
  a?.hash['data'] === b?.hash['data'] && a?.omitted?.data?.digest === b?.omitted?.data?.digest;

/** Keeps the order. An item above the limit is a batch of its own. */
export function batchByBytes<T>(items: readonly T[], bytesOf: (item: T, index: number) => number): T[][] {
  const batches: T[][] = [];
  let total = Number.POSITIVE_INFINITY;
  for (const [index, item] of items.entries()) {
    const bytes = bytesOf(item, index);
    if (total + bytes > BATCH_BYTES_MAX) {
      batches.push([]);
      total = 0;
    }
    total += bytes;
    batches.at(-1)?.push(item);
  }
  return batches;
}

export function omitLargeValues(job: Job, queue: Source): Job {
  const origin = { queue, id: job.id, state: job.state };
  const omit = (text: string | undefined, place: OmittedValue['place']): OmittedValue | undefined =>
    text !== undefined && text.length > PLANNED_VALUE_LENGTH_MAX
      ? { origin, place, bytes: Buffer.byteLength(text), digest: digestOf(text) }
      : undefined;
  const children = job.children.map((child) => {
    const omitted = omit(child.result, { childKey: child.key });
    return omitted ? { ...child, result: undefined, omitted } : child;
  });
  let { hash, omitted } = job;
  for (const field of VALUE_FIELDS) {
    const value = omit(hash[field], field);
    if (value === undefined) continue;
    hash = { ...hash, [field]: undefined };
    omitted = { ...omitted, [field]: value };
  }
  return { ...job, hash, omitted, children };
}

/** Returns the job with all its values, or undefined if the application has changed or removed one since the plan. */
export async function restoreValues(job: Job): Promise<Job | undefined> {
  if (omittedBytesOf(job) === 0) return job;
  const reads = new Map<JobOrigin, Promise<Job[]>>();
  let isCurrent = true;
  async function load({ origin, place, digest: planned }: OmittedValue): Promise<string | undefined> {
    const { queue, ...listed } = origin;
    const [stored] = await getOrInsert(reads, origin, () =>
      queue.readJobs(
        [listed],
        (read) => read,
        new Map(),
        () => {},
      ),
    );
    const text =
      typeof place === 'string'
        ? stored?.hash[place]
        : stored?.children.find(({ key }) => key === place.childKey)?.result;
    isCurrent &&= digestOf(text) === planned;
    return text;
  }
  const hash = { ...job.hash };
  for (const [field, value] of Object.entries(job.omitted ?? {})) hash[field] = await load(value);
  const children: Child[] = [];
  for (const { omitted, ...child } of job.children)
    children.push(omitted ? { ...child, result: await load(omitted) } : child);
  return isCurrent ? { ...job, hash, children, omitted: undefined } : undefined;
}
