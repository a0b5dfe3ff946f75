// Runs the tests that depend on the Node.js version (flags, workers, files, sockets, memory, lmdb's binary) on each
// supported major version, and starts the programs on the minimum versions in package.json. The Node.js binaries come
// from npm packages that need no install script.
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';

const VERSIONS = [20, 22, 24, 26];
const files = [
  'dist/test/unit/protocol/encoding/codec.test.js',
  'dist/test/unit/protocol/wire/connection-tcp.test.js',
  'dist/test/unit/node/environment/files.test.js',
  'dist/test/unit/node/faults/volatile-files.full.test.js',
  'dist/test/unit/node/monitoring/metrics-process.ci.test.js',
  'dist/test/unit/node/config/node-config.test.js',
  'dist/test/unit/node/runtime/v8-flags.test.js',
  'dist/test/unit/node/environment/packed-rows.test.js',
  'dist/test/unit/node/storage/state-store.full.test.js',
  'dist/test/unit/node/engine/tables/table.ci.test.js',
  'dist/test/unit/protocol/platform/real-env.test.js',
  'dist/test/integration/cli/supervisor-commands.full.test.js',
  'dist/test/integration/cli/line-mode.full.test.js',
  'dist/test/integration/cli/with-lock.full.test.js',
];

/** Returns true if that version of Node.js exits with status 0 for these arguments. */
function succeeds(version, args) {
  const binary = `node-${process.platform}-${process.arch}@${version}`;
  process.stdout.write(`\nNode ${version}\n`);
  return spawnSync('npx', ['--yes', '--package', binary, '--', 'node', ...args], { stdio: 'inherit' }).status === 0;
}

const { engines } = JSON.parse(readFileSync('package.json', 'utf8'));
// Most of the minimum versions are too old for mocha.
const minimumVersions = engines.node.match(/\d+\.\d+\.\d+/g);
const loadClient = ['--input-type=module', '-e', "await import('./dist/protocol/client/index.js')"];
const startCli = ['dist/tui/main.js', '--version'];
const mocha = ['node_modules/mocha/bin/mocha.js', '--no-config', '--exit', '--timeout', '20000', '--reporter', 'dot'];
const tests = [...mocha, '--require', './dist/test/setup.js', ...files];

const failed = [
  ...minimumVersions.filter((version) => !succeeds(version, loadClient) || !succeeds(version, startCli)),
  ...VERSIONS.filter((version) => !succeeds(version, tests)),
];
if (failed.length > 0) process.stderr.write(`Tests failed on Node ${failed.join(' and ')}.\n`);
process.exitCode = failed.length > 0 ? 1 : 0;
