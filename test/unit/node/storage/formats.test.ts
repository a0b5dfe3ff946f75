/**
 * Tests stored format versions: older ones are read, newer ones are rejected, and unused features allow a downgrade.
 */
import { expect } from 'chai';
import { encodeFirstCommandEntry, encodeTickEntry } from '../../../../node/engine/log-entries.js';
import { ROWS_VERSION } from '../../../../node/engine/tables/row-store.js';
import { numberRow } from '../../../../node/engine/tables/stored-table.js';
import { stringKey } from '../../../../node/engine/tables/table-keys.js';
import { Tables } from '../../../../node/engine/tables/tables.js';
import {
  decodeEntryBatch,
  encodeEntryBatch,
  forEachEntry,
  NEWEST_ENTRY_VERSION,
} from '../../../../node/raft/entry-batch.js';
import { createShardMachine } from '../../../../node/state-machine/create-machines.js';
import { decodeCheckpointMetadata, encodeCheckpointMetadata } from '../../../../node/storage/checkpoint-metadata.js';
import { commandEnvelope, encodedValue, responseOf } from '../../../support/services/test-replica.js';

const { oldest, newest } = ROWS_VERSION;

describe('row format version', () => {
  const metadataOf = (rows: number) => {
    const configuration = { voters: ['n1'], outgoing: [], learners: [] };
    return { space: 1, index: 9, term: 2, time: 0, configuration, rows };
  };

  it('reads checkpoint metadata of every supported version', () => {
    for (let rows = oldest; rows <= newest; rows++)
      expect(decodeCheckpointMetadata(encodeCheckpointMetadata(metadataOf(rows)))).to.deep.equal(metadataOf(rows));
  });

  it('rejects a newer version, and names the release to run instead', () => {
    expect(() => decodeCheckpointMetadata(encodeCheckpointMetadata(metadataOf(newest + 1)))).to.throw(
      `the checkpoint has rows of version ${newest + 1}, but this release reads versions ${oldest} to ${newest}. Run the version of Concord that wrote it, or a newer one`,
    );
  });

  it('is the oldest version that supports all stored rows, so that an earlier release can read them', () => {
    const tables = new Tables();
    const table = tables.open('new', stringKey, { ...numberRow, since: newest });
    expect(tables.version).to.equal(oldest);
    table.put('a', 1);
    expect(tables.version).to.equal(newest);
    table.delete('a');
    expect(tables.version).to.equal(oldest);
  });
});

describe('log entry format version', () => {
  const payload = Buffer.from('x');

  it('is the oldest version that supports all entries of an entry batch', () => {
    const versionOf = (...versions: number[]) => {
      const batch = encodeEntryBatch(
        's0',
        1,
        1,
        0,
        versions.map((version) => ({ kind: 16, payload, version })),
      );
      let found = 0;
      forEachEntry(batch.bytes ?? Buffer.alloc(0), 1, 1, (_, __, ___, version) => {
        found = version;
      });
      return found;
    };
    expect(versionOf(1, 1)).to.equal(1);
    expect(versionOf(1, 2, 1)).to.equal(2);
  });

  it('rejects an entry batch of a newer version instead of applying it differently', () => {
    const { bytes } = encodeEntryBatch('s0', 1, 1, 0, [{ kind: 16, payload, version: NEWEST_ENTRY_VERSION + 1 }]);
    expect(() => decodeEntryBatch(bytes ?? Buffer.alloc(0))).to.throw('run a newer version of Concord');
  });

  it("switches a Raft group's state machine to newer rules permanently at the first entry of that version", () => {
    const machine = createShardMachine('s0');
    const rulesAfter = (version: number, index: number) => {
      machine.applyEntry(encodeTickEntry(), { index, term: 1, time: 0, version });
      return [machine.rules.version, machine.rowsVersion];
    };
    expect([3, 4, 1].map((version, i) => rulesAfter(version, i + 1))).to.deep.equal([
      [3, oldest],
      [4, 5],
      [4, 5],
    ]);
  });

  it('rejects an operation with UNKNOWN_COMMAND on every replica if its entry has an older version than the operation', () => {
    const entry = encodeFirstCommandEntry(0, commandEnvelope('s0', 1, 1, 'queue.enqueue', [encodedValue('x')]));
    const outcomeAt = (version: number) =>
      responseOf(createShardMachine('s0').applyEntry(entry, { index: 1, term: 1, time: 0, version }).outcome);
    expect(outcomeAt(0)).to.equal('UNKNOWN_COMMAND');
    expect(outcomeAt(1)).to.equal(1);
  });
});
