/** Tests the procedures of node/docs/repair.md, and the exit code of a `concord restore` that cannot bring all back. */

import { once } from 'node:events';
import { createReadStream, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import * as bullmq from 'bullmq';
import { expect } from 'chai';
import {
  BackupWriter,
  decodeClusterRecord,
  RECORD_KIND,
  readBackupRecords,
} from '../../../protocol/backup/backup-format.js';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import { decode } from '../../../protocol/encoding/codec.js';
import { readCodeBlocks } from '../../machines/runbooks/code-blocks.js';
import { ScenarioApp } from '../../support/client/bullmq/scenario.js';
import { useSharedCluster } from '../../support/processes/cluster.js';
import { runBash } from '../../support/processes/shell.js';

const HOUR_MS = 3_600_000;

/** Rewrites a backup as if `shard` and the contents of all files had been unavailable. */
async function makeIncomplete(path: string, shard: string): Promise<void> {
  const writer = new BackupWriter();
  const pieces: Buffer[] = [];
  let group = '';
  for await (const { kind, body } of readBackupRecords(createReadStream(path))) {
    if (kind === RECORD_KIND.group) [group] = decode(body) as [string];
    if (kind === RECORD_KIND.cluster) {
      const { cluster, shards } = decodeClusterRecord({ kind, body });
      pieces.push(writer.begin(cluster, shards), writer.addMissingShard(shard));
    } else if (group !== shard && kind !== RECORD_KIND.chunk && kind !== RECORD_KIND.end)
      pieces.push(writer.add(kind, body));
  }
  writeFileSync(path, Buffer.concat([...pieces, writer.end()]));
}

describe('the repair of an accident', function () {
  this.timeout(180_000);
  const shared = useSharedCluster({ nodes: 1, shards: 2 });
  const run = (line: string) =>
    runBash(shared().cluster.directory, `set -e; ${line}`, { CONCORD_CONNECT: shared().cluster.addresses.join() });
  async function succeed(line: string): Promise<string> {
    const { code, out, err } = await run(line);
    expect(code, `${line}: ${out}${err}`).to.equal(0);
    return out + err;
  }
  async function errorOf(line: string, exitCode = 1) {
    const { code, out, err } = await run(`${line} --json`);
    expect(code, `${line}: ${out}${err}`).to.equal(exitCode);
    return JSON.parse(out).error;
  }
  const bodiesOf = async (queue: string) => (await shared().client.queue(queue).peek()).map(({ body }) => body);

  it("works with the manual's commands", async () => {
    const { client } = shared();
    const [mail, cache] = [client.queue('mail'), client.cache()];
    const [merge = '', pausedMerge = '', keys = '', whole = '', ...others] = readCodeBlocks('repair').map(
      (block) => block.text,
    );
    expect(others).to.deep.equal([]);
    await mail.produceMany(['old 1', 'old 2']);
    await client.queue('invoices').produce('invoice');
    for (const id of [1, 2, 3]) await cache.set(`user:${id}`, id);
    for (const name of ['ada', 'bob']) await client.files.put(`avatars/${name}`, Buffer.from(name));
    await succeed('concord backup monday.backup');

    await mail.purge();
    await mail.produce('new');
    const refusal = await errorOf('concord restore monday.backup --queue mail');
    expect(`${refusal.message} ${refusal.hint}`).to.contain('--merge').and.not.match(/delet/);
    const question = await errorOf('concord restore monday.backup --queue mail --merge', 2);
    expect(question.message).to.match(/adds 2 jobs.* completed since the backup run again/);
    expect(await succeed(merge)).to.match(/would restore 1 queue with 2 jobs.*\nrestored 1 queue with 2 jobs/s);
    expect(await bodiesOf('mail')).to.deep.equal(['old 1', 'old 2', 'new']);
    await mail.purge();
    await succeed(pausedMerge);
    expect(await bodiesOf('mail')).to.deep.equal(['old 2']);

    await Promise.all([cache.delete('user:1'), cache.set('user:2', 20), cache.expire('user:3', HOUR_MS)]);
    await client.files.remove('avatars/ada');
    await client.files.put('avatars/bob', Buffer.from('bob'), { expire_ms: HOUR_MS });
    const conflict = await errorOf('concord restore monday.backup --key user:3 --file avatars/bob');
    expect(conflict.message).to.contain('key user:3 has another expiry; file avatars/bob has another expiry');
    expect(await succeed(keys)).to.match(/1 key, 1 file.*key user:2\n.*key user:3\n.*file avatars\/bob/s);
    expect([
      await cache.get('user:1'),
      await cache.get('user:2'),
      await text(client.files.get('avatars/ada')),
    ]).to.deep.equal([1, 20, 'ada']);

    await succeed('concord queue invoices delete --yes; concord queue invoices pause');
    await succeed(whole);
    expect([await bodiesOf('invoices'), (await client.queue('invoices').settings()).paused]).to.deep.equal([
      ['invoice'],
      true,
    ]);
  });

  it('names a flow and a job whose key is taken, and fails after it has merged the rest', async () => {
    const { client } = shared();
    const queue = client.queue<string>('orders');
    await client.flow({ queue: 'orders', body: 'parent', children: [{ queue: 'orders', body: 'child' }] });
    await queue.produce('old', { jobKey: 'k' });
    const large = await queue.produce('x'.repeat(2_000_000));
    await succeed('concord backup orders.backup');
    await queue.purge();
    await queue.produce('new', { jobKey: 'k' });
    const { code, message, details } = await errorOf('concord restore orders.backup --queue orders --merge --yes');
    expect([code, details.jobs]).to.deep.equal(['NO_COPY', 1]);
    expect(message).to.match(
      /lacks 2 jobs \(\d+, \d+\), because a flow.* lacks 1 job \(\d+\), because another job has the key/,
    );
    expect(details.unmerged.map(({ reason }: { reason: string }) => reason)).to.deep.equal([
      'flow',
      'flow',
      'key_taken',
    ]);
    expect((await queue.get(large.id))?.body?.length).to.equal(2_000_000);
  });

  it('merges a BullMQ queue with its scheduler while a worker waits', async () => {
    const app = new ScenarioApp({ library: bullmq, factory: createBullMQBackend(shared().client), connection: {} });
    try {
      const { queue } = app;
      const job = await queue.add('welcome', { to: 'ada' }, { priority: 7 });
      await queue.upsertJobScheduler('nightly', { every: HOUR_MS, startDate: Date.now() + HOUR_MS });
      await succeed('concord backup bull.backup');
      await queue.obliterate({ force: true });
      const completed = once(
        app.worker(async () => 'sent'),
        'completed',
      );
      await succeed(`concord restore bull.backup --queue "{bull}${app.name}" --merge --yes`);
      expect((await completed)[0]).to.deep.include({ id: job.id, data: { to: 'ada' }, attemptsStarted: 1 });
      expect([await queue.getJobSchedulersCount(), await queue.getDelayedCount(), app.errors]).to.deep.equal([
        1,
        1,
        [],
      ]);
    } finally {
      await app.close();
    }
  });

  it("asks before it restores another cluster's backup, skips that cluster's later IDs, and never merges its queue", async () => {
    await succeed('concord exec --temp "produce staged 1" "backup other.backup"');
    const restore = 'concord restore other.backup --queue staged';
    expect((await errorOf(restore, 2)).message).to.contain('a backup of another cluster');
    expect((await errorOf(`${restore} --merge --yes`)).message).to.contain('cannot merge queues');
    expect(await bodiesOf('staged')).to.deep.equal([]);
    expect(await succeed(`${restore} --yes`)).to.contain('other.backup is a backup of another cluster');
    expect((await shared().client.queue('staged').produce(2)).id).to.be.above(2 ** 40);
  });

  it('fails after the rest if the backup lacks a selected shard or file, and succeeds if it has all that is selected', async () => {
    const { client, cluster } = shared();
    const keys = Array.from({ length: 20 }, (_, i) => `part:${i}`);
    const shard = client.groupOf('part:0');
    const saved = keys.filter((key) => client.groupOf(key) !== shard);
    await Promise.all([...keys.map((key) => client.cache().set(key, 1)), client.files.put('photo', Buffer.of(1))]);
    await succeed('concord backup part.backup');
    await makeIncomplete(join(cluster.directory, 'part.backup'), shard);
    await Promise.all([...keys.map((key) => client.cache().delete(key)), client.files.remove('photo')]);
    await succeed(`concord restore part.backup --key ${saved[0]}`);
    const { code, err } = await run('concord restore part.backup --key "part:*" --key part:0 --file photo');
    expect(code).to.equal(1);
    expect(err).to.contain(`these shards: ${shard}; the backup lacks the contents of photo`);
    expect(err).to.contain(`restored ${saved.length - 1} keys`);
    expect(await client.cache().get(saved.at(-1) as string)).to.equal(1);
  });

  it('leaves out a queue that the backup has only in part, and fails after the rest', async () => {
    const { client } = shared();
    const target = { queue: 'half' };
    await client.command('queue.restore_begin', ['archive', [], 1], target);
    await client.command('queue.restore', ['archive', 0, [[1, ['job', [1, 'waiting', Buffer.of(1), []]]]]], target);
    await client.cache().set('rest', 1);
    await run('concord backup - > half.backup');
    await Promise.all([client.queue('half').delete(), client.cache().delete('rest')]);
    for (const flags of ['', '--merge --yes'])
      expect((await errorOf(`concord restore half.backup --queue half --key rest ${flags}`)).message).to.contain(
        'only a part of them: half',
      );
    expect([await client.cache().get('rest'), await bodiesOf('half')]).to.deep.equal([1, []]);
  });

  // This test is last, because it changes the IDs of the shared cluster.
  it("skips another cluster's IDs in the queues that were empty in its backup, if a wildcard selects them", async () => {
    const produce = async (queue: string) => (await shared().client.queue(queue).produce(1)).id;
    await succeed('concord exec --temp "produce moved 1" "backup moved.backup"');
    expect(await produce('idle-0')).to.be.below(2 ** 40);
    const restore = 'concord restore moved.backup --queue "*"';
    expect((await errorOf(restore, 2)).message).to.contain('the new jobs of all queues');
    await succeed(`${restore} --yes`);
    for (let i = 0; i < 8; i++) expect(await produce(`idle-${i}`)).to.be.above(2 ** 40);
  });
});
