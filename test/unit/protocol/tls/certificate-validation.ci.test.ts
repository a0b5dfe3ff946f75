/**
 * Tests that a node rejects certificate files that would fail a TLS handshake, names the cause, and keeps its working
 * certificate.
 */
import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import {
  CertificateReloader,
  describeLockout,
  readCertificates,
} from '../../../../node/process/startup/certificate-reloader.js';
import { pemPathsIn } from '../../../../protocol/tls/certificate-files.js';
import { type PemFiles, parseCredentials } from '../../../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../../../protocol/tls/network.js';
import {
  type CertificateOptions,
  generateKeys,
  TestCertificateAuthority,
} from '../../../support/certificate-authority.js';
import { until } from '../../../support/until.js';

type CertificateContents = Record<keyof PemFiles, string | Buffer>;

const TLS_NAME = 'concord';
const EXPIRED_VALIDITY = { notBefore_days: -9, notAfter_days: -1 };
const FUTURE_VALIDITY = { notBefore_days: 1 };
const DAY_MS = 86_400_000;

describe('certificate file validation', () => {
  const root = new TestCertificateAuthority('Root');
  const validFiles = root.issueNodeCertificate(TLS_NAME);
  let directory: string;
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-validation-'));
  });
  after(() => rmSync(directory, { recursive: true }));

  const writeFiles = (files: CertificateContents) => {
    const paths = pemPathsIn(directory);
    for (const name of ['cert', 'key', 'ca'] as const) writeFileSync(paths[name], files[name]);
    return { ...paths, tls_name: '', data: directory };
  };
  const validate = (files: CertificateContents) =>
    readCertificates(writeFiles(files)).then(
      () => 'accepted',
      (error: Error) => error.message,
    );
  const chainWithIntermediate = (options: CertificateOptions): PemFiles => {
    const issuer = new TestCertificateAuthority('Issuing', { ...options, issuer: root });
    const files = issuer.issueNodeCertificate(TLS_NAME);
    return { ...files, cert: files.cert + issuer.ca, ca: root.ca };
  };
  const issuing = new TestCertificateAuthority('Issuing', { issuer: root });
  const issued = issuing.issueNodeCertificate(TLS_NAME);
  const createEncryptedKey = (type: 'pkcs8' | 'sec1') =>
    generateKeys().privateKey.export({ type, format: 'pem', cipher: 'aes-128-cbc', passphrase: 'secret' });

  const rejectedCases: Record<string, readonly [() => CertificateContents, RegExp]> = {
    'an expired certificate': [() => root.issueNodeCertificate(TLS_NAME, EXPIRED_VALIDITY), /cert expired at/],
    'a certificate that is not yet valid': [
      () => root.issueNodeCertificate(TLS_NAME, FUTURE_VALIDITY),
      /cert is not yet valid/,
    ],
    'an expired intermediate': [
      () => chainWithIntermediate(EXPIRED_VALIDITY),
      /intermediate certificate "CN=Issuing" expired/,
    ],
    'an intermediate that is not yet valid': [
      () => chainWithIntermediate(FUTURE_VALIDITY),
      /"CN=Issuing" is not yet valid/,
    ],
    'an expired root': [
      () => ({ ...validFiles, ca: root.reissue(EXPIRED_VALIDITY) }),
      /root certificate "CN=Root" expired/,
    ],
    'an expired root next to its intermediate': [
      () => ({ ...issued, ca: issuing.ca + root.reissue(EXPIRED_VALIDITY) }),
      /"CN=Root" expired/,
    ],
    'an issuer that is restricted to server authentication': [
      () => chainWithIntermediate({ purposes: 'serverAuth' }),
      /extended key usage of the issuer/,
    ],
    'a server-only issuer that is the only certificate in `ca`': [
      () => ({ ...issued, ca: issuing.reissue({ issuer: root, purposes: 'serverAuth' }) }),
      /extended key usage of the issuer/,
    ],
    'an issuer that is not permitted to sign certificates': [
      () => chainWithIntermediate({ usage: 'digitalSignature' }),
      /keyCertSign/,
    ],
    'a name outside the name constraints of the issuer': [
      () => chainWithIntermediate({ permittedDomain: 'corp.example' }),
      /name constraints/,
    ],
    'a key that is not permitted to sign': [
      () => root.issueNodeCertificate(TLS_NAME, { usage: 'keyEncipherment' }),
      /digitalSignature/,
    ],
    'a weak key': [
      () => root.issueNodeCertificate(TLS_NAME, { keys: generateKeyPairSync('rsa', { modulusLength: 512 }) }),
      /key in the chain is too weak/,
    ],
    'a weak digest': [() => root.issueNodeCertificate(TLS_NAME, { digest: 'sha1' }), /weak digest/],
    'a curve that TLS 1.3 lacks': [
      () => root.issueNodeCertificate(TLS_NAME, { keys: generateKeyPairSync('ec', { namedCurve: 'secp256k1' }) }),
      /this type of key/,
    ],
    'an encrypted PKCS#8 key': [() => ({ ...validFiles, key: createEncryptedKey('pkcs8') }), /key is encrypted/],
    'an encrypted SEC1 key': [() => ({ ...validFiles, key: createEncryptedKey('sec1') }), /key is encrypted/],
    'a chain in the wrong order': [() => ({ ...issued, cert: issuing.ca + issued.cert }), /wrong order/],
    'a missing intermediate': [() => ({ ...issued, ca: root.ca }), /"CN=Issuing".*missing intermediate/],
    'PEM blocks in `ca` that are joined without a newline': [
      () => ({ ...validFiles, ca: issuing.ca.trim() + root.ca }),
      /without a newline/,
    ],
    'a truncated ca': [() => ({ ...validFiles, ca: root.ca + issuing.ca.slice(0, 200) }), /ca is truncated/],
    'a DER file': [
      () => ({ ...validFiles, cert: new X509Certificate(validFiles.cert).raw }),
      /cert is not PEM.*openssl x509 -inform DER/,
    ],
    'a PKCS#12 file': [
      () => ({ ...validFiles, key: Buffer.from('308204000201033082', 'hex') }),
      /key is not PEM.*openssl pkcs12 -in FILE -nocerts/,
    ],
    'a CA that was appended in UTF-16': [
      () => ({ ...validFiles, ca: Buffer.concat([Buffer.from(root.ca), Buffer.from(issuing.ca, 'utf16le')]) }),
      /ca is not PEM.*iconv -f UTF-16/,
    ],
    'swapped files': [() => ({ ...validFiles, cert: validFiles.key }), /paths are not swapped/],
  };
  for (const [label, [files, cause]] of Object.entries(rejectedCases))
    it(`rejects ${label}, and names the cause`, async () => {
      expect(await validate(files())).to.match(cause);
    });

  it('accepts files with a byte order mark or CRLF, and PEM blocks in `cert` without a newline between them', async () => {
    const toWindowsText = (text: string) => `\uFEFF${text.replaceAll('\n', '\r\n')}`;
    const cert = toWindowsText(issued.cert.trim() + issuing.ca);
    expect(await validate({ cert, key: toWindowsText(issued.key), ca: toWindowsText(root.ca) })).to.equal('accepted');
  });

  it('ignores expired and short-lived copies of a CA certificate in any order, also when it computes the expiry date', async () => {
    const copies = [EXPIRED_VALIDITY, { notAfter_days: 2 }, {}].flatMap((dates) => [
      root.reissue(dates),
      issuing.reissue({ ...dates, issuer: root }),
    ]);
    for (const ca of [copies.join(''), copies.reverse().join('')]) {
      const credentials = await readCertificates(writeFiles({ ...issued, ca }));
      expect(credentials?.expires_at).to.be.above(Date.now() + 29 * DAY_MS);
    }
  });

  describe('certificate reload', () => {
    const startReloader = (files = validFiles) => {
      const events: string[] = [];
      const reloader = new CertificateReloader(writeFiles(files), new TlsNetwork(parseCredentials(files)), {
        onExpiring: (_, hasExpired) => events.push(hasExpired ? 'expired' : 'expires soon'),
        onChanged: () => events.push('changed'),
        onInvalid: ({ message }) => events.push(message),
        onNameNotStored: ({ message }) => events.push(message),
      });
      return { reloader, events };
    };

    it('keeps the working certificate if the new files are invalid, and reports the cause once', async () => {
      const { reloader, events } = startReloader();
      writeFiles(root.issueNodeCertificate(TLS_NAME, EXPIRED_VALIDITY));
      await Promise.all([reloader.reload(), reloader.reload()]);
      expect(reloader.files).to.deep.equal(validFiles);
      expect(events).to.deep.equal([reloader.rejectionReason]);
      writeFiles(validFiles);
      await reloader.reload();
      expect(reloader.rejectionReason).to.equal(null);
    });

    it('reports once that the certificate in use expires soon, and once that it has expired', async () => {
      const { reloader, events } = startReloader(root.issueNodeCertificate(TLS_NAME, { notAfter_days: 2000 / DAY_MS }));
      await reloader.reload();
      await until('the certificate has expired', () => reloader.rejectionReason !== null);
      await reloader.reload();
      expect(events).to.deep.equal(['expires soon', 'expired']);
    });

    it('loads a not-yet-valid certificate automatically once it becomes valid', async () => {
      const { reloader, events } = startReloader();
      const futureFiles = root.issueNodeCertificate(TLS_NAME, { notBefore_days: 3000 / DAY_MS });
      writeFiles(futureFiles);
      await reloader.reload();
      expect(events[0]).to.match(/not yet valid/);
      await until('the certificate is in use', () => reloader.files.cert === futureFiles.cert);
    });

    it('names the users that a certificate from another CA would lock out', () => {
      const [older, newer] = [
        parseCredentials(validFiles),
        parseCredentials(new TestCertificateAuthority('Other').issueNodeCertificate(TLS_NAME)),
      ];
      const user = (...authorities: (Buffer | null)[]) => ({
        rights: [],
        expiresAt: 0,
        authorities,
        secretHashes: authorities.map(() => Buffer.alloc(32)),
      });
      const users = Object.entries({ old: user(older.rootId), ready: user(newer.rootId, null), unknown: user(null) });
      expect(describeLockout(newer, older, users)).to.include({ count: 2, users: 'old, unknown' });
      expect(describeLockout(parseCredentials(root.issueNodeCertificate(TLS_NAME)), older, users)).to.equal(null);
    });
  });
});
