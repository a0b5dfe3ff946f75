/**
 * What a node can be told, in one table. Flags, variables, the file, `--help` and the list of configs/README.md all follow from it, so a
 * setting that stands here is there everywhere, and one that does not is nowhere.
 */
import { LIMITS } from './limits.js';
import { REPLICAS_DEFAULT, REPLICAS_MAX } from './replication.js';
import { SHARDS_DEFAULT } from './shards.js';

/** What kinds of settings hold: a relative path counts from the file that contains it, else from the working directory. */
interface Kinds {
  readonly text: string;
  readonly path: string;
  readonly address: string;
  /** On a command line with commas between them. */
  readonly addresses: readonly string[];
  /** By name; on a command line `n1=host:port,n2=host:port`. */
  readonly peers: ReadonlyMap<string, string>;
  readonly number: number;
  /** On a command line its name is enough. */
  readonly yes: boolean;
}

/** How one setting is declared. */
export interface Setting<K extends keyof Kinds = keyof Kinds> {
  readonly kind: K;
  /** Left out: it has to be given. '' and empty lists stand for nothing. */
  readonly default?: K extends 'number' ? number : K extends 'yes' ? boolean : string;
  /** Of numbers. */
  readonly min?: number;
  readonly max?: number;
  /** The only values that a text setting accepts. */
  readonly choices?: readonly string[];
  /** For the help, in a few words. */
  readonly meaning: string;
  /** Where it belongs on a page. */
  readonly part:
    | 'the node'
    | 'its cluster'
    | 'who may connect'
    | 'a new cluster'
    | 'time'
    | 'memory and disk'
    | 'monitoring'
    | 'tests';
}

const MIB = 2 ** 20;

/** All settings, in the order in which they are told. Their names are those of the file. */
export const SETTINGS = {
  id: { kind: 'text', part: 'the node', meaning: 'its name, for example n1' },
  listen: { kind: 'address', part: 'the node', meaning: 'where it listens' },
  advertise: {
    kind: 'address',
    default: '',
    part: 'the node',
    meaning: 'where others reach it, if that is not where it listens',
  },
  http: {
    kind: 'address',
    default: '',
    part: 'the node',
    meaning: 'where it answers /metrics, /healthz and /readyz to everybody, by plain HTTP; nowhere when left out',
  },
  data: { kind: 'path', part: 'the node', meaning: 'folder for its log and identity, on a local disk' },
  zone: {
    kind: 'text',
    default: '',
    part: 'the node',
    meaning: 'failure domain of the node, such as a rack or an availability zone; replicas are spread over zones',
  },
  cluster: {
    kind: 'text',
    default: 'concord',
    part: 'its cluster',
    meaning: 'name of the cluster: others are refused',
  },
  peers: {
    kind: 'peers',
    default: '',
    part: 'its cluster',
    meaning: 'all first members: n1=host:port,n2=...; a node that is none of them joins through them',
  },
  join: {
    kind: 'addresses',
    default: '',
    part: 'its cluster',
    meaning: 'instead of peers: members of a cluster that is there, one or more',
  },
  bootstrap: {
    kind: 'yes',
    default: true,
    part: 'its cluster',
    meaning: 'let an empty data directory start a new cluster; set it to false once the cluster exists',
  },
  rejoin: {
    kind: 'yes',
    default: false,
    part: 'its cluster',
    meaning: 'after losing its data and being removed, join again as ID-r2, ID-r3 and so on',
  },
  cert: {
    kind: 'path',
    default: '',
    part: 'who may connect',
    meaning: 'certificate of the cluster (PEM), with those between it and its authority',
  },
  key: { kind: 'path', default: '', part: 'who may connect', meaning: 'its private key (PEM)' },
  ca: {
    kind: 'path',
    default: '',
    part: 'who may connect',
    meaning: 'authorities that may vouch for the other nodes (PEM)',
  },
  tls_name: {
    kind: 'text',
    default: '',
    part: 'who may connect',
    meaning: 'name for which the certificates of nodes are; else the first DNS name in cert',
  },
  insecure: {
    kind: 'yes',
    default: false,
    part: 'who may connect',
    meaning: 'let everybody in who reaches the port, and read along: without cert, beyond this machine',
  },
  connections: {
    kind: 'number',
    default: LIMITS.connections_max,
    min: LIMITS.members_max + 16,
    max: 65_536,
    part: 'who may connect',
    meaning: 'connections at a time, where there are descriptors for them',
  },
  shards: {
    kind: 'number',
    default: SHARDS_DEFAULT,
    min: 1,
    max: LIMITS.shards_max,
    part: 'a new cluster',
    meaning: 'parts into which queues and keys are divided, for ever',
  },
  replicas: {
    kind: 'number',
    default: REPLICAS_DEFAULT,
    min: 1,
    max: REPLICAS_MAX,
    part: 'a new cluster',
    meaning: 'initial replication factor: 3 survives one node failure, 5 two; `concord replicas` changes it later',
  },
  copies: {
    kind: 'number',
    default: REPLICAS_DEFAULT,
    min: 1,
    max: REPLICAS_MAX,
    part: 'a new cluster',
    meaning: 'older name of replicas',
  },
  from: {
    kind: 'path',
    default: '',
    part: 'a new cluster',
    meaning: 'backup with which it begins, on one node; of no effect once the data folder has a node',
  },
  replace_ms: {
    kind: 'number',
    default: 300_000,
    min: 1000,
    max: 86_400_000,
    part: 'time',
    meaning: 'silence after which the others take over the part of a node: longer than a restart',
  },
  election_ms: {
    kind: 'number',
    default: 1000,
    min: 50,
    max: 60_000,
    part: 'time',
    meaning: 'silence after which a new leader is elected: longer than any pause of a busy machine',
  },
  heartbeat_ms: {
    kind: 'number',
    default: 100,
    min: 5,
    max: 10_000,
    part: 'time',
    meaning: 'interval of heartbeats, a third of election_ms at most',
  },
  compare_ms: {
    kind: 'number',
    default: 900_000,
    min: 0,
    max: 604_800_000,
    part: 'time',
    meaning: 'interval at which the replicas of each Raft group compare their state; 0: only on demand',
  },
  segment_bytes: {
    kind: 'number',
    default: 16 * MIB,
    min: MIB / 16,
    max: 1024 * MIB,
    part: 'memory and disk',
    meaning: 'length of a log segment: small ones are given back sooner, large ones cost less',
  },
  memory_budget: {
    kind: 'number',
    default: 256 * MIB,
    min: MIB,
    max: 2 ** 36,
    part: 'memory and disk',
    meaning: 'bytes of messages and of unwritten state in memory; a node takes some 100 MB beside it',
  },
  log_budget: {
    kind: 'number',
    default: 512 * MIB,
    min: MIB,
    max: 2 ** 40,
    part: 'memory and disk',
    meaning: 'bytes of log on disk, four segments at least; half is kept for members that were away for a short while',
  },
  cache_flush_ms: {
    kind: 'number',
    default: 1000,
    min: 10,
    max: 60_000,
    part: 'memory and disk',
    meaning: 'how long the log may be behind what two caches have in memory',
  },
  cache_lines: {
    kind: 'number',
    default: 50_000,
    min: 1,
    max: 10_000_000,
    part: 'memory and disk',
    meaning: 'keys that its cache holds',
  },
  cache_bytes: {
    kind: 'number',
    default: 64 * MIB,
    min: MIB,
    max: 2 ** 36,
    part: 'memory and disk',
    meaning: 'bytes of these keys and their values',
  },
  log_level: {
    kind: 'text',
    default: 'info',
    choices: ['info', 'warn', 'error'],
    part: 'monitoring',
    meaning: 'lowest level that is logged: info, warn or error; audit records are logged at every level',
  },
  log_file: {
    kind: 'path',
    default: '',
    part: 'monitoring',
    meaning: 'log file, or stdout; by default stdout under systemd and in a container, else node.log in data',
  },
  log_file_bytes: {
    kind: 'number',
    default: 64 * MIB,
    min: MIB,
    max: 2 ** 40,
    part: 'monitoring',
    meaning: 'size at which the log file is renamed to NAME.old, which replaces the previous one',
  },
  queue_metrics: {
    kind: 'number',
    default: 100,
    min: 0,
    max: 500,
    part: 'monitoring',
    meaning: 'maximum number of queues for which this node reports metrics by name',
  },
  public_queue_metrics: {
    kind: 'yes',
    default: false,
    part: 'monitoring',
    meaning:
      'show queue names on /metrics, which has no authentication; on by default only if the client port is as open',
  },
  faults: {
    kind: 'yes',
    default: false,
    part: 'tests',
    meaning: 'take faults on order: whoever may operate it may break this node',
  },
  faults_hold_writes: {
    kind: 'yes',
    default: false,
    part: 'tests',
    meaning: 'as faults, and hold every write back until its sync: kill -9 is a power cut',
  },
} as const satisfies Readonly<Record<string, Setting>>;

export type SettingName = keyof typeof SETTINGS;

/** What a node is told, complete. */
export type SettingValues = { readonly [N in SettingName]: Kinds[(typeof SETTINGS)[N]['kind']] };

/** The settings with their declarations, for whoever goes through all of them. */
export const ALL_SETTINGS = Object.entries(SETTINGS) as readonly (readonly [SettingName, Setting])[];

/** The value of `log_file` that selects standard output. */
export const STANDARD_OUTPUT = 'stdout';

/** `--election-ms` of `election_ms`. */
export function flagOf(name: string): string {
  return `--${name.replaceAll('_', '-')}`;
}

/** Of variables with this beginning a node takes its settings. */
export const VARIABLE_PREFIX = 'CONCORD_NODE_';

/** `CONCORD_NODE_ELECTION_MS` of `election_ms`. */
export function variableOf(name: string): string {
  return VARIABLE_PREFIX + name.toUpperCase();
}

/** Where `concord-node setup` leaves them, and a service of the system reads them. */
export const NODE_FILE = '/etc/concord/node.yaml';
