/** Tests that `dequeue` and `consume --auto-ack` lose no message that they cannot write. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import type { Queue } from '../../../protocol/client/types.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { itIf } from '../../support/conditional-tests.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';

describe('removing messages with the CLI', () => {
  let cluster: TestCluster;
  let queue: Queue;
  before(async () => {
    cluster = await startTestCluster({ nodes: 1 });
    queue = (await cluster.connect()).queue();
  });
  beforeEach(() => queue.purge());
  after(() => cluster[Symbol.asyncDispose]());

  /** Starts a shell script, in which `concord` is connected to the cluster, once standard input has a line. */
  function startScript(script: string) {
    const prelude = 'n=$1 p=$2 a=$3; concord() { "$n" "$p" "$@" --connect "$a"; }; read go';
    const args = [process.execPath, CLI_PROGRAM, cluster.addresses.join()];
    const child = spawn('sh', ['-c', `${prelude}; ${script}`, 'sh', ...args]);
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
  ])
    it(`adds the messages to their queue again if no stream is open: ${script}`, async () => {
      await queue.produceMany(['first', 'second']);
      expect((await runWithClosedOutput(script)).code).to.equal(1);
      expect((await queue.peek()).map(({ body }) => body)).to.have.members(['first', 'second']);
    });

  it('exits without an error if the pipe is closed and the queue is empty', async () => {
    expect(await runWithClosedOutput('concord dequeue')).to.deep.equal({ stderr: '', code: 0 });
  });

  const needs = { '/dev/full': existsSync('/dev/full') };

  itIf(needs, 'prints one copy on standard error if the disk is full', async () => {
    await queue.produce('only copy');
    const { stderr, code } = await runWithClosedOutput('concord dequeue >/dev/full');
    expect(stderr).to.contain('ENOSPC');
    expect([code, stderr.match(/only copy/g)?.length, await queue.size()]).to.deep.equal([1, 1, 0]);
  });

  itIf(needs, 'adds the message to its queue again if both streams go to a full disk', async () => {
    await queue.produce('only copy');
    const { code } = await runWithClosedOutput('concord dequeue >/dev/full 2>&1');
    expect([code, (await queue.dequeue())?.body]).to.deep.equal([1, 'only copy']);
  });
});
