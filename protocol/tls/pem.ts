/** Parses certificate and key files, and explains common errors in their format. */
import { X509Certificate } from 'node:crypto';

/** The name of the setting that gives a PEM file's path. */
export type PemSettingName = 'cert' | 'key' | 'ca';

const CERTIFICATE_BLOCK = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;
const PKCS12_FLAGS = { cert: '-nokeys', key: '-nocerts -nodes', ca: '-nokeys -cacerts' } as const;

/** Accepts any line endings, and the byte order marks of concatenated files. @throws Error if the file is not text */
export function decodePem(name: PemSettingName, bytes: Buffer): string {
  if (!bytes.includes(0)) return bytes.toString().replaceAll('\uFEFF', '').replace(/\r\n?/g, '\n');
  throw new Error(
    `${name} is not PEM text in UTF-8: convert DER with \`openssl ${name === 'key' ? 'pkey' : 'x509'} -inform DER -in FILE\`, PKCS#12 with \`openssl pkcs12 -in FILE ${PKCS12_FLAGS[name]}\`, or UTF-16 with \`iconv -f UTF-16 -t UTF-8 FILE\``,
  );
}

/** @throws Error if a certificate is invalid */
export function extractCertificates(pem: string): X509Certificate[] {
  // The base64 is decoded here, because templates can indent PEM blocks or replace their newlines with spaces.
  return (pem.match(CERTIFICATE_BLOCK) ?? []).map(
    (block) => new X509Certificate(Buffer.from(block.replace(/-----[A-Z ]+-----/g, ''), 'base64')),
  );
}

/** Parses a node's PEM file, which must have a certificate. @throws Error that names the cause and the next step */
export function parseCertificates(name: PemSettingName, pem: string): [X509Certificate, ...X509Certificate[]] {
  let certificates: X509Certificate[];
  try {
    certificates = extractCertificates(pem);
  } catch (error) {
    throw new Error(
      `${name} cannot be read: a certificate in it is corrupt (${(error as Error).message}); copy it again`,
    );
  }
  // A partially written `ca` file would otherwise drop a CA silently.
  if (name === 'ca' && pem.split('-----BEGIN CERTIFICATE-----').length - 1 > certificates.length)
    throw new Error('ca is truncated: a certificate in it has no END line; copy it again');
  // OpenSSL stops reading where END and BEGIN share a line, so the file would fail in other tools and older clients.
  if (name === 'ca' && pem.includes('----------BEGIN '))
    throw new Error('ca has PEM blocks that are joined without a newline: put each BEGIN line on a line of its own');
  const [first, ...others] = certificates;
  if (first === undefined) throw new Error(`${name} has no certificate: ${describeContent(pem)}`);
  return [first, ...others];
}

function describeContent(pem: string): string {
  const label = /-----BEGIN ([A-Z\d ]+)-----/.exec(pem)?.[1];
  if (pem.trim() === '') return 'the file is empty';
  if (label === undefined) return 'expected PEM text with the line -----BEGIN CERTIFICATE-----';
  if (label === 'CERTIFICATE') return 'it is truncated before the END line; copy it again';
  if (label === 'PKCS7') return 'it is a PKCS#7 bundle; convert it with `openssl pkcs7 -print_certs -in FILE`';
  if (label.endsWith('PRIVATE KEY')) return 'it holds a private key; check that the paths are not swapped';
  if (label.endsWith('REQUEST')) return 'it holds a signing request; have your CA sign it';
  return `it holds a ${label} block, expected CERTIFICATE`;
}

export function hasEncryptedKey(pem: string): boolean {
  return /-----BEGIN ENCRYPTED PRIVATE KEY-----|Proc-Type: *4, *ENCRYPTED/.test(pem);
}
