/** The results of a batch and its steps, from which the reports are built. */

import { successReply } from '../../commands/runtime/execute.js';
import type { Reply } from '../../commands/runtime/reply.js';
import { EXIT, exitCodeOf } from '../../line-mode/exit-code.js';
import type { LeafStep } from './batch.js';
import type { Expectation, ReplyDifference } from './expectation.js';

/** The reply to a step's command, with what a drill has observed of the command. */
export interface StepReply extends Reply {
  /** What the command did, and to which nodes. */
  readonly sentence?: string;
  /** The command with node IDs in place of words such as `leader`. */
  readonly resolvedLine?: string;
  /** Why the step fails although its command reported success. */
  readonly contradiction?: string;
  /** Settles the messages that the command has received for removal. Only the first call has an effect. */
  readonly settle?: (isReported: boolean) => Promise<void>;
}

export interface StepResult {
  readonly client: string;
  readonly step: LeafStep;
  /** 'held' means passed, 'missed' failed, and 'stopped' that the batch was aborted while the step ran. */
  readonly outcome: 'held' | 'missed' | 'stopped';
  /** The step's last reply. It is synthetic if the step runs no command. */
  readonly reply: StepReply;
  readonly expected: Expectation | null;
  /** Why the step failed, if `difference` does not explain it. */
  readonly reason: string | null;
  readonly difference: ReplyDifference | null;
  /** How many times the step ran, not counting retries under `within`. */
  readonly runs: number;
  readonly lastRunAttempts: number;
  /** Total duration of all runs of the step, including retries. */
  readonly ms: number;
}

/** How one copy of an app has ended. */
export interface AppReport {
  readonly name: string;
  /** Why the app fails the run, such as `exited with code 1`; null if it does not. */
  readonly problem: string | null;
  /** When the app failed, relative to the start of the steps; null if it did not. */
  readonly at_ms: number | null;
  /** The last lines of its output. */
  readonly lines: readonly string[];
}

export interface BatchTotals {
  readonly clients: number;
  /** Number of steps of all clients, not counting repetitions. */
  readonly steps: number;
  readonly held: number;
  readonly missed: number;
  readonly stopped: number;
  /** Number of steps that did not run because of an earlier failure or an interruption. */
  readonly skipped: number;
  readonly runs: number;
  readonly ms: number;
  readonly code: number;
  /** Absent if the batch has no apps. */
  readonly apps?: readonly AppReport[];
}

export function stepExitCode({ outcome, reply, reason }: StepResult): number {
  if (outcome !== 'missed') return EXIT.ok;
  return reason !== null ? EXIT.failed : Math.max(EXIT.failed, exitCodeOf(reply));
}

/** Builds a successful reply for a step that runs no command, such as `sleep`. */
export function createSyntheticReply(command: string, ms: number): Reply {
  return successReply(command, { result: null, ms }, null);
}
