/** Tests job bodies and results that are stored in chunks through the HTTP gateway, the CLI and the TUI's browser. */
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { expect } from 'chai';
import { ConcordBoardAdapter } from '../../../protocol/client/adapters/bull-board.js';
import { ChunkWindow } from '../../../protocol/client/session/chunked/chunk-window.js';
import { Downloads } from '../../../protocol/client/session/chunked/downloads.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { ClientPool } from '../../../tui/gateway/client-pool.js';
import { GATEWAY_LIMITS } from '../../../tui/gateway/limits.js';
import { type GatewaySettings, startGateway } from '../../../tui/gateway/server.js';
import type { ListRequest } from '../../../tui/screen/browser/collection.js';
import { createJobCollection } from '../../../tui/screen/browser/job-collection.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { startBoardServer } from '../../support/client/board-server.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { stub } from '../../support/stub.js';
import { createCommandContext, runForErrorCode, runForResult } from '../../support/tui/command-fakes.js';

const BYTES_MAX = 16 << 20;
const TEXT = 'é'.repeat(600_000);
/** Includes the MessagePack header. */
const TEXT_BYTES = 1_200_005;
const RETAINED = { keep_completed_ms: 3_600_000 };

/** A diff of such values would take minutes. */
const expectSame = (actual: unknown, expected: unknown) => expect(isDeepStrictEqual(actual, expected)).to.equal(true);

describe('large jobs in the tools', function () {
  this.timeout(120_000);
  let nodes: TestCluster;
  let cluster: Cluster;
  let http: GatewayProcess;
  let directory: string;

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'concord-large-'));
    nodes = await startTestCluster({ nodes: 1 });
    cluster = await nodes.connect({ timeout_ms: 30_000 });
    http = await new GatewayProcess(nodes.addresses).ready();
  });
  afterEach(() => mock.restoreAll());
  after(() => Promise.all([http?.stop(), nodes?.close(), rm(directory, { recursive: true })]));

  const consume = async (queue: string, n = 1) =>
    (await http.json(`POST /queues/${queue}/consume`, { n, wait_ms: 30_000, visibility_ms: 600_000 })).jobs;
  const run = async (line: string) =>
    Object([await runForResult(createCommandContext(cluster), `${line} --timeout 60s`)].flat()[0]);

  it('passes the largest body and a large result through HTTP, and lists only their sizes', async () => {
    const body = { $bytes: randomBytes(BYTES_MAX).toString('base64') };
    const { id } = await http.json('POST /queues/photos/jobs', { body, ...RETAINED });
    const waiting = http.json(`GET /queues/photos/jobs/${id}/result?wait_ms=100000`);
    const [job] = await consume('photos');
    await http.json('POST /queues/photos/ack', { receipt: job.receipt, result: TEXT });
    const found = await http.json(`GET /queues/photos/jobs/${id}`);
    expectSame([job.body, found.body, found.result, (await waiting).result], [body, body, TEXT, TEXT]);
    const { jobs } = await http.json('GET /queues/photos/jobs?state=completed');
    expect(jobs[0]).to.include({ body: null, result: null, body_bytes: BYTES_MAX + 5, result_bytes: TEXT_BYTES });
  });

  it('limits the bodies of one HTTP response, and requeues the other jobs without a failure', async () => {
    const half = 'x'.repeat(BYTES_MAX / 2);
    await http.json('POST /queues/bulk/jobs/bulk', { jobs: [half, 's', half].map((body) => ({ body })) });
    expect((await consume('bulk', 3)).length).to.equal(2);
    const [{ body, failures }] = await consume('bulk', 3);
    expect([body.length, failures]).to.eql([half.length, 0]);
  });

  it('refuses a body above the limit, and large progress', async () => {
    const body = 'x'.repeat(BYTES_MAX + 1);
    const file = join(directory, 'big');
    await writeFile(file, body);
    expect(await runForErrorCode(createCommandContext(cluster), `produce big --file "${file}"`)).to.equal('TOO_BIG');
    expect((await http.call('POST /queues/big/jobs', { body })).status).to.equal(413);
    expect((await http.call('POST /queues/big/progress', { receipt: '', progress: body })).status).to.equal(413);
    expect(await cluster.queue('big').size()).to.equal(0);
  });

  it('returns the bytes of a file from each CLI command that prints a body', async () => {
    const [file, bytes] = [join(directory, 'photo'), randomBytes(TEXT_BYTES)];
    await writeFile(file, bytes);
    const { id } = await run(`enqueue --file "${file}"`);
    for (let i = 0; i < 2; i++) await run(`produce default --file "${file}"`);
    for (const line of [`job default ${id}`, 'peek default --raw', 'consume default', 'consume default --auto-ack'])
      expectSame((await run(line)).body, bytes);
    expectSame(await run('dequeue'), bytes);
  });

  async function completeLargeJob(name: string): Promise<void> {
    const queue = cluster.queue(name);
    await queue.settings({ keep_ms: 600_000 });
    await queue.produce(TEXT);
    await (await queue.consume())[0]?.ack({ result: TEXT });
  }

  it("downloads values for Bull Board only on a job's page, and never stores a placeholder", async () => {
    await completeLargeJob('board');
    const { id } = await cluster.queue('board').produce(TEXT, { delay_ms: 600_000 });
    const flow = await cluster.flow({ queue: 'board', body: 0, children: [{ queue: 'board', body: TEXT }] });
    await (await cluster.queue('board').consume())[0]?.ack({ result: TEXT });
    await using board = await startBoardServer();
    board.add(new ConcordBoardAdapter(cluster, 'board'));
    const transfer = mock.method(ChunkWindow.prototype, 'run');
    const { jobs } = await board.page('board');
    await board.flow('board', flow.id);
    await board.call('PUT', '/board/promote');
    expect(transfer.mock.callCount()).to.equal(0);
    expect(JSON.stringify(jobs).split(`${TEXT_BYTES} bytes`).length - 1).to.equal(5);
    const data = jobs.at(-1)?.data;
    expect((await board.send('PATCH', `/board/${id}/update-data`, { jobData: data })).text).to.contain(
      'nothing was saved',
    );
    expect((await board.send('POST', '/board/add', { name: '', data, options: {} })).text).to.contain(
      'nothing was saved',
    );
    expectSame((await board.job('board', id)).job.data, TEXT);
  });

  /** Runs a gateway in this process, where a test can observe its downloads. */
  async function startLocalGateway() {
    const shared = { timeout_ms: 30_000 };
    const pool = new ClientPool({ ...shared, nodes: nodes.addresses }, false, () => {});
    const settings = stub<GatewaySettings>({ ...shared, pool, listen: '127.0.0.1:0', allowedHosts: [], log() {} });
    const { url, close } = await startGateway({ ...settings });
    const headers = { 'content-type': 'application/json' };
    return {
      call: async (method: string, path: string) =>
        (await fetch(`${url}/v1/queues/${path}`, { method, headers })).json(),
      [Symbol.asyncDispose]: () => close().then(() => pool.shutDown()),
    };
  }

  it('includes a download in the timeout of an HTTP request only with timeout_ms', async () => {
    await completeLargeJob('patient');
    const { id } = await cluster.queue('patient').produce(TEXT);
    await using gateway = await startLocalGateway();
    const watch = mock.method(ChunkWindow.prototype, 'watch');
    await gateway.call('POST', 'patient/consume');
    for (const path of [id, `${id - 1}/result`, `${id}?timeout_ms=30000`])
      await gateway.call('GET', `patient/jobs/${path}`);
    expect(watch.mock.calls.map(({ arguments: [{ isPerChunk }] }) => isPerChunk)).to.eql([true, true, true, false]);
  });

  it('reads --file as JSON for a BullMQ job, and as bytes for a native job', async () => {
    const file = join(directory, 'rows.json');
    await writeFile(file, JSON.stringify([TEXT]));
    for (const [queue, body] of Object.entries({
      '"{bull}rows"': [TEXT],
      bytes: Buffer.from(JSON.stringify([TEXT])),
    })) {
      const [added, updated] = [await run(`produce ${queue} --file "${file}"`), await run(`produce ${queue} 1`)];
      await run(`job-update ${queue} ${updated.id} --file "${file}"`);
      for (const { id } of [added, updated]) expectSame((await run(`job ${queue} ${id}`)).body, body);
    }
  });

  it('limits the concurrent downloads of the result route, before and after the job has completed', async () => {
    const queue = cluster.queue('results');
    const { id } = await queue.produce(1, RETAINED);
    await using gateway = await startLocalGateway();
    const { run: transfer } = ChunkWindow.prototype;
    const counts = { running: 0, peak: 0 };
    mock.method(ChunkWindow.prototype, 'run', function (this: ChunkWindow, ...args: Parameters<typeof transfer>) {
      counts.peak = Math.max(counts.peak, ++counts.running);
      return transfer.apply(this, args).finally(() => counts.running--);
    });
    const request = () =>
      Promise.all(Array.from({ length: 12 }, () => gateway.call('GET', `results/jobs/${id}/result`)));
    const waiting = request();
    await (await queue.consume())[0]?.ack({ result: TEXT });
    for (const response of [...(await waiting), ...(await request())]) expectSame(response, { result: TEXT });
    expect(counts.peak).to.be.at.most(GATEWAY_LIMITS.job_downloads_max);
  });

  for (const queue of ['native', '{bull}mail'])
    it(`lists, browses and removes a job of the queue ${queue} without a download`, async () => {
      const path = `/queues/${encodeURIComponent(queue)}/jobs`;
      const { id } = await http.json(`POST ${path}`, { body: TEXT, jobName: 'scan' });
      expectSame((await http.json(`GET ${path}/${id}`)).body, TEXT);
      expect((await http.json(`GET ${path}`)).jobs[0]).to.include({ body: null, name: 'scan' });
      const load = mock.method(Downloads.prototype, 'load');
      expect(await run(`peek "${queue}"`))
        .to.include({ body: null })
        .and.to.have.property('bodyBytes');
      const collection = createJobCollection(queue, 'all');
      const request = stub<ListRequest>({
        cluster,
        options: {},
        after: '',
        pageRows: 9,
        isReversed: false,
        matches: () => true,
      });
      const shown: unknown[] = [await collection.describe?.(request, String(id), null)];
      for await (const page of collection.list(request)) shown.push(page);
      expect(JSON.stringify(shown).match(/1\.2 MB, not loaded/g)).to.have.lengthOf(2);
      await run(`job "${queue}" ${id} cancel --yes`);
      expect(load.mock.callCount()).to.equal(0);
    });
});
