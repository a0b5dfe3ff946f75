/** Tests that all reports of the failure tolerance agree, also while a Raft group changes its voters. */
import { expect } from 'chai';
import { describeFaultTolerance } from '../../../../node/process/setup/setup.js';
import type { CallResponse, Cluster } from '../../../../protocol/client/types.js';
import { computeTolerance } from '../../../../protocol/schema/failure-tolerance.js';
import type { GroupState, NodeState } from '../../../../protocol/schema/node-state.js';
import { toQuorumReport } from '../../../../protocol/schema/quorum.js';
import { findGroupObstacle } from '../../../../tui/commands/definitions/cluster/removal-obstacles.js';
import type { ClusterStatus } from '../../../../tui/health/cluster-status.js';
import { describeProblems } from '../../../../tui/health/problems.js';
import { summarizeHealth } from '../../../../tui/screen/state/health-summary.js';
import { stub } from '../../../support/stub.js';
import { addressOf, groupState, leaderState, statusEvent, upEvent } from '../../../support/tui/fake-cluster.js';
import { HeadlessScreen } from '../../../support/tui/headless-screen.js';

const NODE_IDS = ['n1', 'n2', 'n3'];
const GROWING = { previous_voters: ['n1'] };

/** Returns the states of three nodes that n1 leads. `shard` overrides their replicas of s0. */
function createStates(shard: Partial<GroupState> = {}, overrides: Partial<NodeState> = {}): NodeState[] {
  return NODE_IDS.map((id) => {
    const replica = (state: Partial<GroupState>) => (id === 'n1' ? leaderState(id, state) : groupState(state));
    return (statusEvent(id, { c: replica({}), s0: replica(shard) }, overrides) as { state: NodeState }).state;
  });
}

/** The members without a state are down. */
function toStatus(states: readonly NodeState[]): ClusterStatus {
  const members = NODE_IDS.map((id) => {
    const state = states.find(({ node }) => node === id) ?? null;
    return { id, address: addressOf(id), condition: state === null ? 'down' : 'up', reason: '', state };
  });
  return { cluster: 'demo', groups: ['c', 's0'], members };
}

function readHeader(states: readonly NodeState[]): string {
  const events = states.map((state) => ({ kind: 'status', node: state.node, whole: true, state }) as const);
  return summarizeHealth(new HeadlessScreen().observe(...NODE_IDS.map(upEvent), ...events).state).texts[0];
}

describe('the failure tolerance in the header of the TUI', () => {
  const members = NODE_IDS.map((id) => ({ id, address: addressOf(id), connected: true, leaving: id === 'n3' }));
  for (const [condition, states, left, text] of [
    ['all voters are in sync', createStates(), 1, ', any one node can fail'],
    ['a group still needs its only previous voter', createStates(GROWING), 0, ', but losing n1 stops group s0'],
    [
      'a voter installs a snapshot',
      createStates().with(2, createStates({ installing: true })[2] as NodeState),
      0,
      ', but no node failure is tolerated',
    ],
    ['files need both staying members', createStates({}, { members }), 0, ', but no node failure is tolerated'],
  ] as const)
    it(`equals that of \`status\` if ${condition}`, () => {
      expect(computeTolerance(toStatus(states)).node_failures_left).to.equal(left);
      expect(readHeader(states)).to.equal(text);
    });
});

describe('a Raft group in a joint configuration', () => {
  it('has no quorum in `health` without a majority of its previous voters', () => {
    const problems = describeProblems(toStatus(createStates(GROWING).slice(1)));
    expect(problems).to.include('s0: no majority: 0 of 1 voters are reachable, a quorum needs 1');
  });

  it('keeps `remove --force` from killing a previous voter that it needs', () => {
    expect(findGroupObstacle(toStatus(createStates()), 'n1', true)).to.equal(null);
    expect(findGroupObstacle(toStatus(createStates(GROWING)), 'n1', true)?.groups).to.deep.equal(['s0']);
  });

  it('has its previous voters in the quorum report that a client derives from a status', () => {
    const views = createStates(GROWING).flatMap((state) => toQuorumReport(state).views);
    expect(views.find(({ group }) => group === 's0')?.outgoing).to.deep.equal(['n1']);
  });

  it('keeps `setup` waiting until the change of voters is committed', async () => {
    let pollCount = 0;
    const cluster = stub<Cluster>({
      groups: ['c', 's0'],
      members: NODE_IDS.map((id) => stub<Cluster['members'][number]>({ id })),
      read: async <R>() => {
        pollCount++;
        return stub<CallResponse<R>>({ value: [['s0', NODE_IDS, 'n1', 0, true]] as R });
      },
      admin: async (_, __, { node = 'n3' } = {}) =>
        stub<CallResponse>({ value: createStates(pollCount < 2 ? GROWING : {})[NODE_IDS.indexOf(node)] }),
    });
    expect(await describeFaultTolerance(cluster)).to.equal('The cluster tolerates the failure of any one node');
    expect(pollCount).to.equal(2);
  });
});
