/**
 * Tests a rolling upgrade of three nodes from the previous release to this one, under load and with one rollback. Then
 * tests snapshots between the two releases, and that the release before the previous one is refused.
 * The arguments are the previous release and, optionally, the refused one. Each is a commit, which is built first, or a
 * directory with a built release.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { findFreeAddresses } from '../../tui/supervisor/ports.js';
import { waitUntilCaughtUp } from '../soak/ready.js';
import { TestCluster } from '../support/processes/cluster.js';
import { buildRelease } from '../support/released/build-release.js';
import { print, verify } from '../support/report.js';
import { until } from '../support/until.js';
import { BasicLoad } from './basic-load.js';
import { CacheLoad } from './cache-load.js';
import { CallTimer } from './call-timer.js';
import { JobLoad } from './job-load.js';
import { checkLaggingFollowers } from './lagging-follower.js';
import { checkMixedBackends } from './mixed-backends.js';
import { checkRefusedRelease } from './refused-release.js';

const NODE_IDS = ['n1', 'n2', 'n3'];
/** How long to wait for a restarted node to be ready. It is generous, to tolerate a busy machine. */
const READY_TIMEOUT_MS = 120_000;
/**
 * How long the load runs after each node is replaced, so that every mix of releases elects leaders and applies entries.
 */
const UPGRADE_STEP_MS = 2000;
/**
 * Matches the error with which an older release rejects newer log entries or checkpoint rows, whichever it reads first.
 */
const NEWER_FORMAT_ERROR = /run a newer version of Concord|rows (are )?of version \d+, .* or a newer one/;

async function testUpgradeFrom(release: string): Promise<void> {
  const main = join(release, 'dist/node/main.js');
  await using cluster = await TestCluster.make({ secured: true, election_ms: null, shards: 8 });
  await Promise.all(NODE_IDS.map((id) => cluster.node(id).start({ main })));
  const { connect } = (await import(
    pathToFileURL(join(release, 'dist/protocol/client/index.js')).href
  )) as typeof import('../../protocol/client/index.js');
  // Use both client versions, because applications can be upgraded before or after the nodes.
  await using oldClient = await connect({
    nodes: cluster.addresses,
    clientId: 'earlier-client',
    timeout_ms: 30_000,
    ...(await cluster.login()),
  });
  const newClient = await cluster.client({ clientId: 'current-client' });
  const timer = new CallTimer();
  const basicLoad = new BasicLoad([oldClient, newClient], timer);
  const jobs = new JobLoad(oldClient, [oldClient, newClient], timer);
  const cacheLoad = new CacheLoad(oldClient, newClient, timer);
  await jobs.start();
  await sleep(UPGRADE_STEP_MS);

  const startNode = async (id: string, isNew: boolean) => {
    if (isNew) {
      const [http = ''] = await findFreeAddresses(1);
      await cluster.node(id).start({ flags: [...cluster.node(id).plan.flags, '--http', http] });
      await until(`${id} is ready`, async () => (await fetch(`http://${http}/readyz`)).ok, undefined, READY_TIMEOUT_MS);
    } else {
      await cluster.node(id).start({ main });
      await waitUntilCaughtUp(await cluster.operator(), id, READY_TIMEOUT_MS);
    }
    print(`${id} runs ${isNew ? 'this release' : 'the earlier release'}`);
  };
  const replaceNode = async (id: string, isNew: boolean) => {
    const step = `${isNew ? 'upgrade' : 'rollback'} of ${id}`;
    timer.beginStep(`the shutdown for the ${step}`);
    await cluster.stop(id);
    timer.beginStep(`the start for the ${step}`);
    await startNode(id, isNew);
    timer.beginStep(`the pause after the ${step}`);
    await sleep(UPGRADE_STEP_MS);
  };
  for (const id of ['n1', 'n2']) await replaceNode(id, true);
  for (const id of ['n2', 'n1']) await replaceNode(id, false);
  for (const id of NODE_IDS) await replaceNode(id, true);
  const jobChecks = await jobs.stop();
  const cacheChecks = await cacheLoad.stop();
  const { failures, missing, duplicated } = await basicLoad.stop();
  print(`  the slowest of ${timer.count} calls took ${timer.slowestCall}`);
  verify(failures.length === 0, `no enqueue, dequeue or lock call failed ${failures.slice(0, 3)}`);
  verify(missing === 0 && duplicated === 0, 'each message was dequeued exactly once');
  for (const [holds, statement] of [...jobChecks, ...cacheChecks]) verify(holds, statement);
  for await (const [holds, statement] of checkMixedBackends(release, oldClient, newClient)) verify(holds, statement);

  // By now the cluster has stored data in the newest formats of this release.
  await cluster.stop('n3');
  const { stderr } = await cluster.node('n3').startExpectingExit({ main });
  print(`  ${stderr.trim()}`);
  verify(NEWER_FORMAT_ERROR.test(stderr), 'the earlier release no longer starts, and its error explains why');
  await startNode('n3', true);
}

const [previous, refused] = process.argv.slice(2);
if (previous === undefined) throw new Error('no release to upgrade from: pass its commit or its directory');
const workDirectory = mkdtempSync(join(tmpdir(), 'concord-upgrade-'));
try {
  print(`upgrading from ${previous}`);
  const built = buildRelease(previous, workDirectory);
  await testUpgradeFrom(built);
  await checkLaggingFollowers(join(built, 'dist/node/main.js'));
  if (refused === undefined) print('  not checked: a release that is refused, which is the second argument');
  else {
    print(`upgrading directly from ${refused}`);
    await checkRefusedRelease(buildRelease(refused, workDirectory), built);
  }
} finally {
  rmSync(workDirectory, { recursive: true, force: true });
}
