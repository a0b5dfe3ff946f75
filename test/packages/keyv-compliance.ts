/**
 * Runs Keyv's published compliance suite against ConcordKeyvStore and a real node. The suite depends on Vitest and
 * sqlite3, so it is installed in a temporary directory. It never loads sqlite3, whose install script is skipped.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const PACKAGES = [
  '@keyv/test-suite@2.1.2',
  'keyv@5.6.0',
  'keyv-newest@npm:keyv@6.2.0',
  'vitest@4.1.12',
  '@vitest/coverage-v8@4.1.12',
];

const TEST_SOURCE = `
import { createRequire } from 'node:module';
import keyvTestSuite, { keyvIteratorTests } from '@keyv/test-suite';
import { Keyv } from 'keyv';
import * as vitest from 'vitest';

const require = createRequire(${JSON.stringify(import.meta.url)});
const { ConcordKeyvStore } = require('concord/keyv');
const nodes = await require('concord/testing').startTestCluster({ nodes: 1 });
vitest.afterAll(() => nodes.close());
const cluster = await nodes.connect({ timeout_ms: 30_000 });
const createStore = () => new ConcordKeyvStore(cluster, { prefix: 'keyv:' });

vitest.describe('store', () => keyvTestSuite(vitest, Keyv, createStore));
vitest.describe('iterator', () => keyvIteratorTests(vitest, Keyv, createStore));
`;

/** Keyv 6 requires Node.js 22.19, so it cannot be in the lock file. The published suite fits only Keyv 5. */
const NEWEST_SOURCE = `
import { createRequire } from 'node:module';
import { Keyv } from 'keyv-newest';
import { afterAll, expect, test } from 'vitest';

const require = createRequire(${JSON.stringify(import.meta.url)});
const { ConcordKeyvStore } = require('concord/keyv');
const nodes = await require('concord/testing').startTestCluster({ nodes: 1 });
afterAll(() => nodes.close());
const cluster = await nodes.connect({ timeout_ms: 30_000 });
const create = (namespace, store = new ConcordKeyvStore(cluster)) => new Keyv({ store, namespace });

test('Keyv 6 stores, expires, lists, deletes and clears the entries of its namespace', async () => {
  const [users, unnamed] = [create('users'), create()];
  await users.set('a', { n: 1 }, 60_000);
  await users.setMany([{ key: 'b', value: 2, ttl: 0 }, { key: 'c', value: 3 }]);
  await unnamed.set('a', 4);
  expect(await users.getMany(['a', 'd'])).toEqual([{ n: 1 }, undefined]);
  expect(await cluster.cache().ttl('keyv:users:a')).toBeLessThanOrEqual(60_000);
  expect(await cluster.cache().ttl('keyv:users:b')).toBe(Infinity);
  expect([await users.delete('a'), await users.hasMany(['a', 'b'])]).toEqual([true, [false, true]]);
  const entries = [];
  for await (const entry of users.iterator()) entries.push(entry);
  expect(entries).toEqual([['b', 2], ['c', 3]]);
  await users.clear();
  expect([await users.get('b'), await unnamed.get('a')]).toEqual([undefined, 4]);
});

test('Keyv 6 cannot share a store between namespaces, or the default namespace between stores', async () => {
  const store = new ConcordKeyvStore(cluster);
  create('a', store);
  expect(() => create('b', store)).toThrow('cannot share one ConcordKeyvStore');
  const client = await nodes.connect({ timeout_ms: 30_000 });
  const [first, second] = [1, 2].map(() => create(undefined, new ConcordKeyvStore(client)));
  await first.set('a', 1);
  await expect(second.clear()).rejects.toThrow('have no');
});
`;

/** This test of the suite gives one store to two Keyv instances, which the store refuses. */
const SHARED_STORE_TEST = "doesn't yield values from other namespaces";

const directory = mkdtempSync(join(tmpdir(), 'concord-keyv-'));
const run = (program: string, ...args: string[]) => execFileSync(program, args, { cwd: directory, stdio: 'inherit' });
try {
  writeFileSync(join(directory, 'package.json'), '{}');
  writeFileSync(join(directory, 'keyv.test.mjs'), TEST_SOURCE);
  writeFileSync(join(directory, 'newest.test.mjs'), NEWEST_SOURCE);
  run('npm', 'install', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error', ...PACKAGES);
  const filter = `--testNamePattern=^(?!.*${SHARED_STORE_TEST})`;
  run('node_modules/.bin/vitest', 'run', filter, '--testTimeout=60000', '--hookTimeout=60000');
} finally {
  rmSync(directory, { recursive: true, force: true });
}
