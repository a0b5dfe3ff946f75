/** Tests an ordinary client through real proxies. test/proxies has the slower tests of each proxy setting. */
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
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
