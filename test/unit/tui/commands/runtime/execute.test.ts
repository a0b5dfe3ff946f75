/** Tests CLI commands: the requests that each sends to the cluster or the supervisor, and the reply that it returns. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { LIMITS } from '../../../../../protocol/limits.js';
import { parseCommand } from '../../../../../tui/commands/parser/index.js';
import { executeLine } from '../../../../../tui/commands/runtime/execute.js';
import {
  bodyOf,
  createCommandContext,
  FakeCluster,
  FakeSupervisor,
  groupState,
  nodeState,
  type RecordedRequest,
  runForErrorCode,
  runForResult,
  runLine,
  statusWithNodesDown,
  untilCancelled,
} from '../../../../support/tui/command-fakes.js';

describe('CLI queue commands', () => {
  it('enqueues a value, and replies with its message ID and log position', async () => {
    const cluster = new FakeCluster({ 'queue.enqueue': 12 });
    expect(await runLine(createCommandContext(cluster), 'enqueue({a: [1, "x"]})')).to.deep.equal({
      command: 'enqueue({a: [1, "x"]})',
      ok: true,
      result: { queue: 'default', id: 12 },
      error: null,
      node: 'n1',
      group: 's0',
      term: 3,
      index: 41,
      ms: 1.5,
      parsed: parseCommand('enqueue({a: [1, "x"]})'),
    });
    expect(cluster.requests.map(bodyOf)).to.deep.equal([{ a: [1, 'x'] }]);
  });

  it('enqueues the bytes of a file with --file, and rejects an oversized or missing file', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'concord-words-'));
    try {
      const cluster = new FakeCluster({ 'queue.enqueue': 1 });
      const file = join(directory, 'a file');
      await writeFile(file, Buffer.from([0, 255, 10]));
      await runForResult(createCommandContext(cluster), `enqueue --file "${file}"`);
      expect(cluster.requests.map(bodyOf)).to.deep.equal([Buffer.from([0, 255, 10])]);
      await writeFile(file, Buffer.alloc(17 << 20));
      expect(await runForErrorCode(createCommandContext(cluster), `enqueue --file "${file}"`)).to.equal('TOO_BIG');
      expect(await runForErrorCode(createCommandContext(cluster), `enqueue --file "${directory}/none"`)).to.equal(
        'INVALID',
      );
      expect(cluster.requests).to.have.length(1);
    } finally {
      await rm(directory, { recursive: true });
    }
  });

  it('passes a body above the limit of one command to the library', async () => {
    const cluster = new FakeCluster({ 'queue.enqueue': 1 });
    await runForResult(createCommandContext(cluster), `enqueue ${'x'.repeat(LIMITS.body_bytes_max)}`);
    expect(cluster.requests).to.have.length(1);
  });

  it('returns the bare value from dequeue, and distinguishes an empty queue from a null message', async () => {
    const dequeueReply = (value: unknown) =>
      runLine(createCommandContext(new FakeCluster({ 'queue.dequeue': value })), 'dequeue');
    expect(await dequeueReply([4, encode('hello')]))
      .to.include({ result: 'hello', ok: true })
      .and.not.have.property('found');
    expect(await dequeueReply([4, encode(null)]))
      .to.include({ result: null, ok: true })
      .and.not.have.property('found');
    expect(await dequeueReply(null)).to.include({ result: null, ok: true, found: false });
    expect(await dequeueReply([4, encode(Buffer.from('hi'))])).to.deep.include({ result: Buffer.from('hi') });
  });

  it('adds the --wait duration of dequeue to the request timeout', async () => {
    const cluster = new FakeCluster({ 'queue.dequeue': null });
    await runForResult(createCommandContext(cluster), 'dequeue --wait 2s --timeout 1s');
    expect(cluster.requests[0]).to.deep.include({ argument: [2000] });
    expect(cluster.requests[0]?.options).to.include({ timeout_ms: 3000 });
  });

  it('returns the size of the default queue or of a named queue', async () => {
    const cluster = new FakeCluster({ 'queue.size': 3 });
    const context = createCommandContext(cluster);
    for (const line of ['size', 'size default', 'size jobs']) expect(await runForResult(context, line)).to.equal(3);
    expect(cluster.requests.map(({ options }) => options?.queue)).to.deep.equal(['default', 'default', 'jobs']);
  });
});

describe('CLI cluster commands', () => {
  it('lists every member in `nodes`, including a member that is down', async () => {
    const supervisor = new FakeSupervisor();
    supervisor.updateNode('n3', { state: 'killed', pid: null });
    const context = createCommandContext(new FakeCluster({ status: statusWithNodesDown('n3') }), supervisor);
    const unknownFields = {
      role: null,
      term: null,
      commit: null,
      applied: null,
      leads: null,
      missing: null,
      since: null,
      zone: null,
      avoided: null,
    };
    const up = {
      ...{ state: 'up', term: 3, commit: 40, applied: 40, lag: 0, missing: [], since: 1500 },
      ...{ zone: null, avoided: null },
    };
    expect(await runForResult(context, 'nodes')).to.deep.equal([
      { id: 'n1', address: '127.0.0.1:7101', ...up, role: 'leader', leads: 2 },
      { id: 'n2', address: '127.0.0.1:7102', ...up, role: 'follower', leads: 0 },
      { id: 'n3', address: '127.0.0.1:7103', state: 'down', ...unknownFields, lag: 12 },
    ]);
    expect(await runForResult(context, 'node n2')).to.include({ id: 'n2', role: 'follower' });
    expect(await runForErrorCode(context, 'node n9')).to.equal('UNKNOWN_NODE');
  });

  it('skips querying a node in `nodes` if the supervisor knows that it is paused or stopped', async () => {
    const supervisor = new FakeSupervisor();
    supervisor.updateNode('n2', { state: 'paused' });
    supervisor.updateNode('n3', { state: 'stopped', pid: null });
    const cluster = new FakeCluster({ status: statusWithNodesDown() });
    const rows = (await runForResult(createCommandContext(cluster, supervisor), 'nodes')) as { state: string }[];
    expect(rows.map((row) => row.state)).to.deep.equal(['up', 'paused', 'down']);
    expect(cluster.requests.map((request) => request.options?.node)).to.deep.equal(['n1']);
  });

  it('shows the focused Raft group in `nodes`, or the one given by --group', async () => {
    const reported = nodeState('n1', { groups: { s0: groupState({ term: 3 }), c: groupState({ term: 8 }) } });
    const context = createCommandContext(new FakeCluster({ status: reported }));
    const terms = async (line: string) =>
      ((await runForResult(context, line)) as { term: number }[]).map((row) => row.term);
    expect(await terms('nodes')).to.deep.equal([3, 3, 3]);
    expect(await terms('nodes --group c')).to.deep.equal([8, 8, 8]);
    await runForResult(context, 'focus c');
    expect(await terms('nodes')).to.deep.equal([8, 8, 8]);
  });

  it('lists each Raft group in `groups`, as reported by its leader', async () => {
    const context = createCommandContext(new FakeCluster({ status: statusWithNodesDown() }));
    const replicas = { replicas: ['n1', 'n2', 'n3'], learners: [], leader: 'n1' };
    const row = { ...replicas, term: 3, commit: 40, applied: 40, bytes: null, doing: null };
    expect(await runForResult(context, 'groups')).to.deep.equal([
      { group: 'c', ...row },
      { group: 's0', ...row },
    ]);
    expect(await runForResult(context, 'groups c')).to.deep.equal([{ group: 'c', ...row }]);
    expect(await runForErrorCode(context, 'groups s9')).to.equal('NO_SUCH_GROUP');
  });

  it('summarizes the cluster in `status`, and warns which services one more failure would stop', async () => {
    const context = createCommandContext(new FakeCluster({ status: statusWithNodesDown('n3') }));
    const page = (await runForResult(context, 'status')) as Record<string, unknown>;
    expect(Object.keys(page)).to.deep.equal(['cluster', 'quorum', 'groups', 'nodes', 'warnings', 'tolerance']);
    expect(page).to.deep.include({
      cluster: 'local',
      quorum: { up: 2, needed: 2, of: 3 },
      warnings: ['n3 is down', 'one more failure stops locks (c), queues (s0)'],
    });
  });

  it('reports healthy only if all nodes are up and connected and every Raft group has a leader', async () => {
    const healthOf = (status: unknown) => runForResult(createCommandContext(new FakeCluster({ status })), 'health');
    expect(await healthOf(statusWithNodesDown())).to.deep.equal({ healthy: true, problems: [] });
    expect(await healthOf(statusWithNodesDown('n2', 'n3'))).to.deep.equal({
      healthy: false,
      problems: ['n2 is down', 'n3 is down', 'c s0: no majority: 1 of 3 voters are reachable, a quorum needs 2'],
    });
    const leaderless = groupState({ leader: '' });
    expect(await healthOf(nodeState('n2', { groups: { c: leaderless, s0: leaderless } }))).to.deep.include({
      problems: ['c s0: no leader'],
    });
    expect(await healthOf(nodeState('n2', { groups: { c: leaderless } }))).to.deep.include({
      problems: ['c: no leader', 's0: no reachable node has a replica'],
    });
    const statusWithLeaderlessN3 = ({ options }: { options?: { node?: string } }) =>
      nodeState(options?.node ?? '', options?.node === 'n3' ? { groups: { c: groupState(), s0: leaderless } } : {});
    expect(await healthOf(statusWithLeaderlessN3)).to.deep.include({
      problems: ['n3 has no contact with the leader of s0', 'losing any of n1 n2 stops queues (s0)'],
    });
    const disconnectedState = nodeState('n2', {
      members: [{ id: 'n1', address: '', connected: false, leaving: false }],
      space: 'full',
    });
    const statusWithDisconnectedN2 = ({ options }: { options?: { node?: string } }) =>
      options?.node === 'n2' ? disconnectedState : nodeState(options?.node ?? '');
    expect(await healthOf(statusWithDisconnectedN2)).to.deep.include({
      problems: [
        'n2 has no connection to n1',
        'the disk of n2 is full',
        'one more failure stops locks (c), queues (s0)',
      ],
    });
  });

  it('names the node with a wrong clock in `health`, or the nodes whose clocks disagree', async () => {
    const clocks = {
      n1: { agreed: false, ahead_ms: { n2: -7_200_000 } },
      n3: { agreed: true, ahead_ms: { n1: 31_536_000_000 } },
    };
    const healthOf = (...ids: readonly (keyof typeof clocks)[]) => {
      const reported = ({ options }: { options?: { node?: string } }) => {
        const id = ids.find((candidate) => candidate === options?.node);
        return nodeState(options?.node ?? '', id === undefined ? {} : { clocks: clocks[id] });
      };
      return runForResult(createCommandContext(new FakeCluster({ status: reported })), 'health');
    };
    expect(await healthOf('n1', 'n3')).to.deep.equal({
      healthy: false,
      problems: ['the clock of n1 is 365d 0h ahead: synchronize it'],
    });
    expect(await healthOf('n1')).to.deep.include({
      problems: [
        'the clocks of n2 and n1 are 2h 00m apart, and no majority agrees on the time: delays, expiry and schedules may not count the time during which the whole cluster is down',
      ],
    });
  });

  it('is not healthy until a restarted node has caught up, and waits briefly for a node that has just started', async () => {
    const runHealth = (started_ms: number) => {
      let polls = 0;
      const status = ({ options }: { options?: { node?: string } }) =>
        nodeState(options?.node ?? '', options?.node === 'n2' ? { started_ms, starting: ++polls < 4 } : {});
      return runForResult(createCommandContext(new FakeCluster({ status })), 'health');
    };
    expect(await runHealth(60_000)).to.deep.equal({
      healthy: false,
      problems: ['n2 has just started and is catching up'],
    });
    expect(await runHealth(500)).to.deep.equal({ healthy: true, problems: [] });
  });

  it('names the node whose certificate expires soon in `health`', async () => {
    const reported = ({ options }: { options?: { node?: string } }) =>
      nodeState(options?.node ?? '', options?.node === 'n2' ? { certificate_ends: Date.UTC(2027, 0, 2) } : {});
    expect(await runForResult(createCommandContext(new FakeCluster({ status: reported })), 'health')).to.deep.equal({
      healthy: false,
      problems: ['the certificate of n2 expires on 2027-01-02: renew it'],
    });
  });

  it('reports a resyncing node, a node that is receiving a snapshot and the resulting risk in `nodes`, `status` and `health`', async () => {
    const repair = { unheard: ['n2'], damaged: [{ part: 'log', aside: 'log.damaged-1' }] } as const;
    const repairingGroup = groupState({ leader: '', repairing: true, last: 5 });
    const reported = (id: string) => {
      if (id === 'n3') return nodeState(id, { groups: { c: repairingGroup, s0: repairingGroup }, repair });
      return id === 'n2'
        ? nodeState(id, { groups: { c: groupState(), s0: groupState({ installing: true }) } })
        : nodeState(id);
    };
    const context = createCommandContext(
      new FakeCluster({ status: ({ options }: { options?: { node?: string } }) => reported(options?.node ?? '') }),
    );
    const rows = (await runForResult(context, 'nodes')) as { state: string; role: string; lag: number }[];
    expect(rows.map(({ state, role, lag }) => [state, role, lag])).to.deep.equal([
      ['up', 'leader', 0],
      ['up', 'installing', 0],
      ['up', 'repairing', 35],
    ]);
    const problems = [
      'n3 has corrupt data and cannot vote until it has resynced: log quarantined as log.damaged-1; waiting for n2',
      'n2 is far behind and is receiving a snapshot of s0',
      'losing any of n1 n2 stops locks (c), queues (s0)',
    ];
    expect(await runForResult(context, 'health')).to.deep.equal({ healthy: false, problems });
    expect(await runForResult(context, 'status')).to.deep.include({ warnings: problems });
  });

  it('fails with UNREACHABLE if no node responds', async () => {
    const context = createCommandContext(new FakeCluster({ status: statusWithNodesDown('n1', 'n2', 'n3') }));
    for (const line of ['nodes', 'status', 'health', 'groups'])
      expect(await runForErrorCode(context, line)).to.equal('UNREACHABLE');
  });

  it('sends `log` to the leader of the focused Raft group, or to the node given by @node', async () => {
    const rows = [{ index: 1, term: 1, kind: 'noop', session: null, command: '', bytes: 0, on: ['n1'] }];
    const cluster = new FakeCluster({ log: rows, status: statusWithNodesDown() });
    const context = createCommandContext(cluster);
    expect(await runLine(context, 'log')).to.deep.include({
      result: rows,
      node: 'n1',
      group: 's0',
      term: null,
      index: null,
    });
    await runForResult(context, 'log 5 --from 3 --group c @n2');
    const logs = cluster.requests.filter((request) => request.name === 'log');
    expect(logs.map((request) => request.argument)).to.deep.equal([
      { group: 's0', count: 20, from: null },
      { group: 'c', count: 5, from: 3 },
    ]);
    expect(logs.map((request) => request.options?.node)).to.deep.equal(['n1', 'n2']);
  });

  it('sends `transfer` to the leader of one Raft group, or of every Raft group with --all', async () => {
    const respond = ({ argument }: { argument: unknown }) => ({ ...(argument as object), from: 'n1', term: 4 });
    const cluster = new FakeCluster({ transfer: respond, status: statusWithNodesDown() });
    const context = createCommandContext(cluster);
    expect(await runForResult(context, 'transfer n2')).to.deep.equal({ group: 's0', from: 'n1', to: 'n2', term: 4 });
    expect(await runForResult(context, 'transfer n2 --all')).to.deep.equal([
      { group: 'c', from: 'n1', to: 'n2', term: 4 },
      { group: 's0', from: 'n1', to: 'n2', term: 4 },
    ]);
    expect(await runForResult(context, 'transfer n1 --all')).to.deep.equal([]);
    expect(await runForErrorCode(context, 'transfer n9')).to.equal('UNKNOWN_NODE');
    const transfers = cluster.requests.filter((request) => request.name === 'transfer');
    expect(transfers.map((request) => request.options?.node)).to.deep.equal(['n1', 'n1', 'n1']);
  });

  it('lists sessions, shows one session, and kills a session only with --yes', async () => {
    const reported = [{ id: 14, client: 'client01', node: 'n1', ttl: 10_000, age: 5, locks: 0, inflight: 0, more: 1 }];
    const cluster = new FakeCluster({ sessions: reported, 'session.close': true });
    const context = createCommandContext(cluster);
    const row = {
      id: 14,
      client: 'client01',
      user: null,
      address: null,
      node: 'n1',
      ttl: 10_000,
      age: 5,
      locks: 0,
      inflight: 0,
      host: null,
      pid: null,
      secret: null,
    };
    expect(await runForResult(context, 'sessions')).to.deep.equal([row]);
    expect(await runForResult(context, 'session 14')).to.deep.equal(row);
    expect(await runForErrorCode(context, 'session 15')).to.equal('INVALID');
    expect(await runForErrorCode(context, 'session 14 kill')).to.equal('CONFIRM');
    expect(cluster.requests.some((request) => request.name === 'session.close')).to.equal(false);
    expect(await runForResult(context, 'session 14 kill --yes')).to.deep.equal(row);
    expect(cluster.requests.at(-1)).to.deep.include({ name: 'session.close', argument: [14] });
  });

  it('fetches all pages of `sessions`', async () => {
    const reported = Array.from({ length: 2500 }, (_, i) => ({ id: i + 1 }));
    const pages = ({ argument }: RecordedRequest) => {
      const { after } = argument as { after: number };
      return reported.slice(after, after + 1000);
    };
    expect(await runForResult(createCommandContext(new FakeCluster({ sessions: pages })), 'sessions')).to.have.length(
      2500,
    );
  });
});

describe('CLI commands for local nodes', () => {
  it('forwards kill, start, stop, restart, pause and resume to the supervisor', async () => {
    const supervisor = new FakeSupervisor();
    const context = createCommandContext(new FakeCluster(), supervisor);
    expect(await runForResult(context, 'kill n2')).to.deep.equal({ node: 'n2', state: 'killed', pid: null });
    for (const verb of ['start', 'stop', 'restart', 'pause', 'resume']) await runForResult(context, `${verb}(n1)`);
    expect(supervisor.requests.map(([verb]) => verb)).to.deep.equal([
      'kill',
      'start',
      'stop',
      'restart',
      'pause',
      'resume',
    ]);
  });

  it('fails without a supervisor, or for a node that the supervisor does not manage', async () => {
    expect(await runForErrorCode(createCommandContext(new FakeCluster()), 'kill n1')).to.equal('NO_KEEPER');
    const { error } = await runLine(createCommandContext(new FakeCluster(), new FakeSupervisor()), 'kill m1');
    expect(error).to.deep.include({ code: 'UNKNOWN_NODE', details: { node: 'm1', suggestion: 'n1' } });
  });

  it('restarts a local node even if the cluster is unreachable', async () => {
    const context = createCommandContext(new ConcordError('UNREACHABLE'), new FakeSupervisor());
    expect(await runForResult(context, 'restart n1')).to.deep.include({ node: 'n1' });
  });

  it('fails with an indefinite CANCELLED error if aborted, and with TIMEOUT if the supervisor does not respond', async () => {
    const supervisor = new FakeSupervisor();
    supervisor.control = () => new Promise(() => {});
    const controller = new AbortController();
    const pending = executeLine('stop n1', createCommandContext(new FakeCluster(), supervisor), controller.signal);
    controller.abort();
    expect((await pending).error).to.include({ code: 'CANCELLED', definite: false });
    expect(
      (await runLine(createCommandContext(new FakeCluster(), supervisor), 'stop n1 --timeout 5ms')).error,
    ).to.include({
      code: 'TIMEOUT',
    });
  });
});

describe('CLI commands that control the REPL', () => {
  it('routes all later commands to a node with `use`, and a single command with @node', async () => {
    const cluster = new FakeCluster({ 'queue.size': 3 });
    const context = createCommandContext(cluster);
    expect(await runLine(context, 'use n2')).to.deep.include({ result: { node: 'n2' }, ms: null });
    for (const line of ['size', 'size @n3', 'use auto', 'size']) await runForResult(context, line);
    expect(cluster.requests.map((request) => request.options?.node)).to.deep.equal(['n2', 'n3', undefined]);
    expect(await runForErrorCode(context, 'use n9')).to.equal('UNKNOWN_NODE');
    expect(await runForErrorCode(context, 'size @n9')).to.equal('UNKNOWN_NODE');
    expect(context.view.use).to.equal('auto');
  });

  it('accepts a Raft group, a queue name or `auto` in `focus`, and notifies listeners', async () => {
    const context = createCommandContext(new FakeCluster({ status: statusWithNodesDown() }));
    const focusChanges: string[] = [];
    context.view.onChange(() => focusChanges.push(context.view.focus));
    expect(await runForResult(context, 'focus c')).to.deep.equal({ group: 'c' });
    expect(await runForResult(context, 'focus jobs')).to.deep.equal({ group: 's0' });
    expect(await runForResult(context, 'focus auto')).to.deep.equal({ group: 's0' });
    expect(await runForErrorCode(context, 'focus s7')).to.equal('NO_SUCH_GROUP');
    expect(focusChanges).to.deep.equal(['c', 's0', 'auto']);
  });

  it('shows `help` without a reachable cluster', async () => {
    const context = createCommandContext(new ConcordError('UNREACHABLE'));
    expect(await runForResult(context, 'help')).to.include({ word: null, usage: 'help [command]' });
    expect(await runForResult(context, 'help quit')).to.include({ word: 'exit', usage: 'exit' });
    expect(await runForErrorCode(context, 'help nonsense')).to.equal('UNKNOWN_WORD');
    expect(await runForResult(context, 'exit')).to.equal(null);
  });
});

describe('CLI error replies', () => {
  it('returns every failure as a reply with its error code and any known node, Raft group and term', async () => {
    const rejection = new ConcordError('NOT_LEADER', 'n2 leads', {
      details: { leader: 'n2', node: 'n1', group: 's0', term: 4 },
    });
    const { ms, ...rest } = await runLine(createCommandContext(new FakeCluster({ 'queue.size': rejection })), 'size');
    expect(ms).to.be.a('number');
    expect(rest).to.deep.equal({
      command: 'size',
      ok: false,
      result: null,
      error: {
        code: 'NOT_LEADER',
        message: 'n2 leads',
        definite: true,
        hint: rejection.hint,
        details: { leader: 'n2', node: 'n1', group: 's0', term: 4 },
      },
      node: 'n1',
      group: 's0',
      term: 4,
      index: null,
      parsed: parseCommand('size'),
    });
    expect(
      await runForErrorCode(createCommandContext(new FakeCluster({ 'queue.size': new TypeError('oops') })), 'size'),
    ).to.equal('INTERNAL');
    expect(await runForErrorCode(createCommandContext(new ConcordError('START_FAILED')), 'size')).to.equal(
      'START_FAILED',
    );
    expect(await runForErrorCode(createCommandContext(new FakeCluster()), 'nonsense')).to.equal('UNKNOWN_WORD');
    expect(await runForErrorCode(createCommandContext(new FakeCluster()), 'size --nonsense')).to.equal('USAGE');
  });

  it('returns an indefinite CANCELLED error promptly if a waiting command is aborted', async () => {
    const controller = new AbortController();
    const pending = executeLine(
      'dequeue --wait 1h',
      createCommandContext(new FakeCluster({ 'queue.dequeue': untilCancelled })),
      controller.signal,
    );
    setImmediate(() => controller.abort());
    expect((await pending).error).to.include({ code: 'CANCELLED', definite: false });
  });

  it('returns a definite CANCELLED error if the command is aborted before the cluster is connected', async () => {
    const context = { ...createCommandContext(new FakeCluster()), cluster: () => new Promise<never>(() => {}) };
    const controller = new AbortController();
    const pending = executeLine('enqueue 5', context, controller.signal);
    controller.abort();
    expect((await pending).error).to.include({ code: 'CANCELLED', definite: true });
  });

  it('rejects commands that modify state with NOT_ALLOWED in read-only mode', async () => {
    const cluster = new FakeCluster({ 'queue.size': 0 });
    const context = createCommandContext(cluster, new FakeSupervisor(), true);
    for (const line of ['enqueue 5', 'dequeue', 'transfer n2', 'kill n1', 'session 4 kill --yes'])
      expect(await runForErrorCode(context, line), line).to.equal('NOT_ALLOWED');
    expect(cluster.requests).to.be.empty;
    expect(await runForResult(context, 'size')).to.equal(0);
  });
});
