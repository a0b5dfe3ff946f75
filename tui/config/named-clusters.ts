/** Resolves cluster names to addresses, using the user's `clusters.yaml`. */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { parse } from 'yaml';
import {
  filterValidAddresses,
  MEMBER_ADDRESSES_FILE,
  readMemberAddresses,
} from '../../protocol/config/member-addresses.js';
import { unquotedAddressHint } from '../../protocol/config/setting-text.js';
import { ConcordError } from '../../protocol/errors.js';
import { isAddress } from '../../protocol/platform/address.js';
import { describeSystemError } from '../../protocol/platform/system-error.js';
import { parseSecrets } from '../../protocol/secrets/secret-text.js';
import { keyIdOf } from '../../protocol/tls/chain.js';
import { decodeTextFile, TextDecodingError } from '../../protocol/util/text-decoding.js';
import { homeDirectory } from '../platform/home-directory.js';
import { findClosestName } from '../syntax/closest-name.js';
import { readSecretFile } from './secret-file.js';

/** Returns the path of this user's `clusters.yaml`. As XDG requires, a relative `XDG_CONFIG_HOME` is ignored. */
export function clustersFilePath(home = homeDirectory(), configHome = process.env['XDG_CONFIG_HOME'] ?? ''): string {
  return join(isAbsolute(configHome) ? configHome : join(home, '.config'), 'concord', 'clusters.yaml');
}

export interface NamedCluster {
  readonly addresses: readonly string[];
  readonly secretFile: string | null;
}

/** Reads a cluster's entry: addresses, or `nodes` and `secret_file`. @throws ConcordError USAGE, BAD_CONFIG */
export function findNamedCluster(name: string, file: string): NamedCluster {
  const clusters = readClusters(file);
  const entry = clusters[name];
  if (Object.hasOwn(clusters, name)) {
    const { nodes, secret_file, ...unknownFields } = isMap(entry) ? entry : { nodes: entry, secret_file: undefined };
    const list = typeof nodes === 'string' ? nodes.split(',').map((address) => address.trim()) : nodes;
    const isValidList = Array.isArray(list) && list.length > 0 && list.every((address) => isAddress(String(address)));
    const isValidSecretFile = secret_file === undefined || (typeof secret_file === 'string' && secret_file !== '');
    if (isValidList && isValidSecretFile && Object.keys(unknownFields).length === 0)
      return { addresses: list, secretFile: secret_file === undefined ? null : resolveSecretPath(secret_file, file) };
    const expected = 'host:port,host:port, a list of addresses, or a map with `nodes` and an optional `secret_file`';
    throw new ConcordError('BAD_CONFIG', `${file}: ${name} must be ${expected}`);
  }
  const suggestion = findClosestName(name, Object.keys(clusters));
  const advice =
    suggestion === undefined
      ? `add "${name}: host:port,..." to that file, or pass addresses`
      : `did you mean ${suggestion}?`;
  throw new ConcordError(
    'USAGE',
    `${JSON.stringify(name)} is neither a host:port address nor a cluster name in ${file}; ${advice}`,
  );
}

/** Adds the recorded members if this machine's node shares an address with the cluster or matches its secret. */
export function withKnownMembers(
  { addresses, secretFile }: NamedCluster,
  membersFile = MEMBER_ADDRESSES_FILE,
): readonly string[] {
  const members = readMemberAddresses(membersFile);
  if (members.length === 0) return addresses;
  const isOwnCluster =
    addresses.some((address) => members.includes(address)) ||
    (secretFile !== null && isSecretForCert(secretFile, join(dirname(membersFile), 'cert.pem')));
  return isOwnCluster ? filterValidAddresses([...addresses, ...members]) : addresses;
}

/** True if the secret pins this exact certificate. A matching CA is not enough, as clusters can share a CA. */
function isSecretForCert(secretFile: string, certFile: string): boolean {
  try {
    const root = keyIdOf(new X509Certificate(readFileSync(certFile)));
    return parseSecrets(readSecretFile(secretFile), secretFile).some((secret) => secret.authorityId.equals(root));
  } catch {
    // An unusable secret is reported later, at login.
    return false;
  }
}

function resolveSecretPath(path: string, file: string): string {
  return path.startsWith('~/') ? join(homeDirectory(), path.slice(2)) : resolve(dirname(file), path);
}

function isMap(value: unknown): value is Readonly<Record<string, unknown>> {
  return value instanceof Object && !Array.isArray(value);
}

/** Parses `clusters.yaml`. Returns an empty object if the file does not exist. */
function readClusters(file: string): Readonly<Record<string, unknown>> {
  let text: string;
  try {
    text = decodeTextFile(readFileSync(file));
  } catch (error) {
    if (error instanceof TextDecodingError) throw new ConcordError('BAD_CONFIG', `${file}, ${error.message}`);
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return {};
    throw new ConcordError('BAD_CONFIG', `${file} cannot be read: ${describeSystemError(error)}`);
  }
  let value: unknown;
  try {
    value = parse(text) ?? {};
  } catch (error) {
    throw new ConcordError('BAD_CONFIG', `${file}: ${(error as Error).message.trimEnd()}${unquotedAddressHint(text)}`);
  }
  if (isMap(value)) return value;
  throw new ConcordError('BAD_CONFIG', `${file}: expected lines such as "prod: host:port,host:port"`);
}
