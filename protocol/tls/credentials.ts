/** Checks that a certificate, its private key and its CA certificates match. Works on PEM text and reads no files. */
import { createPrivateKey, type KeyObject, type X509Certificate } from 'node:crypto';
import { buildChain, type ChainExpiry, keyIdOf } from './chain.js';
import { extractCertificates, hasEncryptedKey, parseCertificates } from './pem.js';

export { extractCertificates, keyIdOf };

export interface PemFiles {
  /** The certificate, followed by any intermediate certificates. */
  readonly cert: string;
  /** One or more private keys, so that a new key can be installed before its certificate. The matching key is used. */
  readonly key: string;
  readonly ca: string;
}

/** A certificate, private key and CA certificates that have been checked to match. */
export interface Credentials extends PemFiles, ChainExpiry {
  /** The cluster's DNS name in the certificate. Clients check this name, whatever the node's address. */
  readonly name: string;
  /** The certificates from `cert` to its root. The root is sent too, for clients that know only its key. */
  readonly chain: string;
  readonly privateKey: string;
  /** The ID of the root certificate: the first 16 bytes of the SHA-256 of its public key. */
  readonly rootId: Buffer;
  /** The IDs of all keys in `chain`, in chain order. A secret for any of these keys works. */
  readonly authorities: readonly Buffer[];
}

/** The files fail a check whose result depends on this machine's clock or load. */
export class CertificateTimeError extends Error {}

const KEY_PEM = /-----BEGIN ([A-Z ]*PRIVATE KEY)-----[^-]+-----END \1-----/g;
const SERVER_AUTH_OID = '1.3.6.1.5.5.7.3.1';
const CLIENT_AUTH_OID = '1.3.6.1.5.5.7.3.2';

/** Finds a certificate's private key in PEM text, if it is there. @throws Error if a key is invalid */
export function findPrivateKey(certificate: X509Certificate, pem: string): string | undefined {
  // If no PEM key block is found, OpenSSL gets the whole text, and either parses it or reports the problem.
  return (pem.match(KEY_PEM) ?? [pem]).find((block) => matchesKey(certificate, createPrivateKey(block)));
}

/** True if the certificate has exactly this name. Wildcards do not match, as other services may hold them. */
export function isIssuedFor(certificate: X509Certificate, name: string): boolean {
  return certificate.checkHost(name, { wildcards: false, subject: 'never' }) !== undefined;
}

/**
 * Checks that the files match (`checkCredentials` checks that they work). `name` defaults to the certificate's first
 * DNS name. `now` selects among copies of a CA certificate.
 * @throws Error with the cause and the next step
 */
export function parseCredentials(files: PemFiles, name = '', now = Date.now()): Credentials {
  const [leaf, ...intermediates] = parseCertificates('cert', files.cert);
  const authorities = parseCertificates('ca', files.ca);
  const privateKey = requirePrivateKey(leaf, intermediates, files.key);
  const dnsName = name || (listDnsNames(leaf)[0] ?? '');
  if (dnsName === '')
    throw new Error("cert has no DNS name: have it issued with the cluster's name as a subject alternative name");
  if (!isIssuedFor(leaf, dnsName))
    throw new Error(
      `cert is not valid for ${dnsName}: it was issued for ${leaf.subjectAltName ?? 'no name'}; have it issued for ${dnsName}, which is the setting tls_name or else the name that the node has stored. To rename the cluster, follow "Changing the name" in the manual, because a node with another name cannot reach its peers`,
    );
  // A node is both a TLS server and a TLS client of other nodes.
  const purposes: readonly string[] | undefined = leaf.keyUsage;
  for (const [purpose, role] of [
    [SERVER_AUTH_OID, 'servers'],
    [CLIENT_AUTH_OID, 'clients'],
  ] as const)
    if (purposes !== undefined && !purposes.includes(purpose))
      throw new Error(
        `cert is not valid for ${role}: have it issued with the extended key usages serverAuth and clientAuth`,
      );
  const { certificates, anchor, ...expiry } = buildChain(leaf, intermediates, authorities, now);
  return {
    ...files,
    name: dnsName,
    chain: certificates.map(String).join(''),
    privateKey,
    rootId: keyIdOf(anchor),
    authorities: certificates.map(keyIdOf),
    ...expiry,
  };
}

export function requirePrivateKey(
  leaf: X509Certificate,
  intermediates: readonly X509Certificate[],
  pem: string,
): string {
  let key: string | undefined;
  try {
    key = findPrivateKey(leaf, pem);
  } catch (error) {
    if (hasEncryptedKey(pem))
      throw new Error('key is encrypted: remove its passphrase with `openssl pkey -in FILE -out key.pem`');
    const cause = pem.includes('PRIVATE KEY-----')
      ? `it is corrupt or truncated (${(error as Error).message}); copy it again`
      : 'it has no PEM block with a private key; check its path';
    throw new Error(`key cannot be read: ${cause}`);
  }
  if (key !== undefined) return key;
  if (intermediates.some((cert) => findPrivateKey(cert, pem) !== undefined))
    throw new Error("cert has its chain in the wrong order: put the server's certificate first, then its issuers");
  throw new Error('key does not match cert: install the key with which this certificate was requested');
}

function matchesKey(certificate: X509Certificate, key: KeyObject): boolean {
  try {
    return certificate.checkPrivateKey(key);
  } catch {
    // `checkPrivateKey` throws if the key's type differs from that of the certificate's key.
    return false;
  }
}

/** The certificate's DNS names in their order, without wildcards. */
export function listDnsNames({ subjectAltName = '' }: X509Certificate): string[] {
  return subjectAltName.match(/(?<=(?:^|, )DNS:)[^",*]+(?=,|$)/g) ?? [];
}
