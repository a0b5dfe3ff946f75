/** Tests that a server-side append produces the same chunks and hashes as uploading the whole file again. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { Appender } from '../../../../node/files/appender.js';
import { CHUNK_BYTES } from '../../../../node/files/chunks.js';
import { IncrementalHashes } from '../../../../node/files/incremental-hashes.js';
import type { ChunkData } from '../../../../node/files/pack.js';
import { hashToString, type VersionRow } from '../../../../node/services/files/rows.js';
import { ResumableSha256 } from '../../../../protocol/client/files/resumable-sha256.js';
import { HASH_BYTES } from '../../../../protocol/schema/services/files.js';
import { pseudoRandomBytes, sha256, splitIntoChunks } from '../../../simulation/scenarios/files/file-client.js';
import { stub } from '../../../support/stub.js';

/** An in-memory chunk store that represents the chunks on all nodes. */
class FakeChunkStore {
  readonly chunkByHash = new Map<string, Buffer>();
  /** Total size of the chunks that have been read. */
  read_bytes = 0;

  readonly read = (chunk: string, done: (error: null, data: Buffer | null) => void): void => {
    const data = this.chunkByHash.get(chunk) ?? null;
    this.read_bytes += data?.length ?? 0;
    done(null, data);
  };

  add(data: Buffer): void {
    for (const chunk of splitIntoChunks(data).chunks) this.chunkByHash.set(hashToString(sha256(chunk)), chunk);
  }

  store({ chunk, data, prefix }: ChunkData): void {
    const before = prefix === null ? Buffer.alloc(0) : (this.chunkByHash.get(prefix.parent) ?? Buffer.alloc(0));
    const all = Buffer.concat([before.subarray(0, prefix?.parentBytes ?? 0), data]);
    expect(hashToString(sha256(all))).to.equal(chunk);
    this.chunkByHash.set(chunk, all);
  }
}

function createAppender(chunks: FakeChunkStore): Appender {
  const hashes = new IncrementalHashes((chunk, done) => chunks.read(chunk, (_, data) => done(data)));
  return new Appender(stub({ read: chunks.read }), hashes);
}

/** Builds the stored version of a file. `hasState` adds the incremental hash state that only appends record. */
function versionRowOf(data: Buffer, hasState: boolean): VersionRow {
  const isLong = data.length > CHUNK_BYTES;
  const state = new ResumableSha256();
  state.add(data.subarray(0, data.length - (data.length % CHUNK_BYTES)));
  return {
    ...{
      number: 1,
      createdAt: 0,
      modifiedAt: 0,
      fileId: 0,
      isLeftBehind: false,
      nodes: '',
      size: data.length,
      root: hashToString(splitIntoChunks(data).root),
    },
    sha256: isLong ? hashToString(sha256(data)) : '',
    hashState: isLong && hasState ? hashToString(state.state) : '',
  };
}

describe('server-side file append', () => {
  it('produces the same chunks and hashes as uploading the whole file', async () => {
    const size = fc.oneof(
      fc.constantFrom(0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, 2 * CHUNK_BYTES),
      fc.nat(3 * CHUNK_BYTES),
    );
    const more = fc.oneof(
      fc.constantFrom(1, 60, CHUNK_BYTES - 1, CHUNK_BYTES),
      fc.integer({ min: 1, max: CHUNK_BYTES }),
    );
    await fc.assert(
      fc.property(size, fc.array(fc.record({ more, isNew: fc.boolean() }), { maxLength: 4 }), (first, steps) => {
        const chunks = new FakeChunkStore();
        let appender = createAppender(chunks);
        let data = pseudoRandomBytes(first);
        chunks.add(data);
        for (const { more, isNew } of steps) {
          // Simulates another node or a restarted node, which has no cached hash state.
          if (isNew) appender = createAppender(chunks);
          const added = pseudoRandomBytes(more, more);
          const before = data.length === 0 ? undefined : versionRowOf(data, true);
          data = Buffer.concat([data, added]);
          const { root, size, sha256: fileHash, hashState } = versionRowOf(data, true);
          appender.append(before, added, (error, appended) => {
            expect(error).to.equal(null);
            expect(appended).to.include({ root, size, sha256: fileHash, hashState });
            for (const bytes of appended?.newChunks ?? []) chunks.store(bytes);
            const names = splitIntoChunks(data).chunks.map((chunk) => hashToString(sha256(chunk)));
            expect(new Set(appended?.chunks)).to.deep.equal(new Set(names));
            for (const name of names) expect(chunks.chunkByHash.has(name)).to.equal(true);
          });
        }
      }),
      { numRuns: 25 },
    );
  });

  it("reads only the file's list of chunk hashes, and writes only the appended bytes and one hash", () => {
    const chunks = new FakeChunkStore();
    const appender = createAppender(chunks);
    let data = pseudoRandomBytes(3 * CHUNK_BYTES + 200_000);
    chunks.add(data);
    for (let i = 0; i < 10; i++) {
      const line = Buffer.from(`line ${i}\n`);
      appender.append(versionRowOf(data, true), line, (_, appended) => {
        const made = appended?.newChunks ?? [];
        expect(made.map(({ data }) => data.length)).to.deep.equal([line.length, 32]);
        for (const bytes of made) chunks.store(bytes);
      });
      if (i === 0) chunks.read_bytes = 0;
      data = Buffer.concat([data, line]);
    }
    // Each of the last nine appends reads the file's list of chunk hashes, which has four entries.
    expect(chunks.read_bytes).to.equal(9 * 4 * HASH_BYTES);
  });

  it('returns null for a multi-chunk file without a stored hash state, so that the client appends instead', () => {
    const chunks = new FakeChunkStore();
    const data = pseudoRandomBytes(CHUNK_BYTES + 10);
    chunks.add(data);
    createAppender(chunks).append(versionRowOf(data, false), Buffer.from('x'), (error, appended) =>
      expect([error, appended]).to.deep.equal([null, null]),
    );
  });

  it("fails with NO_COPY if the file's last chunk is unavailable", () => {
    createAppender(new FakeChunkStore()).append(
      versionRowOf(pseudoRandomBytes(10), true),
      Buffer.from('x'),
      (error, appended) => expect([error?.code, appended]).to.deep.equal(['NO_COPY', null]),
    );
  });
});
