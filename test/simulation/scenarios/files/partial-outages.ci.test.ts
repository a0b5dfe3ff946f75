/** Tests file transfers while one node or one connection is unavailable. All times are simulated. */
import { expect } from 'chai';
import { ConnectionSlots } from '../../../../node/network/connection-slots.js';
import type { Files } from '../../../../protocol/client/files/types.js';
import { Link } from '../../../../protocol/client/links/link.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError, type ErrorCode } from '../../../../protocol/errors.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader, startCluster } from '../scenario-helpers.js';
import { pseudoRandomBytes } from './file-client.js';

const LARGE = pseudoRandomBytes(1_200_000);
const TIMEOUT = { timeout_ms: 3000 };

describe('file transfers during a partial outage', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  const { send } = Link.prototype;
  const { take } = ConnectionSlots.prototype;

  const run = <T>(call: Promise<T>) => cluster.result(call);
  const read = async (...args: Parameters<Files['get']>) => Buffer.concat(await client.files.get(...args).toArray());

  async function durationOf(call: () => Promise<unknown>): Promise<number> {
    const start_ms = cluster.time.now();
    await call();
    return cluster.time.now() - start_ms;
  }

  async function checkLargeTransfers(options: { timeout_ms: number; node?: string }): Promise<void> {
    expect((await run(read('large', options))).equals(LARGE)).to.equal(true);
    await run(client.files.put('new', pseudoRandomBytes(200_000, 2), options));
    await run(client.files.append('new', pseudoRandomBytes(100_000, 3), options));
  }

  function refuseConnections(code: ErrorCode): void {
    ConnectionSlots.prototype.take = () => new ConcordError(code);
  }

  afterEach(() => {
    Link.prototype.send = send;
    ConnectionSlots.prototype.take = take;
  });

  beforeEach(async () => {
    cluster = await startCluster();
    const writer = await run(cluster.client('writer'));
    await run(writer.files.put('large', LARGE, { copies: 'all' }));
    await run(writer.close());
    client = await run(cluster.client('client', { nodes: [cluster.address('n1')] }));
    await run(client.files.put('small', Buffer.from('small')));
    await cluster.advance(1000);
  });

  it('transfers large files after the only seed node has failed', async () => {
    await makeLeader(cluster, 'n2', ...cluster.groups);
    cluster.kill('n1');
    await cluster.advance(3000);
    await checkLargeTransfers(TIMEOUT);
  });

  for (const node of ['', 'n2'])
    it(`transfers large files at ${node || 'any node'} if the nodes refuse further connections`, async () => {
      refuseConnections('TOO_MANY_CONNECTIONS');
      await checkLargeTransfers({ ...TIMEOUT, ...(node && { node }) });
    });

  describe('with a frozen follower', () => {
    beforeEach(async () => {
      await run(read('large'));
      await cluster.advance(1500);
    });

    for (const [method, size] of [
      ['put', 60_000],
      ['append', 60_000],
      ['append', 200_000],
    ] as const)
      it(`lets a write pass 40 calls of ${method} with ${size} bytes that wait for copies on all nodes`, async () => {
        cluster.pause('n3');
        const write = (i: number, options = {}) => client.files[method](`${i}`, pseudoRandomBytes(size, i), options);
        const waiting = Promise.all(Array.from({ length: 40 }, (_, i) => write(i, { copies: 'all' })));
        await cluster.advance(300);
        expect(await durationOf(() => run(write(40)))).to.be.below(300);
        cluster.resume('n3');
        for (const { missing } of await run(waiting)) expect(missing).to.deep.equal([]);
      });

    it('lets a download pass one that is pinned to the follower', async () => {
      const pinned = client.files.get('large', { node: 'n3' });
      await run(pinned.file);
      cluster.pause('n3');
      pinned.toArray().catch(() => {});
      await cluster.advance(300);
      expect(await durationOf(() => run(read('large', { end: 10 })))).to.be.below(600);
    });
  });

  it('ends a small put after its timeout, although the nodes respond to pings', async () => {
    Link.prototype.send = function (message, bytes) {
      if (message.kind !== 'file_stage' && message.kind !== 'chunk_write') send.call(this, message, bytes);
    };
    const put = () => expectFailure(cluster, client.files.put('new', Buffer.from('new'), TIMEOUT));
    expect(await durationOf(put)).to.be.within(2900, 3600);
  });

  it('gives a small put only its remaining time after a node has rejected it', async () => {
    Link.prototype.send = function (message, bytes) {
      if (message.kind !== 'chunk_write') send.call(this, message, bytes);
    };
    cluster.isolate('n1');
    const put = () => expectFailure(cluster, client.files.put('new', Buffer.from('new'), { timeout_ms: 8000 }));
    expect(await durationOf(put)).to.be.within(7900, 8600);
  });

  it('ends a large put that gets no connection one timeout after the last progress', async () => {
    refuseConnections('STOPPING');
    const put = async () => {
      const large = client.files.put('new', pseudoRandomBytes(200_000, 2), TIMEOUT);
      await cluster.advance(500);
      await run(client.files.put('small', Buffer.from('again')));
      await expectFailure(cluster, large);
    };
    expect(await durationOf(put)).to.be.within(3000, 4000);
  });
});
