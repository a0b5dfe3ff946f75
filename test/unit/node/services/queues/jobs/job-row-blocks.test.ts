/** Tests the job tables that store the rows of consecutive jobs together. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { Tables } from '../../../../../../node/engine/tables/tables.js';
import { JOB_NUMBER_ROW, JobTables } from '../../../../../../node/services/queues/core/job-table.js';

function openDenseTable() {
  const tables = new Tables();
  const table = new JobTables(tables, { job_data_bytes_max: 1 << 20 }).open(
    'jobs',
    { ...JOB_NUMBER_ROW, isDense: true },
    { since: 6 },
  );
  return { tables, table };
}

describe('a dense job table', () => {
  it('returns and reports the same rows as a map, and stores nothing once all rows are deleted', async () => {
    const anyChange = fc.tuple(fc.nat(40), fc.option(fc.nat(3), { nil: undefined }));
    await fc.assert(
      fc.property(fc.array(anyChange, { size: 'medium' }), (changes) => {
        const { tables, table } = openDenseTable();
        const emptyFingerprint = tables.fingerprint();
        const reported = new Map<number, number | undefined>();
        table.observe(([, id], previous, row) => {
          expect(previous).to.equal(reported.get(id));
          reported.set(id, row);
        });
        for (const [id, row] of changes)
          if (row === undefined) table.delete('q', id);
          else table.put('q', id, row);
        for (const [id, row] of new Map(changes)) {
          expect([table.get('q', id), reported.get(id)]).to.deep.equal([row, row]);
          table.delete('q', id);
        }
        expect(tables.fingerprint()).to.equal(emptyFingerprint);
      }),
    );
  });
});
