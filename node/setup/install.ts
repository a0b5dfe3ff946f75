/** Writes the data directory, the certificate and the settings of a planned node. A failure leaves nothing behind. */
import { accessSync, constants, existsSync, mkdirSync, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { NODE_CONFIG_FILE } from '../../protocol/settings.js';
import { describeSystemError } from '../../protocol/system-message.js';
import type { NodeConfig } from '../config.js';
import { clusterName } from '../network/bootstrap.js';
import { called } from '../startup/join.js';
import { keepIdentity, type Own, ownIdentity, usage } from '../startup/own-identity.js';
import { restoreBackup, restoredText } from '../startup/restore-backup.js';
import type { Identity } from '../storage/identity.js';
import { createRealEnvironment } from '../world-real.js';
import { checkStopped, checkUnused, chownData, readStoredIdentity } from './data-directory.js';
import { writeNode } from './files.js';
import { findUser, systemUser } from './operator.js';
import type { Plan } from './plan.js';
import { type SetupRecord, undoSetup, writeRecord } from './record.js';
import { createServiceUser, hasSystemd, nearestExisting, SERVICE_USER, UNIT } from './service.js';

/** `from`: the backup to restore, or `-` for standard input. @throws ConcordError */
export async function install({ config, settings, certificate }: Plan, from: string | undefined): Promise<void> {
  const { data } = config;
  const isFirst = 'peers' in settings;
  const user = hasSystemd() ? SERVICE_USER : 'root';
  for (const directory of [data, dirname(NODE_CONFIG_FILE), ...(hasSystemd() ? [dirname(UNIT)] : [])])
    checkWritable(directory);
  await checkStopped(data);
  const stored = await readStoredIdentity(data);
  if (stored === null) checkUnused(data);
  else if (!isFirst || from !== undefined || !isAlone(stored, config))
    throw usage(
      `${data} holds node ${stored.node} of cluster ${clusterName(stored.cluster)}: name an empty directory with --data`,
    );

  const record: SetupRecord = {
    isFinished: false,
    data: stored === null ? data : null,
    directories: missingDirectories(data),
    createsUser: findUser(user) === null,
  };
  try {
    writeRecord(record);
    // The service user must be able to pass through the parents. A recursive mkdir would never return in /proc.
    for (const path of [...record.directories].reverse()) mkdirSync(path, { mode: path === data ? 0o700 : 0o755 });
    if (from !== undefined) await restore(config, from);
    else if (isFirst && stored === null) await createIdentity(config);
    if (record.createsUser) createServiceUser();
    const owner = systemUser(user);
    chownData(data, owner);
    writeNode(certificate, settings, owner);
  } catch (error) {
    await undoSetup(record);
    throw error;
  }
}

/** A single node can get a new certificate. A node with fellow members would be locked out by it. */
function isAlone({ node, cluster, members, firstMembers }: Identity, config: NodeConfig): boolean {
  const isSame = node === config.id && clusterName(cluster) === config.cluster;
  return isSame && Object.keys(members).length === 0 && firstMembers.every((id) => id === node);
}

/** The settings forbid a start with an empty directory, so this identity is the node's only licence to bootstrap. */
async function createIdentity(config: NodeConfig): Promise<void> {
  const world = createRealEnvironment();
  const own = await called<Own | null>((done) => ownIdentity(world, config, done));
  if (own !== null) await called<Identity | null>((done) => keepIdentity(world.files, config.data, own, done));
}

async function restore({ id, cluster, advertise: address, data }: NodeConfig, backup: string): Promise<void> {
  const from = backup === '-' ? backup : resolve(backup);
  const restored = await restoreBackup(createRealEnvironment(), { id, cluster, address, data, from });
  if (restored !== null) process.stdout.write(`${restoredText(restored)}\n`);
}

function checkWritable(directory: string): void {
  const existing = nearestExisting(directory);
  if (!statSync(existing).isDirectory()) throw usage(`${existing} is not a directory`);
  try {
    accessSync(existing, constants.W_OK);
  } catch (error) {
    throw usage(`setup must write to ${directory}, but cannot: ${describeSystemError(error)}`);
  }
}

function missingDirectories(path: string): string[] {
  return existsSync(path) ? [] : [path, ...missingDirectories(dirname(path))];
}
