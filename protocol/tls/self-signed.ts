/**
 * Creates the certificate that `concord-node setup` gives a cluster. All nodes share it. It is self-signed, cannot sign
 * others, and never expires. This file implements only the part of X.509 (RFC 5280) that this certificate needs.
 */
import { generateKeyPairSync, randomBytes, sign } from 'node:crypto';
import type { PemFiles } from './credentials.js';

const SEQUENCE = 0x30;
const SET = 0x31;
const OBJECT_ID = 0x06;
const OCTET_STRING = 0x04;
const BIT_STRING = 0x03;
const INTEGER = 0x02;
const CRITICAL = Buffer.from('0101ff', 'hex');

/** Valid from 1970 with no expiry (RFC 5280, 4.1.2.5), so that it works on machines with a wrong clock. */
const NOT_BEFORE = '700101000000Z';
const NOT_AFTER = '99991231235959Z';
/** DER-encoded object identifiers, in hexadecimal. */
const ECDSA_WITH_SHA256 = '2a8648ce3d040302';
const COMMON_NAME = '550403';
const SUBJECT_ALT_NAME = '551d11';
const BASIC_CONSTRAINTS = '551d13';
const KEY_USAGE = '551d0f';
const EXTENDED_KEY_USAGE = '551d25';
const SERVER_AUTH = '2b06010505070301';
const CLIENT_AUTH = '2b06010505070302';

export function createSelfSigned(name: string): PemFiles {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const algorithm = der(SEQUENCE, derObjectId(ECDSA_WITH_SHA256));
  const serial = randomBytes(16);
  // These bits keep the serial number positive and its length fixed.
  serial[0] = ((serial[0] ?? 0) & 0x3f) | 0x40;
  // The subject must be unique: of two certificates with the same subject in `ca`, OpenSSL finds only the first.
  const subject = der(
    SEQUENCE,
    der(SET, der(SEQUENCE, derObjectId(COMMON_NAME), derString(0x0c, `${name} ${serial.toString('hex', 0, 4)}`))),
  );
  const extensions = [
    der(SEQUENCE, derObjectId(BASIC_CONSTRAINTS), CRITICAL, der(OCTET_STRING, der(SEQUENCE))),
    // The only key usage is digitalSignature.
    der(SEQUENCE, derObjectId(KEY_USAGE), CRITICAL, der(OCTET_STRING, der(BIT_STRING, Buffer.from('0780', 'hex')))),
    der(
      SEQUENCE,
      derObjectId(EXTENDED_KEY_USAGE),
      der(OCTET_STRING, der(SEQUENCE, derObjectId(SERVER_AUTH), derObjectId(CLIENT_AUTH))),
    ),
    der(SEQUENCE, derObjectId(SUBJECT_ALT_NAME), der(OCTET_STRING, der(SEQUENCE, derString(0x82, name)))),
  ];
  const content = der(
    SEQUENCE,
    // X.509 version 3, which is encoded as 2.
    der(0xa0, der(INTEGER, Buffer.from([2]))),
    der(INTEGER, serial),
    algorithm,
    subject,
    der(SEQUENCE, derString(0x17, NOT_BEFORE), derString(0x18, NOT_AFTER)),
    subject,
    publicKey.export({ type: 'spki', format: 'der' }),
    der(0xa3, der(SEQUENCE, ...extensions)),
  );
  const signature = der(BIT_STRING, Buffer.from([0]), sign('sha256', content, privateKey));
  const cert = toCertificatePem(der(SEQUENCE, content, algorithm, signature));
  return { cert, key: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(), ca: cert };
}

/** Encodes an ASN.1 value in DER: tag, length, content. */
export function der(tag: number, ...parts: Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const { length } = content;
  const lengthBytes = length < 0x80 ? [length] : length < 0x100 ? [0x81, length] : [0x82, length >> 8, length & 0xff];
  return Buffer.concat([Buffer.from([tag, ...lengthBytes]), content]);
}

export function derString(tag: number, content: string): Buffer {
  return der(tag, Buffer.from(content));
}

export function derObjectId(hex: string): Buffer {
  return der(OBJECT_ID, Buffer.from(hex, 'hex'));
}

export function toCertificatePem(certificate: Buffer): string {
  const lines = certificate.toString('base64').match(/.{1,64}/g) ?? [];
  return `-----BEGIN CERTIFICATE-----\n${lines.join('\n')}\n-----END CERTIFICATE-----\n`;
}
