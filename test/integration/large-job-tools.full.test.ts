/** Tests job bodies and results that are stored in chunks through the HTTP gateway, the CLI and the TUI's browser. */
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { expect } from 'chai';
import { Downloads } from '../../protocol/client/session/chunked/downloads.js';
import type { Cluster } from '../../protocol/client/types.js';
import type { ListRequest } from '../../tui/screen/browser/collection.js';
import { createJobCollection } from '../../tui/screen/browser/job-collection.js';
import { startTestCluster, type TestCluster } from '../../tui/testing.js';
import { GatewayProcess } from '../support/processes/gateway.js';
import { stub } from '../support/stub.js';
import { createCommandContext, runForErrorCode, runForResult } from '../support/tui/command-fakes.js';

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

  it('shows the size of a result in listings, and the result itself on request', async () => {
    const { id, children } = await cluster.flow({
      queue: 'flow',
      body: 0,
      children: [{ queue: 'flow', body: 1, ...RETAINED }],
    });
    await (await cluster.queue('flow').consume())[0]?.ack({ result: TEXT });
    for (const line of ['completed flow', `children flow ${id}`])
      expect(await run(line)).to.include({ result: null, resultBytes: TEXT_BYTES });
    expectSame((await run('completed flow --raw')).result, TEXT);
    expectSame((await run(`result flow ${children[0]?.id}`)).value, TEXT);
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
