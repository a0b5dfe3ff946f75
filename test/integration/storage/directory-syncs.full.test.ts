/** Tests the programs in a directory whose sync is unsupported, as in some shared folders, or has an I/O error. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { useSharedCluster } from '../../support/processes/cluster.js';
import { runBash } from '../../support/processes/shell.js';

const PRELOAD = new URL('../../support/processes/failing-directory-sync.js', import.meta.url);

describe('a directory that cannot be synced', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ nodes: 1 });
  const folder = () => join(shared().cluster.directory, 'folder');
  const runFailing = (code: string, line: string) =>
    runBash(folder(), line.replace('CONNECT', `--connect ${shared().cluster.addresses.join()}`), {
      NODE_OPTIONS: `--import=${PRELOAD}`,
      FAILING_SYNC_DIRECTORY: folder(),
      FAILING_SYNC_CODE: code,
      TMPDIR: folder(),
    });
  const SAVING_COMMANDS = {
    backup: 'concord CONNECT backup a.backup',
    get: 'concord CONNECT get photo photo',
    certs: 'rm -rf certs; concord certs certs',
    recover: 'concord-node recover --output r.backup ../stopped',
  };

  before(async () => {
    const { cluster, client } = shared();
    mkdirSync(folder());
    await client.files.put('photo', Buffer.from('pixels'));
    await cluster.node('n1').stop();
    await runBash(cluster.directory, 'cp -a n1 stopped');
    await cluster.start();
  });

  for (const [name, line] of Object.entries(SAVING_COMMANDS)) {
    it(`lets ${name} succeed if the file system does not support the sync`, async () => {
      const { code, err } = await runFailing('EINVAL', line);
      expect(code, err).to.equal(0);
    });

    it(`fails ${name} if the sync ends with an I/O error`, async () => {
      const { code, err } = await runFailing('EIO', line);
      expect(code, err).to.equal(1);
      expect(err).to.match(/was written, but may not survive a power failure: .* cannot be synced: i\/o error/);
    });
  }

  it('can hold the trial restore of backup --verify', async () => {
    const { code, err } = await runFailing('ENOTSUP', `${SAVING_COMMANDS.backup} && concord backup --verify a.backup`);
    expect(code, err).to.equal(0);
  });

  for (const flags of ['', '--from a.backup'])
    it(`stops \`concord-node ${flags}\` with a message that names the directory and the cause`, async () => {
      const node = `concord-node --id m1 --listen 127.0.0.1:1 --peers m1=127.0.0.1:1 --data data ${flags}`;
      const { code, err } = await runFailing('EINVAL', `rm -rf data; ${SAVING_COMMANDS.backup} && ${node}`);
      expect(code, err).to.equal(1);
      expect(err).to.include(`the file system of ${folder()}`).and.include('cannot sync a directory (EINVAL)');
    });
});
