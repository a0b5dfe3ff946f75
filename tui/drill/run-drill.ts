/** Plays one drill: its timeline as a batch, the load beside it, and the judgement. */
import type { BatchClock } from '../batch/attempt.js';
import { type Batch, countSteps } from '../batch/batch.js';
import type { StepResult } from '../batch/ended.js';
import { runBatch } from '../batch/run-batch.js';
import type { BatchSessions } from '../batch/target.js';
import { judge } from './judge.js';
import { Load } from './load.js';
import { type DrillResult, missOf } from './report.js';

/** Programs that work beside it. */
const CLIENTS = ['load-1', 'load-2'];

/** What a drill is played with. */
export interface Surroundings {
  readonly sessions: BatchSessions;
  readonly clock: BatchClock;
  readonly interrupt: AbortSignal;
  readonly hurry: AbortSignal;
  /** Hears of each step as it ends, and when that is, from the beginning of the timeline. */
  report(ended: StepResult, at_ms: number): void;
  /** Hears when the timeline begins. */
  begins?(): void;
}

/** Plays it on a cluster that is open. null when it was interrupted: half a drill shows nothing. @throws ConcordError */
export async function runDrill(
  batch: Batch,
  { sessions, clock, interrupt, hurry, report, begins }: Surroundings,
): Promise<DrillResult | null> {
  const { allowedOutage_ms } = batch.drill;
  const clients = await Promise.all(CLIENTS.map((name) => sessions.context(name).cluster()));
  const load = new Load(clients, batch.drill, clock);
  await load.begin();
  // What a new cluster still has to settle is no outage.
  await load.served(allowedOutage_ms, interrupt);
  const from_ms = clock.now();
  begins?.();
  const missed: string[] = [];
  const missed_ms: number[] = [];
  const totals = await runBatch(batch, {
    context: (client) => sessions.context(client),
    vanish: (client) => sessions.vanish(client),
    report: (ended) => {
      const at_ms = clock.now() - from_ms;
      report(ended, at_ms);
      if (ended.outcome === 'missed') {
        missed.push(missOf(ended));
        missed_ms.push(at_ms);
      }
      return true;
    },
    clock,
    interrupt,
    forceStop: hurry,
  });
  await load.served(allowedOutage_ms, interrupt);
  const to_ms = clock.now();
  const isEmptied = await load.stop(hurry);
  if (interrupt.aborted) return null;
  const steps = countSteps(batch);
  const { name: drill, file } = batch;
  const findings = judge(load.calls, from_ms, to_ms, isEmptied);
  return {
    drill,
    file,
    ms: Math.round(totals.ms),
    allowed_ms: allowedOutage_ms,
    ...findings,
    steps,
    missed,
    missed_ms,
  };
}
