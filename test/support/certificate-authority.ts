/** Creates certificate authorities like those that companies use, including faulty ones. Does not need `openssl`. */
import { createHash, generateKeyPairSync, type KeyObject, randomBytes, sign } from 'node:crypto';
import type { PemFiles } from '../../protocol/tls/credentials.js';
import { der, derObjectId, derString, toCertificatePem } from '../../protocol/tls/self-signed.js';

type KeyPair = { readonly publicKey: KeyObject; readonly privateKey: KeyObject };

const DAY_MS = 86_400_000;
const DER_SEQUENCE = 0x30;
const DER_TRUE = Buffer.from('0101ff', 'hex');
const EXTENDED_KEY_USAGE_OIDS = { serverAuth: '2b06010505070301', clientAuth: '2b06010505070302' } as const;
/** The DER bit string of each X.509 key usage, in hex. */
const KEY_USAGE_BITS = { digitalSignature: '0780', keyEncipherment: '0520', keyCertSign: '0204' } as const;
const SIGNATURE_ALGORITHM_OIDS = { sha256: '2a8648ce3d040302', sha1: '2a8648ce3d0401' } as const;

export interface CertificateOptions {
  /** The start of the certificate's validity, in days from now (default: -1). `days` is its end (default: 30). */
  readonly notBefore_days?: number;
  readonly notAfter_days?: number;
  /** The extended key usages, separated by commas, such as `serverAuth,clientAuth`. */
  readonly purposes?: string;
  /** The DNS names of a node's certificate, in order. Default: its common name. */
  readonly dnsNames?: readonly string[];
  readonly usage?: keyof typeof KEY_USAGE_BITS;
  /** A name constraint: the only permitted DNS domain. */
  readonly permittedDomain?: string;
  readonly digest?: keyof typeof SIGNATURE_ALGORITHM_OIDS;
  readonly keys?: KeyPair;
}

export function generateKeys(): KeyPair {
  return generateKeyPairSync('ec', { namedCurve: 'P-256' });
}

export class TestCertificateAuthority {
  readonly name: string;
  readonly keys: KeyPair;
  /** The CA's own certificate, in PEM format. */
  readonly ca: string;

  /** Creates a root CA, or an intermediate CA if `options.issuer` is set. */
  constructor(
    name = 'Example Root',
    options: CertificateOptions & { readonly issuer?: TestCertificateAuthority } = {},
  ) {
    this.name = name;
    this.keys = options.keys ?? generateKeys();
    this.ca = (options.issuer ?? this).#issueCertificate(name, this.keys, true, { usage: 'keyCertSign', ...options });
  }

  /**
   * Returns another CA certificate with the same name and key: a renewal, or a cross-signed copy if `issuer` is set.
   */
  reissue(options: CertificateOptions & { readonly issuer?: TestCertificateAuthority } = {}): string {
    return new TestCertificateAuthority(this.name, { ...options, keys: this.keys }).ca;
  }

  /**
   * Returns a node's PEM files. With `viaIntermediate`, a new intermediate CA signs the certificate, and `cert`
   * contains both certificates.
   */
  issueNodeCertificate(
    name: string,
    options: CertificateOptions & { readonly viaIntermediate?: boolean } = {},
  ): PemFiles {
    const { keys = generateKeys(), viaIntermediate = false } = options;
    const issuer = viaIntermediate ? new TestCertificateAuthority('Example Issuing', { issuer: this }) : this;
    const cert = issuer.#issueCertificate(name, keys, false, { purposes: 'serverAuth,clientAuth', ...options });
    const key = keys.privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
    return { cert: viaIntermediate ? cert + issuer.ca : cert, key, ca: this.ca };
  }

  #issueCertificate(name: string, keys: KeyPair, isCa: boolean, options: CertificateOptions): string {
    const {
      notBefore_days = -1,
      notAfter_days = 30,
      purposes,
      usage = 'digitalSignature',
      permittedDomain,
      digest = 'sha256',
      dnsNames = [name],
    } = options;
    const algorithm = der(DER_SEQUENCE, derObjectId(SIGNATURE_ALGORITHM_OIDS[digest]));
    const ids = purposes
      ?.split(',')
      .map((purpose) => derObjectId(EXTENDED_KEY_USAGE_OIDS[purpose as keyof typeof EXTENDED_KEY_USAGE_OIDS]));
    const extensions = [
      encodeExtension('551d13', der(DER_SEQUENCE, ...(isCa ? [DER_TRUE] : []))),
      encodeExtension('551d0f', der(0x03, Buffer.from(KEY_USAGE_BITS[usage], 'hex'))),
      encodeExtension('551d0e', der(0x04, keyIdOf(keys))),
      encodeExtension('551d23', der(DER_SEQUENCE, der(0x80, keyIdOf(this.keys)))),
      ...(ids === undefined ? [] : [encodeExtension('551d25', der(DER_SEQUENCE, ...ids))]),
      ...(isCa ? [] : [encodeExtension('551d11', der(DER_SEQUENCE, ...dnsNames.map((dns) => derString(0x82, dns))))]),
      ...(permittedDomain === undefined
        ? []
        : [
            encodeExtension(
              '551d1e',
              der(DER_SEQUENCE, der(0xa0, der(DER_SEQUENCE, derString(0x82, permittedDomain)))),
            ),
          ]),
    ];
    const content = der(
      DER_SEQUENCE,
      der(0xa0, der(0x02, Buffer.from([2]))),
      der(0x02, Buffer.from([0x40]), randomBytes(8)),
      algorithm,
      encodeDistinguishedName(this.name),
      der(DER_SEQUENCE, encodeTimeFromNow(notBefore_days), encodeTimeFromNow(notAfter_days)),
      encodeDistinguishedName(name),
      keys.publicKey.export({ type: 'spki', format: 'der' }),
      der(0xa3, der(DER_SEQUENCE, ...extensions)),
    );
    const signature = der(0x03, Buffer.from([0]), sign(digest, content, this.keys.privateKey));
    return toCertificatePem(der(DER_SEQUENCE, content, algorithm, signature));
  }
}

function encodeExtension(id: string, value: Buffer): Buffer {
  return der(DER_SEQUENCE, derObjectId(id), der(0x04, value));
}

function keyIdOf({ publicKey }: KeyPair): Buffer {
  return createHash('sha1')
    .update(publicKey.export({ type: 'spki', format: 'der' }))
    .digest();
}

function encodeDistinguishedName(name: string): Buffer {
  return der(DER_SEQUENCE, der(0x31, der(DER_SEQUENCE, derObjectId('550403'), derString(0x0c, name))));
}

function encodeTimeFromNow(days: number): Buffer {
  return derString(0x18, new Date(Date.now() + days * DAY_MS).toISOString().replace(/[-:T]|\.\d+/g, ''));
}
