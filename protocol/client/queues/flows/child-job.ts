/** A child of a job, as `children()` returns it. `Result` is the type of the children's results. */
export interface ChildJob<Result = unknown> {
  /** The child's queue. */
  readonly queue: string;
  /** The child's message id. */
  readonly id: number;
  /**
   * `completed`: the child was acknowledged or dequeued. `dead`: it moved to the dead-letter queue. `removed`: it was
   * removed, was purged or expired. Otherwise the child has not ended, and this is its state in its queue.
   */
  readonly state: 'completed' | 'dead' | 'removed' | 'ready' | 'delayed' | 'blocked' | 'taken';
  /** The result of a `completed` child. Absent if it has no result, or if `resultError` is set. */
  readonly value?: Result;
  /** Why the result of a `completed` child was not stored, if its worker or a node ran 0.9.0 or older. Absent otherwise. */
  readonly resultError?: string;
  /** The message of a `dead` child's last error, or the reason passed to `reject()`. Absent in other states. */
  readonly reason?: string;
}
