/** Checks that a certificate, its key and its authorities fit together. Works on texts and reads no files. */
import { createPrivateKey, type KeyObject, type X509Certificate } from 'node:crypto';
import { buildChain, keyIdOf } from './chain.js';
import { extractCertificates, hasEncryptedKey, parseCertificates } from './pem.js';

export { extractCertificates, keyIdOf };

/** The contents of the three files, in PEM. */
export interface PemFiles {
  /** The certificate, followed by intermediate ones if there are any. */
  readonly cert: string;
  /** One private key or several: that of `cert` is used. So a new key can be in place before its certificate is. */
  readonly key: string;
  readonly ca: string;
}

/** A certificate, key and authorities that fit together. */
export interface Credentials extends PemFiles {
  /** The name of the cluster in the certificate. Clients check this name, whatever the address of the node. */
  readonly name: string;
  /** The certificates from `cert` to its root. The root is sent too, for clients that know only its key. */
  readonly chain: string;
  /** The one key of `cert`. */
  readonly privateKey: string;
  /** Identifies the root: the first 16 bytes of the SHA-256 of its public key. */
  readonly rootId: Buffer;
  /** The IDs of all keys in `chain`, in its order. A secret for any of them works. */
  readonly authorities: readonly Buffer[];
  /** When the first certificate of the chain expires, ms since 1970. */
  readonly expires_at: number;
}

const KEY_PEM = /-----BEGIN ([A-Z ]*PRIVATE KEY)-----[^-]+-----END \1-----/g;
/** Object identifiers of the purposes serverAuth and clientAuth. */
const SERVER_AUTH_OID = '1.3.6.1.5.5.7.3.1';
const CLIENT_AUTH_OID = '1.3.6.1.5.5.7.3.2';

/** The private key of a certificate among those in a PEM text; undefined when it is not there. @throws Error when one is invalid */
export function findPrivateKey(certificate: X509Certificate, pem: string): string | undefined {
  // What is no such block may still be a key in a form that only OpenSSL knows, or it says what is wrong.
  return (pem.match(KEY_PEM) ?? [pem]).find((block) => matchesKey(certificate, createPrivateKey(block)));
}

/** True when the certificate has exactly this name. A wildcard is not accepted, because other programs may have one from the same authority. */
export function isIssuedFor(certificate: X509Certificate, name: string): boolean {
  return certificate.checkHost(name, { wildcards: false, subject: 'never' }) !== undefined;
}

/**
 * Checks that the files fit together; `checkCredentials` checks that they work. For `name` '' the certificate's first
 * DNS name is used. `now` decides between copies of an authority. @throws Error that names the cause and the next step
 */
export function parseCredentials(files: PemFiles, name = '', now = Date.now()): Credentials {
  const [leaf, ...intermediates] = parseCertificates('cert', files.cert);
  const authorities = parseCertificates('ca', files.ca);
  const privateKey = requirePrivateKey(leaf, intermediates, files.key);
  const dnsName = name || firstDnsName(leaf);
  if (dnsName === '')
    throw new Error("cert has no DNS name: have it issued with the cluster's name as a subject alternative name");
  if (!isIssuedFor(leaf, dnsName))
    throw new Error(`cert is not valid for ${dnsName}: it was issued for ${leaf.subjectAltName ?? 'no name'}`);
  // A node is a server, and a client of other nodes.
  const purposes: readonly string[] | undefined = leaf.keyUsage;
  for (const [purpose, role] of [
    [SERVER_AUTH_OID, 'servers'],
    [CLIENT_AUTH_OID, 'clients'],
  ] as const)
    if (purposes !== undefined && !purposes.includes(purpose))
      throw new Error(
        `cert is not valid for ${role}: have it issued with the extended key usages serverAuth and clientAuth`,
      );
  const { certificates, anchor, expires_at } = buildChain(leaf, intermediates, authorities, now);
  return {
    ...files,
    name: dnsName,
    chain: certificates.map(String).join(''),
    privateKey,
    rootId: keyIdOf(anchor),
    authorities: certificates.map(keyIdOf),
    expires_at,
  };
}

function requirePrivateKey(leaf: X509Certificate, intermediates: readonly X509Certificate[], pem: string): string {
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
    throw new Error("cert has its chain in the wrong order: put the node's certificate first, then its issuers");
  throw new Error('key does not match cert: install the key with which this certificate was requested');
}

function matchesKey(certificate: X509Certificate, key: KeyObject): boolean {
  try {
    return certificate.checkPrivateKey(key);
  } catch {
    // The key is of another type than the certificate's.
    return false;
  }
}

function firstDnsName({ subjectAltName }: X509Certificate): string {
  return /(?:^|, )DNS:([^",*]+)(?:,|$)/.exec(subjectAltName ?? '')?.[1] ?? '';
}
