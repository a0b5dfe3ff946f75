/** Plays one drill: its timeline as a batch, the load beside it, and the judgement. */
import type { BatchClock } from '../batch/attempt.js';
import { type Batch, countSteps } from '../batch/batch.js';
import type { StepResult } from '../batch/ended.js';
import { runBatch } from '../batch/run-batch.js';
import type { BatchSessions } from '../batch/target.js';
import { checkHistory } from './judge.js';
import { DrillLoad } from './load.js';
import { type DrillResult, describeFailedStep } from './report.js';

/** Programs that work beside it. */
const LOAD_CLIENTS = ['load-1', 'load-2'];

/** What a drill is played with. */
export interface DrillEnvironment {
  readonly sessions: BatchSessions;
  readonly clock: BatchClock;
  readonly interrupt: AbortSignal;
  readonly forceStop: AbortSignal;
  /** Hears of each step as it ends, and when that is, from the beginning of the timeline. */
  report(result: StepResult, at_ms: number): void;
  /** Hears when the timeline begins. */
  onStepsStart?(): void;
}

/** Plays it on a cluster that is open. null when it was interrupted: half a drill shows nothing. @throws ConcordError */
export async function runDrill(
  batch: Batch,
  { sessions, clock, interrupt, forceStop, report, onStepsStart }: DrillEnvironment,
): Promise<DrillResult | null> {
  const { allowedOutage_ms } = batch.drill;
  const clients = await Promise.all(LOAD_CLIENTS.map((name) => sessions.context(name).cluster()));
  const load = new DrillLoad(clients, batch.drill, clock);
  await load.start();
  // What a new cluster still has to settle is no outage.
  await load.waitForService(allowedOutage_ms, interrupt);
  const from_ms = clock.now();
  onStepsStart?.();
  const missed: string[] = [];
  const missed_ms: number[] = [];
  const totals = await runBatch(batch, {
    context: (client) => sessions.context(client),
    vanish: (client) => sessions.vanish(client),
    report: (result) => {
      const at_ms = clock.now() - from_ms;
      report(result, at_ms);
      if (result.outcome === 'missed') {
        missed.push(describeFailedStep(result));
        missed_ms.push(at_ms);
      }
      return true;
    },
    clock,
    interrupt,
    forceStop,
  });
  await load.waitForService(allowedOutage_ms, interrupt);
  const to_ms = clock.now();
  const isDrained = await load.stop(forceStop);
  if (interrupt.aborted) return null;
  const steps = countSteps(batch);
  const { name: drill, file } = batch;
  const findings = checkHistory(load.calls, from_ms, to_ms, isDrained);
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
