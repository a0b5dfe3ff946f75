/** One test per service on a shared cluster of three real nodes, with the library and the CLI as a user runs them. */
import { randomBytes } from 'node:crypto';
import { tmpdir } from 'node:os';
import { buffer } from 'node:stream/consumers';
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/index.js';
import { startTestCluster, type TestCluster } from '../../tui/testing.js';
import { runBash } from '../support/processes/shell.js';
import { until } from '../support/until.js';

describe('a cluster of three real nodes', () => {
  let cluster: TestCluster;
  let ann: Cluster;
  let bob: Cluster;

  before(async () => {
    cluster = await startTestCluster();
    [ann, bob] = await Promise.all([cluster.connect({ timeout_ms: 30_000 }), cluster.connect({ timeout_ms: 30_000 })]);
  });

  after(() => cluster?.close());

  /** Runs a CLI command that must succeed, and returns its result. */
  async function runCli(command: string): Promise<unknown> {
    const { code, out, err } = await runBash(
      tmpdir(),
      `concord --connect ${cluster.addresses.join()} --timeout 30s --json ${command}`,
    );
    expect(code, `${out}${err}`).to.equal(0);
    return JSON.parse(out).result;
  }

  it('runs a job in the worker of another client, and retries it after a failure', async () => {
    const attempts: unknown[] = [];
    const worker = bob.queue('mail').work(
      (job) => {
        if (attempts.push(job) === 1) throw new Error('the mail server is down');
      },
      { signals: false, onFailure() {} },
    );
    await ann.queue('mail').produce('welcome', { backoff_ms: 10 });
    await until('the job is retried', () => attempts.length === 2);
    expect(await worker.close()).to.deep.equal({ running: 0, done: 1, failed: 1 });
    expect(attempts).to.deep.equal(['welcome', 'welcome']);
  });

  it('grants a lock to a waiting client after its release, with a higher fencing token', async () => {
    const first = await ann.lock('deploy').acquire();
    const waiting = bob.lock('deploy').acquire();
    const third = ann.lock('deploy').acquire({ wait_ms: 0 });
    expect(await third.catch(({ code }) => code)).to.equal('WOULD_BLOCK');
    await first.release();
    expect((await waiting).token).to.be.above(first.token);
  });

  it('invalidates the copy of a key on one node when another node writes the key', async () => {
    await runCli('write city Oslo @n1');
    expect(await runCli('read city @n2')).to.equal('Oslo');
    await runCli('write city Bergen @n1');
    expect(await runCli('read city @n2')).to.equal('Bergen');
  });

  it('returns the bytes of a file with several chunks to another client', async () => {
    const bytes = randomBytes(1_500_000);
    await ann.files.put('logo', bytes);
    expect(bytes.equals(await buffer(bob.files.get('logo')))).to.equal(true);
  });

  it("keeps a queue's messages in order after its leader is killed", async () => {
    const orders = ann.queue('orders');
    await orders.enqueue(1);
    await cluster.kill(await cluster.leaderOfQueue('orders'));
    await orders.enqueue(2);
    expect((await orders.peek({ n: 5 })).map(({ body }) => body)).to.deep.equal([1, 2]);
  });
});
