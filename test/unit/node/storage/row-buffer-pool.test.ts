/** Tests that the buffers of one checkpoint are reused for the next checkpoint, and then freed. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { RowBufferPool } from '../../../../node/storage/row-buffer-pool.js';

const createBuffers = (count: number, bytes = 1 << 20) => Array.from({ length: count }, () => new ArrayBuffer(bytes));
/** Counts the buffers that are not freed. A freed buffer has length 0. */
const countAllocated = (buffers: readonly ArrayBuffer[]) => buffers.filter(({ byteLength }) => byteLength > 0).length;

describe('pool of reusable checkpoint buffers', () => {
  it('returns each buffer only once', () => {
    const pool = new RowBufferPool();
    const buffers = createBuffers(2);
    pool.recycle(buffers);
    expect([pool.take()?.buffer, pool.take()?.buffer]).to.have.members(buffers);
    expect(pool.take()).to.equal(undefined);
    pool.close();
    expect(countAllocated(buffers), 'buffers that were taken are not freed').to.equal(2);
  });

  it("keeps only the last checkpoint's buffers, up to 32 MiB", () => {
    const pool = new RowBufferPool();
    const [older, newer] = [createBuffers(2), createBuffers(40)];
    pool.recycle(older);
    pool.recycle(newer);
    expect([countAllocated(older), countAllocated(newer)]).to.deep.equal([0, 32]);
    pool.close();
    expect(countAllocated(newer)).to.equal(0);
  });

  it('frees its buffers if no checkpoint follows', async () => {
    const buffers = createBuffers(2);
    new RowBufferPool(1).recycle(buffers);
    expect(countAllocated(buffers)).to.equal(2);
    // Timers fire in deadline order, so the pool's 1 ms timer fires first.
    await sleep(5);
    expect(countAllocated(buffers)).to.equal(0);
  });
});
