/** Tests an ordinary client through real proxies. test/proxies has the slower tests of each proxy setting. */
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { projectRoot } from '../../mutations/project-files.js';
import { canRun, describeIf, itIf } from '../../support/conditional-tests.js';
import {
  DEFAULT_CONFIGS,
  isInstalled,
  PROXY_NAMES,
  ProxyProcess,
  readDocumentedConfig,
  useGateways,
} from '../../support/processes/reverse-proxy.js';
import { until } from '../../support/until.js';

/** By default, nginx accepts bodies of up to 1 MiB. */
const [SMALL_FILE_BYTES, LARGE_FILE_BYTES] = [1_000_000, 8_000_000];

describeIf({ "Python's requests": canRun('python3', '-c', 'import requests') }, "Python's requests", () => {
  const gateways = useGateways();

  const runClient = (url: string, fileBytes: number) =>
    promisify(execFile)('python3', ['test/python/gateway_requests.py', url, randomUUID(), `${fileBytes}`], {
      cwd: projectRoot(),
    });

  it('uses locks, jobs, keys, a watch and files on a gateway', () =>
    runClient(gateways[0]?.url ?? '', LARGE_FILE_BYTES));

  for (const name of PROXY_NAMES) {
    const needs = { [name]: isInstalled(name) };
    itIf(needs, `uses two gateways through ${name} with the manual's configuration`, async () => {
      await using proxy = await ProxyProcess.start(name, readDocumentedConfig(name), gateways);
      await runClient(proxy.url, LARGE_FILE_BYTES);
    });

    itIf(needs, `uses two gateways through ${name} with default settings`, async () => {
      await using proxy = await ProxyProcess.start(name, DEFAULT_CONFIGS[name], gateways);
      await runClient(proxy.url, SMALL_FILE_BYTES);
    });
  }
});

describe('a refused request whose body is late', () => {
  const gateways = useGateways();

  async function isConnectionReusable(url: string): Promise<boolean> {
    const socket = connect(Number(new URL(url).port), '127.0.0.1');
    let responses = '';
    socket.on('data', (text) => (responses += text));
    const closed = once(socket, 'close').catch(() => {});
    socket.write('PUT /v1/nothing HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\n\r\n');
    await sleep(200);
    socket.write('lateGET /v1/health/live HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n');
    await closed;
    return /^HTTP\/1.1 404.*HTTP\/1.1 200/s.test(responses);
  }

  for (const name of PROXY_NAMES)
    itIf({ [name]: isInstalled(name) }, `leaves the connection to ${name} open for the next request`, async () => {
      await using proxy = await ProxyProcess.start(name, readDocumentedConfig(name), gateways);
      // A busy machine can delay the body beyond the gateway's wait.
      await until('the connection serves a second request', () => isConnectionReusable(proxy.url));
    });
});
