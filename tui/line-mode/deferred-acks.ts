/** Runs a command so that the messages that it removes leave their queue only once its reply has been written. */
import type { ParsedCommand } from '../commands/parser/command-lookup.js';
import { errorReply, executeCommand } from '../commands/runtime/execute.js';
import { renderText } from '../commands/runtime/render.js';
import type { Reply } from '../commands/runtime/reply.js';
import type { CommandContext, SettleMessages } from '../connection/command-call.js';
import { EXIT } from './exit-code.js';
import type { OutputWriter } from './output-writer.js';

/** Waits for `out`, which has got the reply, settles the reply's messages, and resolves with an exit code. */
export type FinishRemoval = (out: OutputWriter, messageWriter: OutputWriter) => Promise<number>;

/** `finish` is absent if the command has received no messages. */
export async function executeWithDeferredAck(
  command: ParsedCommand,
  context: CommandContext,
  signal: AbortSignal,
  execute = executeCommand,
): Promise<{ readonly reply: Reply; readonly finish?: FinishRemoval }> {
  const settlements: SettleMessages[] = [];
  const reply = await execute(command, { ...context, deferAck: (settle) => settlements.push(settle) }, signal);
  const settleAll = (isWritten: boolean) => Promise.all(settlements.map((settle) => settle(isWritten)));
  if (!reply.ok) await settleAll(false);
  if (!reply.ok || settlements.length === 0) return { reply };
  const finish: FinishRemoval = async (out, messageWriter) => {
    await out.flush();
    if (out.isLastWriteLost) {
      out.discardFailedText();
      await settleAll(false);
      await messageWriter.writeLine(
        'error: the output cannot be written, so the messages of this reply stay in their queue',
      );
      return EXIT.failed;
    }
    try {
      await settleAll(true);
      return EXIT.ok;
    } catch (error) {
      await messageWriter.writeLine(renderText(errorReply(command.line, error, null, context.place), null));
      await messageWriter.writeLine('the printed messages may not have been acknowledged, and can be delivered again');
      return EXIT.unknown;
    }
  };
  return { reply, finish };
}
