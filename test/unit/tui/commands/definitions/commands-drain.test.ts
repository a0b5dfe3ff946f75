/** Tests `drain` and `undrain`, and how the other commands report slow and drained nodes. */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import type { Avoidance, NodeState } from '../../../../../protocol/schema/node-state.js';
import { executeLine } from '../../../../../tui/commands/runtime/execute.js';
import { renderText } from '../../../../../tui/commands/runtime/render.js';
import { summarizeReply } from '../../../../../tui/commands/runtime/reply-presentation.js';
import type { ClusterStatus } from '../../../../../tui/health/cluster-status.js';
import { describeDrainedNodes, diagnoseCluster } from '../../../../../tui/tools/doctor/findings.js';
import {
  createCommandContext,
  FakeCluster,
  groupState,
  nodeState,
  type RecordedRequest,
  runLine,
} from '../../../../support/tui/command-fakes.js';

const NODE_IDS = ['n1', 'n2', 'n3'];
const DRAINED: Avoidance = { drained: true, slow: null };
const SLOW: Avoidance = { drained: false, slow: { median_ms: 201, tail_ms: 204, others_ms: 0 } };
const SLOWNESS_TEXT = 'n1 is slow: its round-trip time is 204ms (p90; median 201ms), against 1ms among the other nodes';

/** Three nodes, of which n1 leads both Raft groups. */
class FakeNodes {
  readonly avoided: Record<string, Avoidance>;
  leader = 'n1';
  voters = NODE_IDS;
  down = '';
  overrides: Record<string, Partial<NodeState>> = {};
  /** A node whose cluster map has no avoided member yet. */
  outdated = '';
  /** Called with the number of times that n1 has reported its status, before the next report. */
  onPoll: (polls: number) => void = () => {};
  polls = 0;
  readonly cluster = new FakeCluster({
    status: ({ options: { node = '' } = {} }: RecordedRequest) => {
      if (node === 'n1') this.onPoll(this.polls++);
      return node === this.down ? new ConcordError('UNREACHABLE') : this.stateOf(node);
    },
    'member.drain': ({ argument }: RecordedRequest) => {
      const [id, drained] = argument as [string, boolean];
      const wasDrained = id in this.avoided;
      if (drained) this.avoided[id] = DRAINED;
      else delete this.avoided[id];
      return wasDrained !== drained;
    },
    transfer: { group: 's0', from: 'n1', to: 'n2', term: 4 },
  });

  constructor(avoided: Record<string, Avoidance> = {}) {
    this.avoided = avoided;
  }

  stateOf(node: string): NodeState {
    const { leader, voters } = this;
    const isOutdated = node === this.outdated;
    const group = groupState({
      role: node === leader ? 'leader' : 'follower',
      leader,
      voters,
      applied: isOutdated ? 39 : 40,
    });
    const members = NODE_IDS.map((id) => {
      const avoided = isOutdated ? undefined : this.avoided[id];
      return { id, address: '', connected: id !== this.down, leaving: false, ...(avoided && { avoided }) };
    });
    return nodeState(node, { members, groups: { c: group, s0: group }, ...this.overrides[node] });
  }

  get status(): ClusterStatus {
    const members = NODE_IDS.map((id) => ({ id, address: '', condition: 'up', reason: '', state: this.stateOf(id) }));
    return { cluster: 'local', groups: ['c', 's0'], members };
  }

  run(line: string) {
    return runLine(createCommandContext(this.cluster), line);
  }

  async print(line: string): Promise<string> {
    const reply = await this.run(line);
    return renderText(reply, reply.parsed?.word ?? null);
  }
}

describe('drain command', () => {
  it('waits until the leaderships have moved, without a confirmation', async () => {
    const nodes = new FakeNodes();
    nodes.onPoll = (polls) => {
      if (polls === 2) nodes.leader = 'n2';
    };
    const reply = await nodes.run('drain n1');
    expect(reply.result).to.deep.equal({ node: 'n1', drained: true, changed: true, moved: 2, remaining: [] });
    expect(reply.unwell).to.equal(undefined);
    expect(summarizeReply(reply)).to.match(/^n1 is drained, and leads no group \(2 leaderships moved\).*`undrain n1`/);
  });

  it('waits until every node knows of the drain', async () => {
    const nodes = new FakeNodes();
    nodes.outdated = 'n3';
    nodes.onPoll = (polls) => {
      if (polls === 2) nodes.outdated = '';
    };
    await nodes.run('drain n2');
    expect(nodes.polls).to.equal(3);
  });

  it('succeeds if the node is already drained', async () => {
    const { result } = await new FakeNodes({ n2: DRAINED }).run('drain n2');
    expect(result).to.deep.equal({ node: 'n2', drained: true, changed: false, moved: 0, remaining: [] });
  });

  for (const [reason, scenario] of [
    ['no other node has a replica', { voters: ['n1'] }],
    ['n2 is drained, n3 is slow', { avoided: { n2: DRAINED, n3: SLOW } }],
    ['n2 is drained, n3 is down', { avoided: { n2: DRAINED }, down: 'n3' }],
    ['the disk of n2 is nearly full, n3 is slow', { overrides: { n2: { space: 'low' } }, avoided: { n3: SLOW } }],
  ] as const)
    it(`names the remaining groups without waiting if ${reason}`, async () => {
      const nodes = new FakeNodes();
      Object.assign(nodes, structuredClone(scenario));
      const reply = await nodes.run('drain n1');
      expect([reply.unwell, nodes.polls]).to.deep.equal([true, 2]);
      expect(reply.result).to.deep.include({ moved: 0, remaining: ['c', 's0'].map((group) => ({ group, reason })) });
      expect(summarizeReply(reply)).to.match(new RegExp(`^n1 is drained, but still leads c.* s0: ${reason}$`));
    });

  it('names the groups that have not moved before the timeout', async () => {
    const reply = await new FakeNodes().run('drain n1 --timeout 10ms');
    expect(reply.unwell).to.equal(true);
    expect(summarizeReply(reply)).to.include('s0: the transfer has not finished yet');
  });

  it('reports that the node stays drained if the wait is cancelled', async () => {
    const nodes = new FakeNodes();
    const interrupt = new AbortController();
    nodes.onPoll = (polls) => polls === 1 && interrupt.abort();
    const { error } = await executeLine('drain n1', createCommandContext(nodes.cluster), interrupt.signal);
    expect(error).to.include({ code: 'CANCELLED', definite: false });
    expect(error?.message).to.include('n1 is drained, but may still have work');
    expect(error?.hint).to.match(/^Run `drain n1` to wait again/);
  });

  it('notes that the drained node is down', async () => {
    const nodes = new FakeNodes();
    nodes.down = 'n2';
    expect((await nodes.run('drain n2')).notes).to.deep.equal(['n2 is down, and stays drained when it returns']);
    expect((await nodes.run('drain n3')).notes).to.equal(undefined);
  });

  it('rejects an unknown node, and names the command that empties a queue', async () => {
    const nodes = new FakeNodes();
    const { error } = await nodes.run('drain jobs');
    expect(error).to.include({ code: 'UNKNOWN_NODE', message: 'unknown node jobs; the nodes are n1, n2, n3' });
    expect(error?.hint).to.include('`help purge`');
    expect(nodes.avoided).to.deep.equal({});
  });
});

describe('undrain command', () => {
  it('undoes a drain, and changes nothing the second time', async () => {
    const nodes = new FakeNodes({ n1: DRAINED });
    expect((await nodes.run('undrain n1')).result).to.deep.equal({ node: 'n1', drained: false, changed: true });
    expect(await nodes.print('undrain n1')).to.equal('n1 was not drained');
  });

  it('does not report the node as drained because the status lags', async () => {
    const status = new FakeNodes({ n1: DRAINED, n2: DRAINED }).stateOf('n1');
    const cluster = new FakeCluster({ status, 'member.drain': true });
    const { notes } = await runLine(createCommandContext(cluster), 'undrain n1');
    expect(notes).to.deep.equal(['n2 is drained, so work avoids it until you run `undrain n2`']);
  });
});

describe('reports of slow and drained nodes', () => {
  it('warns that a leadership will leave an avoided node again', async () => {
    const { notes } = await new FakeNodes({ n2: DRAINED }).run('transfer n2');
    expect(notes?.join()).to.match(/^n2 is drained, so the leadership will move away again.*`undrain n2`/);
  });

  it('points from `transfer --all` to `drain`, but not from the transfer of one group', async () => {
    expect((await new FakeNodes().run('transfer n2 --all')).notes?.join()).to.include('`drain <node>`');
    expect((await new FakeNodes().run('transfer n2')).notes).to.equal(undefined);
  });

  for (const line of ['status', 'nodes', 'node n1'])
    it(`has the column \`avoided\` in \`${line}\` only if a node is avoided`, async () => {
      const nodes = new FakeNodes({ n1: SLOW });
      nodes.outdated = 'n1';
      expect(await nodes.print(line)).to.match(/n1 .* slow \(204ms\)$/m);
      expect(await new FakeNodes().print(line)).not.to.include('avoided');
    });

  it('stays healthy, and gives the measurement and the next step in notes', async () => {
    const nodes = new FakeNodes({ n1: SLOW, n2: DRAINED });
    expect((await nodes.run('health')).result).to.deep.equal({ healthy: true, problems: [] });
    for (const line of ['health', 'status', 'nodes']) {
      const [slow, drained] = (await nodes.run(line)).notes ?? [];
      expect(slow).to.include(SLOWNESS_TEXT).and.include('check its network');
      expect(drained).to.include('`undrain n2`');
    }
  });

  it('reports the leaderships that a drained node still has', async () => {
    const nodes = new FakeNodes({ n1: DRAINED, n2: DRAINED, n3: DRAINED });
    const [n1, n2] = (await nodes.run('status')).notes ?? [];
    expect(n1).to.match(/^n1 is drained, but still leads 2 groups/);
    expect(n2).to.match(/^n2 is drained, so work avoids it/);
    expect(describeDrainedNodes(nodes.status)[0]).to.equal(n1);
  });

  it('makes `doctor` warn of a slow node, but only note a drained one', () => {
    const { status } = new FakeNodes({ n1: SLOW, n2: { ...SLOW, drained: true } });
    expect(diagnoseCluster(status, new Map()).map(({ severity, what }) => [severity, what])).to.deep.equal([
      ['warning', SLOWNESS_TEXT],
    ]);
    expect(describeDrainedNodes(status).join()).to.match(/^n2 is slow: .*204ms.*it is drained.*`undrain n2`$/);
  });
});
