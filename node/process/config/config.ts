/** Resolves a node's settings and their origins. Precedence: flags, environment variables, YAML file, defaults. */
import { existsSync, readFileSync } from 'node:fs';
import { isIPv4 } from 'node:net';
import { networkInterfaces, totalmem } from 'node:os';
import { Command } from 'commander';
import * as yaml from 'yaml';
import {
  describeMemoryShortage,
  fitConnections,
  fitMemorySettings,
  MEMORY_SETTING_NAMES,
} from '../../../protocol/config/memory-settings.js';
import { findNumericConflicts } from '../../../protocol/config/numeric-settings.js';
import { baseUnitOfSetting, formatQuantity } from '../../../protocol/config/quantity.js';
import { findStrayPathText, findStrayText, quoteForPasting, unquote } from '../../../protocol/config/setting-text.js';
import {
  ALL_SETTINGS,
  ENV_VAR_PREFIX,
  SETTINGS,
  type SettingDeclaration,
  type SettingName,
  type SettingValues,
  toEnvVarName,
  toFlagName,
} from '../../../protocol/config/settings.js';
import { type FileMistake, YamlFile } from '../../../protocol/config/yaml-file.js';
import { ConcordError } from '../../../protocol/errors.js';
import { LIMITS } from '../../../protocol/limits.js';
import {
  formatAddress,
  isAddress,
  isDualStack,
  isLoopback,
  isWildcard,
  parseAddress,
} from '../../../protocol/platform/address.js';
import { readMemoryLimit } from '../../../protocol/platform/memory-limit.js';
import { defaultShardCount } from '../../../protocol/schema/shards.js';
import { decodeText } from '../../../protocol/util/text-decoding.js';
import { ConfigErrors, toConfigError } from './config-errors.js';
import { TransientConfigError } from './exit-codes.js';
import { resolvePath } from './setting-paths.js';
import { type ParsedSetting, parseSetting, validateSetting } from './setting-values.js';

const CONFIG_FILE_VERSION = 1;
/** Stands for an address that DHCP has yet to assign. */
const PLACEHOLDER_HOST = '192.0.2.1';

/** A validated node configuration. `advertise` is '' if peers reach the node at its `listen` address. */
export interface NodeConfig extends SettingValues {
  /** Descriptor of the pipe on which the node reports readiness and detects the supervisor's exit; null if none. */
  readonly supervisor_fd: number | null;
  /** The file in which the nodes of a temporary cluster share its skipped time. Absent in any other cluster. */
  readonly skipped_time_file?: string;
  /** Set for a local cluster's node, which accepts only the account that runs it, and root. Otherwise absent. */
  readonly owner_only?: true;
}

export interface ResolvedConfig {
  readonly config: NodeConfig;
  /** The source of each setting's value: a flag, an environment variable, the file's path or 'default'. */
  readonly origins: Readonly<Record<SettingName, string>>;
  /** Environment variables that have Concord's prefix but match no setting. They are ignored. */
  readonly unknownVariables: readonly string[];
  readonly warnings: readonly string[];
  /** The memory limit that the defaults were fitted to, in bytes. Infinity if there is none. */
  readonly memoryLimit: number;
  /** True for `--check`: print the configuration without starting the node. */
  readonly isCheckOnly: boolean;
}

export interface HostEnvironment {
  readonly variables: Readonly<Record<string, string | undefined>>;
  /** IP addresses at which other machines may be able to reach this machine. */
  readonly addresses: readonly string[];
  /** The memory limit of this process's cgroup, in bytes. Default: none. */
  readonly memoryLimit?: number;
  /** The memory of this machine, in bytes. Default: unlimited. */
  readonly machineMemory?: number;
}

export function readHostEnvironment(): HostEnvironment {
  const interfaces = Object.values(networkInterfaces()).flatMap((entries) => entries ?? []);
  // An address with a scope id is valid only on one network interface, so other machines cannot use it.
  const addresses = interfaces
    .filter(({ internal, scopeid = 0 }) => !internal && scopeid === 0)
    .map(({ address }) => address);
  return { variables: process.env, addresses, memoryLimit: readMemoryLimit(), machineMemory: totalmem() };
}

const EMPTY_HOST_ENVIRONMENT: HostEnvironment = { variables: {}, addresses: [] };

export function readConfig(argv: readonly string[], version: string, host = EMPTY_HOST_ENVIRONMENT): NodeConfig {
  return resolveConfig(argv, version, host).config;
}

/** Reads all setting sources. `--help` exits the process. @throws ConcordError BAD_CONFIG, listing every error */
export function resolveConfig(argv: readonly string[], version: string, host: HostEnvironment): ResolvedConfig {
  const flags = readFlags(argv, version);
  const file = flags.get('config') ?? (host.variables[toEnvVarName('config')] || undefined);
  const pathProblem = file === undefined || existsSync(file) ? null : findStrayPathText(file);
  if (pathProblem !== null) throw configError(flags.has('config') ? '--config' : toEnvVarName('config'), pathProblem);
  const text = file === undefined ? '{}' : readConfigText(file);
  const resolved = combineSources(flags, file, text, host);
  if (!Array.isArray(resolved)) return resolved;
  const withAddress = combineSources(flags, file, text, { ...host, addresses: [...host.addresses, PLACEHOLDER_HOST] });
  if (!Array.isArray(withAddress)) throw new TransientConfigError(toConfigError(file, resolved).message);
  throw toConfigError(file, resolved);
}

/** Returns the configuration, or else its errors. `text` is the content of `file`. */
function combineSources(
  flags: ReadonlyMap<string, string>,
  file: string | undefined,
  text: string,
  { variables, addresses, memoryLimit = Number.POSITIVE_INFINITY, machineMemory = memoryLimit }: HostEnvironment,
): ResolvedConfig | FileMistake[] {
  const parsed = new YamlFile(yaml, text);
  const contents = parsed.read();
  if ('errors' in contents) return [...contents.errors];
  if (!(contents.value instanceof Object) || Array.isArray(contents.value))
    return [{ line: 1, column: 1, message: 'the file must contain a YAML map of settings, such as `id: n1`' }];
  const fileSettings = contents.value as Readonly<Record<string, unknown>>;
  const errors = new ConfigErrors(file, parsed);
  for (const name of Object.keys(fileSettings))
    if (name !== 'version' && !Object.hasOwn(SETTINGS, name)) errors.addUnknownSetting(name);
  if (fileSettings['version'] === String(CONFIG_FILE_VERSION))
    errors.add(`version: write ${CONFIG_FILE_VERSION} without quotes`, ['version']);
  else if ((fileSettings['version'] ?? CONFIG_FILE_VERSION) !== CONFIG_FILE_VERSION)
    errors.add(`version: must be ${CONFIG_FILE_VERSION}: run the version of Concord that this file was written for`, [
      'version',
    ]);

  const values: Partial<Record<SettingName, unknown>> = {};
  const origins: Partial<Record<SettingName, string>> = {};
  const warnings: string[] = [];
  for (const [name, setting] of ALL_SETTINGS) {
    const { value: rawValue, origin } = lookUpSetting(name, setting, { flags, variables, fileSettings, file });
    let value = rawValue;
    if (setting.kind === 'path' && typeof rawValue === 'string' && rawValue !== '') {
      const resolved = resolvePath(name, rawValue, origin === file ? file : undefined);
      if ('error' in resolved) value = new Error(origin === file ? resolved.error : `${origin}: ${resolved.error}`);
      else {
        value = resolved.path;
        if (resolved.warning !== undefined) warnings.push(resolved.warning);
      }
    }
    const problem = value instanceof Error ? value.message : validateSetting(setting, value);
    if (problem !== null) {
      const [path, message] =
        typeof problem === 'string' ? [name, problem] : [`${name}.${problem.key}`, problem.message];
      // A parse error names its variable itself.
      const place = value instanceof Error && origin === toEnvVarName(name) ? 'environment' : origin;
      errors.add(`${path}: ${message}`, [path], [place]);
    }
    values[name] = value;
    origins[name] = origin;
  }
  const supervisor_fd = parseSupervisorFd(flags.get('keeper-fd'));
  const skipped_time_file = flags.get('skipped-time-file');
  const config = {
    ...values,
    supervisor_fd,
    ...(skipped_time_file && { skipped_time_file }),
    ...(flags.has('owner-only') && { owner_only: true }),
  } as NodeConfig;
  const addConflict: ConflictReporter = (names, message) =>
    errors.add(
      message,
      names,
      names.flatMap((name) => origins[name] ?? []),
    );
  if (typeof config.listen === 'string' && isAddress(config.listen)) checkExposure(config, addConflict);
  // Conflicts between settings can be checked only if each setting is valid.
  if (errors.isEmpty) checkConflicts(config, addConflict);
  const advertise = errors.isEmpty ? resolveAdvertise(config, addresses) : '';
  if (advertise === null) {
    const choices = advertiseChoices(config.listen, addresses).join(', ');
    errors.add(
      `advertise: set it to the address at which other machines reach this node: ${choices || 'this machine has no external address'}`,
      ['advertise'],
    );
  }
  if (!errors.isEmpty) return errors.all;
  const explicitMemory = {
    memory_budget: origins.memory_budget === 'default' ? null : config.memory_budget,
    cache_bytes: origins.cache_bytes === 'default' ? null : config.cache_bytes,
  };
  const memory = fitMemorySettings(explicitMemory, memoryLimit);
  for (const name of MEMORY_SETTING_NAMES)
    if (memory[name] !== config[name])
      origins[name] = `default for the memory limit of ${formatQuantity(memoryLimit, 'bytes')}`;
  const usableMemory = Math.min(memoryLimit, machineMemory);
  const connections = origins.connections === 'default' ? fitConnections(usableMemory) : config.connections;
  if (connections !== config.connections)
    origins.connections = `default for ${Math.floor(usableMemory / 2 ** 20)} MiB of memory`;
  const shortage = describeMemoryShortage(explicitMemory, memoryLimit);
  if (shortage !== null) warnings.push(shortage);
  if (advertise && isWildcard(advertise))
    warnings.push(
      `advertise: ${advertise} is a wildcard, which other machines cannot connect to: use an address of this machine`,
    );
  const knownVariables = new Set([...ALL_SETTINGS.map(([name]) => toEnvVarName(name)), toEnvVarName('config')]);
  return {
    config: {
      ...config,
      ...memory,
      connections,
      advertise: advertise ?? '',
      faults: config.faults || config.faults_hold_writes,
      ...(origins.public_queue_metrics === 'default' && { public_queue_metrics: isOpenToScrapers(config) }),
      ...(origins.shards === 'default' && { shards: defaultShardCount(config.peers.size) }),
      ...resolvePeersAndJoin(config),
    },
    origins: origins as Record<SettingName, string>,
    unknownVariables: Object.keys(variables).filter(
      (name) => name.startsWith(ENV_VAR_PREFIX) && !knownVariables.has(name),
    ),
    warnings,
    memoryLimit,
    isCheckOnly: flags.has('check'),
  };
}

/** Formats the output of `--check`: each setting with its value and origin. */
export function formatConfig({ config, origins }: ResolvedConfig): string {
  const rows = ALL_SETTINGS.map(([name]) => ({ name, value: formatSettingValue(config[name]) }));
  const nameWidth = Math.max(...rows.map(({ name }) => name.length));
  const valueWidth = Math.max(...rows.map(({ value }) => value.length));
  return rows
    .map(({ name, value }) => `${name.padEnd(nameWidth)}  ${value.padEnd(valueWidth)}  ${origins[name]}\n`)
    .join('');
}

function formatSettingValue(value: SettingValues[SettingName]): string {
  if (typeof value === 'number' || typeof value === 'boolean') return String(value);
  const text = String(value instanceof Map ? [...value].map(([name, address]) => `${name}=${address}`) : value);
  return text === '' ? '-' : quoteForPasting(text);
}

/** Returns the unparsed value of each command-line flag by name; '' for a flag without a value. */
function readFlags(argv: readonly string[], version: string): ReadonlyMap<string, string> {
  const flags = new Map<string, string>();
  const program = new Command('concord-node')
    .description(
      'Run one node of a Concord cluster. Flags override environment variables, which override the configuration file.',
    )
    .version(version)
    .option('--config <file>', 'read settings from a YAML file with "version: 1" and the names that --check prints')
    .option('--check', 'validate the settings, print each value and its source, and exit');
  for (const [name, setting] of ALL_SETTINGS) {
    const argument = setting.kind === 'yes' ? ' [true|false]' : ` <${placeholderOf(name, setting.kind)}>`;
    program.option(`${toFlagName(name)}${argument}`, describeSetting(name, setting));
  }
  program
    .option('--keeper-fd <fd>', "internal: file descriptor of the connection to the local cluster's supervisor")
    .option('--skipped-time-file <file>', 'internal: the file in which a temporary cluster records skipped time')
    .option('--owner-only', "internal: on Linux, accept only the account of the local cluster's owner, and root")
    .addHelpText('after', HELP_FOOTER)
    .configureOutput({ writeErr: () => {} })
    .exitOverride((error) => {
      if (error.exitCode === 0) process.exit(0);
      throw configError(undefined, error.message.replace(/^error: /, ''));
    });
  for (const option of program.options)
    program.on(`option:${option.name()}`, (argument?: string) => void flags.set(option.name(), argument ?? ''));
  program.parse([...argv], { from: 'user' });
  return flags;
}

const VALUE_PLACEHOLDERS = {
  text: 'name',
  path: 'path',
  address: 'host:port',
  addresses: 'host:port,...',
  peers: 'list',
  number: 'n',
} as const;

function placeholderOf(name: SettingName, kind: keyof typeof VALUE_PLACEHOLDERS): string {
  const unit = kind === 'number' ? baseUnitOfSetting(name) : null;
  return unit === null ? VALUE_PLACEHOLDERS[kind] : { ms: 'duration', bytes: 'size' }[unit];
}

function describeSetting(name: SettingName, { meaning, default: defaultValue }: SettingDeclaration): string {
  if (defaultValue === undefined || defaultValue === '' || defaultValue === false) return meaning;
  return `${meaning} (default: ${typeof defaultValue === 'number' ? formatQuantity(defaultValue, baseUnitOfSetting(name)) : defaultValue})`;
}

const HELP_FOOTER = `
Each setting has three forms: --election-ms, ${toEnvVarName('election_ms')}, and election_ms in the configuration file.
A duration is a number of milliseconds or has a unit: 500ms, 2s, 5m. A size is a number of bytes or has a unit: 512Mi, 1GiB.
A relative path in the file is relative to that file. In a flag or a variable, it is relative to the working directory.

Example: run three nodes on this machine, each in its own terminal
  concord-node --id n1 --listen 127.0.0.1:7101 --data data/n1 --peers n1=127.0.0.1:7101,n2=127.0.0.1:7102,n3=127.0.0.1:7103
  (repeat for n2 and n3, changing --id, --listen and --data)

Exit codes: 0 graceful shutdown, 1 startup or runtime failure, 2 invalid settings or lost data, 3 removed from the cluster.
Under systemd, lost data gives code 1, so that the node is restarted until its disk is mounted.

Commands, each with its own --help:
  concord-node setup     set up this machine as a node of a cluster
  concord-node reset     undo setup
  concord-node recover   build a backup from the data directories of stopped nodes
`;

interface SettingSources {
  readonly flags: ReadonlyMap<string, string>;
  readonly variables: HostEnvironment['variables'];
  readonly fileSettings: Readonly<Record<string, unknown>>;
  readonly file: string | undefined;
}

/** Returns a setting's value (or parse error) from the source with the highest precedence. */
function lookUpSetting(
  name: SettingName,
  setting: SettingDeclaration,
  { flags, variables, fileSettings, file }: SettingSources,
): { value: ParsedSetting; origin: string } {
  const flag = flags.get(toFlagName(name).slice('--'.length));
  if (flag !== undefined) return { value: parseSetting(setting, flag, toFlagName(name)), origin: toFlagName(name) };
  const variable = parseVariable(setting, variables[toEnvVarName(name)] ?? '', toEnvVarName(name));
  if (variable !== undefined) return { value: variable, origin: toEnvVarName(name) };
  const value = fileSettings[name];
  // `advertise:` without a value, as in the example file, is null in YAML.
  if (value === undefined || (value === null && setting.default === ''))
    return { value: parseSetting(setting, undefined, ''), origin: 'default' };
  const origin = file ?? '';
  // The configuration file also accepts the string form that flags use and `--check` prints.
  if (typeof value === 'string' && setting.kind !== 'yes') return { value: parseSetting(setting, value, ''), origin };
  const isMap = setting.kind === 'peers' && typeof value === 'object' && value !== null && !Array.isArray(value);
  return { value: isMap ? new Map(Object.entries(value)) : value, origin };
}

/**
 * Returns undefined for an empty variable. Quotes, a CR or a comment left by an env file are rejected in a name or
 * path, not stripped: release 0.2.0 took them literally, so stripping would select another cluster or directory.
 */
function parseVariable(setting: SettingDeclaration, text: string, variable: string): ParsedSetting {
  const unquoted = unquote(text);
  if (unquoted === '') return undefined;
  if (setting.kind !== 'text' && setting.kind !== 'path') return parseSetting(setting, unquoted, variable);
  if (setting.kind === 'path' && /\s#/.test(text))
    return new Error(`${variable}: the comment in ${JSON.stringify(text)} is part of the value; remove it`);
  const stray = setting.kind === 'text' ? findStrayText(text) : null;
  return stray === null ? text : new Error(`${variable}: ${stray}`);
}

function readConfigText(path: string): string {
  try {
    return decodeText(readFileSync(path));
  } catch (error) {
    throw configError(path, (error as Error).message);
  }
}

function configError(path: string | undefined, message: string): ConcordError {
  return new ConcordError('BAD_CONFIG', `${path ?? 'command line'}: ${message}`);
}

type ConflictReporter = (settings: readonly SettingName[], message: string) => void;

function checkConflicts(config: NodeConfig, report: ConflictReporter): void {
  const { cert, key, ca, insecure } = config;
  const files = [cert, key, ca].filter((path) => path !== '');
  const problem = validatePeers(config);
  if (config.from !== '' && config.join.length > 0)
    report(
      ['from', 'join'],
      'from: cannot be combined with join: to restore the backup as a new cluster, remove join; to join an existing cluster, remove from',
    );
  else if (problem !== null) report(['peers', 'join'], `peers: ${problem}`);
  if (config.owner_only && (cert !== '' || !isLoopback(config.listen)))
    report(['listen', 'cert'], '--owner-only: needs a loopback address in listen, and cannot be combined with cert');
  if (config.http === config.listen) report(['http', 'listen'], 'http: must use a different port than listen');
  for (const [names, message] of findNumericConflicts(config)) report(names, message);
  if (files.length === 1 || files.length === 2)
    report(['cert', 'key', 'ca'], 'cert, key and ca must be set together: set all three, or none');
  if (cert !== '' && insecure)
    report(
      ['insecure', 'cert'],
      'insecure: cannot be combined with cert, which enables authentication; remove one of the two',
    );
}

/** Without certificates there is no authentication, so a node may listen only on loopback unless `insecure` is set. */
function checkExposure({ listen, cert, insecure }: NodeConfig, report: ConflictReporter): void {
  if (cert || insecure || isLoopback(listen)) return;
  const remedy =
    'run `concord-node setup` to create them, or pass --insecure to give full access to any client that can reach the port';
  report(
    ['listen', 'cert', 'key', 'ca', 'insecure'],
    `listen: ${listen} is reachable by other machines. Without cert, key and ca, a node listens only on loopback: ${remedy}`,
  );
}

/** True if any process that can reach /metrics could also list the queues as an unauthenticated client. */
function isOpenToScrapers({ http, listen, cert }: NodeConfig): boolean {
  return http !== '' && cert === '' && (isLoopback(http) || !isLoopback(listen));
}

function validatePeers({ peers, join, from, id }: NodeConfig): string | null {
  const ids = [...peers.keys()];
  if (from !== '' && ids.some((other) => other !== id))
    return `a backup is restored on a single node, and the others join it afterwards: list only ${id}`;
  if (ids.length > LIMITS.members_max) return `at most ${LIMITS.members_max} members are allowed`;
  if (ids.length === 0 && from === '')
    return join.length > 0
      ? null
      : 'list all initial members, or use --join with the address of a member of an existing cluster';
  if (join.length > 0)
    return 'cannot be combined with join: a node is either an initial member or joins an existing cluster';
  for (const [i, id] of ids.entries()) {
    const duplicate = ids.slice(0, i).find((other) => peers.get(other) === peers.get(id));
    if (duplicate !== undefined) return `${duplicate} and ${id} have the same address ${peers.get(id)}`;
  }
  return null;
}

/** Makes a node that is not listed in `peers` join through those peers, so all nodes can share one configuration. */
function resolvePeersAndJoin({ peers, id, join }: NodeConfig): Pick<NodeConfig, 'peers' | 'join'> {
  return peers.size === 0 || peers.has(id) ? { peers, join } : { peers: new Map(), join: [...peers.values()] };
}

/** Returns the address at which peers reach the node: '' if it equals `listen`, null if it cannot be determined. */
function resolveAdvertise(
  { listen, advertise, peers, id }: Pick<NodeConfig, 'listen' | 'advertise' | 'peers' | 'id'>,
  addresses: readonly string[],
): string | null {
  if (advertise !== '') return advertise;
  if (!isWildcard(listen)) return '';
  const [only = null, ...others] = reachableAddresses(listen, addresses);
  return peers.get(id) ?? (others.length > 0 ? null : only);
}

/** Returns the possible `advertise` values, quoted for pasting, of a node that listens on all addresses. */
function advertiseChoices(listen: string, addresses: readonly string[]): string[] {
  const choices = addresses.flatMap((address) => reachableAddresses(listen, [address]));
  return choices.map((address) => quoteForPasting(address));
}

/** Prefers IPv4, so that a machine with one address of each IP version needs no `advertise`. */
export function reachableAddresses(listen: string, addresses: readonly string[]): string[] {
  const ipv4 = addresses.filter((address) => isIPv4(address));
  const usable = ipv4.length === 0 && isDualStack(listen) ? addresses : ipv4;
  return usable.map((address) => formatAddress(address, parseAddress(listen).port));
}

function parseSupervisorFd(text: string | undefined): number | null {
  if (text === undefined) return null;
  if (!/^\d+$/.test(text)) throw configError(undefined, '--keeper-fd: must be an integer');
  return Number(text);
}
