/** A node of release 0.3.0 refuses a snapshot that has any row of an unknown table, even if that is a row count. */
import { expect } from 'chai';
import { RULES_V4 } from '../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { RowStore } from '../../../../differential/row-store.js';
import { createQueueShard } from '../../../../support/services/queue-shard-fixture.js';

const PAGED_TABLES_OF_0_3_0 = [
  ...['cache.changes', 'cache.expiring', 'cache.keys'],
  ...[
    ...['completed.bodies', 'dead_errors', 'events', 'events.newest', 'events.ranges', 'events.summaries'],
    ...['flows.children', 'flows.discarded', 'flows.failures', 'flows.links', 'flows.parents'],
    ...['groups', 'groups.counts', 'groups.lines', 'groups.overflow', 'groups.throttles', 'groups.throttles.timers'],
    ...['headers', 'reasons', 'retry_errors', 'retry_options', 'stacks', 'times', 'unique', 'unique.keys'],
    ...['schedules', 'schedules.counts', 'schedules.due', 'schedules.unplanned', 'schedules.wall'],
  ].map((name) => `queues.${name}`),
];

/** Returns the tables whose row count is in the first checkpoint of an empty shard. */
function listCountedTables(rulesVersion: number): string[] {
  const { tables } = createQueueShard({}, rulesVersion);
  tables.enableRowCounts();
  const store = new RowStore([]);
  store.commit([tables.beginCheckpoint().next(65_536, Buffer.alloc(65_536)) as Buffer]);
  const keys = Array.from(store.rowsAfter('s0', Buffer.alloc(0)), ({ key }) => key.toString('latin1'));
  return keys.filter((key) => key.indexOf('\0') === key.length - 1).map((key) => key.slice(0, -1));
}

describe('the checkpoint of a shard during an upgrade from release 0.3.0', () => {
  it('has only tables that this release knows until all members are upgraded', () => {
    expect(listCountedTables(RULES_V4)).to.have.members(PAGED_TABLES_OF_0_3_0);
  });

  it('has the row counts of the new tables afterwards, so that startup does not read their rows', () => {
    expect(listCountedTables(NEWEST_ENTRY_VERSION)).to.include.members(['queues.identities', 'queues.partitions']);
  });
});
