/** Tests that a node that was not checked, or whose certificate has expired, counts as failed. */
import { expect } from 'chai';
import { computeTolerance } from '../../../../protocol/schema/failure-tolerance.js';
import type { NodeState } from '../../../../protocol/schema/node-state.js';
import { formatToleranceLines } from '../../../../tui/commands/definitions/cluster/tolerance-text.js';
import type { ClusterStatus } from '../../../../tui/health/cluster-status.js';
import { describeProblems } from '../../../../tui/health/problems.js';
import { diagnoseCluster } from '../../../../tui/tools/doctor/findings.js';
import { nodeState } from '../../../support/tui/command-fakes.js';

const UNCHECKED = { condition: 'unreachable', state: null, isUpViaPeers: true } as const;
const EXPIRED = { certificate_ends: Date.UTC(2027, 0, 2), certificate_expired: true };

/** A member whose entry is null responds only to its peers. */
function statusWith(changes: Record<string, Partial<NodeState> | null>): ClusterStatus {
  const members = ['n1', 'n2', 'n3'].map((id) => {
    const member = { id, address: `${id}:7101`, condition: 'up', reason: '' };
    return changes[id] === null ? { ...member, ...UNCHECKED } : { ...member, state: nodeState(id, changes[id]) };
  });
  return { cluster: 'local', groups: ['c', 's0'], members };
}

for (const [title, change, problem, severity] of [
  [
    'that only its peers reach',
    null,
    'n3 is up, but this client cannot reach it at n3:7101: its state was not checked',
    'warning',
  ],
  [
    'whose certificate has expired',
    EXPIRED,
    'the certificate of n3 expired on 2027-01-02, so new connections fail: renew it',
    'error',
  ],
] as const)
  describe(`a node ${title}`, () => {
    const status = statusWith({ n3: change });

    it('fails `health` and `doctor`', () => {
      expect(describeProblems(status)).to.deep.equal([problem]);
      expect(diagnoseCluster(status, new Map()).map((finding) => finding.severity)).to.deep.equal([severity]);
    });

    it('counts as failed for the tolerance', () => {
      expect(computeTolerance(status)).to.include({ node_failures: 1, node_failures_left: 0 });
    });

    it('counts as failed in each line of `status`', () => {
      const nodes = status.members.map(({ id }) => ({ id, zone: id }));
      const tolerance = { ...computeTolerance(status), zone_failures: 1, zone_failures_left: 0 };
      expect(formatToleranceLines(tolerance, nodes)).to.deep.equal([
        'survives no node failure now, and 1 once all nodes are healthy (3 nodes)',
        'survives no zone failure now, and 1 once all nodes are healthy (zones n1, n2 and n3)',
        'cache writes with `memory` durability survive no node failure now, and 1 once all nodes are healthy',
      ]);
    });

    it('is not reported as a lost quorum, even together with another such node', () => {
      expect(computeTolerance(statusWith({ n2: change, n3: change })).node_failures_left).to.equal(0);
    });
  });
