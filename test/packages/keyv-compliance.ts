/**
 * Runs Keyv's published compliance suite against ConcordKeyvStore and a real node. The suite depends on Vitest and
 * sqlite3, so it is installed in a temporary directory. It never loads sqlite3, whose install script is skipped.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** The published suite requires Keyv 5 and Vitest 4. `adapters.full.test.ts` tests Keyv 6. */
const PACKAGES = ['@keyv/test-suite@2.1.2', 'keyv@5.6.0', 'vitest@4.1.12', '@vitest/coverage-v8@4.1.12'];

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

/** This test of the suite gives one store to two Keyv instances, which the store refuses. */
const SHARED_STORE_TEST = "doesn't yield values from other namespaces";

const directory = mkdtempSync(join(tmpdir(), 'concord-keyv-'));
const run = (program: string, ...args: string[]) => execFileSync(program, args, { cwd: directory, stdio: 'inherit' });
try {
  writeFileSync(join(directory, 'package.json'), '{}');
  writeFileSync(join(directory, 'keyv.test.mjs'), TEST_SOURCE);
  run('npm', 'install', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error', ...PACKAGES);
  const filter = `--testNamePattern=^(?!.*${SHARED_STORE_TEST})`;
  run('node_modules/.bin/vitest', 'run', filter, '--testTimeout=60000', '--hookTimeout=60000');
} finally {
  rmSync(directory, { recursive: true, force: true });
}
