/** Tests `concord restore` against a running cluster. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import * as bullmq from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import { errorOf, ScenarioApp } from '../../support/client/bullmq/scenario.js';
import { useSharedCluster } from '../../support/processes/cluster.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { runBash } from '../../support/processes/shell.js';
import { fixturePath } from '../../support/released/clusters.js';
import { until } from '../../support/until.js';

const HOUR_MS = 3_600_000;

function useRestores() {
  const shared = useSharedCluster({ nodes: 1 });
  const run = (line: string) =>
    runBash(shared().cluster.directory, `set -e; ${line}`, { CONCORD_CONNECT: shared().cluster.addresses.join() });
  async function resultOf(line: string) {
    const { code, out, err } = await run(`${line} --json`);
    expect(code, `${line}: ${out}${err}`).to.equal(0);
    return JSON.parse(out).result;
  }
  return { shared, run, resultOf };
}

describe('concord restore', function () {
  this.timeout(180_000);
  const { shared, run, resultOf } = useRestores();

  it('brings back keys and current files with their metadata and expiry, and reports what it leaves out', async () => {
    const { client } = shared();
    const [cache, { files }, video] = [client.cache(), client, randomBytes(1_300_000)];
    await cache.set('user:1', { name: 'Ada', photo: Buffer.from([1, 2]) }, { expire_ms: HOUR_MS });
    await cache.set('user:2', 2);
    await cache.set('other', 3);
    await client.command('line.bind', [Buffer.from([1]), 0, null], { key: 'user:online' });
    await files.put('users/video', Buffer.from('draft'));
    await files.put('users/video', video, { contentType: 'video/mp4', metadata: { owner: 'ada' }, expire_ms: HOUR_MS });
    await files.put('users/empty', Buffer.alloc(0));
    const before = await files.stat('users/video');
    await resultOf('concord backup data.backup');
    await Promise.all([cache.delete('user:1'), cache.delete('other'), resultOf('concord rm users --recursive --yes')]);
    const restore = 'concord restore data.backup --key "user:*" --file "users/*"';
    const { plan } = await resultOf(`${restore} --dry-run`);
    expect(plan.map(({ name, action }: Record<string, string>) => `${action} ${name}`)).to.deep.equal([
      ...['restore users/empty', 'restore users/video', 'restore user:1', 'present user:2'],
    ]);
    expect(await cache.get('user:1')).to.equal(undefined);
    const result = await resultOf(`cat data.backup | ${restore.replace('data.backup', '-')}`);
    expect(result).to.include({ keys: 1, files: 2, present: 1 });
    expect(result.left_out).to.include({ ephemeral_keys: 1, earlier_versions: 1 });
    expect([await cache.get('user:1'), await cache.get('other')]).to.deep.equal([
      { name: 'Ada', photo: Buffer.from([1, 2]) },
      undefined,
    ]);
    expect(await cache.ttl('user:1')).to.be.within(HOUR_MS / 2, HOUR_MS);
    expect((await buffer(files.get('users/video'))).equals(video)).to.equal(true);
    const after = await files.stat('users/video');
    expect(after).to.deep.include({ contentType: 'video/mp4', metadata: { owner: 'ada' } });
    expect(after?.expires_at).to.be.closeTo(Number(before?.expires_at), HOUR_MS / 60);
    const countWrites = async () =>
      (await run('concord metrics concord_commands_total')).out
        .split('\n')
        .filter((line) => line.includes('line.write'));
    const writes = await countWrites();
    expect(await resultOf(restore)).to.include({ keys: 0, files: 0, present: 4 });
    expect(await countWrites(), 'a present key is not written').to.deep.equal(writes).and.not.be.empty;
  });

  it('refuses names with other data, partial flows and patterns without a match, before it writes anything', async () => {
    const { client } = shared();
    await client.flow({ queue: 'total{r}', body: 1, children: [{ queue: 'pages{r}', body: 2 }] });
    await client.queue('busy').produce(1);
    await Promise.all([client.cache().set('changed', 1), client.cache().set('deleted', 1)]);
    await client.files.put('changed', Buffer.from('1'));
    await resultOf('concord backup refused.backup');
    await Promise.all([client.cache().delete('deleted'), client.cache().set('changed', 2)]);
    await client.files.put('changed', Buffer.from('2'));
    await resultOf('concord queue "pages{r}" delete --yes');
    const refusals = {
      '--queue busy': /queue busy has jobs.* repeat the command with --merge/,
      '--queue "pages{r}"':
        /queue pages\{r\} shares a flow with queue total\{r\}, which is not selected. Nothing was restored. Select all queues[^`]*$/,
      '--key changed --file changed':
        /key changed has another value; file changed has other contents.* restored. To add only what is missing/,
      '--queue typo': /no name that matches --queue typo.* Quote a pattern/,
    };
    for (const [flags, message] of Object.entries(refusals)) {
      const { code, err } = await run(`concord restore refused.backup --key deleted ${flags}`);
      expect([code, message.test(err)], err).to.deep.equal([1, true]);
    }
    expect(await client.cache().get('deleted')).to.equal(undefined);
    expect(await run('concord restore refused.backup')).to.include({ code: 2 });
    expect((await run('concord restore refused.backup --queue *')).err).to.contain('Quote a pattern');
    expect((await run('concord restore . --key deleted')).err).to.contain('is a directory: name a backup file');
    const truncated = await run('head -c 900 refused.backup > cut; concord restore cut --key deleted');
    expect(truncated.err).to.match(/cut does not restore: the backup is truncated/);
  });

  it('continues after it was killed, and leaves no temporary copy', async () => {
    const { client, cluster } = shared();
    const [queue, large] = [client.queue<unknown>('many'), 'x'.repeat(2_000_000)];
    for (let first = 0; first < 30_000; first += 1000)
      await queue.produceMany(Array.from({ length: 1000 }, (_, i) => first + i));
    const { id } = await queue.produce(large);
    await resultOf('concord backup many.backup');
    await resultOf('concord queue many delete --yes');
    const TMPDIR = join(cluster.directory, 'scratch');
    mkdirSync(TMPDIR);
    const args = [CLI_PROGRAM, 'restore', 'many.backup', '--queue', 'many', '--connect', cluster.addresses.join()];
    const killed = spawn(process.execPath, args, { cwd: cluster.directory, env: { ...process.env, TMPDIR } });
    while ((await queue.size()) === 0 && killed.exitCode === null);
    killed.kill('SIGKILL');
    await once(killed, 'exit');
    expect([(await queue.why()).cause, await queue.dequeue()]).to.deep.equal(['restoring', undefined]);
    expect((await run('concord queues')).out).to.match(/ restoring +bytes\n(.*\n)*many .* (true|yes) .*\n/);
    expect((await run('concord produce many 1')).err).to.match(/WRONG_STATE.* delete the queue\.\n$/);
    await until('the child has deleted its copy', () => readdirSync(TMPDIR, { recursive: true }).length === 1);
    expect(await resultOf('concord restore many.backup --queue many')).to.include({ queues: 1, jobs: 30_001 });
    expect([await queue.size(), (await queue.dequeue())?.body]).to.deep.equal([30_001, 0]);
    expect(await resultOf('concord queues many')).to.have.nested.property('[0].pausedFor', null);
    expect((await run('concord queues')).out).not.to.contain('restoring');
    expect((await queue.get(id))?.body === large).to.equal(true);
  });

  it('brings back a BullMQ queue with its scheduler, deduplication ids and metadata', async () => {
    const { client } = shared();
    const app = new ScenarioApp({ library: bullmq, factory: createBullMQBackend(client), connection: {} });
    try {
      const { queue } = app;
      const deduplication = { id: 'once', ttl: HOUR_MS };
      const job = await queue.add('welcome', { to: 'ada' }, { deduplication, priority: 7 });
      await queue.upsertJobScheduler('nightly', { pattern: '0 3 * * *' });
      await queue.setGlobalRateLimit(5, 1000);
      const describe = async () => [
        await queue.getJobSchedulers(),
        await queue.getJobCounts(),
        await queue.getGlobalRateLimit(),
      ];
      const before = await describe();
      await resultOf('concord backup bull.backup');
      await queue.obliterate({ force: true });
      await resultOf(`concord restore bull.backup --queue "{bull}*"`);
      expect(await describe()).to.deep.equal(before);
      expect((await queue.add('welcome', {}, { deduplication })).id).to.equal(job.id);
      expect((await queue.getJob(job.id as string))?.toJSON()).to.deep.include({ data: { to: 'ada' }, priority: 7 });
    } finally {
      await app.close();
    }
  });

  it("continues after it was killed, and keeps the changes of a complete BullMQ queue's keys", async () => {
    const { client, cluster } = shared();
    const app = new ScenarioApp({ library: bullmq, factory: createBullMQBackend(client), connection: {} });
    try {
      const { queue } = app;
      await queue.add('welcome', {}, { deduplication: { id: 'once', ttl: HOUR_MS } });
      await queue.upsertJobScheduler('nightly', { pattern: '0 3 * * *' });
      // These keys follow the queue, and keep the restore running until it is killed.
      for (let first = 0; first < 10_000; first += 500)
        await Promise.all(Array.from({ length: 500 }, (_, i) => client.cache().set(`slow:${first + i}`, i)));
      await resultOf('concord backup running.backup');
      await queue.obliterate({ force: true });
      const args = ['restore', 'running.backup', '--queue', `{bull}${app.name}`, '--key', 'slow:*'];
      const killed = spawn(process.execPath, [CLI_PROGRAM, ...args, '--connect', cluster.addresses.join()], {
        cwd: cluster.directory,
      });
      const native = client.queue(`{bull}${app.name}`);
      while (((await native.size()) === 0 || (await native.why()).cause === 'restoring') && killed.exitCode === null);
      killed.kill('SIGKILL');
      await once(killed, 'exit');
      expect(await queue.removeDeduplicationKey('once')).to.equal(1);
      await queue.upsertJobScheduler('nightly', { pattern: '0 4 * * *' });
      expect(await resultOf(`concord "${args.join('" "')}"`)).to.include({ queues: 0, keys: 0 });
      expect(await queue.getDeduplicationJobId('once')).to.equal(null);
      expect(await queue.getJobScheduler('nightly')).to.include({ pattern: '0 4 * * *' });
    } finally {
      await app.close();
    }
  });

  it('lets a BullMQ worker that starts during it wait without errors', async () => {
    const { client } = shared();
    const app = new ScenarioApp({ library: bullmq, factory: createBullMQBackend(client), connection: {} });
    try {
      const options = { queue: `{bull}${app.name}` };
      await client.command('queue.restore_begin', ['archive', [], 0], options);
      const worker = app.worker(async () => {}, { stalledInterval: 50 });
      const completed = once(worker, 'completed');
      expect(await worker.getBackend().moveStalledJobsToWait()).to.deep.equal([]);
      expect(await errorOf(app.queue.drain())).to.contain('is being restored');
      await client.command('queue.restore_end', ['archive', 0, true], options);
      await app.add('first');
      await completed;
      expect(app.errors).to.deep.equal([]);
    } finally {
      await app.close();
    }
  });
});

for (const backup of readdirSync(fixturePath('')).filter((name) => name.endsWith('.backup')))
  describe(`concord restore of everything in ${backup}`, function () {
    this.timeout(120_000);
    const { resultOf } = useRestores();

    it('accounts for all its jobs, keys and files', async () => {
      const stored = await resultOf(`concord backup --verify ${fixturePath(backup)}`);
      const restored = await resultOf(`concord restore ${fixturePath(backup)} --queue "*" --key "*" --file "*" --yes`);
      const { expired_jobs, expired_keys, ephemeral_keys, expired_files } = restored.left_out;
      expect(restored.jobs + expired_jobs)
        .to.be.at.least(stored.messages)
        .and.above(0);
      expect(restored.keys + expired_keys + ephemeral_keys).to.be.within(1, stored.keys);
      expect(restored.files + expired_files).to.equal(stored.files);
      const queues: Record<string, number>[] = await resultOf('concord queues');
      expect(queues).to.have.length(restored.queues);
    });
  });
