/** The library advises an application in terms of options; the CLI advises its user in terms of commands and flags. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import { CODES, ConcordError, type ErrorCode } from '../../protocol/errors.js';
import { cliHint } from '../../tui/session/execute.js';

/** Only the CLI raises these errors. */
const CLI_ONLY: readonly string[] = ['USAGE', 'UNKNOWN_WORD', 'CONFIRM'];

describe('error hints', () => {
  it('name no CLI flag or command in an error of the library', () => {
    for (const code of Object.keys(CODES).filter((one) => !CLI_ONLY.includes(one))) {
      const { hint } = new ConcordError(code as ErrorCode);
      const withoutOptions = hint.replace(/`(\w+_ms|secret|\.+)`|`docs\/notes.txt`|`\/`/g, '');
      expect(withoutOptions, code).to.not.match(/--\w|`/);
    }
  });

  it('name the flag in the CLI and the option in the library', () => {
    const error = new ConcordError('LOCK_TIMEOUT');
    expect(error.hint).to.contain('wait_ms');
    expect(cliHint(error)).to.contain('--wait');
  });

  it('state in the CLI too that a command had no effect, if its code is usually indefinite', () => {
    expect(cliHint(new ConcordError('CLOSED', 'closed', { definite: true }))).to.contain('did not happen');
  });
});

describe('instanceof ConcordError', () => {
  it('is false for other errors and for values that only have a code', () => {
    for (const value of [new Error('x'), { code: 'INVALID', name: 'ConcordError' }, null, undefined, 'INVALID'])
      expect((value as unknown) instanceof ConcordError).to.equal(false);
  });

  it('still distinguishes a subclass', () => {
    class Retryable extends ConcordError {}
    expect(new Retryable('RETRY')).to.be.instanceOf(Retryable).and.instanceOf(ConcordError);
    expect(new ConcordError('RETRY')).to.not.be.instanceOf(Retryable);
  });
});
