/** Reads and writes the three files of a certificate: the certificate itself, its key, and its authorities. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { type Credentials, type PemFiles, parseCredentials } from './credentials.js';
import { decodePem, type PemSettingName } from './pem.js';

/** The paths of the three files. */
type PemPaths = PemFiles;

export interface CertificatePaths extends PemPaths {
  /** The name in the certificate to use; '' for the first one. */
  readonly tls_name: string;
}

/** @throws Error when a file cannot be read, or when they do not fit together */
export function readCredentials(paths: CertificatePaths): Credentials {
  const read = (name: PemSettingName) => decodePem(name, readFileSync(paths[name]));
  return parseCredentials({ cert: read('cert'), key: read('key'), ca: read('ca') }, paths.tls_name);
}

/** Where the files are in a folder. */
export function pemPathsIn(directory: string): PemPaths {
  const path = (name: string) => resolve(join(directory, `${name}.pem`));
  return { cert: path('cert'), key: path('key'), ca: path('ca') };
}

/** Writes the files. Only their owner may read the key. */
export function writePemFiles(paths: PemPaths, { cert, key, ca }: PemFiles): void {
  writeFileSync(paths.cert, cert, { mode: 0o644 });
  writeFileSync(paths.key, key, { mode: 0o600 });
  writeFileSync(paths.ca, ca, { mode: 0o644 });
}
