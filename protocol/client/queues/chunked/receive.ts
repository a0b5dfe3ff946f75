/** Completes a `consume()` or `dequeue()` that has met a chunked body. */
import type { ConcordError } from '../../../errors.js';
import type { CallOptions } from '../../session/types.js';
import { Delivery, type QueueContext } from '../delivery.js';
import type { Message } from '../types.js';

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

/** Removes a message whose body has arrived. The client resends the ack until it succeeds, so a timeout is no failure. */
export async function ackAsDequeued<Job>(message: Message<Job>): Promise<{ id: number; body: Job }> {
  await message.ack().catch((error: ConcordError) => {
    if (error.definite) throw error;
  });
  return { id: message.id, body: message.body };
}
