/** `members`: two nodes join a cluster of three and two others leave it, the leader of `c` among them, while clients go on at their pace. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import { SHARDS_DEFAULT } from '../../protocol/shards.js';
import { TestCluster } from '../integration/cluster.js';
import { until } from '../integration/until.js';
import { Bodies } from './bodies.js';
import { counted, seconds } from './figures.js';
import type { Finding } from './finding.js';
import { SteadyLoad } from './steady.js';
import { Stream } from './stream.js';

export interface MembersPlan {
  /** Of all queues together. */
  readonly commands_per_s: number;
  readonly queues: number;
  /** Between two steps, s. */
  readonly seconds: number;
}

/** A step, and how long it took until every shard was where it was wanted, ms. */
interface Step {
  readonly what: string;
  readonly ms: number;
}

/** What a run came to. */
export interface MembersRun {
  readonly steps: readonly Step[];
  readonly commands: number;
  /** The first command that failed, or what was lost or doubled; '' when nothing was. */
  readonly failure: string;
  /** Of a shard's replicas and leaderships on the nodes at the end: the greatest share, and the mean. */
  readonly replicas: { readonly most: number; readonly mean: number };
}

const BYTES = { least: 64, most: 1024 } as const;
/** Until a step is done, ms. */
const PATIENCE_MS = 300_000;
const LOOK_MS = 50;

type MapRow = readonly [group: string, replicas: readonly string[], leader: string, epoch: number, settled: boolean];

/** Goes through it and tells of each step. */
export async function runMembers(plan: MembersPlan, tell: (line: string) => void): Promise<MembersRun> {
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak', shards: SHARDS_DEFAULT });
  await cluster.start();
  const control = await cluster.client({ clientId: 'control' });
  const client = await cluster.client({ clientId: 'stream' });
  const streams = Array.from(
    { length: plan.queues },
    (_, i) => new Stream(client, new Bodies(BYTES.least, BYTES.most), `q${i}`),
  );
  const loads = streams.map((stream) => new SteadyLoad(stream, plan.commands_per_s / plan.queues));
  const steps: Step[] = [];
  const step = async (what: string, members: readonly string[], change: () => Promise<unknown>) => {
    await sleep(plan.seconds * 1000);
    const begun = performance.now();
    await change();
    await until(
      `${what}: shards are on ${members.join(' ')}`,
      () => isSettled(control, members),
      () => cluster.tail(),
      PATIENCE_MS,
    );
    const ms = performance.now() - begun;
    steps.push({ what, ms });
    tell(`${what}: settled after ${seconds(ms)}`);
  };
  await step('3 nodes', ['n1', 'n2', 'n3'], async () => {});
  await step('n4 joins', ['n1', 'n2', 'n3', 'n4'], () => cluster.join('n4'));
  await step('n5 joins', ['n1', 'n2', 'n3', 'n4', 'n5'], () => cluster.join('n5'));
  const leader = await cluster.leader(COORDINATION_GROUP);
  const other = ['n2', 'n3'].find((id) => id !== leader) ?? '';
  const left = [...cluster.nodes.keys()].filter((id) => id !== leader);
  const leave = (id: string) => () => control.command('member.leave', [id]);
  await step(`${leader}, the leader of ${COORDINATION_GROUP}, leaves`, left, leave(leader));
  const stay = left.filter((id) => id !== other);
  await step(`${other} leaves`, stay, leave(other));
  await sleep(plan.seconds * 1000);
  const failures = await Promise.all(
    loads.map((load) =>
      load.stop().then(
        () => '',
        (error: Error) => error.message,
      ),
    ),
  );
  const lengths = await Promise.all(streams.map((_, i) => control.queue(`q${i}`).size()));
  const more = lengths.findIndex((length) => length > 0);
  const doubled = more < 0 ? '' : `${lengths[more]} unexpected messages remain in q${more}`;
  const rows = await mapOf(control);
  const held = stay.map((id) => rows.filter(([, replicas]) => replicas.includes(id)).length);
  return {
    steps,
    commands: streams.reduce((sum, { sent, asked }) => sum + sent + asked, 0),
    failure: failures.find((message) => message !== '') ?? doubled,
    replicas: { most: Math.max(...held), mean: held.reduce((sum, count) => sum + count, 0) / held.length },
  };
}

/** The rows for a table. */
export function membersFindings({ steps, commands, failure, replicas }: MembersRun): Finding[] {
  return [
    {
      asked: 'from 3 to 5 nodes and back to 3 under constant load: no command fails, no message is lost or duplicated',
      found:
        failure ||
        `${counted(commands)} commands; ${steps.map(({ what, ms }) => `${what}: ${seconds(ms)}`).join(', ')}`,
      kept: failure === '',
    },
    {
      asked: 'no node has more than 1.25 times the mean number of replicas, rounded up',
      found: `maximum ${replicas.most}, mean ${replicas.mean.toFixed(1)}`,
      kept: replicas.most <= Math.ceil(replicas.mean * 1.25),
    },
  ];
}

/** These are the members, each has its share, and every shard is where it is wanted. */
async function isSettled(control: Cluster, members: readonly string[]): Promise<boolean> {
  await sleep(LOOK_MS);
  const { value } = await control.read('member.list', []);
  const current = (value as [string, string, string, string][]).filter(([, , , state]) => state !== 'removed');
  if (current.map(([id]) => id).join() !== members.join()) return false;
  const rows = await mapOf(control);
  const used = new Set(rows.flatMap(([, replicas]) => replicas));
  return used.size === members.length && rows.every(([, , , , settled]) => settled);
}

async function mapOf(control: Cluster): Promise<readonly MapRow[]> {
  return (await control.read('shard.map', [])).value as readonly MapRow[];
}

/** A whole run. */
export const MEMBERS: MembersPlan = { commands_per_s: 2000, queues: 4, seconds: 5 };
