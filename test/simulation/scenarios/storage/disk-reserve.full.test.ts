/** Tests the disk reserve on small disks: nodes refuse new data in time, and resume once data is removed. */
import { expect } from 'chai';
import { SECTOR_BYTES } from '../../../../node/storage/log-format.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, waitForConvergence } from '../scenario-helpers.js';

const DISK_BYTES = 8 << 20;
const RESERVE_BYTES = DISK_BYTES / 4;
const BODY = Buffer.alloc(50_000, 1);
const RECOVERY_MS_MAX = 60_000;

describe('the disk reserve', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  /** Starts a node for each disk size, with default segments that are larger than the disks. n1 leads. */
  async function start(...sizes: readonly number[]): Promise<void> {
    cluster = new SimulatedCluster(1, { nodeIds: sizes.map((_, i) => `n${i + 1}`), segment_bytes: 16 << 20 });
    for (const [i, size] of sizes.entries()) {
      const { faults } = cluster.disk(`n${i + 1}`);
      faults.total_bytes = size;
      faults.setFreeSpace(size);
    }
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await cluster.result(cluster.client('a'));
  }

  const spaceOf = (id: string) => cluster.node(id).state().space;
  const enqueue = () => client.queue().enqueue(BODY);
  const appliedOf = (id: string) => cluster.replica(id, 's0')?.applied ?? 0;

  /** Runs `writers` loops of writes until each gets an error, which must be NO_SPACE. Returns the acknowledged count. */
  async function fill(write: (n: number) => Promise<unknown>, writers = 1): Promise<number> {
    let started = 0;
    let acknowledged = 0;
    const run = async (): Promise<never> => {
      for (; ; acknowledged++) await write(started++);
    };
    const errors = Array.from({ length: writers }, () => run().catch((error: ConcordError) => error));
    for (const error of await cluster.result(Promise.all(errors)))
      expect(error).to.include({ code: 'NO_SPACE', definite: true });
    return acknowledged;
  }

  async function waitUntilAccepting(): Promise<void> {
    await cluster.until(() => cluster.ids.every((id) => spaceOf(id) === 'ok'), RECOVERY_MS_MAX);
    await cluster.advance(100);
  }

  for (const nodes of [1, 3]) {
    it(`accepts as many messages after each purge as at first, on ${nodes} of ${nodes} full disks`, async () => {
      await start(...Array<number>(nodes).fill(DISK_BYTES));
      for (let round = 0; round < 3; round++) {
        const stored = await fill(enqueue, 4);
        expect(stored * BODY.length).to.be.closeTo(DISK_BYTES - RESERVE_BYTES, RESERVE_BYTES / 4);
        expect(await cluster.result(client.queue().size())).to.equal(stored);
        await cluster.result(client.queue().purge());
        await waitUntilAccepting();
      }
    });
  }

  it('keeps the reserve under a burst that is larger than the disk', async () => {
    await start(DISK_BYTES, DISK_BYTES, DISK_BYTES);
    const stored = await fill(enqueue, 200);
    await cluster.advance(5000);
    for (const id of cluster.ids) expect(cluster.disk(id).faults.free_bytes, id).to.be.above(RESERVE_BYTES / 2);
    expect(await cluster.result(client.queue().size())).to.equal(stored);
  });

  it('refuses cache writes with memory durability in time, and resumes once the keys are deleted', async () => {
    await start(DISK_BYTES, DISK_BYTES, DISK_BYTES);
    const cache = client.cache<Buffer>({ durability: 'memory' });
    const stored = await fill((n) => cache.set(`k${n}`, BODY));
    await cluster.advance(5000);
    for (const id of cluster.ids) expect(cluster.disk(id).faults.free_bytes, id).to.be.above(RESERVE_BYTES / 2);
    for (let n = 0; n < stored; n++) {
      expect(await cluster.result(cache.get(`k${n}`)), `k${n}`).to.have.lengthOf(BODY.length);
      await cluster.result(cache.delete(`k${n}`));
    }
    await waitUntilAccepting();
    await cluster.result(cache.set('again', BODY));
  });

  it('serves locks, semaphores and new sessions for longer than the log could grow, while it refuses data', async () => {
    await start(DISK_BYTES);
    await cluster.result(client.semaphore('pool').setLimit(1));
    await fill(enqueue);
    const late = await cluster.result(cluster.client('late'));
    await cluster.result(late.semaphore('pool').acquire());
    // Each command takes at least one sector of the log.
    for (let bytes = 0; bytes < 2 * RESERVE_BYTES; bytes += 2 * SECTOR_BYTES) {
      const lock = await cluster.result(late.lock('deploy').acquire());
      await cluster.result(lock.release());
    }
    expect(spaceOf('n1')).to.equal('low');
  });

  it('reports a nearly full disk from the refusal of a file until the file fits', async () => {
    await start(DISK_BYTES);
    await fill((n) => client.files.put(`f${n}`, Buffer.alloc(700_000, n)));
    await cluster.advance(5000);
    expect(spaceOf('n1')).to.equal('low');
    await cluster.result(enqueue());
    cluster.disk('n1').faults.setFreeSpace(DISK_BYTES / 2);
    await waitUntilAccepting();
  });

  it('logs the start and the end of a refusal once each', async () => {
    await start(DISK_BYTES);
    await fill(enqueue, 4);
    await cluster.advance(5000);
    await cluster.result(client.queue().purge());
    await waitUntilAccepting();
    const events = cluster.trace.flatMap((line) => /\w+ new data/.exec(line) ?? []);
    expect(events).to.deep.equal(['refusing new data', 'accepting new data']);
  });

  for (const isPurged of [false, true])
    it(`recovers a disk that a node without a reserve has filled, ${isPurged ? 'after' : 'before'} the purge`, async () => {
      // On a disk that seems large, the node lays out its log as release 0.3.0 does: long segments, all retained.
      await start(1 << 30);
      const stored = 100;
      for (let n = 0; n < stored; n++) await cluster.result(enqueue());
      await cluster.advance(10_000);
      if (isPurged) await cluster.result(client.queue().purge());
      cluster.kill('n1');
      const disk = cluster.disk('n1');
      disk.erase(cluster.machine('n1').segments().at(-1) ?? '');
      disk.faults.total_bytes -= disk.faults.free_bytes;
      disk.faults.setFreeSpace(0);
      cluster.start('n1');
      expect(await cluster.result(client.queue().size())).to.equal(isPurged ? 0 : stored);
      await cluster.result(client.queue().purge());
      await waitUntilAccepting();
      expect((await fill(enqueue)) * BODY.length).to.be.above(disk.faults.total_bytes / 2);
    });

  it('gives the space of the preallocated segment to a checkpoint if another program has used the reserve', async () => {
    await start(8 * DISK_BYTES);
    await cluster.result(client.queue().enqueue(Buffer.alloc(100_000)));
    cluster.disk('n1').faults.setFreeSpace(0);
    await cluster.until(() => cluster.machine('n1').checkpoint('s0')?.index === appliedOf('n1'), RECOVERY_MS_MAX);
  });

  describe('of a follower with a smaller disk', () => {
    /** Stores twice as much as the disk of n3 holds. */
    async function overfill(): Promise<void> {
      for (let n = 0; n < (2 * DISK_BYTES) / BODY.length; n++) await cluster.result(enqueue());
      await cluster.advance(40_000);
      expect(appliedOf('n3')).to.be.below(appliedOf('n1'));
      // The follower has discarded its obsolete state, so the disk is not full, but the snapshot does not fit.
      expect(cluster.machine('n3').checkpoint('s0')?.isDiscarded).to.equal(true);
      expect(spaceOf('n3')).to.equal('low');
      expect(cluster.node('n3').state().groups['s0']?.incoming?.problem).to.equal('space');
      expect(cluster.disk('n3').faults.free_bytes).to.be.above(RESERVE_BYTES / 8);
    }

    async function expectRecoveryAfterPurge(): Promise<void> {
      await cluster.result(client.queue().purge());
      await cluster.until(() => appliedOf('n3') === appliedOf('n1'), RECOVERY_MS_MAX);
      await waitUntilAccepting();
      expect(await waitForConvergence(cluster)).to.equal(true);
      cluster.kill('n2');
      await cluster.result(enqueue());
    }

    it('lets the follower catch up after a purge, although the entries in the leader log do not fit', async () => {
      await start(1 << 30, 1 << 30, DISK_BYTES);
      await overfill();
      expect(cluster.replica('n1', 's0')?.raft.log.first).to.equal(1);
      await expectRecoveryAfterPurge();
    });

    it('lets the follower catch up after a purge, although the other disks have filled up too', async () => {
      await start(3 * DISK_BYTES, 3 * DISK_BYTES, DISK_BYTES);
      await overfill();
      await fill(enqueue);
      await cluster.advance(20_000);
      await expectRecoveryAfterPurge();
    });
  });

  it('delays new data for a slow follower, which therefore needs no snapshot', async () => {
    await start(DISK_BYTES, DISK_BYTES, DISK_BYTES);
    cluster.disk('n3').faults.slow({ operation: 'sync', path: '/log/', ms: 200 });
    await fill(enqueue, 4);
    expect(await waitForConvergence(cluster)).to.equal(true);
    expect(cluster.trace.filter((line) => /snapshot/.test(line))).to.deep.equal([]);
  });

  it('keeps accepting data if the disk of a follower hangs', async () => {
    await start(DISK_BYTES, DISK_BYTES, DISK_BYTES);
    cluster.disk('n3').faults.slow({ operation: 'sync', path: '/log/', ms: 1e6 });
    expect((await fill(enqueue)) * BODY.length).to.be.above(DISK_BYTES / 2);
  });
});
