/** Settles the messages of `dequeue` and `consume --auto-ack` after their reply, so that a failed write loses none. */
import { Delivery } from '../../protocol/client/queues/workers/delivery.js';
import type { Message } from '../../protocol/client/types.js';
import type { Reply } from '../commands/runtime/reply.js';
import { EXIT } from './exit-code.js';
import type { OutputWriter } from './output-writer.js';

/** Acknowledges the messages if `out` has accepted their reply, and otherwise requeues them. Returns an exit code. */
export async function settleMessages(
  messages: readonly Message<unknown>[],
  reply: Reply,
  { out, messageWriter }: { readonly out: OutputWriter; readonly messageWriter: OutputWriter },
): Promise<number> {
  if (messages.length === 0) return EXIT.ok;
  if (!reply.ok || out.isLastWriteLost) {
    // A copy on standard error would invite processing the messages twice.
    out.discardFailedText();
    await Delivery.returnConsumed(messages);
    await messageWriter.writeLine('error: the messages could not be printed, so they stay in their queue');
    return EXIT.failed;
  }
  const acks = await Promise.allSettled(messages.map((message) => message.ack()));
  const failure = acks.find((ack) => ack.status === 'rejected');
  if (failure === undefined) return EXIT.ok;
  const problem = 'the printed messages may be delivered again, because their acknowledgement failed';
  await messageWriter.writeLine(`error: ${problem}: ${(failure.reason as Error).message}`);
  return EXIT.unknown;
}
