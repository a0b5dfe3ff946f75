/** Reads and writes a node's three PEM files: the certificate, its private key, and the CA certificates. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { type Credentials, type PemFiles, parseCredentials } from './credentials.js';
import { decodePem, type PemSettingName } from './pem.js';

type PemPaths = PemFiles;

export interface CertificatePaths extends PemPaths {
  /** The DNS name in the certificate to use, or '' for the stored name. */
  readonly tls_name: string;
  /** The node's data directory, or '' if it is unknown. */
  readonly data: string;
}

/** The file in a data directory with the name that the node expects. A renewal can reorder a certificate's names. */
export const TLS_NAME_FILE = 'tls-name';

/** Returns '' if no name is stored, or if this user may read the node's key but not its data. */
export function readStoredTlsName(data: string): string {
  try {
    return data === '' ? '' : readFileSync(join(data, TLS_NAME_FILE), 'utf8').trim();
  } catch (error) {
    if (['ENOENT', 'ENOTDIR', 'EACCES'].includes((error as NodeJS.ErrnoException).code ?? '')) return '';
    throw error;
  }
}

/** @throws Error if a file cannot be read, or if the files do not match each other */
export function readCredentials(paths: CertificatePaths): Credentials {
  const read = (name: PemSettingName) => decodePem(name, readFileSync(paths[name]));
  const files = { cert: read('cert'), key: read('key'), ca: read('ca') };
  return parseCredentials(files, paths.tls_name || readStoredTlsName(paths.data));
}

export function pemPathsIn(directory: string): PemPaths {
  const path = (name: string) => resolve(join(directory, `${name}.pem`));
  return { cert: path('cert'), key: path('key'), ca: path('ca') };
}

/** Writes the certificate, key and CA files. Only the file's owner can read the private key. */
export function writePemFiles(paths: PemPaths, { cert, key, ca }: PemFiles): void {
  writeFileSync(paths.cert, cert, { mode: 0o644, flush: true });
  writeFileSync(paths.key, key, { mode: 0o600, flush: true });
  writeFileSync(paths.ca, ca, { mode: 0o644, flush: true });
}
