/** Tests that a full restore continues above the numbers of every earlier restore. */
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/index.js';
import { useSharedCluster } from '../../support/processes/cluster.js';
import { withRestoredNode } from '../../support/processes/restored-node.js';
import { runBash } from '../../support/processes/shell.js';

/** Returns a new number of each kind, for names that a backup has and for names that it lacks. */
async function issueNumbers(client: Cluster, newName: string): Promise<Record<string, number>> {
  const numbers: Record<string, number> = {
    token: await client.withLock('billing', (lock) => lock.token),
    session: client.session.id,
  };
  for (const [kind, name] of Object.entries({ known: 'known', new: newName })) {
    numbers[`${kind} queue`] = await client.queue(name).enqueue('job');
    await client.cache().set(name, 'value');
    numbers[`${kind} key`] = (await client.cache().entry(name))?.version ?? 0;
    await client.files.put(name, Buffer.from('contents'));
    numbers[`${kind} file`] = (await client.files.stat(name))?.version ?? 0;
  }
  return numbers;
}

describe('a second full restore', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ nodes: 1 });

  it('issues higher numbers than the first, with the same, an older or a newer backup', async () => {
    const { cluster, client } = shared();
    const { directory } = cluster;
    const backUp = (name: string) => runBash(directory, `concord --connect ${cluster.addresses.join()} backup ${name}`);
    await issueNumbers(client, 'first');
    await backUp('monday');
    let previous = await issueNumbers(client, 'second');
    await backUp('tuesday');
    for (const [i, backup] of ['tuesday', 'tuesday', 'monday', 'tuesday'].entries()) {
      copyFileSync(join(directory, backup), join(directory, `copy${i}`));
      await withRestoredNode(directory, `copy${i}`, async (restored) => {
        const numbers = await issueNumbers(restored, 'third');
        for (const [kind, number] of Object.entries(numbers))
          expect(number, `${kind} after restore ${i}`).to.be.above(previous[kind] as number);
        previous = numbers;
      });
    }
  });
});
