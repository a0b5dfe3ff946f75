/** Runs the example shop's mocha suite and drill, with the commands in configs/README.md. */
import { expect } from 'chai';
import { DRILL_COMMAND, ShopProject, SUITE_COMMAND } from '../../support/docs/shop-project.js';

describe('the example shop', function () {
  this.timeout(180_000);

  for (const [command, summary] of [
    [SUITE_COMMAND, '4 passing'],
    [DRILL_COMMAND, 'shop: passed'],
  ] as const)
    it(`passes \`${command}\``, async () => {
      using project = new ShopProject();
      const { code, output } = await project.run(command);
      expect(code, output).to.equal(0);
      expect(output).to.include(summary);
    });
});
