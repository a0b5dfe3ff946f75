/** Handles `queue.batch`: passes each command to the queue service, and combines their outcomes into one result. */

import {
  type BatchFields,
  decodeBatch,
  findBatchable,
  QUEUE_BATCH_SERVICE,
  VOID_COMMAND,
} from '../../../../protocol/schema/services/queues/queue-batches.js';
import {
  combineOutcomes,
  NO_SUCH_NAME,
  NOT_BATCHABLE,
  rejectOversized,
  voidOutcomeOf,
} from '../../../engine/batches.js';
import { OperationDispatcher } from '../../../engine/operation-dispatcher.js';
import type {
  ArgumentReaders,
  Command,
  CommandPart,
  Effects,
  GroupService,
  Handlers,
  OperationProvider,
  Outcome,
  Position,
} from '../../../engine/service.js';
import type { ShardQueueService } from '../queues.js';

export class QueueBatchService implements GroupService<typeof QUEUE_BATCH_SERVICE> {
  readonly declaration = QUEUE_BATCH_SERVICE;
  readonly readers: ArgumentReaders<typeof QUEUE_BATCH_SERVICE> = { 'queue.batch': decodeBatch };
  readonly handlers: Handlers<typeof QUEUE_BATCH_SERVICE> = {
    'queue.batch': (argument, command, at, effects) =>
      rejectOversized(command) ??
      combineOutcomes(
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
      if (operation === VOID_COMMAND.operation) return voidOutcomeOf(body);
      const declared = findBatchable(operation, body);
      if (declared === undefined || declared.since > at.rulesVersion) return NOT_BATCHABLE;
      if (name === undefined) return NO_SUCH_NAME;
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
