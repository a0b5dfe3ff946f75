/**
 * Rotates the certificate that all nodes share, in steps that each node takes separately. As long as all nodes are
 * within one step of each other, they trust each other's certificates. The nodes' three PEM files hold the entire state
 * of a rotation, so an interrupted rotation can be resumed from them.
 */
import type { X509Certificate } from 'node:crypto';
import { extractCertificates, findPrivateKey, type PemFiles } from './credentials.js';

/** `trust`: add the new certificate to the trusted ones. `show`: present it. `forget`: remove the old certificate. */
export const RENEWAL_STEPS = ['trust', 'show', 'forget'] as const;
export type RenewalStep = (typeof RENEWAL_STEPS)[number];

/** A self-signed certificate and its private key. */
export interface CertificateWithKey {
  readonly cert: string;
  readonly key: string;
}

/** Returns the files after a rotation step. A step that was already applied changes nothing. */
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

/** The certificate to rotate to: the last in the longest `ca` file. Null if an external CA handles renewal. */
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

/** Compares only the PEM blocks, and ignores the text around them. */
function isSamePem(a: string, b: string): boolean {
  const blocksOf = (text: string) => text.match(/-----BEGIN [\s\S]+?-----END [^-]+-----/g)?.join();
  return blocksOf(a) === blocksOf(b);
}

function withFinalNewline(text: string): string {
  return text.endsWith('\n') ? text : `${text}\n`;
}
