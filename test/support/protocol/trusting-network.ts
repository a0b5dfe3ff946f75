/** A TLS network for tests. */
import type { Network, TrustSettings } from '../../../protocol/platform/env.js';
import { realNetwork } from '../../../protocol/platform/real-env.js';
import { connectTls, createTlsContext } from '../../../protocol/tls/network.js';

/** The network of a client without a certificate, which trusts nodes because of their authority. */
export function createTrustingNetwork({ name, ca }: TrustSettings): Network {
  const context = createTlsContext({ ca });
  return {
    connect: (address, handlers) => connectTls(address, name, context, handlers),
    listen: (...args) => realNetwork().listen(...args),
  };
}
