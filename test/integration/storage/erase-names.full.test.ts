/** Tests on real nodes that `compact --purge` erases the names of deleted data while the application keeps running. */
import { execFile } from 'node:child_process';
import { basename } from 'node:path';
import { expect } from 'chai';
import { TestCluster } from '../../support/processes/cluster.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { findInData } from '../../support/processes/search-data.js';

const NAMES = ['queue', 'watched', 'near', 'lock', 'exempt', 'response'].map((kind) => `erased-${kind}`);

describe('an erasure beside a running application', function () {
  this.timeout(300_000);
  let cluster: TestCluster;

  function run(...args: string[]): Promise<string> {
    const command = [CLI_PROGRAM, '--connect', cluster.addresses.join(), '--timeout', '30s', ...args];
    return new Promise((resolve, reject) =>
      execFile(process.execPath, command, (error, stdout) => (error ? reject(error) : resolve(stdout))),
    );
  }
  // The audit log records the deletion of a queue.
  const isStored = (name: string) =>
    findInData(cluster, Buffer.from(name)).some((path) => basename(path) !== 'node.log');

  before(async () => {
    cluster = await TestCluster.make({ election_ms: null });
    await cluster.start();
  });
  after(() => cluster[Symbol.asyncDispose]());

  it('leaves no name on a disk or in `slowest`, and keeps watches and lock holders working', async () => {
    const [app, idle] = [await cluster.client(), await cluster.client()];
    const cache = app.cache();
    const writeWith = (fence: string) => cache.set('total', 1, { fence });
    const held = await app.lock('held').acquire();
    const exempt = await app.lock('erased-exempt').acquire();
    await writeWith(exempt.fence);
    await run('compact', '--purge', '--yes');
    await writeWith(exempt.fence);
    await exempt.release();
    const released = await app.withLock('erased-lock', async ({ fence }) => writeWith(fence).then(() => fence));

    const watch = cache.watchPrefix('user:');
    await watch.ready;
    await cache.set('user:erased-watched', 1);
    await watch.next();
    await cache.delete('user:erased-watched');
    await cache.set('erased-near', 1);
    await cache.delete('erased-near');
    app.nearCache().onInvalidate(() => {});
    await app.nearCache().get('erased-near');
    await cache.set('profile', 'erased-response', { durability: 'quorum' });
    const conflict = idle.cache().set('profile', 'new', { ifVersion: 0, durability: 'quorum' });
    expect(await conflict.catch(({ code }) => code)).to.equal('CONFLICT');
    await cache.delete('profile');

    const queue = app.queue('erased-queue');
    await queue.settings({ keep_ms: 3_600_000, keep_completed: 10, rate: 100 });
    await queue.produce(1, { dedup: 'a', group: 'g' });
    await queue.produce(2, { partition: 'p', unique: 'u' });
    await queue.schedule('daily', 3, { every_ms: 86_400_000 });
    for (const job of await queue.consume({ n: 2 })) await job.ack({ result: 1 });
    await queue.pause({ group: 'g', for_ms: 3_600_000 });
    await queue.delete();
    expect(NAMES.filter(isStored)).to.deep.equal(NAMES);

    await run('compact', '--purge', '--yes');
    expect(NAMES.filter(isStored)).to.deep.equal([]);
    expect(await run('slowest', '--json')).not.to.include('erased-');
    await writeWith(held.fence);
    expect(await writeWith(released).catch(({ code }) => code)).to.equal('FENCED');
    await cache.set('user:next', 1);
    expect((await watch.next()).value).to.include({ kind: 'deleted', key: 'user:erased-watched' });
    expect((await watch.next()).value).to.include({ kind: 'set', key: 'user:next' });
  });
});
