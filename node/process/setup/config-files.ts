/** The files that `concord-node setup` writes: the certificate, its private key and the settings. */
import { chownSync, existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { stringify } from 'yaml';
import { NODE_CONFIG_FILE } from '../../../protocol/config/settings.js';
import { syncDirectory } from '../../../protocol/platform/durable-directory.js';
import { pemPathsIn, writePemFiles } from '../../../protocol/tls/certificate-files.js';
import type { PemFiles } from '../../../protocol/tls/credentials.js';
import { SETUP_HEADER } from '../startup/bootstrap-guard.js';

/**
 * The node owns this directory, so that it can replace a renewed certificate. It is outside the data directory, which
 * users copy and move. It excludes the settings, so that a node cannot change its configuration or what runs as root.
 */
export const CERTIFICATE_DIRECTORY = join(dirname(NODE_CONFIG_FILE), 'certificates');

/** Settings, keyed by their names in the configuration file. */
export type NodeSettings = Readonly<Record<string, unknown>>;

export interface FileOwner {
  readonly uid: number;
  readonly gid: number;
}

/** Only `owner` can read the private key. The settings are written last, so if they exist, the node can start. */
export function writeNodeFiles(files: PemFiles, settings: NodeSettings, owner: FileOwner): void {
  mkdirSync(CERTIFICATE_DIRECTORY, { recursive: true });
  const paths = pemPathsIn(CERTIFICATE_DIRECTORY);
  writePemFiles(paths, files);
  for (const path of [CERTIFICATE_DIRECTORY, ...Object.values(paths)]) chownSync(path, owner.uid, owner.gid);
  for (const path of [...Object.values(paths), CERTIFICATE_DIRECTORY]) syncDirectory(path);
  replaceFile(NODE_CONFIG_FILE, formatConfigFile({ ...settings, ...paths }));
}

export function formatConfigFile(settings: NodeSettings): string {
  return `${SETUP_HEADER} All settings: concord-node --help\n${stringify({ version: 1, ...settings })}`;
}

export function isMachineSetUp(): boolean {
  return existsSync(NODE_CONFIG_FILE);
}

export function isConfigWrittenBySetup(): boolean {
  return readFileSync(NODE_CONFIG_FILE, 'utf8').startsWith(SETUP_HEADER);
}

/** Writes a file atomically and durably. */
export function replaceFile(path: string, text: string): void {
  writeFileSync(`${path}.tmp`, text, { flush: true });
  renameSync(`${path}.tmp`, path);
  syncDirectory(dirname(path));
}
