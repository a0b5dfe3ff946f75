/** Tests that a backup identifies its cluster, and never replaces the backup of another cluster. */
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { BackupWriter } from '../../../protocol/backup/backup-format.js';
import { readCodeBlocks } from '../../machines/runbooks/code-blocks.js';
import { useSharedCluster } from '../../support/processes/cluster.js';
import { runBash } from '../../support/processes/shell.js';

describe('a backup over an existing backup', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ nodes: 1 });
  const pathOf = (name: string) => join(shared().cluster.directory, name);
  const run = (line: string) =>
    runBash(shared().cluster.directory, `set -e; ${line}`, { CONCORD_CONNECT: shared().cluster.addresses.join() });
  const identityOf = (node: string): string =>
    JSON.parse(readFileSync(pathOf(`${node}/identity.json`), 'utf8')).cluster;

  async function expectRefusal(line: string, file: string): Promise<void> {
    const before = readFileSync(pathOf(file));
    const { code, err } = await run(line);
    expect([code, /another cluster.*move that file away/.test(err)], `${line}: ${err}`).to.deep.equal([1, true]);
    expect(readFileSync(pathOf(file)).equals(before), line).to.equal(true);
  }

  it("replaces the cluster's own backup, whose verification names the cluster", async () => {
    const { code, out } = await run(
      'concord backup own; concord backup own; concord --json backup --verify own > json',
    );
    expect(code, out).to.equal(0);
    expect(JSON.parse(readFileSync(pathOf('json'), 'utf8')).result.cluster).to.equal(identityOf('n1'));
    expect((await run('concord backup --verify own')).out).to.include(identityOf('n1'));
  });

  it('keeps a backup that does not identify its cluster, even with --force', async () => {
    const unidentified = new BackupWriter().begin('concord', 1);
    for (const contents of [unidentified, unidentified.subarray(0, 14)]) {
      writeFileSync(pathOf('old'), contents);
      await expectRefusal('concord backup old --force', 'old');
    }
  });

  it("keeps the newest 7 backups with the manual's script", async () => {
    const script = readCodeBlocks('backup')[0]?.text.replace('--connect concord ', '');
    const { code, err } = await run(`mkdir daily; cd daily; touch 2020010{1..8}T000000Z.backup; ${script}`);
    expect(code, err).to.equal(0);
    const names = readdirSync(pathOf('daily')).sort();
    expect([names.length, names[0]]).to.deep.equal([7, '20200103T000000Z.backup']);
  });

  it('keeps the backup of another cluster, even with --force, in a directory or behind a link', async () => {
    // The client of a new cluster can connect before the cluster has an identity.
    await run('mkdir nightly; concord backup nightly --temp; ln -s nightly/concord.backup link');
    for (const target of ['nightly', 'link', 'link --force', 'link --allow-missing-shards', 'link --temp'])
      await expectRefusal(`concord backup ${target}`, 'nightly/concord.backup');
  });

  it('lets `recover` replace only a backup of the recovered cluster', async () => {
    await run('concord backup mine; concord backup other --temp');
    await shared().cluster.kill();
    await expectRefusal('concord-node recover --output other n1', 'other');
    writeFileSync(pathOf('old'), new BackupWriter().begin('concord', 1));
    await expectRefusal('concord-node recover --output old n1', 'old');
    expect(await run('umask 022; concord-node recover --output - n1 > redirected')).to.include({ code: 0 });
    expect(statSync(pathOf('redirected')).mode & 0o777).to.equal(0o600);
    expect(await run('concord-node recover --output mine n1')).to.include({ code: 0 });
    expect(readFileSync(pathOf('mine')).includes(identityOf('n1'))).to.equal(true);
    await shared().cluster.start();
  });
});
