/** Tests the Raft panel on the states that the replicas of a simulated Raft group go through. */
import { expect } from 'chai';
import { displayedState } from '../../../../../tui/screen/rewind.js';
import { scrollRange } from '../../../../../tui/screen/view/console-rows.js';
import { RAFT_PANEL } from '../../../../../tui/screen/view/raft-panel.js';
import { paintRow } from '../../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { groupState, healthyEvents, statusEvent, upEvent } from '../../../../support/tui/fake-cluster.js';
import { HeadlessScreen, healthyScreen } from '../../../../support/tui/headless-screen.js';
import { panelLines, WatchedGroup, WIDTH } from '../../../../support/tui/watched-group.js';

const THEME = createTheme({ ascii: false, colour: false });

/** Returns the cells of a node's row, separated by single spaces. */
function cellsOf(text: string, id: string): string {
  const [, cells = ''] = new RegExp(`^${id} .* term \\d+ +│(.*?) commit`, 'm').exec(text) ?? [];
  return cells.match(/\[.+?]|[^\s[]+/g)?.join(' ') ?? '';
}

describe('the Raft panel', () => {
  it("shows a cut-off leader's entries beside those of its successor, and then their replacement", () => {
    const group = new WatchedGroup();
    const [old, next] = [group.first, group.diverge(3, 2, 2)];
    const divided = group.look();
    expect(cellsOf(divided, old)).to.equal('1 1 1 1 [1] [1]');
    expect(cellsOf(divided, next)).to.equal('1 1 1 1 2 2 2');
    expect(divided).to.include(`${old} will discard its uncommitted entries 5-6 when leader ${next} reaches it.`);
    expect(divided).to.include(`Term 2: ${next} campaigned because the heartbeats of leader ${old} stopped.`);
    expect(divided).to.match(new RegExp(`${next} won: ${next} and n\\d voted for it; ${old} did not answer\\.`));
    expect(divided).to.include(`${old} stepped down as leader of term 1: no majority answers.`);

    group.heal();
    const healed = group.look();
    expect(cellsOf(healed, old)).to.equal('1 1 1 1 2 2 2');
    expect(healed).to.include(`${old} discarded its uncommitted entries 5-6, and copied the leader's log.`);
    expect(healed).not.to.match(/will discard|stepped down|pre-vote/);
  });

  it('says why a forced timeout has started no election, also after the next heartbeat', () => {
    const group = new WatchedGroup();
    const [follower = ''] = group.cluster.followers();
    group.look();
    for (const id of [follower, group.first]) group.cluster.forceElectionTimeout(id);
    group.cluster.advance(600);
    const text = group.look().replace(/\s+/g, ' ');
    expect(text).to.match(/n\d lost the pre-vote for term 2: n\d and n\d refused \(still has a leader\)/);
    expect(text).to.include(`${group.first} did not campaign: a leader has no election timeout`);
    expect(JSON.stringify(group.screen.state))
      .to.include(`lost the pre-vote: ${group.first} still leads`)
      .and.include('ignored a forced timeout');
  });

  it('lists no answers in a rewind while a vote message is newer than the report of its node', () => {
    const group = new WatchedGroup();
    const [candidate = '', voter = ''] = group.cluster.followers();
    group.cluster.isolate(candidate);
    group.cluster.forceElectionTimeout(candidate);
    group.cluster.advance(10);
    group.look();
    const { state } = group.screen;
    const at = (state.nodes[voter]?.heard ?? 0) + 5;
    const request = { kind: 'pre-vote', term: 2, index: 1, count: 0, answer: '', refusal: 'leader' } as const;
    const receiver = { node: voter, role: 'follower', ownTerm: 1, timeout_ms: null, error_ms: 0 } as const;
    const records = [{ ...request, ...receiver, event: 'received', peer: candidate, at } as const];
    const raftMessages = { ...state.raftMessages, group: 's0', records };
    const textAt = (now: number) =>
      panelLines({ ...state, open: 'raft', raftMessages, now, past: { at: now, since: 0, log: null } }, 116).join('\n');
    expect(textAt(at - 1)).to.include('did not answer');
    expect(textAt(at)).to.include('have not yet reported').and.not.to.include('did not answer');
  });

  it('names a forced timeout as the cause of a campaign', () => {
    const group = new WatchedGroup();
    const followers = group.cluster.followers();
    group.cluster.isolate(group.first);
    for (const id of followers) {
      group.cluster.forceElectionTimeout(id);
      group.cluster.advance(100);
    }
    expect(group.look()).to.include(`Term 2: ${followers[1]} campaigned because its timeout was forced.`);
  });

  it('says that entries cannot commit while no node has a majority', () => {
    const group = new WatchedGroup();
    for (const id of group.cluster.ids) group.cluster.isolate(id);
    group.propose(group.first, 1);
    group.cluster.advance(3000);
    expect(group.look()).to.include(`${group.first} cannot commit entry 2: it reaches no majority.`);
  });

  it('keeps the point of divergence in view while the new leader appends many entries', () => {
    const group = new WatchedGroup();
    const next = group.diverge(150, 40, 900);
    const text = group.look();
    expect(text).to.match(/^log index +│… +151 +152 .*191 .*1052$/m);
    expect(cellsOf(text, group.first)).to.match(/^… 1 \[1] … \[1]$/);
    expect(cellsOf(text, next)).to.match(/^… 1 2 … 2 …( 2)+$/);
  });

  it("names the winner's majority even if those voters do not report, as after they have left the group", () => {
    const group = new WatchedGroup();
    expect(group.look(WIDTH, [group.first])).to.match(/won: n\d and n\d voted for it; n\d did not answer/);
  });

  it('never shows a follower ahead of its leader, although the follower has reported later', () => {
    const group = new WatchedGroup();
    group.look();
    group.propose(group.first, 2);
    expect(cellsOf(group.look(WIDTH, group.cluster.followers()), group.first)).to.equal('1 1 1');
  });

  it('gives the entries of each term one colour, which differs from that of the next term', () => {
    const group = new WatchedGroup();
    group.diverge(2, 2, 2);
    group.look();
    const theme = createTheme({ ascii: false, colour: true });
    const rows = RAFT_PANEL.renderTable(group.screen.state, { width: WIDTH, offset: 1, rows: 3 }, theme);
    const cells = rows.flatMap((row) => [...(paintRow(row, theme).split('│')[1] ?? '').matchAll(/(3\d)m\[?(\d)/g)]);
    const coloursOf = (term: string) => [...new Set(cells.flatMap((cell) => (cell[2] === term ? [cell[1]] : [])))];
    expect([coloursOf('1'), coloursOf('2')]).to.deep.equal([['36'], ['35']]);
  });

  it('names the voters that refuse, with their reason', () => {
    const group = new WatchedGroup();
    const [follower = ''] = group.cluster.followers();
    group.cluster.block(group.first, follower);
    group.cluster.advance(3000);
    expect(group.look(116)).to.match(
      new RegExp(
        `${follower} asks if it could win term 2 \\(pre-vote\\): n\\d and n\\d refused \\(still has a leader\\)`,
      ),
    );
  });

  it('still tells a failover after the new leader has transferred its leadership', () => {
    const group = new WatchedGroup();
    const next = group.diverge(0, 0, 0);
    const last = group.cluster.followers().find((id) => id !== group.first) ?? '';
    group.cluster.transferLeadership(next, last);
    group.cluster.advance(500);
    expect(group.look()).to.match(
      new RegExp(
        `Term 2: ${next} campaigned .* stopped\\.\\n.*\\nTerm 3: ${last} campaigned because leader ${next} transferred`,
      ),
    );
  });

  it("shows each replica's true terms and commit index within its width, for random divergences", () => {
    for (let seed = 1; seed <= 25; seed++) {
      const group = new WatchedGroup(seed);
      group.diverge((seed * 37) % 120, seed % 7, (seed * 11) % 30);
      const width = 56 + ((seed * 13) % 80);
      const text = group.look(width);
      const indexes = text.split('\n')[0]?.match(/\d+/g)?.map(Number) ?? [];
      expect(indexes, text).not.to.be.empty;
      for (const id of group.cluster.ids) {
        const { log, commit } = group.cluster.group(id);
        const expected = indexes
          .filter((index) => index <= log.last)
          .map((index) => (index > commit ? `[${log.termAt(index)}]` : `${log.termAt(index)}`));
        expect(cellsOf(text, id).match(/[^\s…]+/g) ?? [], text).to.deep.equal(expected);
      }
      expect(text.includes('will discard'), text).to.equal(seed % 7 > 0);
      expect(Math.max(...text.split('\n').map((line) => line.length)), text).to.be.at.most(width);
    }
  });

  it('shows the divergence in a rewind, and only the entries that existed then, even if they are read later', () => {
    const group = new WatchedGroup();
    const { screen, first } = group;
    group.diverge(0, 1, 0);
    group.look();
    screen.store.dispatch({ kind: 'log', rows: [{ group: 's0', index: 2, term: 1, command: 'enqueue(1)' }] });
    const dividedAt = screen.clock.now();
    group.heal();
    group.propose(group.cluster.leader(), 1);
    group.look();
    screen.store.dispatch({ kind: 'stand', at: dividedAt });
    const rows = [
      { group: 's0', index: 2, term: 2, command: 'a new leader begins its term' },
      { group: 's0', index: 3, term: 2, command: 'enqueue(2)' },
      { group: 'c', index: 1, term: 1, command: 'of another group' },
    ];
    screen.store.dispatch({ kind: 'earlier', rows });
    const text = panelLines(displayedState(screen.state, screen.recording)).join('\n');
    expect(cellsOf(text, first)).to.equal('1 [1]');
    expect(text).to.match(
      new RegExp(`2 +2 +a new leader begins its term +n\\d n\\d\\n +2 +1 +enqueue\\(1\\) +${first}$`),
    );
    expect(text).not.to.include('enqueue(2)');
  });

  it('shows the length and commit index of logs whose nodes report no history, as those of 0.5.0', () => {
    const s0 = groupState({ commit: 2, last: 3 });
    const event = statusEvent('n2', { s0 }, { histories: {} });
    const text = panelLines(new HeadlessScreen().observe(upEvent('n2'), event).state).join('\n');
    expect(cellsOf(text, 'n2')).to.equal('· · [·]');
    expect(text).to.include('Term 7: n1 was elected.');
  });

  it('shows a long commit index whole', () => {
    const { state } = healthyScreen().observe(...healthyEvents(12_345_678_901));
    expect(
      panelLines(state)
        .join('\n')
        .match(/commit 12,345,678,901/g),
    ).to.have.length(3);
  });

  it('scrolls to its last row', () => {
    const log = Array.from({ length: 40 }, (_, back) => ({ index: 1042 - back, term: 1, command: 'dequeue' }));
    const state = { ...healthyScreen().state, open: 'raft' as const, size: { columns: 80, rows: 24 }, log };
    const { page, max } = scrollRange(state, THEME);
    expect(panelLines(state, WIDTH, max, page + 2).at(-1)).to.match(/1,?003 +1 +dequeue/);
  });
});
