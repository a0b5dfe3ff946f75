/** Tests that a maintenance command which did only part of its work reports that, and fails. */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import type { GroupState } from '../../../../../protocol/schema/node-state.js';
import { summarizeReply } from '../../../../../tui/commands/runtime/reply-presentation.js';
import {
  createCommandContext,
  FakeCluster,
  FakeSupervisor,
  groupState,
  nodeState,
  type RecordedRequest,
  runLine,
  statusWithNodesDown,
} from '../../../../support/tui/command-fakes.js';

/** Returns a `status` handler with the given replicas of s0. */
function statusWithShard(replicaOf: (id: string) => Partial<GroupState>) {
  return ({ options }: RecordedRequest) => {
    const state = nodeState(options?.node ?? '');
    return { ...state, groups: { ...state.groups, s0: groupState(replicaOf(state.node)) } };
  };
}

describe('unfinished maintenance', () => {
  it('reports that `stop` had to kill the node', async () => {
    const supervisor = new FakeSupervisor();
    supervisor.updateNode('n1', { state: 'killed', pid: null, reason: 'did not stop within 200 ms and was killed' });
    const reply = await runLine(createCommandContext(new FakeCluster(), supervisor), 'stop n1');
    expect(reply.unwell).to.equal(true);
    expect(summarizeReply(reply)).to.match(/^n1 did not stop within 200 ms and was killed/);
  });

  it('names the Raft groups that `transfer --all` passed over for lack of a leader', async () => {
    const cluster = new FakeCluster({ transfer: {}, status: statusWithShard(() => ({ leader: '' })) });
    const reply = await runLine(createCommandContext(cluster), 'transfer n2 --all --timeout 50ms');
    expect(reply).to.deep.include({ unwell: true, unavailable: { groups: ['s0'], nodes: [] } });
  });

  it('names the Raft groups that `transfer --all` had transferred before it failed', async () => {
    let count = 0;
    const transfer = () => (count++ === 0 ? { group: 'c' } : new ConcordError('TRANSFER_FAILED', 'it took too long'));
    const cluster = new FakeCluster({ transfer, status: statusWithNodesDown() });
    const { error } = await runLine(createCommandContext(cluster), 'transfer n2 --all');
    expect(error).to.include({ code: 'TRANSFER_FAILED', message: 'it took too long (already transferred: c)' });
  });

  it('names the replicas that have not resumed when `skip` times out', async () => {
    const stopped = { cause: 'entry', index: 41, term: 3, operation: 'queue.produce', error: 'bug' } as const;
    const status = statusWithShard((id) => (id === 'n3' ? { stopped } : { applied: 41 }));
    const cluster = new FakeCluster({ skip: { group: 's0', index: 41 }, status });
    const reply = await runLine(createCommandContext(cluster), 'skip s0 41 --yes --timeout 50ms');
    expect(reply.unwell).to.equal(true);
    expect(reply.notes?.join()).to.include('n3 did not resume in time');
  });
});
