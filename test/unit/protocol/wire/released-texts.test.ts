import { expect } from 'chai';
import { rejectMalformed } from '../../../../node/engine/operation-dispatcher.js';
import { errorFromWire } from '../../../../protocol/client/session/calls/retry-policy.js';
import { errorFromRefused } from '../../../../protocol/wire/handshake.js';
import { isChildRemoval } from '../../../../protocol/wire/released-texts.js';

describe('texts of released nodes', () => {
  it('adds the detail with which release 0.7.0 does not yet report lost data', () => {
    const detailsOf = (message: string) =>
      errorFromRefused({ kind: 'refused', code: 'UNKNOWN_MEMBER', message, details: {} }).details;
    expect(
      detailsOf('n2 connected as incarnation b instead of a: its data directory was lost or replaced'),
    ).to.deep.equal({ data_lost: true });
    expect(detailsOf('n4 is not an expected peer; the members are n1, n2, n3')).to.deep.equal({});
  });

  it('recognizes the rejection of a malformed `user.set`', () => {
    const { code, message } = rejectMalformed('user.set');
    expect(errorFromWire(code, message, {}).details).to.deep.equal({ malformed: true });
  });

  it("does not mistake a child's own error for its removal", () => {
    expect(isChildRemoval('child 7 of queue my mail was removed, was purged or expired')).to.equal(true);
    expect(isChildRemoval('a child was removed, was purged or expired')).to.equal(true);
    expect(isChildRemoval('child 7 of queue mail is dead: it was removed, was purged or expired')).to.equal(false);
  });
});
