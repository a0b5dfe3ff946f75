/**
 * Builds certificate chains and the set of trusted CAs, independent of the order of certificates in the files.
 *
 * A trust anchor is a certificate in `ca` that is self-signed, or a CA certificate whose issuer is not in `ca`. So an
 * intermediate alone is trusted, without its root and the root's other intermediates. If its root is also in `ca`, the
 * intermediate is trusted only while the root is valid.
 */
import { createHash, X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import { extractCertificates } from './pem.js';

const KEY_ID_BYTES = 16;
const CHAIN_LENGTH_MAX = 10;
/** Limits the search for certification paths, which is exponential in the number of cross-signed copies. */
const CERT_PATHS_MAX = 500;

/** A node warns of a certificate that expires within this time. */
export const CERTIFICATE_WARNING_MS = 7 * 86_400_000;

/** The ID by which secrets identify a CA: the first 16 bytes of the SHA-256 of its public key. */
export function keyIdOf({ publicKey }: X509Certificate): Buffer {
  const key = publicKey.export({ type: 'spki', format: 'der' });
  return createHash('sha256').update(key).digest().subarray(0, KEY_ID_BYTES);
}

export const validFromMs = ({ validFrom }: X509Certificate): number => Date.parse(validFrom);
export const validToMs = ({ validTo }: X509Certificate): number => Date.parse(validTo);

function isValidAt(certificate: X509Certificate, now: number): boolean {
  return validFromMs(certificate) <= now && now < validToMs(certificate);
}

/** The certificate's subject on one line, or its alternative names if the subject is empty (as from cert-manager). */
export function subjectOf({ subject, subjectAltName }: X509Certificate): string {
  return toSingleLine(subject || subjectAltName);
}

function issuerOf({ issuer }: X509Certificate): string {
  return toSingleLine(issuer);
}

function toSingleLine(name: string | undefined): string {
  return name?.replaceAll('\n', ', ') || 'no name';
}

/** Node's `checkIssued` rejects some self-signed certificates that TLS accepts, so this checks name and signature. */
function isIssuedBy(certificate: X509Certificate, issuer: X509Certificate): boolean {
  return certificate.issuer === issuer.subject && certificate.verify(issuer.publicKey);
}

function isSelfSigned(certificate: X509Certificate): boolean {
  return isIssuedBy(certificate, certificate);
}

export function findAnchors(ca: readonly X509Certificate[]): X509Certificate[] {
  return ca.filter((cert) => isSelfSigned(cert) || (cert.ca && !ca.some((issuer) => isIssuedBy(cert, issuer))));
}

/** Every certification path of any length from `leaf` through the issuers in `pool`. */
function findCertPaths(leaf: X509Certificate, pool: readonly X509Certificate[]): X509Certificate[][] {
  const paths = [[leaf]];
  for (const path of paths) {
    const last = path.at(-1) ?? leaf;
    if (paths.length >= CERT_PATHS_MAX || path.length >= CHAIN_LENGTH_MAX || isSelfSigned(last)) continue;
    for (const issuer of pool)
      if (isIssuedBy(last, issuer) && !path.some((cert) => isSameAuthority(cert, issuer)))
        paths.push([...path, issuer]);
  }
  return paths;
}

function isSameAuthority(cert: X509Certificate, other: X509Certificate): boolean {
  return cert.subject === other.subject && cert.publicKey.equals(other.publicKey);
}

export interface ChainExpiry {
  /** When the last path to a trust anchor expires, in Unix ms. */
  readonly expires_at: number;
  /** The subject of the CA certificate that expires then, or '' if only the leaf does. */
  readonly expiring_ca: string;
}

/** Names the certificate that `expiring_ca` refers to, for a message. */
export function describeExpiring(expiring_ca = ''): string {
  return expiring_ca === '' ? 'the certificate' : `the CA certificate "${expiring_ca}"`;
}

export interface CertificateChain extends ChainExpiry {
  /** The certificates to send, the leaf first. Includes the root, for clients that know only its key. */
  readonly certificates: readonly X509Certificate[];
  /** The trust anchor that new secrets identify. */
  readonly anchor: X509Certificate;
}

/** Prefers certificates that are valid at `now`, but does not require them. @throws Error if there is no chain */
export function buildChain(
  leaf: X509Certificate,
  intermediates: readonly X509Certificate[],
  ca: readonly X509Certificate[],
  now: number,
): CertificateChain {
  const anchors = new Set(findAnchors(ca).map(({ fingerprint256 }) => fingerprint256));
  const isAnchor = (cert: X509Certificate | undefined) => anchors.has(cert?.fingerprint256 ?? '');
  const paths = findCertPaths(leaf, uniqueLatestFirst([...ca, ...intermediates]));
  const trusted = paths.filter((path) => isAnchor(path.at(-1)));
  const isValid = (path: readonly X509Certificate[]) => path.slice(1).every((cert) => isValidAt(cert, now));
  const usable = trusted.some(isValid) ? trusted.filter(isValid) : trusted;
  const expiryOf = (path: readonly X509Certificate[]) => Math.min(...path.map(validToMs));
  const isRooted = (path: readonly X509Certificate[]) => Number(isSelfSigned(path.at(-1) ?? leaf));
  // Prefer the shorter path: of two cross-signed roots, the nearer one remains after a rotation.
  const [best] = [...usable].sort(
    (a, b) => isRooted(b) - isRooted(a) || a.length - b.length || expiryOf(b) - expiryOf(a),
  );
  if (best === undefined) throw new Error(describeBrokenChain(paths));
  // The longest chain has the most keys, so it works with the secrets of the most CAs.
  const [longest = best] = paths
    .filter((path) => isValid(path) && path.some(isAnchor))
    .sort(
      (a, b) =>
        b.length - a.length ||
        isRooted(b) - isRooted(a) ||
        sumOfExpiries(b) - sumOfExpiries(a) ||
        expiryOf(b) - expiryOf(a),
    );
  const anchor = best.at(-1) ?? leaf;
  const certificates = longest.some((cert) => isSameAuthority(cert, anchor)) ? longest : best;
  const expires_at = Math.max(...usable.map(expiryOf));
  // A CA that expires together with the leaf is named, because a new leaf from it would last no longer.
  const expiringCas = usable
    .filter((path) => expiryOf(path) === expires_at)
    .map((path) => path.slice(1).findLast((cert) => validToMs(cert) === expires_at));
  const expiringCa = expiringCas.includes(undefined) ? undefined : expiringCas[0];
  return { certificates, anchor, expires_at, expiring_ca: expiringCa === undefined ? '' : subjectOf(expiringCa) };
}

/** Breaks the tie between copies of a CA certificate that all outlast the leaf. */
function sumOfExpiries(path: readonly X509Certificate[]): number {
  return path.reduce((sum, cert) => sum + validToMs(cert), 0);
}

function uniqueLatestFirst(certificates: readonly X509Certificate[]): X509Certificate[] {
  const unique = new Map(certificates.map((cert) => [cert.fingerprint256, cert]));
  return [...unique.values()].sort((a, b) => validToMs(b) - validToMs(a) || a.raw.compare(b.raw));
}

function describeBrokenChain(paths: readonly (readonly X509Certificate[])[]): string {
  const top = paths.at(-1)?.at(-1);
  if (top === undefined || isSelfSigned(top))
    return `cert is not signed by a CA in the ca file: add its root certificate${top ? ` "${subjectOf(top)}"` : ''} to the ca file`;
  return `cert is not signed by a CA in the ca file: the certificate of the issuer "${issuerOf(top)}" is in neither the cert file nor the ca file, or has a different key; append the missing intermediate to the cert file, or add the missing root to the ca file`;
}

/** The TLS options that trust exactly the CAs in a `ca` file. */
export interface TrustOptions {
  readonly ca: string;
  readonly allowPartialTrustChain: boolean;
}

/**
 * Encodes an intermediate as a trust anchor, in OpenSSL's format, in which the trusted purposes follow the certificate.
 * A `tls.Server` needs it, because it ignores `allowPartialTrustChain`. The option is still set, because only then does
 * OpenSSL check the dates of such an anchor.
 */
function anchorPem({ raw, keyUsage }: X509Certificate): string {
  // Explicit trust overrides extended key usage, so list only the purposes that the certificate already has.
  const purposes = [1, 2].filter((purpose) => keyUsage?.includes(`1.3.6.1.5.5.7.3.${purpose}`) ?? true);
  const ids = purposes.flatMap((purpose) => [6, 8, 0x2b, 6, 1, 5, 5, 7, 3, purpose]);
  const der = Buffer.concat([raw, Buffer.from([0x30, ids.length + 2, 0x30, ids.length, ...ids])]);
  const lines = der.toString('base64').replace(/.{1,64}/g, '$&\n');
  return `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}-----END TRUSTED CERTIFICATE-----\n`;
}

/** Omits certificates that have expired at `now`, because OpenSSL tries only the first issuer that it finds. */
export function buildTrustOptions(pem: string, now = Date.now()): TrustOptions {
  const certificates = uniqueLatestFirst(extractCertificates(pem));
  const anchors = findAnchors(certificates);
  const unexpired = certificates.filter((cert) => now < validToMs(cert));
  const trusted = unexpired.filter(
    (cert) =>
      anchors.includes(cert) ||
      (cert.ca && findCertPaths(cert, unexpired).some((path) => path.some((issuer) => anchors.includes(issuer)))),
  );
  // With an empty `ca`, Node.js would trust its built-in roots. The original text yields the right error instead.
  if (trusted.length === 0) return { ca: pem, allowPartialTrustChain: false };
  const partialAnchors = trusted.filter((cert) => anchors.includes(cert) && !isSelfSigned(cert));
  return {
    ca: trusted.map((cert) => (partialAnchors.includes(cert) ? anchorPem(cert) : cert.toString())).join(''),
    allowPartialTrustChain: partialAnchors.length > 0,
  };
}

/** The peer's certificates, leaf first. Stops at a signature that does not verify, as a peer can send anything. */
export function readPeerChain(socket: TLSSocket): X509Certificate[] {
  const chain: X509Certificate[] = [];
  for (
    let peerCert = socket.getPeerCertificate(true);
    peerCert?.raw !== undefined;
    peerCert = peerCert.issuerCertificate
  ) {
    const certificate = new X509Certificate(peerCert.raw);
    if (chain.at(-1)?.verify(certificate.publicKey) === false) break;
    chain.push(certificate);
    if (peerCert.issuerCertificate === peerCert || chain.length === CHAIN_LENGTH_MAX) break;
  }
  return chain;
}
