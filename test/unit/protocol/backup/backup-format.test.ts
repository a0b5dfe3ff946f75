/** Tests the backup file format: records round-trip, and a truncated or modified backup is rejected. */
import { expect } from 'chai';
import {
  type BackupRecord,
  BackupWriter,
  decodeClusterRecord,
  RECORD_KIND,
  readBackupRecords,
} from '../../../../protocol/backup/backup-format.js';

const backupWriter = new BackupWriter();
const COMPLETE_BACKUP = Buffer.concat([
  backupWriter.begin('concord#1', 4),
  backupWriter.add(RECORD_KIND.rows, Buffer.from('some rows')),
  backupWriter.add(RECORD_KIND.chunk, Buffer.alloc(0)),
  backupWriter.end(),
]);

async function* splitIntoChunks(bytes: Buffer, length: number): AsyncGenerator<Buffer> {
  for (let offset = 0; offset < bytes.length; offset += length) yield bytes.subarray(offset, offset + length);
}

async function readRecords(bytes: Buffer, length = 7): Promise<BackupRecord[]> {
  const records: BackupRecord[] = [];
  for await (const record of readBackupRecords(splitIntoChunks(bytes, length))) records.push(record);
  return records;
}

async function readErrorMessage(bytes: Buffer): Promise<string> {
  return readRecords(bytes).then(
    () => '',
    (error: Error) => error.message,
  );
}

describe('the backup file format', () => {
  it('returns every record, regardless of how the input is split into chunks', async () => {
    for (const length of [1, 7, 10_000]) {
      const [first, ...others] = await readRecords(COMPLETE_BACKUP, length);
      expect(decodeClusterRecord(first as BackupRecord)).to.deep.equal({ cluster: 'concord#1', shards: 4 });
      expect(others.map(({ kind, body }) => [kind, String(body)])).to.deep.equal([
        [RECORD_KIND.rows, 'some rows'],
        [RECORD_KIND.chunk, ''],
      ]);
    }
  });

  it('rejects a backup that is truncated at any offset', async () => {
    for (let end = 0; end < COMPLETE_BACKUP.length; end++)
      expect(await readErrorMessage(COMPLETE_BACKUP.subarray(0, end)), `${end} bytes`).to.contain('is truncated');
  });

  it('rejects a backup in which any byte was changed or a byte was appended', async () => {
    for (let offset = 0; offset < COMPLETE_BACKUP.length; offset++) {
      const corrupt = Buffer.from(COMPLETE_BACKUP);
      corrupt[offset] = (corrupt[offset] as number) ^ 1;
      expect(await readErrorMessage(corrupt), `byte ${offset}`).to.match(/corrupt|format|truncated/);
    }
    expect(await readErrorMessage(Buffer.concat([COMPLETE_BACKUP, Buffer.from([0])]))).to.contain('corrupt');
  });

  it('rejects a backup from which a whole record was removed', async () => {
    const other = new BackupWriter();
    const header = other.begin('concord#1', 4);
    other.add(RECORD_KIND.rows, Buffer.from('lost'));
    expect(await readErrorMessage(Buffer.concat([header, other.end()]))).to.contain('corrupt');
  });
});

describe('a compressed backup', () => {
  for (const [tool, magic] of Object.entries({ gzip: '1f8b08', zstd: '28b52ffd', xz: 'fd377a585a00' }))
    it(`fails with an error that names the ${tool} command to unpack it, and has no hint about local files`, async () => {
      const records = readBackupRecords(
        splitIntoChunks(Buffer.concat([Buffer.from(magic, 'hex'), COMPLETE_BACKUP]), 100),
      );
      const error = await records.next().catch((thrown) => thrown);
      expect(error.message).to.contain(`${tool} -dc FILE`);
      expect(error.hint).not.to.contain('disk');
    });
});
