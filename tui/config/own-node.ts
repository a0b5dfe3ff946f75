/**
 * Reads the settings of this machine's node, from the file that `concord-node setup` wrote or from `CONCORD_NODE_*`
 * variables. A user who can read the node's key can log in as the node, which is how root creates the first operator.
 */
import { accessSync, constants, readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import * as yaml from 'yaml';
import {
  filterValidAddresses,
  MEMBER_ADDRESSES_FILE,
  readMemberAddresses,
} from '../../protocol/config/member-addresses.js';
import { fitMemorySettings } from '../../protocol/config/memory-settings.js';
import { parseQuantity } from '../../protocol/config/quantity.js';
import { splitPeers, unquote } from '../../protocol/config/setting-text.js';
import { NODE_CONFIG_FILE, SETTINGS, toEnvVarName } from '../../protocol/config/settings.js';
import { formatMistake, YamlFile } from '../../protocol/config/yaml-file.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { toLocalAddress } from '../../protocol/platform/address.js';
import { readMemoryLimit } from '../../protocol/platform/memory-limit.js';
import type { CertificatePaths } from '../../protocol/tls/certificate-files.js';
import { splitList } from '../../protocol/util/comma-list.js';
import { decodeText } from '../../protocol/util/text-decoding.js';
import { tryOr } from '../platform/control-flow.js';
import type { LoginSource } from './login.js';

type NodeEnvVariables = Readonly<Record<string, string | undefined>>;

/** The settings of a node that the CLI needs. They are not validated: `concord-node --check` does that. */
export interface OwnNode {
  /** The settings file; '' if the node is configured by variables alone. */
  readonly file: string;
  readonly isFromEnvVariables: boolean;
  readonly id: string;
  readonly listenAddress: string;
  readonly address: string;
  /** The addresses in `peers` and `join`. */
  readonly seeds: readonly string[];
  readonly httpAddress: string;
  readonly dataDirectory: string;
  /** The setting `log_file`, if it names a file; otherwise ''. */
  readonly logFile: string;
  readonly certificatePaths: CertificatePaths;
  readonly resourceLimits: {
    readonly memory_budget: number;
    readonly cache_bytes: number;
    readonly log_budget: number;
    readonly connections: number;
  };
}

export function isReadable(path: string): boolean {
  try {
    accessSync(path, constants.R_OK);
    return true;
  } catch {
    return false;
  }
}

/** Returns null if this machine has no node whose settings this user can read. @throws ConcordError BAD_CONFIG */
export function findOwnNode(variables: NodeEnvVariables = process.env): OwnNode | null {
  const configPath = variables[toEnvVarName('config')] ?? '';
  const hasVariables = configPath !== '' || Boolean(variables[toEnvVarName('listen')]);
  const file = configPath !== '' ? resolve(configPath) : isReadable(NODE_CONFIG_FILE) ? NODE_CONFIG_FILE : '';
  // A settings file that was named but is unreadable must be an error, or the command would use the local cluster.
  return file === '' && !hasVariables ? null : { ...readOwnNode(file, variables), isFromEnvVariables: hasVariables };
}

/** Reads a node's settings. Environment variables override the file. @throws ConcordError BAD_CONFIG */
export function readOwnNode(file: string, variables: NodeEnvVariables = process.env): OwnNode {
  const stored = file === '' ? {} : readSettings(file);
  const variable = (name: string) => unquote(variables[toEnvVarName(name)] ?? '');
  const value = (name: string): unknown => variable(name) || (stored[name] ?? '');
  const text = (name: string) => String(value(name));
  const path = (name: string) => (text(name) === '' ? '' : resolve(variable(name) ? '.' : dirname(file), text(name)));
  const explicit = (name: keyof OwnNode['resourceLimits']) => parseQuantity(text(name), 'bytes') ?? null;
  const number = (name: keyof OwnNode['resourceLimits']) => explicit(name) ?? SETTINGS[name].default;
  const peers = parsePeers(value('peers'));
  const [id, listenAddress] = [text('id'), text('listen')];
  return {
    file,
    isFromEnvVariables: false,
    id,
    listenAddress,
    address: text('advertise') || toLocalAddress(listenAddress),
    seeds: [...peers, ...splitList(text('join'))].map((address) => address.trim()),
    httpAddress: text('http'),
    dataDirectory: path('data'),
    logFile: text('log_file') === 'stdout' ? '' : path('log_file'),
    certificatePaths: {
      cert: path('cert'),
      key: path('key'),
      ca: path('ca'),
      tls_name: text('tls_name'),
      data: path('data'),
    },
    resourceLimits: {
      ...fitMemorySettings(
        { memory_budget: explicit('memory_budget'), cache_bytes: explicit('cache_bytes') },
        readMemoryLimit(),
      ),
      log_budget: number('log_budget'),
      // A node fits the default to its open file limit, so `doctor` requires only the lowest default.
      connections: explicit('connections') ?? LIMITS.connections_max,
    },
  };
}

/** The addresses and the login for the node's cluster. Returns null if this user cannot log in as the node. */
export function connectionForNode(
  node: OwnNode,
): { readonly connect: readonly string[]; readonly login: LoginSource } | null {
  const connect = clusterAddresses(node);
  if (connect.length === 0) return null;
  // Use a node that has no certificate only if environment variables name it. Otherwise the local cluster is used.
  if (node.certificatePaths.cert === '') return node.isFromEnvVariables ? { connect, login: { by: 'variable' } } : null;
  return isReadable(node.certificatePaths.key) ? { connect, login: { by: 'node', ...node.certificatePaths } } : null;
}

/** Returns the node's address, then those of all other known members, because the node itself can be down. */
export function clusterAddresses({ address, seeds, dataDirectory, certificatePaths }: OwnNode): string[] {
  const isFromSetup = dirname(certificatePaths.cert) === dirname(MEMBER_ADDRESSES_FILE);
  const recorded = [...readStoredAddresses(dataDirectory), ...(isFromSetup ? readMemberAddresses() : [])];
  return filterValidAddresses([address, ...recorded, ...seeds]);
}

/** Returns the addresses in the node's `identity.json`; none if that file is missing or corrupt. */
function readStoredAddresses(data: string): unknown[] {
  if (data === '') return [];
  return tryOr(() => Object.values(JSON.parse(readFileSync(join(data, 'identity.json'), 'utf8')).addresses), []);
}

/** The addresses in a YAML map, or in the text `n1=host:port,n2=host:port`. */
function parsePeers(peers: unknown): string[] {
  if (typeof peers === 'object' && peers !== null) return Object.values(peers).map(String);
  return splitPeers(String(peers)).map((peer) => peer.slice(peer.indexOf('=') + 1));
}

function readSettings(file: string): Readonly<Record<string, unknown>> {
  let text: string;
  try {
    text = decodeText(readFileSync(file));
  } catch (error) {
    throw new ConcordError('BAD_CONFIG', `${file}: ${(error as Error).message}`);
  }
  const contents = new YamlFile(yaml, text).read();
  if ('value' in contents) return (contents.value ?? {}) as Readonly<Record<string, unknown>>;
  throw new ConcordError('BAD_CONFIG', contents.errors.map((error) => formatMistake(file, error)).join('; '));
}
