// Runs the install commands of node/docs/deployment.md on the last commit, with each supported major version of
// npm, and starts a node from each result. It needs the npm registry and builds four times, so it is not in `npm test`.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { findFreeAddresses } from '../../dist/tui/supervisor/ports.js';

const NPM_VERSIONS = ['10', '11'];
const TIMEOUT_MS = 900_000;

const root = mkdtempSync(join(tmpdir(), 'concord-install-'));
// `npm run` exports its configuration, which an operator's shell does not have.
const variables = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !/^npm_(?!config_registry)/.test(name)),
);

function run(cwd, env, program, ...words) {
  return execFileSync(program, words, { cwd, env, encoding: 'utf8', stdio: 'pipe', timeout: TIMEOUT_MS });
}

const repository = join(root, 'concord.git');
const WAYS = {
  'a fresh clone'(directory, env) {
    run(directory, env, 'git', 'clone', repository, 'concord');
    run(join(directory, 'concord'), env, 'npm', 'install', '--global', '.');
  },
  'a git URL'(directory, env) {
    run(directory, env, 'npm', 'install', '--global', '--install-links', `git+${pathToFileURL(repository)}`);
  },
};

async function exerciseNode(directory, env) {
  const [address] = await findFreeAddresses(1);
  const [nodeProgram, concord] = ['concord-node', 'concord'].map((name) => join(env.npm_config_prefix, 'bin', name));
  const words = ['--id', 'n1', '--listen', address, '--peers', `n1=${address}`, '--data', 'data'];
  const node = spawn(nodeProgram, words, { cwd: directory, env, stdio: ['ignore', 'ignore', 'inherit'] });
  const closed = once(node, 'close');
  await Promise.race([once(node, 'spawn'), closed]);
  try {
    const command = (...rest) => run(directory, env, concord, '--connect', address, '--timeout', '60s', ...rest);
    command('enqueue', 'installed');
    if (!command('dequeue').includes('installed')) throw new Error('the message was not delivered');
  } finally {
    node.kill();
    await closed;
  }
}

try {
  run('.', variables, 'git', 'clone', '--bare', '--single-branch', '.', repository);
  for (const version of NPM_VERSIONS) {
    const npm = join(root, `npm-${version}`);
    run(root, variables, 'npm', 'install', '--prefix', npm, `npm@${version}`);
    for (const [way, install] of Object.entries(WAYS)) {
      const directory = mkdtempSync(join(root, 'machine-'));
      const PATH = join(npm, 'node_modules', '.bin') + delimiter + variables.PATH;
      const env = { ...variables, PATH, npm_config_prefix: join(directory, 'prefix') };
      try {
        install(directory, env);
        await exerciseNode(directory, env);
        process.stdout.write(`ok     npm ${version}, from ${way}\n`);
      } catch (error) {
        process.stdout.write(`FAILED npm ${version}, from ${way}\n${error.message}\n${error.stdout ?? ''}\n`);
        process.exitCode = 1;
      }
      rmSync(directory, { recursive: true, force: true });
    }
  }
} finally {
  rmSync(root, { recursive: true, force: true });
}
