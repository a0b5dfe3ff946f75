/**
 * Tests that the `remove` command fails with the reason if it cannot finish, and keeps waiting while it makes progress.
 */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import type { GroupState, NodeState } from '../../../../../protocol/schema/node-state.js';
import { awaitRemoval } from '../../../../../tui/commands/definitions/cluster/removal.js';
import { CommandCall } from '../../../../../tui/connection/command-call.js';
import { patch, stub } from '../../../../support/stub.js';
import {
  createCommandContext,
  FakeCluster,
  FakeSupervisor,
  groupState,
  nodeState,
  type RecordedRequest,
  runLine,
} from '../../../../support/tui/command-fakes.js';

interface RemovalScenario {
  readonly nodeCount?: number;
  readonly downNodes?: readonly string[];
  readonly fullDiskNode?: string;
  /** The zone of each node, in order. */
  readonly zones?: readonly string[];
  readonly stalledNodes?: readonly string[];
  /** Returns the state of shard s0 on its leader, n1. */
  readonly shardState?: () => Partial<GroupState>;
  readonly isRemoved?: () => boolean;
  /** If true, n3 has the only replica of shard s0. */
  readonly isSoleReplica?: boolean;
}

function createCluster({
  nodeCount = 3,
  downNodes = [],
  fullDiskNode,
  zones = [],
  stalledNodes = [],
  shardState,
  isRemoved,
  isSoleReplica,
}: RemovalScenario): FakeCluster {
  const ids = Array.from({ length: nodeCount }, (_, i) => `n${i + 1}`);
  const members = ids.map((id, i) => ({
    id,
    address: '',
    connected: !downNodes.includes(id),
    leaving: false,
    zone: zones[i] ?? '',
  }));
  const stateOf = (id: string): NodeState => {
    const role = id === 'n1' ? 'leader' : 'follower';
    const groups = {
      c: groupState({ role, voters: ids }),
      s0: groupState({ role, ...(id === 'n1' && shardState?.()) }),
    };
    return nodeState(id, {
      members,
      replicas: 3,
      groups: isSoleReplica && id !== 'n3' ? { c: groups.c } : groups,
      responsive: ids.filter((member) => !downNodes.includes(member)),
      space: id === fullDiskNode ? 'full' : 'ok',
      stall: stalledNodes.includes(id) ? { file: 'disk-probe', since_ms: 9000 } : null,
    });
  };
  const cluster = new FakeCluster({
    status: ({ options: { node = '' } = {} }: RecordedRequest) =>
      downNodes.includes(node) ? new ConcordError('UNREACHABLE') : stateOf(node),
    'member.list': () => ids.map((id) => [id, '', '', isRemoved?.() ? 'removed' : 'member', 1]),
    'member.leave': new ConcordError('TIMEOUT'),
    'shard.map': [['s0', ['n1', 'n2', 'n3'], 'n1', 2, true]],
  });
  cluster.members = members;
  return cluster;
}

describe('remove command: checks before any change', () => {
  async function expectRejection(
    cluster: FakeCluster,
    line: string,
    supervisor: FakeSupervisor | null = null,
  ): Promise<string> {
    const { error } = await runLine(createCommandContext(cluster, supervisor), `${line} --yes`);
    expect(error).to.include({ code: 'REMOVAL_BLOCKED', definite: true });
    expect(error?.message).to.contain('is not marked as leaving');
    expect(cluster.requests.map(({ name }) => name)).not.to.include('member.leave');
    return error?.message ?? '';
  }

  it('fails if a shard has no quorum', async () => {
    const message = await expectRejection(
      createCluster({ nodeCount: 5, downNodes: ['n2', 'n3'] }),
      'remove n3 --force',
    );
    expect(message).to.contain('no quorum in s0 because n2 and n3 are unavailable').and.contain('concord-node recover');
  });

  it('fails if the node is down and has the only replica of a shard', async () => {
    const cluster = createCluster({ downNodes: ['n3'], isSoleReplica: true });
    expect(await expectRejection(cluster, 'remove n3 --force')).to.contain('no quorum in s0 because n3 is unavailable');
  });

  it('does not kill a local node that has the only replica of a shard', async () => {
    const cluster = createCluster({ isSoleReplica: true });
    expect(await expectRejection(cluster, 'remove n3 --force', new FakeSupervisor())).to.contain('--force kills n3');
  });

  it('suggests adding a node, exactly once, if the last member is to be removed', async () => {
    const { error } = await runLine(createCommandContext(createCluster({ nodeCount: 1 })), 'remove n1 --yes');
    expect(`${error?.message} ${error?.hint}`.match(/\bAdd\b/g)).to.have.length(1);
  });

  it('fails if the coordination group has no quorum', async () => {
    expect(await expectRejection(createCluster({ downNodes: ['n2', 'n3'] }), 'remove n3 --force')).to.contain(
      'no quorum in c s0',
    );
  });

  it('fails if the remaining members would have no quorum', async () => {
    expect(await expectRejection(createCluster({ downNodes: ['n2'] }), 'remove n3')).to.contain('n2 is down');
  });

  it('fails if the only node that could take a replica is down or has a full disk', async () => {
    expect(await expectRejection(createCluster({ nodeCount: 4, downNodes: ['n4'] }), 'remove n3')).to.contain(
      's0: n4 is down',
    );
    expect(await expectRejection(createCluster({ nodeCount: 4, fullDiskNode: 'n4' }), 'remove n3')).to.contain(
      'the disk of n4 is full',
    );
  });

  it('does not count a node whose disk is stalled toward any quorum', async () => {
    const rejection = (stalledNodes: string[], line: string) =>
      expectRejection(createCluster({ stalledNodes }), line, new FakeSupervisor());
    expect(await rejection(['n2'], 'remove n3')).to.contain('the disk of n2 is stalled');
    expect(await rejection(['n2'], 'remove n3 --force')).to.contain('--force kills n3');
    expect(await rejection(['n2', 'n3'], 'remove n3')).to.contain('because n2 and n3 cannot write to disk');
  });

  it('fails if a file cannot get enough replicas on other nodes', async () => {
    const cluster = createCluster({
      nodeCount: 6,
      fullDiskNode: 'n2',
      stalledNodes: ['n4'],
      zones: ['a', 'b', 'b', 'c', 'a', 'a'],
    });
    patch(cluster.files, {
      async *list() {
        yield stub({ path: 'a.txt', on: ['n1', 'n3'] });
      },
    });
    expect(await expectRejection(cluster, 'remove n3')).to.contain('last copies of the file a.txt');
  });

  it('allows removing a down node even if another down node is also a voter of its shard', async () => {
    const cluster = createCluster({
      nodeCount: 6,
      downNodes: ['n5', 'n6'],
      shardState: () => ({ voters: ['n1', 'n2', 'n3', 'n4', 'n6'] }),
    });
    await runLine(createCommandContext(cluster), 'remove n6 --force --yes');
    expect(cluster.requests.map(({ name }) => name)).to.include('member.leave');
  });

  it('does not kill a local node that a quorum depends on', async () => {
    const supervisor = new FakeSupervisor();
    expect(await expectRejection(createCluster({ downNodes: ['n2'] }), 'remove n3 --force', supervisor)).to.contain(
      '--force kills n3',
    );
    expect(supervisor.requests).to.deep.equal([]);
  });
});

describe('remove command: after the request is sent', () => {
  /** The clock advances by 1 ms with each poll. */
  let now = 0;
  const timing = { now: () => now, mapPoll_ms: 0, statusPoll_ms: 0, blocked_ms: 0, stalled_ms: 5 };
  function waitForRemoval(
    scenario: RemovalScenario,
    signal = new AbortController().signal,
  ): Promise<number | ConcordError> {
    const command = { node: null, line: 'remove', flags: {} };
    const isRemoved = () => {
      now++;
      return scenario.isRemoved?.() ?? false;
    };
    const context = createCommandContext(createCluster({ ...scenario, isRemoved }));
    const call = new CommandCall(command, context, signal, () => ({}));
    return awaitRemoval({ node: 'n3', keepsFiles: true }, 1, call, timing).catch((error: ConcordError) => error);
  }

  it('reports that the member may be marked as leaving if the reply is lost', async () => {
    const { error } = await runLine(createCommandContext(createCluster({})), 'remove n3 --yes');
    expect(error?.message).to.contain('may or may not be marked as leaving');
  });

  it('fails with the reason if a quorum is lost', async () => {
    const error = await waitForRemoval({ nodeCount: 5, downNodes: ['n2', 'n3'] });
    expect(String(error)).to.contain('no quorum in s0').and.contain('stays marked as leaving');
  });

  it('reports that the member stays marked as leaving if the wait is interrupted', async () => {
    expect(String(await waitForRemoval({ nodeCount: 4 }, AbortSignal.abort()))).to.contain('stays marked as leaving');
  });

  it('fails if the replica moves make no progress', async () => {
    expect(String(await waitForRemoval({ nodeCount: 4 }))).to.contain('no progress');
  });

  it('keeps waiting while a new replica catches up', async () => {
    const end = now + 3 * timing.stalled_ms;
    let n4 = 0;
    const shardState = () => ({ aim: ['n1', 'n2', 'n4'], match: { n4: n4++ } });
    const slowScenario = { nodeCount: 4, shardState, isRemoved: () => n4 > 0 && now > end };
    expect(await waitForRemoval(slowScenario)).to.equal(1);
  });
});
