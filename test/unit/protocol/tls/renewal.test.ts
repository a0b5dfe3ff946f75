/**
 * Tests the stepwise rotation of the nodes' shared certificate: no node ever presents a certificate that another
 * rejects.
 */
import { expect } from 'chai';
import { extractCertificates, type PemFiles, parseCredentials } from '../../../../protocol/tls/credentials.js';
import {
  applyRenewalStep,
  findNewestCertificate,
  isStepApplied,
  RENEWAL_STEPS,
} from '../../../../protocol/tls/renewal.js';
import { createSelfSigned } from '../../../../protocol/tls/self-signed.js';
import { TestCertificateAuthority } from '../../../support/certificate-authority.js';

const oldFiles = createSelfSigned('concord');
const newFiles = createSelfSigned('concord');

/** True if every node trusts the certificate that each node presents. */
function hasMutualTrust(nodes: readonly PemFiles[]): boolean {
  const presented = nodes.map((files) => extractCertificates(parseCredentials(files).chain)[0]?.fingerprint256);
  return nodes.every(({ ca }) => {
    const trusted = extractCertificates(ca).map((item) => item.fingerprint256);
    return presented.every((item) => item !== undefined && trusted.includes(item));
  });
}

describe('rotation of the shared certificate', () => {
  it('keeps all nodes trusting each other, and can resume from any interrupted state', () => {
    const nodes: PemFiles[] = [oldFiles, oldFiles, oldFiles];
    for (const step of RENEWAL_STEPS)
      for (const [i, files] of nodes.entries()) {
        nodes[i] = applyRenewalStep(step, files, newFiles);
        expect(hasMutualTrust(nodes), `${step} on node ${i}`).to.equal(true);
        expect(findNewestCertificate(nodes)).to.deep.equal({ cert: newFiles.cert, key: newFiles.key });
        expect(nodes.every((item) => isStepApplied(step, item, newFiles))).to.equal(i === 2);
      }
    expect(nodes).to.deep.equal([newFiles, newFiles, newFiles]);
  });

  it("keeps a node's CA, certificate and key files consistent while they are replaced one at a time", () => {
    let files: PemFiles = oldFiles;
    for (const step of RENEWAL_STEPS) {
      const wanted = applyRenewalStep(step, files, newFiles);
      for (const name of ['ca', 'cert', 'key'] as const) {
        files = { ...files, [name]: wanted[name] };
        expect(() => parseCredentials(files), `${step}, ${name}`).not.to.throw();
      }
    }
  });

  it('reports every step as done for a node that has finished the rotation', () => {
    const done = RENEWAL_STEPS.reduce((files, step) => applyRenewalStep(step, files, newFiles), oldFiles);
    for (const step of RENEWAL_STEPS) expect(isStepApplied(step, done, newFiles)).to.equal(true);
  });

  it('does not rotate a certificate that an external CA issued', () => {
    const authority = new TestCertificateAuthority();
    expect(findNewestCertificate([authority.issueNodeCertificate('concord')])).to.equal(null);
  });
});
