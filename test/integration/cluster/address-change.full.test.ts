/** Tests real nodes that restart at new addresses, and real nodes that cannot reach a member. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { connect } from '../../../protocol/client/index.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { RealNode } from '../../support/processes/real-node.js';
import { writeCertificateFlags } from '../../support/processes/test-certificate.js';
import { until } from '../../support/until.js';

describe('node addresses', () => {
  let directory = '';
  let nodes: RealNode[] = [];

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-addresses-'));
  });

  afterEach(async () => {
    await Promise.all(nodes.map((node) => node.kill()));
    nodes = [];
    rmSync(directory, { recursive: true });
  });

  async function startNode(id: string, listen: string, peers: string, flags: string[] = [], cluster = 'test') {
    const data = join(directory, `${cluster}-${id}`);
    const node = new RealNode({ id, listen, data, cluster, peers, flags: ['--shards', '1', ...flags], runtime: [] });
    nodes.push(node);
    await node.start();
    return node;
  }

  it('reconnects the nodes of a cluster that grew by joining after all their addresses change, and updates the cluster map', async () => {
    const addresses = await findFreeAddresses(6);
    const startAll = async ([first = '', second = '', third = '']: string[]) => {
      await startNode('n1', first, `n1=${first}`);
      await Promise.all([startNode('n2', second, first), startNode('n3', third, first)]);
    };
    await startAll(addresses.slice(0, 3));
    await Promise.all(nodes.map((node) => node.stop()));
    const moved = addresses.slice(3);
    await startAll(moved);
    await using client = await connect({ nodes: moved, timeout_ms: 30_000 });
    await until('the cluster map has the new addresses', async () => {
      const members = (await client.read('member.list', [])).value;
      return members.map(([, address]) => address).join() === moved.join();
    });
  });

  it('logs why a bootstrapping node cannot reach each member', async () => {
    const [ownAddress = '', refusing, secured = '', foreign = '', misnamed = ''] = await findFreeAddresses(5);
    await startNode('n3', secured, `n3=${secured}`, writeCertificateFlags(directory));
    await startNode('n4', foreign, `n1=${refusing},n4=${foreign}`, [], 'other');
    await startNode('n9', misnamed, `n9=${misnamed}`);
    const node = await startNode(
      'n1',
      ownAddress,
      `n1=${ownAddress},n2=${refusing},n3=${secured},n4=${foreign},n5=${misnamed}`,
    );
    const causes = () =>
      node
        .log()
        .filter(({ msg }) => msg === 'peer unreachable')
        .map(({ peer, cause }) => `${peer} ${cause}`);
    await until('four causes are logged', () => causes().length >= 4);
    expect(causes()).to.have.members(['n2 refused', 'n3 certificate', 'n4 wrong_cluster', 'n5 wrong_node']);
  });
});
