import { expect } from 'chai';
import { errorFromWire } from '../../../../protocol/client/session/calls/retry-policy.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { isChildRemoval } from '../../../../protocol/wire/released-texts.js';

describe('texts of released nodes', () => {
  it("does not mistake a child's own error for its removal", () => {
    expect(isChildRemoval('child 7 of queue my mail was removed, was purged or expired')).to.equal(true);
    expect(isChildRemoval('a child was removed, was purged or expired')).to.equal(true);
    expect(isChildRemoval('child 7 of queue mail is dead: it was removed, was purged or expired')).to.equal(false);
  });

  it('reports a job option that the node does not know as UNKNOWN_COMMAND', () => {
    try {
      OPERATIONS['queue.add'].argument.check([[[Buffer.of(1), [['later_option', 1]]]]]);
      expect.fail('the option was accepted');
    } catch (error) {
      expect(errorFromWire('INVALID', `queue.add: ${(error as Error).message}`, {}).code).to.equal('UNKNOWN_COMMAND');
    }
  });
});
