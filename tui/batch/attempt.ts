/** One run of a command: tried until its expectation holds, or its time is over. */
import { parseCommand } from '../grammar/parse.js';
import type { ParsedCommand } from '../grammar/words.js';
import type { CommandContext } from '../session/call.js';
import { errorReply, executeCommand } from '../session/execute.js';
import type { Reply } from '../session/reply.js';
import type { RunStep } from './batch.js';
import { type Expectation, fillExpectation, findDifference, type ReplyDifference } from './expectation.js';
import { fillCommand, type VariableLookup } from './template.js';

/** Time as the runner sees it. */
export interface BatchClock {
  /** ms, from any beginning. */
  now(): number;
  /** Resolves after `ms`, or as soon as the signal is aborted. */
  sleep(ms: number, signal: AbortSignal): Promise<void>;
}

/** What came of it. */
export interface AttemptResult {
  readonly reply: Reply;
  readonly expected: Expectation | null;
  /** null when the expectation holds. */
  readonly difference: ReplyDifference | null;
  /** Why it is a miss all the same, or what else there is to say. */
  readonly reason: string | null;
  readonly tries: number;
}

/** Time between two tries, ms. */
const RETRY_INTERVAL_MS = 25;

/** Runs the command of a step. @throws NoValue */
export async function runWithRetries(
  step: RunStep,
  lookup: VariableLookup,
  context: CommandContext,
  clock: BatchClock,
  signal: AbortSignal,
): Promise<AttemptResult> {
  const { within_ms } = step;
  const line = fillCommand(step.command, lookup).text;
  const expected = step.expect === null ? null : fillExpectation(step.expect, lookup);
  const started = clock.now();
  const remaining_ms = () => (within_ms === null ? Number.POSITIVE_INFINITY : started + within_ms - clock.now());
  let reported: Pick<AttemptResult, 'reply' | 'difference'> | undefined;
  for (let tries = 1; ; tries++) {
    const { reply, isWrite } = await runOnce(line, withTimeoutCap(context, remaining_ms()), signal);
    const difference = findDifference(expected, reply);
    // The last try has no time left for an answer: that of the one before tells what is wrong.
    const isTimeout = difference !== null && reply.error?.code === 'DEADLINE';
    if (reported === undefined || !isTimeout) reported = { reply, difference };
    const finish = (reason: string | null): AttemptResult => ({
      ...(reported ?? { reply, difference }),
      expected,
      reason,
      tries,
    });
    if (difference === null)
      return finish(
        remaining_ms() >= 0
          ? null
          : `the expectation was met only after ${formatElapsed(clock.now() - started)}, later than \`within\` allows`,
      );
    // What may have happened is not done again: the second time would come on top of the first.
    if (isWrite && reply.error?.definite === false) return finish(null);
    if (signal.aborted || within_ms === null || remaining_ms() <= RETRY_INTERVAL_MS) return finish(null);
    await clock.sleep(RETRY_INTERVAL_MS, signal);
  }
}

/** A time for people. */
export function formatElapsed(ms: number): string {
  if (ms < 100) return `${ms.toFixed(1)} ms`;
  return ms < 1000 ? `${Math.round(ms)} ms` : `${(ms / 1000).toFixed(1)} s`;
}

async function runOnce(
  line: string,
  context: CommandContext,
  signal: AbortSignal,
): Promise<{ reply: Reply; isWrite: boolean }> {
  let command: ParsedCommand;
  try {
    command = parseCommand(line);
  } catch (error) {
    return { reply: errorReply(line, error, null), isWrite: false };
  }
  const isWrite = command.effect === 'changes' || command.effect === 'destroys';
  return { reply: await executeCommand(command, context, signal), isWrite };
}

/** The context with no more time for a command than is left. */
function withTimeoutCap(context: CommandContext, remaining_ms: number): CommandContext {
  const timeout_ms = Math.max(1, Math.min(context.options.timeout_ms, Math.floor(remaining_ms)));
  return { ...context, options: { ...context.options, timeout_ms } };
}
