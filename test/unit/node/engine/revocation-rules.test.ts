/** A replica of release 0.10.0 must end the same waits and holds as this release does before it has the new rules. */
import { expect } from 'chai';
import { RevocationCheck, underRules } from '../../../../node/engine/claims.js';
import { RULES_V10, RULES_V11 } from '../../../../node/engine/rules.js';
import { formatRequirement, writeAccess } from '../../../../protocol/schema/primitives/permissions.js';
import { handoverAccess } from '../../../../protocol/schema/services/queues/queue-access.js';

describe('the requirements of a claim', () => {
  it('name each queue once, with write, under rules 10', () => {
    const requirements = handoverAccess(['a', 'b'], ['c', 'a']);
    const formatUnder = (rules: number) => underRules(requirements, rules).map(formatRequirement);
    expect(formatUnder(RULES_V10)).to.deep.equal(['write queue=a', 'write queue=b', 'write queue=c']);
    expect(formatUnder(RULES_V11)).to.deep.equal([
      'consume queue=a',
      'produce queue=a',
      'consume queue=b',
      'produce queue=c',
    ]);
  });

  it("are not met by a queue's permission for a worker's key under rules 10", () => {
    const revocation = { rights: [{ level: 'write', kind: 'queue', names: '*' } as const], sessions: [1] };
    const claim = { session: 1, requirement: writeAccess('key', `{bull}mail:worker:${crypto.randomUUID()}`) };
    const isForbiddenUnder = (rules: number) => new RevocationCheck([revocation], rules).isForbidden(claim);
    expect([RULES_V10, RULES_V11].map(isForbiddenUnder)).to.deep.equal([true, false]);
  });
});
