/** The certificate that nodes share is renewed step by step: at no moment does one of them show what another does not trust. */
import { expect } from 'chai';
import { certificatesIn, credentialsOf, type PemFiles } from '../../protocol/tls/credentials.js';
import { hasTaken, newestOf, STEPS, take } from '../../protocol/tls/renewal.js';
import { selfSigned } from '../../protocol/tls/self-signed.js';
import { Authority } from '../authority.js';

const old = selfSigned('concord');
const next = selfSigned('concord');

/** Whether each of these nodes trusts what each shows. */
function understand(nodes: readonly PemFiles[]): boolean {
  const shown = nodes.map((files) => certificatesIn(credentialsOf(files).chain)[0]?.fingerprint256);
  return nodes.every(({ ca }) => {
    const trusted = certificatesIn(ca).map((one) => one.fingerprint256);
    return shown.every((one) => one !== undefined && trusted.includes(one));
  });
}

describe('the renewal of a certificate', () => {
  it('goes node by node, and wherever it is interrupted its state tells how to go on', () => {
    const nodes: PemFiles[] = [old, old, old];
    for (const step of STEPS)
      for (const [i, files] of nodes.entries()) {
        nodes[i] = take(step, files, next);
        expect(understand(nodes), `${step} on node ${i}`).to.equal(true);
        expect(newestOf(nodes)).to.deep.equal({ cert: next.cert, key: next.key });
        expect(nodes.every((one) => hasTaken(step, one, next))).to.equal(i === 2);
      }
    expect(nodes).to.deep.equal([next, next, next]);
  });

  it('has each file fit the others while they are replaced one by one', () => {
    let files: PemFiles = old;
    for (const step of STEPS) {
      const wanted = take(step, files, next);
      for (const name of ['ca', 'cert', 'key'] as const) {
        files = { ...files, [name]: wanted[name] };
        expect(() => credentialsOf(files), `${step}, ${name}`).not.to.throw();
      }
    }
  });

  it('asks of no node what it has behind it', () => {
    const done = STEPS.reduce((files, step) => take(step, files, next), old);
    for (const step of STEPS) expect(hasTaken(step, done, next)).to.equal(true);
  });

  it('is left to whoever has made the certificate', () => {
    const authority = new Authority();
    expect(newestOf([authority.certify('concord')])).to.equal(null);
  });
});
