/** Splits `queue.work` into the commands that it combines, so that the feature checks need to know only those. */
import { readArgument } from '../../../../node/engine/fast-codec.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { ACK_STATUS } from '../../../../protocol/schema/services/queues/queue-model.js';
import type { Envelope } from '../../../../protocol/wire/envelope.js';
import type { CompletedCommand, LogPoint } from './command-replay.js';

/** Returns one `queue.finish` for each job that an accepted `queue.work` acks, and none for any other command. */
export function acksOfWork({ operation, name, session, body }: Envelope, at: LogPoint): CompletedCommand[] {
  const { acks = [] } = (operation === OPERATIONS['queue.work'].number && readArgument('queue.work', body)) || {};
  return acks.map((argument) => {
    const [, delivery] = argument;
    return { operation: 'queue.finish', name, session, argument, result: [ACK_STATUS.done, delivery], at };
  });
}

/** Replaces a `queue.work` with the `queue.consume` that it contains, and returns any other command unchanged. */
export function workAsConsume(command: CompletedCommand): CompletedCommand {
  if (command.operation !== 'queue.work') return command;
  const [, limit, wait_ms, visibility_ms] = command.argument;
  const result = command.result.map(([id, body, delivery, failures]) => [id, body, delivery, failures] as const);
  return { ...command, operation: 'queue.consume', argument: [limit, wait_ms, visibility_ms, false], result };
}
