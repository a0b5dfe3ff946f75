/** Resolves cluster names to addresses, using the user's `clusters.yaml`. */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import * as yaml from 'yaml';
import {
  filterValidAddresses,
  MEMBER_ADDRESSES_FILE,
  readMemberAddresses,
} from '../../protocol/config/member-addresses.js';
import { adviseQuotes } from '../../protocol/config/setting-text.js';
import { type FileMistake, formatMistake, YamlFile } from '../../protocol/config/yaml-file.js';
import { ConcordError } from '../../protocol/errors.js';
import { isAddress } from '../../protocol/platform/address.js';
import { describeSystemError } from '../../protocol/platform/system-error.js';
import { readSecretFile } from '../../protocol/secrets/secret-file.js';
import { parseSecrets } from '../../protocol/secrets/secret-text.js';
import { keyIdOf } from '../../protocol/tls/chain.js';
import { findClosestName } from '../../protocol/util/closest-name.js';
import { splitList } from '../../protocol/util/comma-list.js';
import { decodeText, TextDecodingError } from '../../protocol/util/text-decoding.js';
import { homeDirectory } from '../platform/home-directory.js';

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
  const { clusters, errors } = parseClusters(readClustersText(file), name);
  if (errors.length > 0)
    throw new ConcordError('BAD_CONFIG', errors.map((error) => formatMistake(file, error)).join('; '));
  if (Object.hasOwn(clusters, name)) {
    const { nodes, secret_file } = toFields(clusters[name]);
    const secretFile = secret_file === undefined ? null : resolveSecretPath(String(secret_file), file);
    return { addresses: toAddresses(nodes), secretFile };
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

/** Returns '' if the file does not exist. */
function readClustersText(file: string): string {
  try {
    return decodeText(readFileSync(file));
  } catch (error) {
    if (error instanceof TextDecodingError) throw new ConcordError('BAD_CONFIG', `${file}, ${error.message}`);
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return '';
    throw new ConcordError('BAD_CONFIG', `${file} cannot be read: ${describeSystemError(error)}`);
  }
}

const ENTRY_KEYS = ['nodes', 'secret_file'];
const EXPECTED_LINES = 'expected lines such as "prod: host:port,host:port"';

/** Parses `clusters.yaml`, and validates only the entry `name`: a mistake in another must not prevent a connection. */
function parseClusters(
  text: string,
  name: string,
): { readonly clusters: Readonly<Record<string, unknown>>; readonly errors: readonly FileMistake[] } {
  const parsed = new YamlFile(yaml, text);
  const contents = parsed.read();
  if ('errors' in contents) return { clusters: {}, errors: contents.errors };
  const clusters = contents.value ?? {};
  const ownIndex = text.split('\n').findIndex((line) => /^[\s-]*([^\s:=]*)/.exec(line)?.[1] === name);
  if (!isMap(clusters) || (ownIndex !== -1 && !Object.hasOwn(clusters, name) && !ENTRY_KEYS.includes(name)))
    return { clusters: {}, errors: [{ line: Math.max(1, ownIndex + 1), column: 1, message: EXPECTED_LINES }] };
  return { clusters, errors: Object.hasOwn(clusters, name) ? validateEntry(name, clusters[name], parsed) : [] };
}

function validateEntry(name: string, entry: unknown, parsed: YamlFile): FileMistake[] {
  const { nodes, secret_file, ...unknownFields } = toFields(entry);
  const errorAt = (key: string, message: string) => ({ ...parsed.locateKey([name, key]), message });
  const [unknownKey] = Object.keys(unknownFields);
  if (unknownKey !== undefined)
    return [errorAt(unknownKey, `${name}: unknown key ${unknownKey}; use nodes or secret_file`)];
  if (secret_file !== undefined && (typeof secret_file !== 'string' || secret_file === ''))
    return [errorAt('secret_file', `${name}: secret_file must be the path of a file${adviseQuotes(secret_file)}`)];
  const addresses = toAddresses(nodes);
  const invalid = addresses.find((address) => !isAddress(address));
  if (addresses.length > 0 && invalid === undefined) return [];
  const expected = 'host:port,host:port, a list of addresses, or a map with `nodes` and an optional `secret_file`';
  const path = [name, ...(isMap(entry) ? ['nodes'] : []), addresses.indexOf(invalid ?? '')];
  const found = invalid === undefined ? '' : `, got ${JSON.stringify(invalid)}`;
  return [{ ...parsed.locateKey(path), message: `${name} must be ${expected}${found}` }];
}

function toFields(entry: unknown): Readonly<Record<string, unknown>> {
  return isMap(entry) ? entry : { nodes: entry };
}

function toAddresses(nodes: unknown): string[] {
  if (typeof nodes === 'string') return splitList(nodes);
  return nodes == null ? [] : [nodes].flat().map(String);
}
