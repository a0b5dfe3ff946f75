// The cases of run.mjs that follow the recipes in protocol/client/docs/bullmq-setups.md.
import { readFileSync } from 'node:fs';

export const BULLMQ_TOOLS = ['bullmq@6.9.14', 'ioredis@6.2.0', 'pm2@7.1.5', 'ts-node@10.9.2'];

const PAGE = readFileSync('protocol/client/docs/bullmq-setups.md', 'utf8');
/** Returns the first code span in the row of a setup. */
const recipeOf = (setup, name) =>
  new RegExp(`^\\| ${setup} \\|[^\`]*\`(.*?)\``, 'm').exec(PAGE)[1].replace('concord-client', name);
const withNodeOptions = (name) => ({ NODE_OPTIONS: `--import ${name}/bullmq/register` });

/** Runs a job on Concord. The socket does not exist, so a queue that stays on Redis reaches no server. */
const USE = `
async function use() {
  const [name, options] = ['mail' + Math.random(), { connection: { path: 'no-redis.sock' } }];
  const queue = new Queue(name, options);
  if (!('concordQueue' in queue.getBackend())) {
    await queue.close();
    throw new Error('the queue is on Redis');
  }
  const worker = new Worker(name, async () => {}, options);
  await Promise.all([new Promise((done) => worker.on('completed', done)), queue.add('greet', { to: ['ada'] })]);
  await Promise.all([worker.close(), queue.close()]);
}`;
const REQUIRING = `const { Queue, Worker } = require('bullmq');${USE}`;
const IMPORTING = `import { Queue, Worker } from 'bullmq';${USE}`;
const AS_TEST = "\ntest('runs a job', use, 90000);\n";
const IDLE_TEST = "test('needs no queue', () => {});\n";

const jest = (directory) => [`../node_modules/${directory}/bin/jest.js`];
const jestRecipe = (directory) => (name) => ({
  files: {
    'jest.config.js': `module.exports = { ${recipeOf('Jest', name)} };`,
    'use.test.js': REQUIRING + AS_TEST,
    'reset.test.js': `jest.resetModules(); require('${name}/bullmq/register');\n${REQUIRING}${AS_TEST}`,
  },
  commands: [jest(directory)],
});
const vitest = (pool) => ['../node_modules/vitest/vitest.mjs', 'run', '--globals', '--pool', pool];
const VITEST_FILES = { 'use.test.js': IMPORTING + AS_TEST, 'idle.test.js': IDLE_TEST };
const TS_NODE = '../node_modules/.bin/ts-node';
const TS_FILES = {
  'app.ts': `${IMPORTING}\nvoid use();`,
  'tsconfig.json': '{ "compilerOptions": { "module": "commonjs", "target": "es2022", "skipLibCheck": true } }',
};

/** Starts the daemon in another directory, as on a server. The variables keep pm2 from contacting its vendor. */
const RUN_PM2 = `const { execFileSync } = require('node:child_process');
const fs = require('node:fs');
const env = { ...process.env, PM2_HOME: __dirname + '/.pm2', PM2_DISABLE_VERSION_CHECK: '1', PM2_NO_INTERACTION: '1' };
const pm2 = (cwd, ...words) => execFileSync(process.execPath, [require.resolve('pm2/bin/pm2'), ...words], { cwd, env });
fs.mkdirSync('.pm2');
fs.writeFileSync('.pm2/touch', '');
(async () => {
  try {
    pm2('/', 'ping');
    pm2(__dirname, 'start', 'ecosystem.config.cjs');
    for (let i = 0; i < 600 && !fs.existsSync('done'); i++) await new Promise((done) => setTimeout(done, 100));
  } finally {
    pm2('/', 'kill');
  }
  console.log(fs.readFileSync('log', 'utf8'));
  fs.accessSync('done');
})();`;
const pm2Recipe = (mode) => (name) => ({
  files: {
    'app.js': `${REQUIRING}\nuse().then(() => require('node:fs').writeFileSync('done', ''));`,
    'ecosystem.config.cjs': `module.exports = { apps: [{ script: 'app.js', exec_mode: '${mode}', autorestart: false,
      log_file: 'log', merge_logs: true, ${recipeOf('pm2', name)} }] };`,
    'run.js': RUN_PM2,
  },
  commands: [['run.js']],
});

export const BULLMQ_CASES = {
  'BullMQ, Jest 29': jestRecipe('jest29'),
  'BullMQ, Jest 30': jestRecipe('jest'),
  'BullMQ, Jest with NODE_OPTIONS': (name) => ({
    files: { 'idle.test.js': IDLE_TEST },
    commands: [jest('jest')],
    env: withNodeOptions(name),
    refusal: 'has no effect on tests in Jest',
  }),
  'BullMQ, Vitest': (name) => ({
    files: { ...VITEST_FILES, 'vitest.config.mjs': `export default { ${recipeOf('Vitest', name)} };` },
    commands: ['forks', 'threads'].map(vitest),
  }),
  'BullMQ, VM pools of Vitest with the preload as a setup file': (name) => ({
    files: { 'idle.test.js': IDLE_TEST, 'vitest.config.mjs': `export default { ${recipeOf('Vitest', name)} };` },
    commands: ['vmThreads', 'vmForks'].map(vitest),
    refusal: 'has no effect on tests in Vitest',
  }),
  'BullMQ, VM pools of Vitest with the backend in code': (name) => ({
    files: {
      'use.test.js': IMPORTING + AS_TEST,
      'vitest.config.mjs': "export default { test: { setupFiles: ['./setup.js'] } };",
      'setup.js': `import { setDefaultBackendFactory } from 'bullmq';
        import { createBullMQBackend } from '${name}/bullmq';
        setDefaultBackendFactory(createBullMQBackend({ nodes: process.env.CONCORD_NODES.split(',') }));`,
    },
    commands: ['vmThreads', 'vmForks'].map(vitest),
  }),
  'BullMQ, Vitest with NODE_OPTIONS': (name) => ({
    files: VITEST_FILES,
    commands: ['forks', 'threads'].map(vitest),
    env: withNodeOptions(name),
  }),
  'BullMQ, VM pools of Vitest with NODE_OPTIONS': (name) => ({
    files: { 'idle.test.js': IDLE_TEST },
    commands: ['vmThreads', 'vmForks'].map(vitest),
    env: withNodeOptions(name),
    refusal: 'has no effect on tests in Vitest',
  }),
  'BullMQ, pm2 in fork mode': pm2Recipe('fork'),
  'BullMQ, pm2 in cluster mode': pm2Recipe('cluster'),
  'BullMQ, ts-node': (name) => ({
    files: TS_FILES,
    commands: [[TS_NODE, ...recipeOf('ts-node', name).split(' ').slice(1)]],
  }),
  'BullMQ, ts-node with NODE_OPTIONS': (name) => ({
    files: TS_FILES,
    commands: [[TS_NODE, '--transpile-only', 'app.ts']],
    env: { NODE_OPTIONS: `--require ${name}/bullmq/register` },
  }),
};
