/** The flags that set the options of a new job, for `produce` and `ack --produce`. Each job option has one. */

import type { SingleJobOptions } from '../../../../protocol/client/queues/job-options.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { type JobOptionName, PUBLIC_JOB_OPTIONS } from '../../../../protocol/schema/services/queues/job-options.js';
import type { ArgumentKinds, FlagSpec } from '../../../syntax/command-spec.js';
import { deriveFlag } from '../param-flags.js';

const QUEUE_DEFAULT = "(default: the queue's setting)";

/** Replaces parts of the flag that follows from an option's declaration. A new option needs no entry. */
const FLAG_OVERRIDES: { readonly [N in JobOptionName]?: Partial<FlagSpec> } = {
  delay_ms: { help: 'deliver the message only after this time (default: 0)' },
  priority: { kind: 'priority', help: 'set the message priority, from 0 (lowest) to 9 (highest) (default: 4)' },
  headers: {
    name: 'header',
    kind: 'pairs',
    help: 'set a header, which is delivered with the message; can be repeated',
  },
  dedup: {
    help: "set a deduplication ID: another message with this ID is not added within the queue's dedup-window (default: 5m), even if this one has ended; to hold a key until the message ends, use --unique",
  },
  expire_ms: {
    kind: 'lifetime',
    help: 'discard the message if it is not delivered within this time after its delay (default: never)',
  },
  group: { help: 'add the message to a message group, whose messages are delivered one at a time, in order' },
  unique: {
    help: 'hold this key until the message completes, is dead or is removed: another message with the key is a duplicate',
  },
  on_duplicate: {
    help: 'choose what happens if the --unique key is held; a message in flight is followed instead of replaced (default: ignore)',
    choices: {
      ignore: { help: 'add nothing', effect: 'changes' },
      replace: { help: 'replace the waiting message, and keep the time at which it is due', effect: 'changes' },
      debounce: { help: 'replace the waiting message, and restart --delay', effect: 'changes' },
    },
  },
  name: { help: 'set the name of the job, which selects its handler (default: none)' },
  key: { help: 'set a key that identifies the job: while the queue has or retains it, the key adds no other job' },
  keep_completed: { help: `retain this many completed jobs with the same retention flags ${QUEUE_DEFAULT}` },
  keep_completed_ms: { help: `retain the job for this long after it has completed ${QUEUE_DEFAULT}` },
  keep_dead: { help: `keep this many dead letters with the same retention flags ${QUEUE_DEFAULT}` },
  keep_dead_ms: { help: `keep the job for this long as a dead letter ${QUEUE_DEFAULT}` },
  max_deliver: {
    kind: 'value',
    help: `move the message to the dead-letter queue after this many failures; 0 for no limit ${QUEUE_DEFAULT}`,
  },
  backoff: {
    help: `choose how the retry delay changes with each failure ${QUEUE_DEFAULT}`,
    choices: {
      exponential: { help: 'double the retry delay after each failure', effect: 'changes' },
      fixed: { help: 'use the same delay for every retry', effect: 'changes' },
    },
  },
  backoff_ms: { help: `wait this long before the first retry ${QUEUE_DEFAULT}` },
  backoff_max_ms: { help: `stop doubling the retry delay at this time ${QUEUE_DEFAULT}` },
  jitter_percent: {
    kind: 'percent',
    help: `shorten each retry delay randomly by up to this percentage ${QUEUE_DEFAULT}`,
  },
};

const FLAG_BY_OPTION = new Map(
  PUBLIC_JOB_OPTIONS.map(({ name, key, declared }) => [
    key,
    { ...deriveFlag(name, declared), ...FLAG_OVERRIDES[name] },
  ]),
);

export const JOB_FLAGS: readonly FlagSpec[] = [...FLAG_BY_OPTION.values()];

export type JobFlags = Readonly<Record<string, unknown>>;

/** Returns the library's options for the flags. The library validates their values. @throws ConcordError USAGE */
export function toJobOptions(flags: JobFlags): SingleJobOptions {
  const options: Record<string, unknown> = {};
  for (const [key, { name, kind }] of FLAG_BY_OPTION)
    if (flags[name] !== undefined)
      options[key] = kind === 'pairs' ? toHeaders(flags[name] as ArgumentKinds['pairs']) : flags[name];
  const conflict = describeConflict(options, Boolean(flags['every']));
  if (conflict !== undefined) throw new ConcordError('USAGE', conflict);
  return options;
}

/** The library and the cluster reject these combinations too, but their errors do not name the flags. */
function describeConflict(options: SingleJobOptions, isRecurring: boolean): string | undefined {
  const { group, delay_ms = 0, unique, dedup, onDuplicate, max_wait_ms } = options;
  if (group !== undefined && (delay_ms > 0 || isRecurring))
    return '--group cannot be combined with --delay or --every, because a message group is delivered in order';
  if (unique === undefined && onDuplicate !== undefined)
    return '--on-duplicate needs --unique, the key that identifies duplicates';
  if (unique !== undefined && dedup !== undefined) return '--unique cannot be combined with --dedup: use one of them';
  if (onDuplicate === 'debounce' && delay_ms === 0) return '--on-duplicate debounce needs a --delay';
  if (max_wait_ms && (onDuplicate !== 'debounce' || max_wait_ms < delay_ms))
    return '--max-wait needs --on-duplicate debounce, and must be at least --delay';
  return undefined;
}

function toHeaders(pairs: ArgumentKinds['pairs']): Record<string, string> {
  const names = new Set<string>();
  for (const [name] of pairs) {
    if (names.has(name)) throw new ConcordError('USAGE', `header ${name} is specified twice: a header has one value`);
    names.add(name);
  }
  return Object.fromEntries(pairs);
}
