/** Tests what `health` reports about replicas that need a snapshot. */
import { expect } from 'chai';
import type { GroupState, IncomingSnapshotState } from '../../../../protocol/schema/node-state.js';
import { findProblems } from '../../../../tui/health/problems.js';
import { snapshotProblems } from '../../../../tui/health/snapshot-problems.js';
import { nodeState } from '../../../support/tui/command-fakes.js';
import { groupState, leaderState } from '../../../support/tui/fake-cluster.js';

function describeReplica(follower: Partial<GroupState>, leader: Partial<GroupState> = {}): string[] {
  const replicas = [
    { id: 'n1', state: leaderState('n1', { first: 900, ...leader }) },
    { id: 'n3', state: groupState(follower) },
  ];
  return snapshotProblems('s0', replicas).map(({ description }) => String(description));
}

function afterFailures(failures: number, problem: IncomingSnapshotState['problem']): Partial<GroupState> {
  return { last: 10, installing: true, incoming: { from: 'n1', bytes: 0, failures, problem } };
}

describe('health of a replica that needs a snapshot', () => {
  it('reports nothing for a replica that can catch up from the log', () => {
    expect(describeReplica({ last: 899 })).to.deep.equal([]);
  });

  it('reports a replica whose snapshot has not been offered yet', () => {
    expect(describeReplica({ last: 898 })).to.deep.equal(['n3 is far behind and waits for a snapshot of s0']);
  });

  it('shows the size and the rate of the transfer, also after a leader change has interrupted one', () => {
    const outgoing = [{ to: 'n3', bytes: 12e6, store_bytes: 46e6, since_ms: 6000 }];
    const [description] = describeReplica(afterFailures(1, 'interrupted'), { outgoing });
    expect(description).to.match(
      /receiving a snapshot of s0 \(12(\.0)? MB of at most 46(\.0)? MB sent, 2(\.0)? MB\/s\)/,
    );
  });

  it('names the cause if the transfers fail', () => {
    expect(
      [afterFailures(1, 'space'), afterFailures(3, 'interrupted')].flatMap((state) => describeReplica(state)),
    ).to.deep.equal([
      'n3 is not catching up in s0: its snapshot does not fit on the disk',
      'n3 is not catching up in s0: its snapshot transfers keep failing',
    ]);
  });

  it('promises no automatic recovery and names no failed node while a disk is full', () => {
    const groups = { n1: leaderState('n1'), n2: groupState(), n3: groupState(afterFailures(0, null)) };
    const members = Object.entries(groups).map(([id, s0]) => {
      const state = nodeState(id, { groups: { s0 }, space: id === 'n3' ? 'full' : 'ok' });
      return { id, address: '', condition: 'up', reason: '', state };
    });
    const problems = findProblems({ cluster: 'local', groups: ['s0'], members });
    expect(problems.slice(-2).map(({ remedy }) => remedy)).to.deep.equal([
      'add disk space on n3, or delete data from the cluster: n3 then retries automatically',
      'fix the other problems before you stop or restart any node',
    ]);
  });

  it('reports a new replica without a vote only if its transfers fail', () => {
    const leader = { voters: ['n1', 'n2'], learners: ['n3'] };
    expect(describeReplica(afterFailures(0, null), leader)).to.deep.equal([]);
    expect(describeReplica(afterFailures(1, 'space'), leader)).to.have.length(1);
  });
});
