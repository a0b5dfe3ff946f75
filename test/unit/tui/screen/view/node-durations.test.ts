import { expect } from 'chai';
import { describeNode } from '../../../../../tui/screen/view/node-display.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { downEvent } from '../../../../support/tui/fake-cluster.js';
import { HeadlessScreen, healthyScreen } from '../../../../support/tui/headless-screen.js';

const theme = createTheme({ ascii: true, colour: false });
const displayOf = (screen: HeadlessScreen) => describeNode(screen.state, screen.node('n3'), theme);

describe("the duration on a node's card", () => {
  for (const [earlier, state, text] of [
    ['killed', 'starting', '3s'],
    ['paused', 'stopping', '3s'],
    ['stopping', 'stopped', '3s ago'],
    ['paused', 'killed', '3s ago'],
    ['starting', 'failed', '3s ago'],
    ['running', 'paused', '3s'],
  ] as const)
    it(`counts from the moment at which an unreachable, ${earlier} node became ${state}`, () => {
      const screen = healthyScreen().setProcesses(['n3', 'running']).advance(5000);
      screen.setProcesses(['n3', earlier]).observe(downEvent('n3', 'no response')).advance(12_000);
      expect(displayOf(screen.setProcesses(['n3', state]).advance(3000)).absenceText).to.equal(text);
    });

  it('is omitted for a node that was killed before the TUI attached', () => {
    const screen = new HeadlessScreen().setProcesses(['n3', 'killed']).advance(3000).setProcesses(['n3', 'killed']);
    expect(displayOf(screen)).to.include({ absenceText: '', description: 'killed' });
  });
});
