/** Tests how the client interprets a node's `failure` messages. */
import { expect } from 'chai';
import { errorFromFailure, errorFromWire } from '../../../../../protocol/client/session/calls/retry-policy.js';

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

describe('an UNKNOWN_COMMAND failure', () => {
  const messageFor = (message: string) => errorFromWire('UNKNOWN_COMMAND', message, {}).message;

  it('recommends an upgrade instead of repeating the generic message', () => {
    expect(messageFor('')).to.contain('upgrade all nodes');
  });

  it('keeps a message that names the outdated node', () => {
    expect(messageFor('upgrade n2 first')).to.equal('upgrade n2 first');
  });
});
