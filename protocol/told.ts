/** What a traced call has asked, and what nodes tell of it: by the word `trace`, of a request on the same connection or of an entry of a log. */

/** One request. Times are ms by the clock of who has sent it; null: not yet, or never. */
export interface TraceHop {
  readonly node: string;
  /** The group that was to run a command; '' for a question, to a group or to the node itself. */
  readonly group: string;
  readonly sent: number;
  answered: number | null;
  /** The code with which the node refused; '' when it did what it was asked. */
  refused: string;
  /** Index of the entry of a command; 0 for none. */
  index: number;
  /** A command waits in a line; then when it got its outcome, and the index of the entry by which it got it. */
  isWaiting: boolean;
  ended: number | null;
  endedBy: number;
  /** Who had what it waited for to the end, where it got nothing; ''. */
  heldBy: string;
  /** What the node has told of the request. */
  told: RequestTimings | null;
}

/** What a node tells of a request that it has answered. Times by its own clock, ms. */
export interface RequestTimings {
  readonly arrived: number;
  readonly answered: number;
  /** The member that had to confirm a read, keep a write or store a part of a file first, or ''. */
  readonly by: string;
  /** That member wrote to its disk for it. */
  readonly stored: boolean;
  /** What the cache of the node has asked for it. */
  readonly hops: readonly TraceHop[];
}

/** What became of an entry at a node, ms by its clock. null: not yet, not there, or nobody remembers. */
export interface EntryTimings {
  /** It came into the log; it was on the disk. */
  readonly appended: number | null;
  readonly saved: number | null;
  /** The leader knew that a majority had it. */
  readonly committed: number | null;
  /** Told by the leader, of each other member: when the entry left for it, and when it answered that it has it on its disk. */
  readonly members: readonly (readonly [id: string, sent: number | null, answered: number | null])[];
}
