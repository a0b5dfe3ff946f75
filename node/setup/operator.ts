/** Makes the person who calls `concord-node setup` an operator: writes a secret and the cluster's address into that person's configuration. */
import { execFileSync } from 'node:child_process';
import { chownSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseDocument } from 'yaml';
import type { Cluster } from '../../protocol/client/index.js';
import { addSecret } from '../../protocol/client/user-secrets.js';
import { drawSecret, type Secret } from '../../protocol/secret.js';

/** A user of this machine. */
export interface SystemUser {
  readonly name: string;
  readonly uid: number;
  readonly gid: number;
  readonly home: string;
}

/** The person who called, also behind sudo. */
export function caller(): SystemUser {
  return systemUser(process.env['SUDO_USER'] || 'root');
}

/** @throws Error when there is no such user */
export function systemUser(name: string): SystemUser {
  const line = execFileSync('getent', ['passwd', name], { encoding: 'utf8' }).trim();
  const [, , uid, gid, , home = '/root'] = line.split(':');
  return { name, uid: Number(uid), gid: Number(gid), home };
}

/** Makes the caller an operator on this machine. Returns the name of the cluster for `--connect`. */
export async function introduce(
  cluster: Cluster,
  common: Pick<Secret, 'tls_name' | 'root'>,
  who: SystemUser,
  node: { readonly id: string; readonly cluster: string; readonly address: string },
): Promise<string> {
  // Each machine has a secret of its own, so that a lost machine can be locked out alone.
  const secret = drawSecret(`${who.name.replace(/[^A-Za-z0-9_.-]|^[^A-Za-z]/g, 'x')}-${node.id}`, common);
  await cluster.command('user.set', [secret.user, [['operate', '', '']], 0, null, 0]);
  await addSecret(cluster, secret);
  const folder = join(who.home, '.config', 'concord');
  for (const path of [join(who.home, '.config'), folder])
    if (!existsSync(path)) {
      mkdirSync(path, { mode: 0o700 });
      chownSync(path, who.uid, who.gid);
    }
  const keep = (file: string, text: string) => {
    writeFileSync(join(folder, file), text, { mode: 0o600 });
    chownSync(join(folder, file), who.uid, who.gid);
  };
  keep(`${node.cluster}.secret`, `${secret.text}\n`);
  const clusters = join(folder, 'clusters.yaml');
  keep(
    'clusters.yaml',
    withCluster(existsSync(clusters) ? readFileSync(clusters, 'utf8') : '', node.cluster, node.address),
  );
  return node.cluster;
}

/** Adds a cluster to the text of a `clusters.yaml`. Other clusters and comments stay as they are. */
export function withCluster(text: string, name: string, address: string): string {
  const document = parseDocument(text);
  document.set(name, { nodes: [address], secret_file: `${name}.secret` });
  return document.toString();
}
