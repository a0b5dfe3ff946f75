/** The feed of events: a sentence for each cause, which grows with what follows from it. */
import { expect } from 'chai';
import type { GroupState, LockClient } from '../../protocol/node-state.js';
import { downEvent, groupState, leaderState, statusEvent, upEvent } from '../terminal/screen-world.js';
import { Watched, watched } from './watched-screen.js';

/** A healthy cluster some time after its start, and what happens from then on. */
function later(): { screen: Watched; news: () => string[] } {
  const screen = watched().processes(['n1'], ['n2'], ['n3']).pass(10_000);
  const before = screen.state.feed.length;
  return { screen, news: () => screen.feed(before) };
}

/** n2 leads both groups, since just now. */
const led = (since_ms = 0) => [
  statusEvent('n2', { c: leaderState('n2', { term: 4, since_ms }), s0: leaderState('n2', { term: 8, since_ms }) }),
  statusEvent('n3', { c: groupState({ term: 4, leader: 'n2' }), s0: groupState({ term: 8, leader: 'n2' }) }),
];

describe('TUI event log', () => {
  it('logs a first event when every Raft group has a leader', () => {
    expect(watched().feed()).to.deep.equal(['all 2 groups have a leader']);
  });

  it('logs a node that stops sending its status while the other nodes send frequent updates', () => {
    const { screen, news } = later();
    for (let commit = 1043; commit < 1093; commit++) {
      const s0 = { commit, applied: commit, last: commit };
      const tell = (node: string, replica: GroupState) =>
        screen.tell({ kind: 'status', node, whole: false, state: { groups: { s0: replica } } });
      tell('n1', leaderState('n1', s0));
      tell('n2', groupState(s0));
      screen.clock.advance(100);
      if (commit % 10 === 0) screen.store.dispatch({ kind: 'tick' });
    }
    expect(news()).to.have.lengthOf(1);
    expect(news()[0]).to.match(/^n3 /);
  });

  it('logs a killed node in one line, and updates it with the new leader and the failover time', () => {
    const { screen, news } = later();
    screen.processes(['n1', 'killed'], ['n2'], ['n3']).tell(downEvent('n1', 'ECONNRESET'));
    expect(news()).to.deep.equal(['n1 was killed. Electing new leaders for its 2 groups']);
    screen.pass(340).tell(...led(10));
    expect(news()).to.deep.equal(['n1 was killed. n2 took over its 2 groups within 0.4s']);
    screen.pass(5000).tell(...led(5000));
    expect(news(), 'the failover time does not change').to.deep.equal([
      'n1 was killed. n2 took over its 2 groups within 0.4s',
    ]);
  });

  it('logs a restarted node, and how long it took to catch up', () => {
    const { screen, news } = later();
    screen.processes(['n1'], ['n2'], ['n3', 'killed']).pass(3000);
    const [n1, n2] = [leaderState('n1', { commit: 9000 }), groupState({ commit: 9000 })];
    screen
      .tell(statusEvent('n1', { s0: n1 }), statusEvent('n2', { s0: n2 }))
      .pass(1000)
      .pass(1000);
    screen.processes(['n1'], ['n2'], ['n3', 'starting']).processes(['n1'], ['n2'], ['n3']);
    screen.tell(upEvent('n3'), statusEvent('n3', { s0: groupState({ commit: 2000 }) })).pass(100);
    expect(news()).to.deep.equal(['n3 was killed', 'n3 is back and catching up']);
    screen.pass(1100).tell(statusEvent('n3', { s0: groupState({ commit: 9000 }) }));
    expect(news()).to.deep.equal(['n3 was killed', 'n3 is back and caught up within 1.3s']);
  });

  it('logs that the Raft groups have no quorum when too few nodes are left', () => {
    const { screen, news } = later();
    screen.processes(['n1', 'paused'], ['n2', 'paused'], ['n3']);
    expect(news()).to.deep.equal(['n1 was paused: 2 of 2 groups have no quorum', 'n2 was paused']);
  });

  it('logs why a node is unreachable, and that a node failed to start', () => {
    const screen = watched().pass(1000);
    screen.tell(downEvent('n3', 'ECONNRESET'), downEvent('n3', 'ECONNREFUSED'));
    expect(screen.feed(1)).to.deep.equal(['n3 is unreachable (ECONNRESET)']);
    expect(new Watched().processes(['n1', 'starting']).processes(['n1', 'failed']).feed()).to.deep.equal([
      'n1 failed to start: process exited unexpectedly',
    ]);
  });

  it('logs leader changes in a healthy cluster, and merges changes that are close in time', () => {
    const { screen, news } = later();
    screen.tell(statusEvent('n1', { c: groupState({ term: 4, leader: 'n2' }), s0: leaderState('n1') }));
    screen.tell(statusEvent('n2', { c: leaderState('n2', { term: 4 }), s0: groupState() }));
    expect(news()).to.deep.equal(['n2 took over c']);
    screen
      .pass(500)
      .tell(statusEvent('n1', { c: groupState({ term: 4, leader: 'n2' }), s0: groupState({ term: 8, leader: 'n2' }) }));
    screen.tell(...led().slice(0, 1));
    expect(news()).to.deep.equal(['n2 took over 2 groups']);
  });

  it('logs a node with corrupt data, the peer that it waits for, and when it can vote again', () => {
    const { screen, news } = later();
    const damaged = [{ part: 'log', aside: 'log.damaged-1' }] as const;
    const broken = { c: groupState({ term: 3, repairing: true }), s0: groupState({ repairing: true }) };
    const found = 'n3 has corrupt data and cannot vote until it has resynced: log quarantined as log.damaged-1';
    screen.tell(statusEvent('n3', broken, { repair: { unheard: ['n2'], damaged } }));
    expect(screen.condition('n3')).to.equal('repairing');
    expect(news()).to.deep.equal([`${found}; waiting for n2`]);
    screen.tell(statusEvent('n3', broken, { repair: { unheard: [], damaged } }));
    screen.tell(statusEvent('n3', { c: groupState({ term: 3 }), s0: groupState() }));
    expect(news()).to.deep.equal([found, 'n3 has resynced and can vote again']);
  });

  it('logs once that a lagging node installed a snapshot, with its size and duration', () => {
    const { screen, news } = later();
    screen.tell(statusEvent('n3', { s0: groupState({ installing: true }) }));
    expect(screen.condition('n3')).to.equal('installing');
    expect(news()).to.deep.equal(['n3 is far behind and is receiving a snapshot of 1 group']);
    const installed = { index: 8881, bytes: 1_234_567, ms: 412 };
    for (let times = 0; times < 2; times++)
      screen.tell(statusEvent('n3', { s0: groupState({ installed }) })).pass(4000);
    expect(news()).to.deep.equal(['n3 was far behind and installed a snapshot of 1 group: 1.2 MB in 0.4s']);
    const first = new Watched().tell(upEvent('n3'), statusEvent('n3', { s0: groupState({ installed }) }));
    expect(first.feed(), 'a snapshot that completed before the TUI started is not logged').to.deep.equal([]);
  });

  it('logs a node that an injected partition isolates like a node that failed', () => {
    const { screen, news } = later();
    const cut = (node: string, ...peers: string[]) => {
      const faults = peers.map((peer) => ({ fault: 'partition', peer, way: 'both', ms: null, percent: null }) as const);
      screen.tell({ kind: 'status', node, whole: false, state: { faults } });
    };
    cut('n2', 'n1');
    cut('n1', 'n2', 'n3');
    cut('n3', 'n1');
    expect(news()).to.deep.equal(['n1 is isolated by an injected fault. Electing new leaders for its 2 groups']);
    screen
      .pass(800)
      .tell(...led(0))
      .pass(5000);
    for (const id of ['n1', 'n2', 'n3']) cut(id);
    expect(news()).to.deep.equal([
      'n1 is isolated by an injected fault. n2 took over its 2 groups within 0.9s',
      'n1 is back and caught up within 0.1s',
    ]);
  });

  it('logs when a disk is nearly full, is full, and has free space again', () => {
    const { screen, news } = later();
    for (const space of ['low', 'full', 'ok'] as const)
      screen.tell({ kind: 'status', node: 'n2', whole: false, state: { space } });
    expect(news()).to.deep.equal([
      'the disk of n2 is nearly full',
      'the disk of n2 is full: commands that need disk space are rejected',
      'n2 has free disk space again',
    ]);
  });

  it('logs the clients that wait for a lock that this TUI holds', () => {
    const { screen, news } = later();
    const one = { mode: 'x', since_ms: 0, held: 1 } as const;
    const other = { ...one, name: 'build', holders: [{ session: 13, client: 'ci-8' }] };
    const own = { ...one, name: 'deploy', holders: [{ session: 12, client: 'me' }] };
    const waited = (...queue: LockClient[]) => {
      const locks = [
        { ...other, waiting: 1, queue: [{ session: 14, client: 'ci-9' }] },
        { ...own, waiting: queue.length, queue },
      ];
      screen.tell({ kind: 'status', node: 'n1', whole: false, state: { locks } });
    };
    screen.store.dispatch({ kind: 'session', session: { id: 12, state: 'open' }, heldLocks: ['deploy'] });
    waited();
    expect(news(), "waiters for another client's lock are not logged").to.deep.equal([]);
    waited({ session: 13, client: 'ci-8' });
    expect(news()).to.deep.equal(['ci-8 is waiting for the lock deploy, which you hold']);
    for (let times = 0; times < 2; times++) {
      waited({ session: 13, client: 'ci-8' }, { session: 14, client: 'ci-9' });
      screen.pass(4000);
    }
    expect(news(), 'once').to.deep.equal(['ci-8 and ci-9 are waiting for the lock deploy, which you hold']);
  });
});
