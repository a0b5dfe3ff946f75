/** Runs the section "Lost files" of the troubleshooting guide on real nodes. */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { projectRoot } from '../../mutations/project-files.js';
import { canRun, describeIf } from '../../support/conditional-tests.js';
import { type TestCluster, useClusters } from '../../support/processes/cluster.js';
import { RealNode } from '../../support/processes/real-node.js';
import { runBash } from '../../support/processes/shell.js';
import { until } from '../../support/until.js';

const GUIDE = readFileSync(join(projectRoot(), 'node/docs/troubleshooting.md'), 'utf8');
const SECTION = /^## Lost files\n(.*?)^## /ms.exec(GUIDE)?.[1] ?? '';
const [LIST = '', RESCUE_NODE = '', COPY_BACK = '', GIVE_UP = ''] = [...SECTION.matchAll(/^```\n(.*?)^```/gms)].map(
  ([, code = '']) => code.trim(),
);
const RESCUE_ADDRESS = '127.0.0.1:7199';
const NEW_PATH = 'photos/new.jpg';
const PATHS = ['photos/1.jpg', 'photos/2.jpg', 'photos/3.jpg'];

describeIf({ jq: canRun('jq', '--version') }, 'the procedure for lost files', function () {
  this.timeout(120_000);
  const createCluster = useClusters();
  let cluster: TestCluster;

  const run = (line: string) =>
    runBash(cluster.directory, `set -e; ${line}`, { CONCORD_CONNECT: cluster.addresses.join() });
  const listLost = async () => (await run(LIST)).out.match(/photos\/\S+/g) ?? [];
  const waitForLost = (...paths: string[]) =>
    until(`${paths.length} files are lost`, async () => (await listLost()).join() === paths.join());

  async function restartWithoutFiles(...ids: string[]): Promise<void> {
    await cluster.kill(...ids);
    for (const id of ids) rmSync(join(cluster.directory, id, 'files'), { recursive: true });
    await cluster.start(...ids);
  }

  async function copyBackFromArchive(): Promise<void> {
    const [listen = ''] = await findFreeAddresses(1);
    const option = (name: string) => new RegExp(`--${name} (\\S+)`).exec(RESCUE_NODE)?.[1] ?? '';
    expect(RESCUE_NODE).to.match(/^concord-node --id \S+ --listen 127.0.0.1:7199 --data \S+ --from monday.backup$/);
    const [id, data] = [option('id'), join(cluster.directory, option('data'))];
    const flags = ['--from', join(cluster.directory, option('from'))];
    const node = new RealNode({ id, listen, data, cluster: 'test', peers: `${id}=${listen}`, flags, runtime: [] });
    await node.start();
    try {
      await run(COPY_BACK.replace(RESCUE_ADDRESS, listen));
    } finally {
      await node.kill();
    }
    await using client = await cluster.client();
    for (const path of PATHS) {
      expect(await text(client.files.get(path))).to.equal(`content of ${path}`);
      expect((await client.files.stat(path))?.contentType).to.equal('image/jpeg');
    }
  }

  beforeEach(async () => {
    cluster = await createCluster();
    await cluster.start();
    await using client = await cluster.client();
    for (const path of PATHS)
      await client.files.put(path, Buffer.from(`content of ${path}`), { copies: 'all', contentType: 'image/jpeg' });
    await client.files.put('photos/empty', Buffer.alloc(0));
  });

  it('lists them, gets those back that a backup has, and gives up the others', async () => {
    expect((await run('concord backup monday.backup')).code).to.equal(0);
    expect((await run(`echo new | concord put - ${NEW_PATH}`)).code).to.equal(0);
    await restartWithoutFiles('n1', 'n2', 'n3');
    await waitForLost(...PATHS, NEW_PATH);
    const health = await run('concord health');
    expect([health.code, health.out.includes('4 files have no copy on any node')]).to.deep.equal([1, true]);
    await copyBackFromArchive();
    await waitForLost(NEW_PATH);
    expect((await run(GIVE_UP.replace(' --yes', ''))).err).to.contain('requires confirmation: it deletes 1 lost file');
    expect((await run(`concord revert ${NEW_PATH} 5`)).err).to.contain('so the file is unchanged');
    await cluster.kill('n3');
    expect((await run(GIVE_UP)).err).to.contain('nothing was deleted, because n3 may still have');
    await cluster.start('n3');
    await until('n3 has checked its disk', async () => !/n3/.test((await run('concord health')).out));
    expect((await run(GIVE_UP)).out.match(/photos\/\S+/g)).to.deep.equal([NEW_PATH]);
    await until('the cluster is healthy', async () => (await run('concord health')).code === 0);
    expect((await run('concord ls')).out.match(/photos\/\S+/g)).to.deep.equal([...PATHS, 'photos/empty']);
  });

  it('gets them back from the data directory of a node that was removed by force', async () => {
    await using client = await cluster.client();
    const { commit } = await cluster.replica('c', await cluster.leader('c'));
    await until('n3 has the names', async () => (await cluster.replica('c', 'n3')).applied >= commit);
    await cluster.kill('n3');
    await restartWithoutFiles('n1', 'n2');
    const isOnlyOnN3 = async (path: string) => (await client.files.stat(path))?.on.join() === 'n3';
    await until('only n3 has the files', async () => (await Promise.all(PATHS.map(isOnlyOnN3))).every(Boolean));
    expect(await listLost()).to.deep.equal([]);
    expect((await run('concord remove n3 --force --yes')).code).to.equal(0);
    await waitForLost(...PATHS);
    const { code, err } = await run('concord-node recover --allow-missing-shards --output monday.backup n3');
    expect(code, err).to.equal(0);
    await copyBackFromArchive();
  });
});
