/** Tests the warning of `concord-node reset` about files that would lose their last copy. */
import { expect } from 'chai';
import { describeLastCopies } from '../../../../../node/process/setup/last-copies.js';

/** The keys of `filesByHolders` are space-separated node IDs. The node to reset is n1. */
function describeReset(filesByHolders: Record<string, number>, up: string[], down: string[] = []): string {
  const groups = Object.entries(filesByHolders).map(([on, files]) => ({
    on: on.split(' ').filter((id) => id !== ''),
    files,
    versions: files + 1,
    bytes: 1000,
  }));
  const members = [...up, ...down].map((id) => ({ id, connected: up.includes(id) }));
  return describeLastCopies({ id: 'n1', data: '/data' }, { census: { groups, unlisted: null }, members });
}

describe('the warning of concord-node reset', () => {
  it('counts the files that only the node has, and not their earlier versions', () => {
    expect(describeReset({ n1: 1, 'n1 n2': 5 }, ['n1', 'n2'])).to.equal('1 file would lose its last copy');
  });

  it('is empty if a running member has each file of the node, even if other files are lost or unreachable', () => {
    expect(describeReset({ '': 2, n3: 3, 'n1 n2 n3': 5 }, ['n1', 'n2'], ['n3'])).to.equal('');
  });

  it('gives an upper bound if the other copies are on members that are down', () => {
    expect(describeReset({ 'n1 n2 n3': 5 }, [], ['n1', 'n2', 'n3'])).to.equal(
      'up to 5 files would lose their last copy: the only other copies are on nodes that do not respond (n2, n3)',
    );
  });

  it('gives both bounds if some files are only on the node, and others also on a member that is down', () => {
    expect(describeReset({ n1: 2, 'n1 n3': 5, 'n1 n2': 9 }, ['n1', 'n2'], ['n3'])).to.match(
      /^at least 2 and up to 7 files would lose their last copy: .* \(n3\)$/,
    );
  });

  it('counts the lost and unreachable files of the cluster for a removed node', () => {
    expect(describeReset({ '': 2, n3: 3, 'n2 n3': 5 }, ['n2'], ['n3'])).to.equal(
      'up to 5 files would lose their last copy: no running member has a copy, but /data may have one',
    );
  });

  it('is empty for a removed node if running members have all files', () => {
    expect(describeReset({ 'n2 n3': 5 }, ['n2', 'n3'])).to.equal('');
  });
});
