/** Tests that a table retains no memory beyond the bytes of its rows. */
import { expect } from 'chai';
import { plainRow, recordRow } from '../../../../../node/engine/tables/stored-table.js';
import { numberKey } from '../../../../../node/engine/tables/table-keys.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { bytes } from '../../../../../protocol/encoding/fields.js';

const BODY = bytes(1000);

for (const method of ['open', 'openPaged'] as const)
  describe(`the memory of a row in a table from ${method}()`, () => {
    function openTables() {
      const tables = new Tables();
      const bodies = tables[method]('bodies', numberKey, plainRow(BODY));
      const records = tables[method]('records', numberKey, recordRow({ body: BODY }));
      const allocatedBytes = () => [bodies.get(1), records.get(1)?.body].map((body) => body?.buffer.byteLength);
      return { tables, bodies, records, allocatedBytes };
    }

    for (const length of [0, 10, 500])
      it(`is its own after a slice of ${length} bytes was stored, and after the row was loaded`, () => {
        const [stored, loaded] = [openTables(), openTables()];
        const body = Buffer.alloc(1000, 1).subarray(0, length);
        stored.bodies.put(1, body);
        stored.records.put(1, { body });
        for (const [key, value] of stored.tables.rows()) loaded.tables.loadRow(key, value);
        expect(stored.allocatedBytes()).to.deep.equal([length, length]);
        expect(loaded.allocatedBytes()).to.deep.equal([length, length]);
        expect(loaded.records.get(1)).to.deep.equal({ body });
      });
  });
