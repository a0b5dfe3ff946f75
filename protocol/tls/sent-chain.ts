/** The certificates that the other end of a connection has sent. */
import { X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import { CHAIN_MAX } from './chain.js';

/** Its own first, then each issuer. Ends at an issuer that has not signed: anybody can send any certificate. */
export function sentBy(socket: TLSSocket): X509Certificate[] {
  const chain: X509Certificate[] = [];
  for (let one = socket.getPeerCertificate(true); one?.raw !== undefined; one = one.issuerCertificate) {
    const certificate = new X509Certificate(one.raw);
    if (chain.at(-1)?.verify(certificate.publicKey) === false) break;
    chain.push(certificate);
    if (one.issuerCertificate === one || chain.length === CHAIN_MAX) break;
  }
  return chain;
}
