/** How a step ended, and what a batch came to: what the reports are made of. */
import { EXIT, exitCodeOf } from '../plain/exit-code.js';
import { successReply } from '../session/execute.js';
import type { Reply } from '../session/reply.js';
import type { LeafStep } from './batch.js';
import type { Expectation, ReplyDifference } from './expectation.js';

/** A step that ended. */
export interface StepResult {
  readonly client: string;
  readonly step: LeafStep;
  /** `stopped`: the batch was interrupted, or another client's miss ended it. */
  readonly outcome: 'held' | 'missed' | 'stopped';
  /** The last reply; one made up for steps that run no command. */
  readonly reply: Reply;
  /** With its variables filled in. */
  readonly expected: Expectation | null;
  /** Why it missed, where a difference does not say it. */
  readonly reason: string | null;
  readonly difference: ReplyDifference | null;
  /** How often it ran, tries of `within` not counted. */
  readonly runs: number;
  /** How often its last run was tried. */
  readonly lastRunAttempts: number;
  /** All its runs together, tries and all, ms. */
  readonly ms: number;
}

/** What a batch came to. */
export interface BatchTotals {
  readonly clients: number;
  /** Steps of all clients, as written. */
  readonly steps: number;
  readonly held: number;
  readonly missed: number;
  readonly stopped: number;
  /** Not run, because of an earlier miss or an interruption. */
  readonly skipped: number;
  /** Commands that were run. */
  readonly runs: number;
  readonly ms: number;
  readonly code: number;
}

/** The exit code of a step. */
export function stepExitCode({ outcome, reply, reason }: StepResult): number {
  if (outcome !== 'missed') return EXIT.ok;
  return reason !== null ? EXIT.failed : Math.max(EXIT.failed, exitCodeOf(reply));
}

/** The reply of a step that runs no command: what it did, and how it went. */
export function createSyntheticReply(command: string, ms: number): Reply {
  return successReply(command, { result: null, ms }, null);
}
