/** Promises of the files of the client library. */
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
} from '../../protocol/client/index.js';
import { FILES } from '../../protocol/services/files.js';
import { noise, sha256 } from '../simulation/file-client.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeFiles } from './fake-files.js';
import { FakeWorld } from './fake-world.js';

const CHUNK = FILES.limits.chunk_bytes_max.value;

const hex = (data: Buffer) => sha256(data).toString('hex');

/** A stream in pieces of all sizes. */
async function* pieces(data: Buffer, wait: () => Promise<void> = async () => {}): AsyncGenerator<Buffer> {
  for (let at = 0, length = 1; at < data.length; at += length, length = (length * 7) % 100_003) {
    yield data.subarray(at, at + length);
    await wait();
  }
}

describe('client: files', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let files: FakeFiles;
  let cluster: Cluster;

  beforeEach(async () => {
    world = new FakeWorld(7);
    fake = new FakeCluster(world);
    files = new FakeFiles(fake);
    cluster = await world.result(connect({ nodes: fake.addresses, env: world }));
  });

  afterEach(() => world.result(cluster.close()));

  const put = (path: string, source: FileSource, options = {}) =>
    world.result(cluster.files.put(path, source, options));
  const read = (path: string, options = {}) => world.result(buffer(cluster.files.get(path, options)));
  const failure = (promise: Promise<unknown>) => world.failure<ConcordError>(promise);
  /** What a promise comes to that waits for real files: virtual time must not run away from them. */
  const beside = async <T>(promise: Promise<T>): Promise<T> => {
    let isSettled = false;
    const settle = () => {
      isSettled = true;
    };
    for (promise.then(settle, settle); !isSettled; await sleep(1)) await world.pass(10);
    return await promise;
  };

  for (const size of [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 5 * CHUNK + 77])
    it(`gives back the ${size} bytes that it was given`, async () => {
      const data = noise(size);
      const stored = await put('a/b', pieces(data));
      expect(stored).to.deep.equal({
        ...{ path: 'a/b', version: 1, size, sha256: hex(data) },
        ...{ on: ['n1', 'n2', 'n3'], missing: [] },
      });
      expect((await read('a/b')).equals(data)).to.equal(true);
    });

  it('has eight chunks on their way at most, and tells how far it is', async () => {
    const told: FileProgress[] = [];
    const data = noise(12 * CHUNK);
    await put('long', data, { onProgress: (progress: FileProgress) => told.push(progress) });
    expect(files.underWay_max).to.equal(8);
    expect(told.at(-1)?.bytes).to.equal(data.length);
    expect(new Set(told.map(({ total }) => total))).to.deep.equal(new Set([data.length]));
  });

  it('goes on through another node when one is lost, and sends nothing again that somebody has', async () => {
    const data = noise(14 * CHUNK);
    const stored = cluster.files.put('long', data);
    await world.until(() => files.written.length > 8);
    fake.node('n1').kill();
    fake.elect('c', 'n2');
    expect((await world.result(stored)).sha256).to.equal(hex(data));
    const chunks = files.written.map(([, hash]) => hash);
    const lost = chunks.length - new Set(chunks).size;
    // Those that n1 had not passed on.
    expect(lost).to.be.within(1, 8);
    expect((await read('long')).equals(data)).to.equal(true);
    const before = files.written.length;
    await put('copy', data);
    // The index is so short that it is sent without asking.
    expect(files.written.length - before).to.equal(1);
  });

  it('goes on elsewhere when a node stands still', async () => {
    const stored = cluster.files.put('long', noise(12 * CHUNK));
    await world.until(() => files.written.length > 8);
    fake.elect('c', 'n2');
    fake.node('n1').stop();
    const since = world.scheduler.now();
    await world.result(stored);
    expect(world.scheduler.now() - since).to.be.below(15_000);
  });

  it('goes to another node when one has no room', async () => {
    files.refuses.set('n1', 'NO_SPACE');
    await put('a', noise(12 * CHUNK));
    expect(new Set(files.written.map(([node]) => node))).to.deep.equal(new Set(['n2']));
    // The first chunks were on their way when it refused.
    expect(files.refused).to.be.at.most(8);
    for (const { id } of fake.nodes) files.refuses.set(id, 'NO_SPACE');
    expect(await failure(cluster.files.put('a', noise(50_000)))).to.include({ code: 'NO_SPACE', definite: true });
  });

  it('keeps a chunk until two nodes have it: one may be cut off, and lost', async () => {
    files.cutOff.add('n1');
    const data = noise(50_000);
    await put('a', data);
    expect([...files.disk('n2').keys()]).to.deep.equal([hex(data)]);
  });

  it('waits while too few nodes can take chunks', async () => {
    for (const { id } of fake.nodes) files.refuses.set(id, 'TOO_FEW_COPIES');
    const stored = cluster.files.put('a', noise(50_000));
    await world.pass(3000);
    files.refuses.clear();
    expect(await world.result(stored)).to.include({ version: 1 });
  });

  it('sends no bytes for a version that is gone', async () => {
    await put('a', noise(10), { ifVersion: 0 });
    const late = await failure(cluster.files.put('a', noise(20), { ifVersion: 0 }));
    expect(late).to.include({ code: 'CONFLICT' });
    expect(late.details).to.deep.equal({ version: 1 });
    expect(files.written).to.have.length(1);
    expect(await put('a', noise(20), { ifVersion: 1 })).to.include({ version: 2 });
  });

  it('spreads the chunks again when they were staged too long ago', async () => {
    files.restages = 2;
    expect(await put('a', noise(10))).to.include({ version: 1 });
  });

  it('is given up at once, also while its source is silent', async () => {
    const abort = new AbortController();
    const silent = async function* () {
      yield noise(10);
      await sleep(60_000, undefined, { ref: false });
    };
    const stored = cluster.files.put('a', silent(), { signal: abort.signal });
    await world.pass(100);
    abort.abort();
    expect(await failure(stored)).to.include({ code: 'CANCELLED', definite: true });
    expect(files.rows.size).to.equal(0);
  });

  it('is given up at once, also while it waits to try again', async () => {
    for (const { id } of fake.nodes) files.refuses.set(id, 'TOO_FEW_COPIES');
    for (let ms = 2000; ms < 3000; ms += 200) {
      const abort = new AbortController();
      const stored = failure(cluster.files.put('a', noise(50_000), { signal: abort.signal }));
      await world.pass(ms);
      abort.abort();
      const since = world.scheduler.now();
      expect(await stored).to.include({ code: 'CANCELLED', definite: true });
      expect(world.scheduler.now() - since).to.be.below(10);
    }
  });

  it('has put nothing when the client is closed before the end', async () => {
    const stored = cluster.files.put('a', noise(12 * CHUNK));
    const failed = failure(stored);
    await world.until(() => files.written.length > 2);
    await world.result(cluster.close());
    expect(await failed).to.include({ code: 'CLOSED', definite: true });
    expect(files.rows.size).to.equal(0);
  });

  for (const what of ['put', 'append', 'get'] as const)
    it(`ends ${what} with the client, also while it waits to try again`, async () => {
      await put('a', noise(100));
      for (const disk of files.disks.values()) disk.clear();
      for (const { id } of fake.nodes) files.refuses.set(id, 'TOO_FEW_COPIES');
      const failed = failure(what === 'get' ? buffer(cluster.files.get('a')) : cluster.files[what]('b', noise(50_000)));
      await world.pass(2000);
      await world.result(cluster.close());
      expect(await failed).to.include({ code: 'CLOSED', definite: true });
    });

  it('ends at whatever moment the client is closed', async () => {
    for (let ms = 0; ms < 20; ms += 0.5) {
      const client = await world.result(connect({ nodes: fake.addresses, env: world }));
      const ended = client.files.put('a', noise(20_000, ms)).catch(({ code }) => code);
      await world.pass(ms);
      await world.result(client.close());
      const end = await world.result(ended);
      if (typeof end === 'string') expect(end).to.equal('CLOSED');
    }
  });

  it('sends nothing of a file that it finds when the client is closed already', async () => {
    await world.result(cluster.files.stat('a'));
    const ended = cluster.files.put('a', { file: import.meta.filename }).catch((error) => error);
    await world.result(cluster.close());
    // The file is a real one: no time of the fake world passes until it is found.
    expect(await ended).to.include({ code: 'CLOSED' });
    expect(files.written).to.have.length(0);
  });

  it('waits for whoever writes to a named pipe, and holds up nobody else meanwhile', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'concord-pipes-'));
    const abort = new AbortController();
    try {
      // More than Node has threads for files.
      const pipes = Array.from({ length: 6 }, (_, i) => join(folder, `${i}`));
      execFileSync('mkfifo', pipes);
      const [written = '', ...silent] = pipes;
      const { signal } = abort;
      const given = silent.map((file) => cluster.files.put('silent', { file }, { signal }).catch((error) => error));
      const stored = cluster.files.put('piped', { file: written });
      const data = noise(200_000);
      await beside(writeFile(written, data));
      expect(await beside(stored)).to.include({ size: data.length, sha256: hex(data) });
      abort.abort();
      for (const error of await beside(Promise.all(given)))
        expect(error).to.include({ code: 'CANCELLED', definite: true });
    } finally {
      rmSync(folder, { recursive: true });
    }
  });

  it('puts what a source gives that fills one buffer again and again', async () => {
    const data = noise(2 * CHUNK + 100);
    const reading = async function* () {
      const buffer = Buffer.alloc(10_000);
      for (let at = 0; at < data.length; at += buffer.length) yield buffer.subarray(0, data.copy(buffer, 0, at));
      buffer.fill(0);
    };
    expect(await put('a', reading())).to.include({ sha256: hex(data) });
    await world.result(cluster.files.append('a', reading()));
    expect((await read('a')).equals(Buffer.concat([data, data]))).to.equal(true);
  });

  it('gives back what was said of a file when it was put, with the file and without', async () => {
    const said = { contentType: 'image/png', metadata: { owner: 'ada', for: 'the page' } };
    await put('a', noise(10), said);
    expect(await world.result(cluster.files.stat('a'))).to.deep.include(said);
    const stream = cluster.files.get('a');
    await world.result(buffer(stream));
    expect(await stream.file).to.deep.include(said);
    await put('b', noise(10));
    expect(await world.result(cluster.files.stat('b'))).to.deep.include({ contentType: '', metadata: {} });
    for (const [wrong, code] of [
      [{ contentType: 7 }, 'INVALID'],
      [{ metadata: 7 }, 'INVALID'],
      [{ metadata: { size: 7 } }, 'INVALID'],
      [{ metadata: { text: 'x'.repeat(1000) } }, 'TOO_BIG'],
      [{ metadata: { text: 'x'.repeat(1001) } }, 'TOO_BIG'],
      [{ contentType: 'x'.repeat(256) }, 'TOO_BIG'],
    ] as const)
      expect(await failure(cluster.files.put('a', noise(1), wrong as never))).to.include({ code });
  });

  for (const [given, expected] of [
    [{ metadata: { b: '2' } }, { contentType: 'text/plain', metadata: { b: '2' } }],
    [{ contentType: 'image/png' }, { contentType: 'image/png', metadata: { a: '1' } }],
    [{ metadata: {} }, { contentType: 'text/plain', metadata: {} }],
    [{ contentType: '' }, { contentType: '', metadata: { a: '1' } }],
  ] as const)
    it(`keeps the other part of the description if a put with ifVersion gives ${JSON.stringify(given)}`, async () => {
      const { version } = await put('a', noise(10), { contentType: 'text/plain', metadata: { a: '1' } });
      await put('a', noise(10), { ...given, ifVersion: version });
      expect(await world.result(cluster.files.stat('a'))).to.deep.include(expected);
    });

  it('keeps no part of the description if a put has no ifVersion', async () => {
    await put('a', noise(10), { contentType: 'text/plain' });
    await put('a', noise(10), { metadata: { a: '1' } });
    expect(await world.result(cluster.files.stat('a'))).to.deep.include({ contentType: '', metadata: { a: '1' } });
  });

  it('puts bytes as they were when it was called', async () => {
    const bytes = noise(2 * CHUNK + 100);
    const sha256 = hex(bytes);
    const line = Buffer.from('a line');
    const stored = [cluster.files.put('a', bytes), cluster.files.append('log', line)] as const;
    bytes.fill(0);
    line.fill(0);
    expect((await world.result(stored[0])).sha256).to.equal(sha256);
    await world.result(stored[1]);
    expect(String(await read('log'))).to.equal('a line');
  });

  describe('of a file of this machine that changes meanwhile', () => {
    let file: string;
    beforeEach(() => {
      file = join(mkdtempSync(join(tmpdir(), 'concord-changing-')), 'dump');
      writeFileSync(file, Buffer.alloc(40 * CHUNK, 'a'));
    });
    afterEach(() => rmSync(dirname(file), { recursive: true }));

    const changes: Readonly<Record<string, () => void>> = {
      shrinks: () => truncateSync(file, 30 * CHUNK),
      grows: () => appendFileSync(file, 'more'),
      'is written anew': () => writeFileSync(file, Buffer.alloc(40 * CHUNK, 'b')),
    };
    for (const [name, change] of Object.entries(changes))
      for (const word of ['put', 'append'] as const)
        it(`stores nothing by ${word} when it ${name}`, async () => {
          await put('a', Buffer.from('good'));
          let isChanged = false;
          const onProgress = () => {
            if (!isChanged) change();
            isChanged = true;
          };
          const error = await beside(cluster.files[word]('a', { file }, { onProgress }).catch((reason) => reason));
          expect(error).to.include({ code: 'LOCAL_FILE', definite: true });
          expect(error.message).to.include('changed during the upload');
          expect(String(await read('a'))).to.equal('good');
        });
  });

  it('fails as its source does', async () => {
    const broken = async function* () {
      yield noise(CHUNK + 1);
      throw new Error('the tape is torn');
    };
    expect((await failure(cluster.files.put('a', broken()))).message).to.equal('the tape is torn');
    expect(files.rows.size).to.equal(0);
  });

  it('fails as its source does also when that has failed before anybody reads', async () => {
    const stream = new Readable({ read() {} });
    const stored = cluster.files.put('a', stream);
    stream.destroy(new Error('the tape is torn'));
    // The cluster has not answered yet.
    await sleep(1);
    expect((await failure(stored)).message).to.equal('the tape is torn');
  });

  describe('append to nodes that can do that', () => {
    beforeEach(async () => {
      files.append();
      await world.result(cluster.close());
      cluster = await world.result(connect({ nodes: fake.addresses, env: world }));
    });

    const append = (text: string, options = {}) => cluster.files.append('log', Buffer.from(text), options);

    it('sends what is new, and nothing else', async () => {
      await put('log', noise(100_000));
      const sent = files.written.length;
      const told: FileProgress[] = [];
      const stored = await world.result(append('line', { onProgress: (one: FileProgress) => told.push(one) }));
      const all = Buffer.concat([noise(100_000), Buffer.from('line')]);
      expect(stored).to.include({ version: 2, size: 100_004, sha256: hex(all) });
      expect([files.written.length - sent, files.appended]).to.deep.equal([0, ['line']]);
      expect(told).to.deep.equal([{ bytes: 4, total: 4 }]);
    });

    it('comes one after the other, in the order of the calls', async () => {
      const lines = Array.from({ length: 30 }, (_, i) => `${i}\n`);
      await world.result(Promise.all(lines.map((line) => append(line))));
      expect(String(await read('log'))).to.equal(lines.join(''));
      // None had to be sent again.
      expect(files.appended).to.deep.equal(lines);
    });

    it('goes behind what somebody else has added meanwhile', async () => {
      const other = await world.result(connect({ nodes: fake.addresses, env: world }));
      const both = [append('a'), other.files.append('log', Buffer.from('b'))];
      await world.result(Promise.all(both));
      await world.result(other.close());
      expect([...String(await read('log'))].sort()).to.deep.equal(['a', 'b']);
    });

    it('is given up at once while it waits for its turn', async () => {
      const abort = new AbortController();
      const first = append('1');
      const second = failure(append('2', { signal: abort.signal }));
      const third = append('3');
      abort.abort();
      expect(await second).to.include({ code: 'CANCELLED', definite: true });
      await world.result(Promise.all([first, third]));
      expect(String(await read('log'))).to.equal('13');
    });

    it('sends the end of a long file too, where only all of it tells its hash', async () => {
      const data = noise(CHUNK + 10);
      await put('log', data);
      const stored = await world.result(append('line'));
      expect(stored.sha256).to.equal(hex(Buffer.concat([data, Buffer.from('line')])));
    });
  });

  describe('append', () => {
    it('adds to the end, and sends what is new and the last chunk only', async () => {
      const whole = noise(3 * CHUNK + 100);
      const parts = [whole.subarray(0, 10), whole.subarray(10, 2 * CHUNK + 5), whole.subarray(2 * CHUNK + 5)];
      for (const part of parts) {
        const told: FileProgress[] = [];
        await world.result(cluster.files.append('log', part, { onProgress: (progress) => told.push(progress) }));
        expect(told.at(-1), 'of what is new').to.deep.equal({ bytes: part.length, total: part.length });
      }
      expect((await read('log')).equals(whole)).to.equal(true);
      const before = files.written.length;
      const stored = await world.result(cluster.files.append('log', noise(10, 9)));
      expect(stored).to.include({ sha256: hex(Buffer.concat([whole, noise(10, 9)])), size: whole.length + 10 });
      // The last chunk, and the index.
      expect(files.written.length - before).to.equal(2);
    });

    it('goes on behind a file that was put in one go', async () => {
      const data = noise(2 * CHUNK);
      await put('a', data);
      const stored = await world.result(cluster.files.append('a', noise(5, 3)));
      expect(stored.sha256).to.equal(hex(Buffer.concat([data, noise(5, 3)])));
    });

    it('keeps what several programs append at the same time', async () => {
      const lines = Array.from({ length: 12 }, (_, i) => `line ${i}\n`);
      const slow = (line: string) => pieces(Buffer.from(line), () => Promise.resolve());
      await world.result(Promise.all(lines.map((line) => cluster.files.append('log', slow(line)))));
      const text = (await read('log')).toString();
      expect(text.split('\n').sort()).to.deep.equal(['', ...lines.map((line) => line.trim())].sort());
    });
  });

  describe('get', () => {
    it('keeps to its version while others write', async () => {
      const old = noise(8 * CHUNK);
      await put('a', old);
      const stream = cluster.files.get('a');
      expect(await world.result(stream.file)).to.include({ version: 1, size: old.length });
      await put('a', noise(3));
      expect((await world.result(buffer(stream))).equals(old)).to.equal(true);
      expect(stream.node).to.equal('n1');
      expect((await read('a', { version: 1 })).equals(old)).to.equal(true);
      expect(await read('a')).to.have.length(3);
    });

    it('has the nodes keep what is still to be read, for as long as that takes', async () => {
      await put('a', noise(12 * CHUNK));
      const last = sha256(noise(12 * CHUNK).subarray(-CHUNK));
      const stream = cluster.files.get('a');
      await world.result(stream[Symbol.asyncIterator]().next());
      files.touched.clear();
      await world.pass(1_300_000);
      expect(files.touched.has(last.toString('hex'))).to.equal(true);
      stream.destroy();
      files.touched.clear();
      await world.pass(1_300_000);
      expect(files.touched.size).to.equal(0);
    });

    it('asks for few chunks at a time, however many files are read', async () => {
      const data = noise(6 * CHUNK);
      await put('a', data);
      const all = Array.from({ length: 40 }, () => buffer(cluster.files.get('a')));
      for (const one of await world.result(Promise.all(all))) expect(one.equals(data)).to.equal(true);
      expect(files.asked_max).to.equal(32);
    });

    it('reads from the node that is named', async () => {
      await put('a', noise(CHUNK + 1));
      const stream = cluster.files.get('a', { node: 'n3' });
      await world.result(buffer(stream));
      expect(stream.node).to.equal('n3');
    });

    it('fails when there is no such file, or no copy of it', async () => {
      expect(await failure(buffer(cluster.files.get('a')))).to.include({ code: 'NO_SUCH_FILE' });
      await put('a', noise(100));
      for (const disk of files.disks.values()) disk.clear();
      expect(await failure(buffer(cluster.files.get('a')))).to.include({ code: 'NO_COPY' });
    });

    it('goes on at another node when one is lost', async () => {
      const data = noise(12 * CHUNK);
      await put('a', data);
      const stream = cluster.files.get('a');
      const all = buffer(stream);
      await world.until(() => stream.node === 'n1');
      fake.node('n1').kill();
      expect((await world.result(all)).equals(data)).to.equal(true);
      expect(stream.node).not.to.equal('n1');
    });

    it('waits no longer for a named node that is lost than for any answer', async () => {
      await put('a', noise(12 * CHUNK));
      const stream = cluster.files.get('a', { node: 'n3', timeout_ms: 2000 });
      const all = buffer(stream);
      await world.until(() => stream.node === 'n3');
      fake.node('n3').kill();
      const lost_ms = world.scheduler.now();
      expect(await failure(all)).to.include({ code: 'UNREACHABLE' });
      expect(world.scheduler.now() - lost_ms).to.be.within(1000, 4000);
    });
  });

  const endings: readonly (readonly [string, string, object])[] = [
    ['BAD_PATH', '../a', {}],
    ['INVALID', 'a', { copies: 'one' }],
    ['CONFLICT', 'a', { ifVersion: 7 }],
    ['CANCELLED', 'a', { signal: AbortSignal.abort() }],
  ];
  for (const [code, path, options] of endings)
    it(`lets go of a source that it does not read to its end: ${code}`, async () => {
      // Neither ever says that it has no more: a connection behind it would stay open, and the program with it.
      const stream = new Readable({ read() {} });
      expect(await failure(cluster.files.put(path, stream, options))).to.include({ code });
      expect(stream.destroyed).to.equal(true);
      let isCancelled = false;
      const web = new ReadableStream<Uint8Array>({
        cancel() {
          isCancelled = true;
        },
      });
      expect(await failure(cluster.files.put(path, web, options))).to.include({ code });
      expect(isCancelled).to.equal(true);
    });

  it('lets go of a web stream that is silent when the call is given up', async () => {
    let isCancelled = false;
    const web = new ReadableStream<Uint8Array>({
      start: (controller) => controller.enqueue(noise(10)),
      cancel() {
        isCancelled = true;
      },
    });
    const abort = new AbortController();
    const stored = cluster.files.put('a', web, { signal: abort.signal });
    await world.pass(100);
    abort.abort();
    expect(await failure(stored)).to.include({ code: 'CANCELLED', definite: true });
    expect(isCancelled).to.equal(true);
  });

  it('says so when a file of this machine is there and cannot be opened', async () => {
    const socket = join(tmpdir(), `concord-${process.pid}.socket`);
    const server = createServer().listen(socket);
    // Nothing of it takes simulated time.
    expect(await cluster.files.put('a', { file: socket }).catch((error) => error)).to.include({
      code: 'LOCAL_FILE',
      message: `cannot read local file ${socket}: no such device or address`,
    });
    server.close();
  });

  it('takes null for no options', async () => {
    const none = null as never;
    await put('a', noise(10), none);
    await world.result(cluster.files.append('a', noise(5), none));
    expect(await read('a', none)).to.have.length(15);
    expect((await world.result(cluster.files.stat('a', none)))?.size).to.equal(15);
  });

  it('says what is wrong before anything is sent', async () => {
    const wrong: readonly (readonly [FileSource | string, object, string, string])[] = [
      ['text', {}, 'INVALID', 'Buffer.from(text)'],
      [{ file: '/no/such/file' }, {}, 'LOCAL_FILE', 'cannot read local file'],
      [{ file: '/' }, {}, 'LOCAL_FILE', 'directory'],
      [noise(1), { copies: 'one' }, 'INVALID', '"quorum" or "all"'],
      [noise(1), { ifVersion: -1 }, 'INVALID', 'non-negative integer'],
    ];
    for (const [source, options, code, text] of wrong) {
      // Nothing of it takes simulated time.
      const error = await cluster.files.put('a', source as FileSource, options).catch((one: ConcordError) => one);
      expect(error).to.include({ code });
      expect((error as ConcordError).message).to.include(text);
    }
    expect(await failure(cluster.files.put('/etc/passwd', noise(1)))).to.include({ code: 'BAD_PATH' });
    expect(files.written).to.deep.equal([]);
  });
});
