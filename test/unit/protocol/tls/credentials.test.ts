/** Tests how TLS credentials are derived from a certificate, key and CA file, and the errors if they do not match. */
import { expect } from 'chai';
import { parseCredentials } from '../../../../protocol/tls/credentials.js';
import { createSelfSigned } from '../../../../protocol/tls/self-signed.js';
import { TestCertificateAuthority } from '../../../support/certificate-authority.js';

describe('TLS credentials of a node', () => {
  let authority: TestCertificateAuthority;
  before(() => {
    authority = new TestCertificateAuthority();
  });

  it('accepts a self-signed certificate that never expires', () => {
    const files = createSelfSigned('concord');
    const { name, chain, rootId, expires_at } = parseCredentials(files);
    expect({ name, chain }).to.deep.equal({ name: 'concord', chain: files.cert });
    expect(rootId).to.have.length(16);
    expect(new Date(expires_at).getUTCFullYear()).to.equal(9999);
  });

  it('accepts a certificate signed by a CA, and includes the root CA in the chain for clients to identify it', () => {
    const files = authority.issueNodeCertificate('concord.example');
    const other = authority.issueNodeCertificate('concord.example', { viaIntermediate: true });
    const [direct, viaIntermediate] = [files, other].map((pemFiles) => parseCredentials(pemFiles));
    expect(direct?.name).to.equal('concord.example');
    expect(direct?.rootId).to.deep.equal(viaIntermediate?.rootId);
    expect(viaIntermediate?.chain.match(/BEGIN/g)).to.have.length(3);
    expect((direct?.expires_at ?? 0) - Date.now()).to.be.within(29 * 86_400_000, 30 * 86_400_000);
  });

  it('names the CA certificate of the chain that expires first, and none if the leaf does', () => {
    const expiringCaOf = (root_days: number, issuer_days: number, leaf_days: number) => {
      const root = new TestCertificateAuthority('Root', { notAfter_days: root_days });
      const issuer = new TestCertificateAuthority('Issuing', { issuer: root, notAfter_days: issuer_days });
      const files = issuer.issueNodeCertificate('a.example', { notAfter_days: leaf_days });
      return parseCredentials({ ...files, cert: files.cert + issuer.ca, ca: root.ca }).expiring_ca;
    };
    expect(expiringCaOf(9, 6, 3)).to.equal('');
    expect(expiringCaOf(9, 3, 6)).to.equal('CN=Issuing');
    expect(expiringCaOf(3, 9, 6)).to.equal('CN=Root');
    expect(parseCredentials(createSelfSigned('concord')).expiring_ca).to.equal('');
  });

  it('rejects a certificate, key and CA that do not match, and reports the reason', () => {
    const files = authority.issueNodeCertificate('a.example');
    const other = createSelfSigned('a.example');
    const loadWith = (change: Partial<typeof files>, name?: string) => () =>
      parseCredentials({ ...files, ...change }, name);
    expect(loadWith({ key: other.key })).to.throw('key does not match cert');
    expect(loadWith({ ca: other.ca })).to.throw('cert is not signed by a CA in the ca file');
    expect(loadWith({}, 'b.example')).to.throw('cert is not valid for b.example: it was issued for DNS:a.example');
    expect(loadWith({ cert: 'nothing' })).to.throw('cert has no certificate');
    expect(loadWith({ key: 'nothing' })).to.throw('key cannot be read');
    expect(loadWith(authority.issueNodeCertificate('a.example', { purposes: 'serverAuth' }))).to.throw(
      'not valid for clients',
    );
    expect(loadWith(authority.issueNodeCertificate('*.example'), 'a.example')).to.throw(
      'cert is not valid for a.example',
    );
  });
});
