/** The operations of a queue, and what their answers tell about each other before any order is looked for. */
import { deduced, type HistoryOperation, isOk, type OkOperation, UNKNOWN_ENDING } from './history.js';

export type QueueInput =
  /** Every body in a history is unique, so it shows which call it came from. */
  | { readonly op: 'enqueue'; readonly body: string }
  /** With `wait_ms` > 0 the answer may come later, but the answer "empty" still needs an instant at which the queue is empty. */
  | { readonly op: 'dequeue'; readonly wait_ms?: number }
  | { readonly op: 'size' };

export interface QueueMessage {
  readonly id: number;
  readonly body: string;
  /** The session of the client that was told the message has ended. If that was before the client confirmed it, another one may get it too. */
  readonly ended?: true;
  /** True when another client got the message too. Derived from the whole history. */
  readonly returns?: true;
}

/** The id of an enqueue; the message of a dequeue, or null from an empty queue; the number of a size. */
export type QueueOutput = number | QueueMessage | null;

export type QueueOperation = HistoryOperation<QueueInput, QueueOutput>;

/** What the answers tell about messages, whatever their order. */
export interface QueueFacts {
  /** id -> body, for every message in an answer. */
  readonly bodies: ReadonlyMap<number, string>;
  /** Ids that a dequeue has returned. */
  readonly received: ReadonlySet<number>;
  /** Greatest id in an answer; 0 when there is none. */
  readonly highestId: number;
  /** True when an answer tells a size. */
  readonly hasSizeResponse: boolean;
}

/** The result of `gather`. */
export interface QueueAnalysis {
  readonly facts: QueueFacts;
  readonly operations: readonly QueueOperation[];
  readonly contradictions: readonly string[];
}

type OkQueueOperation = OkOperation<QueueInput, QueueOutput>;

/**
 * Gathers the facts. In every order that explains the history, ids and bodies are paired one to one, and a message is received only if it was enqueued, and
 * only once, unless the session of its receiver has ended. Answers that say otherwise have no order. An unknown enqueue whose body was received has run and got
 * that id, and took effect before the first dequeue with that body returned: it becomes an answered one. With `lends`, a refused dequeue may have had a message
 * for a while, so it counts as unknown. Nothing else is concluded here: a body that nobody has seen may still belong to a missing id.
 * @throws RangeError when two calls have the same body
 */
export function analyzeQueueHistory(operations: readonly QueueOperation[], redelivers: boolean): QueueAnalysis {
  const calls = indexCallsByBody(operations);
  const pairs = new IdBodyPairs();
  /** For each message, the first dequeue that received it, and the one that keeps it. */
  const receipts = new Map<number, OkQueueOperation>();
  const finalReceivers = new Map<number, OkQueueOperation>();
  const contradictions: string[] = [];
  let hasSizeResponse = false;
  for (const operation of operations.filter(isOk)) {
    const { input, output } = operation;
    if (input.op === 'size') hasSizeResponse = true;
    if (input.op === 'enqueue' && typeof output === 'number') {
      if (pairs.enqueued.has(output))
        contradictions.push(`id ${output} was given twice, the second time to ${input.body}`);
      pairs.enqueued.add(output);
      contradictions.push(...pairs.add(output, input.body));
    }
    if (input.op === 'dequeue' && typeof output === 'object' && output !== null) {
      const { id, body } = output;
      const call = calls.get(body);
      if (call === undefined) contradictions.push(`${describeDelivery(operation)}, which nobody enqueued`);
      else if (call.ending === 'refused')
        contradictions.push(`${describeDelivery(operation)}, the enqueue of which was refused`);
      const finalReceiver = finalReceivers.get(id);
      const isKept = finalReceiver !== undefined && !hasSessionEnded(finalReceiver);
      if (isKept && !hasSessionEnded(operation))
        contradictions.push(
          `${describeDelivery(operation)}, and so was ${finalReceiver.client} at ${finalReceiver.return} ms`,
        );
      if (!isKept) finalReceivers.set(id, operation);
      const first = receipts.get(id);
      if (first === undefined || operation.returned < first.returned) receipts.set(id, operation);
      contradictions.push(...pairs.add(id, body));
    }
  }
  const highestId = [...pairs.bodies.keys()].reduce((a, b) => Math.max(a, b), 0);
  return {
    facts: { bodies: pairs.bodies, received: new Set(receipts.keys()), highestId, hasSizeResponse },
    operations: operations.map((operation) =>
      redelivers && operation.input.op === 'dequeue'
        ? markRedelivery(operation, finalReceivers)
        : inferEnqueueOutcome(operation, pairs, receipts),
    ),
    contradictions,
  };
}

function indexCallsByBody(operations: readonly QueueOperation[]): Map<string, QueueOperation> {
  const calls = new Map<string, QueueOperation>();
  for (const operation of operations) {
    if (operation.input.op !== 'enqueue') continue;
    const { body } = operation.input;
    if (calls.has(body)) throw new RangeError(`${body} is enqueued by two calls: bodies have to be unique`);
    calls.set(body, operation);
  }
  return calls;
}

/** Pairs of ids and bodies, one to one. */
class IdBodyPairs {
  readonly bodies = new Map<number, string>();
  readonly ids = new Map<string, number>();
  /** Ids that an enqueue has returned. */
  readonly enqueued = new Set<number>();

  /** Adds a pair, and returns what it contradicts, if anything. */
  add(id: number, body: string): string[] {
    const otherBody = this.bodies.get(id) ?? body;
    const otherId = this.ids.get(body) ?? id;
    this.bodies.set(id, otherBody);
    this.ids.set(body, otherId);
    if (otherBody !== body) return [`message ${id} has two bodies, ${otherBody} and ${body}`];
    if (otherId !== id) return [`${body} has two ids, ${otherId} and ${id}`];
    return [];
  }
}

function describeDelivery({ client, output, return: at }: OkQueueOperation): string {
  const message = typeof output === 'object' && output !== null ? `${output.id} ${output.body}` : '';
  return `${client} was given ${message} at ${at} ms`;
}

function hasSessionEnded({ output }: OkQueueOperation): boolean {
  return typeof output === 'object' && output?.ended === true;
}

/** A dequeue that only tells who keeps a message. */
function markRedelivery(
  operation: QueueOperation,
  finalReceivers: ReadonlyMap<number, OkQueueOperation>,
): QueueOperation {
  const { client, object, input, call, called } = operation;
  if (operation.ending === 'refused') return { client, object, input, call, called, ...UNKNOWN_ENDING };
  if (operation.ending === 'unknown' || typeof operation.output !== 'object' || operation.output === null)
    return operation;
  if (finalReceivers.get(operation.output.id) === operation) return operation;
  return { ...operation, output: { ...operation.output, returns: true } };
}

function inferEnqueueOutcome(
  operation: QueueOperation,
  { ids }: IdBodyPairs,
  receipts: ReadonlyMap<number, OkQueueOperation>,
): QueueOperation {
  if (operation.ending !== 'unknown' || operation.input.op !== 'enqueue') return operation;
  const id = ids.get(operation.input.body);
  const receipt = id === undefined ? undefined : receipts.get(id);
  return id === undefined || receipt === undefined ? operation : deduced(operation, id, receipt);
}
