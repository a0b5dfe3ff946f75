/** Tests how the TUI shows slow and drained nodes: on their cards, in the header and in the event log. */
import { expect } from 'chai';
import type { NodeEvent } from '../../../../../protocol/client/types.js';
import type { Avoidance } from '../../../../../protocol/schema/node-state.js';
import { isIsolated } from '../../../../../tui/screen/state/group-summaries.js';
import { summarizeHealth } from '../../../../../tui/screen/state/health-summary.js';
import { addressOf, groupState, healthyEvents, leaderState } from '../../../../support/tui/fake-cluster.js';
import { healthyScreen } from '../../../../support/tui/headless-screen.js';
import { RenderedScreen } from '../../../../support/tui/rendered-screen.js';

const NODE_IDS = ['n1', 'n2', 'n3'];
const DRAINED: Avoidance = { drained: true, slow: null };
const SLOW: Avoidance = { drained: false, slow: { median_ms: 201, tail_ms: 204, others_ms: 2 } };

/** Returns the reports of all nodes, whose cluster map has the given state of n1 at the index `applied`. */
function reportN1(avoided: Avoidance | undefined, applied: number, leader = 'n1'): NodeEvent[] {
  const members = NODE_IDS.map((id) => ({
    ...{ id, address: addressOf(id), connected: true, leaving: false },
    ...(id === 'n1' && avoided && { avoided }),
  }));
  const replica = { leader, applied, term: leader === 'n1' ? 7 : 8 };
  return NODE_IDS.map((node) => {
    const group = node === leader ? leaderState(node, replica) : groupState(replica);
    return { kind: 'status', node, whole: false, state: { members, groups: { c: group, s0: group } } };
  });
}

describe('slow and drained nodes in the TUI', () => {
  for (const [columns, rows] of [
    [120, 40],
    [80, 24],
  ] as const)
    it(`marks the node with the reason and the next step at ${columns}x${rows}`, async () => {
      const screen = new RenderedScreen({ columns, rows }).observe(...healthyEvents());
      try {
        expect(await screen.observe(...reportN1(SLOW, 2000)).text()).to.include('slow (204ms): see status');
        expect(await screen.observe(...reportN1(DRAINED, 2001)).text()).to.include('drained: undrain n1');
      } finally {
        screen.close();
      }
    });

  it('warns of a slow node in the header, but only mentions a drained one', () => {
    const summarize = (avoided: Avoidance) => {
      const { level, texts } = summarizeHealth(healthyScreen().observe(...reportN1(avoided, 2000)).state);
      return [level, texts[0]];
    };
    expect(summarize(SLOW)).to.deep.equal(['warn', ', but n1 is slow (204ms)']);
    expect(summarize(DRAINED)).to.deep.equal(['good', ', any one node can fail; n1 is drained']);
  });

  it('shows a node that has lost all leaders as isolated, although its round-trip times keep changing', () => {
    const screen = healthyScreen();
    const groups = { c: groupState({ leader: '', term: 3 }), s0: groupState({ leader: '' }) };
    for (let second = 1; second <= 5; second++) {
      const round_trip = { median_ms: 1000 * second, tail_ms: 1000 * second };
      const members = screen.node('n3').told.members?.map((member) => ({ ...member, round_trip })) ?? [];
      screen.observe({ kind: 'status', node: 'n3', whole: false, state: { members, groups } }).advance(1000);
    }
    expect(isIsolated(screen.state, screen.node('n3'))).to.equal(true);
  });

  it('logs the start and the end of each verdict once, and attributes the leader changes to it', () => {
    const screen = healthyScreen();
    screen.observe(...reportN1(SLOW, 2000), ...reportN1(SLOW, 2001, 'n2'), ...reportN1(undefined, 2002, 'n2'));
    screen.observe(...reportN1(DRAINED, 2003, 'n2'), ...reportN1(undefined, 2004, 'n2'));
    expect(screen.eventTexts(1)).to.deep.equal([
      'n1 is slow: its round-trip time is 204ms (p90; median 201ms), against 2ms among the other nodes. Check its network and CPU',
      'n2 took over 2 groups, because n1 is slow',
      'n1 is no longer slow: work can return to it',
      'n1 is drained: work avoids it until `undrain n1`',
      'n1 is no longer drained: work can return to it',
    ]);
  });
});
