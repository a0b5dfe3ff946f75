/** Predicts by how much the unique jobs of one command grow their queues, before anything changes. */
import type { MessageVolume } from '../../messages/counts.js';
import type { NewJob } from '../core/job-feature.js';
import type { KeyHolder, UniqueJobs } from './unique-jobs.js';

/** True for the jobs that a command acknowledges before it adds jobs. */
export type AckedJobs = (queue: string, id: number) => boolean;

type PlannedHolder = Pick<KeyHolder, 'isInFlight' | 'bodyBytes'>;

/** Decides what happens to a job whose key has this holder. A job that is added while the key is held is a successor. */
export function chooseAction({ options }: NewJob, holder: PlannedHolder | undefined): 'add' | 'ignore' | 'replace' {
  if (holder === undefined) return 'add';
  if ((options.on_duplicate ?? 'ignore') === 'ignore') return 'ignore';
  return holder.isInFlight ? 'add' : 'replace';
}

export class UniqueGrowth {
  readonly #uniqueJobs: UniqueJobs;
  readonly #acked: AckedJobs | undefined;
  /** The keys that earlier jobs of the command will hold. */
  readonly #plannedHolders = new Map<string, PlannedHolder>();

  constructor(uniqueJobs: UniqueJobs, acked: AckedJobs | undefined) {
    this.#uniqueJobs = uniqueJobs;
    this.#acked = acked;
  }

  /** Call for each unique job in order. Returns undefined if the job is ignored. A replacement can free bytes. */
  plan(job: NewJob, date: number): MessageVolume | undefined {
    const { queue, body, options } = job;
    const key = JSON.stringify([queue, options.group, options.unique]);
    const holder = this.#plannedHolders.get(key) ?? this.#findRemainingHolder(job, date);
    const action = chooseAction(job, holder);
    if (action === 'ignore') return undefined;
    this.#plannedHolders.set(key, { isInFlight: false, bodyBytes: body.length });
    return action === 'add'
      ? { messages: 1, bytes: body.length }
      : { messages: 0, bytes: body.length - (holder?.bodyBytes ?? 0) };
  }

  #findRemainingHolder(job: NewJob, date: number): KeyHolder | undefined {
    const holder = this.#uniqueJobs.findHolder(job, date);
    const isAcked = holder !== undefined && this.#acked?.(job.queue, holder.id);
    return isAcked ? undefined : holder;
  }
}
