/** Checks batched enqueues: each call has its own outcome, and a client's calls take effect in call order. */
import { InvariantViolation } from '../invariant-violation.js';

/** One recorded call of `enqueue`. */
export interface EnqueueCall {
  readonly client: string;
  /** The message body: a number that is unique among all enqueue calls. */
  readonly body: number;
  /** The message ID that the call returned, 'rejected' for a definite error, or 'unknown' in any other case. */
  outcome: number | 'rejected' | 'unknown';
}

/**
 * Checks `calls`, which are in call order, against the messages that the Raft log stored in the queue.
 * @throws InvariantViolation
 */
export function checkEnqueues(
  calls: readonly EnqueueCall[],
  stored: readonly (readonly [body: number, id: number])[],
): void {
  const ids = new Map<number, number>();
  for (const [body, id] of stored) {
    if (ids.has(body)) throw new InvariantViolation(`Batches: enqueue ${body} took effect twice`);
    ids.set(body, id);
  }
  const lastByClient = new Map<string, { readonly body: number; readonly id: number }>();
  for (const { client, body, outcome } of calls) {
    const id = ids.get(body);
    if (outcome !== 'unknown' && outcome !== (id ?? 'rejected'))
      throw new InvariantViolation(`Batches: enqueue ${body} returned ${outcome}, but its id in the log is ${id}`);
    if (typeof outcome !== 'number') continue;
    const previous = lastByClient.get(client);
    if (previous !== undefined && previous.id >= outcome)
      throw new InvariantViolation(
        `Batches: enqueue ${body} of ${client} overtook its earlier enqueue ${previous.body}`,
      );
    lastByClient.set(client, { body, id: outcome });
  }
}
