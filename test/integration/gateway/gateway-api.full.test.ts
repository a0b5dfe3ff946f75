/** Tests each area of the HTTP gateway against a real node, next to a user of the library. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Worker } from 'bullmq';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import { CHUNK_BYTES } from '../../../protocol/client/files/chunks.js';
import { GATEWAY_LIMITS } from '../../../tui/gateway/limits.js';
import { DEFAULT_LISTEN } from '../../../tui/gateway/options.js';
import { projectRoot } from '../../mutations/project-files.js';
import { canRun, itIf } from '../../support/conditional-tests.js';
import { useSharedCluster } from '../../support/processes/cluster.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { until } from '../../support/until.js';

const MANUAL_PAGES = ['gateway', 'gateway/jobs', 'gateway/queues', 'gateway/locks'];

describe('HTTP gateway', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ nodes: 1 });
  let http: GatewayProcess;
  before(async () => {
    http = await new GatewayProcess(shared().cluster.addresses).ready();
  });
  after(() => http.stop());
  afterEach(() => expect(http.stderr).not.to.include('failed'));

  const take = async (queue: string, fields = {}) =>
    (await http.json(`POST /queues/${queue}/consume`, { wait_ms: 30_000, ...fields })).jobs[0];

  itIf(
    { 'curl with --json': canRun('curl', '--json', '1', '--version'), jq: canRun('jq', '--version') },
    "prints what the manual's curl examples show",
    async () => {
      const page = MANUAL_PAGES.map((name) => readFileSync(join(projectRoot(), `tui/docs/${name}.md`), 'utf8')).join(
        '',
      );
      const script = [...page.matchAll(/^```sh\n(.*?)^```/gms)].map(([, code]) => code).join('');
      const expected = [...script.matchAll(/^# (.*)/gm)].map(([, line]) => line);
      const commands = script
        .replace(`http://${DEFAULT_LISTEN}`, http.url)
        .replace('--max-time 3', '--max-time 8')
        .replace(/^# .*/gm, 'echo');
      const { stdout } = await promisify(execFile)('bash', ['-c', commands], {
        env: { ...process.env, no_proxy: '*' },
      });
      expect(expected).to.have.length.above(20);
      expect(stdout.trim().split(/\n+/)).to.deep.equal(expected);
    },
  );

  describe('jobs', () => {
    it('passes a job with bytes, a date and options to a library consumer, and returns its result', async () => {
      const body = { at: { $date: '2030-01-01T00:00:00.000Z' }, raw: { $bytes: 'AP8=' } };
      const { id } = await http.json('POST /queues/a%2Fb/jobs', {
        body,
        jobName: 'n',
        headers: { h: 'v' },
        keep_completed: 1,
      });
      expect(await http.json(`GET /queues/a%2Fb/jobs/${id}/result?wait_ms=0`)).to.include({
        status: 409,
        code: 'JOB_PENDING',
      });
      const [message] = await shared().client.queue('a/b').consume();
      expect(message).to.deep.include({
        name: 'n',
        headers: { h: 'v' },
        body: { at: new Date('2030-01-01'), raw: Buffer.of(0, 255) },
      });
      await message?.ack({ result: message.body });
      expect(await http.json(`GET /queues/a%2Fb/jobs/${id}/result`)).to.deep.equal({ result: body });
    });

    it('passes a job to a BullMQ worker, and returns its result', async () => {
      const path = '/queues/%7Bbull%7Dsum';
      const { id } = await http.json(`POST ${path}/jobs`, { body: { n: 2 }, jobName: 'double' });
      expect(await http.json(`POST ${path}/consume`)).to.include({ status: 400 });
      expect(await http.json(`GET ${path}/jobs/${id}/result?wait_ms=0`)).to.include({ code: 'JOB_PENDING' });
      const worker = new Worker(
        'sum',
        async ({ name, data }) => ({ [name]: data.n * 2 }),
        { connection: {} },
        createBullMQBackend(shared().client),
      );
      const awaited = await http.json(`GET ${path}/jobs/${id}/result`).finally(() => worker.close());
      expect(awaited).to.deep.equal({ result: { double: 4 } });
      expect(await http.json(`GET ${path}/jobs/${id}`)).to.deep.include({ body: { n: 2 }, result: { double: 4 } });
    });

    it('adds the jobs of a retried bulk request once, each with its own options', async () => {
      const jobs = [{ body: null }, { body: 2, delay_ms: 600_000 }];
      const add = async () =>
        (await http.json('POST /queues/once/jobs/bulk', { jobs }, { 'idempotency-key': 'k' })).jobs;
      const first: object[] = await add();
      expect(await add()).to.deep.equal(first.map((job) => ({ ...job, duplicate: true })));
      expect(await http.json('GET /queues/once/counts')).to.include({ ready: 1, delayed: 1 });
    });

    it('redelivers an unacknowledged job, and refuses its old receipt', async () => {
      await http.json('POST /queues/again/jobs', { body: 1 });
      const { receipt } = await take('again', { visibility_ms: 100 });
      expect((await take('again')).deliveries).to.equal(2);
      for (const action of ['ack', 'nack', 'reject', 'extend'])
        expect(await http.json(`POST /queues/again/${action}`, { receipt })).to.include({
          status: 409,
          code: 'STALE_RECEIPT',
        });
    });

    it('refuses a release with a reason, and marks a reason that it truncates', async () => {
      const { id } = await http.json('POST /queues/long/jobs', { body: 1 });
      const fields = { receipt: (await take('long')).receipt, reason: 'x'.repeat(300) };
      expect(await http.json('POST /queues/long/nack', { ...fields, release: true })).to.include({ status: 400 });
      await http.json('POST /queues/long/reject', fields);
      expect(await http.json(`GET /queues/long/jobs/${id}`)).to.include({ error: `${'x'.repeat(240)}... [truncated]` });
    });

    it('counts a nack but not a release as a failure, and reports a rejection to the producer', async () => {
      const { id } = await http.json('POST /queues/bad/jobs', { body: 1, keep_completed: 1 });
      await http.json('POST /queues/bad/nack', { receipt: (await take('bad')).receipt, release: true });
      await http.json('POST /queues/bad/nack', { receipt: (await take('bad')).receipt, delay_ms: 0, reason: 'first' });
      expect(await http.json(`GET /queues/bad/jobs/${id}`)).to.include({ failures: 1, error: 'first' });
      await http.json('POST /queues/bad/reject', { receipt: (await take('bad')).receipt, reason: 'last' });
      expect(await http.json(`GET /queues/bad/jobs/${id}/result`)).to.nested.include({
        status: 422,
        'details.reason': 'last',
      });
    });

    it('gives no job to a caller that has disconnected while waiting', async () => {
      const hasWorkers = (count: number) => async () => (await http.json('GET /queues/gone/counts')).workers === count;
      const caller = new AbortController();
      http.call('POST /queues/gone/consume', { wait_ms: 300_000 }, {}, caller.signal).catch(() => {});
      await until('the caller waits', hasWorkers(1));
      caller.abort();
      await until('the wait has ended', hasWorkers(0));
      await http.json('POST /queues/gone/jobs', { body: 1 });
      expect(await take('gone')).to.include({ failures: 0, body: 1 });
    });
  });

  describe('keys', () => {
    it('returns an equal value for any JSON, to HTTP and to the library', async () => {
      const values = await fc.sample(fc.json({ maxDepth: 4, stringUnit: 'binary' }), { seed: 1, numRuns: 60 });
      for (const text of [
        ...values.filter((json) => !json.includes('__proto__')),
        '{"$date":"today"}',
        '{"$bytes":"?"}',
      ]) {
        await http.call('PUT /keys/any', Buffer.from(`\ufeff${text}\r\n`));
        expect(await http.json('GET /keys/any')).to.deep.equal(JSON.parse(text));
        expect(await shared().client.cache().get('any')).to.deep.equal(JSON.parse(text));
      }
    });

    it('stores text in its charset as a string, and other types as bytes', async () => {
      await http.call('PUT /keys/text', Buffer.of(0xe9), { 'content-type': 'text/plain; charset=latin1' });
      await http.call('PUT /keys/bytes', Buffer.of(0xe9), { 'content-type': 'image/png' });
      expect(await http.json('GET /keys/text')).to.equal('é');
      expect((await http.call('GET /keys/bytes')).bytes).to.deep.equal(Buffer.of(0xe9));
    });

    it('streams the current value, changes, deletions and expiries of a watched key', async () => {
      await http.call('PUT /keys/seen', 'a\n\nevent: forged');
      let text = '';
      const stream = (await http.open('GET /watch?key=seen')).on('data', (chunk) => (text += chunk));
      const events = () => [...text.matchAll(/^event: (.*)/gm)].map(([, name]) => name).join();
      const expectEvents = (names: string) => until(`the events are ${names}`, () => events() === names, events);
      await http.call('DELETE /keys/seen');
      await expectEvents('reset,set,ready,deleted');
      await http.call('PUT /keys/seen', 2);
      await expectEvents('reset,set,ready,deleted,set');
      await http.call('PUT /keys/seen?expire_ms=50', 3);
      await until('the key has expired', () => events().endsWith('expired'), events);
      stream.destroy();
    });
  });

  for (const path of ['/keys/cas', '/files/cas'])
    it(`applies If-Match and If-None-Match to ${path}`, async () => {
      const statusOf = async (method: string, name: string, tag: string) =>
        (await http.call(`${method} ${path}`, method === 'PUT' ? Math.random() : undefined, { [name]: tag })).status;
      expect(await statusOf('PUT', 'if-match', '*')).to.equal(412);
      expect(await statusOf('PUT', 'if-none-match', '*')).to.equal(200);
      expect(await statusOf('PUT', 'if-none-match', '*')).to.equal(412);
      const { etag = '' } = (await http.call(`HEAD ${path}`)).headers;
      expect(await statusOf('GET', 'if-none-match', etag)).to.equal(304);
      expect(await statusOf('PUT', 'if-match', '')).to.equal(412);
      expect(await statusOf('PUT', 'if-match', `"x", ${etag}`)).to.equal(200);
      for (const method of ['GET', 'PUT', 'DELETE']) expect(await statusOf(method, 'if-match', etag)).to.equal(412);
      expect(await statusOf('DELETE', 'if-match', '*')).to.equal(200);
      expect((await http.call(`GET ${path}`)).status).to.equal(404);
    });

  describe('files', () => {
    const content = createHash('shake128', { outputLength: 2 * CHUNK_BYTES + 9 }).digest();
    before(() => http.call('PUT /files/big', content, { 'content-type': 'image/png' }));

    it('returns every range around the edges of the chunks', async () => {
      const edges = [0, CHUNK_BYTES - 1, CHUNK_BYTES, 2 * CHUNK_BYTES, content.length - 1];
      for (const start of edges)
        for (const end of [...edges, 2 ** 40].filter((edge) => edge >= start)) {
          const { status, bytes } = await http.call('GET /files/big', undefined, { range: `bytes=${start}-${end}` });
          expect([status, bytes.equals(content.subarray(start, end + 1))], `${start}-${end}`).to.deep.equal([
            206,
            true,
          ]);
        }
    });

    it('serves a suffix, refuses a range beyond the end, and ignores the range of another version', async () => {
      const get = (headers: Record<string, string>) => http.call('GET /files/big', undefined, headers);
      expect((await get({ range: 'bytes=-3' })).bytes).to.deep.equal(content.subarray(-3));
      expect((await get({ range: `bytes=${content.length}-` })).status).to.equal(416);
      expect((await get({ range: 'bytes=1-2', 'if-range': '"0"' })).bytes.length).to.equal(content.length);
    });

    it("combines the library's range with a version and progress, and refuses a reversed range", async () => {
      const { files } = shared().client;
      const { version } = await files.put('old', content);
      await files.put('old', Buffer.of(1));
      const reports: unknown[] = [];
      const range = { start: CHUNK_BYTES - 1, end: CHUNK_BYTES + 1 };
      const chunks = await files
        .get('old', { ...range, version, onProgress: (report) => reports.push(report) })
        .toArray();
      expect(Buffer.concat(chunks)).to.deep.equal(content.subarray(range.start, range.end + 1));
      expect(reports).to.deep.equal([
        { bytes: 1, total: 3 },
        { bytes: 3, total: 3 },
      ]);
      expect(await files.get('old', range).toArray()).to.deep.equal([]);
      expect(() => files.get('old', { start: 2, end: 1 })).to.throw('0 <= start <= end');
    });

    it('lists files in pages', async () => {
      for (const name of 'abc') await http.call(`PUT /files/page/${name}`);
      expect((await http.json('GET /files?prefix=page/&n=2')).next).to.equal('page/b');
      expect(await http.json('GET /files?prefix=page/&n=1&after=page/b')).to.nested.include({
        'files[0].path': 'page/c',
        next: null,
      });
    });

    it('never serves a file with the type of a page or script', async () => {
      for (const contentType of ['text/html', 'image/SVG+xml', 'text/javascript', 'text/plain, text/html', 'tëxt/€']) {
        await shared().client.files.put('page', Buffer.from('<script>'), { contentType });
        expect((await http.call('GET /files/page')).headers).to.include({
          'content-type': 'application/octet-stream',
          'content-disposition': 'attachment',
          'x-content-type-options': 'nosniff',
        });
      }
      expect((await http.call('HEAD /files/big')).headers).to.include({
        'content-type': 'image/png',
        'content-length': `${content.length}`,
      });
    });

    it('refuses uploads beyond the limit, and stores nothing of those that are interrupted', async () => {
      let refusal: number | undefined;
      const uploads = Array.from({ length: GATEWAY_LIMITS.transfers_max + 1 }, () =>
        request(
          `${http.url}/v1/files/cut`,
          { method: 'PUT', agent: false },
          ({ statusCode }) => (refusal = statusCode),
        ),
      );
      for (const upload of uploads) upload.on('error', () => {}).write('part');
      await until('one upload is refused', () => refusal === 429);
      for (const upload of uploads) upload.destroy();
      await until('uploads work again', async () => (await http.call('PUT /files/next', 1)).status === 200);
      expect((await http.call('GET /files/cut')).status).to.equal(404);
    });

    it('frees the slot of a download that its caller abandons', async () => {
      await http.call('PUT /files/huge', Buffer.concat(Array(4).fill(content)));
      for (let i = 0; i <= GATEWAY_LIMITS.transfers_max; i++)
        expect((await http.open('GET /files/huge')).destroy().statusCode).to.equal(200);
    });
  });

  for (const [mistake, line, body, headers, status, detail] of [
    ['an integer that would be rounded', 'POST /queues/q/jobs', '{"body":[9007199254740993]}', {}, 400, 'rounded'],
    ['a repeated field', 'POST /queues/q/jobs', '{"body":1,"delay_ms":9,"delay_ms":0}', {}, 400, 'appears twice'],
    ['deep nesting', 'PUT /keys/k', `${'['.repeat(50_000)}${']'.repeat(50_000)}`, {}, 400, 'nested'],
    ['the key __proto__', 'PUT /keys/k', '{"__proto__":1}', {}, 400, '__proto__'],
    ['malformed JSON', 'PUT /keys/k', '{a:1}', {}, 400, 'JSON'],
    ['invalid UTF-8', 'PUT /keys/k', '"\xff"', {}, 400, 'UTF-8'],
    ['a misspelt option', 'POST /queues/q/jobs', '{"body":1,"delay":5}', {}, 400, 'delay_ms'],
    [
      'too many jobs',
      'POST /queues/q/jobs/bulk',
      JSON.stringify({ jobs: Array(2000).fill({ body: 1 }) }),
      {},
      400,
      '1000',
    ],
    ['a million items', 'PUT /keys/k', `[${'0,'.repeat(1e6)}0]`, {}, 413, 'items'],
    [
      'too many headers',
      'POST /queues/q/jobs',
      JSON.stringify({ body: 1, headers: { ...Array(2000).fill(1) } }),
      {},
      400,
      'too many',
    ],
    ['a form in upper case', 'PUT /files/f', '1', { 'content-type': 'Multipart/Form-Data; boundary=x' }, 415, 'form'],
    ['an empty fence', 'PUT /keys/k', '1', { 'concord-fence': '' }, 400, 'Concord-Fence'],
    ['a missing body', 'POST /queues/q/jobs', '{}', {}, 400, '`body`'],
    ['a key with no time left', 'PUT /keys/k?expire_ms=0', '1', {}, 400, '"never"'],
    ['a file with no time left', 'PUT /files/f?expire_ms=0', '1', {}, 400, '"never"'],
    ['a counter with no time left', 'POST /keys/k/increment', '{"expire_ms":0}', {}, 400, '"never"'],
    ['a job with no time left', 'POST /queues/q/jobs', '{"body":1,"expire_ms":0}', {}, 400, '"never"'],
    ['a misspelt parameter', 'PUT /keys/k?ttl=5', '1', {}, 400, 'expire_ms'],
    ['an empty queue name', 'POST /queues//jobs', '{"body":1}', {}, 400, 'name'],
    ['the receipt of another queue', 'POST /queues/q/ack', '{"receipt":"s0.r.1.1"}', {}, 400, 'receipt'],
    ['an increment with Idempotency-Key', 'POST /keys/k/increment', '', { 'idempotency-key': 'k' }, 400, 'idempotency'],
    ['a form', 'PUT /keys/k', '1', { 'content-type': 'application/x-www-form-urlencoded' }, 415, 'Content-Type'],
    ['a compressed file', 'PUT /files/f', '1', { 'content-encoding': 'gzip' }, 415, 'decompress'],
    [
      'a long chunked body',
      'PUT /keys/k',
      ' '.repeat(GATEWAY_LIMITS.body_bytes_max + 1),
      { 'transfer-encoding': 'chunked' },
      413,
      'exceeds',
    ],
    ['a long header', 'GET /status', '', { cookie: 'x'.repeat(20_000) }, 431, 'overflow'],
    ['a malformed URL', 'GET /keys/%ff', '', {}, 400, 'url'],
    ['an unknown route', 'GET /nothing', '', {}, 404, 'no route'],
    ['a wrong method', 'GET /locks/a/acquire', '', {}, 405, 'no route'],
  ] as const)
    it(`responds to ${mistake} with a definite problem`, async () => {
      const response = await http.call(line, Buffer.from(body, 'latin1'), headers);
      expect(response.headers['content-type']).to.equal('application/problem+json');
      expect(response.json).to.include({ status, definite: true });
      expect(response.json.detail).to.include(detail);
    });
});
