/** Reads a node's configuration: flags count before variables, these before the YAML file, and that before defaults. Remembers where each value comes from. */
import { existsSync, readFileSync } from 'node:fs';
import { isIPv4, isIPv6 } from 'node:net';
import { networkInterfaces } from 'node:os';
import { Command } from 'commander';
import { parse } from 'yaml';
import { formatAddress, isAddress, parseAddress } from '../protocol/address.js';
import { ConcordError } from '../protocol/errors.js';
import { LIMITS } from '../protocol/limits.js';
import { formatQuantity, unitOf } from '../protocol/quantity.js';
import { ownValue } from '../protocol/records.js';
import {
  findStrayPathText,
  findStrayText,
  quoteForPasting,
  unquote,
  unquotedAddressHint,
} from '../protocol/setting-text.js';
import {
  ALL_SETTINGS,
  ENV_VAR_PREFIX,
  SETTINGS,
  type SettingDeclaration,
  type SettingName,
  type SettingValues,
  toEnvVarName,
  toFlagName,
} from '../protocol/settings.js';
import { decodeTextFile } from '../protocol/text.js';
import { resolvePath } from './setting-paths.js';
import { checkSetting, type Given, settingOf } from './setting-values.js';

/** Fewest segments in the budget of the log: its room is freed segment by segment. */
const SEGMENTS_MIN = 4;

/** Version of the configuration file. */
const CONFIG_VERSION = 1;
/** Addresses that mean "listen on all addresses of this machine". */
const EVERYWHERE: ReadonlySet<string> = new Set(['0.0.0.0', '::']);

/** A checked configuration. `advertise` is '' when others reach the node at its `listen` address. */
export interface NodeConfig extends SettingValues {
  /** Descriptor of the pipe to the keeper, which tells the keeper that the node is ready, and the node when the keeper is gone; null without a keeper. */
  readonly keeper_fd: number | null;
}

/** The configuration, and how it came about. */
export interface Told {
  readonly config: NodeConfig;
  /** Where the value of each setting comes from. */
  readonly origins: Readonly<Record<SettingName, string>>;
  /** Environment variables that look like settings but are not, perhaps misspelt. They have no effect. */
  readonly strange: readonly string[];
  /** Settings that work, but that the operator should change. */
  readonly warnings: readonly string[];
  /** Only print the configuration, do not start the node. */
  readonly check: boolean;
}

/** What the configuration depends on besides the command line. */
export interface Surroundings {
  readonly variables: Readonly<Record<string, string | undefined>>;
  /** Addresses at which other machines may reach this one. */
  readonly addresses: readonly string[];
}

/** The surroundings of this process. */
export function surroundings(): Surroundings {
  const all = Object.values(networkInterfaces()).flatMap((some) => some ?? []);
  // An address with a scope id is valid only on one network interface, so other machines cannot use it.
  const addresses = all.filter(({ internal, scopeid = 0 }) => !internal && scopeid === 0).map(({ address }) => address);
  return { variables: process.env, addresses };
}

const NOTHING: Surroundings = { variables: {}, addresses: [] };

/** Like `readTold`, but returns only the configuration. */
export function readConfig(argv: readonly string[], version: string, around = NOTHING): NodeConfig {
  return readTold(argv, version, around).config;
}

/** Reads the command line, variables, and the file that they may name. `--help` ends the process. @throws ConcordError BAD_CONFIG with all mistakes */
export function readTold(argv: readonly string[], version: string, { variables, addresses }: Surroundings): Told {
  const flags = readFlags(argv, version);
  const file = flags.get('config') ?? (variables[toEnvVarName('config')] || undefined);
  const strayInFile = file === undefined || existsSync(file) ? null : findStrayPathText(file);
  if (strayInFile !== null) throw badConfig(flags.has('config') ? '--config' : toEnvVarName('config'), strayInFile);
  const stored = fileOf(file);
  const mistakes = new Mistakes(file);
  for (const name of Object.keys(stored))
    if (name !== 'version' && !Object.hasOwn(SETTINGS, name)) mistakes.add(`${name}: unknown setting`);
  if (stored['version'] === String(CONFIG_VERSION)) mistakes.add(`version: write ${CONFIG_VERSION} without quotes`);
  else if ((stored['version'] ?? CONFIG_VERSION) !== CONFIG_VERSION)
    mistakes.add(`version: must be ${CONFIG_VERSION}: run the version of Concord that this file was written for`);

  const values: Partial<Record<SettingName, unknown>> = {};
  const origins: Partial<Record<SettingName, string>> = {};
  const warnings: string[] = [];
  for (const [name, setting] of ALL_SETTINGS) {
    const { value: given, origin } = found(name, setting, { flags, variables, stored, file });
    let value = given;
    if (setting.kind === 'path' && typeof given === 'string' && given !== '') {
      const resolved = resolvePath(name, given, origin === file ? file : undefined);
      if ('error' in resolved) value = new Error(origin === file ? resolved.error : `${origin}: ${resolved.error}`);
      else {
        value = resolved.path;
        if (resolved.warning !== undefined) warnings.push(resolved.warning);
      }
    }
    const wrong = value instanceof Error ? value.message : checkSetting(setting, value);
    if (wrong !== null) mistakes.add(`${name}${wrong.startsWith('.') ? '' : ': '}${wrong}`, [origin]);
    values[name] = value;
    origins[name] = origin;
  }
  const config = { ...values, keeper_fd: numberIn(flags.get('keeper-fd')) } as NodeConfig;
  // A rule about several settings names each of them.
  const addConflict = (text: string) =>
    mistakes.add(
      text,
      text.split(/\W+/).flatMap((word) => ownValue(origins as Record<string, string>, word) ?? []),
    );
  // `copies` is the name that releases up to 0.2.0 have for `replicas`.
  const replicas = origins.replicas === 'default' ? config.copies : config.replicas;
  if (origins.copies !== 'default' && config.copies !== replicas)
    addConflict(`copies: conflicts with its newer name replicas, which is ${replicas}: remove copies`);
  if (typeof config.listen === 'string' && isAddress(config.listen)) openTo(config).forEach(addConflict);
  // These rules need valid settings.
  if (mistakes.isEmpty) contradictions(config).forEach(addConflict);
  const advertise = mistakes.isEmpty ? advertised(config, addresses) : '';
  if (advertise === null) {
    const choices = advertiseChoices(config.listen, addresses).join(', ');
    mistakes.add(
      `advertise: set it to the address at which other machines reach this node: ${choices || 'this machine has no external address'}`,
    );
  }
  if (!mistakes.isEmpty) throw mistakes.toError();
  const known = new Set([...ALL_SETTINGS.map(([name]) => toEnvVarName(name)), toEnvVarName('config')]);
  return {
    config: {
      ...config,
      advertise: advertise ?? '',
      faults: config.faults || config.faults_hold_writes,
      ...(origins.public_queue_metrics === 'default' && { public_queue_metrics: isOpenToScrapers(config) }),
      ...wayIn(config),
      replicas,
      copies: replicas,
    },
    origins: origins as Record<SettingName, string>,
    strange: Object.keys(variables).filter((name) => name.startsWith(ENV_VAR_PREFIX) && !known.has(name)),
    warnings,
    check: flags.has('check'),
  };
}

/** The output of `--check`: each value, and where it comes from. */
export function toldText({ config, origins }: Told): string {
  const rows = ALL_SETTINGS.map(([name]) => ({ name, value: shownValue(config[name]) }));
  const names = Math.max(...rows.map(({ name }) => name.length));
  const values = Math.max(...rows.map(({ value }) => value.length));
  return rows.map(({ name, value }) => `${name.padEnd(names)}  ${value.padEnd(values)}  ${origins[name]}\n`).join('');
}

function shownValue(value: SettingValues[SettingName]): string {
  if (typeof value === 'number' || typeof value === 'boolean') return String(value);
  const text = String(value instanceof Map ? [...value].map(([name, address]) => `${name}=${address}`) : value);
  return text === '' ? '-' : quoteForPasting(text);
}

/** The values of the flags as typed, by name; '' for flags without a value. */
function readFlags(argv: readonly string[], version: string): ReadonlyMap<string, string> {
  const given = new Map<string, string>();
  const program = new Command('concord-node')
    .description(
      'Run one node of a Concord cluster. Flags override environment variables, which override the configuration file.',
    )
    .version(version)
    .option('--config <file>', 'read settings from a YAML file with "version: 1" and the names that --check prints')
    .option('--check', 'validate the settings, print each value and its source, and exit');
  for (const [name, setting] of ALL_SETTINGS) {
    const word = setting.kind === 'yes' ? '' : ` <${wordOf(name, setting.kind)}>`;
    program.option(`${toFlagName(name)}${word}`, meaningOf(name, setting));
  }
  program
    .option('--keeper-fd <fd>', "internal: file descriptor of the connection to the local cluster's supervisor")
    .addHelpText('after', HELP)
    .configureOutput({ writeErr: () => {} })
    .exitOverride((error) => {
      if (error.exitCode === 0) process.exit(0);
      throw badConfig(undefined, error.message.replace(/^error: /, ''));
    });
  for (const option of program.options)
    program.on(`option:${option.name()}`, (word?: string) => void given.set(option.name(), word ?? ''));
  program.parse([...argv], { from: 'user' });
  return given;
}

const WORDS = {
  text: 'name',
  path: 'path',
  address: 'host:port',
  addresses: 'host:port,...',
  peers: 'list',
  number: 'n',
} as const;

function wordOf(name: SettingName, kind: keyof typeof WORDS): string {
  const unit = kind === 'number' ? unitOf(name) : null;
  return unit === null ? WORDS[kind] : { ms: 'duration', bytes: 'size' }[unit];
}

function meaningOf(name: SettingName, { meaning, default: standard }: SettingDeclaration): string {
  if (standard === undefined || standard === '' || standard === false) return meaning;
  return `${meaning} (default: ${typeof standard === 'number' ? formatQuantity(standard, unitOf(name)) : standard})`;
}

const HELP = `
Each setting has three forms: --election-ms, ${toEnvVarName('election_ms')}, and election_ms in the configuration file.
A duration is a number of milliseconds or has a unit: 500ms, 2s, 5m. A size is a number of bytes or has a unit: 512Mi, 1GiB.
A relative path in the file is relative to that file. In a flag or a variable, it is relative to the working directory.

Example: run three nodes on this machine, each in its own terminal
  concord-node --id n1 --listen 127.0.0.1:7101 --data data/n1 --peers n1=127.0.0.1:7101,n2=127.0.0.1:7102,n3=127.0.0.1:7103
  (repeat for n2 and n3, changing --id, --listen and --data)

Exit codes: 0 graceful shutdown, 1 startup or runtime failure, 2 invalid settings or lost data, 3 removed from the cluster.

Commands, each with its own --help:
  concord-node setup     set up this machine as a node of a cluster
  concord-node reset     undo setup
  concord-node recover   build a backup from the data directories of stopped nodes
`;

interface Sources {
  readonly flags: ReadonlyMap<string, string>;
  readonly variables: Surroundings['variables'];
  readonly stored: Readonly<Record<string, unknown>>;
  readonly file: string | undefined;
}

/** The value of a setting with the highest precedence, or what is wrong with it. */
function found(
  name: SettingName,
  setting: SettingDeclaration,
  { flags, variables, stored, file }: Sources,
): { value: Given; origin: string } {
  const flag = flags.get(toFlagName(name).slice('--'.length));
  if (flag !== undefined) return { value: settingOf(setting, flag, toFlagName(name)), origin: toFlagName(name) };
  const variable = variableValue(setting, variables[toEnvVarName(name)] ?? '', toEnvVarName(name));
  if (variable !== undefined) return { value: variable, origin: toEnvVarName(name) };
  const value = stored[name];
  // `advertise:` without a value, as in the example file, is null in YAML.
  if (value === undefined || (value === null && setting.default === ''))
    return { value: settingOf(setting, undefined, ''), origin: 'default' };
  const origin = file ?? '';
  // The file also accepts the form that flags have and `--check` prints.
  if (typeof value === 'string' && setting.kind !== 'yes') return { value: settingOf(setting, value, ''), origin };
  const isMap = setting.kind === 'peers' && typeof value === 'object' && value !== null && !Array.isArray(value);
  return { value: isMap ? new Map(Object.entries(value)) : value, origin };
}

/**
 * Parses a variable; undefined if it is empty. An env file can leave quotes, a CR or a comment in the value. In a name
 * or a path they are rejected, not removed: release 0.2.0 took them literally, so removing them would select another
 * cluster or directory.
 */
function variableValue(setting: SettingDeclaration, text: string, variable: string): Given {
  const bare = unquote(text);
  if (bare === '') return undefined;
  if (setting.kind !== 'text' && setting.kind !== 'path') return settingOf(setting, bare, variable);
  if (setting.kind === 'path' && /\s#/.test(text))
    return new Error(`${variable}: the comment in ${JSON.stringify(text)} is part of the value; remove it`);
  const stray = setting.kind === 'text' ? findStrayText(text) : null;
  return stray === null ? text : new Error(`${variable}: ${stray}`);
}

function fileOf(path: string | undefined): Record<string, unknown> {
  if (path === undefined) return {};
  let text = '';
  try {
    text = decodeTextFile(readFileSync(path));
    const content: unknown = parse(text);
    if (typeof content === 'object' && content !== null && !Array.isArray(content))
      return content as Record<string, unknown>;
  } catch (error) {
    throw badConfig(path, (error as Error).message.trimEnd() + unquotedAddressHint(text).replace('; ', '\n'));
  }
  throw badConfig(path, 'the file must contain a YAML map of settings');
}

/** Collects mistakes by the place where the operator must correct them. */
class Mistakes {
  readonly #file: string | undefined;
  readonly #byPlace = new Map<string, string[]>();

  constructor(file: string | undefined) {
    this.#file = file;
  }

  get isEmpty(): boolean {
    return this.#byPlace.size === 0;
  }

  /** `origins`: where the wrong values come from, as in `Told`. */
  add(text: string, origins: readonly string[] = []): void {
    const places = origins
      .filter((origin) => origin !== 'default')
      .map((origin) => {
        if (origin === this.#file) return origin;
        if (origin.startsWith('--')) return 'command line';
        return text.includes(origin) ? 'environment' : origin;
      });
    const place = [...new Set(places)].join(' and ') || (this.#file ?? 'command line');
    this.#byPlace.set(place, [...(this.#byPlace.get(place) ?? []), text]);
  }

  toError(): ConcordError {
    const parts = [...this.#byPlace].map(([place, texts]) => `${place}: ${texts.join('; ')}`);
    return new ConcordError('BAD_CONFIG', parts.join('; '));
  }
}

function badConfig(path: string | undefined, what: string): ConcordError {
  return new ConcordError('BAD_CONFIG', `${path ?? 'command line'}: ${what}`);
}

/** Settings that contradict each other, though each is valid alone. */
function contradictions(config: NodeConfig): string[] {
  const { heartbeat_ms, election_ms, segment_bytes, log_budget, cert, key, ca, insecure } = config;
  const files = [cert, key, ca].filter((path) => path !== '');
  const wrong = wrongPeers(config);
  return [
    ...(wrong === null ? [] : [`peers: ${wrong}`]),
    ...(config.http === config.listen ? ['http: must use a different port than listen'] : []),
    ...(heartbeat_ms * 3 > election_ms ? ['heartbeat_ms must be at most a third of election_ms'] : []),
    ...(segment_bytes * SEGMENTS_MIN > log_budget
      ? [`log_budget must be at least ${SEGMENTS_MIN} times segment_bytes`]
      : []),
    ...(files.length === 1 || files.length === 2
      ? ['cert, key and ca must be set together: set all three, or none']
      : []),
    ...(cert !== '' && insecure
      ? ['insecure: cannot be combined with cert, which enables authentication; remove one of the two']
      : []),
  ];
}

/** Without certificates anybody may connect, so only the loopback is allowed, unless `insecure` is set. */
function openTo({ listen, cert, insecure }: NodeConfig): string[] {
  if (cert || insecure || isLoopback(listen)) return [];
  const ways =
    'run `concord-node setup` to create them, or pass --insecure to give full access to any client that can reach the port';
  return [
    `listen: ${listen} is reachable by other machines. Without cert, key and ca, a node listens only on loopback: ${ways}`,
  ];
}

/** True if a program that reaches /metrics could also list the queues as a client, without a secret. */
function isOpenToScrapers({ http, listen, cert }: NodeConfig): boolean {
  return http !== '' && cert === '' && (isLoopback(http) || !isLoopback(listen));
}

function wrongPeers({ peers, join, from, id }: NodeConfig): string | null {
  const ids = [...peers.keys()];
  if (from !== '' && (join.length > 0 || ids.some((other) => other !== id)))
    return `a backup is restored on a single node, and the others join it afterwards: list only ${id}`;
  if (ids.length > LIMITS.members_max) return `at most ${LIMITS.members_max} members are allowed`;
  if (ids.length === 0 && from === '')
    return join.length > 0
      ? null
      : 'list all initial members, or use --join with the address of a member of an existing cluster';
  if (join.length > 0)
    return 'cannot be combined with join: a node is either an initial member or joins an existing cluster';
  for (const [i, id] of ids.entries()) {
    const twin = ids.slice(0, i).find((other) => peers.get(other) === peers.get(id));
    if (twin !== undefined) return `${twin} and ${id} have the same address ${peers.get(id)}`;
  }
  return null;
}

/** A node that is not in `peers` joins the cluster through them, so all nodes can have the same configuration. */
function wayIn({ peers, id, join }: NodeConfig): Pick<NodeConfig, 'peers' | 'join'> {
  return peers.size === 0 || peers.has(id) ? { peers, join } : { peers: new Map(), join: [...peers.values()] };
}

/** The address at which others reach the node, '' when that is `listen`; null when it cannot be found out. */
export function advertised(
  { listen, advertise, peers, id }: Pick<NodeConfig, 'listen' | 'advertise' | 'peers' | 'id'>,
  addresses: readonly string[],
): string | null {
  if (advertise !== '') return advertise;
  if (!EVERYWHERE.has(parseAddress(listen).host)) return '';
  const [only = null, ...others] = reachableAddresses(listen, addresses);
  return peers.get(id) ?? (others.length > 0 ? null : only);
}

/** The values of `advertise` that reach a node which listens on all addresses, ready to be pasted. */
export function advertiseChoices(listen: string, addresses: readonly string[]): string[] {
  return reachableAddresses(listen, addresses).map((address) => quoteForPasting(address));
}

function reachableAddresses(listen: string, addresses: readonly string[]): string[] {
  const { host, port } = parseAddress(listen);
  return addresses.filter((address) => host === '::' || isIPv4(address)).map((address) => formatAddress(address, port));
}

function numberIn(word: string | undefined): number | null {
  if (word === undefined) return null;
  if (!/^\d+$/.test(word)) throw badConfig(undefined, '--keeper-fd: must be an integer');
  return Number(word);
}

function isLoopback(text: string): boolean {
  const { host } = parseAddress(text);
  return host === 'localhost' || (isIPv4(host) && host.startsWith('127.')) || (isIPv6(host) && host === '::1');
}
