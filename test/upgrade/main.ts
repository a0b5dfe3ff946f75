/**
 * Three nodes of an earlier release are replaced one by one by this one, as node/operating.md says, while programs work: `npm run upgrade -- bb9b011`. An argument
 * is a commit, which is built first, or a folder with a built release.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { findFreeAddresses } from '../../tui/cluster/ports.js';
import { TestCluster } from '../integration/cluster.js';
import { until } from '../integration/until.js';
import { projectRoot } from '../mutations/source.js';
import { hasNodeCaughtUp } from '../soak/ready.js';
import { JobLoad } from './job-load.js';
import { Programs } from './programs.js';

const IDS = ['n1', 'n2', 'n3'];
/** However busy the machine is. */
const READY_MS_MAX = 120_000;
/** The load runs this long in each combination of releases, so that each one elects leaders and applies entries. */
const STEP_MS = 2000;
/** How an older release rejects newer entries in the log, or newer rows in a checkpoint, whichever it reads first. */
const NEWER_FORMAT = /run a newer version of Concord|rows (are )?of version \d+, .* or a newer one/;
const tell = (text: string) => void process.stdout.write(`${text}\n`);

function need(holds: boolean, what: string): void {
  if (!holds) throw new Error(`check failed: ${what}`);
  tell(`✓ ${what}`);
}

/** The folder of a built release. */
function built(release: string, room: string): string {
  if (existsSync(join(release, 'dist/node/main.js'))) return resolve(release);
  const folder = join(room, release);
  mkdirSync(folder);
  tell(`building ${release}`);
  const archive = execFileSync('git', ['archive', release], { cwd: projectRoot(), maxBuffer: 1 << 30 });
  execFileSync('tar', ['x', '-C', folder], { input: archive });
  execFileSync('npm', ['ci', '--no-audit', '--no-fund'], { cwd: folder, stdio: ['ignore', 'ignore', 'inherit'] });
  return folder;
}

async function upgrade(release: string): Promise<void> {
  const main = join(release, 'dist/node/main.js');
  await using cluster = await TestCluster.make({ election_ms: null, shards: 8 });
  await Promise.all(IDS.map((id) => cluster.node(id).start({ main })));
  const { connect } = (await import(
    pathToFileURL(join(release, 'dist/protocol/client/index.js')).href
  )) as typeof import('../../protocol/client/index.js');
  // Programs are upgraded before the nodes, or after them.
  await using older = await connect({ nodes: cluster.addresses, timeout_ms: 30_000 });
  const newer = await cluster.client();
  const programs = new Programs([older, newer]);
  const jobs = JobLoad.isSupportedBy(older) ? new JobLoad(older, [older, newer]) : null;
  await jobs?.start();
  await sleep(STEP_MS);

  const start = async (id: string, isNew: boolean) => {
    if (isNew) {
      const [http = ''] = await findFreeAddresses(1);
      await cluster.node(id).start({ flags: [...cluster.node(id).plan.flags, '--http', http] });
      await until(`${id} is ready`, async () => (await fetch(`http://${http}/readyz`)).ok, undefined, READY_MS_MAX);
    } else {
      await cluster.node(id).start({ main });
      await until(`${id} is ready`, () => hasNodeCaughtUp(newer, id), undefined, READY_MS_MAX);
    }
    tell(`${id} runs ${isNew ? 'this release' : 'the earlier release'}`);
  };
  const replace = async (id: string, isNew: boolean) => {
    await cluster.stop(id);
    await start(id, isNew);
    await sleep(STEP_MS);
  };
  for (const id of ['n1', 'n2']) await replace(id, true);
  for (const id of ['n2', 'n1']) await replace(id, false);
  for (const id of IDS) await replace(id, true);
  const jobChecks = (await jobs?.stop()) ?? [];
  const { calls, failures, missing, doubled, longest_ms } = await programs.stop();
  need(
    failures.length === 0,
    `none of ${calls} calls failed, and the longest took ${(longest_ms / 1000).toFixed(1)} s ${failures.slice(0, 3)}`,
  );
  need(missing === 0 && doubled === 0, 'each message was dequeued exactly once');
  for (const [holds, statement] of jobChecks) need(holds, statement);

  // By now the cluster has stored what only this release can read.
  await cluster.stop('n3');
  const { stderr } = await cluster.node('n3').startExpectingExit({ main });
  tell(`  ${stderr.trim()}`);
  need(NEWER_FORMAT.test(stderr), 'the earlier release no longer starts, and its error explains why');
  await start('n3', true);
}

const room = mkdtempSync(join(tmpdir(), 'concord-upgrade-'));
try {
  for (const release of process.argv.slice(2)) {
    tell(`upgrading from ${release}`);
    await upgrade(built(release, room));
  }
} finally {
  rmSync(room, { recursive: true, force: true });
}
