/** Tests error hints: the library's hints name API options, and the CLI's hints name commands and flags. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import { CODES, ConcordError, type ErrorCode } from '../../../../../protocol/errors.js';
import { cliHint } from '../../../../../tui/commands/runtime/error-hints.js';

const CLI_ONLY_CODES: readonly string[] = ['USAGE', 'UNKNOWN_WORD', 'CONFIRM'];

describe('error hints', () => {
  it("mentions no CLI flag or command in the library's hints", () => {
    for (const code of Object.keys(CODES).filter((name) => !CLI_ONLY_CODES.includes(name))) {
      const { hint } = new ConcordError(code as ErrorCode);
      const withoutOptions = hint.replace(/`(\w+_ms|secret|\.+)`|`docs\/notes.txt`|`\/`/g, '');
      expect(withoutOptions, code).to.not.match(/--\w|`/);
    }
  });

  it("names the flag in the CLI's hint and the option in the library's hint", () => {
    const error = new ConcordError('LOCK_TIMEOUT');
    expect(error.hint).to.contain('wait_ms');
    expect(cliHint(error)).to.contain('--wait');
  });

  it("states in the CLI's hint that the command had no effect if a usually indefinite error is definite", () => {
    expect(cliHint(new ConcordError('CLOSED', 'closed', { definite: true }))).to.contain('did not happen');
  });
});

describe('instanceof ConcordError', () => {
  it('is false for other errors and for values that only have a code', () => {
    for (const value of [new Error('x'), { code: 'INVALID', name: 'ConcordError' }, null, undefined, 'INVALID'])
      expect((value as unknown) instanceof ConcordError).to.equal(false);
  });

  it('distinguishes a subclass from its base class', () => {
    class Retryable extends ConcordError {}
    expect(new Retryable('RETRY')).to.be.instanceOf(Retryable).and.instanceOf(ConcordError);
    expect(new ConcordError('RETRY')).to.not.be.instanceOf(Retryable);
  });
});
