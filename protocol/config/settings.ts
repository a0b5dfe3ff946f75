/** The table of node settings. Flags, variables, the config file, `--help` and the reference derive from it. */
import { LIMITS } from '../limits.js';
import { REPLICAS_DEFAULT, REPLICAS_MAX } from '../schema/primitives/replication.js';
import { SHARDS_DEFAULT } from '../schema/shards.js';

/** The value type of each kind of setting. A relative path starts at its config file, or else the working directory. */
interface SettingTypes {
  readonly text: string;
  readonly path: string;
  readonly address: string;
  /** A list of addresses, comma-separated on the command line. */
  readonly addresses: readonly string[];
  /** Addresses by node ID. On the command line: `n1=host:port,n2=host:port`. */
  readonly peers: ReadonlyMap<string, string>;
  readonly number: number;
  /** A boolean. On the command line, the flag alone means true. */
  readonly yes: boolean;
}

export interface SettingDeclaration<K extends keyof SettingTypes = keyof SettingTypes> {
  readonly kind: K;
  /** The default value. If absent, the setting is required. '' means unset, or an empty list. */
  readonly default?: K extends 'number' ? number : K extends 'yes' ? boolean : string;
  readonly min?: number;
  readonly max?: number;
  readonly choices?: readonly string[];
  /** A short description for `--help`. */
  readonly meaning: string;
  /** The section of the help and the reference that lists the setting. */
  readonly part:
    | 'node'
    | 'cluster membership'
    | 'security and connections'
    | 'new clusters'
    | 'timing'
    | 'memory and disk'
    | 'monitoring'
    | 'testing';
}

const MIB = 2 ** 20;

/** All node settings, in display order. The keys are the names used in the configuration file. */
export const SETTINGS = {
  id: { kind: 'text', part: 'node', meaning: 'unique name of this node, for example n1' },
  listen: { kind: 'address', part: 'node', meaning: 'address to listen on for clients and other nodes' },
  advertise: {
    kind: 'address',
    default: '',
    part: 'node',
    meaning: 'address at which clients and other nodes reach this node, if it differs from the listen address',
  },
  http: {
    kind: 'address',
    default: '',
    part: 'node',
    meaning:
      'address at which to serve /metrics, /healthz and /readyz over plain HTTP, without authentication; off if unset',
  },
  data: { kind: 'path', part: 'node', meaning: "directory for the node's data, on a local disk" },
  zone: {
    kind: 'text',
    default: '',
    part: 'node',
    meaning: 'failure domain of the node, such as a rack or an availability zone; replicas are spread over zones',
  },
  cluster: {
    kind: 'text',
    default: 'concord',
    part: 'cluster membership',
    meaning: 'name of the cluster; nodes with a different cluster name are rejected',
  },
  peers: {
    kind: 'peers',
    default: '',
    part: 'cluster membership',
    meaning:
      'all initial members of the cluster, as n1=host:port,n2=...; if this node is not listed, it joins the cluster through them',
  },
  join: {
    kind: 'addresses',
    default: '',
    part: 'cluster membership',
    meaning: 'addresses of one or more members of an existing cluster to join; use instead of the peers setting',
  },
  bootstrap: {
    kind: 'yes',
    default: true,
    part: 'cluster membership',
    meaning: 'let an empty data directory start a new cluster; set it to false once the cluster exists',
  },
  rejoin: {
    kind: 'yes',
    default: false,
    part: 'cluster membership',
    meaning:
      'if the node has lost its data and was removed from the cluster, join again under a new ID: n1 becomes n1-r2, then n1-r3',
  },
  cert: {
    kind: 'path',
    default: '',
    part: 'security and connections',
    meaning: "file with the cluster's TLS certificate, followed by any intermediate certificates (PEM)",
  },
  key: {
    kind: 'path',
    default: '',
    part: 'security and connections',
    meaning: 'file with the private key of the TLS certificate (PEM)',
  },
  ca: {
    kind: 'path',
    default: '',
    part: 'security and connections',
    meaning: 'file with the CA certificates that are trusted to sign the certificates of other nodes (PEM)',
  },
  tls_name: {
    kind: 'text',
    default: '',
    part: 'security and connections',
    meaning:
      'DNS name that node certificates must be valid for; if unset, the name that the node has stored, at first that of its cluster or the first in its certificate',
  },
  insecure: {
    kind: 'yes',
    default: false,
    part: 'security and connections',
    meaning:
      'listen on a non-loopback address without a certificate: traffic is unencrypted, and every client has full access',
  },
  connections: {
    kind: 'number',
    default: 32_768,
    min: LIMITS.members_max + 16,
    max: 65_536,
    part: 'security and connections',
    meaning:
      'maximum number of concurrent connections, without the reserves; the default shrinks to fit the memory, and any value to fit the open file limit',
  },
  shards: {
    kind: 'number',
    default: SHARDS_DEFAULT,
    min: 1,
    max: LIMITS.shards_max,
    part: 'new clusters',
    meaning:
      'number of shards that queues and keys are divided into; only a restore with `from` can raise it, to a multiple, and by default keeps it; more shards use more nodes, but each shard holds less; with over 4 initial members, the default is the next power of two, up to 32',
  },
  replicas: {
    kind: 'number',
    default: REPLICAS_DEFAULT,
    min: 1,
    max: REPLICAS_MAX,
    part: 'new clusters',
    meaning:
      'initial replication factor: 3 tolerates one node failure, 5 tolerates two; change it later with `concord replicas`',
  },
  from: {
    kind: 'path',
    default: '',
    part: 'new clusters',
    meaning:
      'backup file to restore as a new single-node cluster; later starts accept only the same path, with that backup or one of the new cluster',
  },
  replace_ms: {
    kind: 'number',
    default: 300_000,
    min: 1000,
    max: 86_400_000,
    part: 'timing',
    meaning:
      'how long a node can be unreachable before its replicas move to other nodes; must be longer than a restart',
  },
  election_ms: {
    kind: 'number',
    default: 1000,
    min: 50,
    max: 60_000,
    part: 'timing',
    meaning:
      'election timeout: how long followers wait for the leader before they elect a new one; must be longer than any pause of a busy machine',
  },
  heartbeat_ms: {
    kind: 'number',
    default: 100,
    min: 5,
    max: 10_000,
    part: 'timing',
    meaning: 'interval between Raft heartbeats; at most a third of election_ms',
  },
  avoid_slow_nodes: {
    kind: 'yes',
    default: true,
    part: 'timing',
    meaning:
      'move work off a node whose round trips are much slower than those of the others; to turn this off, set it to false on all nodes',
  },
  compare_ms: {
    kind: 'number',
    default: 900_000,
    min: 0,
    max: 604_800_000,
    part: 'timing',
    meaning:
      'interval at which the replicas of each Raft group compare their state; 0: only when you run `concord compare`',
  },
  segment_bytes: {
    kind: 'number',
    default: 16 * MIB,
    min: MIB / 16,
    max: 1024 * MIB,
    part: 'memory and disk',
    meaning:
      'size of each write-ahead log segment; smaller segments free disk space sooner, larger ones have less overhead',
  },
  memory_budget: {
    kind: 'number',
    default: 256 * MIB,
    min: MIB,
    max: 2 ** 36,
    part: 'memory and disk',
    meaning:
      'memory for messages and for changed state that is not yet checkpointed to disk; the default shrinks to fit the memory limit of a container or cgroup',
  },
  log_budget: {
    kind: 'number',
    default: 512 * MIB,
    min: MIB,
    max: 2 ** 40,
    part: 'memory and disk',
    meaning:
      'disk space for the write-ahead log, at least four segments; half is retained so that members can catch up after a short outage',
  },
  cache_flush_ms: {
    kind: 'number',
    default: 1000,
    min: 10,
    max: 60_000,
    part: 'memory and disk',
    meaning:
      'maximum time that a cache write stays only in the memory of two nodes before it is flushed to the Raft log',
  },
  cache_lines: {
    kind: 'number',
    default: 50_000,
    min: 1,
    max: 10_000_000,
    part: 'memory and disk',
    meaning: "maximum number of keys in this node's cache",
  },
  cache_bytes: {
    kind: 'number',
    default: 64 * MIB,
    min: MIB,
    max: 2 ** 36,
    part: 'memory and disk',
    meaning:
      "maximum total size of the keys and values in this node's cache; the default shrinks to fit the memory limit of a container or cgroup",
  },
  evictable_bytes: {
    kind: 'number',
    default: 1024 * MIB,
    min: MIB,
    max: 2 ** 40,
    part: 'memory and disk',
    meaning:
      "maximum total size of the evictable keys on this node, above which the least recently used are deleted if a majority of a shard's replicas is over budget; lowered to half of the disk space that other data leaves",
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
    meaning:
      'log file, or stdout; if unset, stdout under systemd and in a container, otherwise node.log in the data directory',
  },
  log_file_bytes: {
    kind: 'number',
    default: 64 * MIB,
    min: MIB,
    max: 2 ** 40,
    part: 'monitoring',
    meaning: 'size at which the log file is rotated: it is renamed to NAME.old, replacing any earlier NAME.old',
  },
  queue_metrics: {
    kind: 'number',
    default: 100,
    min: 0,
    max: 500,
    part: 'monitoring',
    meaning: 'maximum number of queues for which this node reports per-queue metrics, labelled with the queue name',
  },
  public_queue_metrics: {
    kind: 'yes',
    default: false,
    part: 'monitoring',
    meaning:
      'show queue names on /metrics, which has no authentication; if unset, they are shown only if the node has no certificate and its client port is at least as exposed as its HTTP port',
  },
  faults: {
    kind: 'yes',
    default: false,
    part: 'testing',
    meaning: 'enable fault injection: any user with the operate permission can then break this node',
  },
  faults_hold_writes: {
    kind: 'yes',
    default: false,
    part: 'testing',
    meaning:
      'enable fault injection and buffer every disk write until its sync, so that kill -9 simulates a power failure',
  },
} as const satisfies Readonly<Record<string, SettingDeclaration>>;

export type SettingName = keyof typeof SETTINGS;

export type SettingValues = { readonly [N in SettingName]: SettingTypes[(typeof SETTINGS)[N]['kind']] };

export const ALL_SETTINGS = Object.entries(SETTINGS) as readonly (readonly [SettingName, SettingDeclaration])[];

export const LOG_TO_STDOUT = 'stdout';

/** Returns a setting's command-line flag, such as `--election-ms` for `election_ms`. */
export function toFlagName(name: string): string {
  return `--${name.replaceAll('_', '-')}`;
}

export const ENV_VAR_PREFIX = 'CONCORD_NODE_';

/** Returns a setting's environment variable, such as `CONCORD_NODE_ELECTION_MS` for `election_ms`. */
export function toEnvVarName(name: string): string {
  return ENV_VAR_PREFIX + name.toUpperCase();
}

/** Where `concord-node setup` writes the settings, and the system service reads them. */
export const NODE_CONFIG_FILE = '/etc/concord/node.yaml';
