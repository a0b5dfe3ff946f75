/** The global options of `concord`, which can precede or follow a command. */

import { type Command, InvalidArgumentError } from 'commander';
import { unquote } from '../../protocol/config/setting-text.js';
import { ConcordError } from '../../protocol/errors.js';
import { isAddress, isLoopback, parseAddress, toLocalAddress } from '../../protocol/platform/address.js';
import { SECRET_VARIABLES } from '../../protocol/secrets/secret-text.js';
import { splitList } from '../../protocol/util/comma-list.js';
import type { FaultMode } from '../supervisor/types.js';
import { type CommandPlace, DEFAULT_PLACE } from '../syntax/advice.js';
import { formatWholeDays, WAIT_MS_MAX } from '../syntax/limits.js';
import { parseWaitTime } from '../syntax/value.js';
import type { LoginSource } from './login.js';

export interface GlobalOptions {
  readonly connect: readonly string[];
  /** Present if `connect` comes from `clusters.yaml`: the name of the cluster in that file. */
  readonly connectName?: string;
  readonly login: LoginSource;
  /** Present if `connect` is the cluster of this machine's node, whose login applies unless a secret is given. */
  readonly isOwnNode?: true;
  /** The path from `--secret-file`; null if the secret comes from another source. */
  readonly secretFile: string | null;
  readonly cluster: string;
  readonly clientId: string;
  readonly temp: boolean;
  /** The local cluster's configuration file; null for the bundled one. */
  readonly config: string | null;
  /** The local cluster's data directory; null for the one in its configuration. */
  readonly data: string | null;
  /** If true, the local cluster is started if no cluster is selected. The prompt implies it. */
  readonly startLocal: boolean;
  readonly faults: boolean;
  readonly faultsHoldWrites: boolean;
  readonly plain: boolean;
  readonly json: boolean;
  /** Print only result values. Set by `--raw` before the command name; a command can also have its own `--raw`. */
  readonly raw: boolean;
  readonly readonly: boolean;
  readonly ascii: boolean;
  readonly follow: boolean;
  readonly stopOnError: boolean;
  /** Timeout of each command, in ms. */
  readonly timeout: number;
  /** An explicit `--timeout` for a one-shot command, in ms. It also limits commands that would wait longer. */
  readonly explicitTimeout?: number;
  /** Present for a single shell command, as opposed to a script in `exec`, a batch or standard input. */
  readonly isSingleCommand?: true;
  /** Derived from the subcommand and from the options as the user typed them. */
  readonly place: CommandPlace;
}

const DEFAULT_TIMEOUT_MS = 5000;

export const DEFAULT_OPTIONS: GlobalOptions = {
  connect: [],
  login: { by: 'variable' },
  secretFile: null,
  cluster: '',
  clientId: '',
  temp: false,
  config: null,
  data: null,
  startLocal: false,
  faults: false,
  faultsHoldWrites: false,
  plain: false,
  json: false,
  raw: false,
  readonly: false,
  ascii: false,
  follow: true,
  stopOnError: false,
  timeout: DEFAULT_TIMEOUT_MS,
  place: DEFAULT_PLACE,
};

/** Registers the global options without defaults, so that an option that is not given stays unset. */
export function addGlobalOptions(command: Command): Command {
  return command
    .option(
      '--connect <host:port,...>',
      'connect to these addresses or to a named cluster (default: CONCORD_CONNECT, CONCORD_NODES, the node installed on this machine, or the local cluster if it is running)',
      parseAddresses,
    )
    .option(
      '--secret-file <file>',
      'read the login secret from this file (default: CONCORD_SECRET_FILE or CONCORD_SECRET)',
    )
    .option('--cluster <name>', 'connect only if the cluster has this name')
    .option('--client-id <name>', 'set the client name that `sessions` and `locks` show (default: CONCORD_CLIENT_ID)')
    .option('--temp', 'start a temporary cluster on free ports, and delete it on exit')
    .option('--config <file>', 'use the local cluster that this configuration file describes')
    .option('--data <directory>', "store the local cluster's data in this directory")
    .option('--start-local', 'start the local cluster if no cluster is selected, as `npm start` does')
    .option(
      '--faults',
      'enable fault injection on local nodes (always enabled with --temp, and on nodes that an interactive session starts)',
    )
    .option(
      '--faults-hold-writes',
      'enable fault injection and buffer writes until fsync, so that `kill` simulates a power failure',
    )
    .option('--plain', 'use line mode instead of the full-screen interface')
    .option('--json', 'print one JSON object per command')
    .option('--readonly', 'reject commands that change anything')
    .option('--ascii', 'draw the screen with ASCII characters only')
    .option(
      '--no-follow',
      'fail with NOT_LEADER, MOVED or NO_LEADER instead of following redirects and waiting for elections',
    )
    .option('--stop-on-error', 'exit after the first command that fails')
    .option(
      '--timeout <duration>',
      'set the timeout for each command, such as 200ms or 2m (default: 5s)',
      parseTimeout,
    );
}

export function faultModeOf(options: Pick<GlobalOptions, 'faults' | 'faultsHoldWrites'>): FaultMode | undefined {
  if (options.faultsHoldWrites) return 'hold-writes';
  return options.faults ? 'on' : undefined;
}

/** Returns the name of the environment variable that selects the cluster; undefined if none is set. */
export function findClusterVariable(): 'CONCORD_CONNECT' | 'CONCORD_NODES' | undefined {
  return (['CONCORD_CONNECT', 'CONCORD_NODES'] as const).find((name) => process.env[name]);
}

/**
 * Resolves the cluster's addresses and login. With `useDefaultCluster`, an unspecified cluster comes from
 * a variable or this machine's node. Commands that benchmark or break a cluster must not set it.
 * @throws ConcordError USAGE, BAD_CONFIG
 */
export async function resolveAddresses(options: GlobalOptions, useDefaultCluster: boolean): Promise<GlobalOptions> {
  const { connect, temp, config, data } = options;
  const isUnspecified = useDefaultCluster && connect.length === 0 && !temp && config === null && data === null;
  const variable = isUnspecified ? findClusterVariable() : undefined;
  const selected = await (variable ? resolveVariable(variable, options) : resolveConnection(connect, options));
  // `with-lock` passes the cluster of this machine's node in CONCORD_NODES, so that variable keeps the node's login.
  const own = isUnspecified && variable !== 'CONCORD_CONNECT' ? await findOwnNodeConnection(selected.connect) : null;
  if (own === null) return { ...options, ...selected };
  const hasSecret = options.secretFile !== null || SECRET_VARIABLES.some((name) => process.env[name]);
  return { ...options, ...own, isOwnNode: true, ...(hasSecret && { login: selected.login }) };
}

/** @throws ConcordError USAGE, BAD_CONFIG */
async function resolveVariable(name: string, options: GlobalOptions): ReturnType<typeof resolveConnection> {
  try {
    return await resolveConnection(parseAddresses(unquote(process.env[name] ?? '')), options);
  } catch (error) {
    const code = error instanceof ConcordError ? error.code : 'USAGE';
    throw new ConcordError(code, `${name}: ${(error as Error).message}`);
  }
}

/** Resolves a cluster name to its addresses; addresses pass through. @throws ConcordError USAGE, BAD_CONFIG */
async function resolveConnection(
  connect: readonly string[],
  { secretFile }: Pick<GlobalOptions, 'secretFile'>,
): Promise<Pick<GlobalOptions, 'connect' | 'connectName' | 'login'>> {
  const [name = ''] = connect;
  const loginFor = (file: string | null): LoginSource => (file === null ? { by: 'variable' } : { by: 'secret', file });
  if (!CLUSTER_NAME_PATTERN.test(name)) return { connect, login: loginFor(secretFile) };
  const { clustersFilePath, findNamedCluster, withKnownMembers } = await import('./named-clusters.js');
  const named = findNamedCluster(name, clustersFilePath());
  return { connect: withKnownMembers(named), connectName: name, login: loginFor(secretFile ?? named.secretFile) };
}

/**
 * Returns the connection settings of this machine's node. Returns null if there is no node, if this user cannot read
 * its settings, or if addresses are `selected` and none of them belongs to the node's cluster.
 */
async function findOwnNodeConnection(
  selected: readonly string[],
): Promise<Pick<GlobalOptions, 'connect' | 'login'> | null> {
  const { findOwnNode, connectionForNode } = await import('./own-node.js');
  const node = findOwnNode();
  const own = node && connectionForNode(node);
  if (node === null || own === null || selected.length === 0) return own;
  const local = toLocalAddress(node.listenAddress);
  const isMember = (address: string) =>
    [...own.connect, local].includes(address) ||
    (isLoopback(address) && isLoopback(local) && parseAddress(address).port === parseAddress(local).port);
  return selected.some(isMember) ? { ...own, connect: selected } : null;
}

/** Distinguishes a cluster name from addresses: a name has neither a port nor a comma. */
const CLUSTER_NAME_PATTERN = /^[^\s:,]+$/;

function parseAddresses(text: string): string[] {
  const list = splitList(text);
  if (CLUSTER_NAME_PATTERN.test(text.trim())) return list;
  const invalid = list.find((address) => !isAddress(address));
  if (invalid !== undefined) throw new InvalidArgumentError(`Expected host:port, got ${JSON.stringify(invalid)}.`);
  return list;
}

export function parseTimeout(text: string): number {
  const ms = parseWaitTime(text);
  if (ms === undefined || ms === 0)
    throw new InvalidArgumentError(
      `Expected a duration such as 200ms, 5s, 2m or 1h, of at most ${formatWholeDays(WAIT_MS_MAX)}.`,
    );
  return ms;
}
