/** A TLS network for test clients that have no certificate of their own. */
import type { Network, TrustSettings } from '../../../protocol/platform/env.js';
import { realNetwork } from '../../../protocol/platform/real-env.js';
import { connectTls, createTlsContext } from '../../../protocol/tls/network.js';

/**
 * Creates the network of a client that has no certificate, and verifies nodes against the given certificate authority.
 */
export function createTrustingNetwork({ name, ca }: TrustSettings): Network {
  const context = createTlsContext({ ca });
  return {
    connect: (address, handlers) => connectTls(address, name, context, handlers),
    listen: (...args) => realNetwork().listen(...args),
  };
}
