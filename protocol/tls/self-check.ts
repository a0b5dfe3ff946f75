/** Validates credentials with a mutual TLS handshake in memory, using the same options as real nodes and clients. */
import type { X509Certificate } from 'node:crypto';
import { Duplex } from 'node:stream';
import tls from 'node:tls';
import { subjectOf, validFromMs, validToMs } from './chain.js';
import { CertificateTimeError, type Credentials } from './credentials.js';
import { createTlsContext, tlsClientOptions, tlsServerOptions } from './network.js';
import { extractCertificates } from './pem.js';

const HANDSHAKE_TIMEOUT_MS = 10_000;

/** The DER encoding of the key usage extension, up to its first byte of bits. The first bit is digitalSignature. */
const KEY_USAGE_PATTERN = /0603551d0f(?:0101..)?04..03..0.(..)/;
const DIGITAL_SIGNATURE = 0x80;

/** OpenSSL's clock can lag behind `Date.now`, and the clock can be set between the two checks. */
const TIME_ERROR_PATTERN = /not.yet.valid|expired|timeout/i;

const TLS_ERROR_REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/key too (small|weak)/i, 'a key in the chain is too weak; use ECDSA P-256, or RSA with at least 2048 bits'],
  [/md too weak|digest.*weak/i, 'a certificate is signed with a weak digest; have it signed with SHA-256'],
  [
    /subtree|name constraint/i,
    "the name constraints of an issuer do not permit the certificate's names; choose a name that they permit",
  ],
  [/path.length/i, "the chain is longer than an issuer's path length allows; have it issued closer to the root"],
  [
    /signature algorithm|sigalg|unknown certificate type|no suitable|no shared/i,
    'TLS 1.3 cannot sign with this type of key; use ECDSA P-256 or RSA',
  ],
];

/** @throws Error that names the cause and the next step, if nodes or clients could not connect */
export async function checkCredentials(credentials: Credentials): Promise<void> {
  const chain = extractCertificates(credentials.chain);
  checkValidityPeriods(chain, Date.now());
  try {
    await runHandshake(credentials, createTlsContext(credentials), true);
    // A client with a secret trusts only the certificate of the chain that has the secret's key.
    const anchor = chain[credentials.authorities.findIndex((id) => id.equals(credentials.rootId))];
    const ca = anchor?.toString() ?? credentials.ca;
    await runHandshake(credentials, createTlsContext({ ca }), false);
  } catch (error) {
    const { message, reason = message } = error as Error & { reason?: string };
    const remedy = TLS_ERROR_REMEDIES.find(([pattern]) => pattern.test(reason))?.[1] ?? describeUsageProblem(chain);
    const text = `a TLS handshake with cert fails (${reason.trim()}): ${remedy}`;
    throw TIME_ERROR_PATTERN.test(reason) ? new CertificateTimeError(text) : new Error(text);
  }
}

function checkValidityPeriods(chain: readonly X509Certificate[], now: number): void {
  for (const [index, certificate] of chain.entries()) {
    const kind = certificate.subject === certificate.issuer ? 'root' : 'intermediate';
    const label = index === 0 ? 'cert' : `the ${kind} certificate "${subjectOf(certificate)}"`;
    const formatTime = (ms: number) => new Date(ms).toISOString().replace('.000', '');
    if (now >= validToMs(certificate))
      throw new CertificateTimeError(
        `${label} expired at ${formatTime(validToMs(certificate))}: renew it, or correct this machine's clock`,
      );
    if (now < validFromMs(certificate))
      throw new CertificateTimeError(
        `${label} is not yet valid: wait until ${formatTime(validFromMs(certificate))}, or correct this machine's clock`,
      );
  }
}

/** Explains a key usage error. OpenSSL reports only an unsupported purpose or invalid CA, without the certificate. */
function describeUsageProblem([leaf, ...issuers]: readonly X509Certificate[]): string {
  const bits = KEY_USAGE_PATTERN.exec(leaf?.raw.toString('hex') ?? '')?.[1];
  if (bits !== undefined && (Number.parseInt(bits, 16) & DIGITAL_SIGNATURE) === 0)
    return 'its key usage does not allow signing; have it issued with digitalSignature';
  for (const issuer of issuers) {
    const name = `the issuer "${subjectOf(issuer)}"`;
    if (!issuer.ca) return `${name} may not sign certificates; it needs CA:TRUE and the key usage keyCertSign`;
    if ([1, 2].some((purpose) => issuer.keyUsage?.includes(`1.3.6.1.5.5.7.3.${purpose}`) === false))
      return `the extended key usage of ${name} is too narrow; use an issuer that allows serverAuth and clientAuth`;
  }
  return 'have the certificate issued again; `openssl verify -CAfile CA -untrusted CERT CERT` shows the details';
}

async function runHandshake(credentials: Credentials, context: tls.SecureContext, isPeer: boolean): Promise<void> {
  const server = tls.createServer(tlsServerOptions(credentials));
  const [clientSide, serverSide] = createStreamPair();
  let timer: NodeJS.Timeout | undefined;
  try {
    await new Promise<void>((resolve, reject) => {
      timer = setTimeout(() => reject(new Error('timeout')), HANDSHAKE_TIMEOUT_MS);
      server.on('tlsClientError', reject);
      const accepted = new Promise<tls.TLSSocket>((done) => server.on('secureConnection', done));
      server.emit('connection', serverSide);
      const client = tls.connect({ socket: clientSide, ...tlsClientOptions(credentials.name, context) });
      client.on('error', reject);
      client.once('secureConnect', async () => {
        const socket = await accepted;
        socket.on('error', reject);
        if (socket.authorized || !isPeer) resolve();
        else reject(new Error(`as a client certificate: ${socket.authorizationError}`));
      });
    });
  } finally {
    clearTimeout(timer);
    clientSide.destroy();
    serverSide.destroy();
  }
}

function createStreamPair(): [Duplex, Duplex] {
  const createEnd = (other: () => Duplex) =>
    new Duplex({
      read() {},
      write(chunk, _, done) {
        // OpenSSL must not be reentered from within its own write.
        process.nextTick(() => other().push(chunk));
        done();
      },
    });
  const clientSide: Duplex = createEnd(() => serverSide);
  const serverSide: Duplex = createEnd(() => clientSide);
  return [clientSide, serverSide];
}
