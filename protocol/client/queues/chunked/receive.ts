/** Completes a `consume()` or `dequeue()` that has met a chunked body. */
import { ConcordError } from '../../../errors.js';
import type { CallOptions } from '../../session/types.js';
import type { Message } from '../types.js';
import { Delivery, type QueueContext } from '../workers/delivery.js';

/** One `consume()` returns its further messages to the queue once their chunked bodies exceed this size. */
const CONSUMED_BYTES_MAX = 64 << 20;

/** Leaves out the messages that were removed meanwhile. If a download fails, all messages return to their queue. */
export async function loadBodies<Job>(
  context: QueueContext,
  received: Delivery<Job>[],
  visibility_ms: number,
  remaining: () => CallOptions,
): Promise<Delivery<Job>[]> {
  let bytes = 0;
  const messages = received.filter(({ downloadBytes }) => {
    bytes += downloadBytes;
    return bytes <= CONSUMED_BYTES_MAX;
  });
  if (messages.length < received.length) void Delivery.returnUnstarted(context, received.slice(messages.length));
  const loading = (async () => {
    for (const message of messages) await message.loadBody(remaining());
  })();
  try {
    await Promise.all(messages.map((message) => message.keepDuring(loading, visibility_ms)));
  } catch (error) {
    void Delivery.returnUnstarted(context, messages);
    throw error;
  }
  return messages.filter(({ finalState }) => finalState === undefined);
}

/**
 * A shard refuses to deliver a chunked body without acknowledgement. This receives the messages with `consume` instead,
 * and removes them once their bodies have arrived.
 * @throws `error`, unless it is that refusal
 */
export async function consumeRefused<Job>(
  error: unknown,
  consume: () => Promise<Message<Job>[]>,
): Promise<Message<Job>[]> {
  if (!(error instanceof ConcordError && error.details['chunked'])) throw error;
  const messages = await consume();
  // The client resends an ack until it succeeds, so a timeout is no failure.
  const failures = await Promise.all(
    messages.map((message) =>
      message.ack().then(
        () => false,
        (failure: ConcordError) => failure.definite && failure,
      ),
    ),
  );
  const removed = messages.filter((_, index) => !failures[index]);
  if (removed.length === 0 && failures[0]) throw failures[0];
  return removed;
}
