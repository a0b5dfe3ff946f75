/** Tests which nodes the node table shows if not all of them fit. */
import { expect } from 'chai';
import { downEvent } from '../../../../support/tui/fake-cluster.js';
import { RenderedScreen } from '../../../../support/tui/rendered-screen.js';
import { fiveNodeScene } from '../../../../support/tui/scenes.js';

describe('the node table', () => {
  it('prefers the replicas of the displayed group and the nodes that are down', async () => {
    const screen = fiveNodeScene(new RenderedScreen({ columns: 80, rows: 16 }), { leaving: '', moving: '' });
    try {
      screen.store.dispatch({ kind: 'view', use: 'auto', focus: 's0' });
      screen.observe(downEvent('n5', 'connection closed'));
      expect((await screen.text()).match(/(?<=^ )n\d/gm)).to.deep.equal(['n1', 'n2', 'n3', 'n5']);
    } finally {
      screen.close();
    }
  });
});
