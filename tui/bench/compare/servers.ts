/** The servers that `bench compare` puts beside Concord: what they are, and with which settings each of their nodes is started. */
import { randomBytes } from 'node:crypto';
import { parseAddress } from '../../../protocol/address.js';

/** Their names in what programs read. */
export type OtherServerId = 'etcd' | 'rabbitmq' | 'redis' | 'zookeeper';

/** Where an answered write is: lost with the process, or safe while a majority of disks is left. */
export type ServerDurability = 'memory' | 'majority';

/** For how long a session of ZooKeeper may say nothing: a day. */
export const ZOOKEEPER_SESSION_TIMEOUT_MS = 86_400_000;

/** Where a node of a server runs. */
export interface NodeLayout {
  /** Which of its nodes it is, from 0. */
  readonly index: number;
  /** What each of its nodes listens on. The first address is for clients. */
  readonly addresses: readonly (readonly string[])[];
  /** For its data. */
  readonly directory: string;
  /** Where the server that it needs listens; '' when it needs none. */
  readonly dependencyAddress: string;
}

/** What a node is started with. */
export interface LaunchSettings {
  /** Arguments of its program. */
  readonly args?: readonly string[];
  /** Environment variables, beside those that are not about servers. */
  readonly extraEnv?: Readonly<Record<string, string>>;
  /** Files that it expects in its folder, by name. */
  readonly files?: Readonly<Record<string, string>>;
}

/** How a server is started. */
export interface ServerLaunchSpec {
  /** Its nodes are called this and a number. */
  readonly id: string;
  /** As people write it. */
  readonly name: string;
  /** It becomes the node itself: what it uses is measured by its process. */
  readonly program: string;
  readonly nodes: number;
  /** Addresses that a node listens on. */
  readonly portsPerNode: number;
  /** A server that all of its nodes need, and that listens before they start. */
  readonly dependency?: ServerLaunchSpec;
  createSettings(layout: NodeLayout): LaunchSettings;
}

/** What is known of a server. */
export interface ComparedServer extends ServerLaunchSpec {
  readonly id: OtherServerId;
  /** A command that tells its version, and does nothing else. */
  readonly versionCommand: readonly [program: string, ...args: string[]];
  /** The Debian package that has the program. */
  readonly debianPackage: string;
  /** What the load asks of it. */
  readonly command: string;
  readonly durable: ServerDurability;
}

const etcd: ComparedServer = {
  id: 'etcd',
  name: 'etcd',
  program: 'etcd',
  versionCommand: ['etcd', '--version'],
  debianPackage: 'etcd-server',
  command: 'Put',
  nodes: 3,
  // Every write is synced before it is answered, unless --unsafe-no-fsync is given.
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
      // It keeps every value that a key has had. By default it takes no more writes at 2 GB; 8 is the most that it recommends.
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
  nodes: 1,
  durable: 'memory',
  portsPerNode: 1,
  createSettings({ index, addresses, directory }) {
    const { host, port } = parseAddress(addresses[index]?.[0] ?? '');
    // No snapshots either: by default one begins a minute after the last, in the middle of a measurement.
    return { args: ['--bind', host, '--port', `${port}`, '--dir', directory, '--save', '', '--appendonly', 'no'] };
  },
};

/** As the Debian package has it; its manifest names what else it needs. */
const ZOOKEEPER_JAR = '/usr/share/java/zookeeper.jar';

const zookeeper: ComparedServer = {
  id: 'zookeeper',
  name: 'ZooKeeper',
  program: 'java',
  versionCommand: ['java', '-cp', ZOOKEEPER_JAR, 'org.apache.zookeeper.version.VersionInfoMain'],
  debianPackage: 'zookeeper',
  command: 'setData',
  nodes: 3,
  // Every write is synced before it is answered, unless forceSync is off.
  durable: 'majority',
  portsPerNode: 3,
  createSettings({ index, addresses, directory }) {
    const { host, port } = parseAddress(addresses[index]?.[0] ?? '');
    const members = addresses.map(
      ([, peers, election = ''], i) => `server.${i + 1}=${peers}:${parseAddress(election).port}`,
    );
    const settings = [
      ...[`dataDir=${directory}`, `clientPortAddress=${host}`, `clientPort=${port}`, ...members],
      // As in the example that comes with it.
      ...['tickTime=2000', 'initLimit=10', 'syncLimit=5'],
      // By default it also listens on port 8080, and takes 60 connections.
      ...['admin.enableServer=false', 'maxClientCnxns=0'],
      // Connections of the load rest while fewer commands are in flight than there are of them.
      `maxSessionTimeout=${ZOOKEEPER_SESSION_TIMEOUT_MS}`,
    ];
    return {
      args: ['-cp', ZOOKEEPER_JAR, 'org.apache.zookeeper.server.quorum.QuorumPeerMain', `${directory}/zoo.cfg`],
      files: { 'zoo.cfg': `${settings.join('\n')}\n`, myid: `${index + 1}` },
    };
  },
};

/** Tells the nodes of RabbitMQ where the others are, as Erlang has it. */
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

/** As the Debian package has it. The one in /usr/sbin changes to another user. */
const RABBITMQ_SERVER = '/usr/lib/rabbitmq/bin/rabbitmq-server';
/** Who knows it can run any program in the nodes. */
const RABBITMQ_COOKIE = randomBytes(16).toString('hex');

const rabbitmq: ComparedServer = {
  id: 'rabbitmq',
  name: 'RabbitMQ',
  program: RABBITMQ_SERVER,
  // A link into the folder of the version. `rabbitmqctl version` would leave an epmd behind that listens to everybody.
  versionCommand: ['readlink', '-e', RABBITMQ_SERVER],
  debianPackage: 'rabbitmq-server',
  command: 'publish',
  nodes: 3,
  // A quorum queue confirms a message when it is synced on a majority.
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
        // For every process of Erlang that a node starts, too: none leaves an epmd behind, or listens to everybody.
        ERL_FLAGS: `-start_epmd false -kernel inet_dist_use_interface {${host.replaceAll('.', ',')}}`,
        ...{ ERL_EPMD_ADDRESS: host, ERL_EPMD_PORT: port, ERL_CRASH_DUMP_SECONDS: '0' },
        // The script becomes the node then, and does not wait for it.
        RUNNING_UNDER_SYSTEMD: 'true',
        RABBITMQ_NODENAME: members[index] ?? '',
        RABBITMQ_DIST_PORT: `${parseAddress(peers).port}`,
        ...{ RABBITMQ_MNESIA_BASE: `${directory}/data`, RABBITMQ_LOG_BASE: `${directory}/log` },
        RABBITMQ_CONFIG_FILE: `${directory}/rabbitmq.conf`,
        RABBITMQ_ENABLED_PLUGINS_FILE: `${directory}/enabled_plugins`,
        // Settings in /etc are for a server of the user. These are not there.
        RABBITMQ_CONF_ENV_FILE: `${directory}/none`,
        RABBITMQ_CONFIG_FILES: `${directory}/none`,
        RABBITMQ_ADVANCED_CONFIG_FILE: `${directory}/none`,
      },
    };
  },
};

/** All of them, in the order of their turns. */
export const OTHER_SERVERS: readonly ComparedServer[] = [etcd, zookeeper, rabbitmq, redis];
