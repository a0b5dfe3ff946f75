/** Tests when a node treats its state store as corrupt. */
import { expect } from 'chai';
import { OPEN_ATTEMPTS_MAX } from '../../../../node/storage/crash-guard.js';
import { StorageError } from '../../../../node/storage/errors.js';
import { patch } from '../../../support/stub.js';
import { STEP_TIMEOUT_MS, startCluster, waitForConvergence } from '../scenario-helpers.js';

describe("a node's state store", () => {
  it('is kept if kills have interrupted several starts in a row', async () => {
    const cluster = await startCluster();
    await waitForConvergence(cluster);
    // A simulated store has no file on the disk, and a start counts as an attempt only if that file exists.
    cluster
      .disk('n3')
      .mount()
      .open('/n3/base/data.mdb', { create: true }, () => {});
    await cluster.advance(10);
    for (let attempt = 1; attempt <= OPEN_ATTEMPTS_MAX; attempt++) {
      cluster.kill('n3');
      cluster.start('n3');
      await cluster.until(() => cluster.disk('n3').paths().includes(`/n3/base/opening-${attempt}`), STEP_TIMEOUT_MS);
    }
    cluster.kill('n3');
    cluster.start('n3');
    await cluster.until(() => cluster.replica('n3', 's0')?.raft.leader === 'n1', STEP_TIMEOUT_MS);
    expect(cluster.faultCounts.has('damaged')).to.equal(false);
  });

  it('stops the node with a fatal error if applying an entry reads a corrupt row', async () => {
    const cluster = await startCluster();
    const client = await cluster.result(cluster.client('a'));
    await waitForConvergence(cluster);
    const error = new StorageError('ROT', '/n3/base/data.mdb', 0, 'a row has a wrong checksum');
    cluster.machine('n3').recordCorruption();
    patch(cluster.node('n3').groups.coordination.machine, {
      applyEntry() {
        throw error;
      },
    });
    await cluster.result(client.queue().enqueue('opens a session'));
    await cluster.until(() => !cluster.isUp('n3'), STEP_TIMEOUT_MS);
    expect(cluster.machine('n3').exitError).to.equal(error);
  });
});
