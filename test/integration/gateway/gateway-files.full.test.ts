/** Tests the attributes, expiry and concurrency of files in the HTTP gateway, against a real node. */
import { randomBytes } from 'node:crypto';
import { request } from 'node:http';
import { expect } from 'chai';
import { GATEWAY_LIMITS } from '../../../tui/gateway/limits.js';
import { useSharedCluster } from '../../support/processes/cluster.js';
import { GatewayProcess, type RequestHeaders } from '../../support/processes/gateway.js';
import { until } from '../../support/until.js';

const IMAGE = { 'content-type': 'image/png' };
const LONG_AGO = 'Sun, 06 Nov 1994 08:49:37 GMT';

describe('files in the HTTP gateway', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ secured: true, nodes: 1 });
  let http: GatewayProcess;
  before(async () => {
    http = await new GatewayProcess(shared().cluster.addresses).ready(shared().cluster);
  });
  after(() => http.stop());
  afterEach(() => expect(http.stderr).not.to.include('failed'));

  const statusOf = async (line: string, headers: RequestHeaders = {}) =>
    (await http.call(line, line.startsWith('PUT') ? 1 : undefined, headers)).status;
  const headersOf = async (path: string) => (await http.call(`HEAD /files/${path}`)).headers;
  const times = <T>(count: number, run: () => Promise<T>) => Promise.all(Array.from({ length: count }, run));

  it('carries any text as metadata in both directions', async () => {
    const { files } = shared().client;
    const metadata = { Owner: 'Zoë 😀', 'a b:\n': '\r\nX-Other: 1\x7f\0"\\', '': ' ' };
    await files.put('in', Buffer.of(1), { metadata });
    const { headers } = await http.call('GET /files/in');
    expect(headers).not.to.have.property('x-other');
    await http.call('PUT /files/out', 1, { 'concord-metadata': String(headers['concord-metadata']) });
    expect((await files.stat('out'))?.metadata).to.deep.equal(metadata);
  });

  it('refuses invalid metadata, and metadata for a key', async () => {
    for (const text of ['owner=ada', '[]', 'null', '{"a": 1}'])
      expect(await statusOf('PUT /files/invalid', { 'concord-metadata': text }), text).to.equal(400);
    expect(await statusOf('PUT /keys/k', { 'concord-metadata': '{}' })).to.equal(400);
  });

  it('refuses an upload that sets its expiry in the response header', async () => {
    expect(await statusOf('PUT /files/invalid', { 'concord-expires-at': '2040-01-01T00:00:00Z' })).to.equal(400);
  });

  it('shows the expiry, keeps it in a conditional upload, and deletes the file then', async () => {
    await http.call('PUT /files/export?expire_ms=600000', 1);
    const [{ expires_at, modified_at }] = (await http.json('GET /files?prefix=export')).files;
    expect(Date.parse(expires_at) - Date.parse(modified_at)).to.equal(600_000);
    await http.call('PUT /files/export', 2, { 'if-match': '*' });
    expect(await headersOf('export')).to.include({ 'concord-expires-at': expires_at });
    await http.call('PUT /files/export', 3);
    expect(await headersOf('export')).not.to.have.property('concord-expires-at');
    await http.call('PUT /files/export?expire_ms=50', 4);
    await until('the file has expired', async () => (await statusOf('GET /files/export')) === 404);
  });

  it('purges the versions of a removed file', async () => {
    const { version } = await http.json('PUT /files/passport', 1);
    await http.call('DELETE /files/passport?purge=false');
    expect(await shared().client.files.versions('passport')).to.have.nested.property('[1].version', version);
    expect((await http.json('GET /files?removed=true&prefix=pass')).files).to.have.length(1);
    expect(await statusOf('DELETE /files/passport?purge=true')).to.equal(200);
    expect(await shared().client.files.versions('passport')).to.deep.equal([]);
  });

  it('applies conditions on the modification time, unless an ETag takes precedence', async () => {
    await http.call('PUT /files/dated', 123);
    const { 'last-modified': date = '', etag = '' } = await headersOf('dated');
    for (const [method, headers, status] of [
      ['GET', { 'if-modified-since': date }, 304],
      ['HEAD', { 'if-modified-since': date }, 304],
      ['GET', { 'if-modified-since': LONG_AGO }, 200],
      ['GET', { 'if-modified-since': '3000' }, 200],
      ['GET', { 'if-modified-since': date, 'if-none-match': '"999999"' }, 200],
      ['GET', { 'if-range': date, range: 'bytes=1-' }, 206],
      ['GET', { 'if-range': LONG_AGO, range: 'bytes=1-' }, 200],
      ['GET', { 'if-unmodified-since': LONG_AGO }, 412],
      ['GET', { 'if-unmodified-since': LONG_AGO, 'if-match': etag }, 200],
      ['PUT', { 'if-unmodified-since': LONG_AGO }, 412],
      ['DELETE', { 'if-unmodified-since': LONG_AGO }, 412],
      ['DELETE', { 'if-unmodified-since': date }, 200],
    ] as const)
      expect(await statusOf(`${method} /files/dated`, headers), JSON.stringify([method, headers])).to.equal(status);
  });

  it('does not confuse two versions of the same second', async () => {
    const write = async () => (await http.call('PUT /files/twice', 1)) && (await headersOf('twice'))['last-modified'];
    let date = '';
    await until('two writes share a second', async () => {
      date = (await write()) ?? '';
      return date === (await write());
    });
    expect(await statusOf('GET /files/twice', { 'if-modified-since': date })).to.equal(200);
    expect(await statusOf('GET /files/twice', { 'if-range': date, range: 'bytes=0-' })).to.equal(200);
    expect(await statusOf('PUT /files/twice', { 'if-unmodified-since': date })).to.equal(412);
  });

  it('serves small files, HEAD and revalidation while slow transfers hold all slots', async () => {
    const { transfers_max } = GATEWAY_LIMITS;
    const thumbnail = randomBytes(50_000);
    const { version } = await shared().client.files.put('video', randomBytes(40 << 20));
    const downloads = await times(transfers_max, () => http.open('GET /files/video'));
    let refusal: number | undefined;
    const uploads = Array.from({ length: transfers_max + 1 }, () =>
      request(
        `${http.url}/v1/files/slow`,
        { method: 'PUT', agent: false, headers: http.headers },
        ({ statusCode }) => (refusal = statusCode),
      ).on('error', () => {}),
    );
    for (const upload of uploads) upload.write(randomBytes(GATEWAY_LIMITS.small_file_bytes_max + 1));
    try {
      await until('uploads hold all slots', () => refusal === 429);
      expect((await http.open('GET /files/video')).destroy().statusCode).to.equal(429);
      const stored = await times(100, async () => (await http.call('PUT /files/thumbnail', thumbnail, IMAGE)).status);
      const read = await times(100, () => statusOf('GET /files/thumbnail'));
      expect([...new Set([...stored, ...read])]).to.deep.equal([200]);
      expect(await statusOf('HEAD /files/video')).to.equal(200);
      expect(await statusOf('GET /files/video', { 'if-none-match': `"${version}"` })).to.equal(304);
      expect(await statusOf('GET /files/video', { range: 'bytes=-99999' })).to.equal(206);
    } finally {
      for (const transfer of [...downloads, ...uploads]) transfer.destroy();
    }
  });
});
