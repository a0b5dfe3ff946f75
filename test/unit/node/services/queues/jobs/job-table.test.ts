import { expect } from 'chai';
import { StateMachineRules } from '../../../../../../node/engine/rules.js';
import { Tables } from '../../../../../../node/engine/tables/tables.js';
import { JobTables, jobRowBytes } from '../../../../../../node/services/queues/core/job-table.js';
import { positionAt } from '../../../../../support/services/test-replica.js';

function openTables(bytes_max = 1000) {
  const tables = new Tables();
  const jobTables = new JobTables(tables, { job_data_bytes_max: bytes_max });
  new StateMachineRules(tables).advance(positionAt(0));
  const open = (name: string) =>
    jobTables.open<string>(name, { pack: (row) => row, unpack: String, sizeOf: (row) => row.length }, { since: 5 });
  return { tables, jobTables, notes: open('notes'), labels: open('labels') };
}

describe('job tables', () => {
  it('count the rows of all tables against one byte limit', () => {
    const { jobTables, notes, labels } = openTables(jobRowBytes('a', 3) + jobRowBytes('b', 5));
    notes.put('a', 1, 'a longer note');
    notes.put('a', 1, 'abc');
    labels.put('b', 1, 'abcd');
    expect([jobTables.hasCapacity(1), jobTables.hasCapacity(2)]).to.deep.equal([true, false]);
  });

  it("store nothing for a queue once its last job's rows are deleted", () => {
    const { tables, jobTables, notes, labels } = openTables();
    const before = [...tables.rows()];
    notes.put('a', 1, 'x');
    labels.put('a', 1, 'y');
    jobTables.deleteJob('a', 1);
    expect([jobTables.hasRowsOf('a'), jobTables.bytes, [...tables.rows()]]).to.deep.equal([false, 0, before]);
  });
});
