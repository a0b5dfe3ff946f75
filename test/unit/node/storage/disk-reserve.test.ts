import { expect } from 'chai';
import { DiskReserve } from '../../../../node/storage/disk-reserve.js';
import { stub } from '../../../support/stub.js';

const DISK_BYTES = 100 << 20;

function measure(freeBytes: number, unusedBytes: number) {
  const unfinished = { messages: 0, bytes: 0 };
  const reserve = new DiskReserve(
    stub({ totalBytes: (_, done) => done(null, DISK_BYTES), freeBytes: (_, done) => done(null, freeBytes) }),
    '/data',
    DISK_BYTES,
    {
      now: () => 0,
      usage: () => ({ unusedBytes, unfinished, dirtyBytes: 0, unappliedBytes: 0, isCheckpointBlocked: false }),
      logFileBytes: () => 0,
      storedBytes: () => 0,
      isWriteBlocked: () => false,
      isCheckpointing: () => false,
      onQuotaFound() {},
      leaderCount: () => 1,
      onMeasured() {},
      onRefusalChanged() {},
    },
  );
  reserve.poll(0);
  return reserve;
}

describe('disk reserve', () => {
  it('counts the unused pages of the state store as available while the log has space', () => {
    const { reserveBytes } = measure(DISK_BYTES, 0).space;
    expect(measure(reserveBytes / 2, 0).isRefusing).to.equal(true);
    expect(measure(reserveBytes / 2, reserveBytes).isRefusing).to.equal(false);
    expect(measure(0, 2 * reserveBytes).isRefusing).to.equal(true);
  });

  it('delays a burst of commands before their data would use the reserve', () => {
    const { reserveBytes } = measure(DISK_BYTES, 0).space;
    const reserve = measure(reserveBytes + 2_000_000, 0);
    const admissions = Array.from({ length: 100 }, () => reserve.admitCommand(100_000));
    expect(admissions.lastIndexOf('admitted')).to.be.within(0, 20);
    expect(admissions.at(-1)).to.equal('backlog');
  });
});
