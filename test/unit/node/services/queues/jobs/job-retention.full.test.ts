/** Tests that a stream of keyed jobs leaves nothing behind once retention has dropped them. */
import { expect } from 'chai';
import { encodeTimestampEntry } from '../../../../../../node/engine/log-entries.js';
import { keyPrefixOf } from '../../../../../../node/engine/tables/checkpoint-view.js';
import { Tables } from '../../../../../../node/engine/tables/tables.js';
import { GroupRows } from '../../../../../../node/replication/groups/group-rows.js';
import { MESSAGES_TABLE, MessageStore } from '../../../../../../node/services/messages/message-store.js';
import { createShardMachine } from '../../../../../../node/state-machine/create-machines.js';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../../../../protocol/schema/operations.js';
import type { JobOptionEntry } from '../../../../../../protocol/schema/services/queues/job-options.js';
import { RowStore } from '../../../../../differential/row-store.js';
import { TestReplica } from '../../../../../support/services/test-replica.js';

const RETAINED = 1000;
const BATCH = 80;
const JOBS_PER_CHECKPOINT = 2000;
const SESSION_ID = 11;

/** A shard whose checkpoints go to a state store, as on a node. */
function createStoredShard() {
  const store = new RowStore();
  const rowsOf = (table: string) => new GroupRows(store, 's0', keyPrefixOf(table));
  const tables = new Tables(undefined, rowsOf);
  const messages = new MessageStore((key) => rowsOf(MESSAGES_TABLE).get(key));
  const replica = new TestReplica(createShardMachine('s0', tables, {}, messages));
  replica.apply(encodeTimestampEntry(1_700_000_000_000, false));
  let [lane, added] = [0, 0];
  const run = <N extends OperationName>(operation: N, argument: ArgumentOf<N>) =>
    replica.execute(SESSION_ID, ++lane, operation, argument, { name: 'jobs', confirmed: lane - 1 }) as ResultOf<N>;
  run('queue.configure', [[['keep_completed', RETAINED]]]);

  function runBatch(): void {
    const keys = Array.from({ length: BATCH }, () => String(++added).padStart(9, '0'));
    run('queue.add', [keys.map((key): [Buffer, JobOptionEntry[]] => [encode('job'), [['key', key]]])]);
    const jobs = run('queue.work', [[], BATCH, 0, 0, false]);
    run('queue.work', [jobs.map(([id, , delivery]) => [id, delivery, encode('result')] as const), 0, 0, 0, false]);
    replica.advance(1);
  }

  function checkpoint(): void {
    tables.enableRowCounts();
    const view = tables.beginCheckpoint();
    const slices: Buffer[] = [];
    for (let slice = view.next(65_536); slice !== null; slice = view.next(65_536)) slices.push(slice);
    store.commit(slices);
    view.onFlushed();
  }

  /** Runs jobs until `total` have completed. Returns the peak of the accounted memory, and the stored rows. */
  return function measureAfter(total: number) {
    let peakBytes = 0;
    while (added < total) {
      for (let i = 0; i < JOBS_PER_CHECKPOINT; i += BATCH) runBatch();
      peakBytes = Math.max(peakBytes, tables.dirtyBytes + messages.resident + messages.indexed);
      checkpoint();
    }
    const rowsByTable: Record<string, number> = {};
    for (const { key } of store.rowsAfter('s0', Buffer.alloc(0))) {
      const table = key.toString('utf8', 0, key.indexOf(0));
      rowsByTable[table] = (rowsByTable[table] ?? 0) + 1;
    }
    return { peakBytes, rowsByTable };
  };
}

describe('a stream of keyed jobs with a retention of 1,000', function () {
  this.timeout(120_000);

  it('has the same stored rows and accounted memory after 100,000 jobs as after 10,000', () => {
    const measureAfter = createStoredShard();
    const early = measureAfter(10_000);
    // Each table has one more row for its row count. The index of the keys is a derived table.
    expect(early.rowsByTable).to.include({ 'queues.retained': RETAINED + 1, 'queues.identities.keys': RETAINED + 1 });
    const late = measureAfter(100_000);
    expect(late.rowsByTable).to.deep.equal(early.rowsByTable);
    // The index of the last message page grows until the page is full. A leak of 1 byte per job would exceed this margin.
    expect(late.peakBytes).to.be.closeTo(early.peakBytes, 45_000);
  });
});
