import { expect } from 'chai';
import { isChildRemoval, translateError } from '../../../../protocol/wire/released-texts.js';

describe('texts of released nodes', () => {
  it("does not mistake a child's own error for its removal", () => {
    expect(isChildRemoval('child 7 of queue my mail was removed, was purged or expired')).to.equal(true);
    expect(isChildRemoval('a child was removed, was purged or expired')).to.equal(true);
    expect(isChildRemoval('child 7 of queue mail is dead: it was removed, was purged or expired')).to.equal(false);
  });
});

describe('the error of release 0.9.0 for the cancellation of a completed job', () => {
  it('gets the state in its details', () => {
    const message = 'cannot cancel job 1 of queue q: it has completed; to remove it anyway, set the option `completed`';
    const { details } = translateError({ code: 'NOT_FOUND', message, details: { id: 1 } });
    expect(details).to.deep.equal({ id: 1, state: 'completed' });
  });
});
