/** Declares `line.batch`: several writes of cache keys in one log entry, each with its own outcome. */

import { decode } from '../../encoding/codec.js';
import { list, text, u32 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { identifier } from '../primitives/bounds.js';
import { type Decoded, param, params } from '../primitives/params.js';
import { CACHE_SERVICE } from './cache.js';
import { KEY_SERVICE } from './key-operations.js';
import { BATCH_RESULT, BATCHED_COMMAND_PARAMS, declareBatch, VOID_COMMAND } from './queues/queue-batches.js';
import { limit, type Operation } from './service.js';

const KEY_OPERATIONS = { ...CACHE_SERVICE.operations, ...KEY_SERVICE.operations };

/**
 * The commands that a batch can contain. Each must need no permission except on its own key, and must never return nil.
 * Replicas of all releases must agree on this list, so once a release is out, only operations with a newer `since` can
 * be added.
 */
export const BATCHABLE_WRITE_NAMES = [
  'line.write',
  'line.update',
  'line.increment',
  'line.expire',
] as const satisfies readonly (keyof typeof KEY_OPERATIONS)[];

const WRITES_BY_NUMBER = new Map<number, Operation<unknown, unknown>>(
  BATCHABLE_WRITE_NAMES.map((name) => [KEY_OPERATIONS[name].number, KEY_OPERATIONS[name]]),
);

export function findBatchableWrite(operation: number): Operation<unknown, unknown> | undefined {
  return WRITES_BY_NUMBER.get(operation);
}

/** Above every sequence number that a session can reach. Decimal, so that `log` shows the batch and the position. */
const MEMBER_SEQUENCE_MIN = 10 ** 15;
const MEMBER_SEQUENCES_PER_BATCH = 100;

/** Returns the sequence number under which a command of a batch waits, as if it had been sent alone. */
export function toMemberSequence(batchSequence: number, position: number): number {
  return MEMBER_SEQUENCE_MIN + batchSequence * MEMBER_SEQUENCES_PER_BATCH + position;
}

export function isMemberSequence(sequence: number): boolean {
  return sequence >= MEMBER_SEQUENCE_MIN;
}

export function toBatchSequence(memberSequence: number): number {
  return Math.floor((memberSequence - MEMBER_SEQUENCE_MIN) / MEMBER_SEQUENCES_PER_BATCH);
}

/** So that a full batch of evictable keys with an expiry fits into the work budget of one log entry. */
const batch_writes_max = limit(64, 'Commands in one `line.batch`, and keys that it names.');
/** A log line has no room for more. */
const SHOWN_WRITES_MAX = 12;

const BATCHED_WRITE = params(
  param('key', identifier('key', u32), "the position of the command's key, counted from 0"),
  ...BATCHED_COMMAND_PARAMS,
);
const BATCH_ARGUMENT = params(
  param('keys', list(text(LIMITS.name_length_max), batch_writes_max.value), 'the keys of the commands'),
  param('commands', list(BATCHED_WRITE, batch_writes_max.value), 'the commands'),
);

export const KEY_BATCH_SERVICE = {
  home: 'shard',
  limits: { batch_writes_max },
  metrics: {},
  operations: {
    'line.batch': declareBatch(256, findBatchableWrite, {
      since: 11,
      lasting: ['wait'],
      argument: BATCH_ARGUMENT,
      result: BATCH_RESULT,
      description: `Runs several writes of the keys of one shard, in order. Each command succeeds, fails or waits as if it had been sent alone, also if it is invalid or forbidden, or needs disk space. A command also waits once the log entry's work budget is spent. Errors beyond \`batch_error_bytes_max\` have no details, so send a conditional write alone if you need the value in its \`CONFLICT\`. Argument: The operations are ${BATCHABLE_WRITE_NAMES.map((name) => `\`${name}\``).join(', ')}. \`lane.void\`, other commands and \`batch_bytes_max\` are treated as in \`queue.batch\`. Result: as for \`queue.batch\`, but a command with neither a result nor a failure is pending. Its sequence number is then 10^15 + 100 × the batch's sequence number + its position: use that number to receive its outcome, and to resend, cancel and confirm it.`,
      text: (batch) => formatBatch(batch, 'explain'),
      summary: (batch) => formatBatch(batch, 'summarize'),
    }),
  },
} as const;

/** Lists the first commands, such as `batch of 3: write a 1; del b; increment c 1`. */
function formatBatch({ keys, commands }: Decoded<typeof BATCH_ARGUMENT>, wording: 'explain' | 'summarize'): string {
  const texts = commands.slice(0, SHOWN_WRITES_MAX).map((command) => {
    const { key, operation, argument } = BATCHED_WRITE.toFields(command);
    if (operation === VOID_COMMAND.operation) return 'cancelled';
    return findBatchableWrite(operation)?.[wording](decode(argument), keys[key] ?? '', 0) ?? `operation ${operation}`;
  });
  return texts.length === 0 ? 'empty batch of writes' : `batch of ${commands.length}: ${texts.join('; ')}`;
}
