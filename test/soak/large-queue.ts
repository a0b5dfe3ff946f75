/**
 * Soak test `million`: measures memory, restart work, throughput and event loop stalls with a very long queue, compared
 * with an empty queue.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Cluster, connect } from '../../protocol/client/index.js';
import { TestCluster } from '../support/processes/cluster.js';
import {
  CheckpointTracker,
  type DelayPercentiles,
  formatDelays,
  loopProbeFlags,
  readLoopDelays,
} from './loop-delay.js';
import { formatCount, formatMib, formatSeconds, MIB, percentile } from './measurements.js';
import { MessageBodies } from './message-bodies.js';
import { MessageStream } from './message-stream.js';
import { PeakUsage } from './peak-usage.js';
import { evaluateRestartWork } from './restart-work.js';
import { type ConfigOf, type CriterionResult, integer, mebibytes } from './scenario.js';
import { PAIRS_IN_FLIGHT_MAX, SteadyLoad } from './steady-load.js';

export const LARGE_QUEUE_OPTIONS = {
  messages: integer(1_000_000, 'number of queued messages'),
  bytes: integer(256, 'size of a message'),
  memory_budget: mebibytes(256, 'memory budget of each node'),
  commands: integer(50_000, 'number of commands per throughput measurement'),
  rounds: integer(7, 'number of throughput measurements'),
  seconds: integer(90, 'duration of the event loop measurement'),
  commands_per_s: integer(8000, 'commands per second during the event loop measurement'),
};
type LargeQueueConfig = ConfigOf<typeof LARGE_QUEUE_OPTIONS>;

const COMMANDS_IN_FLIGHT = 512;
/** Pass criterion: the memory that a node can use in addition to its memory budget, in bytes. */
const MEMORY_OVERHEAD_BYTES = 150e6;
const THROUGHPUT_RATIO_MIN = 0.7;
const LOOP_DELAY_MS_MAX = 50;
const LOOP_DELAY_FACTOR_MAX = 2;
/** The minimum number of delay samples for a valid result. With fewer than 1,000 samples, p99.9 is the maximum. */
const LOOP_DELAY_SAMPLES_MIN = 100;

/** Commands per second in each round. */
interface ThroughputByRound {
  readonly produce: number[];
  readonly dequeue: number[];
}

/** Runs the soak test and reports its progress. */
export async function runLargeQueueSoak(
  config: LargeQueueConfig,
  report: (line: string) => void,
): Promise<CriterionResult[]> {
  const { messages, bytes, memory_budget } = config;
  const flags = ['--segment-bytes', `${16 * MIB}`, '--memory-budget', `${memory_budget}`];
  const options = { election_ms: null, flags } as const;
  const delayFileOf = (id: string, directory: string) => join(directory, `${id}.loop`);
  await using bare = await TestCluster.make({ ...options, name: 'bare' });
  await using full = await TestCluster.make({
    ...options,
    name: 'full',
    runtimeFlags: (id, directory) => loopProbeFlags(delayFileOf(id, directory)),
  });
  using memory = PeakUsage.ofMemory(full);
  await Promise.all([bare.start(), full.start()]);
  const bodies = new MessageBodies(bytes, bytes);
  const stream = new MessageStream(await full.client({ clientId: 'stream' }), bodies);
  const baselineStream = new MessageStream(await bare.client({ clientId: 'stream' }), bodies);
  const progress = (label: string) => (done: number) =>
    report(`${formatCount(done)} messages ${label}; peak RssAnon ${memory}`);

  await full.leader('s0');
  const fill_ms = await stream.putMany(messages, COMMANDS_IN_FLIGHT, progress('enqueued'));
  report(`filled in ${formatSeconds(fill_ms)}`);
  const produce = { bare: [], full: [] } as Record<'bare' | 'full', number[]>;
  const dequeue = { bare: [], full: [] } as Record<'bare' | 'full', number[]>;
  const rate = (ms: number) => (config.commands / ms) * 1000;
  // Round 0 warms up the JIT compiler and is not counted. The full queue is at its limit, so dequeue from it first.
  for (let round = 0; round <= config.rounds; round++) {
    const isCounted = round > 0;
    const measurements = [
      async () =>
        recordRateIfCounted(
          produce.bare,
          isCounted,
          rate(await baselineStream.putMany(config.commands, COMMANDS_IN_FLIGHT)),
        ),
      async () =>
        recordRateIfCounted(dequeue.full, isCounted, rate(await stream.takeMany(config.commands, COMMANDS_IN_FLIGHT))),
      async () =>
        recordRateIfCounted(produce.full, isCounted, rate(await stream.putMany(config.commands, COMMANDS_IN_FLIGHT))),
      async () =>
        recordRateIfCounted(
          dequeue.bare,
          isCounted,
          rate(await baselineStream.takeMany(config.commands, COMMANDS_IN_FLIGHT)),
        ),
    ] as const;
    const order = round % 2 === 0 ? [0, 1, 2, 3] : [1, 0, 3, 2];
    for (const index of order) await measurements[index as 0 | 1 | 2 | 3]();
    if (isCounted) report(`round ${round}: ${formatRates('produce', produce)}, ${formatRates('dequeue', dequeue)}`);
  }
  await bare.kill();

  const leader = await full.leader('s0');
  const checkpointTracker = new CheckpointTracker(await full.client({ clientId: 'onlooker' }), leader);
  // Make space in the full queue for the enqueues that will be in flight.
  await stream.takeMany(PAIRS_IN_FLIGHT_MAX, COMMANDS_IN_FLIGHT);
  const load = new SteadyLoad(stream, config.commands_per_s);
  const latencies = load.startPhase();
  await sleep(config.seconds * 1000);
  await checkpointTracker.stop();
  await load.stop();
  await stream.putMany(PAIRS_IN_FLIGHT_MAX, COMMANDS_IN_FLIGHT);
  const [during, otherwise] = readLoopDelays(delayFileOf(leader, full.directory), checkpointTracker);
  report(
    `${formatCount(config.commands_per_s)} commands/s: ${latencies}; ${checkpointTracker.spans.length} checkpoints on ${leader}`,
  );
  report(`event loop delay during checkpoints ${formatDelays(during)}, otherwise ${formatDelays(otherwise)}`);

  const peak = memory.max;
  report(`peak RssAnon ${memory}`);
  memory.clear();
  await full.kill();
  const restartedAt = performance.now();
  await full.start();
  const listening_ms = performance.now() - restartedAt;
  const client = await connectNewClient(full);
  stream.setClient(client);
  await stream.take();
  const serving_ms = performance.now() - restartedAt;
  await stream.put();
  report(
    `after killing all nodes: listening after ${formatSeconds(listening_ms)}, serving after ${formatSeconds(serving_ms)}; peak RssAnon ${memory}`,
  );
  const restartWork = await Promise.all([...full.nodes.values()].map((node) => evaluateRestartWork(client, node)));
  await stream.takeMany(stream.length, COMMANDS_IN_FLIGHT, progress('dequeued'));
  await client.close();
  return [
    evaluatePeakMemory(`${formatCount(messages)} queued messages of ${bytes} B`, peak, memory_budget, memory.max),
    ...restartWork.flat(),
    evaluateThroughput('produce', produce),
    evaluateThroughput('dequeue', dequeue),
    ...evaluateLoopDelay(config.commands_per_s, checkpointTracker.spans.length, during, otherwise),
  ];
}

/** Connects a new client, which has no cached knowledge of the cluster. */
function connectNewClient(cluster: TestCluster): Promise<Cluster> {
  return connect({ nodes: cluster.addresses, timeout_ms: 30_000, clientId: 'again' });
}

function recordRateIfCounted(rates: number[], isCounted: boolean, rate: number): void {
  if (isCounted) rates.push(rate);
}

function formatRates(
  label: keyof ThroughputByRound,
  { bare, full }: Record<'bare' | 'full', readonly number[]>,
): string {
  return `${label} ${formatCount(full.at(-1) ?? 0)}/s (empty ${formatCount(bare.at(-1) ?? 0)}/s)`;
}

/** Checks peak memory against the budget. `peakAfterRestart` is 0 if there was no restart. */
export function evaluatePeakMemory(
  label: string,
  peak: number,
  memory_budget: number,
  peakAfterRestart = 0,
): CriterionResult {
  const after = peakAfterRestart === 0 ? '' : `, ${(peakAfterRestart / 1e6).toFixed(0)} MB after the restart`;
  return {
    criterion: `${label}: RssAnon under memory_budget (${formatMib(memory_budget)}) + 150 MB`,
    observed: `peak ${(peak / 1e6).toFixed(0)} MB${after}`,
    passed: Math.max(peak, peakAfterRestart) < memory_budget + MEMORY_OVERHEAD_BYTES,
  };
}

export function evaluateThroughput(
  label: string,
  { bare, full }: Record<'bare' | 'full', readonly number[]>,
): CriterionResult {
  const [fullRate, emptyRate] = [percentile(full, 50), percentile(bare, 50)];
  return {
    criterion: `${label} rate within 30 % of the empty queue's`,
    observed: `${formatCount(fullRate)}/s, empty ${formatCount(emptyRate)}/s: ${((fullRate / emptyRate) * 100).toFixed(0)} % (medians of ${full.length})`,
    passed: fullRate / emptyRate >= THROUGHPUT_RATIO_MIN,
  };
}

function evaluateLoopDelay(
  rate: number,
  checkpoints: number,
  during: DelayPercentiles,
  otherwise: DelayPercentiles,
): CriterionResult[] {
  const hasEnoughSamples = Math.min(during.count, otherwise.count) >= LOOP_DELAY_SAMPLES_MIN;
  const observed = `${during.p999.toFixed(1)} ms, otherwise ${otherwise.p999.toFixed(1)} ms (${checkpoints} checkpoints${hasEnoughSamples ? '' : ': TOO FEW SAMPLES'})`;
  return [
    {
      criterion: `p99.9 event loop delay during a checkpoint is at most 50 ms (${formatCount(rate)} commands/s)`,
      observed,
      passed: hasEnoughSamples && during.p999 <= LOOP_DELAY_MS_MAX,
    },
    {
      criterion: 'p99.9 event loop delay during a checkpoint is at most 2x the delay at other times',
      observed: `${(during.p999 / otherwise.p999).toFixed(1)}x`,
      passed: hasEnoughSamples && during.p999 <= LOOP_DELAY_FACTOR_MAX * otherwise.p999,
    },
  ];
}
