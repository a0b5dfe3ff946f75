/** Tests the unflushed writes that a backup replica holds for other caches. */
import { expect } from 'chai';
import { BackupRecords } from '../../../../node/cache/backup-records.js';

const record = (version: number) => ({ value: Buffer.from('value'), version, expiresAt_ms: Number.POSITIVE_INFINITY });

describe('records of a backup replica', () => {
  it('rejects further writes of an owner whose records were sealed for recovery, but not of other owners', () => {
    const [failedOwner, otherOwner] = [7, 8];
    const records = new BackupRecords(1 << 20);
    expect(records.store(failedOwner, 'key', record(1))).to.equal(true);
    records.seal(failedOwner);
    expect(records.store(failedOwner, 'key', record(2))).to.equal(false);
    expect(records.recordsOf(failedOwner).get('key')?.version).to.equal(1);
    expect(records.store(otherOwner, 'other key', record(1))).to.equal(true);
  });
});
