/** Checks flows against what the clients did: a parent runs only after its children, and reads their true outcomes. */
import type { ChildJob, FlowChild } from '../../../../protocol/client/types.js';
import { InvariantViolation } from '../invariant-violation.js';

/** A job of a flow. Its body is its `key`, which is unique in a run. */
export interface TrackedJob {
  readonly key: number;
  readonly queue: string;
  readonly onDead: NonNullable<FlowChild['onDead']>;
  readonly children: readonly TrackedJob[];
  /** True once a client has started to acknowledge the job. */
  mayBeCompleted: boolean;
  /** True once a client has started to detach the job from its parent. */
  mayBeDetached?: boolean;
  /** True if `flow()` failed with a definite error. */
  isRejected: boolean;
  /** The first response of `children()` after the job was delivered, as JSON. */
  childrenAtDelivery?: string;
}

/** The result with which every client acknowledges the job. */
export const expectedResultOf = ({ key }: TrackedJob): string => `result of ${key}`;

/** The jobs of this queue are dequeued, so they complete without a result, and possibly unobserved. */
export const DEQUEUED_QUEUE = 'dequeued{flows}';

/** Call when a client receives the job. @throws InvariantViolation */
export function checkDelivery({ key, isRejected, children }: TrackedJob): void {
  if (isRejected) throw new InvariantViolation(`Flows: job ${key} of a rejected flow was delivered`);
  for (const child of children)
    if (child.onDead !== 'ignore' && child.queue !== DEQUEUED_QUEUE && !child.mayBeCompleted && !child.mayBeDetached)
      throw new InvariantViolation(`Flows: job ${key} was delivered before its child ${child.key} had completed`);
}

/** Checks the response of `children()` for a job that has been delivered. @throws InvariantViolation */
export function checkChildren(parent: TrackedJob, reported: readonly ChildJob[]): void {
  const json = JSON.stringify(reported);
  const fail = (problem: string) => {
    throw new InvariantViolation(`Flows: the children of the delivered job ${parent.key} ${problem}: ${json}`);
  };
  if (reported.length !== parent.children.length) fail(`should be ${parent.children.length}`);
  for (const [i, child] of parent.children.entries()) {
    const { queue, state, value } = reported[i] as ChildJob;
    if (queue !== child.queue) fail('are not in the declared order');
    const isDetached = state === 'removed' && child.mayBeDetached;
    if (
      state !== 'completed' &&
      !isDetached &&
      (child.onDead !== 'ignore' || (state !== 'dead' && state !== 'removed'))
    )
      fail(`include one that is ${state}`);
    if (value !== (state === 'completed' && queue !== DEQUEUED_QUEUE ? expectedResultOf(child) : undefined))
      fail(`have a wrong result for ${child.key}`);
  }
  parent.childrenAtDelivery ??= json;
  if (parent.childrenAtDelivery !== json) fail(`have changed from ${parent.childrenAtDelivery}`);
}

/** Checks the job that `retryFlow()` has named as the reason why a flow cannot succeed. @throws InvariantViolation */
export function checkCannotRun({ key, children }: TrackedJob, reported: readonly ChildJob[]): void {
  const isExplained = reported.some(
    ({ state }, i) => (state === 'removed' || state === 'dead') && children[i]?.onDead !== 'ignore',
  );
  if (!isExplained)
    throw new InvariantViolation(`Flows: job ${key} can still run, with the children ${JSON.stringify(reported)}`);
}
