/** Tests how loading a checkpoint is divided into loop iterations, each of which can take long on a busy node. */
import { expect } from 'chai';
import { forEachPackedRow } from '../../../../../node/environment/packed-rows.js';
import type { StateStore, StoredRow } from '../../../../../node/environment/state-store.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { restoreCheckpoint } from '../../../../../node/replication/checkpoints/restore.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import type { GroupMachine } from '../../../../../node/state-machine/group-machine.js';
import type { Scheduler } from '../../../../../protocol/platform/env.js';
import { stub } from '../../../../support/stub.js';

/** Loads `rows` into `machine`, and returns what each loop iteration has read. */
function load(machine: GroupMachine, rows: readonly StoredRow[]): { reads: number; bytes: number }[] {
  const tasks: (() => void)[] = [];
  let slice = { reads: 0, bytes: 0 };
  const read: StateStore['read'] = (_, after) => {
    const unread = rows.filter(({ key }) => after === null || key.compare(after) > 0);
    const next = (bytes_max: number) => {
      const end = slice.bytes + bytes_max;
      slice.reads++;
      let count = 0;
      for (const { key, value } of unread) {
        if (slice.bytes >= end) break;
        slice.bytes += key.length + value.length;
        count++;
      }
      return unread.splice(0, count);
    };
    return { next, close() {} };
  };
  const scheduler = stub<Scheduler>({ defer: (task) => void tasks.push(task) });
  const source = { scheduler, store: stub<StateStore>({ read }), isClosed: () => false };
  const results: (Error | null)[] = [];
  restoreCheckpoint(source, machine, stub({ space: 1, time: 0 }), (error) => results.push(error));
  const slices = [];
  for (const task of tasks) {
    slice = { reads: 0, bytes: 0 };
    task();
    slices.push(slice);
  }
  expect(results).to.deep.equal([null]);
  return slices;
}

function createRows(count: number, valueBytes: number): StoredRow[] {
  const keyOf = (i: number) => Buffer.from(String(i).padStart(4, '0'));
  return Array.from({ length: count }, (_, i) => ({ key: keyOf(i), value: Buffer.alloc(valueBytes) }));
}

describe('loading a checkpoint', () => {
  it('takes one loop iteration and few reads for an empty shard, although each paged table has a row count', () => {
    const machine = createShardMachine('s0');
    machine.rules.advance(stub({ version: NEWEST_ENTRY_VERSION }));
    machine.enableRowCounts();
    const view = machine.beginCheckpoint();
    const rows: StoredRow[] = [];
    for (let part = view.next(1 << 20); part !== null; part = view.next(1 << 20))
      forEachPackedRow(part, (key, value) => value && rows.push({ key, value }));
    rows.sort((a, b) => a.key.compare(b.key));
    const slices = load(createShardMachine('s0'), rows);
    expect(slices).to.have.length(1);
    expect(slices[0]?.reads).to.be.below(rows.length / 4);
  });

  it('loads exactly the rows that are not skipped, whether a skip ends inside a read or after it', () => {
    const resumeAfterByKey: Record<string, string> = { '0001': '0003', '0005': '0096', '0098': '0098' };
    const loaded: string[] = [];
    const loadRow = (key: Buffer) => {
      loaded.push(key.toString());
      const resumeAfter = resumeAfterByKey[key.toString()];
      return resumeAfter === undefined ? undefined : Buffer.from(resumeAfter);
    };
    load(stub({ loadRow, onRestored() {} }), createRows(100, 20));
    expect(loaded.map(Number)).to.deep.equal([0, 1, 4, 5, 97, 98, 99]);
  });

  it('reads at most 256 KiB and one row in a loop iteration', () => {
    const slices = load(stub({ loadRow: () => undefined, onRestored() {} }), createRows(2000, 1020));
    expect(Math.max(...slices.map(({ bytes }) => bytes))).to.be.at.most(257 << 10);
    expect(slices.reduce((sum, { bytes }) => sum + bytes, 0)).to.equal(2000 << 10);
  });

  it('reads at most 256 times in a loop iteration, even if every row causes a skip', () => {
    const slices = load(stub({ loadRow: (key) => key, onRestored() {} }), createRows(1000, 300));
    expect(Math.max(...slices.map(({ reads }) => reads))).to.be.at.most(256);
  });
});
