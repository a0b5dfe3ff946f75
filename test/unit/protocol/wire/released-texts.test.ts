import { expect } from 'chai';
import { isChildRemoval } from '../../../../protocol/wire/released-texts.js';

describe('texts of released nodes', () => {
  it("does not mistake a child's own error for its removal", () => {
    expect(isChildRemoval('child 7 of queue my mail was removed, was purged or expired')).to.equal(true);
    expect(isChildRemoval('a child was removed, was purged or expired')).to.equal(true);
    expect(isChildRemoval('child 7 of queue mail is dead: it was removed, was purged or expired')).to.equal(false);
  });
});
