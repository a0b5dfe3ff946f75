import { expect } from 'chai';
import type { StoreUsage } from '../../../../node/environment/state-store.js';
import { LongReaders } from '../../../../node/storage/long-readers.js';

const LIMITS = { spareBytes: 1000, toleratedBytes: 50 };

function createFixture(unusedBytes: number) {
  let usage: StoreUsage = { fileBytes: 5000, unusedBytes };
  const aborted: string[] = [];
  const openReaders = new Set<object>();
  const read = () => {
    const reader = { next: () => [], close: () => void openReaders.delete(reader) };
    openReaders.add(reader);
    return reader;
  };
  const readers = new LongReaders({ read, usage: () => usage, isDiskFull: false }, () => {});
  const open = (group: string) =>
    readers.open({ task: 'backup', group, space: 1, onAborted: () => aborted.push(group) }).read(null);
  const hold = (heldBytes: number, fileBytes = 5000) => {
    usage = { fileBytes, unusedBytes: Math.max(0, unusedBytes - heldBytes), pinnedBytes: heldBytes, heldBytes };
  };
  return { readers, open, hold, aborted, openReaders };
}

describe('long readers of the state store', () => {
  it('aborts a reader that holds more than half of the spare space', () => {
    const { readers, open, hold, aborted, openReaders } = createFixture(1000);
    open('s0');
    hold(500);
    expect(readers.enforce(LIMITS)).to.equal(false);
    hold(501);
    expect(readers.enforce(LIMITS)).to.equal(true);
    expect([aborted, openReaders.size, readers.reclaimableBytes]).to.deep.equal([['s0'], 0, 0]);
  });

  it('aborts a reader at a quarter of the spare space if it grows the file', () => {
    const { readers, open, hold } = createFixture(0);
    open('s0');
    hold(250, 5250);
    expect(readers.enforce(LIMITS)).to.equal(false);
    hold(251, 5251);
    expect(readers.enforce(LIMITS)).to.equal(true);
  });

  it('keeps a reader if only new rows grow the file', () => {
    const { readers, open, hold } = createFixture(0);
    open('s0');
    hold(10, 9000);
    expect(readers.enforce({ ...LIMITS, spareBytes: 0 })).to.equal(false);
  });

  it('keeps a reader on a full disk until it exceeds the tolerance', () => {
    const { readers, open, hold } = createFixture(0);
    open('s0');
    hold(50, 5050);
    expect(readers.enforce({ ...LIMITS, spareBytes: -100 })).to.equal(false);
    hold(51, 5051);
    expect(readers.enforce({ ...LIMITS, spareBytes: -100 })).to.equal(true);
  });

  it('throws from an aborted reader instead of ending its rows early', () => {
    const { readers, open, hold } = createFixture(1000);
    const reader = open('s0');
    hold(1000);
    readers.enforce(LIMITS);
    expect(() => reader.next(1)).to.throw('the backup of s0 was aborted');
  });
});
