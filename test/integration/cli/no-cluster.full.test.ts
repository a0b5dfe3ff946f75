/** Runs the CLI as cron does: installed by npm, with an empty home directory, and without a selected cluster. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import * as bullmq from 'bullmq';
import { expect } from 'chai';
import type { Redis } from 'ioredis';
import { NODE_CONFIG_FILE } from '../../../protocol/config/settings.js';
import { describeSessionEffect, listCommands } from '../../../tui/commands/parser/command-lookup.js';
import { needsConfirmation } from '../../../tui/commands/parser/confirm.js';
import { parseCommand } from '../../../tui/commands/parser/parse.js';
import { hasShellForm, type ShellFormName } from '../../../tui/commands/parser/topics.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { toShellCommand } from '../../../tui/syntax/shell-command.js';
import { projectRoot } from '../../mutations/project-files.js';
import { hasRedis, startRedis } from '../../support/client/bullmq/servers.js';
import { describeIf, itIf } from '../../support/conditional-tests.js';
import { PseudoTerminal } from '../../support/tui/pseudo-terminal.js';

/** The outcome of a command that needs a cluster: exit code 3, and an error with the three remedies. */
const NO_CLUSTER = 'no cluster';
const REMEDIES = /`concord up`.*--temp.*CONCORD_CONNECT/;

/** The expected outcome of each shell line: `NO_CLUSTER` or an exit code. */
type Outcomes = Readonly<Record<string, typeof NO_CLUSTER | number>>;

const SHELL_FORMS: Readonly<Record<Exclude<ShellFormName, 'up'>, Outcomes>> = {
  'with-lock': { 'concord with-lock k --wait 0 --conflict-exit-code 0 -- true': NO_CLUSTER },
  doctor: { 'concord doctor --json | grep -F \'"looked_at":["machine"]\'': 0 },
  // The dashboard needs a terminal, and Redis is not running. These three commands have their own tests below.
  dashboard: { 'concord dashboard': 2 },
  import: { 'concord import bullmq "redis://$UNUSED_ADDRESS"': 1 },
  export: { 'concord export bullmq "redis://$UNUSED_ADDRESS"': 1 },
  gateway: { 'concord gateway --listen "$UNUSED_ADDRESS"': NO_CLUSTER },
  invite: { 'concord invite': NO_CLUSTER },
  certs: { 'concord certs certs': 0, 'concord certs renew': NO_CLUSTER },
  down: { 'concord down': 0 },
  exec: {
    "concord exec 'enqueue 5' size": NO_CLUSTER,
    'concord --raw read k': NO_CLUSTER,
    'concord size --json --faults': NO_CLUSTER,
    'echo size | concord': NO_CLUSTER,
    'echo size | concord --plain': NO_CLUSTER,
    'concord < /dev/null': 0,
    'concord size --temp': 0,
    'concord backup --verify released.backup': 0,
  },
  bench: { 'concord bench queue --seconds 1': 0 },
  completion: { 'concord completion bash': 0 },
  drill: { 'concord drill local.yaml': NO_CLUSTER },
  run: { 'concord run local.yaml': NO_CLUSTER, 'concord run local.yaml --check': 0, 'concord run temp.yaml': 0 },
  replay: { 'concord replay missing.recording': 1 },
};

/** The exit codes of the other commands that need no cluster. */
const EXIT_CODES: Readonly<Record<string, number>> = { help: 0, exit: 0, save: 2 };

function listOutcomes(): Outcomes {
  const commands = listCommands().filter(([name]) => !hasShellForm(name));
  const examples = commands.map(([name, { examples, isScreenOnly }]) => {
    const [example = name] = examples;
    const command = parseCommand(example);
    const line = toShellCommand(example, needsConfirmation(command) ? ['--yes'] : []);
    // Exit code 2 shows that the single command fails before it looks for a cluster.
    if (describeSessionEffect(command) !== undefined)
      return { [line]: 2, [line.replace('concord', 'concord exec')]: EXIT_CODES[name] ?? NO_CLUSTER };
    return { [line]: EXIT_CODES[name] ?? (isScreenOnly ? 2 : NO_CLUSTER) };
  });
  return Object.assign({}, ...examples, ...Object.values(SHELL_FORMS));
}

// The commands would run on the cluster of a deployed node.
describeIf({ 'no deployed node': !existsSync(NODE_CONFIG_FILE) }, 'the CLI without a selected cluster', function () {
  this.timeout(600_000);
  let [root, home, installed] = ['', '', ''];
  let env: Record<string, string>;

  before(async () => {
    root = mkdtempSync(join(tmpdir(), 'no-cluster-'));
    [home, installed] = [join(root, 'home'), join(root, 'node_modules/concord')];
    for (const path of ['dist/node', 'dist/protocol', 'dist/tui', 'package.json'])
      cpSync(join(projectRoot(), path), join(installed, path), { recursive: true });
    symlinkSync(join(projectRoot(), 'node_modules'), join(installed, 'node_modules'));
    for (const name of ['bullmq', 'ioredis'])
      symlinkSync(join(projectRoot(), 'node_modules', name), join(root, 'node_modules', name));
    const [n1, UNUSED_ADDRESS = ''] = await findFreeAddresses(2);
    const config = { version: 1, cluster: 'local', data: '../data/local', nodes: { n1 } };
    for (const directory of [home, join(root, 'tmp'), join(installed, 'configs')]) mkdirSync(directory);
    writeFileSync(join(installed, 'configs/local.yaml'), JSON.stringify(config));
    writeFileSync(join(root, 'concord'), `#!/bin/sh\nexec node '${installed}/dist/tui/main.js' "$@"`, { mode: 0o755 });
    writeFileSync(join(root, 'local.yaml'), 'version: 1\nsteps: [size]');
    writeFileSync(join(root, 'temp.yaml'), 'version: 1\ntemp: true\nsteps: [size]');
    cpSync(join(projectRoot(), 'test/released/dd4cb750.backup'), join(root, 'released.backup'));
    const PATH = `${root}:${dirname(process.execPath)}:/usr/bin:/bin`;
    env = { HOME: home, XDG_DATA_HOME: '', TMPDIR: join(root, 'tmp'), PATH, UNUSED_ADDRESS };
  });

  afterEach(async () => {
    await run('concord down');
    rmSync(join(home, '.local'), { recursive: true, force: true });
    rmSync(join(home, 'Library'), { recursive: true, force: true });
  });

  after(() => rmSync(root, { recursive: true }));

  async function run(line: string) {
    const child = spawn('sh', ['-c', `exec 2>&1; ${line}`], { cwd: root, env, stdio: ['ignore', 'pipe', 'ignore'] });
    const [output, [code]] = await Promise.all([text(child.stdout), once(child, 'close')]);
    return { code, output };
  }

  it('fails in every command that needs a cluster, and leaves no data directory', async () => {
    const wrong: string[] = [];
    for (const [line, expected] of Object.entries(listOutcomes())) {
      const { code, output } = await run(line);
      const outcome = code === 3 && REMEDIES.test(output) ? NO_CLUSTER : code;
      if (outcome !== expected) wrong.push(`${line}: exit code ${code}, ${output}`);
      const left = [...readdirSync(home), ...readdirSync(join(root, 'tmp'))];
      expect(
        left.filter((name) => name !== 'node-compile-cache'),
        line,
      ).to.deep.equal([]);
    }
    expect(wrong).to.deep.equal([]);
    expect(existsSync(join(installed, 'data'))).to.equal(false);
  });

  it('uses the local cluster between `up` and `down`, also in a command under with-lock', async () => {
    const nested = 'concord with-lock k -- concord enqueue 5';
    expect(await run(`concord up >/dev/null && ${nested} >/dev/null && echo size | concord`)).to.deep.equal({
      code: 0,
      output: '1\n',
    });
    const { code, output } = await run('concord down; concord size');
    expect([code, REMEDIES.test(output)], output).to.deep.equal([3, true]);
  });

  it('uses the secret file of a named cluster in a batch', async () => {
    mkdirSync(join(root, 'config/concord'), { recursive: true });
    const clusters = `prod: { nodes: "${env['UNUSED_ADDRESS']}", secret_file: missing.secret }`;
    writeFileSync(join(root, 'config/concord/clusters.yaml'), clusters);
    for (const command of ['CONCORD_CONNECT=prod concord', 'concord --connect prod'])
      expect((await run(`XDG_CONFIG_HOME="$PWD/config" ${command} run local.yaml`)).output).to.include(
        'missing.secret',
      );
  });

  it('starts the local cluster for `npm start` with piped input, options or a command', async () => {
    const { start } = JSON.parse(readFileSync(join(installed, 'package.json'), 'utf8')).scripts;
    for (const line of [`echo 'enqueue 5' | ${start}`, `echo 'enqueue 6' | ${start} --json`, `${start} enqueue 7`])
      expect(await run(`cd '${installed}'; ${line}`), line).to.include({ code: 0 });
    const { code, output } = await run(`cd '${installed}'; ${start} size`);
    // A start that takes more than 0.5 s reports its progress.
    expect([code, output.replaceAll(/^replaying the log .*\n/gm, '')]).to.deep.equal([0, '3\n']);
  });

  for (const [args, expected] of [
    [[], 'LEADER'],
    [['--plain'], 'concord>'],
  ] as const)
    it(`starts the local cluster for \`${['concord', ...args].join(' ')}\` on a terminal`, async () => {
      const terminal = new PseudoTerminal(join(installed, 'dist/tui/main.js'), args, { env });
      try {
        await terminal.waitForText(expected);
        terminal.sendKeys('increment visits 4711\r');
        await terminal.until('a response', () => terminal.text().split('4711').length > 2);
        expect(await run('concord read visits --raw')).to.deep.equal({ code: 0, output: '4711\n' });
      } finally {
        await terminal.close();
      }
    });

  itIf({ 'redis-server': hasRedis() }, 'does not start the local cluster for an import or export', async () => {
    await using server = await startRedis();
    const redis = server.backendFor(bullmq).connection as Redis;
    const { host, port } = redis.options;
    await redis.hset('bull:mail:meta', 'version', 'bullmq:6.0.0');
    for (const verb of ['import', 'export']) {
      const { code, output } = await run(`concord ${verb} bullmq redis://${host}:${port}`);
      expect([code, REMEDIES.test(output)], output).to.deep.equal([3, true]);
    }
    expect(readdirSync(home)).to.deep.equal([]);
  });

  it('does not start the local cluster for the dashboard on a terminal', async () => {
    const terminal = new PseudoTerminal(join(installed, 'dist/tui/main.js'), ['dashboard'], { env, columns: 300 });
    await terminal.waitForText('run `concord up`').finally(() => terminal.close());
    expect(readdirSync(home)).to.deep.equal([]);
  });
});
