/**
 * `power`: the power of one node, two or all goes again and again, while clients enqueue and dequeue and every node is busy writing
 * checkpoints, giving log back and sending snapshots. Nodes hold every write to their own files back until its sync, so that kill -9 loses
 * what a power cut would. What LMDB writes to the state store is not held back: of that a cut loses only what the process had not written yet.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import { ConcordError } from '../../protocol/errors.js';
import { TestCluster } from '../integration/cluster.js';
import { until } from '../integration/until.js';
import { MessageBodies } from './bodies.js';
import { SoakRandom } from './dice.js';
import { formatCount, MIB } from './figures.js';
import type { CriterionResult } from './finding.js';
import { CheckedQueueLoad } from './ledger.js';

export interface PowerFailureConfig {
  readonly cuts: number;
  readonly seed: number;
  /** Between two cuts, at most, ms. */
  readonly pause_ms: number;
  /** Without power, at most, ms. */
  readonly down_ms: number;
}

/** What a run came to. */
export interface PowerFailureResult {
  readonly cuts: number;
  readonly acknowledged: number;
  readonly dequeued: number;
  /** Commands of which nobody was told whether they were carried out. */
  readonly unknownOutcomes: number;
  readonly snapshots: number;
  /** Of the shard, on the node that has fewest: index of the newest checkpoint, and the first entry that the log still has. */
  readonly checkpoint: number;
  readonly firstLogIndex: number;
  readonly violations: readonly string[];
}

/** The smallest that a node takes: a checkpoint for every 128 KiB of log, and no more than half a MiB for those who were away. */
const NODE_FLAGS = [
  '--faults-hold-writes',
  ...['--memory-budget', `${MIB}`],
  ...['--log-budget', `${MIB}`],
  ...['--segment-bytes', `${128 << 10}`],
];
const MESSAGE_BYTES_MIN = 64;
const MESSAGE_BYTES_MAX = 2048;
/** Messages that stay in the queue, at most. */
const QUEUE_LENGTH_MAX = 3000;
/** Acknowledgements that have to come after most of the cuts: a run with less traffic says nothing. */
const ACKS_BETWEEN_FAILURES = 100;
/** Sessions outlive every outage, ms. */
const TTL_MS = 120_000;

/** Goes through it and tells of each cut. */
export async function runPowerFailures(
  { cuts, seed, pause_ms, down_ms }: PowerFailureConfig,
  report: (line: string) => void,
): Promise<PowerFailureResult> {
  const random = new SoakRandom(seed);
  await using cluster = await TestCluster.make({ election_ms: 300, name: 'soak', flags: NODE_FLAGS });
  await cluster.start();
  await cluster.leader('s0');
  const connectClient = (clientId: string) => cluster.client({ clientId, ttl_ms: TTL_MS });
  const [producer, consumer, control] = await Promise.all([
    connectClient('producer'),
    connectClient('consumer'),
    connectClient('control'),
  ]);
  const load = new CheckedQueueLoad(producer, consumer, new MessageBodies(MESSAGE_BYTES_MIN, MESSAGE_BYTES_MAX));
  const errors: string[] = [];
  for (let done = 0; done < cuts && errors.length === 0; ) {
    load.targetLength = random.below(QUEUE_LENGTH_MAX);
    await sleep(random.between(50, pause_ms));
    const victims = pickVictims(random, [...cluster.nodes.keys()], control.leaderOf('s0'));
    done++;
    const extraCuts = await cutPower(cluster, victims, random, down_ms).catch((error: unknown) => {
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
  const logsWithMessage = (message: string) => logs.filter(({ msg }) => msg === message);
  const errorLogs = [...logsWithMessage('damaged'), ...logsWithMessage('fatal error')];
  const violations = [...errors, ...errorLogs.map((line) => JSON.stringify(line))];
  if (errors.length === 0) violations.push(...load.violations());
  if (violations.length > 0) report(cluster.tail());
  return {
    cuts,
    acknowledged: load.acknowledged.size,
    dequeued: load.dequeuedCount,
    unknownOutcomes: load.unknownOutcomes,
    snapshots: logsWithMessage('snapshot installed').length,
    checkpoint: minOf(replicas.map((replica) => replica?.checkpoint ?? 0)),
    firstLogIndex: minOf(replicas.map((replica) => replica?.first ?? 0)),
    violations,
  };
}

/** The rows for a table. */
export function evaluatePowerFailures(run: PowerFailureResult): CriterionResult[] {
  const { cuts, acknowledged, dequeued, unknownOutcomes, snapshots, checkpoint, firstLogIndex, violations } = run;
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
      observed: `${snapshots} snapshots installed, last checkpoint at ${formatCount(checkpoint)}, log starts at ${formatCount(firstLogIndex)}`,
      passed: snapshots > 0 && checkpoint > 0 && firstLogIndex > 1,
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

/** Cuts the power, and once more while the nodes start, now and then: how often that was. @throws Error when one does not start */
async function cutPower(
  cluster: TestCluster,
  victims: readonly string[],
  random: SoakRandom,
  down_ms: number,
): Promise<number> {
  await cluster.kill(...victims);
  // Only while the others go on does a node that is away get so far behind that it needs a snapshot.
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

/** Takes out what is left, a third under the lead of each node: each has to have it. */
async function drainUnderEachLeader(cluster: TestCluster, control: Cluster, load: CheckedQueueLoad): Promise<void> {
  load.targetLength = QUEUE_LENGTH_MAX;
  await load.awaitAcknowledgements(ACKS_BETWEEN_FAILURES);
  await load.stop();
  const remaining = load.acknowledged.size - load.dequeuedCount;
  for (const id of cluster.nodes.keys()) {
    // A transfer is refused while its target is behind, or while another one is under way. Any other failure counts.
    await until(`${id} leads s0`, async () => {
      const leader = await cluster.leader('s0');
      try {
        if (leader !== id)
          await control.admin('transfer', { group: 's0', to: id }, { node: leader, timeout_ms: 30_000 });
        return true;
      } catch (error) {
        if (error instanceof ConcordError && error.message.includes('cannot lead s0 now')) return false;
        throw error;
      }
    });
    await load.drain(Math.floor(remaining / cluster.nodes.size));
  }
  await load.drain();
}

/** A whole run. */
export const POWER_FAILURE_DEFAULTS: PowerFailureConfig = { cuts: 50, seed: 1, pause_ms: 1500, down_ms: 3000 };
