/** Tests the claims that a client or its proxy puts into a `hello`. */
import { expect } from 'chai';
import { findClaim, withClaim } from '../../../../protocol/wire/client-claims.js';
import { MESSAGES } from '../../../../protocol/wire/messages.js';

describe('a claim in a hello', () => {
  it('replaces an earlier claim of that name, and keeps the other features', () => {
    const features = withClaim(['proxied:forged', 'os_user:ann'], 'proxied', '[::1]:5000');
    expect(features).to.deep.equal(['proxied:[::1]:5000', 'os_user:ann']);
    expect(findClaim(features, 'proxied')).to.equal('[::1]:5000');
  });

  it('fits into the hello, even if the value is too long and the list of features is full', () => {
    const features = withClaim(new Array(64).fill('other:1'), 'os_user', 'x'.repeat(1000));
    expect(() => MESSAGES.hello.fields.features.check(features)).not.to.throw();
    expect(findClaim(features, 'os_user')).to.equal('x'.repeat(56));
  });
});
