/** Tests that the offline commands end with an error, instead of waiting for space, if their disk is too small. */
import { randomBytes } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { expect } from 'chai';
import { describeIf } from '../../support/conditional-tests.js';
import { useClusters } from '../../support/processes/cluster.js';
import { runBash } from '../../support/processes/shell.js';
import { CAN_MOUNT_SMALL_DISK, SmallDisk } from '../../support/processes/small-disk.js';

const DISK_BYTES = 2 << 20;
const BODY = randomBytes(100_000);

describeIf({ 'user namespaces': CAN_MOUNT_SMALL_DISK }, 'a disk that is smaller than the data', function () {
  this.timeout(120_000);
  const createCluster = useClusters();
  let disk: SmallDisk;

  beforeEach(async () => {
    disk = await SmallDisk.mount(DISK_BYTES);
  });

  afterEach(() => disk.remove());

  async function startWithMessages() {
    const cluster = await createCluster({ nodes: 1 });
    await cluster.start();
    const queue = (await cluster.client()).queue('jobs');
    for (let bytes = 0; bytes < 2 * DISK_BYTES; bytes += BODY.length) await queue.enqueue(BODY);
    return cluster;
  }

  it('fails a restore, and leaves no partial state', async () => {
    const cluster = await startWithMessages();
    await runBash(cluster.directory, `concord --connect ${cluster.addresses.join()} backup all`);
    await cluster.stop('n1');
    const data = `${disk.path}/data`;
    const flags = ['--from', `${cluster.directory}/all`];
    const { code, stderr } = await cluster.node('n1').startExpectingExit({ data, flags });
    expect(code).to.equal(1);
    expect(stderr).to.match(/the backup does not fit in .*Nothing was restored/);
    expect(readdirSync(`${data}/base`)).to.deep.equal([]);
  });

  it('fails `recover`', async () => {
    const cluster = await startWithMessages();
    await cluster.kill();
    const { code, err } = await runBash(
      cluster.directory,
      `TMPDIR=${disk.path} concord-node recover n1 --output - > all`,
    );
    expect(code).to.equal(1);
    expect(err).to.match(/do not fit in .*No backup was written/);
  });
});
