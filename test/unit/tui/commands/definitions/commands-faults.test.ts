/** Tests the fault injection commands of the CLI: their requests, their errors, and where active faults are shown. */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import type { Fault } from '../../../../../protocol/schema/node-state.js';
import { executeLine } from '../../../../../tui/commands/runtime/execute.js';
import { renderText } from '../../../../../tui/commands/runtime/render.js';
import type { Reply } from '../../../../../tui/commands/runtime/reply.js';
import { describeFaults } from '../../../../../tui/health/fault-text.js';
import type { Supervisor } from '../../../../../tui/supervisor/types.js';
import {
  createCommandContext,
  FakeCluster,
  FakeSupervisor,
  nodeState,
  type RecordedRequest,
  withoutRequestId,
} from '../../../../support/tui/command-fakes.js';

const EMPTY_FAULT_FIELDS = { peer: null, way: null, ms: null, percent: null } as const;
const partitionFrom = (peer: string, way: Fault['way'] = 'both'): Fault => ({
  ...EMPTY_FAULT_FIELDS,
  fault: 'partition',
  peer,
  way,
});
const DISK_FULL_FAULT: Fault = { ...EMPTY_FAULT_FIELDS, fault: 'fill' };

/** A node's active faults; null if fault injection is disabled. 'down': no response. 'slow': no status in time. */
type ActiveFaults = readonly Fault[] | null | 'down' | 'slow';

describe('CLI fault injection commands', () => {
  let cluster: FakeCluster;
  let activeFaults: Record<string, ActiveFaults>;
  /** The nodes whose connection breaks during their next injection request. */
  const proxiedNodes = new Set<string | undefined>();

  /** Whether the client in question is connected to each node. A node of 0.10.0 does not report it. */
  let connectedByNode: Record<string, boolean>;

  beforeEach(() => {
    connectedByNode = { n1: false, n2: true, n3: false };
    activeFaults = { n1: [], n2: [], n3: [] };
    const status = ({ options }: RecordedRequest) => {
      const id = options?.node ?? '';
      const faults = activeFaults[id] ?? null;
      if (faults === 'down') return new ConcordError('UNREACHABLE');
      if (faults === 'slow') return new ConcordError('DEADLINE');
      return nodeState(id, faults === null ? {} : { faults });
    };
    // The fake response to every injection request is one fault that names the node that received the request.
    const injectFault = ({ options }: RecordedRequest) =>
      proxiedNodes.delete(options?.node)
        ? new ConcordError('UNREACHABLE')
        : { faults: [partitionFrom(`of ${options?.node}`)] };
    const healed = ({ options }: RecordedRequest) =>
      activeFaults[options?.node ?? ''] === 'down' ? new ConcordError('TIMEOUT') : { faults: [] };
    cluster = new FakeCluster({
      status,
      partition: injectFault,
      slow: injectFault,
      lose: injectFault,
      fill: injectFault,
      timeout: injectFault,
      heal: healed,
      faults: ({ options }: RecordedRequest) => ({ faults: [], connected: connectedByNode[options?.node ?? ''] }),
    });
  });

  function run(line: string, supervisor: Supervisor | null = null): Promise<Reply> {
    return executeLine(line, createCommandContext(cluster, supervisor), new AbortController().signal);
  }

  /** Runs a command line and returns the fault requests that it sent. */
  async function sentRequests(line: string): Promise<unknown[]> {
    cluster.requests.splice(0);
    const { error } = await run(line);
    expect(error, error?.message).to.equal(null);
    return cluster.requests.flatMap(({ name, argument, options }) =>
      name === 'status' ? [] : [[options?.node, name, withoutRequestId(argument)]],
    );
  }

  async function rejectionOf(line: string): Promise<string> {
    cluster.requests.splice(0);
    const { error } = await run(line);
    expect(cluster.requests.filter(({ name }) => name !== 'status' && name !== 'faults')).to.deep.equal([]);
    expect(error?.definite).to.equal(true);
    return `${error?.code}: ${error?.message}`;
  }

  it('repeats a request whose proxied connection the partition itself has cut', async () => {
    proxiedNodes.add('n3');
    expect((await sentRequests('partition n1 | n2 n3')).slice(2)).to.deep.equal(
      Array(2).fill(['n3', 'partition', { peers: ['n1'], way: 'both' }]),
    );
  });

  it('gives a repeated request the ID of its first copy, and every other request an ID of its own', async () => {
    proxiedNodes.add('n2');
    for (const line of ['fill n2', 'fill n2']) await run(line);
    const [first, repeated, second] = cluster.requests
      .filter(({ name }) => name === 'fill')
      .map(({ argument }) => (argument as { request_id: string }).request_id);
    expect(first).to.be.a('string').and.equal(repeated);
    expect(second).to.be.a('string').and.not.equal(first);
  });

  it('ends the election timeouts of all named nodes in one Raft group, and needs fault injection on each', async () => {
    const requests = (...ids: string[]) => ids.map((id) => [id, 'timeout', { group: 'c' }]);
    expect(await sentRequests('timeout n2 n3 --group c --timeout 1ms')).to.deep.equal(requests('n2', 'n3'));
    expect(await sentRequests('timeout all --group c --timeout 1ms')).to.deep.equal(requests('n1', 'n2', 'n3'));
    activeFaults['n3'] = null;
    expect(await rejectionOf('timeout n2 n3')).to.equal('FAULTS_OFF: n3 was started without --faults');
  });

  it('cuts off a client on all nodes if it is connected to any', async () => {
    expect((await sentRequests('partition --client app')).slice(3)).to.deep.equal(
      ['n1', 'n2', 'n3'].map((node) => [node, 'partition', { client: 'app' }]),
    );
  });

  it('cuts off no client that is not connected, or while a node cannot enforce the partition', async () => {
    connectedByNode['n2'] = false;
    expect(await rejectionOf('partition --client app')).to.match(/^NO_SUCH_CLIENT: .* app /);
    connectedByNode = { n1: true, n2: true };
    expect(await rejectionOf('partition --client app')).to.match(/^VERSION: .* n3/);
    activeFaults['n2'] = null;
    expect(await rejectionOf('partition --client app')).to.match(/^FAULTS_OFF: n2/);
    activeFaults['n2'] = 'slow';
    expect(await rejectionOf('partition --client app')).to.match(/^UNREACHABLE: .* n2/);
  });

  it('does not combine --client with nodes or --one-way', async () => {
    for (const line of ['partition n1 --client app', 'partition --client app --one-way'])
      expect((await run(line)).error?.code, line).to.equal('USAGE');
  });

  it('sends `partition` to both sides, each with the peers of the other side', async () => {
    expect(await sentRequests('partition n1 | n2 n3')).to.deep.equal([
      ['n1', 'partition', { peers: ['n2', 'n3'], way: 'both' }],
      ['n2', 'partition', { peers: ['n1'], way: 'both' }],
      ['n3', 'partition', { peers: ['n1'], way: 'both' }],
    ]);
    expect(await sentRequests('partition n1 | n2 --one-way')).to.deep.equal([
      ['n1', 'partition', { peers: ['n2'], way: 'out' }],
      ['n2', 'partition', { peers: ['n1'], way: 'in' }],
    ]);
  });

  it('sends `slow`, `lose` and `fill` only to the named node', async () => {
    expect(await sentRequests('slow n2 200ms')).to.deep.equal([['n2', 'slow', { ms: 200, disk: false, peers: null }]]);
    expect(await sentRequests('slow n2 10ms --disk')).to.deep.equal([
      ['n2', 'slow', { ms: 10, disk: true, peers: null }],
    ]);
    expect(await sentRequests('lose n2 2.5%')).to.deep.equal([['n2', 'lose', { percent: 2.5, peers: null }]]);
    expect(await sentRequests('fill n3')).to.deep.equal([['n3', 'fill', {}]]);
  });

  it('sends `fill` and `heal` for each of several nodes', async () => {
    expect(await sentRequests('fill n1 n3')).to.deep.equal(['n1', 'n3'].map((id) => [id, 'fill', {}]));
    const separately = [...(await sentRequests('heal n1')), ...(await sentRequests('heal n3'))];
    expect(await sentRequests('heal n1 n3')).to.have.deep.members(separately);
  });

  it('fills no disk if one of several nodes is down', async () => {
    activeFaults['n3'] = 'down';
    expect(await rejectionOf('fill n1 n3')).to.match(/^UNREACHABLE: nothing was done, because n3/);
  });

  it('clears all faults with `heal`, or only those of one node and of the links to it', async () => {
    expect(await sentRequests('heal')).to.deep.equal(['n1', 'n2', 'n3'].map((id) => [id, 'heal', { peers: null }]));
    expect(await sentRequests('heal n2')).to.deep.equal([
      ['n1', 'heal', { peers: ['n2'] }],
      ['n2', 'heal', { peers: null }],
      ['n3', 'heal', { peers: ['n2'] }],
    ]);
  });

  it('returns the active faults of all nodes after a change', async () => {
    activeFaults = { n1: [DISK_FULL_FAULT], n2: [], n3: null };
    const none = { peer: null, way: null, ms: null, percent: null };
    expect((await run('fill n2')).result).to.deep.equal({
      faults: [
        { node: 'n1', fault: 'fill', ...none },
        { node: 'n2', fault: 'partition', ...none, peer: 'of n2', way: 'both' },
      ],
    });
    expect((await run('faults')).result).to.deep.equal({ faults: [{ node: 'n1', fault: 'fill', ...none }] });
    expect((await run('faults n2')).result).to.deep.equal({ faults: [] });
  });

  it('changes nothing unless every affected node is up and has fault injection enabled', async () => {
    activeFaults = { n1: [], n2: null, n3: 'down' };
    expect(await rejectionOf('fill n2')).to.equal('FAULTS_OFF: n2 was started without --faults');
    expect(await rejectionOf('partition n1 | n2')).to.equal('FAULTS_OFF: n2 was started without --faults');
    expect(await rejectionOf('partition n1 | n3 --one-way')).to.equal(
      'UNREACHABLE: cannot inject or list faults on n3: the node is down',
    );
    expect(await rejectionOf('slow n9 5ms')).to.match(/^UNKNOWN_NODE: unknown node n9/);
    expect(await rejectionOf('faults n2')).to.match(/^FAULTS_OFF: n2/);
    expect(await rejectionOf('faults n3')).to.match(/^UNREACHABLE: cannot inject or list faults on n3/);
    activeFaults = { n1: null, n2: null, n3: 'down' };
    for (const line of ['faults', 'heal', 'heal n1', 'heal n3'])
      expect(await rejectionOf(line), line).to.match(/^FAULTS_OFF/);
  });

  it('heals the reachable nodes, and fails only if an unresponsive node may still have faults', async () => {
    activeFaults = { n1: [], n2: [], n3: 'down' };
    cluster.members = cluster.members.map((member) => ({ ...member, connected: member.id !== 'n3' }));
    expect(await sentRequests('heal')).to.deep.equal(['n1', 'n2'].map((id) => [id, 'heal', { peers: null }]));
    expect(await sentRequests('heal n3')).to.deep.equal(['n1', 'n2'].map((id) => [id, 'heal', { peers: ['n3'] }]));
    const supervisor = new FakeSupervisor();
    supervisor.updateNode('n3', { state: 'paused' });
    const message = 'no response from n3, so any faults there are still active; the other nodes are healed';
    for (const line of ['heal', 'heal n3'])
      expect((await run(line, supervisor)).error).to.include({ code: 'UNREACHABLE', message });
    expect((await run('heal n1', supervisor)).ok).to.equal(true);
    cluster.members = cluster.members.map((member) => ({ ...member, connected: true }));
    expect((await run('heal')).error).to.include({ code: 'UNREACHABLE', message });
  });

  it('heals a node whose status is late, as it is through a proxy with a slow link', async () => {
    activeFaults = { n1: [], n2: [], n3: 'slow' };
    expect(await sentRequests('heal')).to.deep.equal(['n1', 'n2', 'n3'].map((id) => [id, 'heal', { peers: null }]));
  });

  it('rejects injecting or healing faults in read-only mode', async () => {
    const readonly = createCommandContext(cluster, null, true);
    for (const line of ['partition n1 | n2', 'slow n1 1s', 'lose n1 1%', 'fill n1', 'heal'])
      expect((await executeLine(line, readonly, new AbortController().signal)).error?.code, line).to.equal(
        'NOT_ALLOWED',
      );
    expect((await executeLine('faults', readonly, new AbortController().signal)).ok).to.equal(true);
  });

  it('prints the active faults as a table, or "no faults"', async () => {
    activeFaults['n1'] = [partitionFrom('n2', 'out'), DISK_FULL_FAULT];
    expect(renderText(await run('faults'), 'faults')).to.equal(
      [
        'node  fault      peer  way  ms  percent',
        'n1    partition  n2    out   -        -',
        'n1    fill       -     -     -        -',
      ].join('\n'),
    );
    expect(renderText(await run('faults n2'), 'faults')).to.equal('no faults');
  });

  it('shows active faults in `health` and `status`', async () => {
    expect((await run('health')).result).to.deep.equal({ healthy: true, problems: [] });
    activeFaults['n1'] = [partitionFrom('n2'), partitionFrom('n3')];
    const problems = [
      'the network is split into n1 | n2 n3; side n2 n3 serves c s0',
      'injected fault: n1 partitioned from n2 n3',
      'c s0: no leader',
      'one more failure stops locks (c), queues (s0)',
    ];
    expect((await run('health')).result).to.deep.equal({ healthy: false, problems });
    expect((await run('status')).result).to.deep.include({ warnings: problems });
  });
});

describe('text description of faults', () => {
  it('uses one phrase per kind of fault, listing all affected peers', () => {
    const slow = (peer: string | null, ms: number): Fault => ({ ...EMPTY_FAULT_FIELDS, fault: 'slow', peer, ms });
    const lose: Fault = { ...EMPTY_FAULT_FIELDS, fault: 'lose', peer: 'n3', percent: 2.5 };
    expect(
      describeFaults([
        partitionFrom('n2'),
        partitionFrom('n3', 'out'),
        partitionFrom('n4', 'in'),
        partitionFrom('n5'),
        slow('n2', 200),
        slow('n3', 200),
      ]),
    ).to.deep.equal([
      'partitioned from n2 n5',
      'cannot send to n3',
      'cannot receive from n4',
      'adds 200 ms delay to n2 n3',
    ]);
    expect(describeFaults([lose, DISK_FULL_FAULT, slow(null, 10)])).to.deep.equal([
      'drops 2.5% of traffic to n3',
      'disk full',
      'fsync takes 10 ms',
    ]);
    expect(describeFaults([])).to.deep.equal([]);
  });
});
