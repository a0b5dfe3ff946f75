// Installs both packages from their tarballs into an empty project and uses them with each common tool in its default
// configuration. It needs the npm registry, so it is not part of `npm test`.
// `--only <pattern>` runs only the cases whose titles match that regular expression, ignoring case.
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { startTestCluster } from '../../dist/tui/testing.js';
import { BULLMQ_CASES, BULLMQ_TOOLS } from './bullmq-cases.mjs';

const TOOLS = [
  'jest@30.5.2',
  'jest29@npm:jest@29.7.0',
  'vitest@5.1.2',
  'typescript@5.9.3',
  'typescript7@npm:typescript@7.1.2',
  '@types/node@26.6.13',
];
/** One supported and one unsupported library, for the adapters' version check. */
const ADAPTED_LIBRARIES = ['express-session@1.19.0', 'bullmq@5.1.0'];
const PACKAGES = ['concord', 'concord-client'];
const TIMEOUT_MS = 180_000;

/** Exercises a job, a lock, a key and a file, and checks each result. It is valid JavaScript and TypeScript. */
const USE = `
async function use() {
  const nodes = await startTestCluster({ nodes: 1, faults: true, settings: { cache_lines: 4 } });
  const cluster = await connect({ nodes: nodes.addresses, timeout_ms: 30000 });
  try {
    const jobs = cluster.queue('jobs');
    await jobs.settings({ keep_ms: 60000 });
    const stop = new AbortController();
    const working = jobs.work((job) => job, { signal: stop.signal, signals: false });
    const body = { at: new Date(5), list: [1, { bytes: Buffer.from('a') }] };
    const end = await jobs.result((await jobs.produce(body)).id, { wait_ms: 30000 });
    assert.deepStrictEqual(end && end.kind === 'completed' && end.value, body);
    stop.abort();
    await working;
    await cluster.withLock('deploy', () => cluster.cache().set('key', body));
    assert.deepStrictEqual(await cluster.cache().get('key'), body);
    assert.strictEqual((await cluster.files.put('a.txt', Buffer.from('text'))).size, 4);
    await nodes.slow(await nodes.leaderOfQueue('jobs'), 1, { disk: true });
    await nodes.heal();
    await assert.rejects(nodes.partition('n1'), (error) => error instanceof ConcordError);
    for (const client of [cluster, await nodes.connect()])
      await assert.rejects(client.files.remove('missing.txt'), (error) => error instanceof ConcordError);
  } finally {
    await cluster.close();
    await nodes.close();
  }
}`;
const requiring = (name) => `const assert = require('node:assert');
const { connect, ConcordError } = require('${name}');
const { startTestCluster } = require('concord/testing');${USE}`;
const importing = (name) => `import { strict as assert } from 'node:assert';
import { connect, ConcordError } from '${name}';
import { startTestCluster } from 'concord/testing';${USE}`;
const AS_PROGRAM = '\nvoid use();\n';
const AS_TEST = "\ntest('uses a cluster', use, 90000);\n";
/** Fails to compile if the types are missing, and so `any`. */
const TYPED = "// @ts-expect-error\nexport const wrong = () => connect({ nodes: 'one' });\n";

const tsc = (version, ...flags) => [`../node_modules/${version}/bin/tsc`, '--strict', '--types', 'node', ...flags];
const compiled = (version, file, flags) => ({
  file,
  text: (name) => importing(name) + AS_PROGRAM + TYPED,
  commands: [tsc(version, ...flags, file), [file.replace(/ts$/, 'js')]],
});
const checkingVersions = (name) => `test('checks the versions of adapted libraries', () => {
  require('${name}/express-session');
  expect(() => require('${name}/bullmq')).toThrow('needs bullmq 6.x, but found 5.1.0');
});`;
const jest = (directory) => ({
  file: 'use.test.js',
  text: (name) => requiring(name) + AS_TEST + checkingVersions(name),
  commands: [[`../node_modules/${directory}/bin/jest.js`]],
});
const BUNDLER = ['--module', 'esnext', '--moduleResolution', 'bundler', '--target', 'es2022'];

/** Each case is a project with one source file, and the Node.js commands that must succeed in it. */
const CASES = {
  import: { file: 'use.mjs', text: (name) => importing(name) + AS_PROGRAM, commands: [['use.mjs']] },
  require: {
    file: 'use.js',
    text: (name) => requiring(name) + AS_PROGRAM,
    commands: [['use.js'], ['--no-experimental-require-module', 'use.js']],
  },
  'Jest 29': jest('jest29'),
  'Jest 30': jest('jest'),
  vitest: {
    file: 'use.test.js',
    text: (name) => `import { test } from 'vitest';\n${importing(name)}${AS_TEST}`,
    commands: [['../node_modules/vitest/vitest.mjs', 'run']],
  },
  'TypeScript 5, commonjs': compiled('typescript', 'use.ts', ['--module', 'commonjs']),
  'TypeScript 5, node16, CommonJS': compiled('typescript', 'use.cts', ['--module', 'node16']),
  'TypeScript 5, node16, ES module': compiled('typescript', 'use.mts', ['--module', 'node16']),
  'TypeScript 5, bundler': compiled('typescript', 'use.mts', BUNDLER),
  'TypeScript 7, commonjs': compiled('typescript7', 'use.ts', ['--module', 'commonjs']),
  'TypeScript 7, node16, CommonJS': compiled('typescript7', 'use.cts', ['--module', 'node16']),
  'TypeScript 7, bundler': compiled('typescript7', 'use.mts', BUNDLER),
};

/** Returns the output of a command that failed, and undefined if it succeeded. */
function failureOf(program, words, cwd, variables = {}, isExpected = (status) => status === 0) {
  const env = { ...process.env, ...variables };
  const { status, stdout, stderr } = spawnSync(program, words, { cwd, env, encoding: 'utf8', timeout: TIMEOUT_MS });
  return isExpected(status, stdout + stderr) ? undefined : `${[program, ...words].join(' ')}\n${stdout}${stderr}`;
}

function mustRun(program, words, cwd) {
  const failure = failureOf(program, words, cwd);
  if (failure !== undefined) throw new Error(failure);
}

function install(root, tools) {
  const client = join(root, 'client');
  mustRun(process.execPath, ['.ci/packages.mjs', client], '.');
  mustRun('npm', ['pack', '--ignore-scripts', '--pack-destination', root, '.', client], '.');
  const tarballs = readdirSync(root).filter((file) => file.endsWith('.tgz'));
  writeFileSync(join(root, 'package.json'), '{ "private": true }\n');
  mustRun('npm', ['install', '--ignore-scripts', ...tarballs.map((file) => `./${file}`), ...tools], root);
}

/** Each command must fail with `refusal`, or else succeed without a warning of Concord. */
function runCase(root, { files, commands, env, refusal }) {
  const project = join(root, 'project');
  rmSync(project, { recursive: true, force: true });
  mkdirSync(project);
  for (const [file, text] of Object.entries({ 'package.json': '{ "private": true }\n', ...files }))
    writeFileSync(join(project, file), text);
  const isExpected = (status, output) =>
    refusal ? status !== 0 && output.includes(refusal) : status === 0 && !output.includes('ConcordWarning');
  const run = (words) => failureOf(process.execPath, words, project, env, isExpected);
  return commands.reduce((failure, words) => failure ?? run(words), undefined);
}

/** Installs `tools` in a new directory, and runs each case for each package. */
function runCases(tools, cases) {
  if (cases.length === 0) return;
  const root = mkdtempSync(join(tmpdir(), 'concord-packages-'));
  try {
    install(root, tools);
    for (const name of PACKAGES)
      for (const [title, createCase] of cases) {
        const failure = runCase(root, createCase(name));
        process.stdout.write(`${failure === undefined ? 'ok    ' : 'FAILED'} ${name}: ${title}\n${failure ?? ''}`);
        if (failure !== undefined) process.exitCode = 1;
      }
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}

const { only } = parseArgs({ options: { only: { type: 'string', default: '' } } }).values;
const select = (cases) => Object.entries(cases).filter(([title]) => new RegExp(only, 'i').test(title));
const titles = Object.keys({ ...CASES, ...BULLMQ_CASES });
if (select({ ...CASES, ...BULLMQ_CASES }).length === 0)
  throw new Error(`--only ${only} matches no case: use ${titles.join('; ')}`);

runCases(
  [...TOOLS, ...ADAPTED_LIBRARIES],
  select(CASES).map(([title, { file, text, commands }]) => [
    title,
    (name) => ({ files: { [file]: text(name) }, commands }),
  ]),
);
const cluster = await startTestCluster({ nodes: 1 });
try {
  process.env.CONCORD_NODES = cluster.addresses.join();
  runCases([...TOOLS, ...BULLMQ_TOOLS], select(BULLMQ_CASES));
} finally {
  await cluster.close();
}
