/** Validates the arguments that applications pass to queue methods. */
import { JOB_KEY_BYTES_MAX, PRIORITY } from '../../schema/services/queues/queue-model.js';
import { QUEUE_SERVICE } from '../../schema/services/queues/queues.js';
import {
  checkDuration,
  checkFlag,
  checkInteger,
  checkName,
  describeValue,
  throwInvalid,
} from '../session/arguments.js';
import type { ListingOptions } from './job-types.js';

export const DEFAULT_LISTING_COUNT = 20;
const { messages_per_command_max, visibility_ms_max } = QUEUE_SERVICE.limits;

/** Validates `visibility_ms`. Returns 0 (use the queue's setting) if it is omitted. @throws ConcordError INVALID */
export function checkVisibility(value: number | null | undefined): number {
  return checkDuration('visibility_ms', value, visibility_ms_max.value);
}

/** @throws ConcordError INVALID */
export function checkPriority(value: number | null | undefined): number {
  return checkInteger('`priority`', value ?? PRIORITY.normal, PRIORITY.lowest, PRIORITY.highest);
}

/** Validates a number of messages for one command (default: 1). @throws ConcordError INVALID */
export function checkMessageCount(name: string, value: number | null | undefined): number {
  return checkInteger(name, value ?? 1, 1, messages_per_command_max.value);
}

/** @throws ConcordError INVALID */
export function checkJobKey(label: string, key: unknown): string {
  if (typeof key !== 'string' || key === '') return checkName(label, key);
  const length = Buffer.byteLength(key);
  if (length > JOB_KEY_BYTES_MAX) throwInvalid(`${label} has ${length} bytes; the maximum is ${JOB_KEY_BYTES_MAX}`);
  if (/\p{Surrogate}/u.test(key))
    throwInvalid(`${label} contains an unpaired surrogate, which cannot be encoded as UTF-8`);
  return key;
}

/** @throws ConcordError INVALID */
export function checkMessageId(id: number): number {
  return checkInteger('the message id', id, 1, Number.MAX_SAFE_INTEGER);
}

/** Returns undefined if the option is omitted. @throws ConcordError INVALID */
export function checkOptionalPriority(value: number | null | undefined): number | undefined {
  return value === undefined || value === null ? undefined : checkPriority(value);
}

/** @throws ConcordError INVALID */
export function checkAfter<T>(after: T): T {
  if (typeof after === 'object') return after;
  return throwInvalid(`\`after\` must be the last job of the previous page, got ${describeValue(after)}`);
}

/** Separates the options that select jobs from the call options. @throws ConcordError INVALID */
export function parseListingOptions({ n, offset, reverse, priority, ...options }: Partial<ListingOptions>) {
  const selection = {
    n: checkInteger('`n`', n ?? DEFAULT_LISTING_COUNT, 1, 2 ** 32 - 1),
    offset: checkInteger('`offset`', offset ?? 0, 0, Number.MAX_SAFE_INTEGER) || undefined,
    reverse: checkFlag('reverse', reverse) || undefined,
    priority: checkOptionalPriority(priority),
  };
  return [selection, options] as const;
}

/** Like `parseListingOptions`, but selects all jobs if `n` is not set. */
export function parseCompleteListing(listing: Partial<ListingOptions>) {
  const [selection, options] = parseListingOptions(listing);
  return [
    { ...selection, n: listing.n === undefined || listing.n === null ? undefined : selection.n },
    options,
  ] as const;
}
