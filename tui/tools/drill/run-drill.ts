/** Runs one drill: executes its steps as a batch under a background load, and checks the load's history. */
import type { BatchClock } from '../batch/attempt.js';
import { type Batch, countSteps } from '../batch/batch.js';
import { runBatch } from '../batch/run-batch.js';
import type { StepResult } from '../batch/step-result.js';
import type { BatchSessions } from '../batch/target.js';
import { checkHistory } from './checker.js';
import { DrillLoad } from './load.js';
import { type DrillResult, describeFailedStep } from './report.js';

const LOAD_CLIENTS = ['load-1', 'load-2'];

export interface DrillEnvironment {
  readonly sessions: BatchSessions;
  readonly clock: BatchClock;
  readonly interrupt: AbortSignal;
  readonly forceStop: AbortSignal;
  /** Called when a step ends, with the time since the start of the drill's steps. */
  report(result: StepResult, at_ms: number): void;
  onStepsStart?(): void;
  onStepStart?(line: string): void;
  onStepsEnd?(): void;
}

/** Resolves to null if the drill is interrupted, because a partial drill proves nothing. @throws ConcordError */
export async function runDrill(
  batch: Batch,
  { sessions, clock, interrupt, forceStop, report, onStepsStart, onStepStart, onStepsEnd }: DrillEnvironment,
): Promise<DrillResult | null> {
  const { allowedOutage_ms } = batch.drill;
  const clients = await Promise.all(LOAD_CLIENTS.map((name) => sessions.context(name).cluster()));
  const load = new DrillLoad(clients, batch.drill, clock);
  await load.start();
  // Wait for service first, so that the startup of a new cluster does not count as an outage.
  await load.waitForService(allowedOutage_ms, interrupt);
  const from_ms = clock.now();
  onStepsStart?.();
  const missed: string[] = [];
  const missed_ms: number[] = [];
  const totals = await runBatch(batch, {
    context: (client) => sessions.context(client),
    vanish: (client) => sessions.vanish(client),
    onStepStart: (line) => onStepStart?.(line),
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
  onStepsEnd?.();
  await load.waitForService(allowedOutage_ms, interrupt);
  const to_ms = clock.now();
  const isDrained = await load.stop(forceStop);
  if (interrupt.aborted) return null;
  const steps = countSteps(batch);
  const { name: drill, file } = batch;
  const findings = checkHistory(load.calls, from_ms, to_ms, isDrained);
  const ms = Math.round(totals.ms);
  return { drill, file, ms, allowed_ms: allowedOutage_ms, ...findings, steps, missed, missed_ms };
}
