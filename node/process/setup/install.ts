/** Writes the data directory, the certificate and the settings of a planned node. A failure leaves nothing behind. */

import { accessSync, constants, existsSync, mkdirSync, rmSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { NODE_CONFIG_FILE } from '../../../protocol/config/settings.js';
import { syncDirectoryIfSupported } from '../../../protocol/platform/durable-directory.js';
import { describeSystemError } from '../../../protocol/platform/system-error.js';
import { TLS_NAME_FILE } from '../../../protocol/tls/certificate-files.js';
import { clusterName } from '../../network/bootstrap.js';
import type { Identity } from '../../storage/identity.js';
import type { NodeConfig } from '../config/config.js';
import { fromCallback } from '../startup/join.js';
import { type LoadedIdentity, loadIdentity, persistIdentity, usageError } from '../startup/load-identity.js';
import { createRealEnvironment } from '../startup/real-environment.js';
import { describeRestore, restoreBackup } from '../startup/restore-backup.js';
import { writeNodeFiles } from './config-files.js';
import { checkDirectoryUnused, checkNodeStopped, chownNodeFiles, readStoredIdentity } from './data-directory.js';
import { findUser, requireUser } from './operator.js';
import type { SetupPlan } from './plan.js';
import { type SetupRecord, undoSetup, writeSetupRecord } from './record.js';
import { createServiceUser, hasSystemd, nearestExistingPath, SERVICE_USER, UNIT_FILE } from './systemd-service.js';

/** `from` is the backup file to restore, or `-` for standard input. @throws ConcordError */
export async function install({ config, settings, certificate }: SetupPlan, from: string | undefined): Promise<void> {
  const { data } = config;
  const isFirst = 'peers' in settings;
  const user = hasSystemd() ? SERVICE_USER : 'root';
  for (const directory of [data, dirname(NODE_CONFIG_FILE), ...(hasSystemd() ? [dirname(UNIT_FILE)] : [])])
    checkWritable(directory);
  await checkNodeStopped(data);
  const stored = await readStoredIdentity(data);
  if (stored === null) checkDirectoryUnused(data);
  else if (!isFirst || from !== undefined || !isSoleMember(stored, config))
    throw usageError(
      `${data} holds node ${stored.node} of cluster ${clusterName(stored.cluster)}: name an empty directory with --data`,
    );

  const record: SetupRecord = {
    isFinished: false,
    data: stored === null ? data : null,
    directories: listMissingDirectories(data),
    createsUser: findUser(user) === null,
  };
  try {
    writeSetupRecord(record);
    // The service user must be able to traverse the parent directories. A recursive mkdir would never return in /proc.
    for (const path of [...record.directories].reverse()) mkdirSync(path, { mode: path === data ? 0o700 : 0o755 });
    for (const path of record.directories) syncDirectoryIfSupported(dirname(path));
    if (from !== undefined) await restoreFromBackup(config, from, 'shards' in settings ? config.shards : undefined);
    else if (isFirst && stored === null) await createIdentity(config);
    if (record.createsUser) createServiceUser();
    const owner = requireUser(user);
    chownNodeFiles(data, owner);
    // A resumed node gets a new certificate, which need not have the name of its former one.
    rmSync(join(data, TLS_NAME_FILE), { force: true });
    writeNodeFiles(certificate, settings, owner);
  } catch (error) {
    await undoSetup(record);
    throw error;
  }
}

/** Only a cluster's sole node can get a new certificate. Other members would reject a node with a new certificate. */
function isSoleMember({ node, cluster, members, firstMembers }: Identity, config: NodeConfig): boolean {
  const isSame = node === config.id && clusterName(cluster) === config.cluster;
  return isSame && Object.keys(members).length === 0 && firstMembers.every((id) => id === node);
}

/** Writes the first node's identity file, without which its settings (`bootstrap: false`) forbid it to start. */
async function createIdentity(config: NodeConfig): Promise<void> {
  const env = createRealEnvironment();
  const identity = await fromCallback<LoadedIdentity | null>((done) => loadIdentity(env, config, done));
  if (identity !== null)
    await fromCallback<Identity | null>((done) => persistIdentity(env.files, config.data, identity, done));
}

async function restoreFromBackup(
  { id, cluster, advertise: advertisedAddress, data }: NodeConfig,
  backup: string,
  shards: number | undefined,
): Promise<void> {
  const from = backup === '-' ? backup : resolve(backup);
  const restored = await restoreBackup(createRealEnvironment(), { id, cluster, advertisedAddress, data, from, shards });
  if (restored !== null) process.stdout.write(`${describeRestore(restored)}\n`);
}

function checkWritable(directory: string): void {
  const existing = nearestExistingPath(directory);
  if (!statSync(existing).isDirectory()) throw usageError(`${existing} is not a directory`);
  try {
    accessSync(existing, constants.W_OK);
  } catch (error) {
    throw usageError(`setup must write to ${directory}, but cannot: ${describeSystemError(error)}`);
  }
}

function listMissingDirectories(path: string): string[] {
  return existsSync(path) ? [] : [path, ...listMissingDirectories(dirname(path))];
}
