/** The reply to a command, from which the screen, line mode and batches make what they show: one object that always has all keys. */
import type { TraceReport } from '../../protocol/client/types.js';
import type { ErrorCode } from '../../protocol/errors.js';
import type { ParsedCommand } from '../grammar/words.js';
import type { UnavailableParts } from './call.js';

/** Why a command failed. */
export interface ReplyError {
  readonly code: ErrorCode;
  readonly message: string;
  /** false: it may have taken effect. */
  readonly definite: boolean;
  readonly hint: string;
  readonly details: Readonly<Record<string, unknown>>;
}

/** What a command answered. Keys without a value are null. */
export interface Reply {
  /** The command as typed. */
  readonly command: string;
  /** The parsed command; absent for a line that is no command. Sentences for people are made from it, and JSON does not have it. */
  readonly parsed?: ParsedCommand;
  readonly ok: boolean;
  readonly result: unknown;
  readonly error: ReplyError | null;
  readonly node: string | null;
  readonly group: string | null;
  readonly term: number | null;
  readonly index: number | null;
  readonly ms: number | null;
  /** Present when what was asked for is not there, as after `dequeue` of an empty queue. */
  readonly found?: false;
  /** The command succeeded and found a problem. JSON does not have this key: the exit code says it. */
  readonly unwell?: true;
  /** Present if the result is partial. */
  readonly unavailable?: UnavailableParts;
  /** Where its time went, when the command was traced. */
  readonly trace?: TraceReport;
  /** Remarks for people. In the shell they go to standard error. */
  readonly notes?: readonly string[];
}
