import { createHash } from 'node:crypto';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect } from 'chai';
import {
  ChunkCollector,
  type FileRoot,
  READ_AHEAD_BYTES_MAX,
  READ_AHEAD_CHUNKS_MAX,
} from '../../../../protocol/backup/backup-chunks.js';
import { FILE_SERVICE } from '../../../../protocol/schema/services/files.js';

const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;
const hashOf = (data: Buffer) => createHash('sha256').update(data).digest();

/** Stores files whose chunks are short texts, and counts the reads that the collector has begun but not yielded. */
class FakeChunks {
  readonly byHash = new Map<string, Buffer>();
  readonly collector = new ChunkCollector(async (hash) => {
    this.unconsumedMax = Math.max(this.unconsumedMax, ++this.reads - this.#consumed);
    return this.byHash.get(hash.toString('hex')) ?? null;
  });
  reads = 0;
  unconsumedMax = 0;
  #consumed = 0;

  addFile(texts: readonly string[], isCurrent = true): FileRoot {
    const hashes = texts.map((text) => this.#add(Buffer.from(text)));
    const [first] = hashes;
    if (first !== undefined && hashes.length === 1) return [first, 10, isCurrent];
    return [this.#add(Buffer.concat(hashes)), hashes.length * CHUNK_BYTES, isCurrent];
  }

  lose(text: string): void {
    this.byHash.delete(hashOf(Buffer.from(text)).toString('hex'));
  }

  async collect(files: readonly FileRoot[]): Promise<string[]> {
    const texts: string[] = [];
    for await (const chunk of this.collector.collect(files)) {
      this.#consumed++;
      texts.push(chunk.toString('latin1'));
      await nextIteration();
    }
    return texts;
  }

  #add(data: Buffer): Buffer {
    this.byHash.set(hashOf(data).toString('hex'), data);
    return hashOf(data);
  }
}

const numbers = (length: number) => Array.from({ length }, (_, i) => `${i}`);

describe('the chunk collector of a backup', () => {
  it('reads small files concurrently, up to a number of chunks', async () => {
    const chunks = new FakeChunks();
    expect(await chunks.collect(numbers(100).map((text) => chunks.addFile([text])))).to.deep.equal(numbers(100));
    expect(chunks.unconsumedMax).to.equal(READ_AHEAD_CHUNKS_MAX);
  });

  it('reads the chunks of a large file concurrently, up to a number of bytes', async () => {
    const chunks = new FakeChunks();
    expect((await chunks.collect([chunks.addFile(numbers(100))])).slice(1)).to.deep.equal(numbers(100));
    expect(chunks.unconsumedMax).to.equal(READ_AHEAD_BYTES_MAX / CHUNK_BYTES);
  });

  it('counts every current file that shares a missing chunk, and no earlier version', async () => {
    const chunks = new FakeChunks();
    const files = [['a'], ['a', 'b'], ['b', 'c'], ['d', 'e']].map((texts) => chunks.addFile(texts));
    files.push(chunks.addFile(['old'], false));
    for (const text of ['a', 'd', 'e', 'old']) chunks.lose(text);
    await chunks.collect(files);
    expect([chunks.collector.missing.files, chunks.collector.missing.chunks.size]).to.deep.equal([3, 4]);
  });

  it('counts a file with a missing index as current if the node does not report that', async () => {
    const chunks = new FakeChunks();
    await chunks.collect([[Buffer.alloc(32), 2 * CHUNK_BYTES]]);
    expect(chunks.collector.missing.files).to.equal(1);
  });

  it('reads only missing and new chunks in a later call', async () => {
    const chunks = new FakeChunks();
    const file = chunks.addFile(['a', 'b']);
    chunks.lose('b');
    await chunks.collect([file]);
    chunks.reads = 0;
    expect(await chunks.collect([file, chunks.addFile(['b']), chunks.addFile(['c'])])).to.deep.equal(['b', 'c']);
    expect([chunks.reads, chunks.collector.missing.files]).to.deep.equal([2, 0]);
  });

  it('rejects with the first error if several concurrent reads fail', async () => {
    const collector = new ChunkCollector((hash) => Promise.reject(new Error(`read ${hash[0]}`)));
    const first = collector.collect([1, 2, 3].map((byte) => [Buffer.alloc(32, byte), 1] as const)).next();
    expect(await first.catch(({ message }: Error) => message)).to.equal('read 1');
  });
});
