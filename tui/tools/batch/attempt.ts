/** Runs the command of a batch step, and retries it until its expectation is met or its `within` time expires. */

import type { ParsedCommand } from '../../commands/parser/command-lookup.js';
import { parseCommand } from '../../commands/parser/parse.js';
import { errorReply } from '../../commands/runtime/execute.js';
import type { CommandContext } from '../../connection/command-call.js';
import type { RunStep } from './batch.js';
import { type Expectation, findDifference, interpolateExpectation, type ReplyDifference } from './expectation.js';
import { fillCommand } from './fill-command.js';
import type { StepReply } from './step-result.js';
import type { VariableLookup } from './template.js';

export interface BatchClock {
  now(): number;
  /** Resolves after `ms`, or as soon as the signal is aborted. */
  sleep(ms: number, signal: AbortSignal): Promise<void>;
}

/** Runs the command of a step. Never rejects: errors are in the reply. */
export type StepExecutor = (command: ParsedCommand, context: CommandContext, signal: AbortSignal) => Promise<StepReply>;

export interface AttemptResult {
  readonly reply: StepReply;
  readonly expected: Expectation | null;
  readonly difference: ReplyDifference | null;
  /** Why the step failed although its reply matches the expectation, or null. */
  readonly failureReason: string | null;
  readonly tries: number;
}

const RETRY_INTERVAL_MS = 25;

/** @throws MissingVariableError if the command or its expectation uses a variable without a value */
export async function runWithRetries(
  step: RunStep,
  lookup: VariableLookup,
  context: CommandContext,
  { clock, execute }: { readonly clock: BatchClock; readonly execute: StepExecutor },
  signal: AbortSignal,
): Promise<AttemptResult> {
  const { within_ms } = step;
  const line = fillCommand(step.command, lookup).text;
  const expected = step.expect === null ? null : interpolateExpectation(step.expect, lookup);
  const started = clock.now();
  const remaining_ms = () => (within_ms === null ? Number.POSITIVE_INFINITY : started + within_ms - clock.now());
  let reported: Pick<AttemptResult, 'reply' | 'difference'> | undefined;
  for (let tries = 1; ; tries++) {
    const { reply, isWrite } = await runOnce(line, withTimeoutCap(context, remaining_ms()), execute, signal);
    const difference = findDifference(expected, reply);
    // The last attempt may have too little time to get a reply, so report the previous attempt's reply instead.
    const isTimeout = difference !== null && reply.error?.code === 'DEADLINE';
    if (reported === undefined || !isTimeout) reported = { reply, difference };
    const finish = (failureReason: string | null): AttemptResult => ({
      ...(reported ?? { reply, difference }),
      expected,
      failureReason,
      tries,
    });
    if (reply.contradiction !== undefined) return finish(reply.contradiction);
    if (difference === null)
      return finish(
        remaining_ms() >= 0
          ? null
          : `the expectation was met only after ${formatElapsed(clock.now() - started)}, later than \`within\` allows`,
      );
    // Never retry a write whose outcome is unknown, because it could take effect twice.
    if (isWrite && reply.error?.definite === false) return finish(null);
    if (signal.aborted || within_ms === null || remaining_ms() <= RETRY_INTERVAL_MS) return finish(null);
    await reply.settle?.(false);
    await clock.sleep(RETRY_INTERVAL_MS, signal);
  }
}

export function formatElapsed(ms: number): string {
  if (ms < 100) return `${ms.toFixed(1)} ms`;
  return ms < 1000 ? `${Math.round(ms)} ms` : `${(ms / 1000).toFixed(1)} s`;
}

async function runOnce(
  line: string,
  context: CommandContext,
  execute: StepExecutor,
  signal: AbortSignal,
): Promise<{ reply: StepReply; isWrite: boolean }> {
  let command: ParsedCommand;
  try {
    command = parseCommand(line);
  } catch (error) {
    return { reply: errorReply(line, error, null, context.place), isWrite: false };
  }
  const isWrite = command.effect === 'changes' || command.effect === 'destroys';
  const reply = await execute(command, context, signal);
  const ignored = (['json', 'raw'] as const).find((name) => command.flags[name] === true);
  if (ignored === undefined) return { reply, isWrite };
  const note = `--${ignored} does not change the report of a batch: for JSON, use \`concord run FILE --json\` in a shell`;
  return { reply: { ...reply, notes: [...(reply.notes ?? []), note] }, isWrite };
}

/** Returns the context with its command timeout capped at the remaining time. */
function withTimeoutCap(context: CommandContext, remaining_ms: number): CommandContext {
  const timeout_ms = Math.max(1, Math.min(context.options.timeout_ms, Math.floor(remaining_ms)));
  return { ...context, options: { ...context.options, timeout_ms } };
}
