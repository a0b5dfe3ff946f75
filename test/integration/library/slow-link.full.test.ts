/** Tests concurrent file transfers between a real client and a real node over a slow link. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { expect } from 'chai';
import { useClusters } from '../../support/processes/cluster.js';
import { ThrottledProxy } from '../../support/processes/throttled-proxy.js';
import { until } from '../../support/until.js';

const FILES = 12;
const FILE_BYTES = 1_200_000;
/** Far less than the time that all files take together. */
const TIMEOUT = { timeout_ms: 3000 };

describe('file transfers over a slow link', function () {
  this.timeout(180_000);
  const createCluster = useClusters();

  it('take turns, send each byte once, and let a small file pass', async () => {
    const cluster = await createCluster({ nodes: 1 });
    await cluster.start();
    using proxy = await ThrottledProxy.open(cluster.addresses.join());
    const { files } = await cluster.client({ nodes: [proxy.address] });
    await files.put('logo', randomBytes(2000));
    proxy.bytes_per_s = 1_000_000;
    const contents = Array.from({ length: FILES }, () => randomBytes(FILE_BYTES));

    const transferAll = async (direction: 'up' | 'down', transfer: (data: Buffer, path: string) => Promise<void>) => {
      const counter = proxy[direction];
      const before = counter.bytes;
      const all = Promise.all(contents.map((data, i) => transfer(data, `photo-${i}`)));
      await until('the link is busy', () => counter.bytes - before > FILE_BYTES);
      const beforeSmall = counter.bytes;
      await files.put('logo', await buffer(files.get('logo')));
      expect(counter.bytes - beforeSmall, 'bytes ahead of the small file').to.be.below(2 * FILE_BYTES);
      await all;
      expect((counter.bytes - before) / (FILES * FILE_BYTES)).to.be.within(1, 1.02);
    };
    await transferAll('up', async (data, path) => {
      const file = join(cluster.directory, path);
      writeFileSync(file, data);
      await files.put(path, { file }, TIMEOUT);
    });
    await transferAll('down', async (data, path) => {
      expect((await buffer(files.get(path, TIMEOUT))).equals(data)).to.equal(true);
    });
  });
});
