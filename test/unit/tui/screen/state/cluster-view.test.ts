/** Tests the cluster state that the TUI derives from status events: leaders, reachable nodes and stale values. */
import { expect } from 'chai';
import type { NodeEvent } from '../../../../../protocol/client/types.js';
import { selectSafety } from '../../../../../tui/screen/state/cluster-safety.js';
import { selectGroup } from '../../../../../tui/screen/state/group-summaries.js';
import { selectQueues } from '../../../../../tui/screen/state/queue-rows.js';
import { isLive, UNRESPONSIVE_AFTER_MS } from '../../../../../tui/screen/state/selectors.js';
import { describeNode } from '../../../../../tui/screen/view/node-display.js';
import { QUEUE_PANEL } from '../../../../../tui/screen/view/queue-panel.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import {
  addressOf,
  downEvent,
  groupState,
  leaderState,
  statusEvent,
  upEvent,
} from '../../../../support/tui/fake-cluster.js';
import { HeadlessScreen, healthyScreen } from '../../../../support/tui/headless-screen.js';

describe('cluster state in the TUI', () => {
  it("reports a Raft group's leader, its term and when it was elected", () => {
    const summary = selectGroup(healthyScreen().state, 's0');
    expect(summary).to.include({ leader: 'n1', term: 7, voters: 3, alive: 3, majority: 2 });
    expect(healthyScreen().clock.now() - (summary?.leaderSince ?? 0)).to.equal(252_000);
  });

  it("merges a status delta into the node's previous status", () => {
    const screen = healthyScreen().observe({
      kind: 'status',
      node: 'n2',
      whole: false,
      state: { clients: 9, groups: { s0: groupState({ commit: 1050 }) } },
    });
    const { told, groups } = screen.node('n2');
    expect([told.clients, told.sessions]).to.deep.equal([9, 2]);
    expect([groups['s0']?.commit, groups['c']?.commit]).to.deep.equal([1050, 17]);
  });

  it('shows a member as connecting if only other nodes have reported it', () => {
    const screen = new HeadlessScreen().observe(upEvent('n1'), statusEvent('n1', { s0: leaderState('n1') }));
    expect(screen.condition('n3')).to.equal('connecting');
    expect(screen.node('n3').address).to.equal(addressOf('n3'));
  });

  it('drops a removed member only once it has no local process and no other node lists it', () => {
    const members = (...ids: string[]) =>
      ids.map((id) => ({ id, address: addressOf(id), connected: true, leaving: false }));
    const statusWithoutN3 = (node: string): NodeEvent => ({
      ...{ kind: 'status', node, whole: false },
      state: { members: members('n1', 'n2') },
    });
    const screen = healthyScreen().setProcesses(['n1'], ['n2'], ['n3']);
    screen.observe(statusWithoutN3('n1'), { kind: 'gone', node: 'n3' });
    expect(screen.condition('n3')).to.equal('connecting');
    screen.setProcesses(['n1'], ['n2']);
    expect(screen.condition('n3'), 'n2 still lists n3').to.equal('connecting');
    screen.observe(statusWithoutN3('n2'));
    expect(Object.keys(screen.state.nodes)).to.deep.equal(['n1', 'n2']);
    expect(screen.eventTexts()).to.include('n3 has left the cluster');
  });

  it('forgets a Raft group of which a node is no longer a member', () => {
    const screen = healthyScreen().observe({
      kind: 'status',
      node: 'n2',
      whole: false,
      state: { groups: { s0: null } },
    });
    expect([screen.condition('n2'), Object.keys(screen.node('n2').groups)]).to.deep.equal(['no-replica', ['c']]);
  });

  it('shows a node as lagging only if it lacks log entries that the other nodes had a second ago', () => {
    const look = createTheme({ ascii: false, colour: false });
    const screen = healthyScreen().advance(1000);
    const missing = () => describeNode(screen.state, screen.node('n3'), look).missingEntries;
    const behind = { ...groupState({ commit: 1045 }) };
    screen.observe(statusEvent('n1', { s0: leaderState('n1', { commit: 1050 }) }), statusEvent('n3', { s0: behind }));
    expect(missing()).to.equal(0);
    expect([screen.advance(1000) && missing(), screen.advance(1000) && missing()]).to.deep.equal([0, 5]);
  });

  it('marks the values of a down node as stale since the time it went down', () => {
    const screen = healthyScreen().observe(downEvent('n3', 'ECONNRESET')).advance(3200);
    expect(screen.condition('n3')).to.equal('down');
    expect(screen.staleFor_ms('n3')).to.equal(3200);
    expect(screen.staleFor_ms('n1')).to.equal(null);
  });

  it('keeps the start time of an outage across failed reconnects', () => {
    const screen = healthyScreen()
      .observe(downEvent('n3', 'ECONNRESET'))
      .advance(2000)
      .observe(downEvent('n3', 'ECONNREFUSED'))
      .advance(1000);
    expect(screen.staleFor_ms('n3')).to.equal(3000);
    expect(screen.node('n3').reason).to.equal('ECONNREFUSED');
    expect(screen.observe(upEvent('n3')).staleFor_ms('n3'), 'stale until the node sends a status').to.equal(3000);
    expect(screen.observe(statusEvent('n3', { s0: groupState() })).staleFor_ms('n3')).to.equal(null);
  });

  it('shows a node as connecting, not down, if it refuses connections right after its start', () => {
    const screen = new HeadlessScreen()
      .setProcesses(['n1', 'starting'])
      .observe(downEvent('n1', 'ECONNREFUSED'))
      .setProcesses(['n1']);
    expect(screen.observe(downEvent('n1', 'ECONNREFUSED')).condition('n1')).to.equal('connecting');
    screen.advance(1000).observe(downEvent('n1', 'ECONNREFUSED'));
    expect(screen.condition('n1')).to.equal('down');
  });

  it('shows a restarted node as connecting until it sends a new status', () => {
    const screen = healthyScreen()
      .setProcesses(['n1'], ['n2'], ['n3', 'killed'])
      .observe(downEvent('n3', 'ECONNRESET'))
      .advance(5000);
    expect(screen.setProcesses(['n1'], ['n2'], ['n3']).condition('n3')).to.equal('connecting');
    screen.observe(statusEvent('n1', { s0: leaderState('n1', { commit: 1100 }) })).advance(UNRESPONSIVE_AFTER_MS);
    expect(screen.observe(upEvent('n3')).condition('n3'), 'the last status is stale').to.equal('connecting');
    expect(screen.observe(statusEvent('n3', { s0: groupState() })).condition('n3')).to.equal('follower');
  });

  it('marks a paused process as stale although its connection is open', () => {
    const screen = healthyScreen().setProcesses(['n1'], ['n2'], ['n3', 'paused']).advance(1500);
    expect([screen.condition('n3'), screen.staleFor_ms('n3')]).to.deep.equal(['paused', 1500]);
  });

  it('marks a node as unresponsive if it sends no status while the others commit entries, but not in an idle cluster', () => {
    const screen = healthyScreen().advance(UNRESPONSIVE_AFTER_MS * 5);
    expect(screen.condition('n3')).to.equal('follower');
    screen.observe(statusEvent('n1', { s0: leaderState('n1', { commit: 1100 }) })).advance(UNRESPONSIVE_AFTER_MS - 100);
    expect(screen.condition('n3')).to.equal('follower');
    screen.advance(100);
    expect([screen.condition('n3'), isLive(screen.state, screen.node('n3'))]).to.deep.equal(['silent', false]);
  });

  it('does not mark a lagging node as unresponsive while it still sends its status', () => {
    const screen = healthyScreen().observe(statusEvent('n1', { s0: leaderState('n1', { commit: 9000 }) }));
    for (let commit = 1043; commit < 1053; commit++) {
      screen
        .advance(UNRESPONSIVE_AFTER_MS / 2)
        .observe({ kind: 'status', node: 'n3', whole: false, state: { groups: { s0: groupState({ commit }) } } });
    }
    expect(screen.condition('n3')).to.equal('follower');
  });

  it('shows the process state of a node that is not running, instead of its connection state', () => {
    const conditions = (['starting', 'stopping', 'stopped', 'killed', 'failed'] as const).map((state) =>
      new HeadlessScreen().setProcesses(['n1', state]).condition('n1'),
    );
    expect(conditions).to.deep.equal(['starting', 'stopping', 'stopped', 'killed', 'failed']);
  });

  it('counts a voter as alive if the TUI cannot reach it but the other nodes can', () => {
    const screen = healthyScreen().observe(downEvent('n3', 'ETIMEDOUT'));
    expect(selectSafety(screen.state)).to.include({ level: 'safe', alive: 3 });
    const members = ['n1', 'n2', 'n3'].map((id) => ({
      id,
      address: addressOf(id),
      connected: id !== 'n3',
      leaving: false,
    }));
    for (const id of ['n1', 'n2']) screen.observe({ kind: 'status', node: id, whole: false, state: { members } });
    expect(selectSafety(screen.state)).to.include({ level: 'edge', alive: 2 });
  });

  it('stops counting a voter as alive if it still knows no leader two seconds after a leader was reported', () => {
    const withLeaderlessVoter = (since_ms: number) =>
      healthyScreen()
        .observe(statusEvent('n1', { s0: leaderState('n1', { since_ms }) }))
        .observe(statusEvent('n3', { s0: groupState({ leader: '' }) }));
    for (const since_ms of [100, 60_000]) {
      const screen = withLeaderlessVoter(since_ms);
      const safetyAfter = (ms: number) => selectSafety(screen.advance(ms).state).level;
      expect(safetyAfter(1000), 'the voter may not know the leader yet, or the leader may be down').to.equal('safe');
      expect(safetyAfter(1000)).to.equal('edge');
    }
  });

  it("reports no leader if the leader's process is known to be killed", () => {
    const screen = healthyScreen().setProcesses(['n1', 'killed'], ['n2'], ['n3']);
    expect(selectGroup(screen.state, 's0')?.leader).to.equal('');
  });

  it("shows which leader a node follows, and reports that leader's missing status only if it is down", () => {
    const screen = healthyScreen();
    const line = () =>
      describeNode(screen.state, screen.node('n3'), createTheme({ ascii: false, colour: false })).description;
    expect(line()).to.equal('following n1 for 4m 12s');
    screen.observe(statusEvent('n3', { s0: groupState({ term: 8, leader: 'n2' }) }));
    expect(line(), 'n2 has not reported itself as leader').to.equal('following n2');
    screen.observe(downEvent('n2', 'ECONNRESET'));
    expect(line()).to.equal('no status from its leader n2');
  });

  it('shows the ready, delayed and blocked jobs of a queue as separate counts', () => {
    const counts = { ready: 2, delayed: 7, blocked: 4, taken: 1, dead: 0 };
    const jobs = { name: 'jobs', ...counts, came: 10, left: 0, workers: 0, clients: [] };
    const { state } = healthyScreen().observe({ kind: 'status', node: 'n1', whole: false, state: { queues: [jobs] } });
    const textOf = (row: readonly { readonly text: string }[]) =>
      row
        .map(({ text }) => text)
        .join('')
        .trim()
        .replaceAll(/ +/g, ' ');
    const look = createTheme({ ascii: false, colour: false });
    const table = (width: number) => QUEUE_PANEL.renderTable(state, { width, offset: 0, rows: 2 }, look).map(textOf);
    expect(table(50)).to.deep.equal(['QUEUE READY DELAYED BLOCKED TAKEN DEAD', 'jobs 2 3 4 1 0']);
    expect(table(36)).to.deep.equal(['QUEUE READY BLOCKED TAKEN DEAD', 'jobs 2 4 1 0']);
    expect(textOf(QUEUE_PANEL.renderSummary(state, look))).to.equal('jobs 2 ready 3 delayed 4 blocked 1 taken 0/s');
  });

  it("keeps the last reported queue counts while the queue's shard has no leader", () => {
    const jobs = { name: 'jobs', ready: 7, delayed: 0, taken: 0, dead: 0, came: 9, left: 2, workers: 0, clients: [] };
    const screen = healthyScreen().observe({ kind: 'status', node: 'n1', whole: false, state: { queues: [jobs] } });
    const ready = () => selectQueues(screen.state).map((queue) => queue.ready);
    expect(ready()).to.deep.equal([7]);
    screen.advance(1000).setProcesses(['n1', 'killed'], ['n2'], ['n3']);
    expect(ready(), 'no message can be delivered without a leader').to.deep.equal([7]);
    screen.advance(60_000);
    expect(ready()).to.deep.equal([7]);
    screen.observe(statusEvent('n2', { s0: leaderState('n2', { term: 8 }) }));
    expect(ready(), 'the new leader reports no queues').to.deep.equal([]);
  });

  it('reports "no data lost" after a failover only if no other node was down', () => {
    const screen = healthyScreen().setProcesses(['n1'], ['n2'], ['n3']);
    const look = createTheme({ ascii: false, colour: false });
    const takeoverText = (id: string) => describeNode(screen.state, screen.node(id), look).failoverTexts[0];
    const leadershipEvents = (leader: string, other: string, term: number) => [
      statusEvent(leader, { c: leaderState(leader, { term }), s0: leaderState(leader, { term }) }),
      statusEvent(other, { c: groupState({ term, leader }), s0: groupState({ term, leader }) }),
    ];
    screen
      .setProcesses(['n1', 'killed'], ['n2'], ['n3'])
      .observe(downEvent('n1', 'ECONNRESET'), ...leadershipEvents('n2', 'n3', 8));
    expect(takeoverText('n1')).to.equal('n2 took over: no data lost');
    screen.setProcesses(['n1', 'killed'], ['n2', 'killed'], ['n3']).observe(downEvent('n2', 'ECONNRESET'));
    screen.setProcesses(['n1'], ['n2', 'killed'], ['n3']).observe(upEvent('n1'), ...leadershipEvents('n3', 'n1', 9));
    expect(takeoverText('n2')).to.equal('n3 took over');
    screen.advance(30_000).observe(...leadershipEvents('n3', 'n1', 9));
    expect(takeoverText('n2'), 'the text does not change over time').to.equal('n3 took over');
  });
});
