/** Limits how many messages a queue can have had, and how many of them can have been taken. No order explains an answer beyond these limits. */
import { isOk } from './history.js';
import type { QueueInput, QueueOperation } from './queue-facts.js';

/** Answers that contradict the counts, in one line each. `operations`: as `gather` returns them. An empty result does not prove that there is an order. */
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
    count(unknown, ({ input, called }) => input.op === op && called < position);
  /** The most messages that can have been enqueued before a moment. Ids are given in order. */
  const maxEnqueuedBefore = (position: number) => {
    const called = count(enqueues, (other) => other.called < position) + countUnknownBefore('enqueue', position);
    return enqueues.reduce(
      (size_max, other) => (other.called < position ? size_max : Math.min(size_max, other.id - 1)),
      called,
    );
  };
  /** By id, the earliest moment at which a client that was told the message can have got it. */
  const earliestDequeue: number[] = [];
  for (const { message, called } of receipts)
    earliestDequeue[message.id] = Math.min(called, earliestDequeue[message.id] ?? Number.POSITIVE_INFINITY);
  /** Messages up to `last` that no answered dequeue can have taken before a moment: only unknown dequeues can have taken them. */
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
      maxEnqueuedBefore(returned) - count(receipts, (other) => other.returned < called && !other.message.returns);
    const last = enqueues.reduce((last, other) => (other.returned < called ? Math.max(last, other.id) : last), 0);
    const size_min = countUnreceived(last, returned) - countUnknownBefore('dequeue', returned);
    const description = `${client} was told ${output === null ? 'that it is empty' : `size ${size}`} at ${at} ms`;
    if (size > size_max) return [`${description}, when the queue held at most ${size_max}`];
    return size < size_min ? [`${description}, when the queue held at least ${size_min}`] : [];
  });

  const orderViolations = receipts.flatMap(({ client, message, returned, return: at }) => {
    const description = `${client} was given ${message.id} ${message.body} at ${at} ms`;
    const enqueued = maxEnqueuedBefore(returned);
    if (message.id > enqueued) return [`${description}, when at most ${enqueued} were enqueued`];
    const ahead = countUnreceived(message.id - 1, returned) - countUnknownBefore('dequeue', returned);
    return ahead > 0 ? [`${description}, when the queue held at least ${ahead} ahead of it`] : [];
  });
  return [...sizeViolations, ...orderViolations];
}

function count<Value>(values: readonly Value[], predicate: (value: Value) => boolean): number {
  return values.reduce((sum, value) => (predicate(value) ? sum + 1 : sum), 0);
}
