/**
 * Soak test `members`: under steady load, two nodes join a cluster of three and two others leave, including the leader
 * of the coordination group.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { TestCluster } from '../support/processes/cluster.js';
import { until } from '../support/until.js';
import { formatCount, formatSeconds } from './measurements.js';
import { MessageBodies } from './message-bodies.js';
import { MessageStream } from './message-stream.js';
import { type ConfigOf, type CriterionResult, integer } from './scenario.js';
import { SteadyLoad } from './steady-load.js';

export const MEMBERSHIP_SOAK_OPTIONS = {
  commands_per_s: integer(2000, 'commands per second, over all queues'),
  queues: integer(4, 'number of queues'),
  seconds: integer(5, 'delay between two membership changes'),
};
type MembershipSoakConfig = ConfigOf<typeof MEMBERSHIP_SOAK_OPTIONS>;

/** A membership change, and the time until every shard had reached its planned placement. */
interface MembershipStep {
  readonly label: string;
  readonly settle_ms: number;
}

const MESSAGE_BYTES = { min: 64, max: 1024 } as const;
/** Maximum wait for the shards to settle after a membership change. */
const SETTLE_TIMEOUT_MS = 300_000;
const POLL_INTERVAL_MS = 50;

type ShardMapRow = readonly [
  group: string,
  replicas: readonly string[],
  leader: string,
  epoch: number,
  settled: boolean,
];

/** Runs the soak test and reports each membership change. */
export async function runMembershipSoak(
  config: MembershipSoakConfig,
  report: (line: string) => void,
): Promise<CriterionResult[]> {
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak', shards: 32 });
  await cluster.start();
  const control = await cluster.client({ clientId: 'control' });
  const client = await cluster.client({ clientId: 'stream' });
  const streams = Array.from(
    { length: config.queues },
    (_, i) => new MessageStream(client, new MessageBodies(MESSAGE_BYTES.min, MESSAGE_BYTES.max), `q${i}`),
  );
  const loads = streams.map((stream) => new SteadyLoad(stream, config.commands_per_s / config.queues));
  const steps: MembershipStep[] = [];
  const runStep = async (label: string, members: readonly string[], change: () => Promise<unknown>) => {
    await sleep(config.seconds * 1000);
    const startedAt = performance.now();
    await change();
    await until(
      `${label}: shards are on ${members.join(' ')}`,
      () => isPlacementSettled(control, members),
      () => cluster.tail(),
      SETTLE_TIMEOUT_MS,
    );
    const settle_ms = performance.now() - startedAt;
    steps.push({ label, settle_ms });
    report(`${label}: settled after ${formatSeconds(settle_ms)}`);
  };
  await runStep('3 nodes', ['n1', 'n2', 'n3'], async () => {});
  await runStep('n4 joins', ['n1', 'n2', 'n3', 'n4'], () => cluster.join('n4'));
  await runStep('n5 joins', ['n1', 'n2', 'n3', 'n4', 'n5'], () => cluster.join('n5'));
  const leader = await cluster.leader(COORDINATION_GROUP);
  const secondLeaver = ['n2', 'n3'].find((id) => id !== leader) ?? '';
  const withoutLeader = [...cluster.nodes.keys()].filter((id) => id !== leader);
  const leave = (id: string) => () => control.command('member.leave', [id]);
  await runStep(`${leader}, the leader of ${COORDINATION_GROUP}, leaves`, withoutLeader, leave(leader));
  const finalMembers = withoutLeader.filter((id) => id !== secondLeaver);
  await runStep(`${secondLeaver} leaves`, finalMembers, leave(secondLeaver));
  await sleep(config.seconds * 1000);
  const failures = await Promise.all(
    loads.map((load) =>
      load.stop().then(
        () => '',
        (error: Error) => error.message,
      ),
    ),
  );
  const lengths = await Promise.all(streams.map((_, i) => control.queue(`q${i}`).size()));
  const nonEmptyIndex = lengths.findIndex((length) => length > 0);
  const duplicateError =
    nonEmptyIndex < 0 ? '' : `${lengths[nonEmptyIndex]} unexpected messages remain in q${nonEmptyIndex}`;
  const rows = await readShardMap(control);
  const replicaCounts = finalMembers.map((id) => rows.filter(([, replicas]) => replicas.includes(id)).length);
  const commands = streams.reduce((sum, { enqueueCount, dequeueCount }) => sum + enqueueCount + dequeueCount, 0);
  const failure = failures.find((message) => message !== '') ?? duplicateError;
  const replicasPerNode = {
    max: Math.max(...replicaCounts),
    mean: replicaCounts.reduce((sum, count) => sum + count, 0) / replicaCounts.length,
  };
  return [
    {
      criterion:
        'from 3 to 5 nodes and back to 3 under constant load: no command fails, no message is lost or duplicated',
      observed:
        failure ||
        `${formatCount(commands)} commands; ${steps.map(({ label, settle_ms }) => `${label}: ${formatSeconds(settle_ms)}`).join(', ')}`,
      passed: failure === '',
    },
    {
      criterion: 'no node has more than 1.25 times the mean number of replicas, rounded up',
      observed: `maximum ${replicasPerNode.max}, mean ${replicasPerNode.mean.toFixed(1)}`,
      passed: replicasPerNode.max <= Math.ceil(replicasPerNode.mean * 1.25),
    },
  ];
}

/** True if the cluster has exactly these members, each has replicas, and every shard has its planned placement. */
async function isPlacementSettled(control: Cluster, members: readonly string[]): Promise<boolean> {
  await sleep(POLL_INTERVAL_MS);
  const { value } = await control.read('member.list', []);
  const current = value.filter(([, , , state]) => state !== 'removed');
  if (current.map(([id]) => id).join() !== members.join()) return false;
  const rows = await readShardMap(control);
  const used = new Set(rows.flatMap(([, replicas]) => replicas));
  return used.size === members.length && rows.every(([, , , , settled]) => settled);
}

async function readShardMap(control: Cluster): Promise<readonly ShardMapRow[]> {
  return (await control.read('shard.map', [])).value as readonly ShardMapRow[];
}
