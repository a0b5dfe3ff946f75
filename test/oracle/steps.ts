/** The steps of an oracle run, and what a run observes after each. */
import type { JobsOptions } from 'bullmq';
import type { BullMQJobState } from '../../protocol/schema/services/queues/bullmq.js';

export const QUEUES = ['p', 'q'] as const;
export const DEDUPLICATION_IDS = ['d1', 'd2'];
/** Schedulers start after this time, so their job ids do not depend on today's date. */
export const SCHEDULER_START = Date.UTC(2090, 0, 1);

export type QueueName = (typeof QUEUES)[number];
/** Generated ids differ between backends, so such a job is known by its name. Any other job is known by its id. */
export type Label = string;
/** A parent is a job of queue `p`. */
export type LabelledOptions = Omit<JobsOptions, 'parent'> & { readonly parent?: Label };

export interface Call {
  readonly client: number;
  readonly queue: QueueName;
  readonly job: Label | undefined;
  readonly method: string;
  readonly args: readonly unknown[];
}

export interface Step {
  /**
   * - `single`: one call.
   * - `unawaited`: calls on one object, which must take effect in their order.
   * - `twins`: both clients make the same call at once, so only the order of the results can vary.
   * - `race`: the clients make different calls at once. The outcome must be that of one of the two orders.
   */
  readonly kind: 'single' | 'unawaited' | 'twins' | 'race';
  readonly calls: readonly Call[];
}

export interface JobEvent {
  readonly event: string;
  readonly jobId?: Label;
  readonly prev?: string;
}

export interface QueueView {
  readonly order: Record<BullMQJobState, Label[]>;
  readonly jobs: Record<Label, Record<string, unknown>>;
  readonly schedulers: readonly object[];
  readonly counts: object;
  readonly deduplicationHolders: readonly unknown[];
  /** The events since the previous step. */
  events: JobEvent[];
}

export type View = Record<QueueName, QueueView>;

export interface Observation {
  readonly step: Step;
  readonly results: readonly unknown[];
  readonly view: View;
}

export function describeStep({ kind, calls }: Step): string {
  const texts = calls.map(
    ({ client, queue, job, method, args }) =>
      `${queue}${client}${job ? `[${job}]` : ''}.${method}(${JSON.stringify(args).slice(1, -1)})`,
  );
  return `${kind === 'single' ? '' : `${kind}: `}${texts.join(', ')}`;
}
