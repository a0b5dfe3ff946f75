/** Checks that a follower which needs a snapshot catches up from a leader of another release, in both directions. */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { NodeEvent } from '../../node/stats/node-event.js';
import { waitUntilCaughtUp } from '../soak/ready.js';
import { TestCluster } from '../support/processes/cluster.js';
import type { RealNodeSettings } from '../support/processes/real-node.js';
import { CAN_MOUNT_SMALL_DISK, SmallDisk } from '../support/processes/small-disk.js';
import { print, verify } from '../support/report.js';
import { until } from '../support/until.js';

const FOLLOWER = 'n3';
const BODY_BYTES = 100_000;
/** The backlog takes more than half of the small disk. */
const BACKLOG_COUNT = 130;
const SMALL_DISK_BYTES = 24 << 20;
const LOG_BUDGET_BYTES = 4 << 20;
const CATCH_UP_TIMEOUT_MS = 120_000;

interface Scenario {
  readonly description: string;
  readonly leaders: Partial<RealNodeSettings>;
  readonly follower: Partial<RealNodeSettings>;
  /** If true, the follower must discard its state, and is killed once it has done so. */
  readonly isDiskSmall?: boolean;
}

/** `main` is the node program of the earlier release. */
export async function checkLaggingFollowers(main: string): Promise<void> {
  await runScenario({ description: 'an upgraded follower of an earlier leader', leaders: { main }, follower: {} });
  await runScenario({ description: 'an earlier follower of an upgraded leader', leaders: {}, follower: { main } });
  if (!CAN_MOUNT_SMALL_DISK) return print('  not checked: a follower on a small disk, which needs mount namespaces');
  const disk = await SmallDisk.mount(SMALL_DISK_BYTES);
  await runScenario({
    description: 'an upgraded follower without a state',
    leaders: { main },
    follower: { data: join(disk.path, 'data') },
    isDiskSmall: true,
  }).finally(() => disk.remove());
}

async function runScenario({ description, leaders, follower, isDiskSmall = false }: Scenario): Promise<void> {
  await using cluster = await TestCluster.make({ flags: ['--log-budget', `${LOG_BUDGET_BYTES}`] });
  const node = cluster.node(FOLLOWER);
  const hasLogged = (event: NodeEvent) =>
    readFileSync(join(follower.data ?? node.plan.data, 'node.log'), 'utf8').includes(event);
  await Promise.all([cluster.node('n1').start(leaders), cluster.node('n2').start(leaders), node.start(follower)]);
  const client = await cluster.client();
  const queue = client.queue('backlog');
  const bodies: string[] = [];
  const enqueue = async () => {
    const body = randomBytes(BODY_BYTES / 2).toString('hex');
    await queue.enqueue(body);
    bodies.push(body);
  };
  const isNextBodyIntact = async () => (await queue.dequeue())?.body === bodies.shift();

  while (bodies.length < BACKLOG_COUNT) await enqueue();
  await waitUntilCaughtUp(client, FOLLOWER, CATCH_UP_TIMEOUT_MS);
  await node.stop();
  const { last } = await cluster.replica('s0', await cluster.leader('s0'));
  for (const id of ['n1', 'n2'])
    while ((await cluster.replica('s0', id)).first <= last + 1) {
      await isNextBodyIntact();
      await enqueue();
    }

  await node.start(follower);
  if (isDiskSmall) {
    await until(`${FOLLOWER} has discarded its state`, () => hasLogged('obsolete state discarded'));
    await node.kill();
    await node.start(follower);
  }
  await waitUntilCaughtUp(client, FOLLOWER, CATCH_UP_TIMEOUT_MS);
  verify((await cluster.replica('s0', FOLLOWER)).installed !== null, `${description} installs a snapshot`);

  await until(`${FOLLOWER} leads s0`, async () => {
    const leader = await cluster.leader('s0');
    // The transfer fails until the leader has learned that the follower has caught up.
    await client.admin('transfer', { group: 's0', to: FOLLOWER }, { node: leader }).catch(() => {});
    return leader === FOLLOWER;
  });
  let damagedCount = 0;
  while (bodies.length > 0) if (!(await isNextBodyIntact())) damagedCount++;
  verify(damagedCount === 0, 'as the leader, it delivers every message in order');
}
