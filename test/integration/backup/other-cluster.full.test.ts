/** Tests that a backup identifies its cluster, and never replaces the backup of another cluster. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { BackupWriter } from '../../../protocol/backup/backup-format.js';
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

  it("replaces a backup without an identity, and then the cluster's own", async () => {
    writeFileSync(pathOf('own'), new BackupWriter().begin('concord', 1));
    expect(await run('concord backup own; concord backup own; concord backup --verify own')).to.include({ code: 0 });
    expect(readFileSync(pathOf('own')).includes(identityOf('n1'))).to.equal(true);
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
    expect(await run('concord-node recover --output mine n1')).to.include({ code: 0 });
    expect(readFileSync(pathOf('mine')).includes(identityOf('n1'))).to.equal(true);
    await shared().cluster.start();
  });
});
