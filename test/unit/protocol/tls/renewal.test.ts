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

const oldPemFiles = createSelfSigned('concord');
const newPemFiles = createSelfSigned('concord');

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
    const nodes: PemFiles[] = [oldPemFiles, oldPemFiles, oldPemFiles];
    for (const step of RENEWAL_STEPS)
      for (const [i, files] of nodes.entries()) {
        nodes[i] = applyRenewalStep(step, files, newPemFiles);
        expect(hasMutualTrust(nodes), `${step} on node ${i}`).to.equal(true);
        expect(findNewestCertificate(nodes)).to.deep.equal({ cert: newPemFiles.cert, key: newPemFiles.key });
        expect(nodes.every((item) => isStepApplied(step, item, newPemFiles))).to.equal(i === 2);
      }
    expect(nodes).to.deep.equal([newPemFiles, newPemFiles, newPemFiles]);
  });

  it("keeps a node's CA, certificate and key files consistent while they are replaced one at a time", () => {
    let files: PemFiles = oldPemFiles;
    for (const step of RENEWAL_STEPS) {
      const wanted = applyRenewalStep(step, files, newPemFiles);
      for (const name of ['ca', 'cert', 'key'] as const) {
        files = { ...files, [name]: wanted[name] };
        expect(() => parseCredentials(files), `${step}, ${name}`).not.to.throw();
      }
    }
  });

  it('reports every step as done for a node that has finished the rotation', () => {
    const done = RENEWAL_STEPS.reduce((files, step) => applyRenewalStep(step, files, newPemFiles), oldPemFiles);
    for (const step of RENEWAL_STEPS) expect(isStepApplied(step, done, newPemFiles)).to.equal(true);
  });

  it('does not rotate a certificate that an external CA issued', () => {
    const authority = new TestCertificateAuthority();
    expect(findNewestCertificate([authority.issueNodeCertificate('concord')])).to.equal(null);
  });
});
