/** Derives a test of access control from each route of the gateway, on a cluster with users. */

import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import { createSelfSigned } from '../../../protocol/tls/self-signed.js';
import { GATEWAY_LIMITS } from '../../../tui/gateway/limits.js';
import type { Route } from '../../../tui/gateway/route.js';
import { ROUTES_BY_TAG } from '../../../tui/gateway/routes/routes.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { useClusters } from '../../support/processes/cluster.js';
import { GatewayProcess, type RequestHeaders } from '../../support/processes/gateway.js';
import { until } from '../../support/until.js';

const ROUTES = Object.values(ROUTES_BY_TAG).flat();
/** An address reserved for documentation, so a gateway with a broken check would fail to bind it. */
const FOREIGN_LISTEN = ['--listen', '203.0.113.1:7180'];
const bearer = (secret: string) => ({ authorization: `Bearer ${secret}` });

describe('access to the HTTP gateway', function () {
  this.timeout(120_000);
  const makeCluster = useClusters();
  const gateways: GatewayProcess[] = [];
  let certified: CertifiedCluster;
  let http: GatewayProcess;
  let [writer, stranger, directory] = ['', '', ''];

  function start(flags: string[], addresses = certified.cluster.addresses): GatewayProcess {
    const gateway = new GatewayProcess(addresses, flags);
    gateways.push(gateway);
    return gateway;
  }

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'concord-gateway-'));
    certified = await CertifiedCluster.make({ nodes: 1 });
    writer = await certified.createUser('writer', 'write all');
    stranger = await certified.createUser('stranger', 'write sem=other');
    // The gateway must not fall back to a secret from its environment.
    process.env['CONCORD_SECRET'] = writer;
    http = start(['--allow-host', 'concord.test']);
    delete process.env['CONCORD_SECRET'];
    await http.ready();
  });
  after(async () => {
    await Promise.all(gateways.map((gateway) => gateway.stop()));
    await certified[Symbol.asyncDispose]();
    rmSync(directory, { recursive: true });
  });

  function toRequest({ method, path, example, takes, result }: Route, fields = {}, id = 1) {
    const line = `${method} ${path.replace('{id}', `${id}`).replace(/\{\w+\}/g, 'mail')}${result === 'events' ? '?key=mail' : ''}`;
    return [line, takes ? 1 : example && { ...example, ...fields }] as const;
  }

  function writeCertificate() {
    const pem = createSelfSigned('gateway.test');
    const names = ['cert', 'key'] as const;
    for (const name of names) writeFileSync(join(directory, name), pem[name]);
    return { ca: pem.ca, flags: names.flatMap((name) => [`--${name}`, join(directory, name)]) };
  }

  const REFUSALS: Record<string, readonly [status: number, code: string, headers: () => RequestHeaders]> = {
    'a missing secret': [401, 'LOGIN_FAILED', () => ({})],
    'a user without permission': [403, 'FORBIDDEN', () => bearer(stranger)],
    'a foreign origin': [403, 'FORBIDDEN', () => ({ ...bearer(writer), origin: 'http://127.0.0.1:1' })],
    'a link on a foreign page': [403, 'FORBIDDEN', () => ({ ...bearer(writer), 'sec-fetch-site': 'same-site' })],
    'a foreign host': [403, 'FORBIDDEN', () => ({ ...bearer(writer), host: '127.0.0.1.rebound.test' })],
    'an oversized body': [413, 'TOO_BIG', () => ({ ...bearer(writer), 'content-length': `${2 ** 32 + 1}` })],
  };
  for (const [cause, [status, code, headers]] of Object.entries(REFUSALS))
    it(`refuses ${cause} on every route`, async () => {
      const check = async (route: Route) =>
        expect(await http.json(...toRequest(route), headers()), route.id).to.include({ status, code, definite: true });
      await Promise.all(ROUTES.map(check));
    });

  it('lists only the keys and queues that the user can read', async () => {
    for (const name of ['seen', 'unseen']) {
      await http.json(`PUT /keys/${name}`, 1, bearer(writer));
      await http.json(`POST /queues/${name}/jobs`, { body: 1 }, bearer(writer));
    }
    const reader = bearer(await certified.createUser('reader', 'read key=seen read queue=seen'));
    expect(await http.json('GET /keys', undefined, reader)).to.deep.equal({ keys: ['seen'], next: null });
    const { queues } = await http.json('GET /queues', undefined, reader);
    expect(queues.map(({ name }: { name: string }) => name)).to.deep.equal(['seen']);
  });

  it('names the narrow permission that suffices for a refused listing', async () => {
    for (const kind of ['key', 'queue', 'file'])
      expect((await http.json(`GET /${kind}s`, undefined, bearer(stranger))).detail).to.include(`read ${kind}=`);
  });

  it('lets a user of one queue administer it, and a reader of the queue only inspect it', async () => {
    const reader = bearer(await certified.createUser('inspector', 'read queue=own'));
    const owner = bearer(await certified.createUser('owner', 'write queue=own'));
    for (const route of [...ROUTES_BY_TAG.Queues, ...ROUTES_BY_TAG.Schedules]) {
      const [line, body] = toRequest(route);
      const statusFor = async (user: RequestHeaders) =>
        (await http.call(line.replace('mail', 'own'), body, user)).status;
      expect(await statusFor(reader), route.id).to.equal(route.method === 'GET' ? 200 : 403);
      expect(await statusFor(owner), route.id).to.equal(route.id === 'retryJob' ? 404 : 200);
    }
  });

  it("warns a user who cannot read a BullMQ queue's job schedulers", async () => {
    const reader = bearer(await certified.createUser('partial', 'read queue=*mail'));
    const { notes } = await http.json('GET /queues/%7Bbull%7Dmail/schedules', undefined, reader);
    expect(notes[0]).to.include('permission on the keys {bull}mail:*');
  });

  it("serves every route's example to a permitted user, with exactly the declared fields", async () => {
    const send = (line: string, body?: unknown) => http.json(line, body, bearer(writer));
    for (const route of ROUTES) {
      await certified.operator.command('lock.revoke', ['mail', 0]);
      await Promise.all([
        send('PUT /keys/mail', 1),
        send('PUT /files/mail', 1),
        send('POST /queues/mail/jobs', { body: 1, keep_completed: 9 }),
      ]);
      const { id, receipt } = (await send('POST /queues/mail/consume', { n: 9 })).jobs.at(-1);
      if (route.id === 'awaitJob') await send('POST /queues/mail/ack', { receipt });
      if (route.id === 'retryJob') await send('POST /queues/mail/reject', { receipt });
      if (route.id === 'listSchedules' || route.id === 'deleteSchedule')
        await send('PUT /queues/mail/schedules/mail', { body: 1, cron: '@yearly' });
      if (route.id === 'consumeJobs') await send('POST /queues/mail/jobs', { body: 1 });
      const lease = route.body?.['lease'] && (await send('POST /locks/mail/acquire')).lease;
      const receipts = route.body?.['receipts'] && [receipt];
      const request = toRequest(route, { lease, receipt: route.body?.['receipt'] && receipt, receipts }, id);
      if (typeof route.result === 'string')
        expect((await http.open(...request, bearer(writer))).destroy().statusCode, route.id).to.equal(200);
      else {
        const result = await send(...request);
        expect(route.result.safeParse(result).data, route.id).to.deep.equal(result);
      }
      if (route.id === 'pauseQueue') await send('POST /queues/mail/resume');
    }
  });

  it('documents only these routes and the probes, which need no secret', async () => {
    const { paths } = await http.json('GET /../openapi.json');
    const ids = Object.values<object>(paths)
      .flatMap(Object.values)
      .map(({ operationId }) => operationId);
    expect(ids).to.have.members([...ROUTES.map(({ id }) => id), 'checkLiveness', 'checkReadiness']);
    expect(
      await http.json('GET /health/live', undefined, { host: 'concord.test', origin: 'https://concord.test' }),
    ).to.deep.equal({ ok: true });
  });

  it("refuses a wrong secret of a user who is logged in, and the use of another user's lease", async () => {
    const { lease } = await http.json('POST /locks/mine/acquire', {}, bearer(writer));
    for (const secret of [
      'text',
      writer.replace(/\/.{8}/, '/AAAAAAAA'),
      writer.replace(/.{8}$/, 'AAAAAAAA'),
      writer.replace('@', '@x'),
    ])
      expect(await http.json('GET /status', undefined, bearer(secret))).to.include({ status: 401 });
    const other = bearer(await certified.createUser('other', 'write all'));
    expect(await http.json('POST /locks/mine/release', { lease }, other)).to.include({ code: 'LOCK_LOST' });
  });

  it('refuses a secret for another CA with 401 while a node is down', async () => {
    const gateway = await start([], [...(await findFreeAddresses(1)), ...certified.cluster.addresses]).ready();
    const foreign = bearer(writer.replace(/.{8}$/, 'AAAAAAAA'));
    expect(await gateway.json('GET /keys', undefined, foreign)).to.include({ status: 401 });
  });

  it('names the carriage return of a secret from a file with Windows line endings', async () => {
    const socket = connect(Number(new URL(http.url).port), '127.0.0.1');
    socket.write(`GET /v1/keys HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer ${writer}\r\r\n\r\n`);
    expect(await text(socket)).to.include('carriage return');
  });

  it('stays ready if its only user is removed', async () => {
    const gateway = await start([]).ready();
    await gateway.json('GET /keys', undefined, bearer(await certified.createUser('only', 'read all')));
    await certified.operator.command('user.remove', ['only']);
    expect(await gateway.json('GET /health/ready')).to.deep.equal({ ok: true });
  });

  it('ends a long poll with 401 if its secret is invalidated', async () => {
    const headers = bearer(await certified.createUser('rotated', 'write all'));
    const poll = http.json('POST /queues/rotation/consume', { wait_ms: 60_000 }, headers);
    const countWorkers = async () =>
      (await http.json('GET /queues?match=rotation', undefined, bearer(writer))).queues[0]?.workers;
    await until('the poll waits in the cluster', async () => (await countWorkers()) === 1);
    await certified.createUser('rotated', 'write all');
    expect(await poll).to.include({ status: 401, code: 'LOGIN_FAILED' });
  });

  it('refuses a user who was removed after logging in', async () => {
    const headers = bearer(await certified.createUser('former', 'read all'));
    const getStatus = async () => (await http.call('GET /files', undefined, headers)).status;
    expect(await getStatus()).to.equal(200);
    const events = text(await http.open('GET /watch?key=none', undefined, headers));
    await certified.operator.command('user.remove', ['former']);
    await until('the node has closed the connection', () => http.stderr.includes('former is disconnected'));
    expect(await getStatus()).to.equal(401);
    expect(await events).to.match(/event: error\ndata: .*"LOGIN_FAILED"/);
  });

  it('leaves the job of a removed user in flight until its visibility timeout', async () => {
    const worker = bearer(await certified.createUser('dismissed', 'write all'));
    const consume = (fields: object, headers: RequestHeaders) =>
      http.json('POST /queues/orphans/consume', fields, headers);
    await http.json('POST /queues/orphans/jobs', { body: 1 }, worker);
    const [{ receipt }] = (await consume({ visibility_ms: 3_600_000 }, worker)).jobs;
    await certified.operator.command('user.remove', ['dismissed']);
    await until('the node has closed the connection', () => http.stderr.includes('dismissed is disconnected'));
    expect(await http.json('POST /queues/orphans/ack', { receipt }, worker)).to.include({ status: 401 });
    expect((await consume({ wait_ms: 3000 }, bearer(writer))).jobs).to.deep.equal([]);
    await http.json('POST /queues/orphans/extend', { receipt, visibility_ms: 1000 }, bearer(writer));
    expect((await consume({ wait_ms: 30_000 }, bearer(writer))).jobs[0]).to.include({ body: 1, failures: 1 });
  });

  it('refuses every change with --readonly', async () => {
    const gateway = await start(['--readonly']).ready();
    for (const route of ROUTES.filter(({ method }) => method !== 'GET'))
      expect(await gateway.json(...toRequest(route), bearer(writer)), route.id).to.include({ status: 403 });
    const fenced = { ...bearer(writer), 'concord-fence': 'other:1' };
    expect((await gateway.call('GET /files', undefined, fenced)).status).to.equal(403);
  });

  it('refuses a further secret while all others have requests, and then replaces an idle one that has a lease', async () => {
    const gateway = await start([]).ready();
    const acquire = (secret: string) =>
      gateway.json('POST /locks/crowded/acquire', { mode: 'shared', ttl_ms: 3_600_000 }, bearer(secret));
    const watch = (secret: string) => gateway.open('GET /watch?key=crowded', undefined, bearer(secret));
    const { lease } = await acquire(writer);
    const watches = [await watch(writer)];
    for (let i = 1; i < GATEWAY_LIMITS.clients_max; i++)
      watches.push(await watch(await certified.createUser(`user${i}`, 'write all')));
    const late = await certified.createUser('late', 'write all');
    expect(await acquire(late)).to.include({ status: 429, code: 'OVERLOADED' });
    watches[0]?.destroy();
    await until('the further secret is served', async () => 'lease' in (await acquire(late)));
    expect(await gateway.json('POST /locks/crowded/renew', { lease }, bearer(writer))).to.include({ lease });
    for (const response of watches) response.destroy();
    await gateway.stop();
  });

  it('closes a connection beyond its limit, logs the cause, and recovers', async () => {
    const gateway = await start([]).ready();
    const isServed = () => gateway.call('GET /health/live').then(Boolean, () => false);
    const sockets: Socket[] = [];
    while (sockets.length < GATEWAY_LIMITS.connections_max) {
      const socket = connect(Number(new URL(gateway.url).port), '127.0.0.1');
      sockets.push(socket);
      // An unfinished request keeps the connection from being idle. The gateway accepts connections in their order.
      socket.write('GET ');
      await once(socket, 'connect');
    }
    const wasServed = await isServed();
    for (const socket of sockets) socket.destroy();
    expect(wasServed).to.equal(false);
    await until('the gateway logs its limit', () => gateway.stderr.includes('refuses connections'));
    await until('the gateway accepts connections', isServed);
  });

  it('serves HTTPS under the name in its certificate, and reloads the certificate', async () => {
    const first = writeCertificate();
    const gateway = await start(first.flags).ready();
    const probe = (ca: string) =>
      new Promise((resolve, reject) => {
        const options = { ca, agent: false, headers: { host: 'gateway.test' } };
        get(`${gateway.url}/v1/health/live`, options, (response) => resolve(response.resume().statusCode)).on(
          'error',
          reject,
        );
      });
    expect(await probe(first.ca)).to.equal(200);
    const second = writeCertificate();
    await until('the gateway has reloaded the files', () => gateway.stderr.includes('new certificate'));
    expect(await probe(second.ca)).to.equal(200);
  });

  it('names the file that has the wrong content for HTTPS', async () => {
    const [, cert = '', , key = ''] = writeCertificate().flags;
    const [withoutCert, withoutKey] = [start(['--cert', key, '--key', cert]), start(['--cert', cert, '--key', cert])];
    await Promise.all([withoutCert.ended, withoutKey.ended]);
    expect(withoutCert.stderr).to.include('cert has no certificate');
    expect(withoutKey.stderr).to.include('key cannot be read');
  });

  it('refuses to listen beyond loopback without HTTPS, or without users', async () => {
    const open = await makeCluster({ nodes: 1 });
    await open.start();
    const [plain, anonymous] = [
      start(FOREIGN_LISTEN),
      start([...FOREIGN_LISTEN, ...writeCertificate().flags], open.addresses),
    ];
    expect([await plain.ended, await anonymous.ended]).not.to.include(0);
    expect(plain.stderr).to.match(/unencrypted.*--insecure/);
    expect(anonymous.stderr).to.match(/has no users.*--insecure/);
  });
});
