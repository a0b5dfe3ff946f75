/** Tests that commands lose no data if a pipe is closed or empty. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import type { Queue } from '../../../protocol/client/types.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { itIf } from '../../support/conditional-tests.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';

describe('the CLI in a pipeline', () => {
  let cluster: TestCluster;
  let queue: Queue;
  let directory: ReturnType<typeof mkdtempDisposableSync>;
  before(async () => {
    directory = mkdtempDisposableSync(join(tmpdir(), 'pipes-'));
    writeFileSync(join(directory.path, 'two.yaml'), 'version: 1\nsteps: [dequeue, consume default --auto-ack]\n');
    writeFileSync(join(directory.path, 'repeat.yaml'), 'version: 1\nsteps: [{run: dequeue, repeat: 2}]\n');
    cluster = await startTestCluster({ nodes: 1 });
    queue = (await cluster.connect()).queue();
  });
  beforeEach(() => queue.purge());
  after(async () => {
    directory.remove();
    await cluster[Symbol.asyncDispose]();
  });

  /** Starts a shell script, in which `concord` is connected to the cluster, once standard input has a line. */
  function startScript(script: string) {
    const prelude = 'n=$1 p=$2 a=$3; concord() { "$n" "$p" "$@" --connect "$a"; }; read go';
    const args = [process.execPath, CLI_PROGRAM, cluster.addresses.join()];
    const child = spawn('bash', ['-c', `${prelude}; ${script}`, 'sh', ...args], { cwd: directory.path });
    return { child, exitCode: once(child, 'exit').then(([code]) => code as number) };
  }

  async function runWithClosedOutput(script: string) {
    const { child, exitCode } = startScript(script);
    await once(child.stdout.destroy(), 'close');
    child.stdin.end('\n');
    return { stderr: await text(child.stderr), code: await exitCode };
  }

  for (const script of [
    'concord dequeue 2>&1',
    'concord consume default --auto-ack --raw 2>&1',
    'concord consume default --auto-ack --n 2 --json 2>&1',
    "printf 'dequeue\\ndequeue\\n' | concord 2>&1",
    'concord run two.yaml',
    'concord run two.yaml --json 2>&1',
    'concord run repeat.yaml --json 2>&1',
  ])
    it(`leaves the jobs as they were if the output is closed: ${script}`, async () => {
      await queue.produceMany(['first', 'second'], { priority: 9, jobName: 'reset' });
      const list = async () => (await queue.peek()).map(({ deliveries: _, ...job }) => job);
      const before = await list();
      expect((await runWithClosedOutput(script)).code).to.equal(1);
      expect(await list()).to.deep.equal(before);
    });

  it('exits without an error if the pipe is closed and the queue is empty', async () => {
    expect(await runWithClosedOutput('concord dequeue')).to.deep.equal({ stderr: '', code: 0 });
  });

  it('prints every message that a repeated step of a batch removes with --json', async () => {
    await queue.produceMany(['first', 'second']);
    const { stderr, code } = await runWithClosedOutput('concord run repeat.yaml --json >&2');
    expect([code, stderr.match(/first|second/g), await queue.peek()]).to.deep.equal([0, ['first', 'second'], []]);
  });

  it('extends the delivery while a slow reader blocks the output', async () => {
    const slow = (await cluster.connect()).queue('slow');
    await slow.settings({ visibility_ms: 1000, max_deliver: 1 });
    await slow.produce('x'.repeat(200_000));
    const script =
      'concord consume slow --auto-ack --raw | (head -c 1; sleep 2; concord dead slow --raw >&2; cat) >/dev/null';
    expect([(await runWithClosedOutput(script)).stderr, await slow.peek()]).to.deep.equal(['', []]);
  });

  for (const put of ['$ | concord put - dump', 'concord put <($) dump'])
    it(`replaces a file only with a pipe that has contents: ${put}`, async () => {
      const { files } = await cluster.connect();
      const run = async (writer: string) => (await runWithClosedOutput(put.replace('$', writer))).code;
      const codes = [await run('false'), await run('false'), await run('printf rows'), await run('false')];
      expect([codes, await text(files.get('dump'))]).to.deep.equal([[0, 0, 0, 1], 'rows']);
      await files.remove('dump');
    });

  it('adds no job for an empty pipe', async () => {
    const { code } = await runWithClosedOutput('false | concord enqueue --file /dev/stdin');
    expect([code, await queue.size()]).to.deep.equal([1, 0]);
  });

  const needs = { '/dev/full': existsSync('/dev/full') };

  itIf(needs, 'keeps the message in its queue if the disk is full', async () => {
    await queue.produce('only copy');
    const { stderr, code } = await runWithClosedOutput('concord dequeue >/dev/full');
    expect(stderr).to.contain('ENOSPC');
    expect([code, stderr.includes('only copy'), await queue.size()]).to.deep.equal([1, false, 1]);
  });

  itIf(needs, 'keeps the message in its queue if both streams go to a full disk', async () => {
    await queue.produce('only copy');
    const { code } = await runWithClosedOutput('concord dequeue >/dev/full 2>&1');
    expect([code, (await queue.dequeue())?.body]).to.deep.equal([1, 'only copy']);
  });
});
