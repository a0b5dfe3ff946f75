/** Tests that the reports of nodes, which arrive at different moments, never form an unmarked impossible state. */
import { expect } from 'chai';

import { groupState, healthyEvents, leaderState, statusEvent } from '../../../../support/tui/fake-cluster.js';
import { RenderedScreen } from '../../../../support/tui/rendered-screen.js';
import { panelLines, WatchedGroup } from '../../../../support/tui/watched-group.js';
import { xorshiftRandom } from '../../../../support/virtual-time.js';

/** Parses the rows of the Raft panel, at a width that shows every entry. */
function readRows(group: WatchedGroup) {
  return panelLines(group.screen.state, 1000).flatMap((line) => {
    const [, id = '', role, term, cells = '', commit, note = ''] =
      /^(n\d) \S (\S+) +term (\d+) +│(.*?)commit (\d+)(.*)/.exec(line) ?? [];
    const terms = cells.match(/\d+/g)?.map(Number) ?? [];
    const isMarked = /older|last known/.test(note);
    return id === '' ? [] : [{ id, role, term: Number(term), terms, commit: Number(commit), isMarked }];
  });
}

function findViolations(group: WatchedGroup, winners: ReadonlyMap<number, string>): string[] {
  const rows = readRows(group);
  const current = rows.filter(({ isMarked }) => !isMarked);
  const lacksMajority = (lags: (row: (typeof rows)[number]) => boolean) =>
    current.filter(lags).length > rows.length / 2;
  return rows.flatMap(({ id, role, term, terms, commit }) => {
    const newest = Math.max(role === 'LEADER' ? term : 0, ...terms);
    const isAuthorCandidate = current.some(
      (row) => row.role === 'CANDIDATE' && terms.includes(row.term) && winners.get(row.term) === row.id,
    );
    const isAheadOfLeader = current.some((row) => row.role === 'LEADER' && terms[row.terms.length] === row.term);
    return [
      ...(isAuthorCandidate ? [`${id} has an entry of a candidate`] : []),
      ...(isAheadOfLeader ? [`${id} has an entry that its author lacks`] : []),
      ...(lacksMajority((row) => row.term < newest) ? [`no majority has entered term ${newest}`] : []),
      ...(lacksMajority((row) => row.terms[commit - 1] !== terms[commit - 1]) ? [`no majority has ${commit}`] : []),
    ];
  });
}

/** Changes the leader repeatedly under load, and calls `check` every few simulated milliseconds. */
function runElections(seed: number, check: (group: WatchedGroup, pick: () => string) => void): void {
  const group = new WatchedGroup(seed, seed % 2 === 0 ? 5 : 3);
  const { cluster } = group;
  const random = xorshiftRandom(seed);
  const pick = () => cluster.ids[random.uint32() % cluster.ids.length] ?? '';
  group.report();
  for (let round = 0; round < 4; round++) {
    if (round === 2) group.diverge(1, 1, 0);
    else cluster.transferLeadership(cluster.leader(), pick());
    for (let step = 0; step < 15; step++) {
      if (step % 4 === 0 && cluster.leader() !== '') cluster.propose(cluster.leader(), 'x');
      cluster.advance(2);
      check(group, pick);
    }
    group.heal();
  }
}

describe('older reports', () => {
  it('are marked wherever the rows of the Raft panel would otherwise form an impossible state', () => {
    let marked = 0;
    for (let seed = 1; seed <= 8; seed++) {
      const winners = new Map<number, string>();
      runElections(seed, (group, pick) => {
        for (const id of group.cluster.ids) {
          const { role, term } = group.cluster.group(id).view();
          if (role === 'leader') winners.set(term, id);
        }
        group.report([pick()]);
        expect(findViolations(group, winners), panelLines(group.screen.state, 200).join('\n')).to.deep.equal([]);
        marked += readRows(group).filter(({ isMarked }) => isMarked).length;
      });
    }
    expect(marked).to.be.above(20);
  });

  it('are never marked if all nodes report at the same moment', () => {
    for (let seed = 1; seed <= 4; seed++)
      runElections(seed, (group) => {
        group.report();
        expect(readRows(group).filter(({ isMarked }) => isMarked)).to.deep.equal([]);
      });
  });

  for (const size of [
    { columns: 120, rows: 40 },
    { columns: 60, rows: 20 },
  ])
    it(`mark a candidate that already has a follower, in ${size.columns} columns`, async () => {
      const screen = new RenderedScreen(size).observe(...healthyEvents());
      const n2 = (s0: ReturnType<typeof groupState>) => statusEvent('n2', { s0 });
      try {
        screen.observe(n2(groupState({ role: 'candidate', term: 8, leader: '' })));
        expect(await screen.text()).not.to.include('older report');
        screen.observe(statusEvent('n3', { s0: groupState({ term: 8, leader: 'n2' }) }));
        expect((await screen.text()).match(/older report/g)).to.have.lengthOf(1);
        screen.observe(n2(leaderState('n2', { term: 8 })));
        expect(await screen.text()).not.to.include('older report');
      } finally {
        screen.close();
      }
    });
});
