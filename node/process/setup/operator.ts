/** Makes the user who runs `concord-node setup` an operator, by storing a secret and the cluster's address for them. */

import { spawnSync } from 'node:child_process';
import { chownSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Document, isMap, parseDocument } from 'yaml';
import { addSecret } from '../../../protocol/client/admin/user-secrets.js';
import type { Cluster } from '../../../protocol/client/index.js';
import { syncSavedFile } from '../../../protocol/platform/durable-directory.js';
import { SET_USER_PARAMS } from '../../../protocol/schema/services/users.js';
import { generateSecret, parseSecretList, type Secret } from '../../../protocol/secrets/secret.js';
import { decodeText, TextDecodingError } from '../../../protocol/util/text-decoding.js';
import { usageError } from '../startup/load-identity.js';

const USER_NAME_LENGTH_MAX = 64;

export interface SystemUser {
  readonly name: string;
  readonly uid: number;
  readonly gid: number;
  readonly home: string;
}

/** Returns the user who ran the command, even through sudo. */
export function invokingUser(): SystemUser {
  return requireUser(process.env['SUDO_USER'] || 'root');
}

/** Looks up an operating system user by name. @throws ConcordError USAGE if there is no such user */
export function requireUser(name: string): SystemUser {
  const user = findUser(name);
  if (user === null) throw usageError(`\`getent passwd ${name}\` finds no such user on this machine`);
  return user;
}

export function findUser(name: string): SystemUser | null {
  const { status, stdout } = spawnSync('getent', ['passwd', name], { encoding: 'utf8' });
  if (status !== 0) return null;
  const [, , uid, gid, , home = '/root'] = stdout.trim().split(':');
  return { name, uid: Number(uid), gid: Number(gid), home };
}

/** @throws ConcordError USAGE if the operator's secret could not be stored for this user */
export function checkCanStoreSecret({ name, home }: SystemUser): void {
  if (!existsSync(home)) throw usageError(`${name} needs a home directory for the operator's secret: create ${home}`);
  const clusters = join(home, '.config', 'concord', 'clusters.yaml');
  if (!existsSync(clusters)) return;
  const { errors, contents } = parseDocument(readClusters(clusters));
  if (errors.length > 0 || (contents !== null && !isMap(contents)))
    throw usageError(`setup adds the cluster to ${clusters}, which is not a valid YAML map: repair it`);
}

/** Deletes the secret that setup stored for this node, and its entry in `clusters.yaml`. Other secrets are kept. */
export function removeOperatorSecret(user: SystemUser, node: { readonly id: string; readonly cluster: string }): void {
  const directory = join(user.home, '.config', 'concord');
  const [secret, clusters] = [join(directory, `${node.cluster}.secret`), join(directory, 'clusters.yaml')];
  if (!existsSync(secret) || parseSecretList(readFileSync(secret, 'utf8'))?.[0].user !== operatorName(user, node.id))
    return;
  rmSync(secret);
  if (!existsSync(clusters)) return;
  let document: Document;
  try {
    document = parseDocument(readClusters(clusters));
  } catch {
    // As with invalid YAML, the file stays unchanged, and must not block the reset.
    return;
  }
  if (document.errors.length > 0 || document.getIn([node.cluster, 'secret_file']) !== `${node.cluster}.secret`) return;
  document.delete(node.cluster);
  const text = document.toString();
  if (text.trim() === '{}') rmSync(clusters);
  else writeFileSync(clusters, text);
}

/** Reads `clusters.yaml` as the CLI does, so that rewriting it garbles no text. @throws ConcordError USAGE */
function readClusters(path: string): string {
  try {
    return decodeText(readFileSync(path));
  } catch (error) {
    throw error instanceof TextDecodingError ? usageError(`setup cannot read ${path}, ${error.message}`) : error;
  }
}

function operatorName({ name }: SystemUser, id: string): string {
  return `${name.replace(/[^A-Za-z0-9_.-]|^[^A-Za-z]/g, 'x').slice(0, USER_NAME_LENGTH_MAX - id.length - 1)}-${id}`;
}

/** Creates the operator and stores their secret on this machine. Returns the cluster's name for `--connect`. */
export async function createOperator(
  cluster: Cluster,
  tlsIdentity: Pick<Secret, 'tls_name' | 'authorityId'>,
  user: SystemUser,
  node: { readonly id: string; readonly cluster: string; readonly address: string },
): Promise<string> {
  // Each machine gets its own secret, so that the secret of a lost machine can be revoked separately.
  const secret = generateSecret(operatorName(user, node.id), tlsIdentity);
  const argument = SET_USER_PARAMS.toTuple({ name: secret.user, rights: [['operate', '', '']], secrets: 0 });
  await cluster.command('user.set', argument);
  // A repeated setup replaces the secret that the interrupted setup created.
  await addSecret(cluster, secret, true);
  const directory = join(user.home, '.config', 'concord');
  for (const path of [join(user.home, '.config'), directory])
    if (!existsSync(path)) {
      mkdirSync(path, { mode: 0o700 });
      chownSync(path, user.uid, user.gid);
      syncSavedFile(path);
    }
  const writePrivateFile = (file: string, text: string) => {
    writeFileSync(join(directory, file), text, { mode: 0o600, flush: true });
    chownSync(join(directory, file), user.uid, user.gid);
    syncSavedFile(join(directory, file));
  };
  writePrivateFile(`${node.cluster}.secret`, `${secret.text}\n`);
  const clusters = join(directory, 'clusters.yaml');
  writePrivateFile(
    'clusters.yaml',
    addClusterToYaml(existsSync(clusters) ? readClusters(clusters) : '', node.cluster, node.address),
  );
  return node.cluster;
}

/** Adds a cluster to the text of a `clusters.yaml`, and preserves other clusters and comments. */
export function addClusterToYaml(text: string, name: string, address: string): string {
  const document = parseDocument(text);
  document.set(name, { nodes: [address], secret_file: `${name}.secret` });
  return document.toString();
}
