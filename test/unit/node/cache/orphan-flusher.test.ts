/** Tests when a backup replica flushes the writes of an unresponsive owner. */
import { expect } from 'chai';
import type { BackupRecords } from '../../../../node/cache/backup-records.js';
import { OrphanFlusher } from '../../../../node/cache/orphan-flusher.js';
import type { TimerHeap } from '../../../../protocol/platform/timer-heap.js';
import { stub } from '../../../support/stub.js';

const OWNER = 8;

describe('the flush of orphaned writes', () => {
  it('runs once per absence, and again if the owner has written between two checks', () => {
    let flushes = 0;
    const flusher = new OrphanFlusher(
      { timers: stub<TimerHeap>({ now: () => 0, set() {} }), saveBackedUpRecords: () => void flushes++ },
      { nodeOf: () => 'n2', isUp: () => false, messagesReceivedFrom: () => 0 },
      stub<BackupRecords>({ owners: [OWNER], recordsOf: () => new Map() }),
    );
    flusher.checkOwners();
    flusher.checkOwners();
    expect(flushes).to.equal(1);
    flusher.onRecordStored(OWNER);
    flusher.checkOwners();
    expect(flushes).to.equal(2);
  });
});
