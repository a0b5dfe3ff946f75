// Runs the tests that depend on the Node.js version (flags, workers, files, sockets, memory, lmdb's binary) on the
// oldest version that package.json accepts. Its binary comes from an npm package that needs no install script.
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';

const files = [
  'dist/test/unit/protocol/encoding/codec.test.js',
  'dist/test/unit/protocol/wire/connection-tcp.test.js',
  'dist/test/unit/node/environment/files.test.js',
  'dist/test/unit/node/faults/volatile-files.full.test.js',
  'dist/test/unit/node/process/monitoring/metrics-process.ci.test.js',
  'dist/test/unit/node/process/config/node-config.test.js',
  'dist/test/unit/node/process/runtime/v8-flags.test.js',
  'dist/test/unit/node/environment/packed-rows.test.js',
  'dist/test/unit/node/storage/state-store.full.test.js',
  'dist/test/unit/node/engine/tables/table.ci.test.js',
  'dist/test/unit/protocol/platform/real-env.test.js',
  'dist/test/integration/cli/supervisor-commands.full.test.js',
  'dist/test/integration/cli/line-mode.full.test.js',
  'dist/test/integration/cli/with-lock.full.test.js',
];

const { engines } = JSON.parse(readFileSync('package.json', 'utf8'));
const binary = `node-${process.platform}-${process.arch}@${/[\d.]+/.exec(engines.node)[0]}`;
const mocha = ['node_modules/mocha/bin/mocha.js', '--no-config', '--exit', '--timeout', '20000', '--reporter', 'dot'];
const command = ['node', ...mocha, '--require', './dist/test/setup.js', ...files];
process.exitCode = spawnSync('npx', ['--yes', '--package', binary, '--', ...command], { stdio: 'inherit' }).status ?? 1;
