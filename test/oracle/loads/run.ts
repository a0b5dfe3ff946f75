/** Runs the loads of a seed side by side on one server, and compares a run on Concord with one on Redis. */
import * as bullmq from 'bullmq';
import { RandomChoices } from '../../differential/random-choices.js';
import { ScenarioApp } from '../../support/client/bullmq/scenario.js';
import type { Server } from '../../support/client/bullmq/servers.js';
import { listDifferences } from '../run.js';
import { runBulkCall } from './bulk-call.js';
import { runBurst } from './burst.js';
import { runHandlers } from './handlers.js';

const LOADS = Object.entries({ handlers: runHandlers, burst: runBurst, bulk: runBulkCall });
const SHOWN_DIFFERENCES_MAX = 5;

/** Each load has its own queue. All share the clients, and so the backend's limits. */
async function runLoads(server: Server, seed: number): Promise<Record<string, unknown>[]> {
  const opened: ScenarioApp[] = [];
  const prepare = LOADS.map(async ([, load], i) => {
    const first = new ScenarioApp(server.backendFor(bullmq, 0));
    const apps = [first, new ScenarioApp(server.backendFor(bullmq, 1), first.name)] as const;
    opened.push(...apps);
    // This call waits for the metadata that a new `Queue` writes.
    await Promise.all(apps.map(({ queue }) => queue.getVersion()));
    const run = await load({ random: new RandomChoices(seed * LOADS.length + i), apps });
    return async () => {
      const results = await run();
      await first.queue.obliterate({ force: true });
      return { ...results, errors: apps.flatMap(({ errors }) => errors) };
    };
  });
  try {
    return await Promise.all((await Promise.all(prepare)).map((run) => run()));
  } finally {
    await Promise.all(opened.map((app) => app.close()));
  }
}

/** Describes the first results of each load in which Concord differs from Redis, or returns undefined. */
export async function compareLoads(concord: Server, redis: Server, seed: number): Promise<string | undefined> {
  const [actual, expected] = await Promise.all([runLoads(concord, seed), runLoads(redis, seed)]);
  const lines = LOADS.flatMap(([name], i) => {
    const differences = listDifferences(expected[i], actual[i], name);
    const hiddenCount = differences.splice(SHOWN_DIFFERENCES_MAX).length;
    return hiddenCount > 0 ? [...differences, `${name}: ${hiddenCount} more differences`] : differences;
  });
  return lines.length > 0 ? [`seed ${seed} under load`, ...lines].join('\n  ') : undefined;
}
