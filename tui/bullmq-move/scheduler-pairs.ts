/**
 * Gives each scheduler one sequence of runs. An application upserts its schedulers when it starts, and the runs that
 * this adds to a paused queue would be additional ones.
 */
import type { StoredScheduler } from '../../protocol/schema/services/queues/bullmq-format.js';
import { getOrInsert } from '../../protocol/util/maps.js';
import { type History, itemOf, type Pair, schedulerOfRun } from './pairs.js';
import type { Side } from './queue-ends.js';

const nextJobOf = (scheduler: StoredScheduler | undefined) => scheduler && `repeat:${scheduler.id}:${scheduler.next}`;

/** Sets the `position` of the schedulers, and the winners of their pending runs. */
export function alignSchedulers(pairs: readonly Pair[], history: History, now: number): void {
  const runsById = new Map<string, Pair[]>();
  for (const pair of pairs) {
    const id = schedulerOfRun(pair.source) ?? schedulerOfRun(pair.target);
    if (id !== undefined && pair.winner !== undefined) getOrInsert(runsById, id, () => []).push(pair);
  }
  for (const pair of pairs) {
    const { scheduler } = itemOf(pair) ?? {};
    if (scheduler === undefined) continue;
    const runs = runsById.get(scheduler.id) ?? [];
    pair.position = choosePosition(pair, runs, history);
    const isOverdue = pair.entry === undefined && history.lastOrigin === 'source' && scheduler.next <= now;
    for (const run of runs) {
      const { source, target } = run;
      run.isPartial = false;
      if (pair.position === 'source') {
        const isNext = source !== undefined && source.id === nextJobOf(pair.source?.scheduler);
        if (isNext || schedulerOfRun(target) !== undefined) run.winner = 'source';
      } else if (target ? target.id === nextJobOf(pair.target?.scheduler) : !isOverdue) run.winner = 'target';
    }
  }
}

function choosePosition(pair: Pair, runs: readonly Pair[], { ran, lastOrigin }: History): Side {
  const { entry, winner = 'target' } = pair;
  const [source, target] = [pair.source?.scheduler, pair.target?.scheduler];
  if (!source || !target) return winner;
  if (source.every !== target.every || source.pattern !== target.pattern || source.tz !== target.tz) return winner;
  if (entry?.isSettled === false) return entry.origin;
  if (ran.source !== ran.target) return ran.source ? 'source' : 'target';
  if (ran.source) return source.next >= target.next || winner === 'source' ? 'source' : 'target';
  if (entry !== undefined) return entry.origin;
  const hasNextJob = runs.some((run) => run.target?.id === nextJobOf(target));
  if (lastOrigin === 'target' && hasNextJob) return 'target';
  return target.ic === source.ic || (target.ic === 1 && hasNextJob) ? 'source' : 'target';
}
