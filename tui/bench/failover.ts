/** `bench failover`: how long a client waits when the leader is killed, and when it is stopped in its tracks. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../protocol/client/index.js';
import type { Cluster } from '../../protocol/client/types.js';
import { encode } from '../../protocol/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import type { Supervisor } from '../cluster/types.js';
import { pollUntil } from '../control-flow.js';
import { countErrors, type FailoverResult, median, roundTo, sampleLoadAverage } from './figures.js';
import { type BenchTarget, waitUntilSettled } from './target.js';
import { createInterruptedError } from './workload.js';

/** Longer than any failover takes that ends: the client goes on trying for so long, ms. */
const FAILOVER_TIMEOUT_MS = 30_000;
/** Commands acknowledged before each fault: the client knows its way. */
const WARM_UP_COMMANDS = 50;
const POLL_INTERVAL_MS = 1;
const FAILURE_BACKOFF_MS = 5;
const MESSAGE = encode(Buffer.alloc(256, 'x'));

/** What is done to the leader, and how it is undone. */
const FAULTS = [
  { fault: 'kill', undo: 'start' },
  { fault: 'pause', undo: 'resume' },
] as const;

/** So many trials of each fault; `tell` hears the figures of one after the other. An aborted signal ends them early. */
export async function benchFailover(
  { cluster, supervisor, reachableAddresses }: Pick<BenchTarget, 'cluster' | 'supervisor' | 'reachableAddresses'>,
  trials: number,
  signal: AbortSignal,
  onResult: (figures: FailoverResult) => void,
): Promise<void> {
  if (supervisor === null)
    throw new ConcordError('NO_KEEPER', 'bench failover kills nodes, so it runs only on its own temporary cluster');
  await using client = await connect({ nodes: reachableAddresses, timeout_ms: FAILOVER_TIMEOUT_MS });
  for (const { fault, undo } of FAULTS) {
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

/** The figures of some trials, at least one. */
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
 * One trial, ms: from the order to the first acknowledgement by another node. The way of the order through the keeper counts, so the
 * gap is a little longer than the client's own. @throws ConcordError TIMEOUT when nothing is acknowledged any more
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
    await waitForAck('a command sent before the fault', () => commands.acknowledged >= WARM_UP_COMMANDS);
    const leader = cluster.leaderOf(cluster.groupOf());
    const start = performance.now();
    await supervisor.control(fault, leader);
    try {
      // The leader itself may have answered between the order and its end.
      await waitForAck(
        `a command sent after the failure of leader ${leader}`,
        () => commands.responder.node !== leader,
      );
      return commands.responder.since_ms - start;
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

/** Commands one after the other, as fast as they are answered, until they are ended. */
class CommandLoop {
  acknowledged = 0;
  /** Who answers, and since when. */
  responder = { node: '', since_ms: 0 };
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
        const { node } = await client.command('queue.enqueue', [MESSAGE]);
        if (node !== this.responder.node) this.responder = { node, since_ms: performance.now() };
        this.acknowledged++;
      } catch (error) {
        const code = error instanceof ConcordError ? error.code : 'INTERNAL';
        failures.set(code, (failures.get(code) ?? 0) + 1);
        await sleep(FAILURE_BACKOFF_MS);
      }
    }
  }
}
