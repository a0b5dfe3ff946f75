/** Tests a backup of a cluster under load, and a new cluster that is restored from it. */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { type Cluster, type ConcordError, connect } from '../../../protocol/client/index.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { useClusters } from '../../support/processes/cluster.js';
import { ChildProgram } from '../../support/processes/program.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { RealNode } from '../../support/processes/real-node.js';
import { until } from '../../support/until.js';

/** Asserts that a shard and the coordination group reject commands and reads that carry these fencing tokens. */
async function expectFenced(client: Cluster, ...fences: readonly string[]): Promise<void> {
  const calls = fences.flatMap((fence) => [
    client.queue('jobs').enqueue('stale', { fence }),
    client.queue('jobs').size({ fence }),
    client.cache().set('key', 'stale', { fence }),
    client.files.remove('docs/empty.txt', { fence }),
    client.files.stat('docs/empty.txt', { fence }),
  ]);
  const codes = await Promise.all(
    calls.map((call) => call.then(() => 'accepted').catch(({ code }: ConcordError) => code)),
  );
  expect(codes).to.deep.equal(calls.map(() => 'FENCED'));
}

describe('backup and restore', function () {
  this.timeout(120_000);

  const createCluster = useClusters();

  it('restores everything acknowledged before the backup into a new cluster that rejects old fencing tokens', async () => {
    const cluster = await createCluster({ shards: 2 });
    await cluster.start();
    const oldClient = await cluster.client();
    await oldClient.queue('jobs').produce('the first');
    const { version } = await oldClient.cache<string>().set('key', 'value', { durability: 'memory' });
    const large = Buffer.alloc(3_000_000, 'large');
    await oldClient.files.put('docs/large.bin', large);
    await oldClient.files.put('docs/empty.txt', Buffer.alloc(0));
    const heldLock = await oldClient.lock('leader').acquire();

    let isDone = false;
    const written: number[] = [];
    const writing = (async () => {
      for (let i = 0; !isDone; i++) {
        await oldClient.queue('busy').produce(i);
        written.push(i);
      }
    })();
    await until('clients write', () => written.length > 20);
    const file = join(cluster.directory, 'all.backup');
    const acknowledged = written.length;
    const backup = new ChildProgram(CLI_PROGRAM, '--connect', cluster.addresses.join(), 'backup', file);
    const code = await backup.ended;
    isDone = true;
    await writing;
    expect(code, backup.stderr).to.equal(0);

    const laterLock = await oldClient.lock('later').acquire();

    const [listen = ''] = await findFreeAddresses(1);
    const { plan } = cluster.node('n1');
    const identityOf = (id: string) =>
      JSON.parse(readFileSync(join(cluster.directory, id, 'identity.json'), 'utf8')) as { readonly cluster: string };
    const restored = new RealNode({
      ...plan,
      id: 'm1',
      listen,
      data: join(cluster.directory, 'm1'),
      peers: `m1=${listen}`,
    });
    await restored.start({ flags: [...plan.flags, '--from', file] });
    try {
      // The restored cluster has the same name but a different digest suffix, so it rejects nodes of the old cluster.
      expect(identityOf('m1').cluster)
        .to.match(/^test#/)
        .and.not.equal(identityOf('n1').cluster);
      await using restoredClient = await connect({ nodes: [listen], timeout_ms: 30_000 });
      await expectFenced(restoredClient, heldLock.fence, laterLock.fence);
      expect((await restoredClient.queue('jobs').dequeue())?.body).to.equal('the first');
      const entry = await restoredClient.cache<string>().entry('key');
      expect(entry?.value).to.equal('value');
      expect(entry?.version).to.be.at.least(2 ** 40 + version);
      const chunks: Buffer[] = [];
      for await (const chunk of restoredClient.files.get('docs/large.bin')) chunks.push(chunk);
      expect(Buffer.concat(chunks).equals(large)).to.equal(true);
      expect((await restoredClient.files.stat('docs/empty.txt'))?.size).to.equal(0);
      // The old holder's session has ended, and its token is lower than any new token.
      const lock = await restoredClient.lock('leader').acquire();
      expect(lock.token).to.be.greaterThan(heldLock.token + 2 ** 39);
      await restoredClient.queue('jobs').enqueue('fenced', { fence: lock.fence });
      const restoredBodies: number[] = [];
      for (let next = await restoredClient.queue<number>('busy').dequeue(); next !== undefined;) {
        restoredBodies.push(next.body);
        next = await restoredClient.queue<number>('busy').dequeue({ wait_ms: 0 });
      }
      expect(restoredBodies.length).to.be.at.least(acknowledged);
      expect(restoredBodies).to.deep.equal(restoredBodies.map((_, i) => i));

      // A restart with the same `--from` flag keeps the current data instead of restoring again.
      await restored.stop();
      await restored.start({ flags: [...plan.flags, '--from', file] });
      expect(await restoredClient.cache<string>().get('key')).to.equal('value');

      // The restored cluster's tokens have already jumped once, and a second restore must jump above them.
      const secondBackup = join(cluster.directory, 'second.backup');
      expect(await new ChildProgram(CLI_PROGRAM, '--connect', listen, 'backup', secondBackup).ended).to.equal(0);
      await restoredClient.close();
      await restored.stop();
      const refusal = await restored.startExpectingExit({ flags: [...plan.flags, '--from', secondBackup] });
      expect(refusal.code).to.equal(2);
      expect(refusal.stderr).to.include('second.backup was not restored');
      rmSync(join(cluster.directory, 'm1'), { recursive: true });
      await restored.start({ flags: [...plan.flags, '--from', secondBackup] });
      await using twiceRestoredClient = await connect({ nodes: [listen], timeout_ms: 30_000 });
      await expectFenced(twiceRestoredClient, heldLock.fence, lock.fence);
    } finally {
      await restored.kill();
    }
  });
});
