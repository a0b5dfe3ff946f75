/** Tests that `health`, `status` and the TUI do not count a node with a stalled or full disk toward a quorum. */
import { expect } from 'chai';
import { computeTolerance } from '../../../../protocol/schema/failure-tolerance.js';
import type { NodeState } from '../../../../protocol/schema/node-state.js';
import type { ClusterStatus } from '../../../../tui/health/cluster-status.js';
import { describeProblems } from '../../../../tui/health/problems.js';
import { groupState, nodeState } from '../../../support/tui/command-fakes.js';
import { healthyEvents } from '../../../support/tui/fake-cluster.js';
import { RenderedScreen } from '../../../support/tui/rendered-screen.js';

const STALLED = { stall: { file: 'disk-probe', since_ms: 9000 } };

function statusWith(changes: Record<string, Partial<NodeState>>): ClusterStatus {
  const members = ['n1', 'n2', 'n3'].map((id) => {
    return { id, address: '', condition: 'up', reason: '', state: nodeState(id, changes[id]) };
  });
  return { cluster: 'local', groups: ['c', 's0'], members };
}

describe('cluster status with a disk that completes no writes', () => {
  it('reports a stalled disk, and that no failure is to spare', () => {
    const status = statusWith({ n3: STALLED });
    expect(describeProblems(status)).to.deep.equal([
      'the disk of n3 is stalled: a write to disk-probe has not finished for 9s',
      'one more failure stops locks (c), queues (s0)',
    ]);
    expect(computeTolerance(status)).to.include({ node_failures: 1, node_failures_left: 0 });
  });

  it('reports a lost quorum if one disk is stalled and another is full', () => {
    const status = statusWith({ n2: { space: 'full' }, n3: STALLED });
    expect(describeProblems(status)).to.include(
      'c s0: no majority: 1 of 3 voters are reachable and can write, a quorum needs 2',
    );
    expect(computeTolerance(status).node_failures_left).to.equal(null);
  });

  it('counts a node whose disk is only nearly full', () => {
    expect(computeTolerance(statusWith({ n3: { space: 'low' } })).node_failures_left).to.equal(1);
  });

  it('reports that queues keep working if a node refuses only keys and files', () => {
    expect(describeProblems(statusWith({ n3: { space: 'low', refused: ['keys', 'files'] } }))).to.deep.equal([
      'the disk of n3 is nearly full, so the node refuses new keys and files; queues and locks keep working',
    ]);
  });

  it('names the largest queues and the shares of keys and files on a disk that lacks space', () => {
    const largest_queues = [
      { name: 'mail', bytes: 6e6 },
      { name: '`health`', bytes: 2000 },
    ];
    const stored = { queue_bytes: 7e6, key_bytes: 2e6, file_bytes: 1e6, largest_queues };
    const cause = '; n3 stores 10.0 MB: queues 70% (largest: mail 6.0 MB, `health` 2.0 kB), keys 20%, files 10%';
    for (const state of [{ space: 'full' }, { space: 'low' }, { space: 'low', refused: ['keys'] }] as const)
      expect(describeProblems(statusWith({ n3: { ...state, stored } }))[0]).to.include(cause);
  });

  it('names no shares if a node on a full disk stores nothing', () => {
    const stored = { queue_bytes: 0, key_bytes: 0, file_bytes: 0, largest_queues: [] };
    expect(describeProblems(statusWith({ n3: { space: 'full', stored } }))[0]).to.equal('the disk of n3 is full');
  });

  it('reports dropped history and stopped deliveries', () => {
    expect(describeProblems(statusWith({ n1: { pressure: { stopped: ['s0'], dropped: 7 } } }))).to.deep.equal([
      'n1 has dropped job history so that jobs can finish (completed jobs, events and logs: 7)',
      's0: deliveries have stopped, because the disks have no space for more jobs to finish',
    ]);
  });

  it('has no failure to spare while a voter is receiving a snapshot', () => {
    const groups = { c: groupState(), s0: groupState({ installing: true }) };
    expect(computeTolerance(statusWith({ n3: { groups } })).node_failures_left).to.equal(0);
  });
});

describe('the TUI with a stalled disk', () => {
  for (const [columns, rows] of [
    [120, 40],
    [80, 24],
  ] as const)
    it(`shows the node, the risk and the advice until the stall ends, at ${columns}x${rows}`, async () => {
      const screen = new RenderedScreen({ columns, rows });
      const report = (node: string, state: Partial<NodeState>) =>
        screen.observe({ kind: 'status', node, whole: false, state }).advance(500).text();
      try {
        screen.observe(...healthyEvents(1000));
        const stalled = await report('n3', STALLED);
        expect(stalled).to.match(/AVAILABLE, (but one more failure stops it|at risk): the disk of n3 is stalled/);
        expect(stalled).to.contain('disk stalled').and.contain('stop no other node');
        expect(await report('n2', STALLED)).to.contain('UNAVAILABLE');
        await report('n2', { stall: null });
        expect(await report('n3', { stall: null })).to.contain('any one node can fail');
      } finally {
        screen.close();
      }
    });
});
