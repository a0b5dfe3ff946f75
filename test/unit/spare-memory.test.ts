/** The memory of one checkpoint serves the next, and is not kept beyond that. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { RowBufferPool } from '../../node/storage/spare-memory.js';

const pieces = (count: number, bytes = 1 << 20) => Array.from({ length: count }, () => new ArrayBuffer(bytes));
/** Memory that was freed has no length any more. */
const alive = (some: readonly ArrayBuffer[]) => some.filter(({ byteLength }) => byteLength > 0).length;

describe('pool of reusable checkpoint buffers', () => {
  it('returns each buffer only once', () => {
    const spare = new RowBufferPool();
    const kept = pieces(2);
    spare.recycle(kept);
    expect([spare.take()?.buffer, spare.take()?.buffer]).to.have.members(kept);
    expect(spare.take()).to.equal(undefined);
    spare.close();
    expect(alive(kept), 'buffers that were taken are not freed').to.equal(2);
  });

  it("keeps only the last checkpoint's buffers, up to 32 MiB", () => {
    const spare = new RowBufferPool();
    const [older, newer] = [pieces(2), pieces(40)];
    spare.recycle(older);
    spare.recycle(newer);
    expect([alive(older), alive(newer)]).to.deep.equal([0, 32]);
    spare.close();
    expect(alive(newer)).to.equal(0);
  });

  it('frees its buffers if no checkpoint follows', async () => {
    const kept = pieces(2);
    new RowBufferPool(1).recycle(kept);
    expect(alive(kept)).to.equal(2);
    // Timers ring in the order of their times.
    await sleep(5);
    expect(alive(kept)).to.equal(0);
  });
});
