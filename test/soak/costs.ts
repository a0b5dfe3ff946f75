/** `costs`: what one more of anything takes when there are ten, a thousand and a hundred thousand: time, processor, memory, disk, and the start of a node. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import { readProcessCpu, readRssAnon } from '../../tui/bench/proc.js';
import { TestCluster } from '../integration/cluster.js';
import { until } from '../integration/until.js';
import { counted, inFlight, MIB, percentile } from './figures.js';
import { sizeOf } from './memory.js';
import { isReady } from './ready.js';

export interface CostsPlan {
  readonly kinds: readonly Kind[];
  /** How many there are when it is measured, ascending. */
  readonly levels: readonly number[];
  /** By how many more it is measured. */
  readonly samples: number;
}

/** Of each kind, another one. */
const KINDS = {
  file: (client, n) => client.files.put(`file-${n}`, Buffer.from(`${n}`)),
  key: (client, n) => client.cache().set(`key-${n}`, n),
  queue: (client, n) => client.queue(`queue-${n}`).enqueue(n),
  message: (client, n) => client.queue('one').enqueue(n),
  lock: (client, n) => client.lock(`lock-${n}`).acquire(),
  client: (_, n, cluster) => cluster.client({ clientId: `client-${n}` }).then((one) => one.queue().size()),
} satisfies Record<string, (client: Cluster, n: number, cluster: TestCluster) => Promise<unknown>>;

export type Kind = keyof typeof KINDS;
export const COST_KINDS = Object.keys(KINDS) as readonly Kind[];

/** A whole run. */
export const COSTS: CostsPlan = { kinds: COST_KINDS, levels: [10, 1000, 100_000], samples: 200 };

/** A cluster takes no more of these, but for some that are measured. */
const MOST: { readonly [kind in Kind]?: number } = { client: 900, file: 99_000, lock: 99_000 };
const WINDOW = 64;
/** After this, checkpoints are written and memory is given back, ms. */
const REST_MS = 10_000;

/** One row of the table. */
interface Cost {
  readonly kind: Kind;
  readonly count: number;
  /** One more, median. */
  readonly ms: number;
  /** Of all nodes together, for one more. */
  readonly processor_ms: number;
  /** Of the node that takes most. */
  readonly memory: number;
  /** Of one node. */
  readonly disk: number;
  /** From the start of a node until it takes part, and until it has what the others have. */
  readonly start_ms: number;
  readonly whole_ms: number;
}

export async function runCosts(plan: CostsPlan, tell: (line: string) => void): Promise<string> {
  const rows = [
    '| Resource | Count | Latency to add one | CPU time | Node memory | Node disk use | Time to start | Time to catch up |',
    '|---|---|---|---|---|---|---|---|',
  ];
  for (const kind of plan.kinds)
    for await (const cost of costsOf(kind, plan)) {
      rows.push(rowOf(cost));
      tell(rowOf(cost));
    }
  return rows.join('\n');
}

async function* costsOf(kind: Kind, { levels, samples }: CostsPlan): AsyncGenerator<Cost> {
  await using cluster = await TestCluster.make({
    election_ms: null,
    shards: 32,
    flags: ['--segment-bytes', `${16 * MIB}`],
  });
  await cluster.start();
  const client = await cluster.client({ timeout_ms: 60_000 });
  const add = KINDS[kind];
  let there = 0;
  for (const level of levels) {
    const count = Math.min(level, MOST[kind] ?? level);
    const from = there;
    await inFlight(Math.max(0, count - from), WINDOW, async (i) => void (await add(client, from + i, cluster)));
    there = Math.max(there, count);
    await sleep(REST_MS);
    const memory = Math.max(...[...cluster.nodes.values()].map(({ pid }) => readRssAnon(pid) ?? 0));
    const disk = sizeOf(cluster.node('n2').plan.data);
    const before = processorOf(cluster);
    const times: number[] = [];
    for (let i = 0; i < samples && (kind !== 'client' || i < 10); i++) {
      const begun = performance.now();
      await add(client, there++, cluster);
      times.push(performance.now() - begun);
    }
    const processor_ms = (processorOf(cluster) - before) / times.length;
    await cluster.stop('n2');
    const begun = performance.now();
    await cluster.start('n2');
    const start_ms = performance.now() - begun;
    await until('n2 has caught up', () => isReady(client, 'n2'));
    const whole_ms = performance.now() - begun;
    yield { kind, count, ms: percentile(times, 50), processor_ms, memory, disk, start_ms, whole_ms };
  }
}

function processorOf({ nodes }: TestCluster): number {
  let used_us = 0;
  for (const { pid } of nodes.values()) {
    const { user_us = 0, system_us = 0 } = readProcessCpu(pid) ?? {};
    used_us += user_us + system_us;
  }
  return used_us / 1000;
}

function rowOf({ kind, count, ms, processor_ms, memory, disk, start_ms, whole_ms }: Cost): string {
  const cells = [
    kind,
    counted(count),
    `${ms.toFixed(1)} ms`,
    `${processor_ms.toFixed(1)} ms`,
    `${Math.round(memory / MIB)} MB`,
    `${Math.round(disk / MIB)} MB`,
    `${(start_ms / 1000).toFixed(1)} s`,
    `${(whole_ms / 1000).toFixed(1)} s`,
  ];
  return `| ${cells.join(' | ')} |`;
}
