/** The commands that can carry a batch of calls: `queue.batch`, and a substitute for releases up to 0.2.0. */
import { encode } from '../../encoding/codec.js';
import { MsgpackReader } from '../../encoding/reader.js';
import { CODES, type ConcordError, isErrorCode } from '../../errors.js';
import { OPERATIONS, type ResultOf } from '../../schema/operations.js';
import {
  type BatchedCommand,
  encodeBatch,
  QUEUE_BATCH_SERVICE,
  VOID_COMMAND,
} from '../../schema/services/queue-batches.js';
import { PRIORITY } from '../../schema/services/queues.js';
import type { CommandSpec } from './call.js';
import { withSubject } from './call-errors.js';
import { errorFromWire } from './retry-policy.js';

export interface BatchFormat {
  readonly operation: number;
  /** The maximum number of different queues in one batch. */
  readonly queues_max: number;
  /** Takes the place of an abandoned command without changing the positions of the others. Not every format has one. */
  readonly placeholder: BatchedCommand | undefined;
  /** True if the format can carry a command that `queue.batch` can carry. */
  accepts(spec: CommandSpec): boolean;
  /** Returns the name for the envelope of a batch whose first call is for `queue`. */
  nameFor(queue: string): string;
  encode(commands: readonly BatchedCommand[]): Buffer;
  /** Returns each command's result or `ConcordError`. @throws if `value` is malformed */
  decode(value: unknown, commands: readonly BatchedCommand[]): unknown[];
}

/** Runs each command separately, so a rejected command does not affect the others. */
export const INDEPENDENT_BATCH: BatchFormat = {
  operation: OPERATIONS['queue.batch'].number,
  queues_max: QUEUE_BATCH_SERVICE.limits.batch_queues_max.value,
  placeholder: VOID_COMMAND,
  accepts: () => true,
  nameFor: () => '',
  encode: encodeBatch,
  decode(value, commands) {
    const [results, failures] = OPERATIONS['queue.batch'].result.check(value);
    for (const [position, code, message, details] of failures)
      results[position] = toError(commands[position]?.name ?? '', code, message, details);
    return results;
  },
};

const ENQUEUE_OPERATION = OPERATIONS['queue.enqueue'].number;
const reader = new MsgpackReader('the argument');

/** Adds the enqueues of one queue with `queue.produce`, which fails as a whole if the queue lacks capacity. */
export const ATOMIC_BATCH: BatchFormat = {
  operation: OPERATIONS['queue.produce'].number,
  queues_max: 1,
  placeholder: undefined,
  accepts: ({ operation, hasOptions }) => operation === ENQUEUE_OPERATION && hasOptions !== true,
  nameFor: (queue) => queue,
  encode(commands) {
    const messages = commands.map(({ body }) => {
      reader.openArray(body, 0, 1);
      return [reader.lastView(body.length), 0, PRIORITY.normal, '', 0];
    });
    return encode([messages, 0]);
  },
  decode: (value) => (value as ResultOf<'queue.produce'>).map(([id]) => id),
};

/** The cached response to a retry has no error messages, so the error then has the general text of its code. */
function toError(queue: string, code: string, message: string, details: unknown): ConcordError {
  const text = message === '' && isErrorCode(code) ? withSubject(`queue ${queue}`, CODES[code].meaning) : message;
  return errorFromWire(code, text, details, true);
}
