/** Handles `queue.batch`: passes each command to the queue service, and combines their outcomes into one result. */

import { encode } from '../../../../protocol/encoding/codec.js';
import {
  type BatchFailure,
  type BatchFields,
  decodeBatch,
  encodeBatchResult,
  findBatchable,
  QUEUE_BATCH_SERVICE,
  SCREENING_CODES,
  VOID_COMMAND,
} from '../../../../protocol/schema/services/queues/queue-batches.js';
import type { Encoded } from '../../../engine/encoded.js';
import { NULL_VALUE } from '../../../engine/fast-codec.js';
import { CANCELLED } from '../../../engine/lanes.js';
import { OperationDispatcher } from '../../../engine/operation-dispatcher.js';
import {
  type ArgumentReaders,
  type Command,
  type CommandPart,
  type Effects,
  type GroupService,
  type Handlers,
  type OperationProvider,
  type Outcome,
  type OutcomeOf,
  type Position,
  rejection,
} from '../../../engine/service.js';
import type { ShardQueueService } from '../queues.js';

const { value: BATCH_BYTES_MAX } = QUEUE_BATCH_SERVICE.limits.batch_bytes_max;
const BATCH_TOO_BIG = rejection('TOO_BIG', `the batch has more than ${BATCH_BYTES_MAX} bytes: split it`);
export const NOT_BATCHABLE = rejection('UNKNOWN_COMMAND', 'this command cannot be part of a batch: send it alone');
export const NO_SUCH_QUEUE = rejection('INVALID', "the position of the command's queue is beyond the batch's queues");

const encodeResults = encodeBatchResult as (
  ...parts: Parameters<typeof encodeBatchResult>
) => Encoded<readonly [results: unknown[], failures: BatchFailure[]]>;

const VOID_OUTCOMES = SCREENING_CODES.map((code, index) => ({ argument: encode([index]), outcome: rejection(code) }));

export class QueueBatchService implements GroupService<typeof QUEUE_BATCH_SERVICE> {
  readonly declaration = QUEUE_BATCH_SERVICE;
  readonly readers: ArgumentReaders<typeof QUEUE_BATCH_SERVICE> = { 'queue.batch': decodeBatch };
  readonly handlers: Handlers<typeof QUEUE_BATCH_SERVICE> = {
    'queue.batch': (argument, command, at, effects) =>
      command.body.length > BATCH_BYTES_MAX
        ? BATCH_TOO_BIG
        : combineOutcomes(
            this.#queues.consumers.deliverAfter(() => this.#runAll(argument, command, at, effects), at, effects),
          ),
  };
  readonly #queues: ShardQueueService;
  readonly #operations: OperationDispatcher;

  /** `extensions`: the other services that have batchable operations. */
  constructor(queues: ShardQueueService, ...extensions: readonly OperationProvider[]) {
    this.#queues = queues;
    this.#operations = new OperationDispatcher([queues, ...extensions]);
  }

  #runAll({ queues, commands }: BatchFields, batch: Command, at: Position, effects: Effects): CommandPart[] {
    const { session, lane, principal = '' } = batch;
    // Checking the limit on queues can scan all of them, so a queue that could not be created is not checked again.
    const queueLimitErrors = new Map<string, Outcome>();
    const run = (name: string | undefined, operation: number, body: Buffer): Outcome => {
      if (operation === VOID_COMMAND.operation)
        return VOID_OUTCOMES.find(({ argument }) => argument.equals(body))?.outcome ?? CANCELLED;
      const declared = findBatchable(operation, body);
      if (declared === undefined || declared.since > at.rulesVersion) return NOT_BATCHABLE;
      if (name === undefined) return NO_SUCH_QUEUE;
      const limitError = queueLimitErrors.size === 0 ? undefined : queueLimitErrors.get(`${operation} ${name}`);
      if (limitError !== undefined) return limitError;
      const command: Command = { session, lane, operation, name, principal, body };
      const outcome = this.#operations.run('command', command, at, effects, true);
      if (outcome.form === 'rejection' && outcome.code === 'QUEUE_LIMIT')
        queueLimitErrors.set(`${operation} ${name}`, outcome);
      return outcome;
    };
    return commands.map(([position, operation, body]) => ({
      operation,
      outcome: run(queues[position], operation, body),
    }));
  }
}

/** Error messages are left out of the cached result, because releases word them differently and replicas must agree. */
function combineOutcomes(parts: readonly CommandPart[]): OutcomeOf<'queue.batch'> {
  const failures: BatchFailure[] = [];
  const results = parts.map(({ outcome }, position) => {
    if (outcome.form === 'rejection') failures.push([position, outcome.code, outcome.message, outcome.details]);
    return outcome.form === 'result' ? outcome.bytes : NULL_VALUE;
  });
  const withoutMessages = failures.map(([position, code, , details]): BatchFailure => [position, code, '', details]);
  const bytes = encodeResults(results, withoutMessages);
  const firstResponse = failures.length === 0 ? bytes : encodeResults(results, failures);
  return { form: 'result', bytes, batch: { firstResponse, parts } };
}
