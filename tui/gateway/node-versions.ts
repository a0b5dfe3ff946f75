/**
 * Checks the release of nodes that have users. The client does so only after a login, and the gateway has no secret
 * until a request brings one.
 */
import { checkRelease } from '../../protocol/client/links/links.js';
import { ConcordError } from '../../protocol/errors.js';
import { realEnv } from '../../protocol/platform/real-env.js';
import { dial } from '../../protocol/wire/connection.js';
import { ANONYMOUS_HELLO } from '../supervisor/port-owner.js';

/** Ignores a node that is down. @throws ConcordError VERSION if a node is too old, or UNREACHABLE if none responds */
export async function checkNodeVersions(addresses: readonly string[]): Promise<void> {
  const nodes = (await Promise.all(addresses.map(readRefusal))).filter((node) => node !== undefined);
  if (nodes.length === 0) throw new ConcordError('UNREACHABLE', `no node responds at ${addresses.join(', ')}`);
  const error = nodes.map(checkRelease).find(Boolean);
  if (error !== undefined) throw error;
}

/** A node states its features when it refuses a connection without TLS. Resolves with undefined if it does not. */
function readRefusal(address: string): Promise<{ id: string; features: string[] } | undefined> {
  return new Promise((resolve) =>
    dial(realEnv(), address, ANONYMOUS_HELLO, {
      onReady: (connection) => connection.end(),
      onMessage() {},
      onClose(_, { error }) {
        if (error?.code !== 'TLS_NEEDED') return resolve(undefined);
        const { features } = error.details;
        resolve({ id: address, features: Array.isArray(features) ? features.map(String) : [] });
      },
    }),
  );
}
