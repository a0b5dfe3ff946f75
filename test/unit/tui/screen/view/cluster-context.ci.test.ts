/** Tests that the screen always shows which cluster receives commands, and that lines are queued for it. */
import '../../../../../tui/screen/env.js';
import { expect } from 'chai';
import { downEvent, healthyEvents } from '../../../../support/tui/fake-cluster.js';
import { RenderedScreen } from '../../../../support/tui/rendered-screen.js';

describe('the context of a typed command', () => {
  let screen: RenderedScreen;
  afterEach(() => screen.close());

  it("includes the cluster's name in the narrowest header, next to a long status", async () => {
    screen = new RenderedScreen({ columns: 40, rows: 8 });
    for (const news of [...healthyEvents(), downEvent('n1', 'closed'), downEvent('n2', 'closed')])
      screen.store.dispatch({ kind: 'observation', news });
    screen.advance(5000).store.dispatch({ kind: 'stand', at: screen.store.get().now });
    expect((await screen.text()).split('\n')[0]).to.include('demo');
  });

  it('includes the number of queued lines while the output is scrolled', async () => {
    screen = new RenderedScreen({ columns: 80, rows: 24 });
    screen.addCommand('run long.yaml').output({ do: 'queued', id: 900, line: 'kill leader' });
    for (let i = 0; i < 50; i++) screen.output({ do: 'note', text: `step ${i}`, tone: 'good', isStep: true });
    expect(await screen.text()).to.include('kill leader   queued');
    screen.store.dispatch({ kind: 'scroll', to: 10 });
    expect(await screen.text()).to.include('1 queued, 10 below');
  });
});
