/** Runs one drill: executes its steps as a batch under a background load, and checks the load's history. */
import { ConcordError } from '../../../protocol/errors.js';
import { type Batch, countSteps } from '../batch/batch.js';
import { checkHistory } from './checker.js';
import { describeLeftover } from './cleanup.js';
import { openDrillCluster } from './drill-cluster.js';
import { DrillLoad, requireNoUserData } from './load.js';
import { requireInjectable } from './preflight.js';
import type { DrillResult } from './report.js';
import { type DrillEnvironment, runTimeline } from './timeline.js';

/** No client or app of a file can have a colon in its name, so no step affects these clients. */
const LOAD_CLIENTS = ['drill:load-1', 'drill:load-2'];
const RUNNER_CLIENT = 'drill:runner';

/**
 * Resolves to null if the drill is interrupted, because a partial drill proves nothing.
 * @throws ConcordError BAD_CONFIG if the cluster cannot have the drill's faults; USAGE if the drill would delete
 * data; CANCELLED if an interrupted drill has left a fault
 */
export async function runDrill(batch: Batch, env: DrillEnvironment): Promise<DrillResult | null> {
  const { sessions, clock, interrupt, forceStop } = env;
  const { allowedOutage_ms } = batch.drill;
  const cluster = await openDrillCluster(sessions.context(RUNNER_CLIENT), interrupt);
  if (interrupt.aborted) return null;
  requireInjectable(batch, await cluster.observe(), cluster.context.options.readonly);
  await requireNoUserData(await cluster.context.cluster());
  await sessions.apps?.start(interrupt);
  if (interrupt.aborted) return null;
  const clients = await Promise.all(LOAD_CLIENTS.map((name) => sessions.context(name).cluster()));
  const load = new DrillLoad(clients, batch.drill, clock);
  const awaitService = () => load.waitForService(allowedOutage_ms, interrupt);
  await load.start();
  // A cancelled drill measures nothing, and its nodes recover sooner without the load.
  interrupt.addEventListener('abort', load.halt);
  // Wait for service first, so that the startup of a new cluster does not count as an outage.
  await awaitService();
  const from_ms = clock.now();
  const timeline = await runTimeline(batch, cluster, awaitService, env)
    .catch(async (error: unknown) => {
      await load.stop(forceStop);
      throw error;
    })
    .finally(() => interrupt.removeEventListener('abort', load.halt));
  const to_ms = clock.now();
  const isDrained = await load.stop(forceStop);
  const apps = await sessions.apps?.finish(timeline.missed.length === 0, from_ms, interrupt);
  if (interrupt.aborted && timeline.not_undone.length > 0) {
    const { not_undone } = timeline;
    const message = `the drill was cancelled, and its cleanup is incomplete: ${not_undone.map(describeLeftover).join('; ')}`;
    throw new ConcordError('CANCELLED', message, { definite: false, details: { not_undone } });
  }
  if (interrupt.aborted) return null;
  const { name: drill, file } = batch;
  const findings = checkHistory(load.calls, from_ms, to_ms, isDrained);
  const { ms, ...outcomes } = timeline;
  return {
    drill,
    file,
    ms,
    allowed_ms: allowedOutage_ms,
    ...findings,
    steps: countSteps(batch),
    ...outcomes,
    apps: apps ?? [],
  };
}
