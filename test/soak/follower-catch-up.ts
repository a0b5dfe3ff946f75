/** Soak test `follower`: under steady load, a follower rejoins after missing more entries than any log retains. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { InstalledSnapshot, NodeState } from '../../protocol/client/index.js';
import { heapFlags } from '../../tui/supervisor/node-process.js';
import { TestCluster } from '../support/processes/cluster.js';
import { until } from '../support/until.js';
import { formatCount, formatMib, formatSeconds, MIB } from './measurements.js';
import { MessageBodies } from './message-bodies.js';
import { MessageStream } from './message-stream.js';
import { PeakUsage } from './peak-usage.js';
import { type ConfigOf, type CriterionResult, flag, integer, mebibytes } from './scenario.js';
import { type PhaseLatencies, SteadyLoad } from './steady-load.js';

export const CATCH_UP_OPTIONS = {
  live: mebibytes(256, 'size of the messages that stay in the queue'),
  log: mebibytes(1024, 'size of the messages that pass through the queue while the follower is down'),
  memory_budget: mebibytes(32, 'memory budget of each node'),
  log_budget: mebibytes(512, 'log budget of each node'),
  segment_bytes: integer(16 * MIB, 'log segment size of each node'),
  bytes_min: integer(256, 'minimum size of a message'),
  bytes_max: integer(4096, 'maximum size of a message'),
  commands_per_s: integer(2000, 'commands per second of the steady load'),
  seconds: integer(30, 'duration of the latency measurements before and after the outage'),
  kill: flag('stop the follower with SIGKILL instead of SIGTERM'),
};
type CatchUpConfig = ConfigOf<typeof CATCH_UP_OPTIONS>;

/** Commands in flight while the queue is filled or drained, and while the follower is down. */
const COMMANDS_IN_FLIGHT = 256;
const POLL_INTERVAL_MS = 20;
/** How long the load runs before its latency is measured. */
const WARM_UP_MS = 1000;
const CATCH_UP_TIMEOUT_MS = 600_000;
/** The follower has caught up once it applies an index within this time after the leader committed it. */
const LAST_ROUND_MS_MAX = 1000;
const FOLLOWER_MEMORY_BYTES_MAX = 150e6;
const P99_GROWTH_FACTOR_MAX = 2;

export interface CatchUpResult {
  readonly installedSnapshot: InstalledSnapshot | null;
  /** Time from the follower's restart until it had caught up. */
  readonly caughtUp_ms: number;
  /** The follower's peak anonymous resident memory (RssAnon) while it caught up, in bytes. */
  readonly peakMemory: number;
  /** Latencies of the steady load before the outage, while the follower caught up, and afterwards. */
  readonly before: PhaseLatencies;
  readonly during: PhaseLatencies;
  readonly after: PhaseLatencies;
  /** The number of messages that were dequeued intact at the end, with the former follower as leader. */
  readonly intactMessages: number;
}

/** Runs the soak test and reports its progress. @throws Error if a message is lost or corrupt */
export async function runCatchUp(config: CatchUpConfig, report: (line: string) => void): Promise<CatchUpResult> {
  const { memory_budget, log_budget, segment_bytes, bytes_min, bytes_max } = config;
  const count = Math.ceil(config.live / ((bytes_min + bytes_max) / 2));
  const pairs = Math.ceil((config.log / config.live) * count);
  const budgets = ['--memory-budget', `${memory_budget}`, '--log-budget', `${log_budget}`];
  const flags = [...budgets, '--segment-bytes', `${segment_bytes}`];
  const runtimeFlags = () => heapFlags(memory_budget);
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak', flags, runtimeFlags });
  using memory = PeakUsage.ofMemory(cluster);
  await cluster.start();
  const leader = await cluster.leader('s0');
  const follower = [...cluster.nodes.keys()].find((id) => id !== leader) ?? '';
  const stream = new MessageStream(
    await cluster.client({ clientId: 'stream' }),
    new MessageBodies(bytes_min, bytes_max),
  );
  const measurePhase = async (name: string, load: SteadyLoad, finished: Promise<unknown>): Promise<PhaseLatencies> => {
    const latencies = load.startPhase();
    await finished;
    load.startPhase();
    report(`${name}: ${latencies}`);
    return latencies;
  };
  const waitForMeasurement = () => sleep(config.seconds * 1000);
  const warmUp = () => sleep(Math.min(WARM_UP_MS, config.seconds * 1000));
  const progress = (label: string, total: number) => (done: number) =>
    report(`${label}: ${((done / total) * 100).toFixed(0)} %; peak RssAnon ${memory}`);

  report(`budgets: memory ${formatMib(memory_budget)}, log ${formatMib(log_budget)}; leader ${leader}`);
  await stream.putMany(count, COMMANDS_IN_FLIGHT, progress(`enqueuing ${formatMib(config.live)}`, count));
  const initialLoad = new SteadyLoad(stream, config.commands_per_s);
  await warmUp();
  const before = await measurePhase('before', initialLoad, waitForMeasurement());
  await initialLoad.stop();

  if (config.kill) await cluster.kill(follower);
  else await cluster.stop(follower);
  report(`${follower} is down`);
  await stream.putAndTakeMany(
    pairs,
    COMMANDS_IN_FLIGHT,
    progress(`passing ${formatMib(config.log)} through the queue`, pairs),
  );
  const load = new SteadyLoad(stream, config.commands_per_s);
  await warmUp();
  await measurePhase('with the follower down', load, waitForMeasurement());
  memory.clear();
  const restartedAt = performance.now();
  let ready_ms = 0;
  const restartFollower = async () => {
    await cluster.start(follower);
    ready_ms = performance.now() - restartedAt;
    await waitForCatchUp(cluster, follower);
  };
  const during = await measurePhase('during catch-up', load, restartFollower());
  const ms = performance.now() - restartedAt;
  report(
    `${follower} is listening after ${formatSeconds(ready_ms)} and caught up after ${formatSeconds(ms)}; peak RssAnon ${memory}`,
  );
  const peakMemory = memory.peakOf(follower);
  const after = await measurePhase('after', load, waitForMeasurement());
  await load.stop();
  const { installed: installedSnapshot } = await cluster.replica('s0', follower);

  await makeLeader(cluster, follower);
  const intactMessages = stream.length;
  await stream.takeMany(intactMessages, COMMANDS_IN_FLIGHT, progress('draining the queue', intactMessages));
  const remaining = await (await cluster.client()).queue().size();
  if (remaining > 0) throw new Error(`${remaining} unexpected messages remain in the queue`);
  report(`peak RssAnon since ${follower} restarted: ${memory}`);
  return { installedSnapshot, caughtUp_ms: ms, peakMemory, before, during, after, intactMessages };
}

/** Evaluates a run against the pass criteria, with one result for each criterion. */
export function evaluateCatchUp(config: CatchUpConfig, run: CatchUpResult): CriterionResult[] {
  const { installedSnapshot, caughtUp_ms, peakMemory, before, during, after, intactMessages } = run;
  const p99 = ({ histogram }: PhaseLatencies) => histogram.quantile(0.99);
  const isWithinLimit = (phase: PhaseLatencies) =>
    phase.skippedCommands === 0 && p99(phase) <= p99(before) * P99_GROWTH_FACTOR_MAX;
  const [baselineP99, ...laterP99s] = [before, during, after].map((phase) => p99(phase).toFixed(1));
  return [
    {
      criterion: `a follower that missed ${formatMib(config.log)} of log catches up from a snapshot of ${formatMib(config.live)} of live state`,
      observed:
        installedSnapshot === null
          ? 'no snapshot'
          : `${formatMib(installedSnapshot.bytes)} installed in ${formatSeconds(installedSnapshot.ms)}; caught up ${formatSeconds(caughtUp_ms)} after its restart`,
      passed: installedSnapshot !== null,
    },
    {
      criterion: `the follower's RssAnon stays under 150 MB (memory_budget ${formatMib(config.memory_budget)})`,
      observed: `${(peakMemory / 1e6).toFixed(0)} MB`,
      passed: peakMemory > 0 && peakMemory < FOLLOWER_MEMORY_BYTES_MAX,
    },
    {
      criterion: `p99 latency at ${formatCount(config.commands_per_s)} commands/s stays within ${P99_GROWTH_FACTOR_MAX}x of the baseline`,
      observed: `${baselineP99} ms before, ${laterP99s.join(' and ')} ms during and after catch-up`,
      passed: isWithinLimit(during) && isWithinLimit(after),
    },
    {
      criterion: 'the follower has the same messages as the other replicas',
      observed: `${formatCount(intactMessages)} messages were dequeued intact with the former follower as leader`,
      passed: intactMessages > 0,
    },
  ];
}

/**
 * Waits until the node has applied a recent commit index of shard s0. Each round waits for a fixed index, because under
 * load a follower can always be a few entries behind the leader's current one.
 */
async function waitForCatchUp(cluster: TestCluster, id: string): Promise<void> {
  const client = await cluster.client({ nodes: [cluster.node(id).plan.listen], clientId: 'onlooker' });
  let round = { commit: Number.POSITIVE_INFINITY, startedAt: 0 };
  const startRound = async () => {
    const { commit } = await cluster.replica('s0', await cluster.leader('s0'));
    round = { commit, startedAt: performance.now() };
  };
  const hasCaughtUp = async () => {
    await sleep(POLL_INTERVAL_MS);
    const { value } = await client.admin('status', {}, { node: id });
    const replica = (value as NodeState).groups['s0'];
    if (replica === undefined || replica.installing || replica.applied < round.commit) return false;
    if (performance.now() - round.startedAt <= LAST_ROUND_MS_MAX) return true;
    await startRound();
    return false;
  };
  await startRound();
  await until(`${id} has caught up`, hasCaughtUp, () => cluster.tail(), CATCH_UP_TIMEOUT_MS);
}

async function makeLeader(cluster: TestCluster, id: string): Promise<void> {
  const client = await cluster.client();
  const leader = await cluster.leader('s0');
  if (leader !== id) await client.admin('transfer', { group: 's0', to: id }, { node: leader });
  await until(`${id} leads`, async () => (await cluster.leader('s0')) === id);
}
