/**
 * Soak test `power`: repeatedly cuts the power of one, two or all nodes while clients enqueue and dequeue, and while
 * the nodes write checkpoints, compact their logs and send snapshots.
 *
 * Nodes buffer every write to their own files until its sync, so SIGKILL loses the same data as a power failure. LMDB's
 * writes to the state store are not buffered, so a kill loses only what LMDB had not written yet.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import { ConcordError } from '../../protocol/errors.js';
import { TestCluster } from '../support/processes/cluster.js';
import type { NodeLogLine } from '../support/processes/real-node.js';
import { until } from '../support/until.js';
import { CheckedQueueLoad } from './checked-queue-load.js';
import { formatCount, MIB } from './measurements.js';
import { MessageBodies } from './message-bodies.js';
import { type ConfigOf, type CriterionResult, integer } from './scenario.js';
import { SoakRandom } from './soak-random.js';

export const POWER_FAILURE_OPTIONS = {
  cuts: integer(50, 'number of power failures'),
  seed: integer(1, 'seed for the timing of the failures'),
  interval_ms_max: integer(1500, 'maximum interval between two power failures'),
  outage_ms_max: integer(3000, 'maximum duration of a power failure'),
};
type PowerFailureConfig = ConfigOf<typeof POWER_FAILURE_OPTIONS>;

export interface PowerFailureResult {
  readonly cuts: number;
  readonly acknowledged: number;
  readonly dequeued: number;
  /** The number of commands that failed with an indefinite error. */
  readonly unknownOutcomes: number;
  readonly snapshotsInstalled: number;
  /** The log index of the shard's newest checkpoint. This and `firstLogIndex` are minimums over all nodes. */
  readonly checkpointIndex: number;
  readonly firstLogIndex: number;
  readonly violations: readonly string[];
}

/**
 * The smallest budgets that a node accepts: one checkpoint per 128 KiB of log, and at most 512 KiB retained for lagging
 * nodes.
 */
const SMALL_BUDGET_FLAGS = [
  '--faults-hold-writes',
  ...['--memory-budget', `${MIB}`],
  ...['--log-budget', `${MIB}`],
  ...['--segment-bytes', `${128 << 10}`],
];
const MESSAGE_BYTES_MIN = 64;
const MESSAGE_BYTES_MAX = 2048;
/** The maximum number of messages that stay in the queue. */
const QUEUE_LENGTH_MAX = 3000;
/**
 * Number of enqueue acknowledgements to wait for after most power failures, so that the run has enough traffic to prove
 * anything.
 */
const ACKS_BETWEEN_FAILURES = 100;
/** The clients' session TTL, in ms. It is long enough for sessions to survive every outage. */
const SESSION_TTL_MS = 120_000;

/** Runs the soak test and reports each power failure. */
export async function runPowerFailures(
  { cuts, seed, interval_ms_max, outage_ms_max }: PowerFailureConfig,
  report: (line: string) => void,
): Promise<PowerFailureResult> {
  const random = new SoakRandom(seed);
  await using cluster = await TestCluster.make({ election_ms: 300, name: 'soak', flags: SMALL_BUDGET_FLAGS });
  await cluster.start();
  await cluster.leader('s0');
  const connectClient = (clientId: string) => cluster.client({ clientId, ttl_ms: SESSION_TTL_MS });
  const [producer, consumer, control] = await Promise.all([
    connectClient('producer'),
    connectClient('consumer'),
    connectClient('control'),
  ]);
  const load = new CheckedQueueLoad(producer, consumer, new MessageBodies(MESSAGE_BYTES_MIN, MESSAGE_BYTES_MAX));
  const errors: string[] = [];
  for (let done = 0; done < cuts && errors.length === 0;) {
    load.targetLength = random.below(QUEUE_LENGTH_MAX);
    await sleep(random.between(50, interval_ms_max));
    const victims = pickVictims(random, [...cluster.nodes.keys()], control.leaderOf('s0'));
    done++;
    const extraCuts = await cutPower(cluster, victims, random, outage_ms_max).catch((error: unknown) => {
      errors.push(`after power failure ${done}: ${(error as Error).message}`);
      return 0;
    });
    if (random.percentChance(70))
      await load
        .awaitAcknowledgements(ACKS_BETWEEN_FAILURES)
        .catch((error: unknown) => errors.push((error as Error).message));
    const suffix = extraCuts === 0 ? '' : ', and again during startup';
    report(
      `power failure ${done}: ${victims.join(' ')}${suffix}; ${formatCount(load.acknowledged.size)} enqueued, ${formatCount(load.dequeuedCount)} dequeued`,
    );
  }
  if (errors.length === 0)
    await drainUnderEachLeader(cluster, control, load).catch((error: unknown) => errors.push(`${error}`));
  const replicas = await Promise.all(
    [...cluster.nodes.keys()].map((id) => cluster.replica('s0', id).catch(() => null)),
  );
  const minOf = (values: readonly number[]) => Math.min(...values);
  const logs = [...cluster.nodes.values()].flatMap((node) => node.log().map((line) => ({ ...line, id: node.id })));
  const logsWithMessage = (message: NodeLogLine['msg']) => logs.filter(({ msg }) => msg === message);
  const errorLogs = [...logsWithMessage('damaged'), ...logsWithMessage('fatal error')];
  const violations = [...errors, ...errorLogs.map((line) => JSON.stringify(line))];
  if (errors.length === 0) violations.push(...load.violations());
  if (violations.length > 0) report(cluster.tail());
  return {
    cuts,
    acknowledged: load.acknowledged.size,
    dequeued: load.dequeuedCount,
    unknownOutcomes: load.unknownOutcomes,
    snapshotsInstalled: logsWithMessage('snapshot installed').length,
    checkpointIndex: minOf(replicas.map((replica) => replica?.checkpoint ?? 0)),
    firstLogIndex: minOf(replicas.map((replica) => replica?.first ?? 0)),
    violations,
  };
}

/** Evaluates a run against the pass criteria, with one result for each criterion. */
export function evaluatePowerFailures(run: PowerFailureResult): CriterionResult[] {
  const {
    cuts,
    acknowledged,
    dequeued,
    unknownOutcomes,
    snapshotsInstalled,
    checkpointIndex,
    firstLogIndex,
    violations,
  } = run;
  return [
    {
      criterion: `${cuts} power failures at random times: no acknowledged message is lost or duplicated`,
      observed:
        violations.length === 0
          ? `${formatCount(acknowledged)} acknowledged, ${formatCount(dequeued)} dequeued, each once and in order; ${unknownOutcomes} commands with an unknown outcome`
          : violations.join('; '),
      passed: violations.length === 0,
    },
    {
      criterion: 'the run included checkpoints, log compaction and snapshots',
      observed: `${snapshotsInstalled} snapshots installed, last checkpoint at ${formatCount(checkpointIndex)}, log starts at ${formatCount(firstLogIndex)}`,
      passed: snapshotsInstalled > 0 && checkpointIndex > 0 && firstLogIndex > 1,
    },
  ];
}

function pickVictims(random: SoakRandom, all: readonly string[], leader: string): string[] {
  const roll = random.below(100);
  if (roll < 25) return [...all];
  const first = random.percentChance(50) && leader !== '' ? leader : random.pick(all);
  const others = all.filter((id) => id !== first);
  return roll < 50 ? [first, random.pick(others)] : [first];
}

/**
 * Cuts the power and restarts the nodes. Returns 1 if it cut the power again during startup, else 0.
 * @throws Error if a node does not start
 */
async function cutPower(
  cluster: TestCluster,
  victims: readonly string[],
  random: SoakRandom,
  down_ms: number,
): Promise<number> {
  await cluster.kill(...victims);
  // If only one node is down, keep it down for longer. The other nodes keep running, so it can fall behind far enough
  // to need a snapshot.
  await sleep(random.below(victims.length === 1 ? down_ms : down_ms / 6));
  const shouldCutAgain = random.percentChance(25);
  if (shouldCutAgain) {
    const starts = Promise.allSettled(victims.map((id) => cluster.start(id)));
    await sleep(random.between(20, 600));
    await cluster.kill(...victims);
    await starts;
  }
  await cluster.start(...victims);
  return Number(shouldCutAgain);
}

/** Drains the queue, with each node leading for a third of the messages, to show that every replica has them. */
async function drainUnderEachLeader(cluster: TestCluster, control: Cluster, load: CheckedQueueLoad): Promise<void> {
  load.targetLength = QUEUE_LENGTH_MAX;
  await load.awaitAcknowledgements(ACKS_BETWEEN_FAILURES);
  await load.stop();
  const remaining = load.acknowledged.size - load.dequeuedCount;
  for (const id of cluster.nodes.keys()) {
    // A transfer is rejected while its target lags or another transfer is in progress, and it is abandoned if the
    // target does not win within one election timeout. Retry in these cases, and rethrow other errors.
    await until(`${id} leads s0`, async () => {
      const leader = await cluster.leader('s0');
      try {
        if (leader !== id)
          await control.admin('transfer', { group: 's0', to: id }, { node: leader, timeout_ms: 30_000 });
        return true;
      } catch (error) {
        if (error instanceof ConcordError && error.code === 'TRANSFER_FAILED') return false;
        throw error;
      }
    });
    await load.drain(Math.floor(remaining / cluster.nodes.size));
  }
  await load.drain();
}
