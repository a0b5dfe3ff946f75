/** The requests of a traced call, and the timings that nodes return for the admin request `trace`. */

/** One request of a traced call. Times are in ms on the sender's clock, or null if the event has not occurred. */
export interface TraceHop {
  readonly node: string;
  /** The Raft group that was to run the command, or '' for a read or a request to the node itself. */
  readonly group: string;
  readonly sent: number;
  answered: number | null;
  /** The error code with which the node rejected the request, or '' if it succeeded. */
  refused: string;
  /** The log index of the command's entry, or 0 if it has none. */
  index: number;
  /** True if the command joined a wait queue. `ended` and `endedBy` are the time and log index of its outcome. */
  isWaiting: boolean;
  ended: number | null;
  endedBy: number;
  /** If the command waited without success: the holder of the resource at the end of the wait. Otherwise ''. */
  heldBy: string;
  /** The timings that the node has reported for the request. */
  told: RequestTimings | null;
}

/** A node's timings for a request that it has responded to, in ms on the node's clock. */
export interface RequestTimings {
  readonly arrived: number;
  readonly answered: number;
  /** The member that the node waited for to confirm a read, hold a cache write or store a chunk, or '' if none. */
  readonly by: string;
  /** True if the member in `by` wrote to its disk for the request. */
  readonly stored: boolean;
  /** The requests that the node's cache sent in order to serve this request. */
  readonly hops: readonly TraceHop[];
}

/** When a log entry reached each stage on one node, in ms on its clock. Null if a time is not known. */
export interface EntryTimings {
  /** When the entry was appended to the log. `saved` is when it was durable on disk. */
  readonly appended: number | null;
  readonly saved: number | null;
  /** When the leader knew that a majority had the entry. */
  readonly committed: number | null;
  /** On the leader, for each other member: when the entry was sent, and when the member acknowledged it as durable. */
  readonly members: readonly (readonly [id: string, sent: number | null, answered: number | null])[];
}

export const toMemberTimes = ([id, sent, answered]: EntryTimings['members'][number]) => ({ id, sent, answered });
