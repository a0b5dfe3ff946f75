/** The public types of flows. */
import type { JobOptions } from './types.js';

/**
 * A job of a flow, for `cluster.flow()`. A job with `children` is a parent: it is `blocked` until they have ended, and
 * cannot have `delay_ms`, `expire_ms` or `group`.
 */
export interface FlowJob extends JobOptions {
  /** The job's queue. All queues of a flow must have the same part in braces, such as `ship{shop}` and `pay{shop}`. */
  readonly queue: string;
  /** The job's body. */
  readonly body: unknown;
  /** The jobs that must end before this job is delivered. They can have children of their own. Default: none. */
  readonly children?: readonly FlowChild[];
}

/** A job of a flow that has a parent. */
export interface FlowChild extends FlowJob {
  /**
   * What happens to the parent if this job moves to the dead-letter queue. `fail`: the parent becomes a dead letter
   * too. `ignore`: the parent stops waiting for this job. `wait`: the parent waits until this job is redriven and
   * completes. If this job is removed, is purged or expires, `wait` acts as `fail`. Default: `fail`.
   */
  readonly onDead?: 'fail' | 'ignore' | 'wait';
}

/** The jobs that `cluster.flow()` has added, in the shape of the flow. */
export interface FlowResult {
  /** The job's queue. */
  readonly queue: string;
  /** The job's message id. */
  readonly id: number;
  /** The job's children, in the order in which the flow declared them. Empty for a duplicate. */
  readonly children: readonly FlowResult[];
  /** True if nothing was added, because the job `id` has the root's `jobKey`. Absent otherwise. */
  readonly duplicate?: true;
}
