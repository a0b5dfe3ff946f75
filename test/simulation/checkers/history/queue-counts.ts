/**
 * Computes bounds on how many messages were enqueued and dequeued. A response outside these bounds is not linearizable.
 */
import { isOk } from './history.js';
import type { QueueInput, QueueOperation } from './queue-facts.js';

/**
 * Returns one line for each response that contradicts the possible enqueue and dequeue counts. `operations` must come
 * from `analyzeQueueHistory`. An empty result does not prove that the history is linearizable.
 */
export function findCountViolations(operations: readonly QueueOperation[]): string[] {
  const completed = operations.filter(isOk);
  const unknown = operations.filter(({ ending }) => ending === 'unknown');
  const enqueues = completed.flatMap(({ input, output, called, returned }) =>
    input.op === 'enqueue' ? [{ id: Number(output), called, returned }] : [],
  );
  const receipts = completed.flatMap(({ output, ...receipt }) =>
    typeof output === 'object' && output !== null ? [{ ...receipt, message: output }] : [],
  );

  const countUnknownBefore = (op: QueueInput['op'], position: number) =>
    countWhere(unknown, ({ input, called }) => input.op === op && called < position);
  /** Upper bound on the messages enqueued before a history position, using the fact that IDs are assigned in order. */
  const maxEnqueuedBefore = (position: number) => {
    const called = countWhere(enqueues, (other) => other.called < position) + countUnknownBefore('enqueue', position);
    return enqueues.reduce(
      (size_max, other) => (other.called < position ? size_max : Math.min(size_max, other.id - 1)),
      called,
    );
  };
  /**
   * For each message ID, the earliest history position at which a client that received the message can have dequeued
   * it.
   */
  const earliestDequeue: number[] = [];
  for (const { message, called } of receipts)
    earliestDequeue[message.id] = Math.min(called, earliestDequeue[message.id] ?? Number.POSITIVE_INFINITY);
  /**
   * Counts the messages up to ID `last` that only a dequeue with an unknown outcome can have taken before `position`.
   */
  const countUnreceived = (last: number, position: number) => {
    let unreceived = 0;
    for (let id = 1; id <= last; id++)
      if (!((earliestDequeue[id] ?? Number.POSITIVE_INFINITY) < position)) unreceived++;
    return unreceived;
  };

  const sizeViolations = completed.flatMap(({ client, input, output, called, returned, return: at }) => {
    if (input.op !== 'size' && output !== null) return [];
    const size = Number(output);
    const size_max =
      maxEnqueuedBefore(returned) - countWhere(receipts, (other) => other.returned < called && !other.message.returns);
    const last = enqueues.reduce((last, other) => (other.returned < called ? Math.max(last, other.id) : last), 0);
    const size_min = countUnreceived(last, returned) - countUnknownBefore('dequeue', returned);
    const description = `${client} observed ${output === null ? 'an empty queue' : `size ${size}`} at ${at} ms`;
    if (size > size_max) return [`${description}, but the queue held at most ${size_max}`];
    return size < size_min ? [`${description}, but the queue held at least ${size_min}`] : [];
  });

  const orderViolations = receipts.flatMap(({ client, message, returned, return: at }) => {
    const description = `${client} dequeued ${message.id} ${message.body} at ${at} ms`;
    const enqueued = maxEnqueuedBefore(returned);
    if (message.id > enqueued) return [`${description}, but at most ${enqueued} were enqueued`];
    const ahead = countUnreceived(message.id - 1, returned) - countUnknownBefore('dequeue', returned);
    return ahead > 0 ? [`${description}, but the queue held at least ${ahead} ahead of it`] : [];
  });
  return [...sizeViolations, ...orderViolations];
}

function countWhere<Value>(values: readonly Value[], predicate: (value: Value) => boolean): number {
  return values.reduce((sum, value) => (predicate(value) ? sum + 1 : sum), 0);
}
