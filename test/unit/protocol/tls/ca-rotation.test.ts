/**
 * Tests which certificate authority (CA) new secrets are issued for, and what `doctor` reports during a CA rotation.
 */
import { expect } from 'chai';
import { findNextAuthority, type UserAuthorities } from '../../../../protocol/tls/authorities.js';
import type { NodeCertificateStatus } from '../../../../tui/health/certificate-authorities.js';
import { buildAuthorityReport } from '../../../../tui/tools/doctor/authorities.js';

/** Builds a node's certificate state. Each CA is one letter, and a later letter means a newer CA. */
function createNodeCertificate(
  id: string,
  trusted: string,
  served: string,
  overrides: Partial<NodeCertificateStatus> = {},
): NodeCertificateStatus {
  return {
    id,
    trusted: [...trusted].map((id) => ({ id, subject: `CN=${id}`, begins_at: id.charCodeAt(0) })),
    root: served.slice(-1),
    served: [...served],
    former: [],
    renewal: null,
    refusal: null,
    tls_name: 'concord',
    other_name_users: [],
    ...overrides,
  };
}

function createUserSecrets(secrets: Record<string, string>): UserAuthorities[] {
  return Object.entries(secrets).map(([user, ids]) => [user, [...ids].map((id) => (id === '?' ? null : id))]);
}

describe('choice of the next certificate authority', () => {
  const cases: readonly (readonly [string, NodeCertificateStatus, string, string | null])[] = [
    ['a newer second authority', createNodeCertificate('n1', 'ab', 'a'), '?', 'b'],
    ['a newer second authority that is listed first in `ca`', createNodeCertificate('n1', 'ba', 'a'), 'a', 'b'],
    ['no authority after the rotation has finished', createNodeCertificate('n1', 'ab', 'b'), 'b?', null],
    ['no authority from a bundle of several authorities', createNodeCertificate('n1', 'abc', 'a'), 'a', null],
    ['the authority in a bundle for which a secret was issued', createNodeCertificate('n1', 'abc', 'c'), 'ac', 'a'],
    ['no authority after a rotation to an older authority', createNodeCertificate('n1', 'ab', 'a'), 'ab', null],
    [
      'no authority that the node has already rotated away from',
      createNodeCertificate('n1', 'ab', 'a', { former: ['b'] }),
      'a?',
      null,
    ],
  ];
  for (const [title, certificate, secrets, expected] of cases)
    it(`selects ${title}`, () => {
      expect(findNextAuthority(certificate, createUserSecrets({ ann: secrets }))).to.equal(expected);
    });
});

describe('the `doctor` report on certificate authorities', () => {
  const report = (
    nodes: NodeCertificateStatus[],
    secrets: Record<string, string>,
    currentCaId: string,
    nextCaId: string | null,
  ) => {
    const { findings, notes } = buildAuthorityReport({
      nodes,
      users: createUserSecrets(secrets),
      currentCaId,
      nextCaId,
    });
    return [...findings.map(({ what }) => what), ...notes.map((note) => `note: ${note}`)];
  };

  it('lists the nodes and users that are not ready for a new authority, and ignores invitations', () => {
    const nodes = [createNodeCertificate('n1', 'ab', 'a'), createNodeCertificate('n2', 'a', 'a')];
    expect(report(nodes, { ann: 'ba', bob: 'a', eve: '??', 'join-1': '' }, 'a', 'b')).to.deep.equal([
      'the new CA b (CN=b) is not trusted by n2',
      'the new CA is b (CN=b), but these users have no login secret for it yet: bob, eve',
    ]);
  });

  it('suggests installing certificates from the new CA once all users have a secret for that CA', () => {
    expect(report([createNodeCertificate('n1', 'ab', 'a')], { ann: 'b?' }, 'a', 'b').join()).to.match(
      /^note: .*certificates signed by it on n1$/,
    );
  });

  it('lists users who are locked out, and users whose secret depends on an intermediate certificate', () => {
    const [lockedOut, indirect] = report(
      [createNodeCertificate('n1', 'b', 'ib')],
      { ann: 'a', bob: 'i', eve: '?' },
      'b',
      null,
    );
    expect(lockedOut).to.match(/secrets of ann are for another CA than the certificate of n1,/);
    expect(indirect).to.match(/secrets of bob pin an intermediate/);
  });

  it('shows why a node rejected its new certificate files', () => {
    expect(report([createNodeCertificate('n1', 'a', 'a', { refusal: 'cert expired' })], {}, 'a', null)).to.deep.equal([
      'n1 keeps its previous certificate: cert expired',
    ]);
  });
});
