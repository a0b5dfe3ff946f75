/** Makes a simulated cluster skip time, with the requests of the command `advance`. */
import { ConcordError } from '../../../protocol/errors.js';
import { runAdvanceSteps } from '../../../tui/commands/definitions/cluster/advance-steps.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import type { SimulatedCluster } from './cluster.js';

const TIMEOUT_MS = 30_000;
const RESPONSE_TIMEOUT_MS = 1000;
const RETRY_INTERVAL_MS = 20;

/** Resolves when the due work has run. @throws ConcordError */
export async function advanceSimulatedTime(cluster: SimulatedCluster, ms: number): Promise<void> {
  const id = cluster.streams.get('advance').uint32();
  const name = `advance ${id}`;
  const deadline = cluster.time.now() + TIMEOUT_MS;
  await using client = await cluster.client(name, { timeout_ms: TIMEOUT_MS });
  const ask = async <T>(node: string, argument: object): Promise<T[]> => {
    try {
      return [(await client.admin('advance', argument, { node, timeout_ms: RESPONSE_TIMEOUT_MS })).value as T];
    } catch (error) {
      if (error instanceof ConcordError && !['INVALID', 'INTERNAL', 'NOT_TEMPORARY'].includes(error.code)) return [];
      throw new InvariantViolation(`${name} received ${error} from ${node}`);
    }
  };
  await runAdvanceSteps(id, ms, {
    groups: () => cluster.groups,
    send: async <T>(argument: object) => (await Promise.all(cluster.ids.map((node) => ask<T>(node, argument)))).flat(),
    hasTimedOut: () => cluster.time.now() >= deadline,
    waitBeforeRetry: () => new Promise<void>((resolve) => cluster.processOf(name).after(RETRY_INTERVAL_MS, resolve)),
  });
  cluster.count('time skip completed');
}
