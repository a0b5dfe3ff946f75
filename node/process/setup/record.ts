/**
 * Records what `concord-node setup` creates, before it creates it. A later run can then finish or undo an interrupted
 * setup, and `reset` preserves what was there before. Machines that release 0.2.0 set up have no record.
 */

import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { MEMBER_ADDRESSES_FILE } from '../../../protocol/config/member-addresses.js';
import { NODE_CONFIG_FILE } from '../../../protocol/config/settings.js';
import { syncDirectoryIfSupported } from '../../../protocol/platform/durable-directory.js';
import { pemPathsIn } from '../../../protocol/tls/certificate-files.js';
import { CERTIFICATE_DIRECTORY, replaceFile } from './config-files.js';
import { checkNodeStopped, deleteNodeFiles } from './data-directory.js';
import { removeService, removeServiceUser } from './systemd-service.js';

const RECORD_FILE = join(dirname(NODE_CONFIG_FILE), 'setup.json');

export interface SetupRecord {
  readonly isFinished: boolean;
  /** The data directory, or null if it already held a node before setup. */
  readonly data: string | null;
  /** The directories that setup created, each listed before its parent. */
  readonly directories: readonly string[];
  readonly createsUser: boolean;
}

export function readSetupRecord(): SetupRecord | null {
  return existsSync(RECORD_FILE) ? (JSON.parse(readFileSync(RECORD_FILE, 'utf8')) as SetupRecord) : null;
}

export function writeSetupRecord(record: SetupRecord): void {
  mkdirSync(dirname(RECORD_FILE), { recursive: true });
  syncDirectoryIfSupported(dirname(dirname(RECORD_FILE)));
  replaceFile(RECORD_FILE, `${JSON.stringify(record, null, 2)}\n`);
}

/** Removes the node from this machine. Safe to repeat after an interruption: the setup record is deleted last. */
export async function undoSetup({ data, directories, createsUser }: Omit<SetupRecord, 'isFinished'>): Promise<void> {
  removeService();
  if (data !== null) {
    await checkNodeStopped(data);
    deleteNodeFiles(data);
  }
  deleteCertificateFiles(CERTIFICATE_DIRECTORY);
  for (const directory of directories) removeIfEmpty(directory);
  // Keep the service user while its files remain, because the next user with the same uid would own them.
  if (createsUser && data !== null && !existsSync(data)) removeServiceUser();
  for (const path of [NODE_CONFIG_FILE, RECORD_FILE])
    for (const file of [`${path}.tmp`, path]) rmSync(file, { force: true });
  for (const directory of [CERTIFICATE_DIRECTORY, dirname(NODE_CONFIG_FILE)]) removeIfEmpty(directory);
}

/** Also deletes the temporary files of a node that crashed while it replaced one. They can hold the private key. */
export function deleteCertificateFiles(directory: string): void {
  const names = [...Object.values(pemPathsIn(directory)), MEMBER_ADDRESSES_FILE].map((path) => basename(path));
  for (const name of existsSync(directory) ? readdirSync(directory) : [])
    if (names.includes(name.replace(/\.(draft|[0-9a-f]{8})$/, ''))) rmSync(join(directory, name));
}

function removeIfEmpty(directory: string): void {
  try {
    rmdirSync(directory);
  } catch {
    // The directory is already gone, holds unrelated files, or is a mount point.
  }
}
