/** Tests the sentences of the node panes, on the states that the replicas of a simulated Raft group go through. */
import { expect } from 'chai';
import { SCREEN_LIMITS } from '../../../../../tui/screen/state/screen-state.js';
import {
  addressOf,
  downEvent,
  groupState,
  leaderState,
  statusEvent,
  upEvent,
} from '../../../../support/tui/fake-cluster.js';
import { type HeadlessScreen, healthyScreen } from '../../../../support/tui/headless-screen.js';
import { WatchedGroup } from '../../../../support/tui/watched-group.js';

/** Returns a function that lists the lines that have been added since this call. */
function follow(screen: HeadlessScreen): (node?: string) => string[] {
  const { length } = screen.advance(1000).state.nodeLines;
  return (only) =>
    screen.state.nodeLines
      .slice(length)
      .flatMap(({ node, text }) => (only === undefined ? `${node} ${text}` : node === only ? text : []));
}

function contactEvent(node: string, lost: string) {
  const members = ['n1', 'n2', 'n3'].map((id) => ({
    id,
    address: addressOf(id),
    connected: id !== lost,
    leaving: false,
  }));
  return { kind: 'status', node, whole: false, state: { members } } as const;
}

describe('the lines of the node panes', () => {
  it('begin with the current leader, because the times of earlier votes are unknown', () => {
    const group = new WatchedGroup();
    group.report();
    const texts = group.screen.state.nodeLines.map(({ text }) => text);
    expect(texts[0]).to.match(/^won term 1, with n\d's vote$/);
    expect(texts.slice(1)).to.deep.equal(Array(2).fill(`follows ${group.first} in term 1`));
  });

  it('report each step of a failover once, on the node that took it', () => {
    const group = new WatchedGroup();
    group.report();
    const linesOf = follow(group.screen);
    const [old, next] = [group.first, group.diverge(1, 2, 1)];
    const voter = group.cluster.ids.find((id) => id !== old && id !== next);
    group.look();
    group.look();
    group.heal();
    group.look();
    expect(linesOf(next)).to.deep.equal([
      `no heartbeats from ${old}`,
      'campaigns for term 2',
      `won term 2, with ${voter}'s vote`,
    ]);
    expect(linesOf(voter)).to.deep.equal([`voted for ${next} in term 2`, `follows ${next} in term 2`]);
    expect(linesOf(old)).to.deep.equal([
      'stepped down: no majority answers',
      'seeks pre-votes for term 2',
      `follows ${next} in term 2`,
      'discarded its uncommitted entries 3-4',
    ]);
  });

  for (const isReversed of [false, true])
    it(`put a vote between the campaign and the win, if the ${isReversed ? 'voter' : 'winner'} reports first`, () => {
      const group = new WatchedGroup();
      group.report();
      const lines = follow(group.screen);
      const next = group.diverge(0, 0, 0);
      const voter = group.cluster.ids.find((id) => id !== group.first && id !== next) ?? '';
      for (const id of isReversed ? [voter, next] : [next, voter]) group.look(undefined, [id]);
      expect(lines().map((line) => line.split(' ')[1])).to.deep.equal(['no', 'campaigns', 'voted', 'won', 'follows']);
      const times = group.screen.state.nodeLines.map(({ wall }) => wall);
      expect(times).to.deep.equal(times.toSorted((a, b) => a - b));
    });

  it("put a win before its followers, although the winner's loss of contact was reported after them", () => {
    const screen = healthyScreen();
    const lines = follow(screen);
    const report = (id: string, s0: ReturnType<typeof groupState>) =>
      screen.observe({ kind: 'status', node: id, whole: false, state: { groups: { s0 }, histories: {} } });
    report('n3', groupState({ term: 8, leader: 'n2' })).observe(contactEvent('n2', 'n1'));
    report('n2', leaderState('n2', { term: 8 }));
    expect(lines()).to.deep.equal(['n2 lost contact with n1', 'n2 won term 8', 'n3 follows n2 in term 8']);
  });

  it('put a kill before the loss of contact, although the supervisor reports it later', () => {
    const screen = healthyScreen().setProcesses(['n1'], ['n2'], ['n3']);
    const lines = follow(screen);
    screen.observe(contactEvent('n2', 'n1')).advance(100).setProcesses(['n1', 'killed'], ['n2'], ['n3']);
    screen.advance(2000).setProcesses(['n1'], ['n2'], ['n3']).observe(contactEvent('n2', ''));
    expect(lines()).to.deep.equal(['n1 killed', 'n2 lost contact with n1', 'n1 started', 'n2 connected to n1']);
  });

  it('report the stop of a restart, which the supervisor reports as a new start', () => {
    const screen = healthyScreen();
    const linesOf = follow(screen);
    for (const state of ['running', 'stopping', 'starting', 'running'] as const) screen.setProcesses(['n1', state]);
    expect(linesOf('n1')).to.deep.equal(['stopped', 'started']);
  });

  it('report the exit and the restart of a node that has no supervisor', () => {
    const screen = healthyScreen();
    const linesOf = follow(screen);
    screen.observe(downEvent('n2', 'connection closed')).advance(3000);
    screen.observe(upEvent('n2'), statusEvent('n2', { s0: groupState() }, { started_ms: 500 }));
    expect(linesOf('n2')).to.deep.equal([
      'unreachable (connection closed)',
      'reachable again',
      'restarted',
      'connected to n1 and n3',
      'follows n1 in term 7',
    ]);
  });

  it('report the elections of nodes that report no history, as those of 0.5.0', () => {
    const screen = healthyScreen();
    const linesOf = follow(screen);
    const c = groupState({ term: 3 });
    for (const s0 of [groupState({ role: 'candidate', term: 8, leader: '' }), leaderState('n2', { term: 8 })])
      screen.observe(statusEvent('n2', { c, s0 }, { histories: {} }));
    expect(linesOf('n2')).to.deep.equal(['campaigns for term 8', 'won term 8']);
  });

  it('stay within their limit, and keep the lines of a quiet group', () => {
    const screen = healthyScreen();
    for (let term = 8; term < 8 + SCREEN_LIMITS.node_lines_max; term++)
      screen.advance(1000).observe(statusEvent('n2', { c: groupState({ term: 3 }), s0: groupState({ term }) }));
    const { nodeLines } = screen.state;
    expect(nodeLines.length).to.be.at.most(SCREEN_LIMITS.node_lines_max);
    expect(nodeLines.filter(({ group }) => group === 'c')).to.have.lengthOf(3);
    expect(nodeLines.at(-1)?.text).to.equal(`follows n1 in term ${7 + SCREEN_LIMITS.node_lines_max}`);
  });
});
