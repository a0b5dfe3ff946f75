/** The public types of `queue.why()`. */
import type { Cause, CauseScope } from '../../../schema/diagnosis.js';

export type { Cause, CauseScope } from '../../../schema/diagnosis.js';

/** The job for which another job waits. */
export interface BlockingJob {
  /** The name of the blocking job's queue. */
  readonly queue: string;
  /** The id of the blocking job. */
  readonly id: number;
}

/** One reason why a job is not running, and its remedy. */
export interface Explanation {
  /** The cause in one word. Later releases can add causes. */
  readonly cause: Cause;
  /** What the cause applies to. It distinguishes the rate limit of a queue from that of a partition, for example. */
  readonly scope: CauseScope;
  /** The cause as a sentence for display. Its wording can change between releases. */
  readonly message: string;
  /**
   * The command that removes the cause, as typed at the prompt of the TUI. For a blocked job, the command lets the
   * blocking job run. It never deletes a job, changes a limit or runs a scheduled job early. It ends a timed wait only
   * if the caller has selected a job. Null if no such command helps, as when a worker must be started.
   */
  readonly command: string | null;
  /** The time until the cause ends without intervention, in milliseconds. Null if no such time is known. */
  readonly until_ms: number | null;
  /** The child, or the earlier job of the message group or unique key, that must end first. Null if there is none. */
  readonly blocker: BlockingJob | null;
}

/** The result of `queue.why()`: the cause to remove first, and any others. */
export interface Diagnosis extends Explanation {
  /** The name of the queue. */
  readonly queue: string;
  /** The id of the job that was requested, or that represents the queue. Null if there is no such job. */
  readonly id: number | null;
  /** The session id of the worker that received the job. Null unless a worker has the job in flight. */
  readonly worker: number | null;
  /** The further causes that hold now, in an order in which they can be removed. */
  readonly others: readonly Explanation[];
}
