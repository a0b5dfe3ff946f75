/** Tests when group commit considers the disk slow, which enables proposal batching. */
import { expect } from 'chai';
import type { RaftGroup } from '../../../../../node/raft/group.js';
import { GroupCommit } from '../../../../../node/replication/groups/group-commit.js';
import type { WriteAheadLog } from '../../../../../node/storage/write-ahead-log.js';
import { stub } from '../../../../support/stub.js';

/** Runs one write for each duration, and returns whether the disk then counts as slow. */
function isSlowAfter(syncTimes_ms: readonly number[]): boolean {
  let now = 0;
  const remaining = [...syncTimes_ms];
  const append: WriteAheadLog['append'] = (_, done) => {
    now += remaining.shift() ?? 0;
    done([]);
  };
  const takeWrite = () => ({ sequence: 1, hardState: null, start: null, batches: [] });
  const group = stub<RaftGroup>({ takeWrite, onWriteDurable() {} });
  const commit = new GroupCommit(
    { append } as WriteAheadLog,
    () => now,
    () => {},
    () => true,
  );
  while (remaining.length > 0) commit.writePending(() => [group]);
  return commit.isDiskSlow;
}

describe('group commit', () => {
  const slowSyncs = (count: number) => new Array<number>(count).fill(2);

  it('considers the disk slow after eight consecutive slow syncs', () => {
    expect([isSlowAfter(slowSyncs(7)), isSlowAfter(slowSyncs(8))]).to.deep.equal([false, true]);
  });

  it('considers the disk fast again after one fast sync', () => {
    expect(isSlowAfter([...slowSyncs(20), 0.3, 2])).to.equal(false);
  });
});
