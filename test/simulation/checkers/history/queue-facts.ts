/** Defines the queue operations of a history, and derives what their responses imply before the search starts. */
import { deduceCompletion, type HistoryOperation, isOk, type OkOperation, UNKNOWN_ENDING } from './history.js';

export type QueueInput =
  /** Every body in a history is unique, so a body identifies its enqueue call. */
  | { readonly op: 'enqueue'; readonly body: string }
  /**
   * With `wait_ms` > 0 the response can be delayed, but an empty result still requires an instant at which the queue is
   * empty.
   */
  | { readonly op: 'dequeue'; readonly wait_ms?: number }
  | { readonly op: 'size' };

export interface QueueMessage {
  readonly id: number;
  readonly body: string;
  /**
   * The receiving client's session has ended. If it ended before the client confirmed the message, another client can
   * also receive it.
   */
  readonly ended?: true;
  /** True if the message returned to the queue and another client also received it. Derived from the whole history. */
  readonly returns?: true;
}

/**
 * The message ID for an enqueue, the message (or null if the queue is empty) for a dequeue, or the count for a size
 * request.
 */
export type QueueOutput = number | QueueMessage | null;

export type QueueOperation = HistoryOperation<QueueInput, QueueOutput>;

/** Facts about messages that follow from the responses, regardless of their order. */
export interface QueueFacts {
  /** Maps the ID of every message that appears in a response to its body. */
  readonly bodyById: ReadonlyMap<number, string>;
  readonly dequeuedIds: ReadonlySet<number>;
  /** The highest message ID in any response, or 0 if there is none. */
  readonly highestId: number;
  /** True if any response reports the queue's size. */
  readonly hasSizeResponse: boolean;
}

export interface QueueAnalysis {
  readonly facts: QueueFacts;
  readonly operations: readonly QueueOperation[];
  readonly contradictions: readonly string[];
}

type OkQueueOperation = OkOperation<QueueInput, QueueOutput>;

/**
 * Derives the facts of a queue history and reports responses that contradict them. In every linearization, IDs and
 * bodies map one to one, and a message is received only if it was enqueued, and only once unless its receiver's session
 * has ended.
 *  An enqueue with an unknown outcome whose body was received becomes a completed enqueue with that ID, which took
 *  effect before the first dequeue of that body returned. With `redelivers`, a rejected dequeue may have held a message
 *  temporarily, so its outcome counts as unknown. Nothing else is inferred: a body that was never seen can still belong
 *  to a missing ID.
 *  @throws RangeError if two calls have the same body
 */
export function analyzeQueueHistory(operations: readonly QueueOperation[], redelivers: boolean): QueueAnalysis {
  const calls = indexCallsByBody(operations);
  const pairs = new IdBodyPairs();
  /**
   * For each message ID, the first dequeue that received it. `finalReceivers` has the dequeue that keeps the message.
   */
  const receipts = new Map<number, OkQueueOperation>();
  const finalReceivers = new Map<number, OkQueueOperation>();
  const contradictions: string[] = [];
  let hasSizeResponse = false;
  for (const operation of operations.filter(isOk)) {
    const { input, output } = operation;
    if (input.op === 'size') hasSizeResponse = true;
    if (input.op === 'enqueue' && typeof output === 'number') {
      if (pairs.enqueuedIds.has(output))
        contradictions.push(`id ${output} was assigned twice, the second time to ${input.body}`);
      pairs.enqueuedIds.add(output);
      contradictions.push(...pairs.add(output, input.body));
    }
    if (input.op === 'dequeue' && typeof output === 'object' && output !== null) {
      const { id, body } = output;
      const call = calls.get(body);
      if (call === undefined) contradictions.push(`${describeDelivery(operation)}, but the message was never enqueued`);
      else if (call.ending === 'refused')
        contradictions.push(`${describeDelivery(operation)}, but its enqueue was rejected`);
      const finalReceiver = finalReceivers.get(id);
      const isKept = finalReceiver !== undefined && !hasSessionEnded(finalReceiver);
      if (isKept && !hasSessionEnded(operation))
        contradictions.push(
          `${describeDelivery(operation)}, but ${finalReceiver.client} also dequeued it at ${finalReceiver.return} ms`,
        );
      if (!isKept) finalReceivers.set(id, operation);
      const first = receipts.get(id);
      if (first === undefined || operation.returned < first.returned) receipts.set(id, operation);
      contradictions.push(...pairs.add(id, body));
    }
  }
  const highestId = [...pairs.bodyById.keys()].reduce((a, b) => Math.max(a, b), 0);
  return {
    facts: { bodyById: pairs.bodyById, dequeuedIds: new Set(receipts.keys()), highestId, hasSizeResponse },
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
    if (calls.has(body)) throw new RangeError(`${body} is enqueued by two calls: bodies must be unique`);
    calls.set(body, operation);
  }
  return calls;
}

/** A one-to-one mapping between message IDs and bodies. */
class IdBodyPairs {
  readonly bodyById = new Map<number, string>();
  readonly idByBody = new Map<string, number>();
  readonly enqueuedIds = new Set<number>();

  /** Adds a pair of ID and body. Returns a description of the conflict if either is already paired differently. */
  add(id: number, body: string): string[] {
    const otherBody = this.bodyById.get(id) ?? body;
    const otherId = this.idByBody.get(body) ?? id;
    this.bodyById.set(id, otherBody);
    this.idByBody.set(body, otherId);
    if (otherBody !== body) return [`message ${id} has two bodies, ${otherBody} and ${body}`];
    if (otherId !== id) return [`${body} has two ids, ${otherId} and ${id}`];
    return [];
  }
}

function describeDelivery({ client, output, return: at }: OkQueueOperation): string {
  const message = typeof output === 'object' && output !== null ? `${output.id} ${output.body}` : '';
  return `${client} dequeued ${message} at ${at} ms`;
}

function hasSessionEnded({ output }: OkQueueOperation): boolean {
  return typeof output === 'object' && output?.ended === true;
}

/**
 * Rewrites a dequeue for a queue that redelivers: a rejection becomes unknown, and a message that is not kept is marked
 * as returned.
 */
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
  { idByBody }: IdBodyPairs,
  receipts: ReadonlyMap<number, OkQueueOperation>,
): QueueOperation {
  if (operation.ending !== 'unknown' || operation.input.op !== 'enqueue') return operation;
  const id = idByBody.get(operation.input.body);
  const receipt = id === undefined ? undefined : receipts.get(id);
  return id === undefined || receipt === undefined ? operation : deduceCompletion(operation, id, receipt);
}
