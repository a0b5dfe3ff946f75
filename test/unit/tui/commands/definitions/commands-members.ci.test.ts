/** Tests the membership and placement commands of the CLI, including that each error suggests a next step. */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import { executeLine } from '../../../../../tui/commands/runtime/execute.js';
import type { CommandContext } from '../../../../../tui/connection/command-call.js';
import { describeActivity } from '../../../../../tui/health/status-rows.js';
import {
  createCommandContext,
  FakeCluster,
  FakeSupervisor,
  groupState,
  nodeState,
  type PresetResponses,
  type RecordedRequest,
  runForErrorCode,
  runForResult,
  runLine,
  statusWithNodesDown,
} from '../../../../support/tui/command-fakes.js';

type MemberRow = [id: string, address: string, incarnation: string, state: string, since: number];

/** A fake cluster with changing membership. Its two shards are placed on all members that are not removed. */
class FakeMembershipCluster extends FakeCluster {
  readonly stateByMember = new Map([
    ['n1', 'member'],
    ['n2', 'member'],
    ['n3', 'member'],
    ['n7', 'removed'],
  ]);
  /** The number of member list queries before a leaving node is removed. */
  pollsUntilRemoved = 2;

  constructor(responses: PresetResponses = {}) {
    super({
      'member.list': () => this.#pollMembers(),
      'shard.map': () => ['s0', 's1'].map((group) => [group, this.#activeMembers(), 'n1', 2, true]),
      'member.leave': ({ argument }: RecordedRequest) => this.#leave((argument as [string])[0]),
      status: statusWithNodesDown(),
      ...responses,
    });
  }

  #activeMembers(): string[] {
    return [...this.stateByMember].filter(([, state]) => state !== 'removed').map(([id]) => id);
  }

  #pollMembers(): MemberRow[] {
    for (const [id, state] of this.stateByMember)
      if (state === 'leaving' && --this.pollsUntilRemoved < 0) this.stateByMember.set(id, 'removed');
    return [...this.stateByMember].map(([id, state]) => [id, '', '', state, 1]);
  }

  #leave(id: string): unknown {
    if (!this.stateByMember.has(id))
      return new ConcordError('UNKNOWN_NODE', `node ${id} has never been a member of this cluster`);
    if (this.stateByMember.get(id) === 'member') this.stateByMember.set(id, 'leaving');
    return 'leaving';
  }
}

async function progressMessagesOf(context: CommandContext, line: string): Promise<string[]> {
  const messages: string[] = [];
  await executeLine(line, { ...context, onProgress: (text) => messages.push(text) }, new AbortController().signal);
  return messages;
}

describe('`add` command', () => {
  it('starts a local node under the next name that has never been used', async () => {
    const supervisor = new FakeSupervisor();
    const context = createCommandContext(new FakeMembershipCluster(), supervisor);
    expect(await runForResult(context, 'add')).to.deep.equal({ node: 'n8', state: 'member', moved: 0 });
    expect(supervisor.nodes.at(-1)).to.include({ id: 'n8', address: '127.0.0.1:7104' });
    expect(await runForResult(context, 'add')).to.deep.include({ node: 'n9' });
  });

  it('accepts a node name or an address', async () => {
    const supervisor = new FakeSupervisor();
    const context = createCommandContext(new FakeMembershipCluster(), supervisor);
    expect(await runForResult(context, 'add extra')).to.deep.include({ node: 'extra' });
    expect(await runForResult(context, 'add 127.0.0.1:7110')).to.deep.include({ node: 'n8' });
    expect(supervisor.nodes.at(-1)).to.include({ address: '127.0.0.1:7110' });
    expect(await runForErrorCode(context, 'add 5x')).to.equal('USAGE');
  });

  it('rejects the name of a current or removed member', async () => {
    const context = createCommandContext(new FakeMembershipCluster(), new FakeSupervisor());
    expect(await runForErrorCode(context, 'add n2')).to.equal('ALREADY');
    expect(await runForErrorCode(context, 'add n7')).to.equal('NAME_TAKEN');
  });

  it('prints the command to start the node manually if there is no supervisor', async () => {
    const { error } = await runLine(createCommandContext(new FakeMembershipCluster()), 'add 10.0.0.4:7101');
    expect(error).to.deep.include({ code: 'NO_KEEPER' });
    expect(error?.message).to.contain('concord-node --id n8 --listen 10.0.0.4:7101 --data n8 --join 127.0.0.1:7101');
  });
});

describe('`remove` command', () => {
  it('makes the node leave, waits for its removal, and stops its process permanently', async () => {
    const cluster = new FakeMembershipCluster();
    const supervisor = new FakeSupervisor();
    const context = createCommandContext(cluster, supervisor);
    context.view.select({ use: 'n3' });
    expect(await runForErrorCode(context, 'remove n3')).to.equal('CONFIRM');
    expect(await runForResult(context, 'remove n3 --yes')).to.deep.equal({
      node: 'n3',
      state: 'removed',
      moved: 2,
      lost_files: 0,
    });
    expect(cluster.stateByMember.get('n3')).to.equal('removed');
    expect(supervisor.nodes.map(({ id }) => id)).to.deep.equal(['n1', 'n2']);
    expect(context.view.use, 'commands no longer go to the removed node').to.equal('auto');
  });

  it('reports how many shards have moved', async () => {
    expect(
      await progressMessagesOf(createCommandContext(new FakeMembershipCluster()), 'remove n3 --yes'),
    ).to.deep.equal(['removing n3: 0 of 2 shards have moved']);
  });

  it('includes a shard in the progress total if it was assigned to the node just before the node began to leave', async () => {
    let polls = 0;
    const map = () => ['s0', 's1'].map((group, i) => [group, i === 0 || polls++ > 0 ? ['n3'] : ['n1'], 'n1', 2, true]);
    expect(
      await progressMessagesOf(
        createCommandContext(new FakeMembershipCluster({ 'shard.map': map })),
        'remove n3 --yes',
      ),
    ).to.deep.equal(['removing n3: 0 of 2 shards have moved']);
  });

  it('names other nodes that are down in the progress message, because they may have to take over shards', async () => {
    const cluster = new FakeMembershipCluster();
    cluster.members[0] = { id: 'n1', address: '127.0.0.1:7101', connected: false };
    expect(await progressMessagesOf(createCommandContext(cluster), 'remove n3 --yes')).to.deep.equal([
      'removing n3: 0 of 2 shards have moved, and n1 is down',
    ]);
  });

  it('can time out or be cancelled while the node keeps leaving, and waits again if repeated', async () => {
    const cluster = new FakeMembershipCluster();
    cluster.pollsUntilRemoved = 1000;
    const context = createCommandContext(cluster, new FakeSupervisor());
    const { error } = await runLine(context, 'remove n3 --yes --timeout 5ms');
    expect(error).to.deep.include({ code: 'TIMEOUT', definite: false });
    expect(error?.message).to.contain('n3 is still leaving');
    const timed = { ...context, options: { ...context.options, explicit_timeout_ms: 5 } };
    expect(await runForErrorCode(timed, 'remove n3 --yes'), 'with the global --timeout option').to.equal('TIMEOUT');
    const controller = new AbortController();
    const pending = executeLine('remove n3 --yes', context, controller.signal);
    setTimeout(() => controller.abort(), 5);
    expect((await pending).error).to.include({ code: 'CANCELLED', definite: false });
    cluster.pollsUntilRemoved = 0;
    expect(await runForResult(context, 'remove n3 --yes')).to.deep.include({ state: 'removed' });
  });

  it('requires --force for an unresponsive node, and then kills its process first', async () => {
    const cluster = new FakeMembershipCluster({ status: statusWithNodesDown('n3') });
    const supervisor = new FakeSupervisor();
    const context = createCommandContext(cluster, supervisor);
    const { error } = await runLine(context, 'remove n3 --yes');
    expect(error).to.deep.include({ code: 'NOT_RUNNING' });
    expect(error?.message).to.contain('--force');
    expect(cluster.stateByMember.get('n3')).to.equal('member');
    const requestCount = cluster.requests.length;
    expect(await runForResult(context, 'remove n3 --force --yes')).to.deep.include({ state: 'removed' });
    expect(supervisor.requests).to.deep.equal([['kill', 'n3']]);
    expect(cluster.requests.slice(requestCount).every(({ options }) => options?.node !== 'n3')).to.equal(true);
  });

  it("returns the cluster's error for the last member or an unknown node, but deletes a local node that never joined", async () => {
    const supervisor = new FakeSupervisor();
    const last = new FakeMembershipCluster({ 'member.leave': new ConcordError('LAST_MEMBER') });
    expect(await runForErrorCode(createCommandContext(last, supervisor), 'remove n1 --yes')).to.equal('LAST_MEMBER');
    expect(supervisor.nodes).to.have.length(3);
    const context = createCommandContext(new FakeMembershipCluster(), supervisor);
    expect(await runForErrorCode(context, 'remove n9 --yes')).to.equal('UNKNOWN_NODE');
    await supervisor.add('n9', '');
    expect(await runForResult(context, 'remove n9 --yes')).to.deep.include({ node: 'n9', moved: 0 });
    expect(supervisor.nodes).to.have.length(3);
  });
});

describe('`ring` command', () => {
  it("shows each node's share of the hash ring and the number of shards that it currently leads", async () => {
    const nodes = [{ id: 'n1', share: 0.5, replicas: 3 }];
    const cluster = new FakeCluster({ ring: { nodes } });
    cluster.groups = ['c', 's0', 's1', 's2'];
    expect(await runForResult(createCommandContext(cluster), 'ring')).to.deep.equal({
      nodes: [{ ...nodes[0], leads: 3 }],
    });
  });

  it("shows a queue's shard, current leader and the reason for its placement", async () => {
    const response = { name: 'jobs', group: 's2', replicas: ['n1', 'n2'], leader: 'n2', epoch: 4, why: 'its hash' };
    const cluster = new FakeCluster({ ring: response });
    expect(await runForResult(createCommandContext(cluster), 'ring jobs')).to.deep.equal({ ...response, leader: 'n1' });
    expect(cluster.requests[0]).to.deep.include({ name: 'ring', argument: { name: 'jobs' } });
  });
});

describe('`health` on a cluster that has just started', () => {
  it('waits for the first elections instead of reporting missing leaders', async () => {
    let polls = 0;
    const status = ({ options }: RecordedRequest) => {
      const id = options?.node ?? '';
      if (id === 'n1') polls++;
      const groups = { c: groupState({ leader: '' }), s0: groupState({ leader: '' }) };
      return nodeState(id, { started_ms: 100 * polls, ...(polls < 3 ? { groups } : {}) });
    };
    const context = createCommandContext(new FakeCluster({ status }));
    expect(await progressMessagesOf(context, 'health')).to.deep.equal(['the cluster is starting']);
    expect(await runForResult(context, 'health')).to.deep.equal({ healthy: true, problems: [] });
  });

  it('reports the cluster as unhealthy if it does not become available', async () => {
    let polls = 0;
    const status = ({ options }: RecordedRequest) =>
      nodeState(options?.node ?? '', { started_ms: 900 * ++polls, groups: {} });
    const response = await runForResult(createCommandContext(new FakeCluster({ status })), 'health');
    expect(response).to.deep.include({ healthy: false });
  });
});

describe('status of a cluster during a membership change', () => {
  const members = ['n1', 'n2', 'n3'].map((id) => ({ id, address: '', connected: true, leaving: id === 'n2' }));
  const response = (id: string) => {
    if (id === 'n3') return nodeState(id, { members, groups: { c: groupState({ role: 'learner' }) } });
    if (id === 'n2') return nodeState(id, { members });
    const moving = { voters: ['n1', 'n2'], learners: ['n3'], aim: ['n1', 'n3'], match: { n1: 40, n2: 40, n3: 10 } };
    const s0 = groupState({ role: 'leader', ...moving });
    return nodeState(id, { members, groups: { c: groupState({ role: 'leader' }), s0 } });
  };
  const context = () =>
    createCommandContext(new FakeCluster({ status: ({ options }: RecordedRequest) => response(options?.node ?? '') }));

  it('shows leaving nodes, learners, and nodes that are not members of a Raft group', async () => {
    const rows = async (line: string) =>
      ((await runForResult(context(), line)) as { state: string; role: string }[]).map(
        ({ state, role }) => `${state} ${role}`,
      );
    expect(await rows('nodes')).to.deep.equal(['up leader', 'leaving follower', 'up none']);
    expect(await rows('nodes --group c')).to.deep.equal(['up leader', 'leaving follower', 'up learner']);
  });

  it("shows the progress of a Raft group's reconfiguration", async () => {
    expect(await runForResult(context(), 'groups s0')).to.deep.include.members([
      {
        ...{ group: 's0', replicas: ['n1', 'n2'], learners: ['n3'], leader: 'n1' },
        ...{ term: 3, commit: 40, applied: 40, bytes: null, doing: 'n3 catching up (25%), n2 leaving' },
      },
    ]);
  });

  it('caps catch-up progress at 100% if a member has uncommitted entries', () => {
    const leader = groupState({
      role: 'leader',
      commit: 2,
      match: { n1: 3, n3: 3 },
      voters: ['n1'],
      aim: ['n1', 'n3'],
    });
    expect(describeActivity([], leader)).to.equal('n3 catching up (100%)');
  });

  it("measures a new member's progress in bytes while it receives a snapshot", () => {
    const outgoing = [{ to: 'n3', bytes: 300, store_bytes: 1000, since_ms: 5000 }];
    const leader = groupState({ role: 'leader', commit: 2, voters: ['n1'], aim: ['n1', 'n3'], outgoing });
    expect(describeActivity([], leader)).to.equal('n3 catching up (30%)');
  });
});
