/** The servers that `bench compare` measures alongside Concord, and the settings with which their nodes start. */
import { randomBytes } from 'node:crypto';
import { parseAddress } from '../../../../protocol/platform/address.js';

export type OtherServerId = 'etcd' | 'rabbitmq' | 'redis' | 'zookeeper';

/** Where an acknowledged write is stored: only in the memory of a process, or on the disks of a majority. */
export type ServerDurability = 'memory' | 'majority';

/** The load on a server: messages appended to one queue, or values that overwrite a set of keys. */
export type ComparedWorkload = 'enqueue' | 'put';

export const ZOOKEEPER_SESSION_TIMEOUT_MS = 86_400_000;

export interface ServerNodePlacement {
  readonly index: number;
  /** The listen addresses of every node of the server. The first address of each node is for clients. */
  readonly addresses: readonly (readonly string[])[];
  readonly directory: string;
  readonly dependencyAddress: string;
}

export interface LaunchSettings {
  readonly args?: readonly string[];
  readonly extraEnv?: Readonly<Record<string, string>>;
  /** Files to create in the node's directory, as contents by file name. */
  readonly files?: Readonly<Record<string, string>>;
}

export interface ServerLaunchSpec {
  /** Prefix of the node names, which end with a number. */
  readonly id: string;
  readonly name: string;
  /** The executable. It must not be a wrapper that forks, because resource usage is measured by its pid. */
  readonly program: string;
  readonly nodes: number;
  readonly portsPerNode: number;
  /** Another server that must be listening before the nodes of this server start. */
  readonly dependency?: ServerLaunchSpec;
  createSettings(layout: ServerNodePlacement): LaunchSettings;
}

export interface ComparedServer extends ServerLaunchSpec {
  readonly id: OtherServerId;
  readonly versionCommand: readonly [program: string, ...args: string[]];
  readonly debianPackage: string;
  /** The server's write command that the benchmark sends, such as `SET`. */
  readonly command: string;
  readonly workload: ComparedWorkload;
  readonly durable: ServerDurability;
}

const etcd: ComparedServer = {
  id: 'etcd',
  name: 'etcd',
  program: 'etcd',
  versionCommand: ['etcd', '--version'],
  debianPackage: 'etcd-server',
  command: 'Put',
  workload: 'put',
  nodes: 3,
  // etcd syncs every write before it responds, unless --unsafe-no-fsync is set.
  durable: 'majority',
  portsPerNode: 2,
  createSettings({ index, addresses, directory }) {
    const [clients, peers] = (addresses[index] ?? []).map((address) => `http://${address}`);
    const members = addresses.map(([, peer], i) => `e${i + 1}=http://${peer}`);
    const args = [
      ...['--name', `e${index + 1}`, '--data-dir', directory],
      ...['--listen-client-urls', `${clients}`, '--advertise-client-urls', `${clients}`],
      ...['--listen-peer-urls', `${peers}`, '--initial-advertise-peer-urls', `${peers}`],
      ...['--initial-cluster', members.join(','), '--initial-cluster-state', 'new'],
      // etcd keeps every revision of a key, and rejects writes at 2 GB by default. 8 GB is its recommended maximum.
      ...['--quota-backend-bytes', `${8 * 2 ** 30}`, '--log-level', 'error'],
    ];
    return { args };
  },
};

const redis: ComparedServer = {
  id: 'redis',
  name: 'Redis',
  program: 'redis-server',
  versionCommand: ['redis-server', '--version'],
  debianPackage: 'redis-server',
  command: 'SET',
  workload: 'put',
  nodes: 1,
  durable: 'memory',
  portsPerNode: 1,
  createSettings({ index, addresses, directory }) {
    const { host, port } = parseAddress(addresses[index]?.[0] ?? '');
    // Disable snapshots too: by default one starts a minute after the last, which could be during a measurement.
    return { args: ['--bind', host, '--port', `${port}`, '--dir', directory, '--save', '', '--appendonly', 'no'] };
  },
};

/** The ZooKeeper jar that the Debian package installs. Its manifest lists its dependencies. */
const ZOOKEEPER_JAR = '/usr/share/java/zookeeper.jar';

const zookeeper: ComparedServer = {
  id: 'zookeeper',
  name: 'ZooKeeper',
  program: 'java',
  versionCommand: ['java', '-cp', ZOOKEEPER_JAR, 'org.apache.zookeeper.version.VersionInfoMain'],
  debianPackage: 'zookeeper',
  command: 'setData',
  workload: 'put',
  nodes: 3,
  // ZooKeeper syncs every write before it responds, unless forceSync is off.
  durable: 'majority',
  portsPerNode: 3,
  createSettings({ index, addresses, directory }) {
    const { host, port } = parseAddress(addresses[index]?.[0] ?? '');
    const members = addresses.map(
      ([_client, peers, election = ''], i) => `server.${i + 1}=${peers}:${parseAddress(election).port}`,
    );
    const settings = [
      ...[`dataDir=${directory}`, `clientPortAddress=${host}`, `clientPort=${port}`, ...members],
      // These values are from ZooKeeper's sample configuration.
      ...['tickTime=2000', 'initLimit=10', 'syncLimit=5'],
      // By default, ZooKeeper also listens on port 8080, and accepts only 60 connections.
      ...['admin.enableServer=false', 'maxClientCnxns=0'],
      // Some connections are idle if there are more connections than commands in flight, and must not expire.
      `maxSessionTimeout=${ZOOKEEPER_SESSION_TIMEOUT_MS}`,
    ];
    return {
      args: ['-cp', ZOOKEEPER_JAR, 'org.apache.zookeeper.server.quorum.QuorumPeerMain', `${directory}/zoo.cfg`],
      files: { 'zoo.cfg': `${settings.join('\n')}\n`, myid: `${index + 1}` },
    };
  },
};

/** The Erlang port mapper daemon, through which RabbitMQ nodes find each other. */
const epmd: ServerLaunchSpec = {
  id: 'epmd',
  name: 'epmd',
  program: 'epmd',
  nodes: 1,
  portsPerNode: 1,
  createSettings({ index, addresses }) {
    const { host, port } = parseAddress(addresses[index]?.[0] ?? '');
    return { args: ['-address', host, '-port', `${port}`] };
  },
};

/** RabbitMQ's start script in the Debian package. The wrapper in /usr/sbin would switch to another user. */
const RABBITMQ_SERVER = '/usr/lib/rabbitmq/bin/rabbitmq-server';
/** Random, because any process that knows the Erlang cookie can run arbitrary code in the nodes. */
const RABBITMQ_COOKIE = randomBytes(16).toString('hex');

const rabbitmq: ComparedServer = {
  id: 'rabbitmq',
  name: 'RabbitMQ',
  program: RABBITMQ_SERVER,
  // The link's target contains the version. `rabbitmqctl version` would leave an epmd listening on all interfaces.
  versionCommand: ['readlink', '-e', RABBITMQ_SERVER],
  debianPackage: 'rabbitmq-server',
  command: 'publish',
  workload: 'enqueue',
  nodes: 3,
  // A quorum queue confirms a message once a majority has synced it.
  durable: 'majority',
  portsPerNode: 2,
  dependency: epmd,
  createSettings({ index, addresses, directory, dependencyAddress }) {
    const [clients = '', peers = ''] = addresses[index] ?? [];
    const [host = '', port = ''] = dependencyAddress.split(':');
    const members = addresses.map((_, i) => `rabbitmq${i + 1}@localhost`);
    const settings = [
      `listeners.tcp.1 = ${clients}`,
      'cluster_formation.peer_discovery_backend = classic_config',
      ...members.map((member, i) => `cluster_formation.classic_config.nodes.${i + 1} = ${member}`),
    ];
    return {
      files: {
        'rabbitmq.conf': `${settings.join('\n')}\n`,
        enabled_plugins: '[].\n',
        '.erlang.cookie': RABBITMQ_COOKIE,
      },
      extraEnv: {
        HOME: directory,
        // Stops every Erlang process, including a node's helpers, from starting epmd or listening on all interfaces.
        ERL_FLAGS: `-start_epmd false -kernel inet_dist_use_interface {${host.replaceAll('.', ',')}}`,
        ...{ ERL_EPMD_ADDRESS: host, ERL_EPMD_PORT: port, ERL_CRASH_DUMP_SECONDS: '0' },
        // Makes the script exec the node instead of waiting for it as a child.
        RUNNING_UNDER_SYSTEMD: 'true',
        RABBITMQ_NODENAME: members[index] ?? '',
        RABBITMQ_DIST_PORT: `${parseAddress(peers).port}`,
        ...{ RABBITMQ_MNESIA_BASE: `${directory}/data`, RABBITMQ_LOG_BASE: `${directory}/log` },
        RABBITMQ_CONFIG_FILE: `${directory}/rabbitmq.conf`,
        RABBITMQ_ENABLED_PLUGINS_FILE: `${directory}/enabled_plugins`,
        // Use paths that do not exist, because the settings in /etc belong to the user's own server.
        RABBITMQ_CONF_ENV_FILE: `${directory}/none`,
        RABBITMQ_CONFIG_FILES: `${directory}/none`,
        RABBITMQ_ADVANCED_CONFIG_FILE: `${directory}/none`,
      },
    };
  },
};

/** The servers that Concord is compared with, in the order in which they are measured. */
export const OTHER_SERVERS: readonly ComparedServer[] = [etcd, zookeeper, rabbitmq, redis];
