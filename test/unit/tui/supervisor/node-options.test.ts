/** Tests which of the application's Node.js options reach the processes of a local cluster. */
import { expect } from 'chai';
import { withoutApplicationOptions } from '../../../../tui/supervisor/node-options.js';

describe('the environment of a supervisor', () => {
  it("lacks the application's NODE_OPTIONS, and has its other variables", () => {
    const environment = { NODE_OPTIONS: '--import tsx -r ./setup.cjs --inspect-brk', TZ: 'UTC' };
    expect(withoutApplicationOptions(environment)).to.deep.equal({ NODE_OPTIONS: undefined, TZ: 'UTC' });
  });

  it("keeps the hooks of Yarn's Plug'n'Play", () => {
    const hooks = '--require "/my app/.pnp.cjs" --experimental-loader file:///my%20app/.pnp.loader.mjs';
    expect(withoutApplicationOptions({ NODE_OPTIONS: `${hooks} --import tsx` })).to.deep.equal({ NODE_OPTIONS: hooks });
  });
});
