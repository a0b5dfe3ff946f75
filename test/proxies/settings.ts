/** Checks the table of proxy settings in tui/docs/gateway/deployment.md: each setting, and what happens without it. */
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type RequestListener, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import {
  DEFAULT_CONFIGS,
  PROXY_NAMES,
  type ProxyName,
  ProxyProcess,
  readDocumentedConfig,
  useGateways,
} from '../support/processes/reverse-proxy.js';

/** Exceeds the default read timeouts of both proxies. */
const LONG_WAIT_MS = 65_000;
/** Long enough for a request or a disconnect to pass through a proxy and a gateway on an idle machine. */
const SETTLE_MS = 1000;

type Upstreams = readonly { url: string }[];

/** Replaces a gateway where a test must see the proxy's requests, or must fail at an exact point. */
async function startFakeGateways(listener: RequestListener) {
  const servers = [1, 2].map(() => createServer(listener).listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const fakes = servers.map((server) => {
    const { port } = server.address() as AddressInfo;
    return {
      port,
      url: `http://127.0.0.1:${port}`,
      start: () => once(server.listen(port, '127.0.0.1'), 'listening'),
      stop: () => server.close().closeAllConnections(),
    };
  });
  type Fake = (typeof fakes)[number];
  return Object.assign(fakes as [Fake, Fake], {
    [Symbol.dispose]() {
      for (const fake of fakes) fake.stop();
    },
  });
}

/** Returns the manual's configuration, and a copy in which `setting` is removed or replaced. */
function withAndWithout(name: ProxyName, setting: RegExp, replacement = ''): string[] {
  const config = readDocumentedConfig(name);
  expect(config).to.match(setting);
  return [config, config.replace(new RegExp(setting, 'g'), replacement)];
}

async function probeEach<T>(name: ProxyName, configs: string[], to: Upstreams, probe: (url: string) => Promise<T>) {
  const results: T[] = [];
  for (const config of configs) {
    await using proxy = await ProxyProcess.start(name, config, to);
    results.push(await probe(`${proxy.url}/v1`));
  }
  return results;
}

/** Resolves to the status. */
function send(method: string, url: string, body: unknown = '', options: object = {}): Promise<number | undefined> {
  const content = method === 'GET' ? undefined : JSON.stringify(body);
  return new Promise((resolve, reject) => {
    const sent = request(url, { method, agent: false, ...options }, (response) =>
      resolve(response.resume().statusCode),
    );
    sent.setHeader('content-type', 'application/json').on('error', reject).end(content);
  });
}

async function getStatuses(url: string): Promise<unknown[]> {
  const statuses = new Set();
  for (let i = 0; i < 4; i++) statuses.add(await send('POST', url));
  return [...statuses].sort();
}

describe('the proxy settings in the manual', function () {
  this.timeout(120_000);
  const gateways = useGateways();

  /** Returns the number of jobs that remain for a second worker, after a first one has abandoned its wait. */
  async function countJobsAfterDisconnect(api: string): Promise<number> {
    const queue = `/queues/${randomUUID()}`;
    await send('POST', `${api}${queue}/consume`, { wait_ms: 30_000 }, { signal: AbortSignal.timeout(SETTLE_MS) }).catch(
      () => {},
    );
    await sleep(SETTLE_MS);
    await gateways[0]?.json(`POST ${queue}/jobs`, { body: 1 });
    return (await gateways[0]?.json(`POST ${queue}/consume`, { wait_ms: SETTLE_MS }))?.jobs.length;
  }

  it('ends the wait of a disconnected caller in HAProxy only with abortonclose', async () => {
    const configs = withAndWithout('haproxy', /option abortonclose/);
    expect(await probeEach('haproxy', configs, gateways, countJobsAfterDisconnect)).to.deep.equal([1, 0]);
  });

  it('ends the wait of a disconnected caller in nginx unless proxy_ignore_client_abort is on', async () => {
    const configs = withAndWithout('nginx', /proxy_pass/, 'proxy_ignore_client_abort on; $&');
    expect(await probeEach('nginx', configs, gateways, countJobsAfterDisconnect)).to.deep.equal([1, 0]);
  });

  it('needs a longer timeout for a long wait, but not for an idle watch', async () => {
    async function waitLong(name: ProxyName, config: string) {
      await using proxy = await ProxyProcess.start(name, config, gateways);
      const key = randomUUID();
      const watch = await fetch(`${proxy.url}/v1/watch?key=${key}`);
      const [status] = await Promise.all([
        send('POST', `${proxy.url}/v1/queues/${key}/consume`, { wait_ms: LONG_WAIT_MS }),
        sleep(LONG_WAIT_MS),
      ]);
      expect(await send('PUT', `${proxy.url}/v1/keys/${key}`)).to.equal(200);
      for await (const chunk of watch.body ?? []) if (Buffer.from(chunk).includes(key)) return status;
      throw new Error(`the watch through ${name} has ended`);
    }
    const statuses = PROXY_NAMES.flatMap((name) =>
      [readDocumentedConfig(name), DEFAULT_CONFIGS[name]].map((config) => waitLong(name, config)),
    );
    expect(await Promise.all(statuses)).to.deep.equal([200, 504, 200, 504]);
  });

  it("lets the gateway check the caller's Host only if the proxy passes it on", async () => {
    const probe = (api: string) =>
      Promise.all(['localhost', 'other.test'].map((host) => send('GET', `${api}/status`, '', { headers: { host } })));
    const configs = [...withAndWithout('nginx', /proxy_set_header Host.*/), DEFAULT_CONFIGS.nginx];
    expect(await probeEach('nginx', configs, gateways, probe)).to.deep.equal([
      [200, 403],
      [403, 403],
      [200, 200],
    ]);
    expect(await probeEach('haproxy', [DEFAULT_CONFIGS.haproxy], gateways, probe)).to.deep.equal([[200, 403]]);
  });

  it('needs client_max_body_size for a body over 1 MiB', async () => {
    const upload = (api: string) => send('PUT', `${api}/files/large`, 'x'.repeat(1 << 20));
    const configs = withAndWithout('nginx', /client_max_body_size.*/);
    expect(await probeEach('nginx', configs, gateways, upload)).to.deep.equal([200, 413]);
  });

  it('needs proxy_buffer_size for the longest metadata of a file', async () => {
    const headers = { 'concord-metadata': `{"":"${'\\u00e9'.repeat(1000)}"}` };
    await (await fetch(`${gateways[0]?.url}/v1/files/described`, { method: 'PUT', headers })).arrayBuffer();
    const download = (api: string) => send('GET', `${api}/files/described`);
    const configs = withAndWithout('nginx', /proxy_buffer_size.*/);
    expect(await probeEach('nginx', configs, gateways, download)).to.deep.equal([200, 502]);
  });

  it('keeps %2F in a name only if proxy_pass has no path', async () => {
    const configs = withAndWithout('nginx', /http:\/\/concord/, '$&/');
    const add = (api: string) => send('POST', `${api}/queues/a%2Fb/jobs`, { body: 1 });
    expect(await probeEach('nginx', configs, gateways, add)).to.deep.equal([200, 404]);
  });

  it('streams an upload only without proxy_request_buffering', async () => {
    using fakes = await startFakeGateways((_, response) => response.end());
    async function arrivesBeforeItsEnd(api: string): Promise<boolean> {
      const upload = request(`${api}/files/slow`, { method: 'PUT', agent: false }).on('error', () => {});
      upload.write('start');
      const hasArrived = await Promise.race([once(upload, 'response').then(() => true), sleep(SETTLE_MS, false)]);
      upload.destroy();
      return hasArrived;
    }
    const configs = withAndWithout('nginx', /proxy_request_buffering.*/);
    expect(await probeEach('nginx', configs, fakes, arrivesBeforeItsEnd)).to.deep.equal([true, false]);
  });

  it('reuses the connections of nginx only with keepalive', async () => {
    const sockets = new Set();
    using fakes = await startFakeGateways(({ socket }, response) => void (sockets.add(socket) && response.end()));
    async function countConnections(api: string): Promise<number> {
      sockets.clear();
      await getStatuses(api);
      return sockets.size;
    }
    for (const setting of [/keepalive.*/, /proxy_http_version.*/, /proxy_set_header Connection.*/])
      expect(await probeEach('nginx', withAndWithout('nginx', setting), fakes, countConnections)).to.deep.equal([2, 4]);
  });

  it('repeats no POST whose connection breaks, and a PUT or DELETE only in nginx', async () => {
    let methods: unknown[] = [];
    using fakes = await startFakeGateways((received, response) => {
      if (received.method === 'GET') return void response.end();
      methods.push(received.method);
      received.resume().on('end', () => received.socket.destroy());
    });
    async function listAttempts(api: string): Promise<string> {
      methods = [];
      for (const method of ['POST', 'PUT', 'DELETE']) expect(await send(method, api)).to.equal(502);
      return methods.join(' ');
    }
    const nginx = ['$&', 'proxy_next_upstream error non_idempotent; $&', 'proxy_next_upstream off; $&'].map((lines) =>
      readDocumentedConfig('nginx').replace('proxy_pass', lines),
    );
    const haproxy = withAndWithout('haproxy', /mode http/, '$&\nretry-on all-retryable-errors');
    expect(await probeEach('nginx', nginx, fakes, listAttempts)).to.deep.equal([
      'POST PUT PUT DELETE DELETE',
      'POST POST PUT PUT DELETE DELETE',
      'POST PUT DELETE',
    ]);
    const [documented, retrying] = await probeEach('haproxy', haproxy, fakes, listAttempts);
    expect(documented).to.equal('POST PUT DELETE');
    expect(retrying).to.include('POST POST');
  });

  it('uses a restarted gateway immediately only with max_fails=0', async () => {
    using fakes = await startFakeGateways((_, response) => response.end());
    async function restartInTurn(api: string): Promise<unknown[]> {
      const statuses = [];
      for (const fake of fakes) {
        fake.stop();
        await sleep(SETTLE_MS);
        statuses.push(...(await getStatuses(api)));
        await fake.start();
      }
      return statuses;
    }
    expect(await probeEach('nginx', withAndWithout('nginx', /max_fails=0/), fakes, restartInTurn)).to.deep.equal([
      [200, 200],
      [200, 502],
    ]);
  });

  it('sends a refused connection to the other gateway only with redispatch', async () => {
    using fakes = await startFakeGateways((_, response) => response.end());
    async function stopOne(api: string): Promise<unknown[]> {
      await sleep(SETTLE_MS / 4);
      fakes[0].stop();
      const statuses = await getStatuses(api);
      await fakes[0].start();
      return statuses;
    }
    const configs = withAndWithout('haproxy', /option redispatch.*/);
    expect(await probeEach('haproxy', configs, fakes, stopOne)).to.deep.equal([[200], [200, 503]]);
  });

  it('avoids a gateway that is not ready only with httpchk', async () => {
    using fakes = await startFakeGateways(({ socket }, response) => {
      response.writeHead(socket.localPort === fakes[0].port ? 503 : 200).end();
    });
    const probe = (api: string) => sleep(3 * SETTLE_MS).then(() => getStatuses(api));
    const configs = withAndWithout('haproxy', /option httpchk.*/);
    expect(await probeEach('haproxy', configs, fakes, probe)).to.deep.equal([[200], [200, 503]]);
  });

  it("passes HAProxy's health check on real gateways", async () => {
    const probe = (api: string) => sleep(3 * SETTLE_MS).then(() => send('GET', `${api}/status`));
    expect(await probeEach('haproxy', [readDocumentedConfig('haproxy')], gateways, probe)).to.deep.equal([200]);
  });
});
