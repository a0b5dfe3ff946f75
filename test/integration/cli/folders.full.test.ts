/** Tests folders, expiry and purges in the CLI, against real nodes. */
import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/types.js';
import { projectRoot } from '../../mutations/project-files.js';
import { type TestCluster, useClusters } from '../../support/processes/cluster.js';
import { runBash } from '../../support/processes/shell.js';
import { until } from '../../support/until.js';

const FILE_COUNT = 1000;

describe('folders in the CLI', function () {
  this.timeout(240_000);
  const createCluster = useClusters();
  let cluster: TestCluster;

  const run = (line: string) =>
    runBash(cluster.directory, `set -e; ${line}`, { CONCORD_CONNECT: cluster.addresses.join() });
  const resultOf = async (line: string) => JSON.parse((await run(`concord ${line} --json`)).out).result;

  async function start(nodes: number, fileCount: number): Promise<void> {
    cluster = await createCluster({ nodes });
    await cluster.start();
    for (let i = 0; i < fileCount; i++) {
      const directory = join(cluster.directory, `public/package ${i % 37}/é${i % 3}`);
      mkdirSync(directory, { recursive: true });
      writeFileSync(join(directory, `${i}.js`), randomBytes(i % 500 === 1 ? 3 << 20 : (i % 100) * 50));
    }
  }

  async function listVersions({ files }: Cluster): Promise<number[]> {
    const versions: number[] = [];
    for await (const { version } of files.list('site/')) versions.push(version);
    return versions;
  }

  it('copies a folder in and out although the leader is killed midway, and then writes nothing again', async () => {
    await start(3, FILE_COUNT);
    await using client = await cluster.client();
    const leader = await cluster.leader('c');
    const upload = run('concord put public site --recursive --timeout 30s');
    await until('the upload has begun', async () => (await listVersions(client)).length > 0);
    await cluster.kill(leader);
    expect((await listVersions(client)).length).to.be.below(FILE_COUNT);
    expect(await upload).to.include({ code: 0, err: '' });
    expect(await run('concord get site copy --recursive; diff -r public copy')).to.include({ code: 0, err: '' });
    const versions = await listVersions(client);
    for (const line of ['put public site', 'get site copy'])
      expect(await resultOf(`${line} --recursive`)).to.include({ files: 0, size: 0, unchanged: FILE_COUNT });
    expect(await listVersions(client)).to.deep.equal(versions);
  });

  it("runs the manual's example, and purges the files that it has removed", async () => {
    await start(1, 5);
    const page = readFileSync(join(projectRoot(), 'tui/docs/cli.md'), 'utf8');
    const [, example] = /^## Copying and deleting folders\n\n```sh\nconcord up\n(.*?)^```/ms.exec(page) ?? [];
    expect(await run(`cp -r public configs\n${example}diff -r public copy`)).to.include({ code: 0, err: '' });
    expect(await resultOf('ls site/ --removed')).to.have.length(5);
    expect(await resultOf('rm site --recursive --purge --yes')).to.include({ files: 5 });
    expect(await resultOf('ls --removed')).to.deep.equal([]);
  });

  it('fails a batch step that meets an invalid name, and stores the other files', async () => {
    await start(1, 5);
    writeFileSync(join(cluster.directory, 'public/line\nbreak'), '');
    writeFileSync(join(cluster.directory, 'steps.txt'), 'put public site --recursive\n');
    const { code, out, err } = await run('concord run steps.txt');
    expect([code, (out + err).includes('BAD_PATH')], out + err).to.deep.equal([1, true]);
    expect(await resultOf('ls site/')).to.have.length(5);
    expect((await run('concord put public site')).err).to.include('concord put public site --recursive');
  });

  it('sets, keeps and shows the expiry of a file', async () => {
    await start(1, 0);
    await run('echo a | concord put - export --expire 1h; echo b | concord append - export');
    const { expires } = await resultOf('stat export');
    expect(Date.parse(expires)).to.be.closeTo(Date.now() + 3_600_000, 600_000);
    expect((await run('concord ls')).out).to.match(new RegExp(` expires\\n.* ${expires}\\n$`));
    await run('echo c | concord append - export --expire never');
    expect(await resultOf('stat export')).to.include({ expires: null });
  });
});
