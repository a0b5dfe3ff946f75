/** The reply to a CLI command, which the TUI, line mode and batch files render. */
import type { TraceReport } from '../../../protocol/client/types.js';
import type { ErrorCode } from '../../../protocol/errors.js';
import type { UnavailableParts } from '../../connection/command-call.js';
import type { CommandPlace } from '../../syntax/advice.js';
import type { ParsedCommand } from '../parser/command-lookup.js';

export interface ReplyError {
  readonly code: ErrorCode;
  readonly message: string;
  /** If false, the command may have taken effect. */
  readonly definite: boolean;
  readonly hint: string;
  readonly details: Readonly<Record<string, unknown>>;
}

/** A command's reply. Required keys are always present, and null if they have no value. */
export interface Reply {
  readonly command: string;
  /** The parsed command, used to format the reply. Omitted from JSON, and absent if parsing failed. */
  readonly parsed?: ParsedCommand;
  /** Where the command was typed, used to format the reply. Omitted from JSON. */
  readonly place?: CommandPlace;
  readonly ok: boolean;
  readonly result: unknown;
  readonly error: ReplyError | null;
  readonly node: string | null;
  readonly group: string | null;
  readonly term: number | null;
  readonly index: number | null;
  readonly ms: number | null;
  /** Present if the requested item does not exist, as after `dequeue` on an empty queue. */
  readonly found?: false;
  /** Set if the command succeeded but found a problem. It affects the exit code, and is omitted from JSON. */
  readonly unwell?: true;
  /** The Raft groups and nodes that are missing from a partial result. Absent if the result is complete. */
  readonly unavailable?: UnavailableParts;
  /** Present in the result of a listing that has a limit. True if the listing has omitted rows for that reason. */
  readonly truncated?: boolean;
  readonly trace?: TraceReport;
  /** The success message, if the command has supplied one. Omitted from JSON. */
  readonly summary?: string;
  /** Set if the text output is the summary, because the result would call a client or an app a node. */
  readonly printsSummary?: true;
  /** Human-readable remarks. The CLI prints them to standard error. */
  readonly notes?: readonly string[];
}
