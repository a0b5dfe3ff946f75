/** Generates a TypeScript client from /openapi.json, and runs a type-checked program with it through real proxies. */
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import {
  DEFAULT_CONFIGS,
  PROXY_NAMES,
  ProxyProcess,
  readDocumentedConfig,
  useGateways,
} from '../support/processes/reverse-proxy.js';

/** The generator needs the compiler's JavaScript API, which TypeScript 7 lacks. */
const PACKAGES = ['@hey-api/openapi-ts@0.99.0', 'typescript@6', '@types/node@26'];

const PROGRAM = `
import { deepEqual, equal } from 'node:assert/strict';
import * as api from './client';
import { client } from './client/client.gen';

const [baseUrl, id] = process.argv.slice(2);
const name = id + '/a b%ü';
const byName = { path: { name }, throwOnError: true } as const;

async function useLock() {
  const request = { ...byName, body: { ttl_ms: 600_000 }, headers: { 'idempotency-key': id } };
  const { lease, fence } = (await api.acquireLock(request)).data;
  equal((await api.acquireLock(request)).data.lease, lease);
  equal((await api.acquireLock({ path: { name }, body: {} })).error?.code, 'WOULD_BLOCK');
  equal((await api.incrementKey({ path: { key: name }, body: {}, headers: { 'concord-fence': fence } })).data?.value, 1);
  for (const call of [api.renewLock, api.renewLock, api.releaseLock]) await call({ ...byName, body: { lease } });
}

async function useQueue() {
  await api.addJob({ ...byName, body: { body: { to: 'ada' } } });
  const [{ body, receipt }] = (await api.consumeJobs({ ...byName, body: { wait_ms: 10_000 } })).data.jobs;
  deepEqual(body, { to: 'ada' });
  await api.extendJob({ ...byName, body: { receipt } });
  equal((await api.ackJob({ ...byName, body: { receipt } })).data.late, false);
}

async function useKey() {
  const byKey = { path: { key: name }, throwOnError: true } as const;
  await api.putKey({ ...byKey, body: ['ü'] });
  deepEqual((await api.getKey(byKey)).data, ['ü']);
  const watch = new AbortController();
  const { stream } = await api.watchKeys({ query: { key: name }, signal: watch.signal, sseMaxRetryAttempts: 1 });
  const events: unknown[] = [];
  for await (const event of stream) if (Object(event).key === name && events.push(Object(event).value)) break;
  watch.abort();
  deepEqual(events, [['ü']]);
  await api.deleteKey(byKey);
}

async function useFile() {
  const byPath = { path: { path: name }, throwOnError: true } as const;
  equal((await api.putFile({ ...byPath, body: new Blob(['content']) })).data.size, 7);
  equal(await (await api.getFile(byPath)).data.text(), 'content');
  await api.deleteFile(byPath);
}

client.setConfig({ baseUrl });
useLock().then(useQueue).then(useKey).then(useFile).catch((error) => {
  console.error(error);
  process.exit(1);
});
`;

describe('a client that is generated from /openapi.json', function () {
  this.timeout(300_000);
  const gateways = useGateways();
  let directory = '';

  const run = (program: string, ...args: string[]) =>
    promisify(execFile)(program, args, { cwd: directory }).catch(({ message, stdout }) => {
      throw new Error(`${message}${stdout}`);
    });

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'concord-generated-'));
    writeFileSync(join(directory, 'package.json'), '{}');
    writeFileSync(join(directory, 'main.ts'), PROGRAM);
    await run('npm', 'install', '--ignore-scripts', '--no-audit', '--no-fund', ...PACKAGES);
    await run('node_modules/.bin/openapi-ts', '--input', `${gateways[0]?.url}/openapi.json`, '--output', 'client');
    await run('node_modules/.bin/tsc', '--strict', '--module', 'commonjs', '--types', 'node', 'main.ts');
  });
  after(() => rmSync(directory, { recursive: true, force: true }));

  for (const name of PROXY_NAMES)
    for (const [kind, config] of [
      ["the manual's configuration", readDocumentedConfig(name)],
      ['default settings', DEFAULT_CONFIGS[name]],
    ] as const)
      it(`uses locks, jobs, keys, a watch and files through ${name} with ${kind}`, async () => {
        await using proxy = await ProxyProcess.start(name, config, gateways);
        await run(process.execPath, 'main.js', proxy.url, randomUUID());
      });
});
