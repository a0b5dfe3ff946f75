/** Tests more transfers at once than a client can have requests in flight, and sources above the maximum size. */
import { createReadStream } from 'node:fs';
import { mkdtemp, rm, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { PassThrough, Readable } from 'node:stream';
import { expect } from 'chai';
import type { ChunkClient } from '../../../../../protocol/client/files/chunk-client.js';
import { ChunkVouchers } from '../../../../../protocol/client/files/chunk-vouchers.js';
import { CHUNK_BYTES, FILE_BYTES_MAX, openSource } from '../../../../../protocol/client/files/chunks.js';
import { REQUESTS_IN_FLIGHT_MAX } from '../../../../../protocol/client/files/request-turns.js';
import { FREE_SLOT } from '../../../../../protocol/client/files/source-budget.js';
import { StartPacer } from '../../../../../protocol/client/files/start-pacer.js';
import { createFileHasher, FileUpload } from '../../../../../protocol/client/files/upload.js';
import { type Cluster, type ConcordError, connect } from '../../../../../protocol/client/index.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { FakeFiles } from '../../../../support/client/fake-files.js';
import { stub } from '../../../../support/stub.js';

describe('the limits of file transfers', function () {
  this.timeout(120_000);
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    env = new FakeEnv(7);
    fake = new FakeCluster(env);
    new FakeFiles(fake).stagesAppends = true;
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    await env.result(cluster.files.put('kept', Buffer.from('original')));
  });

  afterEach(() => env.result(cluster.close()));

  async function countOutcomes(count: number, start: (i: number) => Promise<unknown>): Promise<object> {
    const counts: Record<string, number> = {};
    const outcomeOf = (i: number) =>
      start(i).then(
        () => 'ok',
        ({ code }: ConcordError) => code,
      );
    for (const code of await env.result(Promise.all(Array.from({ length: count }, (_, i) => outcomeOf(i)))))
      counts[code] = (counts[code] ?? 0) + 1;
    return counts;
  }

  it('checks the conditions of more uploads than the client can have reads in flight', async () => {
    const put = () => cluster.files.put('kept', Readable.from([]), { ifVersion: 0 });
    expect(await countOutcomes(17_000, put)).to.deep.equal({ CONFLICT: 17_000 });
  });

  it('cancels the uploads that wait for their turn', async () => {
    const count = 3 * REQUESTS_IN_FLIGHT_MAX;
    const stop = new AbortController();
    const put = () => cluster.files.put('kept', Buffer.from('a'), { ifVersion: 0, signal: stop.signal });
    const outcomes = countOutcomes(count, put);
    env.scheduler.defer(() => stop.abort());
    expect(await outcomes).to.deep.equal({ CANCELLED: count });
  });

  it('starts transfers in call order, and only some in each event loop iteration', async () => {
    const deferred: (() => void)[] = [];
    const pacer = new StartPacer({ defer: (task) => void deferred.push(task) });
    const started: number[] = [];
    for (let i = 0; i < 600; i++) void Promise.resolve(pacer.wait()).then(() => started.push(i));
    const counts: number[] = [];
    for (let task: (() => void) | undefined = () => {}; task; task = deferred.shift()) {
      task();
      await new Promise(setImmediate);
      counts.push(started.length);
    }
    expect(counts).to.deep.equal([256, 512, 600]);
    expect(started).to.deep.equal([...started.keys()]);
  });

  for (const method of ['put', 'append'] as const)
    it(`makes ${method}() refuse a request that announces too many bytes, without waiting for them`, async () => {
      const headers = { 'content-length': `${FILE_BYTES_MAX + 1}` };
      const request = Object.assign(new PassThrough(), { httpVersion: '1.1', method: 'PUT', headers });
      expect(await env.failure(cluster.files[method]('kept', request))).to.include({ code: 'TOO_BIG', definite: true });
    });

  it('refuses an endless source with the first chunk above the maximum size', async () => {
    let readChunks = 0;
    async function* endless() {
      for (;;) yield Buffer.alloc(CHUNK_BYTES, ++readChunks);
    }
    const sources = stub<ChunkClient['sources']>({ acquire: async () => FREE_SLOT });
    const nodes = stub<ChunkClient>({ sources, retain: () => () => {}, withRetry: async () => undefined as never });
    const stored = Array(FILE_BYTES_MAX / CHUNK_BYTES - 3).fill(Buffer.alloc(32));
    const options = { timeout_ms: 1000, signal: undefined, node: '', vouchers: new ChunkVouchers('f') };
    const upload = new FileUpload(nodes, options, createFileHasher(), stored, () => {});
    const code = await upload.send(endless(), null, FREE_SLOT).catch((error: ConcordError) => error.code);
    expect([code, readChunks]).to.deep.equal(['TOO_BIG', 4]);
  });

  it('finds the size of the range that a file stream will read', async () => {
    const directory = await mkdtemp(`${tmpdir()}/sizes-`);
    const file = `${directory}/sparse`;
    await writeFile(file, '').then(() => truncate(file, FILE_BYTES_MAX + 1));
    const sizes: unknown[] = [];
    for (const range of [{}, { start: 2 }, { start: 2, end: 4 }]) {
      const { findAnnouncedBytes, close } = await openSource(createReadStream(file, range));
      sizes.push(await findAnnouncedBytes?.().finally(close));
    }
    await rm(directory, { recursive: true });
    expect(sizes).to.deep.equal([FILE_BYTES_MAX + 1, FILE_BYTES_MAX - 1, 3]);
  });

  it('refuses strings that split a character, which would be stored as two other characters', async () => {
    const source = Readable.from('😀'.split(''));
    expect(await env.failure(cluster.files.put('kept', source))).to.include({ code: 'INVALID' });
  });
});
