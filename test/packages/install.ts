// Runs the install commands of node/docs/deployment.md on the last commit, with each supported major version of
// npm, and starts a node from each result. It needs the npm registry and builds four times, so it is not in `npm test`.
// `--only <pattern>` runs only the cases whose titles match that regular expression, ignoring case.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { findFreeAddresses } from '../../tui/supervisor/ports.js';

const NPM_VERSIONS = ['10', '11'];
const TIMEOUT_MS = 900_000;

// `npm run` exports its configuration, which an operator's shell does not have.
const variables = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !/^npm_(?!config_registry)/.test(name)),
);

function run(cwd: string, env: NodeJS.ProcessEnv, program: string, ...words: string[]): string {
  return execFileSync(program, words, { cwd, env, encoding: 'utf8', stdio: 'pipe', timeout: TIMEOUT_MS });
}

const WAYS: Record<string, (repository: string, directory: string, env: NodeJS.ProcessEnv) => void> = {
  'a fresh clone'(repository, directory, env) {
    run(directory, env, 'git', 'clone', repository, 'concord');
    run(join(directory, 'concord'), env, 'npm', 'install', '--global', '.');
  },
  'a git URL'(repository, directory, env) {
    run(directory, env, 'npm', 'install', '--global', '--install-links', `git+${pathToFileURL(repository)}`);
  },
};

async function exerciseNode(directory: string, prefix: string, env: NodeJS.ProcessEnv): Promise<void> {
  const [address = ''] = await findFreeAddresses(1);
  const nodeProgram = join(prefix, 'bin', 'concord-node');
  const concord = join(prefix, 'bin', 'concord');
  const words = ['--id', 'n1', '--listen', address, '--peers', `n1=${address}`, '--data', 'data'];
  const node = spawn(nodeProgram, words, { cwd: directory, env, stdio: ['ignore', 'ignore', 'inherit'] });
  const closed = once(node, 'close');
  await Promise.race([once(node, 'spawn'), closed]);
  try {
    const command = (...rest: string[]) =>
      run(directory, env, concord, '--connect', address, '--timeout', '60s', ...rest);
    command('enqueue', 'installed');
    if (!command('dequeue').includes('installed')) throw new Error('the message was not delivered');
  } finally {
    node.kill();
    await closed;
  }
}

const { only } = parseArgs({ options: { only: { type: 'string', default: '' } } }).values;
const allCases = NPM_VERSIONS.flatMap((version) =>
  Object.entries(WAYS).map(([way, install]) => ({ title: `npm ${version}, from ${way}`, version, install })),
);
const cases = allCases.filter(({ title }) => new RegExp(only, 'i').test(title));
if (cases.length === 0)
  throw new Error(`--only ${only} matches no case: use ${allCases.map(({ title }) => title).join('; ')}`);

const root = mkdtempSync(join(tmpdir(), 'concord-install-'));
try {
  const repository = join(root, 'concord.git');
  run('.', variables, 'git', 'clone', '--bare', '--single-branch', '.', repository);
  for (const { title, version, install } of cases) {
    const npm = join(root, `npm-${version}`);
    if (!existsSync(npm)) run(root, variables, 'npm', 'install', '--prefix', npm, `npm@${version}`);
    const directory = mkdtempSync(join(root, 'machine-'));
    const prefix = join(directory, 'prefix');
    const PATH = join(npm, 'node_modules', '.bin') + delimiter + variables['PATH'];
    const env = { ...variables, PATH, npm_config_prefix: prefix };
    try {
      install(repository, directory, env);
      await exerciseNode(directory, prefix, env);
      process.stdout.write(`ok     ${title}\n`);
    } catch (error) {
      const { message, stdout = '' } = error as Error & { stdout?: string };
      process.stdout.write(`FAILED ${title}\n${message}\n${stdout}\n`);
      process.exitCode = 1;
    }
    rmSync(directory, { recursive: true, force: true });
  }
} finally {
  rmSync(root, { recursive: true, force: true });
}
