/** Tests how the file transfers of one client share its link and its memory. All times are simulated. */
import { once } from 'node:events';
import { buffer } from 'node:stream/consumers';
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { CHUNK_BYTES, hashChunk } from '../../../../../protocol/client/files/chunks.js';
import { type Cluster, type ConcordError, connect, type FileStream } from '../../../../../protocol/client/index.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { FakeFiles } from '../../../../support/client/fake-files.js';
import { NarrowLink } from '../../../../support/client/narrow-link.js';

const MIB = 1 << 20;
const PIECE_BYTES = 1 << 16;
const HOUR_MS = 3_600_000;

const times = <T>(count: number, create: (i: number) => T) => Array.from({ length: count }, (_, i) => create(i));

let contentCount = 0;

/** Returns bytes that share no chunk with any other result. */
function uniqueBytes(size: number): Buffer {
  const bytes = Buffer.alloc(size);
  for (let offset = 0; offset + 4 <= size; offset += PIECE_BYTES) bytes.writeUInt32BE(++contentCount, offset);
  return bytes;
}

describe('file transfers of one client', function () {
  this.timeout(60_000);
  let env: FakeEnv;
  let link: NarrowLink;
  let fake: FakeCluster;
  let nodes: FakeFiles;
  let cluster: Cluster;
  /** The bytes that the sources of `stream` have yielded. */
  let readBytes: number;

  async function start(seed: number): Promise<void> {
    env = new FakeEnv(seed);
    link = new NarrowLink(env);
    fake = new FakeCluster(env);
    nodes = new FakeFiles(fake);
    cluster = await env.result(connect({ nodes: fake.addresses, env: link.env }));
    readBytes = 0;
    await put('small', 2000);
    await put('medium', CHUNK_BYTES);
  }

  beforeEach(() => start(7));
  afterEach(() => finish(cluster.close()));

  async function finish<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    void Promise.allSettled([promise]).then(() => (isSettled = true));
    await env.until(() => isSettled, HOUR_MS);
    return await promise;
  }

  async function durationOf(promise: Promise<unknown>): Promise<number> {
    const start_ms = env.scheduler.now();
    await finish(promise);
    return env.scheduler.now() - start_ms;
  }

  const put = (path: string, size: number) => finish(cluster.files.put(path, uniqueBytes(size)));
  const get = (path: string, options = {}) => buffer(cluster.files.get(path, options));
  const codeOf = (promise: Promise<unknown>) =>
    promise.then(
      () => 'ok',
      ({ code }: ConcordError) => code,
    );
  const readsFrom = (node: string) => nodes.chunkReads.filter(([id]) => id === node).length;

  async function* stream(size: number, pieceBytes = PIECE_BYTES, end?: Promise<void>): AsyncGenerator<Buffer> {
    for (let offset = 0; offset < size; offset += pieceBytes) {
      const piece = uniqueBytes(Math.min(pieceBytes, size - offset));
      readBytes += piece.length;
      yield piece;
    }
    await end;
  }

  /** Reads the first chunk of a download, and no more. */
  async function pauseAfterFirstChunk(path: string): Promise<FileStream> {
    const download = cluster.files.get(path);
    await finish(once(download, 'readable'));
    return download;
  }

  describe('on a slow link', () => {
    it('stores 30 concurrent uploads that take longer than any timeout, and sends each byte once', async () => {
      link.kbit_per_s = 2000;
      const before = link.up.totalBytes;
      const uploads = times(30, (i) => cluster.files.put(`${i}`, uniqueBytes(MIB), { timeout_ms: 2000 }));
      expect(await durationOf(Promise.all(uploads))).to.be.within(120_000, 135_000);
      expect((link.up.totalBytes - before) / (30 * MIB)).to.be.within(1, 1.01);
    });

    it('completes concurrent downloads that take longer than any timeout, and receives each byte once', async () => {
      await put('large', MIB);
      link.kbit_per_s = 2000;
      const before = link.down.totalBytes;
      await finish(Promise.all(times(30, () => get('large', { timeout_ms: 2000 }))));
      expect((link.down.totalBytes - before) / (30 * MIB)).to.be.within(1, 1.01);
    });

    it('transfers a chunk that alone takes more than a minute', async () => {
      link.kbit_per_s = 56;
      const data = uniqueBytes(CHUNK_BYTES);
      await finish(cluster.files.put('a', data));
      expect((await finish(get('a'))).equals(data)).to.equal(true);
      expect(nodes.chunkWrites.filter(([_node, hash]) => hash === hashChunk(data).toString('hex'))).to.have.length(1);
    });

    it('completes many small transfers that wait for each other for longer than their timeout', async () => {
      link.kbit_per_s = 256;
      const options = { timeout_ms: 5000 };
      await finish(Promise.all(times(40, (i) => cluster.files.put(`${i}`, uniqueBytes(30_000), options))));
      const before = link.down.totalBytes;
      await finish(Promise.all(times(40, (i) => get(`${i}`, options))));
      expect((link.down.totalBytes - before) / (40 * 30_000)).to.be.within(1, 1.1);
    });

    for (const direction of ['up', 'down'] as const) {
      const startLarge = (i: number) =>
        codeOf(direction === 'up' ? cluster.files.put(`${i}`, stream(4 * MIB)) : get('large'));

      it(`keeps at most three chunks queued in the direction ${direction}`, async () => {
        await put('large', 4 * MIB);
        link.kbit_per_s = 5000;
        void times(8, startLarge);
        await env.pass(15_000);
        for (let i = 0; i < 100; i++) {
          await env.pass(250);
          expect(link[direction].queuedBytes).to.be.at.most(3 * CHUNK_BYTES + 2000);
        }
      });

      it(`lets small files and locks pass 40 large transfers in the direction ${direction} at 256 kbit/s`, async () => {
        await put('large', 4 * MIB);
        link.kbit_per_s = 256;
        void times(40, startLarge);
        await env.pass(5000);
        const before = link[direction].totalBytes - link[direction].queuedBytes;
        await finish(get('small'));
        await put('other', 2000);
        await finish(cluster.files.put('streamed', stream(2000)));
        await finish(cluster.files.append('small', stream(100)));
        await finish(cluster.lock('a').acquire());
        const passedBytes = link[direction].totalBytes - link[direction].queuedBytes - before;
        expect(passedBytes).to.be.below(CHUNK_BYTES / 2);
      });
    }

    it('lets an upload of 100 kB pass 200 large uploads', async () => {
      link.kbit_per_s = 8000;
      void times(200, (i) => codeOf(cluster.files.put(`${i}`, stream(4 * MIB))));
      await env.pass(5000);
      const before = nodes.chunkWrites.length;
      await put('other', 100_000);
      expect(nodes.chunkWrites.length - before).to.be.at.most(8);
    });

    it('gives a later upload every second turn', async () => {
      link.kbit_per_s = 8000;
      void codeOf(cluster.files.put('first', stream(20 * MIB)));
      await env.pass(3000);
      const before = nodes.chunkWrites.length;
      await put('second', 2 * CHUNK_BYTES);
      expect(nodes.chunkWrites.length - before).to.be.at.most(9);
    });

    it('ends all transfers together if the link dies', async () => {
      await put('large', 4 * MIB);
      link.kbit_per_s = 2000;
      const options = { timeout_ms: 5000 };
      const calls = times(100, (i) => [
        codeOf(cluster.files.put(`${i}`, stream(4 * MIB), options)),
        codeOf(cluster.files.append(`log-${i}`, stream(MIB), options)),
        codeOf(get('large', options)),
      ]).flat();
      await env.pass(20_000);
      link.kbit_per_s = 0;
      expect(await durationOf(Promise.all(calls))).to.be.at.most(3 * options.timeout_ms);
      expect(await Promise.all(calls)).not.to.include('ok');
    });

    it('ends the waiting transfers if the client closes or their caller cancels them', async () => {
      link.kbit_per_s = 256;
      const aborter = new AbortController();
      const upload = (i: number, signal?: AbortSignal) =>
        codeOf(cluster.files.put(`${i}`, stream(4 * MIB), signal && { signal }));
      const [closed, cancelled] = [times(40, (i) => upload(i)), times(40, (i) => upload(i, aborter.signal))];
      await env.pass(3000);
      aborter.abort();
      expect(await durationOf(Promise.all(cancelled))).to.equal(0);
      expect(new Set(await Promise.all(cancelled))).to.deep.equal(new Set(['CANCELLED']));
      await finish(cluster.close());
      expect(new Set(await finish(Promise.all(closed)))).to.deep.equal(new Set(['CLOSED']));
    });
  });

  describe('on a fast link with a round trip of 100 ms', () => {
    beforeEach(() => {
      env.latency_ms = 50;
    });

    it('opens the window fully for concurrent uploads', async () => {
      await finish(Promise.all(times(8, (i) => cluster.files.put(`${i}`, stream(6 * MIB)))));
      expect(nodes.writesInFlight_max).to.be.at.least(15);
    });

    it('checks the next chunks of an upload while it writes the earlier ones', async () => {
      await put('first', 16 * MIB);
      // 32 chunks take 4 round trips. The first check, the replication and the commit take one each.
      expect(await durationOf(cluster.files.put('second', uniqueBytes(16 * MIB)))).to.be.below(900);
    });

    it('reads ahead beside 40 paused downloads', async () => {
      await put('large', 16 * MIB);
      await finish(Promise.all(times(40, () => once(cluster.files.get('large'), 'readable'))));
      await env.pass(2000);
      // 32 chunks take 4 round trips, and the lookup and the index one each.
      expect(await durationOf(get('large'))).to.be.below(800);
    });
  });

  describe('memory', () => {
    for (const method of ['put', 'append'] as const)
      for (const pieceBytes of [PIECE_BYTES, MIB])
        it(`is bounded for 1,000 calls of ${method} with streams that yield ${pieceBytes} bytes at a time`, async () => {
          link.kbit_per_s = 8000;
          void times(1000, (i) => codeOf(cluster.files[method](`${i}`, stream(4 * MIB, pieceBytes))));
          await env.pass(5000);
          expect(readBytes - nodes.chunkWrites.length * CHUNK_BYTES).to.be.within(8 * MIB, 96 * MIB);
        });

    it('is not held by sources that have stalled', async () => {
      const never = new Promise<void>(() => {});
      void times(100, (i) => codeOf(cluster.files.put(`${i}`, stream(i * 2000, PIECE_BYTES, never))));
      await env.pass(1000);
      expect(await durationOf(cluster.files.put('a', stream(4 * MIB)))).to.be.below(100);
    });

    it('is returned by uploads that fail', async () => {
      const broken = async function* () {
        yield* stream(CHUNK_BYTES + PIECE_BYTES);
        throw new Error('broken');
      };
      for (const method of ['put', 'append'] as const)
        await finish(Promise.all(times(40, (i) => codeOf(cluster.files[method](`${i}`, broken())))));
      expect(await durationOf(cluster.files.put('a', stream(4 * MIB)))).to.be.below(100);
    });

    it('holds no chunk for a download that is not read, and one for each of many slow readers', async () => {
      await put('large', 4 * MIB);
      const downloads = times(100, () => cluster.files.get('large'));
      await env.pass(1000);
      const before = nodes.chunkReads.length;
      expect(link.down.totalBytes).to.be.below(CHUNK_BYTES);
      await finish(Promise.all(downloads.map((download) => download[Symbol.asyncIterator]().next())));
      await env.pass(1000);
      expect(nodes.chunkReads.length - before).to.be.within(100, 230);
    });

    it('discards what paused downloads have read ahead beyond the limit, and reads it again', async () => {
      const data = uniqueBytes(4 * MIB);
      await finish(cluster.files.put('large', data));
      const downloads: FileStream[] = [];
      for (let i = 0; i < 10; i++) {
        downloads.push(await pauseAfterFirstChunk('large'));
        await env.pass(1500);
      }
      const before = nodes.chunkReads.length;
      for (const download of downloads) expect((await finish(buffer(download))).equals(data)).to.equal(true);
      // Four downloads have kept their seven chunks.
      expect(nodes.chunkReads.length - before).to.equal(6 * 7);
    });
  });

  describe('retention', () => {
    it('polls each node once per second, regardless of the number of transfers', async () => {
      const never = new Promise<void>(() => {});
      void times(50, (i) => codeOf(cluster.files.put(`${i}`, stream(CHUNK_BYTES, PIECE_BYTES, never))));
      await env.pass(2000);
      nodes.checkCount = 0;
      await env.pass(10_000);
      expect(nodes.checkCount).to.equal(30);
    });

    it('checks the chunks of concurrent uploads in one request per node', async () => {
      nodes.checkCount = 0;
      await finish(Promise.all(times(20, (i) => cluster.files.put(`${i}`, uniqueBytes(100_000)))));
      expect(nodes.checkCount).to.equal(3);
    });

    it('renews the chunks of a running download and a running upload once after each purge', async () => {
      const [downloaded, uploaded] = [uniqueBytes(8 * MIB), uniqueBytes(CHUNK_BYTES)];
      await finish(cluster.files.put('large', downloaded));
      await pauseAfterFirstChunk('large');
      const source = async function* () {
        yield uploaded;
        await new Promise(() => {});
      };
      void codeOf(cluster.files.put('a', source()));
      await env.pass(2000);
      const hashes = [downloaded.subarray(-CHUNK_BYTES), uploaded].map((chunk) => hashChunk(chunk).toString('hex'));
      for (const purgedAt of [1, 2]) {
        nodes.checkedHashes.clear();
        await env.pass(3000);
        expect(nodes.checkedHashes.size).to.equal(0);
        nodes.purgedAt = purgedAt;
        await env.pass(1100);
        expect([...nodes.checkedHashes]).to.include.members(hashes);
      }
    });
  });

  describe('choice of node', () => {
    const readInTurn = async (path: string, count: number) => {
      for (let i = 0; i < count; i++) await finish(get(path));
    };

    for (const path of ['small', 'medium']) {
      it(`spreads the reads of a ${path} file equally`, async () => {
        await readInTurn(path, 60);
        expect(['n1', 'n2', 'n3'].map(readsFrom)).to.deep.equal([20, 20, 20]);
      });

      it(`avoids a node that reads a ${path} file slowly, and returns to it when it has recovered`, async () => {
        nodes.readDelayByNode.set('n2', 100);
        await readInTurn(path, 60);
        expect(readsFrom('n2')).to.equal(1);
        nodes.readDelayByNode.clear();
        await env.pass(11_000);
        await readInTurn(path, 30);
        expect(readsFrom('n2')).to.equal(11);
      });
    }

    it('sends no read to a distant node', async () => {
      await finish(cluster.close());
      link.delayByAddress.set(fake.node('n3').address, 150);
      cluster = await env.result(connect({ nodes: fake.addresses, env: link.env }));
      await finish(get('medium'));
      await env.pass(1000);
      await readInTurn('medium', 30);
      expect(readsFrom('n3')).to.equal(0);
    });

    for (const path of ['small', 'medium', 'large'])
      it(`moves the read of a ${path} file away from a node whose disk hangs`, async () => {
        await put('large', 8 * MIB);
        await readInTurn('large', 1);
        nodes.readDelayByNode.set('n2', HOUR_MS);
        const before = readsFrom('n2');

        for (let i = 0; i < 6; i++) expect(await durationOf(get(path))).to.be.below(1000);
        expect(readsFrom('n2') - before).to.be.within(1, 4);
      });

    it('returns the room of reads that later reads at the same node have overtaken', async () => {
      await put('stuck', 100_000);
      nodes.readDelayByNode.set('n2', HOUR_MS);
      void times(2, () => codeOf(get('stuck', { node: 'n2' })));
      await env.pass(100);
      nodes.readDelayByNode.set('n2', 50);
      await finish(get('stuck', { node: 'n2' }));
      nodes.readDelayByNode.set('n2', 1000);
      const before = readsFrom('n2');
      void times(10, () => codeOf(get('stuck', { node: 'n2' })));
      await env.pass(500);
      // The window of 256 KiB has room for three such reads.
      expect(readsFrom('n2') - before).to.equal(3);
    });

    it('sends the first large chunks of a client to the node in the options', async () => {
      await finish(cluster.close());
      link.delayByAddress.set(fake.node('n3').address, 150);
      cluster = await env.result(connect({ nodes: fake.addresses, env: link.env }));
      await env.pass(1000);
      nodes.chunkWrites.length = 0;
      await finish(cluster.files.put('a', uniqueBytes(MIB), { node: 'n3' }));
      expect(new Set(nodes.chunkWrites.map(([node]) => node))).to.deep.equal(new Set(['n3']));
    });
  });

  for (let seed = 1; seed <= 4; seed++)
    it(`completes random transfers through changes of bandwidth and lost connections (seed ${seed})`, async () => {
      await finish(cluster.close());
      await start(seed);
      const pick = <T>(choices: readonly T[]) => choices[env.randomBelow(choices.length)] as T;
      const roundTrip = async (path: string) => {
        const data = uniqueBytes(pick([0, 100, 20_000, PIECE_BYTES, PIECE_BYTES + 1, CHUNK_BYTES, 1_300_000]));
        const source = async function* () {
          for (let offset = 0, size = pick([9000, MIB]); offset < data.length; offset += size) {
            if (env.randomBelow(40) === 0) await new Promise<void>((resume) => env.scheduler.after(300, resume));
            yield data.subarray(offset, offset + size);
          }
        };
        const aborter = new AbortController();
        const { signal } = aborter;
        if (env.randomBelow(5) === 0) env.scheduler.after(env.randomBelow(3000), () => aborter.abort());
        const write = cluster.files[pick(['put', 'append'] as const)](path, pick([data, source()]), { signal });
        const code = await codeOf(write);
        expect(code).to.be.oneOf(signal.aborted ? ['ok', 'CANCELLED'] : ['ok']);
        if (code === 'ok') expect((await get(path)).equals(data)).to.equal(true);
      };
      const all = Promise.all(times(50, (i) => roundTrip(`${i}`)));
      all.catch(() => {});
      for (let i = 0; i < 10; i++) {
        link.kbit_per_s = pick([1000, 8000, 100_000]);
        if (env.randomBelow(3) === 0) env.resetConnections(pick(fake.addresses));
        await env.pass(env.randomBelow(2000));
      }
      await finish(all);
    });
});
