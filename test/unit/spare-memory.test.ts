/** The memory of one checkpoint serves the next, and is not kept beyond that. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { SpareMemory } from '../../node/storage/spare-memory.js';

const pieces = (count: number, bytes = 1 << 20) => Array.from({ length: count }, () => new ArrayBuffer(bytes));
/** Memory that was freed has no length any more. */
const alive = (some: readonly ArrayBuffer[]) => some.filter(({ byteLength }) => byteLength > 0).length;

describe('spare memory', () => {
  it('hands out each piece once', () => {
    const spare = new SpareMemory();
    const kept = pieces(2);
    spare.keep(kept);
    expect([spare.take()?.buffer, spare.take()?.buffer]).to.have.members(kept);
    expect(spare.take()).to.equal(undefined);
    spare.close();
    expect(alive(kept), 'what was handed out is not freed').to.equal(2);
  });

  it('keeps that of the last checkpoint only, and no more than 32 MiB of it', () => {
    const spare = new SpareMemory();
    const [older, newer] = [pieces(2), pieces(40)];
    spare.keep(older);
    spare.keep(newer);
    expect([alive(older), alive(newer)]).to.deep.equal([0, 32]);
    spare.close();
    expect(alive(newer)).to.equal(0);
  });

  it('is freed when no checkpoint follows', async () => {
    const kept = pieces(2);
    new SpareMemory(1).keep(kept);
    expect(alive(kept)).to.equal(2);
    // Timers ring in the order of their times.
    await sleep(5);
    expect(alive(kept)).to.equal(0);
  });
});
