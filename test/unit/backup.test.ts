/** The format of backups: what was written comes back, and nothing else passes. */
import { expect } from 'chai';
import {
  type BackupRecord,
  BackupWriter,
  decodeClusterRecord,
  RECORD_KIND,
  readBackupRecords,
} from '../../protocol/backup.js';

const writer = new BackupWriter();
const WHOLE = Buffer.concat([
  writer.begin('concord#1', 4),
  writer.add(RECORD_KIND.rows, Buffer.from('some rows')),
  writer.add(RECORD_KIND.chunk, Buffer.alloc(0)),
  writer.end(),
]);

async function* inPieces(bytes: Buffer, length: number): AsyncGenerator<Buffer> {
  for (let at = 0; at < bytes.length; at += length) yield bytes.subarray(at, at + length);
}

async function read(bytes: Buffer, length = 7): Promise<BackupRecord[]> {
  const records: BackupRecord[] = [];
  for await (const record of readBackupRecords(inPieces(bytes, length))) records.push(record);
  return records;
}

async function refusal(bytes: Buffer): Promise<string> {
  return read(bytes).then(
    () => '',
    (error: Error) => error.message,
  );
}

describe('the backup file format', () => {
  it('returns every record, regardless of how the input is split into chunks', async () => {
    for (const length of [1, 7, 10_000]) {
      const [first, ...others] = await read(WHOLE, length);
      expect(decodeClusterRecord(first as BackupRecord)).to.deep.equal({ cluster: 'concord#1', shards: 4 });
      expect(others.map(({ kind, body }) => [kind, String(body)])).to.deep.equal([
        [RECORD_KIND.rows, 'some rows'],
        [RECORD_KIND.chunk, ''],
      ]);
    }
  });

  it('rejects a backup that is truncated at any offset', async () => {
    for (let end = 0; end < WHOLE.length; end++)
      expect(await refusal(WHOLE.subarray(0, end)), `${end} bytes`).to.contain('is truncated');
  });

  it('rejects a backup in which any byte was changed or a byte was appended', async () => {
    for (let at = 0; at < WHOLE.length; at++) {
      const damaged = Buffer.from(WHOLE);
      damaged[at] = (damaged[at] as number) ^ 1;
      expect(await refusal(damaged), `byte ${at}`).to.match(/corrupt|format|truncated/);
    }
    expect(await refusal(Buffer.concat([WHOLE, Buffer.from([0])]))).to.contain('corrupt');
  });

  it('rejects a backup from which a whole record was removed', async () => {
    const other = new BackupWriter();
    const head = other.begin('concord#1', 4);
    other.add(RECORD_KIND.rows, Buffer.from('lost'));
    expect(await refusal(Buffer.concat([head, other.end()]))).to.contain('corrupt');
  });
});

describe('a compressed backup', () => {
  for (const [tool, magic] of Object.entries({ gzip: '1f8b08', zstd: '28b52ffd', xz: 'fd377a585a00' }))
    it(`fails with an error that names the ${tool} command to unpack it, and has no hint about local files`, async () => {
      const records = readBackupRecords(inPieces(Buffer.concat([Buffer.from(magic, 'hex'), WHOLE]), 100));
      const error = await records.next().catch((thrown) => thrown);
      expect(error.message).to.contain(`${tool} -dc FILE`);
      expect(error.hint).not.to.contain('disk');
    });
});
