/**
 * Renews the certificate that all nodes share, in steps that each node takes by itself. While all nodes are between two neighbouring steps, each trusts what any
 * other shows. All that is known of a renewal stands in the three files of the nodes, so whoever reads those can go on with it.
 */
import type { X509Certificate } from 'node:crypto';
import { extractCertificates, findPrivateKey, type PemFiles } from './credentials.js';

/** `trust` the new certificate beside the old one, `show` it, `forget` the old one. */
export const RENEWAL_STEPS = ['trust', 'show', 'forget'] as const;
export type RenewalStep = (typeof RENEWAL_STEPS)[number];

/** A certificate that vouches for itself, and its key. */
export interface CertificateWithKey {
  readonly cert: string;
  readonly key: string;
}

/** The files after a step. A step that they have behind them changes nothing. */
export function applyRenewalStep(step: RenewalStep, files: PemFiles, { cert, key }: CertificateWithKey): PemFiles {
  if (step === 'show') return { ...files, cert };
  if (step === 'forget') return { cert, key, ca: cert };
  const newest = firstCertificate(cert);
  const isTrusted = extractCertificates(files.ca).some((trusted) => isSameCertificate(trusted, newest));
  return {
    cert: files.cert,
    key: findPrivateKey(newest, files.key) === undefined ? files.key + key : files.key,
    ca: isTrusted ? files.ca : files.ca + cert,
  };
}

export function isStepApplied(step: RenewalStep, files: PemFiles, newest: CertificateWithKey): boolean {
  const { cert, key, ca } = applyRenewalStep(step, files, newest);
  return isSamePem(cert, files.cert) && isSamePem(key, files.key) && isSamePem(ca, files.ca);
}

/**
 * The certificate to which the nodes change over, or have changed: the last one that any of them trusts. Null when another authority has made it, which then
 * renews it too.
 */
export function findNewestCertificate(nodes: readonly PemFiles[]): CertificateWithKey | null {
  const trusted = nodes.map(({ ca }) => extractCertificates(ca));
  const newest = trusted.reduce((longest, list) => (list.length > longest.length ? list : longest), []).at(-1);
  const isSelfIssued = nodes.every(({ cert }, i) =>
    trusted[i]?.some((candidate) => isSameCertificate(candidate, firstCertificate(cert))),
  );
  if (newest === undefined || !isSelfIssued) return null;
  const key = nodes.map((files) => findPrivateKey(newest, files.key)).find((candidate) => candidate !== undefined);
  return key === undefined ? null : { cert: newest.toString(), key: withFinalNewline(key) };
}

function firstCertificate(pem: string): X509Certificate {
  const [first] = extractCertificates(pem);
  if (first === undefined) throw new Error('the PEM text contains no certificate');
  return first;
}

function isSameCertificate(a: X509Certificate, b: X509Certificate): boolean {
  return a.fingerprint256 === b.fingerprint256;
}

/** What stands around the blocks of a file says nothing. */
function isSamePem(a: string, b: string): boolean {
  const blocksOf = (text: string) => text.match(/-----BEGIN [\s\S]+?-----END [^-]+-----/g)?.join();
  return blocksOf(a) === blocksOf(b);
}

function withFinalNewline(text: string): string {
  return text.endsWith('\n') ? text : `${text}\n`;
}
