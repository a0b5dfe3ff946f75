/** Runs a batch: its clients in parallel, each one's steps in order. */
import { setMaxListeners } from 'node:events';
import { EXIT } from '../plain/exit-code.js';
import type { CommandContext } from '../session/call.js';
import type { BatchClock } from './attempt.js';
import { Barriers } from './barriers.js';
import { type Batch, countSteps } from './batch.js';
import { ClientRunner } from './client-run.js';
import { type BatchTotals, type StepResult, stepExitCode } from './ended.js';

/** What a batch is run with. */
export interface BatchEnvironment {
  /** The surroundings of a client's commands: its own session. */
  context(client: string): CommandContext;
  /** Cuts a client off without a word. */
  vanish(client: string): void;
  /** Told of each step as it ends. false ends everything but what stands in `finally`. */
  report(result: StepResult): boolean;
  readonly clock: BatchClock;
  /** Ends all steps but those of `finally`. */
  readonly interrupt: AbortSignal;
  /** Ends those, too. */
  readonly forceStop: AbortSignal;
}

/** Runs all of it. Never rejects. */
export async function runBatch(batch: Batch, env: BatchEnvironment): Promise<BatchTotals> {
  const { clock, interrupt } = env;
  const started = clock.now();
  const counts = { held: 0, missed: 0, stopped: 0, runs: 0, code: EXIT.ok as number };
  const stop = new AbortController();
  // Every client has commands under way that listen, a survey one for each node: more than are leaks elsewhere.
  for (const signal of [stop.signal, env.forceStop]) setMaxListeners(0, signal);
  const barriers = new Barriers(batch.clients);
  const stopAll = () => {
    stop.abort();
    barriers.breakAll('the batch was stopped');
  };
  interrupt.addEventListener('abort', stopAll, { once: true });
  const report = (result: StepResult) => {
    counts[result.outcome]++;
    if (result.step.kind === 'run') counts.runs += result.runs;
    counts.code = Math.max(counts.code, stepExitCode(result));
    if (!env.report(result)) stopAll();
  };
  // Interrupted before anything began: there is nothing to be mended at the end either.
  const clients = interrupt.aborted ? [] : batch.clients;
  await Promise.all(
    clients.map(async (client) => {
      const clientRunner = new ClientRunner(client, { ...env, report, barriers, goesOn: batch.continueOnFailure });
      await clientRunner.runSteps(stop.signal);
      barriers.markFinished(client.name);
      await clientRunner.runFinally(env.forceStop);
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
