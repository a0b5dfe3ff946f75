/** Tests how environment variables determine the terminal's capabilities. */
import { expect } from 'chai';
import { supportsFullScreen } from '../../../../tui/terminal/environment.js';

describe('terminal detection from environment variables', () => {
  it('enables the full-screen TUI except on a dumb terminal or with a screen reader', () => {
    const environments = [{}, { TERM: 'xterm' }, { TERM: 'dumb' }, { TERM: 'xterm', INK_SCREEN_READER: 'true' }];
    expect(environments.map(supportsFullScreen)).to.deep.equal([true, true, false, false]);
  });
});
