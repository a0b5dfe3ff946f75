/** Tests what the TUI and the status commands derive from the reports of a cluster with cut links. */
import { expect } from 'chai';
import type { Fault, NodeState } from '../../../../../protocol/schema/node-state.js';
import { describeProblems } from '../../../../../tui/health/problems.js';
import { nodeRows } from '../../../../../tui/health/status-rows.js';
import { selectGroup, selectModel } from '../../../../../tui/screen/state/group-summaries.js';
import { summarizeHealth } from '../../../../../tui/screen/state/health-summary.js';
import { syncStatusSpan } from '../../../../../tui/screen/view/group-row.js';
import { describeNode } from '../../../../../tui/screen/view/node-display.js';
import { partitionRows } from '../../../../../tui/screen/view/partition-rows.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { groupState, leaderState, statusEvent } from '../../../../support/tui/fake-cluster.js';
import { HeadlessScreen, healthyScreen } from '../../../../support/tui/headless-screen.js';

const IDS = ['n1', 'n2', 'n3', 'n4', 'n5'];
/** The first voter of each group is its leader. */
const VOTERS = { c: ['n3', 'n1', 'n2', 'n4', 'n5'], s0: ['n1', 'n2', 'n5'], s1: ['n4', 'n1', 'n3'] };

type CutTest = (a: string, b: string) => boolean;

function splitOff(...sides: string[][]): CutTest {
  return (a, b) => sides.some((side) => side.includes(a) !== side.includes(b));
}
const SPLIT = splitOff(['n1', 'n2']);

/** Builds the reports of five nodes. A replica that is cut off from its leader lags, and knows no leader. */
function buildReports(isCut: CutTest, overridesOf: (id: string) => Partial<NodeState> = () => ({})) {
  return IDS.map((id) => {
    const replicas = Object.entries(VOTERS)
      .filter(([, voters]) => voters.includes(id))
      .map(([group, voters]) => {
        const [leader = ''] = voters;
        const position = isCut(id, leader) ? { leader: '', commit: 1039, last: 1039 } : { leader };
        return [group, groupState({ voters, role: id === leader ? 'leader' : 'follower', ...position })];
      });
    const members = IDS.map((peer) => ({ id: peer, address: '', connected: !isCut(id, peer), leaving: false }));
    return statusEvent(id, Object.fromEntries(replicas), { shards: 2, members, ...overridesOf(id) });
  });
}

/** Builds the reports of release 0.7.0, whose connections stay open during an injected partition. */
function buildInjectedReports(isCut: CutTest) {
  return buildReports(isCut, (id) => ({
    members: IDS.map((peer) => ({ id: peer, address: '', connected: true, leaving: false })),
    faults: IDS.filter((peer) => isCut(id, peer)).map(
      (peer): Fault => ({ fault: 'partition', peer, way: 'both', ms: null, percent: null }),
    ),
  }));
}

const settle = (reports: ReturnType<typeof buildReports>) =>
  new HeadlessScreen()
    .observe(...reports)
    .advance(2000)
    .advance(2000);
const rowsOf = ({ state }: HeadlessScreen, rowsMax = 6) =>
  partitionRows(state, rowsMax).map((row) =>
    row
      .map(({ text }) => text)
      .join('')
      .trim(),
  );
const cardOf = (screen: HeadlessScreen, id: string) =>
  describeNode(screen.state, screen.node(id), createTheme({ ascii: false, colour: false }));

describe('network partitions in the TUI and the status commands', () => {
  for (const [cause, reports] of [
    ['lost connections', buildReports(SPLIT)],
    ['injected faults on open connections', buildInjectedReports(SPLIT)],
  ] as const) {
    it(`shows the sides and no outage if ${cause} leave each group a quorum`, () => {
      const screen = settle(reports);
      expect(summarizeHealth(screen.state).label).to.equal('AVAILABLE');
      expect(rowsOf(screen)).to.deep.equal([
        'side n1 n2     serves 1 of 3 groups: s0',
        'side n3 n4 n5  serves 2 of 3 groups: c (locks) s1',
        "most commands work: each goes to the side that has its group's majority",
        'without c, s0 cannot serve new sessions or cached keys',
      ]);
      expect(IDS.filter((id) => cardOf(screen, id).isStale)).to.deep.equal([]);
      expect(cardOf(screen, 'n1').warning).to.equal('cut off from n3 n4 n5');
      screen.observe(...buildReports(splitOff())).advance(1000);
      expect(screen.eventTexts(1)).to.deep.equal([
        'the network is split into n1 n2 | n3 n4 n5: every group has a quorum',
        'all nodes reach each other again after 3.1s',
      ]);
    });

    it(`reports ${cause} as a partition in \`health\` and \`nodes\``, () => {
      const members = reports.map((report) => {
        const state = report.kind === 'status' ? (report.state as NodeState) : null;
        return { id: report.node, address: '', condition: 'up', reason: '', state };
      });
      const status = { cluster: 'demo', groups: Object.keys(VOTERS), members };
      const problems = describeProblems(status);
      expect(problems[0]).to.equal(
        'the network is split into n1 n2 | n3 n4 n5; side n1 n2 serves s0; side n3 n4 n5 serves c s1; without c, s0 cannot serve new sessions or cached keys',
      );
      expect(problems.join()).not.to.match(/no majority|no leader/);
      expect(nodeRows(status, 'c')[0]?.missing).to.deep.equal(['n3', 'n4', 'n5']);
    });
  }

  it('names the groups without a quorum, and omits the side that serves least if rows are scarce', () => {
    const screen = settle(buildReports(splitOff(['n1', 'n2'], ['n5'])));
    expect(summarizeHealth(screen.state).label).to.equal('PARTLY UNAVAILABLE');
    expect(selectGroup(screen.state, 'c')?.leader).to.equal('');
    expect(rowsOf(screen, 4)).to.deep.equal([
      'side n1 n2  serves 1 of 3 groups: s0',
      'side n3 n4  serves 1 of 3 groups: s1',
      'commands fail without a majority in c (locks)',
      'without c, s0 s1 cannot serve new sessions or cached keys',
    ]);
  });

  it('lists a new partition after the end of the previous one, however soon it begins', () => {
    const screen = settle(buildInjectedReports(splitOff()));
    for (const isCut of [SPLIT, splitOff(), splitOff(['n1', 'n5'])])
      screen.observe(...buildInjectedReports(isCut)).advance(1000);
    expect(screen.eventTexts(1).map((text) => text.split(':')[0])).to.deep.equal([
      'the network is split into n1 n2 | n3 n4 n5',
      'all nodes reach each other again after 1.1s',
      'the network is split into n1 n5 | n2 n3 n4',
    ]);
  });

  it('does not claim that commands work while a group with a quorum has no leader', () => {
    const groups = { s0: groupState({ role: 'candidate', term: 9, leader: '', voters: VOTERS.s0 }) };
    const screen = settle(buildReports(SPLIT)).observe({ kind: 'status', node: 'n1', whole: false, state: { groups } });
    expect(rowsOf(screen)[2]).to.equal('commands wait for a leader in s0');
  });

  it('counts no entry of a restarted node as uncommitted that the other side has committed', () => {
    const histories = {
      c: {
        terms: [{ index: 1, term: 7 }],
        vote: '',
        campaign: null,
        pre_vote: null,
        ballots: [],
        step_down: null,
        discarded: null,
      },
    };
    const groups = { c: groupState({ leader: '', voters: VOTERS.c, commit: 0, last: 1039 }) };
    const screen = settle(buildReports(SPLIT, () => ({ histories })));
    screen.observe({ kind: 'status', node: 'n1', whole: false, state: { groups } });
    screen.store.dispatch({ kind: 'view', use: 'auto', focus: 'c' });
    expect(cardOf(screen, 'n1')).to.include({ commit: 0, isCutFromGroup: true, uncommitted: 0 });
  });

  it('does not attribute an earlier failover to a node that is isolated when its last peer is paused', () => {
    const campaign = { term: 7, cause: 'bootstrap', previous_leader: '', voters: IDS, votes: IDS, won: true } as const;
    const history = { terms: [], vote: '', campaign, pre_vote: null, ballots: [], step_down: null, discarded: null };
    const screen = settle(buildReports(splitOff(['n1', 'n4']), () => ({ histories: { s0: history } })));
    const groups = { s0: groupState({ role: 'precandidate', leader: '', voters: VOTERS.s0 }) };
    screen.observe({ kind: 'status', node: 'n1', whole: false, state: { groups } }).setProcesses(['n4', 'paused']);
    expect(screen.state.outages['n1']).to.deep.include({ why: 'cut-off', led: [] });
  });

  it('shows a single cut link, and finds that only the node between its ends is critical', () => {
    const screen = settle(buildReports((a, b) => [a, b].sort().join() === 'n1,n2'));
    expect(rowsOf(screen)[0]).to.equal('the link n1/n2 is cut');
    expect(selectGroup(screen.state, 's0')).to.deep.include({ leader: 'n1', criticalVoters: ['n5'] });
  });

  it('keeps a leader that has a majority, even if the other side is in a later term', () => {
    const groups = { c: groupState({ role: 'candidate', term: 9, leader: '', voters: VOTERS.c }) };
    const screen = settle(buildReports(SPLIT)).observe({ kind: 'status', node: 'n1', whole: false, state: { groups } });
    expect(selectGroup(screen.state, 'c')).to.include({ leader: 'n3', term: 7 });
  });

  it('shows no partition while nodes start, reconnect or hang', () => {
    const starting = settle(buildReports(SPLIT, () => ({ started_ms: 0 })));
    const reconnecting = new HeadlessScreen().observe(...buildReports(SPLIT)).advance(900);
    const hung = settle(buildReports((a, b) => a !== 'n2' && b === 'n2'));
    expect([starting, reconnecting, hung].flatMap((screen) => rowsOf(screen))).to.deep.equal([]);
  });

  it('calls no node isolated between the end of a partition and the first heartbeats', () => {
    const screen = settle(buildReports(splitOff(['n1', 'n3', 'n4'])));
    const members = IDS.map((id) => ({ id, address: '', connected: true, leaving: false }));
    for (const node of IDS) screen.observe({ kind: 'status', node, whole: false, state: { members } });
    expect(screen.eventTexts().join()).not.to.include('isolated');
  });

  it('shows the partition in a state that release 0.7.0 has recorded', () => {
    const { state } = settle(buildReports(SPLIT));
    const nodes = Object.values(state.nodes).map(({ disconnects: _, reportDue: __, ...node }) => [node.id, node]);
    expect(selectModel({ ...state, nodes: Object.fromEntries(nodes) }).network.sides).to.have.lengthOf(2);
  });

  it("counts only the displayed group's entries as `behind`", () => {
    const screen = settle(buildReports(SPLIT));
    const statusIn = (focus: string) => {
      screen.store.dispatch({ kind: 'view', use: 'auto', focus });
      return syncStatusSpan(cardOf(screen, 'n1')).text;
    };
    expect(['c', 's0'].map(statusIn)).to.deep.equal(['3 behind', 'lags in c +1']);
  });

  it('shows a node that loses all its traffic as isolated, and reports the failover', () => {
    const faults = ['n2', 'n3'].map((peer): Fault => ({ fault: 'lose', peer, way: null, ms: null, percent: 100 }));
    const leader = leaderState('n2', { term: 8, since_ms: 0 });
    const screen = healthyScreen().observe({ kind: 'status', node: 'n1', whole: false, state: { faults } });
    screen
      .advance(900)
      .observe(statusEvent('n2', { c: leader, s0: leader }))
      .advance(5000);
    expect(cardOf(screen, 'n1')).to.deep.include({ label: 'ISOLATED', failoverTexts: [] });
    expect(screen.eventTexts().join()).to.include('n1 is isolated by an injected fault. n2 took over its 2 groups');
  });
});
