/** Tests how the client interprets a node's `failure` messages. */
import { expect } from 'chai';
import { errorFromFailure } from '../../../../../protocol/client/session/retry-policy.js';

describe('a FORBIDDEN failure', () => {
  const codeFor = (operation: string) =>
    errorFromFailure({
      kind: 'failure',
      correlation: 1,
      code: 'FORBIDDEN',
      message: '',
      definite: true,
      details: { operation, needs: 'operate' },
    }).code;

  it('becomes UNKNOWN_COMMAND if an older node knows the operation only by number, so that the client falls back', () => {
    expect(codeFor('operation 185')).to.equal('UNKNOWN_COMMAND');
  });

  it('stays FORBIDDEN for an operation that the node knows', () => {
    expect(codeFor('queue.work')).to.equal('FORBIDDEN');
  });
});
