/** Checks that a rolling upgrade which skips a release is refused with the upgrade step, and loses nothing. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { findFreeAddresses } from '../../tui/supervisor/ports.js';
import { waitUntilCaughtUp } from '../soak/ready.js';
import { TestCluster } from '../support/processes/cluster.js';
import { runBash } from '../support/processes/shell.js';
import { print, verify } from '../support/report.js';
import { until } from '../support/until.js';

const NODE_IDS = ['n1', 'n2', 'n3'];
const UPGRADE_STEP = 'first upgrade every older node to 0.10.0, or stop all nodes and upgrade them together';
const MESSAGES_PER_STEP = 20;
const TIMEOUT_MS = 60_000;

/** `refused` and `previous` are the directories of the built releases. */
export async function checkRefusedRelease(refused: string, previous: string): Promise<void> {
  await using cluster = await TestCluster.make({ election_ms: null });
  const mainOf = (release: string) => ({ main: join(release, 'dist/node/main.js') });
  await Promise.all(NODE_IDS.map((id) => cluster.node(id).start(mainOf(refused))));
  const { connect } = (await import(
    pathToFileURL(join(refused, 'dist/protocol/client/index.js')).href
  )) as typeof import('../../protocol/client/index.js');
  await using oldClient = await connect({ nodes: cluster.addresses, timeout_ms: TIMEOUT_MS });
  let count = 0;
  const enqueue = async () => {
    for (let i = 0; i < MESSAGES_PER_STEP; i++) await oldClient.queue('orders').enqueue(count++);
  };
  const replace = async (id: string, release?: string) => {
    await cluster.stop(id);
    await cluster.node(id).start(release === undefined ? {} : mainOf(release));
  };
  const { data, listen } = cluster.node('n1').plan;
  const waitForStepInLog = (id: string) =>
    until(`${id} has logged the upgrade step`, () =>
      readFileSync(join(cluster.node(id).plan.data, 'node.log'), 'utf8').includes(UPGRADE_STEP),
    );
  const health = async () => (await runBash(data, `concord health --connect ${listen}`)).out;
  await enqueue();

  const [address] = await findFreeAddresses(1);
  const joinFlags = `--id n4 --cluster test --data ../n4 --listen ${address} --join ${listen}`;
  const joined = await runBash(data, `concord-node ${joinFlags}`);
  print(`  ${joined.err.trim().split('\n').at(-1)}`);
  verify(
    joined.code !== 0 && joined.err.includes('0.10.0'),
    'a new node does not join, and names the release it needs',
  );

  await replace('n1');
  for (const id of NODE_IDS) await waitForStepInLog(id);
  await until(
    'health gives the upgrade step',
    async () => (await health()).includes(UPGRADE_STEP),
    undefined,
    TIMEOUT_MS,
  );
  print((await health()).trimEnd().replace(/^/gm, '  '));
  await enqueue();
  print('✓ the first upgraded node refuses the others, which keep serving, and all logs and health give the step');

  await replace('n1', refused);
  await waitUntilCaughtUp(oldClient, 'n1', TIMEOUT_MS);
  print('✓ that node can be rolled back');

  await replace('n1');
  await replace('n2');
  await enqueue();
  await replace('n3', previous);
  const client = await cluster.client();
  await waitUntilCaughtUp(client, 'n3', TIMEOUT_MS);
  await cluster.stop('n1');
  const bodies: unknown[] = [];
  const queue = client.queue('orders');
  for (let message = await queue.dequeue(); message; message = await queue.dequeue()) bodies.push(message.body);
  verify(
    bodies.length === count && bodies.every((body, i) => body === i),
    `after two nodes have skipped a release, the third rejoins by the step, and all ${count} messages are delivered in order`,
  );
}
