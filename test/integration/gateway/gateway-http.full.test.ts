/** Tests how the HTTP gateway treats connections: proxies, refused uploads, slow readers and many waits. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { expect } from 'chai';
import { GATEWAY_LIMITS } from '../../../tui/gateway/limits.js';
import { useSharedCluster } from '../../support/processes/cluster.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { until } from '../../support/until.js';

describe('connections of the HTTP gateway', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ nodes: 1 });
  const sockets: Socket[] = [];
  let http: GatewayProcess;
  before(async () => {
    http = await new GatewayProcess(shared().cluster.addresses).ready();
    await http.call('PUT /files/taken', 1);
  });
  after(() => http.stop());
  afterEach(() => {
    for (const socket of sockets.splice(0)) socket.destroy();
    expect(http.stderr).not.to.match(/failed|Warning/);
  });

  const head = (line: string, ...headers: string[]) =>
    `${[`${line} HTTP/1.1`, 'Host: localhost', ...headers].join('\r\n')}\r\n\r\n`;

  function send(text: string): Socket {
    const socket = connect(Number(new URL(http.url).port), '127.0.0.1').on('error', () => {});
    sockets.push(socket);
    socket.write(text);
    return socket;
  }
  const readStatus = async (socket: Socket) => Number(String((await once(socket, 'data'))[0]).split(' ')[1]);

  it("passes HAProxy's health checks, which have no Host", async () => {
    for (const line of ['GET /v1/health/ready', 'OPTIONS /'])
      expect(await readStatus(send(`${line} HTTP/1.0\r\n\r\n`)), line).to.equal(200);
  });

  it('sends 100 Continue only for a body that it reads', async () => {
    const put = (path: string, header: string) =>
      readStatus(send(head(`PUT /v1${path}`, 'Expect: 100-continue', 'Content-Length: 5', header)));
    expect(await put('/files/taken', 'If-None-Match: *')).to.equal(412);
    expect(await put('/keys/k', 'Content-Encoding: gzip')).to.equal(415);
    for (const path of ['/files/new', '/keys/k']) expect(await put(path, 'If-None-Match: *')).to.equal(100);
  });

  it('refuses an upload before its body arrives, and then accepts the body without a reset', async () => {
    const body = Buffer.alloc(20 << 20);
    const headers = ['If-None-Match: *', 'Connection: close', `Content-Length: ${body.length}`];
    const socket = send(head('PUT /v1/files/taken', ...headers));
    expect(await readStatus(socket)).to.equal(412);
    expect(await new Promise((resolve) => socket.write(body, (error) => resolve(error ?? 'sent')))).to.equal('sent');
  });

  it('soon closes the connection of a refused upload if it is discarding too many', async () => {
    const refused = () => send(head('PUT /v1/nothing', 'Content-Length: 5'));
    await Promise.all(Array.from({ length: GATEWAY_LIMITS.discards_max }, () => readStatus(refused())));
    await once(refused().resume(), 'close');
    expect(sockets[0]?.destroyed).to.equal(false);
  });

  it('negotiates the type of a value, and applies If-None-Match to a write', async () => {
    const { etag = '' } = (await http.call('PUT /keys/t', Buffer.from('é'), { 'content-type': 'Text/Plain' })).headers;
    const { headers, bytes } = await http.call('GET /keys/t', undefined, { accept: 'text/*, */*;q=0.1' });
    expect([String(bytes), headers.vary]).to.deep.equal(['é', 'Accept']);
    const put = async () => (await http.call('PUT /keys/t', 1, { 'if-none-match': '"x", W/"999999"' })).status;
    expect((await http.call('PUT /keys/t', 1, { 'if-none-match': `W/${etag}` })).status).to.equal(412);
    expect(await put()).to.equal(200);
  });

  it('starts a watch with `reset`, declares its charset, and streams values that exceed its buffer', async () => {
    for (const key of 'abcdef') await http.call(`PUT /keys/large/${key}`, key.repeat(800_000));
    const response = await http.open('GET /watch?prefix=large/');
    let text = '';
    response.on('data', (chunk) => (text += chunk));
    await until('the watch is ready', () => text.endsWith('event: ready\ndata: {}\n\n'));
    response.destroy();
    expect(response.headers['content-type']).to.equal('text/event-stream; charset=utf-8');
    expect(text.match(/(?<=^event: ).*/gm)?.join()).to.equal(`reset,${'set,'.repeat(6)}ready`);
  });

  it('limits the responses that are unread, and keeps serving small ones', async () => {
    await http.call('PUT /keys/big', Buffer.alloc(900_000 - 9), { 'content-type': 'application/octet-stream' });
    const slowReader = send(head('GET /v1/keys/big').repeat(170));
    // On a slow machine, the reader counts as stalled by the time the limit is reached. Only a write notices its end.
    await until('the limit has taken effect', async () => {
      slowReader.write('\r\n');
      return slowReader.destroyed || (await http.call('GET /keys/big')).status === 429;
    });
    expect((await http.call('GET /files/taken')).status).to.equal(200);
    slowReader.destroy();
    await until('large reads work again', async () => (await http.call('GET /keys/big')).status === 200);
  });

  it('serves polls of other queues, and polls without a wait, while one queue is at its limit of waits', async () => {
    const body = '{"wait_ms":60000}';
    const poll = head(
      'POST /v1/queues/idle/consume',
      'Content-Type: application/json',
      `Content-Length: ${body.length}`,
    );
    for (let i = 0; i < GATEWAY_LIMITS.name_waits_max; i++) send(poll + body);
    const consume = async (queue: string, wait_ms: number) =>
      (await http.call(`POST /queues/${queue}/consume`, { wait_ms })).status;
    // A probe can take the slot of a poll that is still arriving, so each probe adds a poll.
    await until('the queue is at its limit', async () => send(poll + body) && (await consume('idle', 1)) === 429);
    expect([await consume('other', 1), await consume('idle', 0)]).to.deep.equal([200, 200]);
  });

  it('closes idle connections at its limit, instead of refusing a probe', async () => {
    while (sockets.length < GATEWAY_LIMITS.connections_max)
      await Promise.all(Array.from({ length: 64 }, () => once(send(head('GET /v1/health/live')), 'data')));
    expect((await http.call('GET /health/live')).status).to.equal(200);
  });
});
