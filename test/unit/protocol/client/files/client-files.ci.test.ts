/** Tests the file API of the client library: put, append and get. */
import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import {
  type Cluster,
  type ConcordError,
  connect,
  type FileProgress,
  type FileSource,
} from '../../../../../protocol/client/index.js';
import { FILE_SERVICE } from '../../../../../protocol/schema/services/files.js';
import { pseudoRandomBytes, sha256 } from '../../../../simulation/scenarios/files/file-client.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { FakeFiles } from '../../../../support/client/fake-files.js';
import { untyped } from '../../../../support/client/untyped.js';

const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;

const sha256Hex = (data: Buffer) => sha256(data).toString('hex');

/** Streams `data` in pieces of varying size. */
async function* streamInPieces(data: Buffer, wait: () => Promise<void> = async () => {}): AsyncGenerator<Buffer> {
  for (let offset = 0, length = 1; offset < data.length; offset += length, length = (length * 7) % 100_003) {
    yield data.subarray(offset, offset + length);
    await wait();
  }
}

describe('client file storage', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let files: FakeFiles;
  let cluster: Cluster;

  beforeEach(async () => {
    env = new FakeEnv(7);
    fake = new FakeCluster(env);
    files = new FakeFiles(fake);
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
  });

  afterEach(() => env.result(cluster.close()));

  const put = (path: string, source: FileSource, options = {}) => env.result(cluster.files.put(path, source, options));
  const read = (path: string, options = {}) => env.result(buffer(cluster.files.get(path, options)));
  const errorOf = (promise: Promise<unknown>) => env.failure<ConcordError>(promise);
  /**
   * Awaits a promise that depends on real file I/O. Advances virtual time in small steps, so that timeouts do not fire
   * first.
   */
  const awaitRealIo = async <T>(promise: Promise<T>): Promise<T> => {
    let isSettled = false;
    const settle = () => {
      isSettled = true;
    };
    for (promise.then(settle, settle); !isSettled; await sleep(1)) await env.pass(10);
    return await promise;
  };

  for (const size of [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 5 * CHUNK_BYTES + 77])
    it(`round-trips a file of ${size} bytes`, async () => {
      const data = pseudoRandomBytes(size);
      const stored = await put('a/b', streamInPieces(data));
      expect(stored).to.deep.equal({
        ...{ path: 'a/b', version: 1, size, sha256: sha256Hex(data) },
        ...{ on: ['n1', 'n2', 'n3'], missing: [] },
      });
      expect((await read('a/b')).equals(data)).to.equal(true);
    });

  it('keeps at most eight chunks in flight, and reports progress', async () => {
    const updates: FileProgress[] = [];
    const data = pseudoRandomBytes(24 * CHUNK_BYTES);
    const onProgress = (progress: FileProgress) => {
      // Once the window has opened, a slower disk lets the chunks pile up.
      if (updates.push(progress) === 12) files.disk_ms = 50;
    };
    await put('long', data, { onProgress });
    expect(files.writesInFlight_max).to.equal(8);
    expect(updates.at(-1)?.bytes).to.equal(data.length);
    expect(new Set(updates.map(({ total }) => total))).to.deep.equal(new Set([data.length]));
  });

  it('continues an upload through another node if one fails, and does not resend stored chunks', async () => {
    const data = pseudoRandomBytes(14 * CHUNK_BYTES);
    const stored = cluster.files.put('long', data);
    await env.until(() => files.chunkWrites.length > 8);
    fake.node('n1').kill();
    fake.elect('c', 'n2');
    expect((await env.result(stored)).sha256).to.equal(sha256Hex(data));
    const chunks = files.chunkWrites.map(([, hash]) => hash);
    const lost = chunks.length - new Set(chunks).size;
    // Only the chunks that n1 had not replicated are sent twice.
    expect(lost).to.be.within(1, 8);
    expect((await read('long')).equals(data)).to.equal(true);
    const before = files.chunkWrites.length;
    await put('copy', data);
    // Only the file's chunk index is written, because it is small enough to send without checking whether a node has
    // it.
    expect(files.chunkWrites.length - before).to.equal(1);
  });

  it('continues an upload through another node if a node is paused', async () => {
    const stored = cluster.files.put('long', pseudoRandomBytes(12 * CHUNK_BYTES));
    await env.until(() => files.chunkWrites.length > 8);
    fake.elect('c', 'n2');
    fake.node('n1').stop();
    const start_ms = env.scheduler.now();
    await env.result(stored);
    expect(env.scheduler.now() - start_ms).to.be.below(15_000);
  });

  it('uploads to another node if a node is out of space', async () => {
    files.chunkWriteErrorByNode.set('n1', 'NO_SPACE');
    await put('a', pseudoRandomBytes(12 * CHUNK_BYTES));
    expect(new Set(files.chunkWrites.map(([node]) => node))).to.deep.equal(new Set(['n2']));
    // The first chunks were already in flight when the node rejected the upload.
    expect(files.rejectedCount).to.be.at.most(8);
    for (const { id } of fake.nodes) files.chunkWriteErrorByNode.set(id, 'NO_SPACE');
    expect(await errorOf(cluster.files.put('a', pseudoRandomBytes(50_000)))).to.include({
      code: 'NO_SPACE',
      definite: true,
    });
  });

  it('uploads to another node if a node is still starting, without retrying on that node', async () => {
    files.chunkWriteErrorByNode.set('n1', 'NO_LEADER');
    await put('a', pseudoRandomBytes(50_000));
    expect([files.chunkWrites.map(([node]) => node), files.rejectedCount]).to.deep.equal([['n2'], 1]);
  });

  it('keeps a chunk until two nodes have it, because a single node can be partitioned and lost', async () => {
    files.isolatedNodes.add('n1');
    const data = pseudoRandomBytes(50_000);
    await put('a', data);
    expect([...files.disk('n2').keys()]).to.deep.equal([sha256Hex(data)]);
  });

  it('waits while too few nodes can store chunks', async () => {
    for (const { id } of fake.nodes) files.chunkWriteErrorByNode.set(id, 'TOO_FEW_COPIES');
    const stored = cluster.files.put('a', pseudoRandomBytes(50_000));
    await env.pass(3000);
    files.chunkWriteErrorByNode.clear();
    expect(await env.result(stored)).to.include({ version: 1 });
  });

  it('fails with CONFLICT before sending any data if `ifVersion` is outdated', async () => {
    await put('a', pseudoRandomBytes(10), { ifVersion: 0 });
    const late = await errorOf(cluster.files.put('a', pseudoRandomBytes(20), { ifVersion: 0 }));
    expect(late).to.include({ code: 'CONFLICT' });
    expect(late.details).to.deep.equal({ version: 1 });
    expect(files.chunkWrites).to.have.length(1);
    expect(await put('a', pseudoRandomBytes(20), { ifVersion: 1 })).to.include({ version: 2 });
  });

  it('replicates the chunks again if they expired before the file was committed', async () => {
    let restagesLeft = 2;
    fake.groups.c.rejectWith = (name) => (name === 'file.put' && restagesLeft-- > 0 ? 'RESTAGE' : undefined);
    expect(await put('a', pseudoRandomBytes(10))).to.include({ version: 1 });
    expect(fake.groups.c.argumentsOf('file.put')).to.have.length(3);
  });

  it('cancels an upload immediately, even while its source is idle', async () => {
    const aborter = new AbortController();
    const silent = async function* () {
      yield pseudoRandomBytes(10);
      await sleep(60_000, undefined, { ref: false });
    };
    const stored = cluster.files.put('a', silent(), { signal: aborter.signal });
    await env.pass(100);
    aborter.abort();
    expect(await errorOf(stored)).to.include({ code: 'CANCELLED', definite: true });
    expect(fake.groups.c.read('file.versions', ['a'])).to.deep.equal([]);
  });

  it('cancels an upload immediately, even during retry backoff', async () => {
    for (const { id } of fake.nodes) files.chunkWriteErrorByNode.set(id, 'TOO_FEW_COPIES');
    for (let ms = 2000; ms < 3000; ms += 200) {
      const aborter = new AbortController();
      const stored = errorOf(cluster.files.put('a', pseudoRandomBytes(50_000), { signal: aborter.signal }));
      await env.pass(ms);
      aborter.abort();
      const start_ms = env.scheduler.now();
      expect(await stored).to.include({ code: 'CANCELLED', definite: true });
      expect(env.scheduler.now() - start_ms).to.be.below(10);
    }
  });

  it('stores nothing if the client is closed during the upload', async () => {
    const stored = cluster.files.put('a', pseudoRandomBytes(12 * CHUNK_BYTES));
    const failed = errorOf(stored);
    await env.until(() => files.chunkWrites.length > 2);
    await env.result(cluster.close());
    expect(await failed).to.include({ code: 'CLOSED', definite: true });
    expect(fake.groups.c.read('file.versions', ['a'])).to.deep.equal([]);
  });

  for (const method of ['put', 'append', 'get'] as const)
    it(`fails ${method} with CLOSED when the client closes, even during retry backoff`, async () => {
      await put('a', pseudoRandomBytes(100));
      for (const disk of files.disks.values()) disk.clear();
      for (const { id } of fake.nodes) files.chunkWriteErrorByNode.set(id, 'TOO_FEW_COPIES');
      const failed = errorOf(
        method === 'get' ? buffer(cluster.files.get('a')) : cluster.files[method]('b', pseudoRandomBytes(50_000)),
      );
      await env.pass(2000);
      await env.result(cluster.close());
      expect(await failed).to.include({ code: 'CLOSED', definite: true });
    });

  it('settles an upload regardless of when the client is closed', async () => {
    for (let ms = 0; ms < 20; ms += 0.5) {
      const client = await env.result(connect({ nodes: fake.addresses, env }));
      const ended = client.files.put('a', pseudoRandomBytes(20_000, ms)).catch(({ code }) => code);
      await env.pass(ms);
      await env.result(client.close());
      const end = await env.result(ended);
      if (typeof end === 'string') expect(end).to.equal('CLOSED');
    }
  });

  it('sends nothing if the client closes before the local file has been opened', async () => {
    await env.result(cluster.files.stat('a'));
    const ended = cluster.files.put('a', { file: import.meta.filename }).catch((error) => error);
    await env.result(cluster.close());
    // Opening the file is real I/O, so the test waits for it without advancing virtual time.
    expect(await ended).to.include({ code: 'CLOSED' });
    expect(files.chunkWrites).to.have.length(0);
  });

  it('waits for the writer of a named pipe without blocking other uploads', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'concord-pipes-'));
    const aborter = new AbortController();
    try {
      // Use more pipes than Node.js has threads for file I/O.
      const pipes = Array.from({ length: 6 }, (_, i) => join(directory, `${i}`));
      execFileSync('mkfifo', pipes);
      const [written = '', ...silent] = pipes;
      const { signal } = aborter;
      const input = silent.map((file) => cluster.files.put('silent', { file }, { signal }).catch((error) => error));
      const stored = cluster.files.put('piped', { file: written });
      const data = pseudoRandomBytes(200_000);
      await awaitRealIo(writeFile(written, data));
      expect(await awaitRealIo(stored)).to.include({ size: data.length, sha256: sha256Hex(data) });
      aborter.abort();
      for (const error of await awaitRealIo(Promise.all(input)))
        expect(error).to.include({ code: 'CANCELLED', definite: true });
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  it('stores the correct data from a source that reuses one buffer', async () => {
    const data = pseudoRandomBytes(2 * CHUNK_BYTES + 100);
    const reusingSource = async function* () {
      const buffer = Buffer.alloc(10_000);
      for (let offset = 0; offset < data.length; offset += buffer.length)
        yield buffer.subarray(0, data.copy(buffer, 0, offset));
      buffer.fill(0);
    };
    expect(await put('a', reusingSource())).to.include({ sha256: sha256Hex(data) });
    await env.result(cluster.files.append('a', reusingSource()));
    expect((await read('a')).equals(Buffer.concat([data, data]))).to.equal(true);
  });

  it('returns the content type and metadata from both `stat` and `get`, and rejects invalid values', async () => {
    const attributes = { contentType: 'image/png', metadata: { owner: 'ada', for: 'the page' } };
    await put('a', pseudoRandomBytes(10), attributes);
    expect(await env.result(cluster.files.stat('a'))).to.deep.include(attributes);
    const stream = cluster.files.get('a');
    await env.result(buffer(stream));
    expect(await stream.file).to.deep.include(attributes);
    await put('b', pseudoRandomBytes(10));
    expect(await env.result(cluster.files.stat('b'))).to.deep.include({ contentType: '', metadata: {} });
    for (const [invalid, code] of [
      [{ contentType: 7 }, 'INVALID'],
      [{ metadata: 7 }, 'INVALID'],
      [{ metadata: { size: 7 } }, 'INVALID'],
      [{ metadata: { text: 'x'.repeat(1000) } }, 'TOO_BIG'],
      [{ metadata: { text: 'x'.repeat(1001) } }, 'TOO_BIG'],
      [{ contentType: 'x'.repeat(256) }, 'TOO_BIG'],
    ] as const)
      expect(await errorOf(cluster.files.put('a', pseudoRandomBytes(1), untyped(invalid)))).to.include({ code });
  });

  for (const [input, expected] of [
    [{ metadata: { b: '2' } }, { contentType: 'text/plain', metadata: { b: '2' } }],
    [{ contentType: 'image/png' }, { contentType: 'image/png', metadata: { a: '1' } }],
    [{ metadata: {} }, { contentType: 'text/plain', metadata: {} }],
    [{ contentType: '' }, { contentType: '', metadata: { a: '1' } }],
  ] as const)
    it(`keeps the omitted content type or metadata if a put with \`ifVersion\` sets only ${JSON.stringify(input)}`, async () => {
      const { version } = await put('a', pseudoRandomBytes(10), { contentType: 'text/plain', metadata: { a: '1' } });
      await put('a', pseudoRandomBytes(10), { ...input, ifVersion: version });
      expect(await env.result(cluster.files.stat('a'))).to.deep.include(expected);
    });

  it('resets the omitted content type or metadata if a put has no `ifVersion`', async () => {
    await put('a', pseudoRandomBytes(10), { contentType: 'text/plain' });
    await put('a', pseudoRandomBytes(10), { metadata: { a: '1' } });
    expect(await env.result(cluster.files.stat('a'))).to.deep.include({ contentType: '', metadata: { a: '1' } });
  });

  it('stores a buffer as it was at the time of the call, even if it is mutated later', async () => {
    const bytes = pseudoRandomBytes(2 * CHUNK_BYTES + 100);
    const sha256 = sha256Hex(bytes);
    const line = Buffer.from('a line');
    const stored = [cluster.files.put('a', bytes), cluster.files.append('log', line)] as const;
    bytes.fill(0);
    line.fill(0);
    expect((await env.result(stored[0])).sha256).to.equal(sha256);
    await env.result(stored[1]);
    expect(String(await read('log'))).to.equal('a line');
  });

  describe('a local file that changes during the upload', () => {
    let file: string;
    beforeEach(() => {
      file = join(mkdtempSync(join(tmpdir(), 'concord-changing-')), 'dump');
      writeFileSync(file, Buffer.alloc(40 * CHUNK_BYTES, 'a'));
    });
    afterEach(() => rmSync(dirname(file), { recursive: true }));

    const changes: Readonly<Record<string, () => void>> = {
      shrinks: () => truncateSync(file, 30 * CHUNK_BYTES),
      grows: () => appendFileSync(file, 'more'),
      'is rewritten': () => writeFileSync(file, Buffer.alloc(40 * CHUNK_BYTES, 'b')),
    };
    for (const [name, change] of Object.entries(changes))
      for (const method of ['put', 'append'] as const)
        it(`stores nothing in ${method} if the file ${name}`, async () => {
          await put('a', Buffer.from('good'));
          let isChanged = false;
          const onProgress = () => {
            if (!isChanged) change();
            isChanged = true;
          };
          const error = await awaitRealIo(
            cluster.files[method]('a', { file }, { onProgress }).catch((reason) => reason),
          );
          expect(error).to.include({ code: 'LOCAL_FILE', definite: true });
          expect(error.message).to.include('changed during the upload');
          expect(String(await read('a'))).to.equal('good');
        });
  });

  it('fails with the error of its source stream', async () => {
    const broken = async function* () {
      yield pseudoRandomBytes(CHUNK_BYTES + 1);
      throw new Error('the tape is torn');
    };
    expect((await errorOf(cluster.files.put('a', broken()))).message).to.equal('the tape is torn');
    expect(fake.groups.c.read('file.versions', ['a'])).to.deep.equal([]);
  });

  it('fails with the error of a source stream that failed before reading began', async () => {
    const stream = new Readable({ read() {} });
    const failure = cluster.files.put('a', stream).catch((error: Error) => error.message);
    // `put` starts to read only in a later tick.
    stream.destroy(new Error('the tape is torn'));
    await sleep(1);
    expect(await env.result(failure)).to.equal('the tape is torn');
  });

  describe('an append that the nodes stage', () => {
    beforeEach(() => {
      files.stagesAppends = true;
    });

    const append = (text: string, options = {}) => cluster.files.append('log', Buffer.from(text), options);

    it('sends only the new bytes', async () => {
      await put('log', pseudoRandomBytes(100_000));
      const sent = files.chunkWrites.length;
      const updates: FileProgress[] = [];
      const stored = await env.result(append('line', { onProgress: (item: FileProgress) => updates.push(item) }));
      const all = Buffer.concat([pseudoRandomBytes(100_000), Buffer.from('line')]);
      expect(stored).to.include({ version: 2, size: 100_004, sha256: sha256Hex(all) });
      expect([files.chunkWrites.length - sent, files.appendedData]).to.deep.equal([0, ['line']]);
      expect(updates).to.deep.equal([{ bytes: 4, total: 4 }]);
    });

    it('applies concurrent appends in call order', async () => {
      const lines = Array.from({ length: 30 }, (_, i) => `${i}\n`);
      await env.result(Promise.all(lines.map((line) => append(line))));
      expect(String(await read('log'))).to.equal(lines.join(''));
      // No append had to be resent.
      expect(files.appendedData).to.deep.equal(lines);
    });

    it('keeps the data that another client appended concurrently', async () => {
      const other = await env.result(connect({ nodes: fake.addresses, env }));
      const both = [append('a'), other.files.append('log', Buffer.from('b'))];
      await env.result(Promise.all(both));
      await env.result(other.close());
      expect([...String(await read('log'))].sort()).to.deep.equal(['a', 'b']);
    });

    it('cancels a queued append immediately', async () => {
      const aborter = new AbortController();
      const first = append('1');
      const second = errorOf(append('2', { signal: aborter.signal }));
      const third = append('3');
      aborter.abort();
      expect(await second).to.include({ code: 'CANCELLED', definite: true });
      await env.result(Promise.all([first, third]));
      expect(String(await read('log'))).to.equal('13');
    });

    it('returns the hash of the whole file after an append to a file of several chunks', async () => {
      const data = pseudoRandomBytes(CHUNK_BYTES + 10);
      await put('log', data);
      const stored = await env.result(append('line'));
      expect(stored.sha256).to.equal(sha256Hex(Buffer.concat([data, Buffer.from('line')])));
    });
  });

  describe('an append that the nodes cannot stage', () => {
    it('sends only the new bytes, the last chunk and the index', async () => {
      const whole = pseudoRandomBytes(3 * CHUNK_BYTES + 100);
      const parts = [
        whole.subarray(0, 10),
        whole.subarray(10, 2 * CHUNK_BYTES + 5),
        whole.subarray(2 * CHUNK_BYTES + 5),
      ];
      for (const part of parts) {
        const updates: FileProgress[] = [];
        await env.result(cluster.files.append('log', part, { onProgress: (progress) => updates.push(progress) }));
        expect(updates.at(-1), 'progress counts only the new bytes').to.deep.equal({
          bytes: part.length,
          total: part.length,
        });
      }
      expect((await read('log')).equals(whole)).to.equal(true);
      const before = files.chunkWrites.length;
      const stored = await env.result(cluster.files.append('log', pseudoRandomBytes(10, 9)));
      expect(stored).to.include({
        sha256: sha256Hex(Buffer.concat([whole, pseudoRandomBytes(10, 9)])),
        size: whole.length + 10,
      });
      // The two writes are the file's last chunk and its chunk index.
      expect(files.chunkWrites.length - before).to.equal(2);
    });

    it('appends to a file that was stored with a single put', async () => {
      const data = pseudoRandomBytes(2 * CHUNK_BYTES);
      await put('a', data);
      const stored = await env.result(cluster.files.append('a', pseudoRandomBytes(5, 3)));
      expect(stored.sha256).to.equal(sha256Hex(Buffer.concat([data, pseudoRandomBytes(5, 3)])));
    });

    it('keeps all data from concurrent appends', async () => {
      const lines = Array.from({ length: 12 }, (_, i) => `line ${i}\n`);
      const slow = (line: string) => streamInPieces(Buffer.from(line), () => Promise.resolve());
      await env.result(Promise.all(lines.map((line) => cluster.files.append('log', slow(line)))));
      const text = (await read('log')).toString();
      expect(text.split('\n').sort()).to.deep.equal(['', ...lines.map((line) => line.trim())].sort());
    });
  });

  describe('get', () => {
    it('keeps reading the same version while the file is overwritten', async () => {
      const old = pseudoRandomBytes(8 * CHUNK_BYTES);
      await put('a', old);
      const stream = cluster.files.get('a');
      expect(await env.result(stream.file)).to.include({ version: 1, size: old.length });
      await put('a', pseudoRandomBytes(3));
      expect((await env.result(buffer(stream))).equals(old)).to.equal(true);
      expect(stream.node).to.equal(files.chunkReads.at(-1)?.[0]);
      expect((await read('a', { version: 1 })).equals(old)).to.equal(true);
      expect(await read('a')).to.have.length(3);
    });

    it('protects unread chunks from garbage collection for as long as the stream is open', async () => {
      await put('a', pseudoRandomBytes(12 * CHUNK_BYTES));
      const last = sha256(pseudoRandomBytes(12 * CHUNK_BYTES).subarray(-CHUNK_BYTES));
      const stream = cluster.files.get('a');
      await env.result(stream[Symbol.asyncIterator]().next());
      files.checkedHashes.clear();
      await env.pass(1_300_000);
      expect(files.checkedHashes.has(last.toString('hex'))).to.equal(true);
      stream.destroy();
      files.checkedHashes.clear();
      await env.pass(1_300_000);
      expect(files.checkedHashes.size).to.equal(0);
    });

    it('limits concurrent chunk requests to 8 MiB, regardless of the number of downloads', async () => {
      const data = pseudoRandomBytes(6 * CHUNK_BYTES);
      await put('a', data);
      const all = Array.from({ length: 40 }, () => buffer(cluster.files.get('a')));
      for (const item of await env.result(Promise.all(all))) expect(item.equals(data)).to.equal(true);
      expect(files.readBytesInFlight_max).to.equal(8 << 20);
    });

    it('reads from the node named in the options', async () => {
      await put('a', pseudoRandomBytes(CHUNK_BYTES + 1));
      const stream = cluster.files.get('a', { node: 'n3' });
      await env.result(buffer(stream));
      expect(stream.node).to.equal('n3');
    });

    it('fails if the file does not exist or no node has a copy', async () => {
      expect(await errorOf(buffer(cluster.files.get('a')))).to.include({ code: 'NO_SUCH_FILE' });
      await put('a', pseudoRandomBytes(100));
      for (const disk of files.disks.values()) disk.clear();
      expect(await errorOf(buffer(cluster.files.get('a')))).to.include({ code: 'NO_COPY' });
    });

    it('continues from another node if one fails', async () => {
      const data = pseudoRandomBytes(12 * CHUNK_BYTES);
      await put('a', data);
      const stream = cluster.files.get('a');
      const all = buffer(stream);
      await env.until(() => stream.node === 'n1');
      fake.node('n1').kill();
      expect((await env.result(all)).equals(data)).to.equal(true);
      expect(stream.node).not.to.equal('n1');
    });

    it('fails within the call timeout if the named node fails', async () => {
      await put('a', pseudoRandomBytes(12 * CHUNK_BYTES));
      const stream = cluster.files.get('a', { node: 'n3', timeout_ms: 2000 });
      const all = buffer(stream);
      await env.until(() => stream.node === 'n3');
      fake.node('n3').kill();
      const lost_ms = env.scheduler.now();
      expect(await errorOf(all)).to.include({ code: 'UNREACHABLE' });
      expect(env.scheduler.now() - lost_ms).to.be.within(1000, 4000);
    });
  });

  const failureCases: readonly (readonly [string, string, object])[] = [
    ['BAD_PATH', '../a', {}],
    ['INVALID', 'a', { copies: 'one' }],
    ['CONFLICT', 'a', { ifVersion: 7 }],
    ['CANCELLED', 'a', { signal: AbortSignal.abort() }],
  ];
  for (const [code, path, options] of failureCases)
    it(`closes the source stream if the upload fails with ${code}`, async () => {
      // Neither stream ever ends. If it were not closed, its connection would keep the application running.
      const stream = new Readable({ read() {} });
      expect(await errorOf(cluster.files.put(path, stream, options))).to.include({ code });
      expect(stream.destroyed).to.equal(true);
      let isCancelled = false;
      const web = new ReadableStream<Uint8Array>({
        cancel() {
          isCancelled = true;
        },
      });
      expect(await errorOf(cluster.files.put(path, web, options))).to.include({ code });
      expect(isCancelled).to.equal(true);
    });

  it('cancels an idle web stream when the upload is aborted', async () => {
    let isCancelled = false;
    const web = new ReadableStream<Uint8Array>({
      start: (controller) => controller.enqueue(pseudoRandomBytes(10)),
      cancel() {
        isCancelled = true;
      },
    });
    const aborter = new AbortController();
    const stored = cluster.files.put('a', web, { signal: aborter.signal });
    await env.pass(100);
    aborter.abort();
    expect(await errorOf(stored)).to.include({ code: 'CANCELLED', definite: true });
    expect(isCancelled).to.equal(true);
  });

  it('fails with LOCAL_FILE if a local file exists but cannot be opened', async () => {
    const socket = join(tmpdir(), `concord-${process.pid}.socket`);
    const server = createServer().listen(socket);
    // The call fails without any virtual time passing.
    expect(await cluster.files.put('a', { file: socket }).catch((error) => error)).to.include({
      code: 'LOCAL_FILE',
      message: `cannot read local file ${socket}: no such device or address`,
    });
    server.close();
  });

  it('accepts null in place of options', async () => {
    const nullOptions = untyped(null);
    await put('a', pseudoRandomBytes(10), nullOptions);
    await env.result(cluster.files.append('a', pseudoRandomBytes(5), nullOptions));
    expect(await read('a', nullOptions)).to.have.length(15);
    expect((await env.result(cluster.files.stat('a', nullOptions)))?.size).to.equal(15);
  });

  it('rejects invalid arguments with a specific message before sending anything', async () => {
    const invalid: readonly (readonly [FileSource | string, object, string, string])[] = [
      ['text', {}, 'INVALID', 'Buffer.from(text)'],
      [{ file: '/no/such/file' }, {}, 'LOCAL_FILE', 'cannot read local file'],
      [{ file: '/' }, {}, 'LOCAL_FILE', 'directory'],
      [{ file: import.meta.filename, ifVersion: 0 } as never, {}, 'INVALID', 'third argument'],
      [pseudoRandomBytes(1), { copies: 'one' }, 'INVALID', '"quorum" or "all"'],
      [pseudoRandomBytes(1), { ifVersion: -1 }, 'INVALID', 'non-negative integer'],
    ];
    for (const [source, options, code, text] of invalid) {
      // The call fails without any virtual time passing.
      const error = await cluster.files.put('a', source as FileSource, options).catch((item: ConcordError) => item);
      expect(error).to.include({ code });
      expect((error as ConcordError).message).to.include(text);
    }
    expect(await errorOf(cluster.files.put('/etc/passwd', pseudoRandomBytes(1)))).to.include({ code: 'BAD_PATH' });
    expect(files.chunkWrites).to.deep.equal([]);
  });
});
