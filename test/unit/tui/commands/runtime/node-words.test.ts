/** Tests words such as `leader` as names of nodes. */
import { expect } from 'chai';
import { complete } from '../../../../../tui/commands/parser/index.js';
import {
  createCommandContext,
  FakeCluster,
  FakeSupervisor,
  groupState,
  nodeState,
  type RecordedRequest,
  runLine,
  withoutRequestId,
} from '../../../../support/tui/command-fakes.js';

/** n1 leads `c`. The nodes in `claims.s0` report that they lead `s0`. */
function createFixture() {
  const claims = { s0: ['n2'] };
  const status = ({ options }: RecordedRequest) => {
    const id = options?.node ?? '';
    const replica = (isLeader: boolean) =>
      groupState({ role: isLeader ? 'leader' : 'follower', leader: claims.s0[0] ?? '' });
    return nodeState(id, { faults: [], groups: { c: replica(id === 'n1'), s0: replica(claims.s0.includes(id)) } });
  };
  const cluster = new FakeCluster({ status, log: [], partition: { faults: [] }, heal: { faults: [] } });
  const supervisor = new FakeSupervisor();
  const context = createCommandContext(cluster, supervisor);
  const sent = (name: string) =>
    cluster.requests
      .filter((request) => request.name === name)
      .map(({ options, argument }) => [options?.node, withoutRequestId(argument)]);
  return { claims, supervisor, context, sent, run: (line: string) => runLine(context, line) };
}

describe('the node name `leader`', () => {
  it("means the leader of the default queue's group in a script, and the reply names that node", async () => {
    const { supervisor, run } = createFixture();
    expect((await run('kill leader')).notes).to.deep.equal(['`leader` is n2, the leader of s0']);
    expect(supervisor.requests).to.deep.equal([['kill', 'n2']]);
  });

  it('means the leader of the displayed group, or of the group that --group names', async () => {
    const { context, run } = createFixture();
    context.view.display = { group: () => 'c', follow() {} };
    expect((await run('log @leader')).node).to.equal('n1');
    expect((await run('log --group s0 @leader')).node).to.equal('n2');
  });

  it('means a node that has this ID', async () => {
    const { supervisor, run } = createFixture();
    await supervisor.add('leader', '');
    await run('kill leader');
    expect(supervisor.requests).to.deep.equal([['kill', 'leader']]);
  });

  it('waits for an election', async () => {
    const { claims, supervisor, context } = createFixture();
    claims.s0 = [];
    await runLine({ ...context, onProgress: () => claims.s0.push('n3') }, 'kill leader');
    expect(supervisor.requests).to.deep.equal([['kill', 'n3']]);
  });

  it('does nothing if no node or several nodes claim the leadership until the timeout', async () => {
    const { claims, supervisor, run } = createFixture();
    claims.s0 = [];
    expect((await run('kill leader --timeout 1ms')).error?.message).to.equal('nothing was done: s0 has no leader');
    claims.s0 = ['n1', 'n3'];
    expect((await run('kill leader --timeout 1ms')).error?.message).to.include('n1 and n3 claim to lead s0');
    expect(supervisor.requests).to.deep.equal([]);
  });

  it('starts the node that `kill leader` killed, and not its successor', async () => {
    const { claims, supervisor, run } = createFixture();
    await run('kill leader');
    claims.s0 = ['n3'];
    await run('start leader');
    expect(supervisor.requests.at(-1)).to.deep.equal(['start', 'n2']);
  });

  it('refuses `start` and `resume` without a former leader, and suggests the node that is down', async () => {
    const { supervisor, run } = createFixture();
    await run('kill n1');
    expect((await run('start leader')).error?.message).to.include('run `start n1`');
    expect((await run('resume leader')).error?.message).to.include('no node is paused');
    expect(supervisor.requests).to.deep.equal([['kill', 'n1']]);
  });

  it('isolates the leader with `partition leader`, and heals the same node after an election', async () => {
    const { claims, sent, run } = createFixture();
    await run('partition leader');
    expect(sent('partition')).to.deep.equal([
      ['n2', { peers: ['n1', 'n3'], way: 'both' }],
      ['n1', { peers: ['n2'], way: 'both' }],
      ['n3', { peers: ['n2'], way: 'both' }],
    ]);
    claims.s0 = ['n3'];
    await run('heal leader');
    expect(sent('heal')).to.deep.include(['n2', { peers: null }]);
  });

  it('rejects a partition that has the leader on both sides', async () => {
    const { sent, run } = createFixture();
    expect((await run('partition leader | n2 n3')).error?.message).to.include('n2 is listed twice');
    expect(sent('partition')).to.deep.equal([]);
  });
});

describe('the node names `follower`, `owner` and `all`', () => {
  it('kills a follower that does not lead the locks, and starts the node of each word again', async () => {
    const { supervisor, run } = createFixture();
    for (const line of ['kill follower', 'kill leader', 'start follower', 'start leader']) await run(line);
    expect(supervisor.requests.join(' ')).to.equal('kill,n3 kill,n2 start,n3 start,n2');
  });

  it('applies `all` only to the nodes that need the command', async () => {
    const { supervisor, run } = createFixture();
    expect((await run('start all')).result).to.deep.equal([]);
    for (const line of ['kill n2', 'start all', 'kill n2', 'kill all']) await run(line);
    expect(supervisor.requests.join(' ')).to.equal('kill,n2 start,n2 kill,n2 kill,n1 kill,n3');
  });

  it('restarts the next node of `all` only after the clients of the previous one have reconnected', async () => {
    let awaited_clients = 2;
    const status = ({ options }: RecordedRequest) => nodeState(options?.node ?? '', { awaited_clients });
    const supervisor = new FakeSupervisor();
    const restartedWhileWaiting: number[] = [];
    const onProgress = (text: unknown) => {
      if (text !== 'waiting for clients to reconnect to n1') return;
      restartedWhileWaiting.push(supervisor.requests.length);
      awaited_clients = 0;
    };
    await runLine({ ...createCommandContext(new FakeCluster({ status }), supervisor), onProgress }, 'restart all');
    expect(restartedWhileWaiting).to.deep.equal([1]);
    expect(supervisor.requests.join(' ')).to.equal('restart,n1 restart,n2 restart,n3');
  });

  it('rejects `all` where one node is required, and `owner` before any key was used', async () => {
    const { supervisor, run } = createFixture();
    for (const line of ['remove all --yes', 'partition all', 'size @all'])
      expect((await run(line)).error?.message).to.include('`all` is not allowed here');
    expect((await run('kill owner')).error?.message).to.include('write a key first');
    expect(supervisor.requests).to.deep.equal([]);
  });

  it('means a node that has such an ID', async () => {
    for (const id of ['follower', 'owner', 'all']) {
      const { supervisor, run } = createFixture();
      await supervisor.add(id, '');
      await run(`kill ${id}`);
      expect(supervisor.requests).to.deep.equal([['kill', id]]);
    }
  });

  it('completes the words that the command accepts', () => {
    const names = { nodes: ['owner'], groups: [], heldLocks: [] };
    const list = (line: string) => complete(line, line.length, names).candidates.map(({ text }) => text.trim());
    expect(list('kill ')).to.have.members(['owner', 'leader', 'follower', 'all']);
    expect(list('transfer ')).to.have.members(['owner', 'leader', 'follower']);
  });
});
