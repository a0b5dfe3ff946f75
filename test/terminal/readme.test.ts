/** Tests the README's failover as a reader would try it: in the real TUI, on a new cluster. */
import { expect } from 'chai';
import { readTourCommands, Tour } from '../demo/tour.js';

describe("the README's commands in the TUI", function () {
  this.timeout(180_000);

  it('elect another leader in a higher term, which returns the enqueued value', async () => {
    await using tour = new Tour();
    await tour.waitUntilReady();
    const responses = new Map<string, string>();
    for (const command of readTourCommands()) responses.set(command, await tour.run(command));

    const { before, after } = tour.failover ?? expect.fail('no failover');
    expect(responses.get('kill leader')).to.include(`killed ${before.node}`);
    expect(after.node).not.to.equal(before.node);
    expect(after.term).to.be.above(before.term);
    expect(responses.get('read city @n2')).to.equal('✓ "Oslo"');
    expect(responses.get('dequeue')).to.equal('✓ 5');
  });
});
