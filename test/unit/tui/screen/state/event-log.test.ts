/** Tests the TUI's event log, which has one line per cause and updates that line as the consequences occur. */
import { expect } from 'chai';
import type { GroupState, LockClient } from '../../../../../protocol/schema/node-state.js';
import { downEvent, groupState, leaderState, statusEvent, upEvent } from '../../../../support/tui/fake-cluster.js';
import { HeadlessScreen, healthyScreen } from '../../../../support/tui/headless-screen.js';

/** Returns the screen of a healthy cluster 10 s after its start, and a function that lists the events since then. */
function createEventLogFixture(): { screen: HeadlessScreen; newEvents: () => string[] } {
  const screen = healthyScreen().setProcesses(['n1'], ['n2'], ['n3']).advance(10_000);
  const before = screen.state.feed.length;
  return { screen, newEvents: () => screen.eventTexts(before) };
}

/** Status events in which n2 has been the leader of both Raft groups for `since_ms`. */
const n2TakeoverEvents = (since_ms = 0) => [
  statusEvent('n2', { c: leaderState('n2', { term: 4, since_ms }), s0: leaderState('n2', { term: 8, since_ms }) }),
  statusEvent('n3', { c: groupState({ term: 4, leader: 'n2' }), s0: groupState({ term: 8, leader: 'n2' }) }),
];

describe('TUI event log', () => {
  it('logs a first event when every Raft group has a leader', () => {
    expect(healthyScreen().eventTexts()).to.deep.equal(['all 2 groups have a leader']);
  });

  it('logs a node that stops sending its status while the other nodes send frequent updates', () => {
    const { screen, newEvents } = createEventLogFixture();
    for (let commit = 1043; commit < 1093; commit++) {
      const s0 = { commit, applied: commit, last: commit };
      const sendStatus = (node: string, replica: GroupState) =>
        screen.observe({ kind: 'status', node, whole: false, state: { groups: { s0: replica } } });
      sendStatus('n1', leaderState('n1', s0));
      sendStatus('n2', groupState(s0));
      screen.clock.advance(100);
      if (commit % 10 === 0) screen.store.dispatch({ kind: 'tick' });
    }
    expect(newEvents()).to.have.lengthOf(1);
    expect(newEvents()[0]).to.match(/^n3 /);
  });

  it('logs a killed node in one line, and updates it with the new leader and the failover time', () => {
    const { screen, newEvents } = createEventLogFixture();
    screen.setProcesses(['n1', 'killed'], ['n2'], ['n3']).observe(downEvent('n1', 'ECONNRESET'));
    expect(newEvents()).to.deep.equal(['n1 was killed. Electing new leaders for its 2 groups']);
    screen.advance(340).observe(...n2TakeoverEvents(10));
    expect(newEvents()).to.deep.equal(['n1 was killed. n2 took over its 2 groups within 0.4s']);
    screen.advance(5000).observe(...n2TakeoverEvents(5000));
    expect(newEvents(), 'the failover time does not change').to.deep.equal([
      'n1 was killed. n2 took over its 2 groups within 0.4s',
    ]);
  });

  it('logs a restarted node, and how long it took to catch up', () => {
    const { screen, newEvents } = createEventLogFixture();
    screen.setProcesses(['n1'], ['n2'], ['n3', 'killed']).advance(3000);
    const [n1, n2] = [leaderState('n1', { commit: 9000 }), groupState({ commit: 9000 })];
    screen
      .observe(statusEvent('n1', { c: leaderState('n1', { term: 3 }), s0: n1 }), statusEvent('n2', { s0: n2 }))
      .advance(1000)
      .advance(1000);
    screen.setProcesses(['n1'], ['n2'], ['n3', 'starting']).setProcesses(['n1'], ['n2'], ['n3']);
    screen.observe(upEvent('n3'), statusEvent('n3', { s0: groupState({ commit: 2000 }) })).advance(100);
    expect(newEvents()).to.deep.equal(['n3 was killed', 'n3 is back and catching up']);
    screen.advance(1100).observe(statusEvent('n3', { s0: groupState({ commit: 9000 }) }));
    expect(newEvents()).to.deep.equal(['n3 was killed', 'n3 is back and caught up within 1.3s']);
  });

  it('logs no recovery of a node that only reconnects while it starts', () => {
    const { screen, newEvents } = createEventLogFixture();
    screen.setProcesses(['n1'], ['n2', 'starting'], ['n3']).observe(downEvent('n2', 'closed')).advance(100);
    screen.observe(upEvent('n2'), statusEvent('n2', { c: groupState({ term: 3 }), s0: groupState() }));
    screen.setProcesses(['n1'], ['n2'], ['n3']).advance(1000);
    expect(newEvents()).to.deep.equal([]);
  });

  it('logs that the Raft groups have no quorum when too few nodes are left', () => {
    const { screen, newEvents } = createEventLogFixture();
    screen.setProcesses(['n1', 'paused'], ['n2', 'paused'], ['n3']);
    expect(newEvents()).to.deep.equal([
      'n1 was paused. It led 2 groups',
      'n2 was paused',
      'no quorum for all 2 groups without n1 and n2',
    ]);
  });

  it('logs why a node is unreachable, and that a node failed to start', () => {
    const screen = healthyScreen().advance(1000);
    screen.observe(downEvent('n3', 'ECONNRESET'), downEvent('n3', 'ECONNREFUSED'));
    expect(screen.eventTexts(1)).to.deep.equal(['this client has no connection to n3 (ECONNRESET)']);
    const lost = healthyScreen().advance(1000);
    const members = ['n1', 'n2', 'n3'].map((id) => ({ id, address: '', connected: id !== 'n3', leaving: false }));
    for (const node of ['n1', 'n2']) lost.observe({ kind: 'status', node, whole: false, state: { members } });
    lost.observe(downEvent('n3', 'ECONNRESET'));
    expect(lost.eventTexts(1), 'no peer reaches it either').to.deep.equal(['n3 is unreachable (ECONNRESET)']);
    expect(
      new HeadlessScreen().setProcesses(['n1', 'starting']).setProcesses(['n1', 'failed']).eventTexts(),
    ).to.deep.equal(['n1 failed to start: process exited unexpectedly']);
  });

  it('logs leader changes in a healthy cluster, and merges changes that are close in time', () => {
    const { screen, newEvents } = createEventLogFixture();
    screen.observe(statusEvent('n1', { c: groupState({ term: 4, leader: 'n2' }), s0: leaderState('n1') }));
    screen.observe(statusEvent('n2', { c: leaderState('n2', { term: 4 }), s0: groupState() }));
    expect(newEvents()).to.deep.equal(['n2 took over c']);
    screen
      .advance(500)
      .observe(
        statusEvent('n1', { c: groupState({ term: 4, leader: 'n2' }), s0: groupState({ term: 8, leader: 'n2' }) }),
      );
    screen.observe(...n2TakeoverEvents().slice(0, 1));
    expect(newEvents()).to.deep.equal(['n2 took over 2 groups']);
  });

  it('logs a node with corrupt data, the peer that it waits for, and when it can vote again', () => {
    const { screen, newEvents } = createEventLogFixture();
    const damaged = [{ part: 'log', aside: 'log.damaged-1' }] as const;
    const repairingGroups = { c: groupState({ term: 3, repairing: true }), s0: groupState({ repairing: true }) };
    const corruptionEvent =
      'n3 has corrupt data and cannot vote until it has resynced: log quarantined as log.damaged-1';
    screen.observe(statusEvent('n3', repairingGroups, { repair: { unheard: ['n2'], damaged } }));
    expect(screen.condition('n3')).to.equal('repairing');
    expect(newEvents()).to.deep.equal([`${corruptionEvent}; waiting for n2`]);
    screen.observe(statusEvent('n3', repairingGroups, { repair: { unheard: [], damaged } }));
    screen.observe(statusEvent('n3', { c: groupState({ term: 3 }), s0: groupState() }));
    expect(newEvents()).to.deep.equal([corruptionEvent, 'n3 has resynced and can vote again']);
  });

  it('logs once that a lagging node installed a snapshot, with its size and duration', () => {
    const { screen, newEvents } = createEventLogFixture();
    screen.observe(statusEvent('n3', { s0: groupState({ installing: true }) }));
    expect(screen.condition('n3')).to.equal('installing');
    expect(newEvents()).to.deep.equal(['n3 is far behind and is receiving a snapshot of s0']);
    const installed = { index: 8881, bytes: 1_234_567, ms: 412 };
    for (let times = 0; times < 2; times++)
      screen.observe(statusEvent('n3', { s0: groupState({ installed }) })).advance(4000);
    expect(newEvents()).to.deep.equal(['n3 was far behind and installed a snapshot of s0: 1.2 MB in 0.4s']);
    const first = new HeadlessScreen().observe(upEvent('n3'), statusEvent('n3', { s0: groupState({ installed }) }));
    expect(first.eventTexts(), 'a snapshot that completed before the TUI started is not logged').to.deep.equal([]);
  });

  it('logs a snapshot that keeps failing once, with its cause', () => {
    const { screen, newEvents } = createEventLogFixture();
    const report = (installing: boolean, failures: number) => {
      const incoming = { from: 'n1', bytes: 0, failures, problem: failures === 0 ? null : ('space' as const) };
      screen.observe(statusEvent('n3', { s0: groupState({ installing, incoming }) })).advance(4000);
    };
    for (let failures = 0; failures < 5; failures++) {
      report(true, failures);
      report(false, failures + 1);
    }
    expect(newEvents()).to.deep.equal([
      'n3 is far behind and is receiving a snapshot of s0',
      'n3 is not catching up in s0: its snapshot does not fit on the disk',
    ]);
  });

  it('logs a failed snapshot if nothing else in the status has changed', () => {
    const { screen, newEvents } = createEventLogFixture();
    const s0 = screen.state.nodes['n3']?.groups['s0'] as GroupState;
    const incoming = { from: 'n1', bytes: 0, failures: 1, problem: 'space' } as const;
    screen.observe({ kind: 'status', node: 'n3', whole: false, state: { groups: { s0: { ...s0, incoming } } } });
    expect(newEvents()).to.deep.equal(['n3 is not catching up in s0: its snapshot does not fit on the disk']);
  });

  it('adds up the snapshots that a node installs in quick succession', () => {
    const { screen, newEvents } = createEventLogFixture();
    const installed = groupState({ installed: { index: 8881, bytes: 1_000_000, ms: 412 } });
    screen.observe(statusEvent('n3', { c: groupState(), s0: installed }));
    screen.observe(statusEvent('n3', { c: groupState({ installing: true }), s0: installed }));
    expect(screen.eventTexts(-1)[0]).to.match(/snapshot of s0: 1.* MB in 0.4s. It is still receiving c$/);
    screen.observe(statusEvent('n3', { c: installed, s0: installed }));
    expect(newEvents().join()).to.match(/^n3 was far behind and installed a snapshot of c and s0: 2.* MB in 0.4s$/);
  });

  it('logs a node that is isolated by an injected partition, and the resulting failover', () => {
    const { screen, newEvents } = createEventLogFixture();
    const partition = (node: string, ...peers: string[]) => {
      const faults = peers.map((peer) => ({ fault: 'partition', peer, way: 'both', ms: null, percent: null }) as const);
      screen.observe({ kind: 'status', node, whole: false, state: { faults } });
    };
    partition('n2', 'n1');
    partition('n1', 'n2', 'n3');
    partition('n3', 'n1');
    expect(newEvents()).to.deep.equal(['n1 is isolated by an injected fault. Electing new leaders for its 2 groups']);
    screen
      .advance(800)
      .observe(...n2TakeoverEvents(0))
      .advance(5000);
    for (const id of ['n1', 'n2', 'n3']) partition(id);
    expect(newEvents()).to.deep.equal([
      'n1 is isolated by an injected fault. n2 took over its 2 groups within 0.9s',
      'n1 is back and caught up within 0.1s',
    ]);
  });

  it('logs no fault event while the nodes report the start or end of an isolation one by one', () => {
    const { screen, newEvents } = createEventLogFixture();
    const partition = (node: string, ...peers: string[]) => {
      const faults = peers.map((peer) => ({ fault: 'partition', peer, way: 'both', ms: null, percent: null }) as const);
      screen.observe({ kind: 'status', node, whole: false, state: { faults } }).advance(1000);
    };
    for (const id of ['n1', 'n2', 'n3']) partition(id);
    partition('n2', 'n3');
    partition('n3', 'n1', 'n2');
    partition('n1', 'n3');
    for (const id of ['n3', 'n1', 'n2']) partition(id);
    expect(newEvents().filter((text) => /^injected|^all injected/.test(text))).to.deep.equal([]);
  });

  it('logs a join once, however many nodes list the new member', () => {
    const { screen, newEvents } = createEventLogFixture();
    const members = ['n1', 'n2', 'n3', 'n4'].map((id) => ({ id, address: '', connected: true, leaving: false }));
    for (const node of ['n1', 'n2', 'n3']) screen.observe({ kind: 'status', node, whole: false, state: { members } });
    expect(newEvents()).to.deep.equal(['n4 has joined the cluster']);
  });

  it('logs when a disk is nearly full, is full, and has free space again', () => {
    const { screen, newEvents } = createEventLogFixture();
    for (const space of ['low', 'full', 'ok'] as const)
      screen.observe({ kind: 'status', node: 'n2', whole: false, state: { space } });
    expect(newEvents()).to.deep.equal([
      'the disk of n2 is nearly full',
      'the disk of n2 is full: writes succeed only where a majority of the replicas has space',
      'n2 has free disk space again',
    ]);
  });

  it('logs few events for clients that take turns waiting for a lock that this TUI holds', () => {
    const { screen, newEvents } = createEventLogFixture();
    const own = { name: 'deploy', mode: 'x', since_ms: 0, held: 1, holders: [{ session: 12, client: 'me' }] } as const;
    screen.store.dispatch({ kind: 'session', session: { id: 12, state: 'open' }, heldLocks: ['deploy'] });
    for (let turn = 0; turn < 40; turn++)
      for (const queue of [[{ session: 20 + turn, client: `w${turn}` }], []]) {
        const locks = [{ ...own, waiting: queue.length, queue }];
        screen.observe({ kind: 'status', node: 'n1', whole: false, state: { locks } }).advance(100);
      }
    const events = newEvents();
    expect([events.length <= 6, events[0]?.split(' ')[0]], events.join()).to.deep.equal([true, 'w0']);
  });

  it('logs the clients that wait for a lock that this TUI holds', () => {
    const { screen, newEvents } = createEventLogFixture();
    const exclusiveLock = { mode: 'x', since_ms: 0, held: 1 } as const;
    const other = { ...exclusiveLock, name: 'build', holders: [{ session: 13, client: 'ci-8' }] };
    const own = { ...exclusiveLock, name: 'deploy', holders: [{ session: 12, client: 'me' }] };
    const setWaiters = (...queue: LockClient[]) => {
      const locks = [
        { ...other, waiting: 1, queue: [{ session: 14, client: 'ci-9' }] },
        { ...own, waiting: queue.length, queue },
      ];
      screen.observe({ kind: 'status', node: 'n1', whole: false, state: { locks } });
    };
    screen.store.dispatch({ kind: 'session', session: { id: 12, state: 'open' }, heldLocks: ['deploy'] });
    setWaiters();
    expect(newEvents(), "waiters for another client's lock are not logged").to.deep.equal([]);
    setWaiters({ session: 12, client: 'me' });
    expect(newEvents(), 'its own conversion is not logged').to.deep.equal([]);
    setWaiters();
    setWaiters({ session: 13, client: 'ci-8' });
    expect(newEvents()).to.deep.equal(['ci-8 is waiting for the lock deploy, which you hold']);
    for (let times = 0; times < 2; times++) {
      setWaiters({ session: 13, client: 'ci-8' }, { session: 14, client: 'ci-9' });
      screen.advance(4000);
    }
    expect(newEvents(), 'once').to.deep.equal(['ci-8 and ci-9 are waiting for the lock deploy, which you hold']);
  });
});
