/** Tests the metrics, the access log and the version check of a real gateway, on a cluster with users. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { expect } from 'chai';
import { FrameWriter } from '../../../protocol/wire/frame.js';
import { addMessage } from '../../../protocol/wire/message-codec.js';
import { GATEWAY_METRIC_PREFIX, GATEWAY_METRICS } from '../../../tui/gateway/metrics.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { until } from '../../support/until.js';

describe('monitoring of the HTTP gateway', function () {
  this.timeout(120_000);
  let certified: CertifiedCluster;
  let http: GatewayProcess;
  let secret: string;
  let headers: Record<string, string>;

  before(async () => {
    certified = await CertifiedCluster.make({ nodes: 1 });
    secret = await certified.createUser('writer', 'write all');
    headers = { authorization: `Bearer ${secret}` };
    http = await new GatewayProcess(certified.cluster.addresses, ['--access-log']).ready();
  });
  after(async () => {
    await http.stop();
    await certified[Symbol.asyncDispose]();
  });

  const scrape = async () => await (await fetch(`${http.url}/metrics`)).text();
  async function waitForSamples(...samples: string[]): Promise<void> {
    let text = '';
    const hasAll = async () => {
      text = await scrape();
      return samples.every((sample) => text.includes(`\n${GATEWAY_METRIC_PREFIX}${sample}\n`));
    };
    await until(samples.join(), hasAll, () => text.replace(/^(#|\w+_bucket).*\n/gm, ''));
  }
  const loggedFor = (route: string) =>
    http.lines
      .slice(1)
      .map((line) => JSON.parse(line))
      .filter((entry) => entry.route === route);

  it('serves every declared metric without a secret', async () => {
    const response = await fetch(`${http.url}/metrics`);
    expect(response.headers.get('content-type')).to.match(/^text\/plain; version=0.0.4/);
    await response.text();
    const text = await scrape();
    for (const name of Object.keys(GATEWAY_METRICS))
      expect(text).to.match(new RegExp(`^${GATEWAY_METRIC_PREFIX}${name}.* [\\d.]+$`, 'm'));
  });

  it('counts and logs each request by route and status, including refused and unknown ones', async () => {
    await http.call('PUT /keys/theme', 1, headers);
    await http.call('PUT /keys/theme', 1);
    await http.call('PUT /keys/theme', 1, { host: 'other.test' });
    for (const line of ['GET /unknown', 'GET /keys/%zz', 'GET /health/live']) await http.call(line);
    await waitForSamples(
      ...[200, 401, 403].map((status) => `requests_total{route="putKey",status="${status}"} 1`),
      ...[400, 404].map((status) => `requests_total{route="other",status="${status}"} 1`),
      'requests_total{route="checkLiveness",status="200"} 1',
      'request_seconds_bucket{route="putKey",le="+Inf"} 3',
      'requests_aborted_total{route="putKey"} 0',
    );
    await http.waitForOutput('checkLiveness');
    expect(loggedFor('putKey').map(({ status }) => status)).to.deep.equal([200, 401, 403]);
    expect(loggedFor('putKey')[0]).to.include({ remote: '127.0.0.1', method: 'PUT', path: '/v1/keys/theme' });
  });

  it('counts a watch as in flight until its caller closes it', async () => {
    const watch = await http.open('GET /watch?key=theme', undefined, headers);
    await waitForSamples('requests_in_flight{route="watchKeys"} 1');
    watch.destroy();
    await waitForSamples(
      'requests_in_flight{route="watchKeys"} 0',
      'requests_total{route="watchKeys",status="200"} 1',
      'requests_aborted_total{route="watchKeys"} 1',
    );
  });

  it('counts an abandoned wait and the request pipelined behind it with the status 499', async () => {
    await http.call('POST /locks/held/acquire', {}, headers);
    const socket = connect(Number(new URL(http.url).port), '127.0.0.1').resume();
    const head = `HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer ${secret}\r\nContent-Type: application/json`;
    const body = '{"wait_ms":60000}';
    socket.write(`POST /v1/locks/held/acquire ${head}\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
    socket.write(`GET /v1/health/ready ${head}\r\n\r\n`);
    await waitForSamples('requests_in_flight{route="acquireLock"} 1', 'requests_in_flight{route="checkReadiness"} 1');
    socket.end();
    for (const route of ['acquireLock', 'checkReadiness'])
      await waitForSamples(`requests_total{route="${route}",status="499"} 1`, `requests_in_flight{route="${route}"} 0`);
  });

  it('reveals no secret, lease id or receipt that a caller puts into a URL', async () => {
    const { lease } = await http.json('POST /locks/mine/acquire', {}, headers);
    await http.call('POST /queues/mail/jobs', { body: 1 }, headers);
    const { jobs } = await http.json('POST /queues/mail/consume', { wait_ms: 10_000 }, headers);
    const credentials: string[] = [secret.slice(-43), lease, jobs[0].receipt];
    for (const text of [secret, ...credentials].map(encodeURIComponent))
      for (const line of [`GET /${text}`, `GET /keys/a?b=${text}`, `POST /locks/${text}/renew`])
        await http.call(line, {}, headers);
    await http.call('DELETE /keys/last', undefined, headers);
    await http.waitForOutput('/keys/last');
    const output = http.stdout + (await scrape());
    for (const text of credentials) expect(output).not.to.contain(text).and.not.to.contain(encodeURIComponent(text));
  });

  it('keeps serving and shuts down while its standard output is not read', async () => {
    http.process.stdout?.pause();
    const url = `${http.url}/v1/health/live`;
    const load = () =>
      Promise.all(Array.from({ length: 50 }, async () => (await fetch(url + '/a'.repeat(490))).text()));
    await until('lines are dropped', async () => /dropped_total [1-9]/.test(await load().then(scrape)));
    expect((await fetch(url)).status).to.equal(200);
    http.process.kill('SIGTERM');
    expect(await once(http.process, 'exit')).to.deep.equal([0, null]);
    http.process.stdout?.resume();
  });

  it('exits at its start, and names the node, if one node runs an earlier release', async () => {
    const writer = new FrameWriter();
    addMessage(writer, { kind: 'refused', code: 'TLS_NEEDED', message: '', details: {} });
    const frame = writer.take() ?? '';
    const oldNode = createServer((socket) => socket.on('error', () => {}).once('data', () => socket.end(frame)));
    await once(oldNode.listen(0, '127.0.0.1').unref(), 'listening');
    const address = `127.0.0.1:${(oldNode.address() as AddressInfo).port}`;
    const gateway = new GatewayProcess([...certified.cluster.addresses, address]);
    expect(await gateway.ended).to.equal(1);
    oldNode.close();
    expect(gateway.stderr).to.contain(`node ${address} runs a release before`);
  });
});
