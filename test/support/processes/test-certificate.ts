/** The TLS certificate of all test nodes, and users like those that the `user` command creates. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Cluster } from '../../../protocol/client/index.js';
import { realEnv } from '../../../protocol/platform/real-env.js';
import { parsePermissions } from '../../../protocol/schema/primitives/permissions.js';
import { packPermissions } from '../../../protocol/schema/services/users.js';
import { generateSecret, hashSecret } from '../../../protocol/secrets/secret.js';
import { parseCredentials } from '../../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../../protocol/tls/network.js';
import { createSelfSigned } from '../../../protocol/tls/self-signed.js';

export const PEM_FILE_NAMES = ['cert', 'key', 'ca'] as const;
const PEM_FILES = createSelfSigned('concord');
export const TEST_CREDENTIALS = parseCredentials(PEM_FILES);

/** Creates the environment of a client that presents the nodes' certificate. */
export function createNodeCertificateEnv() {
  return { ...realEnv(), network: new TlsNetwork(TEST_CREDENTIALS) };
}

/** Writes the certificate, key and CA files to a directory, and returns the node flags that refer to them. */
export function writeCertificateFlags(directory: string): string[] {
  for (const name of PEM_FILE_NAMES) writeFileSync(join(directory, name), PEM_FILES[name]);
  return PEM_FILE_NAMES.flatMap((name) => [`--${name}`, join(directory, name)]);
}

/** Creates a user or changes their permissions, and returns a new secret for them. */
export async function createUser(operator: Cluster, name: string, permissions: string): Promise<string> {
  const rights = parsePermissions(permissions.split(' '));
  if (typeof rights === 'string') throw new Error(rights);
  const { text } = generateSecret(name, { tls_name: TEST_CREDENTIALS.name, authorityId: TEST_CREDENTIALS.rootId });
  await operator.command('user.set', [name, packPermissions(rights), 0, hashSecret(text), 0]);
  return text;
}
