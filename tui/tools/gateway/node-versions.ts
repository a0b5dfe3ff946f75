/** Checks that the nodes are new enough for the gateway. The check needs no secret, because the gateway has none. */
import { ConcordError } from '../../../protocol/errors.js';
import { realEnv } from '../../../protocol/platform/real-env.js';
import { dial } from '../../../protocol/wire/connection.js';
import { FEATURE_VERSIONS } from '../../../protocol/wire/messages.js';
import { ANONYMOUS_HELLO } from '../../supervisor/port-owner.js';

/** The log entry version of the operations that locks and jobs use, and the release that added it. */
const REQUIRED = { entryVersion: 7, release: '0.6.0' };

export const VERSIONS_HELLO = { ...ANONYMOUS_HELLO, features: [FEATURE_VERSIONS] };

/**
 * Asks each address about its node, and about the members that are connected to that node. Ignores a node that is down.
 * @throws ConcordError UNKNOWN_COMMAND if a node is too old, or UNREACHABLE if no node responds
 */
export async function checkNodeVersions(addresses: readonly string[]): Promise<void> {
  const responses = (await Promise.all(addresses.map(findOldNodes))).filter((names) => names !== undefined);
  if (responses.length === 0) throw new ConcordError('UNREACHABLE', `no node responds at ${addresses.join(', ')}`);
  const names = [...new Set(responses.flat())].sort().join(', ');
  if (names === '') return;
  throw new ConcordError(
    'UNKNOWN_COMMAND',
    `the gateway needs Concord ${REQUIRED.release} or later on all nodes, but an earlier release runs on ${names}: upgrade the nodes first, then the gateways`,
  );
}

/** Resolves with the names of the nodes that are too old, or with undefined if no node responds at `address`. */
function findOldNodes(address: string): Promise<string[] | undefined> {
  return new Promise((resolve) =>
    dial(realEnv(), address, VERSIONS_HELLO, {
      onReady(connection, { id, features }) {
        resolve(listOldNodes(id, features));
        connection.end();
      },
      onMessage() {},
      onClose(_, { error }) {
        if (error?.code !== 'TLS_NEEDED') return resolve(undefined);
        const { features } = error.details;
        resolve(listOldNodes(`the node at ${address}`, Array.isArray(features) ? features : []));
      },
    }),
  );
}

function listOldNodes(ownName: string, features: readonly string[]): string[] {
  // A node before 0.6.0 states no version to a client.
  const versionByName = new Map([[ownName, 0]]);
  for (const feature of features) {
    const [, id = ownName, version] = /^entries(?:_of_(.+))?:(\d+)$/.exec(feature) ?? [];
    if (version !== undefined) versionByName.set(id, Number(version));
  }
  return [...versionByName].filter(([, version]) => version < REQUIRED.entryVersion).map(([name]) => name);
}
