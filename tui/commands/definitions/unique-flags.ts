/** The flags and the result text of `produce` for unique jobs. */
import type { JobOptions } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';

export const UNIQUE_FLAGS = [
  {
    name: 'unique',
    kind: 'text',
    help: 'hold this key until the message completes, is dead or is removed: another message with the key is a duplicate',
  },
  {
    name: 'on-duplicate',
    kind: 'choice',
    help: 'choose what happens if the --unique key is held; a message in flight is followed instead of replaced (default: ignore)',
    choices: {
      ignore: { help: 'add nothing', effect: 'changes' },
      replace: { help: 'replace the waiting message, and keep the time at which it is due', effect: 'changes' },
      debounce: { help: 'replace the waiting message, and restart --delay', effect: 'changes' },
    },
  },
] as const;

interface UniqueFlags {
  readonly unique?: string;
  readonly 'on-duplicate'?: string;
  readonly dedup?: string;
  readonly delay?: number;
}

interface ProducedMessage {
  readonly queue: string;
  readonly id: number;
  readonly duplicate: boolean;
  readonly replaced: number | null;
  readonly blockedBy: number | null;
}

/** @throws ConcordError USAGE */
export function toUniqueOptions({ unique, 'on-duplicate': policy, dedup, delay }: UniqueFlags): JobOptions {
  if (unique === undefined && policy !== undefined)
    throw new ConcordError('USAGE', '--on-duplicate needs --unique, the key that identifies duplicates');
  if (unique !== undefined && dedup !== undefined)
    throw new ConcordError('USAGE', '--unique cannot be combined with --dedup: use one of them');
  if (policy === 'debounce' && !delay) throw new ConcordError('USAGE', '--on-duplicate debounce needs a --delay');
  return { unique, onDuplicate: policy } as JobOptions;
}

export function describeProduced({ queue, id, duplicate, replaced, blockedBy }: ProducedMessage): string {
  if (duplicate) return `duplicate of message ${id} in queue ${queue}: nothing was added`;
  const replacing = replaced ? `, replacing message ${replaced}` : '';
  return `added message ${id} to queue ${queue}${replacing}${blockedBy ? `; it runs after message ${blockedBy}` : ''}`;
}
