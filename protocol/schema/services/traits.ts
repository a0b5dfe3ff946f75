/**
 * The traits by which clients and nodes classify an operation. No state machine reads them, so a change of a trait needs
 * no new log entry version.
 */
export interface OperationTraits {
  /** The command only adds jobs. An overloaded leader drops it if its caller would time out before the response. */
  readonly addsJobs?: true;
  /** Workers send the command to work off a backlog, so it must not starve behind the commands that add jobs. */
  readonly handlesJobs?: true;
  /** The command ends a delivery without completing the job. */
  readonly returnsJob?: true;
  /** The delivered messages stay reserved until the client confirms them, and are requeued if it cancels the command. */
  readonly reservesMessages?: true;
  /** A worker repeats the command as soon as it has the result, which it confirms with an unsequenced command. */
  readonly isWorkLoop?: true;
  /** The application acquires something that ends with its session, so the client starts its keepalive thread. */
  readonly needsKeepalive?: true;
  /**
   * The command only ends or weakens a hold. If it is forbidden, it still consumes its sequence number, because clients
   * of release 0.2.0 retry it until then.
   */
  readonly releasesHold?: true;
  /**
   * Callers order the operation with their other calls. It accepts `ORDER_FENCE` without permission on a lock. A read
   * goes to the leader, because later commands wait for it, and a follower would first have to catch up.
   */
  readonly isOrdered?: true;
  /** The command is a read of a stored value, so its response can be large. */
  readonly readsValue?: true;
  /** The read lists or measures the queues of the shard that receives it, whichever name the request has. */
  readonly listsShard?: true;
  /** Clients and caches send the operation on their own behalf, and no application waits for it. */
  readonly isHousekeeping?: true;
}
