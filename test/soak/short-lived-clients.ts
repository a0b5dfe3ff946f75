/**
 * Soak test `guests`: short-lived clients connect, run a few commands, clean up and disconnect. The nodes' memory use,
 * disk use and latency must not grow over time.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../protocol/client/index.js';
import { TestCluster } from '../support/processes/cluster.js';
import { formatCount, formatMib, formatPercentiles, MIB, percentile } from './measurements.js';
import { PeakUsage } from './peak-usage.js';
import { type ConfigOf, type CriterionResult, integer, mebibytes } from './scenario.js';

export const CLIENT_CHURN_OPTIONS = {
  minutes: integer(30, 'duration of the run; at least 2, to compare two periods', 2),
  commands_per_s: integer(1000, 'commands per second'),
  memory_budget: mebibytes(256, 'memory budget of each node'),
};
type ClientChurnConfig = ConfigOf<typeof CLIENT_CHURN_OPTIONS>;

/** Pass criterion: the memory that a node can use in addition to its budget under this load. */
const MEMORY_OVERHEAD_BYTES = 100 * MIB;
/**
 * Pass criterion: the maximum growth factor of memory, disk use and latency from the second third of the run to the
 * last. The first third is warm-up.
 */
const USAGE_GROWTH_FACTOR_MAX = 1.1;
/** The number of messages, and of locks, that each client uses. */
const ITEMS_PER_CLIENT = 10;
/** Two commands for each message and each lock, plus opening and closing the session. */
const COMMANDS_PER_CLIENT = 4 * ITEMS_PER_CLIENT + 2;
const CONCURRENT_CLIENTS_MAX = 100;
const CALL_TIMEOUT_MS = 60_000;

/** The measurements of one minute of the run. */
interface MinuteSample {
  readonly peakMemory_bytes: number;
  readonly peakDisk_bytes: number;
  /** Enqueue latencies, in ms. */
  readonly latencies: readonly number[];
  readonly clientCount: number;
}

/** Runs the soak test and reports its progress. */
export async function runClientChurn(
  config: ClientChurnConfig,
  report: (line: string) => void,
): Promise<CriterionResult[]> {
  const flags = ['--memory-budget', `${config.memory_budget}`, '--segment-bytes', `${16 * MIB}`];
  await using cluster = await TestCluster.make({ election_ms: null, name: 'guests', shards: 32, flags });
  using memory = PeakUsage.ofMemory(cluster);
  using disk = PeakUsage.ofDisk(cluster);
  await cluster.start();
  await cluster.leader('c');
  const minutes: MinuteSample[] = [];
  const startedAt = performance.now();
  const currentMinute = () => Math.floor((performance.now() - startedAt) / 60_000);
  let startedClients = 0;
  let failure: unknown;
  const activeClients = new Set<Promise<void>>();
  while (minutes.length < config.minutes && failure === undefined) {
    const minute = minutes.length;
    const startedBefore = startedClients;
    const latencies: number[] = [];
    memory.clear();
    disk.clear();
    while (currentMinute() === minute && failure === undefined) {
      const due = ((performance.now() - startedAt) / 1000) * (config.commands_per_s / COMMANDS_PER_CLIENT);
      // Start the next client only when it is due and the concurrency limit allows it, to keep the load steady.
      if (startedClients >= due || activeClients.size >= CONCURRENT_CLIENTS_MAX) {
        await sleep(5);
        continue;
      }
      const clientRun = runClient(cluster.addresses, ++startedClients, latencies).catch((error: unknown) => {
        failure = error;
      });
      activeClients.add(clientRun);
      void clientRun.then(() => activeClients.delete(clientRun));
    }
    minutes.push({
      peakMemory_bytes: memory.max,
      peakDisk_bytes: disk.max,
      latencies,
      clientCount: startedClients - startedBefore,
    });
    const rate = ((startedClients - startedBefore) * COMMANDS_PER_CLIENT) / 60;
    report(
      `minute ${minute + 1}: ${formatCount(rate)} commands/s; RssAnon ${memory}; disk ${disk}; enqueue ${formatPercentiles(latencies)}`,
    );
  }
  await Promise.all(activeClients);
  if (failure !== undefined) throw failure;
  return evaluateClientChurn(config, minutes);
}

/** Runs one short-lived client from connect to close. */
async function runClient(nodes: readonly string[], number: number, latencies: number[]): Promise<void> {
  const client = await connect({ nodes: [...nodes], clientId: `guest-${number}`, cluster: 'guests' });
  const options = { timeout_ms: CALL_TIMEOUT_MS };
  try {
    const queue = client.queue<number>(`jobs-${number}`);
    for (let i = 0; i < ITEMS_PER_CLIENT; i++) {
      const requestedAt = performance.now();
      await queue.enqueue(i, options);
      latencies.push(performance.now() - requestedAt);
      const lock = await client.lock(`lock-${number}-${i}`).acquire(options);
      const message = await queue.dequeue(options);
      if (message?.body !== i) throw new Error(`guest ${number} dequeued ${message?.body}, expected ${i}`);
      await lock.release();
    }
  } finally {
    await client.close();
  }
}

function evaluateClientChurn(
  { memory_budget, commands_per_s }: ClientChurnConfig,
  minutes: readonly MinuteSample[],
): CriterionResult[] {
  const third = Math.max(1, Math.floor(minutes.length / 3));
  const last = minutes.slice(-third);
  const second = minutes.slice(-2 * third, -third);
  const maxOf = (samples: readonly MinuteSample[], metric: (minute: MinuteSample) => number) =>
    Math.max(...samples.map(metric));
  const checkNoGrowth = (
    label: string,
    metric: (minute: MinuteSample) => number,
    format: (value: number) => string,
  ): CriterionResult => {
    const [before, after] = [maxOf(second, metric), maxOf(last, metric)];
    return {
      criterion: `${label} does not grow from the second third of the run to the last`,
      observed: `${format(before)}, then ${format(after)}`,
      passed: after <= before * USAGE_GROWTH_FACTOR_MAX,
    };
  };
  const memory = maxOf(minutes, (minute) => minute.peakMemory_bytes);
  const rate =
    (minutes.reduce((sum, { clientCount }) => sum + clientCount, 0) * COMMANDS_PER_CLIENT) / (minutes.length * 60);
  return [
    {
      criterion: `node memory stays under ${formatMib(memory_budget + MEMORY_OVERHEAD_BYTES)} at ${formatCount(commands_per_s)} commands/s`,
      observed: `peak ${formatMib(memory)} at ${formatCount(rate)} commands/s for ${minutes.length} min`,
      passed: memory > 0 && memory < memory_budget + MEMORY_OVERHEAD_BYTES,
    },
    checkNoGrowth('memory', (minute) => minute.peakMemory_bytes, formatMib),
    checkNoGrowth('disk use', (minute) => minute.peakDisk_bytes, formatMib),
    checkNoGrowth(
      'median enqueue latency',
      (minute) => percentile(minute.latencies, 50),
      (ms) => `${ms.toFixed(1)} ms`,
    ),
  ];
}
