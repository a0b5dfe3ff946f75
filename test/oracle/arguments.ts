/** Generates the arguments of BullMQ's calls. Each seed uses a subset of the features, and no timer ends during a run. */
import type { DeduplicationOptions, FlowJob, JobsOptions, WorkerOptions } from 'bullmq';
import { RandomChoices } from '../differential/random-choices.js';
import { HOUR_MS, TOKEN } from '../support/client/bullmq/scenario.js';
import { DEDUPLICATION_IDS, type LabelledOptions, type QueueName, SCHEDULER_START, type View } from './steps.js';

const FAILURE_POLICIES = [
  'failParentOnFailure',
  'continueParentOnFailure',
  'ignoreDependencyOnFailure',
  'removeDependencyOnFailure',
] as const;

export class RandomArguments extends RandomChoices {
  readonly #features = new Map<string, boolean>();
  #serial = 0;

  has(feature: string): boolean {
    if (!this.#features.has(feature)) this.#features.set(feature, this.chance(0.6));
    return this.#features.get(feature) === true;
  }

  option<Name extends string, T>(name: Name, probability: number, value: T): { [_ in Name]?: T } {
    const options: { [_ in Name]?: T } = {};
    if (this.has(name) && this.chance(probability)) options[name] = value;
    return options;
  }

  some<T>(most: number, create: () => T): T[] {
    return Array.from({ length: 1 + this.below(most) }, create);
  }

  label(): string {
    return `j${++this.#serial}`;
  }

  /** Delays differ by whole hours, so the order of due times does not depend on the speed of the run. */
  delay(): number {
    return HOUR_MS * (1 + ((++this.#serial * 389) % 1009));
  }

  priority(): number {
    return this.pick(this.has('wide priorities') ? [1, 10, 100, 2_000_000] : [1, 2, 9]);
  }

  queue(): QueueName {
    return this.chance(0.85) ? 'p' : 'q';
  }

  token(): string {
    return this.chance(0.93) ? TOKEN : 'wrong';
  }

  workerOptions(): Partial<WorkerOptions> {
    const retention = () => this.pick([{ count: 0 }, { count: 1 }, { count: 2, age: 86_400 }, { age: 86_400 }]);
    return {
      ...this.option('name', 0.7, this.label()),
      ...this.option('limiter', 0.5, { max: this.pick([1, 3, 5]), duration: this.delay() }),
      ...this.option('removeOnComplete', 0.5, retention()),
      ...this.option('removeOnFail', 0.5, retention()),
    };
  }

  jobOptions(view: View): LabelledOptions {
    const options = {
      ...this.#commonOptions(),
      ...this.option('backoff', 0.3, this.delay()),
      ...this.option('delay', 0.3, this.delay()),
      ...this.option('jobId', 0.3, this.pick(['a', 'b', 'c'])),
    };
    if (this.has('deduplication') && this.chance(0.5))
      return { ...options, deduplication: this.#deduplication('delay' in options) };
    const { active } = view.p.order;
    return active.length === 0 ? options : { ...options, ...this.option('parent', 0.4, this.pick(active)) };
  }

  /** One job of a flow can have the id of an existing job. */
  flow(depth = 0, existingIds = ['a']): FlowJob {
    const name = this.label();
    const opts = {
      ...this.#commonOptions(),
      jobId: (this.has('existing jobs in flows') && this.chance(0.15) && existingIds.pop()) || name,
      ...(depth > 0 && this.option(this.pick(FAILURE_POLICIES), 0.8, true)),
      ...this.option('delay', 0.2, this.delay()),
    };
    const isParent = depth === 0 || (depth === 1 && this.chance(0.25));
    const children = isParent && { children: this.some(2, () => this.flow(depth + 1, existingIds)) };
    return { name, queueName: this.queue(), opts, ...children };
  }

  scheduler(): unknown[] {
    const [hour, name] = [this.pick([1, 2]), this.pick(['x', 'y'])];
    const times = this.chance(0.5)
      ? { every: this.pick([24, 48]) * HOUR_MS }
      : { pattern: `0 ${hour} ${this.pick([5, 9])} * *`, tz: 'UTC' };
    return [
      `s${hour}`,
      { ...times, startDate: SCHEDULER_START + hour * HOUR_MS, ...this.option('limit', 0.3, 2) },
      { name, data: { name }, opts: this.#commonOptions() },
    ];
  }

  #commonOptions() {
    const retention = () => this.pick([true, false, 1, 2, { count: 1, age: 86_400 }]);
    return {
      ...this.option('priority', 0.3, this.priority()),
      ...this.option('lifo', 0.2, true),
      ...this.option('attempts', 0.4, this.pick([2, 3])),
      ...this.option('keepLogs', 0.1, 1),
      ...this.option('stackTraceLimit', 0.1, 1),
      ...this.option('removeOnComplete', 0.2, retention()),
      ...this.option('removeOnFail', 0.2, retention()),
    } satisfies JobsOptions;
  }

  #deduplication(isDelayed: boolean): DeduplicationOptions {
    const id = this.pick(DEDUPLICATION_IDS);
    const expires = this.has('ids with and without ttl') ? this.chance(0.5) : id === DEDUPLICATION_IDS[0];
    return {
      id,
      ...(expires && { ttl: HOUR_MS, ...this.option('extend', 0.4, true) }),
      ...this.option('replace', 0.4, true),
      ...this.option('keepLastIfActive', 0.4, true),
      ...(isDelayed && this.option('reschedule', 0.3, true)),
    };
  }
}
