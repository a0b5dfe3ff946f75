/** Inspects the queues of a fake cluster's shard. */
import { decode } from '../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../protocol/schema/operations.js';
import { type MessageState, PRIORITY } from '../../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_SERVICE } from '../../../protocol/schema/services/queues/queues.js';
import type { ExecutedCommand, StateMachineGroup } from './machine-group.js';

const PAGE_SIZE = QUEUE_SERVICE.limits.messages_per_command_max.value;

export interface QueuedMessage {
  readonly id: number;
  readonly state: MessageState;
  readonly value: unknown;
  readonly deliveries: number;
  readonly failures: number;
}

/** Returns the messages of a queue in all states, in delivery order. '' is the default queue. */
export function messagesOf(shard: StateMachineGroup, queue = ''): QueuedMessage[] {
  const messages: QueuedMessage[] = [];
  let cursor: [priority: number, id: number] = [PRIORITY.highest, 0];
  for (;;) {
    const page = shard.read('queue.peek', ['', ...cursor, PAGE_SIZE], queue);
    if (page.length === 0) return messages;
    for (const [id, state, body, deliveries, failures, , , priority] of page) {
      messages.push({ id, state, value: decode(body), deliveries, failures });
      cursor = [priority, id];
    }
  }
}

/** Returns the values that are in the shard's queues now, ordered by queue name and then by delivery order. */
export function queuedValues(shard: StateMachineGroup): unknown[] {
  const queues = shard.read('queue.list', ['', '', PAGE_SIZE]);
  return queues.flatMap(([queue]) => messagesOf(shard, queue).map(({ value }) => value));
}

/** Returns the values that the shard has ever accepted, in log order. No read returns those that were dequeued. */
export function acceptedValues(shard: StateMachineGroup): unknown[] {
  return shard.executedCommands
    .filter(({ outcome }) => outcome.form === 'result')
    .flatMap(addedBodies)
    .map((body) => decode(body));
}

function addedBodies({ operationName, body }: ExecutedCommand): readonly Buffer[] {
  if (operationName === 'queue.enqueue') return OPERATIONS[operationName].argument.check(decode(body));
  if (operationName === 'queue.enqueue_many') return OPERATIONS[operationName].argument.check(decode(body))[0];
  if (operationName !== 'queue.produce') return [];
  const [messages] = OPERATIONS[operationName].argument.check(decode(body));
  return messages.map(([messageBody]) => messageBody);
}
