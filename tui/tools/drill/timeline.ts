/** Runs the steps of a drill, verifies their faults, and undoes the faults however the steps end. */
import type { BatchClock } from '../batch/attempt.js';
import type { Batch } from '../batch/batch.js';
import { describeFailedStep } from '../batch/report-text.js';
import { runBatch } from '../batch/run-batch.js';
import type { StepReply, StepResult } from '../batch/step-result.js';
import type { BatchSessions } from '../batch/target.js';
import { createLiteralTemplate } from '../batch/template.js';
import type { DrillCluster } from './drill-cluster.js';
import { FaultRunner } from './fault-runner.js';
import type { DrillResult } from './report.js';

export interface DrillEnvironment {
  readonly sessions: Pick<BatchSessions, 'context' | 'vanish'> & Partial<Pick<BatchSessions, 'apps' | 'clients'>>;
  readonly clock: BatchClock;
  readonly interrupt: AbortSignal;
  readonly forceStop: AbortSignal;
  /** Called when a step or an action of the cleanup ends, with the time since the start of the drill's steps. */
  report(result: StepResult, at_ms: number): void;
  onStepsStart?(): void;
  onStepStart?(line: string): void;
  onStepsEnd?(): void;
}

export type TimelineResult = Pick<
  DrillResult,
  'ms' | 'missed' | 'missed_ms' | 'not_run' | 'faults' | 'undone' | 'not_undone'
>;

/** `awaitService` waits, for a limited time, until the cluster serves the background load. */
export async function runTimeline(
  batch: Batch,
  cluster: DrillCluster,
  awaitService: () => Promise<void>,
  { sessions, clock, interrupt, forceStop, report, onStepsStart, onStepStart, onStepsEnd }: DrillEnvironment,
): Promise<TimelineResult> {
  const from_ms = clock.now();
  const runner = new FaultRunner(cluster, clock, forceStop);
  const cleanUp = (isUnfinished: boolean) =>
    runner.cleanUp(isUnfinished, (reply, ms) => report(createCleanupStep(reply, ms), clock.now() - from_ms));
  const missed: string[] = [];
  const missed_ms: number[] = [];
  onStepsStart?.();
  const totals = await runBatch(batch, {
    context: (client) => sessions.context(client),
    vanish: (client) => sessions.vanish(client),
    clients: sessions.clients,
    execute: runner.execute,
    apps: sessions.apps,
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
  }).catch(async (error: unknown) => {
    await cleanUp(true);
    throw error;
  });
  onStepsEnd?.();
  // The cluster must serve requests under the faults that remain, so the cleanup cannot hide an outage.
  await awaitService();
  await runner.awaitEffects(interrupt);
  const cleanup = await cleanUp(totals.held < totals.steps);
  if (cleanup.undone.length > 0) await awaitService();
  return {
    ms: Math.round(totals.ms),
    missed,
    missed_ms,
    not_run: totals.stopped + totals.skipped,
    faults: runner.faults,
    ...cleanup,
  };
}

/** Presents an action of the cleanup as a step. It has no place in the file. */
function createCleanupStep(reply: StepReply, ms: number): StepResult {
  const options = { expect: null, capture: [], within_ms: null, asClient: null, repeat: null };
  const command = createLiteralTemplate(reply.command);
  return {
    client: '',
    step: { kind: 'run', number: 0, location: { line: 1, column: 1 }, command, ...options },
    outcome: 'held',
    reply,
    expected: null,
    reason: null,
    difference: null,
    runs: 1,
    lastRunAttempts: 1,
    ms,
  };
}
