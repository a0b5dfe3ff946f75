/** The flags that set the options of a new job, for `produce` and `ack --produce`. */
import { encodeJobOptions } from '../../../protocol/client/queues/job-options.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { JobOptionEntry } from '../../../protocol/schema/services/job-options.js';
import { PRIORITY } from '../../../protocol/schema/services/queue-model.js';
import type { ParsedFlags } from '../../syntax/command-spec.js';
import { RETRY_FLAGS, toRetryOptions } from './retry-flags.js';
import { toUniqueOptions, UNIQUE_FLAGS } from './unique-flags.js';

export const JOB_FLAGS = [
  { name: 'delay', kind: 'span', help: 'deliver the message only after this time (default: 0)' },
  {
    name: 'priority',
    kind: 'priority',
    help: 'set the message priority, from 0 (lowest) to 9 (highest) (default: 4)',
  },
  { name: 'header', kind: 'pairs', help: 'set a header, which is delivered with the message; can be repeated' },
  {
    name: 'dedup',
    kind: 'text',
    help: "set a deduplication ID: another message with this ID is not added within the queue's dedup-window (default: 5m)",
  },
  {
    name: 'expire',
    kind: 'span',
    help: 'discard the message if it is not delivered within this time after its delay (default: never)',
  },
  {
    name: 'group',
    kind: 'text',
    help: 'add the message to a message group, whose messages are delivered one at a time, in order',
  },
  ...UNIQUE_FLAGS,
  ...RETRY_FLAGS,
] as const;

export type JobFlags = ParsedFlags<typeof JOB_FLAGS>;

/** @throws ConcordError USAGE or INVALID */
export function encodeJobFlags(flags: JobFlags & { readonly every?: number }): JobOptionEntry[] {
  const { delay = 0, priority = PRIORITY.normal, dedup = '', expire = 0, every = 0, group, header = [] } = flags;
  if (group !== undefined && delay + every > 0)
    throw new ConcordError(
      'USAGE',
      '--group cannot be combined with --delay or --every, because a message group is delivered in order',
    );
  const names = new Set<string>();
  for (const [name] of header) {
    if (names.has(name)) throw new ConcordError('USAGE', `header ${name} is specified twice: a header has one value`);
    names.add(name);
  }
  return encodeJobOptions({
    delay_ms: delay,
    priority,
    dedup,
    expire_ms: expire,
    headers: Object.fromEntries(header),
    ...(group !== undefined && { group }),
    ...toUniqueOptions(flags),
    ...toRetryOptions(flags),
  });
}
