/** Checks keys, retention and listings after each committed log entry, and the events that listeners have received. */
import { isDeepStrictEqual } from 'node:util';
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import type { JobEvent, LifecycleEvent } from '../../../../protocol/client/types.js';
import type { ArgumentOf } from '../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { ACK_STATUS } from '../../../../protocol/schema/services/queues/queue-model.js';
import { InvariantViolation } from '../invariant-violation.js';
import { type CompletedCommand, type LogPoint, readMachine } from './command-replay.js';

export const KEYED_RETENTION = { keep_completed: 4, keep_dead: 2 };

interface ListedJob {
  readonly id: number;
  readonly state: string;
  readonly key: string;
  readonly hasOwnRetention: boolean;
}

export class KeyedJobChecker {
  readonly #queue: string;
  readonly #recordCoverage: (check: string) => void;
  /** The jobs that the queue had or retained after the previous entry. */
  #jobs: readonly ListedJob[] = [];
  #isConfigured = false;

  constructor(queue: string, recordCoverage: (check: string) => void) {
    this.#queue = queue;
    this.#recordCoverage = recordCoverage;
  }

  /** @throws InvariantViolation */
  visit({ index }: LogPoint, allCommands: readonly CompletedCommand[], machine: GroupMachine): void {
    const commands = allCommands.filter(({ name }) => name === this.#queue);
    this.#isConfigured ||= commands.some(({ operation }) => operation === 'queue.configure');
    if (!this.#isConfigured) return;
    const violate = (text: string) => {
      throw new InvariantViolation(`Keys: ${text} (entry ${index})`);
    };
    const before = this.#jobs;
    const jobs = [...this.#list(machine, []), ...this.#list(machine, [['state', 'completed']])];
    this.#jobs = jobs;
    if (new Set(jobs.map(({ key }) => key)).size < jobs.length) violate('two jobs have the same key');
    for (const { operation, argument, result } of commands) {
      if (operation === 'queue.rerun') this.#recordCoverage('retried job with a key');
      if (operation !== 'queue.add' || result[0]?.[1] !== 'duplicate') continue;
      const holder = [...before, ...jobs].find(({ id }) => id === result[0]?.[0]);
      if (holder?.key !== fromPairs(argument[0][0]?.[1] ?? []).key) violate('a duplicate names a job with another key');
      this.#recordCoverage(`duplicate of a ${holder?.state === 'completed' ? 'completed' : 'queued'} job`);
    }
    const isRemoving = commands.some(({ operation }) => /clean|clear|rerun/.test(operation));
    for (const { operation, argument, result } of commands) {
      if (operation !== 'queue.finish' || isRemoving || result[0] === ACK_STATUS.stale) continue;
      const acked = before.find(({ id }) => id === argument[0]);
      if (acked === undefined || acked.hasOwnRetention || acked.state === 'completed') continue;
      if (jobs.find(({ id }) => id === acked.id)?.state !== 'completed')
        violate(`job ${acked.id} was acknowledged, but is not retained`);
      this.#recordCoverage(`acknowledgement of a ${acked.state} job`);
    }
    for (const state of ['completed', 'dead'] as const) {
      const select = (list: readonly ListedJob[]) => list.filter((job) => job.state === state && !job.hasOwnRetention);
      const limit = KEYED_RETENTION[`keep_${state}`];
      const [kept, keptBefore] = [select(jobs), select(before)];
      // A dead letter can exceed the limit until the next entry, if no command has caused its death.
      if (kept.length > limit && (state === 'completed' || keptBefore.length > limit))
        violate(`${kept.length} jobs are ${state}`);
      const dropped = keptBefore.filter(({ id }) => !jobs.some((job) => job.id === id));
      if (dropped.length === 0 || isRemoving || commands.length > 2) continue;
      if (kept.length < limit && state === 'completed') violate(`job ${dropped[0]?.id} was dropped below the limit`);
      this.#recordCoverage(`${state} job that retention dropped`);
    }
    this.#checkListings(machine, jobs, violate);
  }

  #checkListings(machine: GroupMachine, jobs: readonly ListedJob[], violate: (text: string) => void): void {
    for (const [state, count] of readMachine(machine, this.#queue, 'queue.counts', [])) {
      if (state === 'oldest_ms' || state === 'workers') continue;
      const listed = jobs.filter((job) => job.state === state);
      if (listed.length !== count) violate(`${listed.length} jobs are listed as ${state}, but ${count} are counted`);
      if (count < 2) continue;
      const reversed = this.#list(machine, [
        ['state', state],
        ['reverse', true],
        ['offset', 1],
      ]);
      if (!isDeepStrictEqual(reversed, listed.slice(0, -1).reverse()))
        violate(`the reverse listing of ${state} differs`);
      this.#recordCoverage('reverse listing with an offset');
    }
  }

  #list(machine: GroupMachine, argument: ArgumentOf<'queue.jobs'>): ListedJob[] {
    const { jobs = [] } = fromPairs(readMachine(machine, this.#queue, 'queue.jobs', argument));
    return jobs.map(([id, state, , , , , , , attributes]) => ({
      ...{ id, state, key: Object.fromEntries(attributes)['key'] as string },
      hasOwnRetention: attributes.some(([name]) => name.startsWith('keep_')),
    }));
  }
}

/** A quarantine lasts at least a minute, and no other delay of the workload lasts longer than a few seconds. */
const QUARANTINE_DELAY_MS_MIN = 30_000;

/** A quarantined job stays delayed while it waits for an idle worker, so it is delivered without becoming ready. */
function isDeliverableAfter(event: JobEvent | LifecycleEvent | undefined): boolean {
  return event?.kind === 'ready' || (event?.kind === 'delayed' && event.delay_ms >= QUARANTINE_DELAY_MS_MIN);
}

/** The listeners resumed from stored numbers, so together they must have each event once. @throws InvariantViolation */
export function checkEventStream(
  events: readonly (JobEvent | LifecycleEvent)[],
  recordCoverage: (check: string) => void,
): void {
  const lastEventByJob = new Map<number, JobEvent | LifecycleEvent>();
  for (const [i, event] of events.entries()) {
    if (!('id' in event) || event.kind === 'purged') return;
    if (event.number !== i + 1) throw new InvariantViolation(`Keys: event ${i + 1} has the number ${event.number}`);
    const previous = lastEventByJob.get(event.id);
    const isInOrder =
      event.kind === 'taken' ? isDeliverableAfter(previous) : (event.kind === 'added') === (previous === undefined);
    if (event.id > 0 && (!isInOrder || event.key === undefined))
      throw new InvariantViolation(
        `Keys: job ${event.id} had the event ${event.kind} after ${previous?.kind}, with the key ${event.key}`,
      );
    lastEventByJob.set(event.id, event);
    recordCoverage(`event ${event.kind}`);
  }
}
