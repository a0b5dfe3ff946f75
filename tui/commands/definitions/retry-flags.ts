/** The flags that set the retry policy of one message. They have the CLI names of the queue settings. */
import type { RetryPolicy } from '../../../protocol/client/types.js';

const QUEUE_DEFAULT = "(default: the queue's setting)";

export const RETRY_FLAGS = [
  {
    name: 'max-deliver',
    kind: 'value',
    help: `move the message to the dead-letter queue after this many failures; 0 for no limit ${QUEUE_DEFAULT}`,
  },
  {
    name: 'backoff',
    kind: 'choice',
    help: `choose how the retry delay changes with each failure ${QUEUE_DEFAULT}`,
    choices: {
      exponential: { help: 'double the retry delay after each failure', effect: 'changes' },
      fixed: { help: 'use the same delay for every retry', effect: 'changes' },
    },
  },
  { name: 'backoff-delay', kind: 'span', help: `wait this long before the first retry ${QUEUE_DEFAULT}` },
  { name: 'backoff-max', kind: 'span', help: `stop doubling the retry delay at this time ${QUEUE_DEFAULT}` },
  {
    name: 'jitter',
    kind: 'percent',
    help: `shorten each retry delay randomly by up to this percentage ${QUEUE_DEFAULT}`,
  },
] as const;

interface RetryFlags {
  readonly 'max-deliver'?: unknown;
  readonly backoff?: string;
  readonly 'backoff-delay'?: number;
  readonly 'backoff-max'?: number;
  readonly jitter?: number;
}

export function toRetryOptions(flags: RetryFlags): Partial<RetryPolicy> {
  return {
    max_deliver: flags['max-deliver'],
    backoff: flags.backoff,
    backoff_ms: flags['backoff-delay'],
    backoff_max_ms: flags['backoff-max'],
    jitter_percent: flags.jitter,
  } as Partial<RetryPolicy>;
}
