/** Runs a batch: the clients run concurrently, and each runs its steps in order. */
import { setMaxListeners } from 'node:events';
import { executeWithClientFaults } from '../../commands/runtime/client-faults.js';
import { executeCommand } from '../../commands/runtime/execute.js';
import type { ClientSessions } from '../../connection/client-sessions.js';
import type { CommandContext } from '../../connection/command-call.js';
import { EXIT } from '../../line-mode/exit-code.js';
import type { BatchApps } from './apps.js';
import type { BatchClock, StepExecutor } from './attempt.js';
import { Barriers } from './barriers.js';
import { type Batch, countSteps } from './batch.js';
import { ClientRunner } from './client-runner.js';
import { type BatchTotals, type StepResult, stepExitCode } from './step-result.js';
import { type StepPause, Stepper } from './stepper.js';

export interface BatchEnvironment {
  /** Returns the context for a client's commands. Each client has its own session. */
  context(client: string): CommandContext;
  /** Disconnects a client abruptly, without closing its session. */
  vanish(client: string): void;
  /** If present, `kill`, `partition` and `heal` can name these clients. */
  readonly clients?: ClientSessions | undefined;
  /** Called with a step's command when the step starts. A repeated step is announced once. */
  onStepStart?(line: string): void;
  /** If present, the clients pause before their steps, as `Stepper` decides. */
  readonly pause?: StepPause | undefined;
  /** Called when a step ends. Returning false stops all steps except the `finally` steps. */
  report(result: StepResult): boolean;
  /** Default: `executeCommand`. */
  readonly execute?: StepExecutor;
  /** Steps can name these apps. If one of them fails, all steps except the `finally` steps stop. */
  readonly apps?: BatchApps | undefined;
  readonly clock: BatchClock;
  /** Aborting this signal stops all steps except the `finally` steps. */
  readonly interrupt: AbortSignal;
  /** Aborting this signal stops the `finally` steps. */
  readonly forceStop: AbortSignal;
}

/** Runs the batch between the start and the end of its apps. @throws ConcordError if the apps cannot start */
export async function runBatchWithApps(batch: Batch, apps: BatchApps, env: BatchEnvironment): Promise<BatchTotals> {
  if (batch.apps.length === 0) return runBatch(batch, env);
  await apps.start(env.interrupt);
  const from_ms = env.clock.now();
  const totals = await runBatch(batch, { ...env, apps });
  const reports = await apps.finish(totals.held === totals.steps, from_ms, env.interrupt);
  const code = env.interrupt.aborted ? EXIT.interrupted : apps.failed.aborted ? EXIT.failed : EXIT.ok;
  return { ...totals, code: Math.max(code, totals.code), apps: reports };
}

/** Runs the steps of the batch and resolves to its totals. Never rejects. */
export async function runBatch(batch: Batch, env: BatchEnvironment): Promise<BatchTotals> {
  const { clock, interrupt, apps, execute: executeOnCluster = executeCommand } = env;
  const executeWithClients: StepExecutor = (command, context, signal) =>
    env.clients === undefined
      ? executeOnCluster(command, context, signal)
      : executeWithClientFaults(command, context, env.clients, (...step) => executeOnCluster(...step, signal));
  const execute = apps?.extend(executeWithClients) ?? executeWithClients;
  const { continueOnFailure } = batch;
  const started = clock.now();
  const counts = { held: 0, missed: 0, stopped: 0, runs: 0, code: EXIT.ok as number };
  const stop = new AbortController();
  // Each in-flight command adds a listener (one per node for cluster status), which would trigger the leak warning.
  for (const signal of [stop.signal, env.forceStop]) setMaxListeners(0, signal);
  const barriers = new Barriers(batch.clients);
  const stepper = env.pause && new Stepper(batch, env.pause);
  const stopAll = () => {
    stop.abort();
    barriers.breakAll('the batch was stopped');
  };
  interrupt.addEventListener('abort', stopAll, { once: true });
  apps?.failed.addEventListener('abort', stopAll, { once: true });
  if (apps?.failed.aborted) stopAll();
  const report = (result: StepResult) => {
    counts[result.outcome]++;
    if (result.step.kind === 'run') counts.runs += result.runs;
    counts.code = Math.max(counts.code, stepExitCode(result));
    if (!env.report(result)) stopAll();
  };
  // If the batch was interrupted before it started, skip the `finally` steps too: there is nothing to clean up.
  const clients = interrupt.aborted ? [] : batch.clients;
  await Promise.all(
    clients.map(async (client) => {
      const runner = new ClientRunner(client, { ...env, execute, report, barriers, stepper, continueOnFailure });
      await runner.runSteps(stop.signal);
      barriers.markFinished(client.name);
      await runner.runFinally(env.forceStop);
    }),
  );
  interrupt.removeEventListener('abort', stopAll);
  const { held, missed, stopped, runs, code } = counts;
  const steps = countSteps(batch);
  return {
    clients: batch.clients.length,
    steps,
    held,
    missed,
    stopped,
    skipped: steps - held - missed - stopped,
    runs,
    ms: clock.now() - started,
    code: interrupt.aborted ? EXIT.interrupted : code,
  };
}
