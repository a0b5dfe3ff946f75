/** Tests that `dequeue` and `consume --auto-ack` remove a message only if they could write it. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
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
    'concord consume default --auto-ack --n 2 --json 2>&-',
    "printf 'dequeue\\ndequeue\\n' | concord 2>&1",
  ])
    it(`keeps the messages in order, without a failure, if no stream is open: ${script}`, async () => {
      await queue.produceMany(['first', 'second'], { max_deliver: 1 });
      const before = (await queue.peek()).map(({ id, body }) => [id, body, 'ready', 0]);
      expect((await runWithClosedOutput(script)).code).to.equal(1);
      const after = (await queue.peek()).map(({ id, body, state, failures }) => [id, body, state, failures]);
      expect(after).to.have.length(2).and.to.deep.equal(before);
    });

  it('exits without an error if the pipe is closed and the queue is empty', async () => {
    expect(await runWithClosedOutput('concord dequeue')).to.deep.equal({ stderr: '', code: 0 });
  });

  it('keeps the expiry of a message that it could not print', async () => {
    await queue.produce('stale', { expire_ms: 3000 });
    await runWithClosedOutput('concord dequeue');
    while ((await queue.peek()).length > 0) await sleep(100);
  });

  itIf({ '/dev/full': existsSync('/dev/full') }, 'keeps the message, and prints no copy, on a full disk', async () => {
    await queue.produce('only copy');
    const { stderr, code } = await runWithClosedOutput('concord dequeue >/dev/full');
    expect(stderr).to.contain('stay in their queue').and.to.contain('ENOSPC').and.not.to.contain('only copy');
    expect([code, await queue.size()]).to.deep.equal([1, 1]);
  });

  it("removes a message once, even if its reader takes longer than the queue's visibility timeout", async () => {
    const body = 'x'.repeat(900_000);
    await queue.settings({ visibility_ms: 100 });
    await queue.produce(body);
    const { child, exitCode } = startScript('concord dequeue --raw');
    child.stdin.end('\n');
    await once(child.stdout, 'readable');
    await sleep(1000);
    expect((await queue.peek()).map(({ state }) => state)).to.deep.equal(['taken']);
    expect((await text(child.stdout)).trimEnd()).to.have.length(body.length);
    expect([await exitCode, await queue.peek()]).to.deep.equal([0, []]);
  });
});
