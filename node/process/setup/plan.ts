/** Validates the options of `concord-node setup` and derives the node's settings from them. It writes nothing. */
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import net from 'node:net';
import { parseInvitation } from '../../../protocol/client/admin/invitation.js';
import type { Client } from '../../../protocol/client/cluster.js';
import { connect } from '../../../protocol/client/index.js';
import { quoteForPasting } from '../../../protocol/config/setting-text.js';
import { ConcordError } from '../../../protocol/errors.js';
import {
  formatAddress,
  isAddress,
  isWildcard,
  listenOptionsFor,
  parseAddress,
} from '../../../protocol/platform/address.js';
import { pemPathsIn } from '../../../protocol/tls/certificate-files.js';
import { type PemFiles, parseCredentials } from '../../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../../protocol/tls/network.js';
import { checkCredentials } from '../../../protocol/tls/self-check.js';
import { createSelfSigned } from '../../../protocol/tls/self-signed.js';
import { INVITED_COMMAND } from '../../requests/admin-permissions.js';
import type { JoinGrant } from '../../requests/invitation.js';
import { type NodeConfig, reachableAddresses, readConfig, readHostEnvironment } from '../config/config.js';
import { usageError } from '../startup/load-identity.js';
import { CERTIFICATE_DIRECTORY, type NodeSettings } from './config-files.js';
import { DEFAULT_DATA, DEFAULT_PORT, type SetupOptions, toNodeFlags } from './options.js';

const JOIN_TIMEOUT_MS = 20_000;
const CONNECT_TIMEOUT_MS = 5000;
/** A cluster's name is restricted because it is also the DNS name in its certificate, and part of every secret. */
const CLUSTER_NAME_PATTERN = /^[\w-]+(\.[\w-]+)*$/;
const INVITATION_EXPIRED_MESSAGE =
  'this invitation is no longer valid (invitations expire after an hour); this machine was not changed. Get a new one with `sudo concord invite` on a machine of the cluster';

export interface SetupPlan {
  readonly config: NodeConfig;
  /** The content of the settings file, without the paths of the certificate files. */
  readonly settings: NodeSettings;
  readonly certificate: PemFiles;
}

/** Plans the first node of a new cluster, with a self-signed certificate. @throws ConcordError */
export async function planFirstNode(options: SetupOptions): Promise<SetupPlan> {
  const { cluster } = validateOptions(options);
  if (options.from !== undefined && options.replicas !== undefined)
    throw usageError(
      'a restored cluster keeps its replication factor: omit --replicas, and use `concord replicas N` later',
    );
  const badName = (reason: string) => usageError(`--cluster ${cluster} cannot be the name in a certificate: ${reason}`);
  if (!CLUSTER_NAME_PATTERN.test(cluster))
    throw badName('use ASCII letters, digits, - and _, with single dots between them');
  const certificate = createSelfSigned(cluster);
  await Promise.resolve()
    .then(() => checkCredentials(parseCredentials(certificate, '')))
    .catch((error: Error) => Promise.reject(badName(error.message)));
  const advertise = options.advertise || chooseAddress(options.listen, readHostEnvironment().addresses);
  const config = validateOptions({
    ...options,
    advertise,
    listen: options.listen ?? (await wildcardAddressFor(advertise)),
  });
  await withHttpPort(config, () => checkAdvertisedAddress(config));
  const settings = { ...settingsOf(config, options), peers: { [config.id]: advertise }, bootstrap: false };
  return { config, settings, certificate };
}

/** Plans a node that joins a cluster. A member sends the certificate, and checks that it can reach this machine. */
export async function planJoiningNode(invitation: string, options: SetupOptions): Promise<SetupPlan> {
  if (options.from !== undefined)
    throw usageError('a backup starts a new cluster: omit either --from or the invitation');
  if (options.shards !== undefined) throw usageError('--shards is for a new cluster: omit it');
  if (options.replicas !== undefined)
    throw usageError('--replicas is for a new cluster: omit it, and use `concord replicas N` to change the factor');
  validateOptions(options);
  const { nodes, secret } = parseInvitation(invitation);
  await using cluster = await connect({ nodes, secret: secret.text, timeout_ms: JOIN_TIMEOUT_MS }).catch(
    (error: Error) => {
      throw error instanceof ConcordError && error.code === 'LOGIN_FAILED'
        ? new ConcordError(error.code, INVITATION_EXPIRED_MESSAGE)
        : error;
    },
  );
  const grant = (await cluster.admin(INVITED_COMMAND, options.id === undefined ? {} : { id: options.id }))
    .value as JoinGrant;
  const advertise = options.advertise || chooseAddress(options.listen, [await findSourceAddress(cluster as Client)]);
  const listen = options.listen ?? (await wildcardAddressFor(advertise));
  const config = validateOptions({ id: grant.id, ...options, cluster: grant.cluster, advertise, listen });
  await withHttpPort(config, async () => {
    const close = await listenWithTls(new TlsNetwork(parseCredentials(grant, grant.tls_name)), listen);
    await cluster.admin(INVITED_COMMAND, { reach: advertise }).finally(close);
  });
  const settings = { ...settingsOf(config, options), join: grant.nodes, tls_name: grant.tls_name };
  return { config, settings, certificate: grant };
}

/** Applies a node's startup checks to the options. Placeholders replace the values that are not known yet. */
export function validateOptions(options: SetupOptions): NodeConfig {
  const listen = options.listen ?? `0.0.0.0:${DEFAULT_PORT}`;
  for (const name of ['listen', 'advertise', 'http'] as const) {
    const address = options[name];
    if (address && isAddress(address) && parseAddress(address).port === 0)
      throw usageError(`--${name} needs a fixed port`);
  }
  const { advertise } = options;
  if (advertise && isAddress(advertise) && isWildcard(advertise))
    throw usageError(
      `--advertise ${advertise} is a wildcard, which other machines cannot connect to: use an address of this machine`,
    );
  const placeholder = `localhost:${DEFAULT_PORT}`;
  const flags = toNodeFlags({ id: 'n1', data: DEFAULT_DATA, ...options, listen, advertise: advertise || placeholder });
  const files = Object.entries(pemPathsIn(CERTIFICATE_DIRECTORY)).map(([name, path]) => `--${name}=${path}`);
  return readConfig([...flags, ...files, `--join=${placeholder}`], '');
}

function settingsOf(config: NodeConfig, options: SetupOptions): NodeSettings {
  const { id, cluster, listen, advertise, data } = config;
  const optional = (['http', 'zone', 'replicas', 'shards'] as const).filter((name) => options[name]);
  return { id, cluster, listen, advertise, data, ...Object.fromEntries(optional.map((name) => [name, config[name]])) };
}

/** Chooses the address to advertise among the `hosts` of this machine. IPv4 is preferred. @throws ConcordError USAGE */
export function chooseAddress(listen: string | undefined, hosts: readonly string[]): string {
  if (listen !== undefined && !isWildcard(listen)) return listen;
  const [only, ...others] = reachableAddresses(listen ?? formatAddress('::', DEFAULT_PORT), hosts);
  if (only !== undefined && others.length === 0) return only;
  const choices = only === undefined ? 'none' : [only, ...others].map((address) => quoteForPasting(address)).join(', ');
  throw usageError(
    `use --advertise host:port to choose the address at which other machines reach this one; its addresses: ${choices}`,
  );
}

/** Returns the wildcard listen address for the IP version of `advertise`. `::` accepts both versions. */
async function wildcardAddressFor(advertise: string): Promise<string> {
  const { host } = parseAddress(advertise);
  const found = await lookup(host, { all: true }).catch(() => []);
  return formatAddress(found.some(({ family }) => family === 6) ? '::' : '0.0.0.0', DEFAULT_PORT);
}

/** Keeps the HTTP port open during `task`, so that a conflict with the `listen` port is detected too. */
async function withHttpPort({ http }: NodeConfig, task: () => Promise<void>): Promise<void> {
  const server = http === '' ? null : await openPort(http, '--http');
  await task().finally(() => server?.close());
}

/** Checks that the listen port is free, and that the advertised address reaches it. */
async function checkAdvertisedAddress({ listen, advertise }: NodeConfig): Promise<void> {
  const server = await openPort(listen, '--listen');
  const socket = net.connect(parseAddress(advertise));
  try {
    const signal = AbortSignal.timeout(CONNECT_TIMEOUT_MS);
    await Promise.all([once(server, 'connection', { signal }), once(socket, 'connect', { signal })]);
  } catch (error) {
    const cause = (error as NodeJS.ErrnoException).code?.replace('ABORT_ERR', 'timeout');
    throw usageError(
      `a connection to ${advertise} does not reach ${listen} on this machine (${cause}): correct --advertise or --listen`,
    );
  } finally {
    socket.on('error', () => {}).destroy();
    server.close();
  }
}

async function openPort(address: string, flag: string): Promise<net.Server> {
  const server = net.createServer((socket) => socket.destroy());
  await once(server.listen(listenOptionsFor(address)), 'listening').catch((error: Error) => {
    throw portTakenError(address, flag, error);
  });
  return server;
}

function listenWithTls(network: TlsNetwork, address: string): Promise<() => void> {
  return new Promise((resolve, reject) => {
    const ignore = () => ({ open() {}, data() {}, drain() {}, close() {} });
    network.listen(address, ignore, (error, listener) => {
      if (listener === null) reject(portTakenError(address, '--listen', error));
      else resolve(() => listener.close(() => {}));
    });
  });
}

async function findSourceAddress({ connectedAddresses: [address = ''] }: Client): Promise<string> {
  const socket = net.connect(parseAddress(address));
  await once(socket, 'connect');
  const host = socket.localAddress ?? '';
  socket.destroy();
  return host;
}

function portTakenError(address: string, flag: string, error: Error | null): ConcordError {
  const advice = `free the port, or name another address with ${flag}`;
  return new ConcordError('PORT_TAKEN', `cannot listen on ${address} (${error?.message}): ${advice}`);
}
