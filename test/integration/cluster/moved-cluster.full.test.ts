/** Tests the documented procedure for moving a local cluster's data directories to other machines. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { useClusters } from '../../support/processes/cluster.js';
import { createNodeCertificateEnv, writeCertificateFlags } from '../../support/processes/test-certificate.js';

describe('a local cluster that moves to other machines', () => {
  const createCluster = useClusters();

  it('keeps all its data at the new addresses, with TLS enabled', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'concord-moved-'));
    const cluster = await createCluster({ election_ms: null });
    await cluster.start();
    const clientBeforeMove = await cluster.client();
    await clientBeforeMove.queue('jobs').produce('from home');
    await clientBeforeMove.files.put('notes.txt', Buffer.from('text'));
    await clientBeforeMove.close();
    for (const id of cluster.nodes.keys()) await cluster.stop(id);

    const ids = [...cluster.nodes.keys()];
    const addresses = await findFreeAddresses(ids.length);
    const peers = ids.map((id, i) => `${id}=${addresses[i]}`).join(',');
    const starting = [...cluster.nodes.values()].map((node, i) =>
      node.start({
        listen: addresses[i] ?? '',
        peers,
        flags: [...node.plan.flags, ...writeCertificateFlags(directory)],
      }),
    );
    await Promise.all(starting);
    const movedClient = await cluster.client({ nodes: addresses, env: createNodeCertificateEnv() });
    expect((await movedClient.queue('jobs').dequeue())?.body).to.equal('from home');
    expect((await movedClient.files.stat('notes.txt'))?.size).to.equal(4);
    expect(movedClient.members.map(({ address }) => address).sort()).to.deep.equal([...addresses].sort());
    rmSync(directory, { recursive: true });
  });
});
