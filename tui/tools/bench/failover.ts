/** `bench failover`: measures how long a client waits after the leader is killed or paused. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../protocol/client/index.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../protocol/errors.js';
import { pollUntil } from '../../platform/control-flow.js';
import type { Supervisor } from '../../supervisor/types.js';
import { type BenchTarget, waitUntilSettled } from './load/target.js';
import { FAILURE_BACKOFF_MS } from './measurement/pipeline.js';
import { countErrors, type FailoverResult, median, roundTo, sampleLoadAverage } from './measurement/results.js';
import { createInterruptedError } from './measurement/workload.js';

/** How long the client keeps retrying after a fault. Any successful failover takes less time. */
const FAILOVER_TIMEOUT_MS = 30_000;
/** Commands acknowledged before each fault, so that the client has already found the leader. */
const WARM_UP_COMMANDS = 50;
const POLL_INTERVAL_MS = 1;
const MESSAGE_BODY = encode(Buffer.alloc(256, 'x'));

const FAILOVER_FAULTS = [
  { fault: 'kill', undo: 'start' },
  { fault: 'pause', undo: 'resume' },
] as const;

/** Runs the trials of each fault, and reports one result per fault. Aborting the signal ends the trials early. */
export async function benchFailover(
  { cluster, supervisor, reachableAddresses }: Pick<BenchTarget, 'cluster' | 'supervisor' | 'reachableAddresses'>,
  trials: number,
  signal: AbortSignal,
  onResult: (figures: FailoverResult) => void,
): Promise<void> {
  if (supervisor === null)
    throw new ConcordError('NO_KEEPER', 'bench failover kills nodes, so it runs only on its own temporary cluster');
  await using client = await connect({ nodes: reachableAddresses, timeout_ms: FAILOVER_TIMEOUT_MS });
  for (const { fault, undo } of FAILOVER_FAULTS) {
    const gaps_ms: number[] = [];
    const failures = new Map<string, number>();
    const noise = sampleLoadAverage();
    while (gaps_ms.length < trials && !signal.aborted) {
      await waitUntilSettled(cluster, supervisor.nodes.length);
      gaps_ms.push(roundTo(await runTrial(fault, undo, cluster, client, supervisor, failures), 1));
    }
    if (gaps_ms.length > 0)
      onResult(summarizeFailover(fault, gaps_ms, failures, { ...noise(), interrupted: signal.aborted }));
    if (signal.aborted) throw createInterruptedError();
  }
}

/** `gaps_ms` must contain at least one trial. */
export function summarizeFailover(
  fault: FailoverResult['fault'],
  gaps_ms: readonly number[],
  failures: ReadonlyMap<string, number>,
  rest: Pick<FailoverResult, 'load_before' | 'load_after' | 'interrupted'>,
): FailoverResult {
  return {
    bench: 'failover',
    fault,
    trials: gaps_ms.length,
    interrupted: rest.interrupted,
    median_ms: roundTo(median(gaps_ms), 1),
    min_ms: Math.min(...gaps_ms),
    max_ms: Math.max(...gaps_ms),
    gaps_ms,
    ...countErrors(failures),
    load_before: rest.load_before,
    load_after: rest.load_after,
  };
}

/**
 * Returns the time in ms from requesting the fault to the first acknowledgement by another node. This includes the
 * request's path through the supervisor, so it slightly overstates the client's wait.
 * @throws ConcordError TIMEOUT if no command is acknowledged any more
 */
async function runTrial(
  fault: 'kill' | 'pause',
  undo: 'start' | 'resume',
  cluster: Cluster,
  client: Cluster,
  supervisor: Supervisor,
  failures: Map<string, number>,
): Promise<number> {
  const commands = new CommandLoop(client, failures);
  try {
    await waitForAck('a command sent before the fault', () => commands.acknowledgedCount >= WARM_UP_COMMANDS);
    const leader = cluster.leaderOf(cluster.groupOf());
    const start = performance.now();
    await supervisor.control(fault, leader);
    try {
      // The old leader may still respond between the request for the fault and the fault itself.
      await waitForAck(
        `a command sent after the failure of leader ${leader}`,
        () => commands.lastResponder.node !== leader,
      );
      return commands.lastResponder.since_ms - start;
    } finally {
      await supervisor.control(undo, leader);
    }
  } finally {
    await commands.stop();
  }
}

async function waitForAck(description: string, condition: () => boolean): Promise<void> {
  if (!(await pollUntil(condition, FAILOVER_TIMEOUT_MS, POLL_INTERVAL_MS)))
    throw new ConcordError('TIMEOUT', `${description} was not acknowledged within ${FAILOVER_TIMEOUT_MS / 1000} s`);
}

/** Sends one command at a time, back to back, until it is stopped. */
class CommandLoop {
  acknowledgedCount = 0;
  /** The node that acknowledged the last command, and the time of its first consecutive acknowledgement. */
  lastResponder = { node: '', since_ms: 0 };
  #isStopping = false;
  readonly #stopped: Promise<void>;

  constructor(client: Cluster, failures: Map<string, number>) {
    this.#stopped = this.#run(client, failures);
  }

  stop(): Promise<void> {
    this.#isStopping = true;
    return this.#stopped;
  }

  async #run(client: Cluster, failures: Map<string, number>): Promise<void> {
    while (!this.#isStopping) {
      try {
        const { node } = await client.command('queue.enqueue', [MESSAGE_BODY]);
        if (node !== this.lastResponder.node) this.lastResponder = { node, since_ms: performance.now() };
        this.acknowledgedCount++;
      } catch (error) {
        const code = error instanceof ConcordError ? error.code : 'INTERNAL';
        failures.set(code, (failures.get(code) ?? 0) + 1);
        await sleep(FAILURE_BACKOFF_MS);
      }
    }
  }
}
