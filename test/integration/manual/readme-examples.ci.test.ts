/** Runs the README's files and shell commands as printed. test/terminal/readme.test.ts types its TUI commands. */
import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { createExampleProject, withAddresses } from '../../support/docs/example-project.js';
import { ChildProgram } from '../../support/processes/program.js';

const README = readFileSync(join(projectRoot(), 'README.md'), 'utf8');
/** The `app.js` that the README assumes: a BullMQ application that knows nothing of Concord. */
const BULLMQ_APPLICATION = `const { Queue } = require('bullmq');
const queue = new Queue('mail', { connection: {} });
queue.add('greet', {}).then(() => console.log(queue.getBackend().concordQueue)).finally(() => queue.close());`;
/** A part of each shell command, and a text that the command must print. */
const EXPECTED_OUTPUT = {
  'concord run': '3 steps passed',
  'concord drill': 'leader-killed: passed',
  'concord with-lock': 'deploying',
  'bullmq/register': '{bull}mail',
  'npx mocha': '1 passing',
};

/** Returns the lines of the shell blocks, except those that CI itself runs, and the mocha command in the text. */
function readShellCommands(): string[] {
  const lines = [...README.matchAll(/^```sh\n(.*?)\n```/gms)].flatMap(([, block = '']) => block.split('\n'));
  return [...lines.filter((line) => !line.startsWith('npm ci')), ...(README.match(/npx mocha [^`]+/g) ?? [])];
}

describe("the README's examples", function () {
  this.timeout(180_000);
  let project = '';
  let cluster: TestCluster;

  before(async () => {
    project = createExampleProject(['bullmq', 'chai']);
    cluster = await startTestCluster({ nodes: 1 });
    const bin = join(project, 'node_modules/.bin');
    mkdirSync(bin);
    symlinkSync(join(projectRoot(), 'dist/tui/main.js'), join(bin, 'concord'));
    symlinkSync(join(projectRoot(), 'node_modules/.bin/mocha'), join(bin, 'mocha'));
    symlinkSync(join(projectRoot(), 'configs'), join(project, 'configs'));
    writeFileSync(join(project, 'app.js'), BULLMQ_APPLICATION);
    // The first line of a file's block is a comment with the file's name.
    for (const [, text = '', name = ''] of README.matchAll(/^```(?:js|yaml)\n((?:\/\/|#) (\S+)\n.*?)^```/gms))
      writeFileSync(join(project, name), withAddresses(text, cluster.addresses));
  });

  after(async () => {
    await cluster?.close();
    rmSync(project, { recursive: true, force: true });
  });

  for (const command of readShellCommands())
    it(`runs \`${command}\``, async () => {
      const [, expected] =
        Object.entries(EXPECTED_OUTPUT).find(([part]) => command.includes(part)) ??
        expect.fail('add the command to EXPECTED_OUTPUT');
      // PATH replaces npx, which would download a package if a program were missing.
      const PATH = [join(project, 'node_modules/.bin'), dirname(process.execPath), process.env['PATH']].join(delimiter);
      const env = { ...process.env, PATH };
      const script = withAddresses(command.replace(/^npx /, ''), cluster.addresses);
      const { stdout } = await promisify(execFile)('sh', ['-c', script], { cwd: project, env });
      expect(stdout).to.include(expected);
    });

  it('runs the worker, which prints the stated line and exits on Ctrl-C', async () => {
    const worker = new ChildProgram(join(project, 'worker.mjs'));
    await worker.waitForOutput(/\/\/ Prints: (.*)/.exec(README)?.[1] ?? expect.fail('no stated output'));
    worker.process.kill('SIGINT');
    expect([await worker.ended, worker.stderr]).to.deep.equal([0, '']);
  });
});
