/**
 * `concord-node setup`: turns this machine into a node. Without an invitation on standard input it begins a new cluster, with one it joins. From then on systemd
 * runs the node; without systemd this process does. A machine that was set up before keeps its settings.
 */
import { execFileSync } from 'node:child_process';
import { chownSync, existsSync, mkdirSync, realpathSync, writeFileSync } from 'node:fs';
import net from 'node:net';
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Command } from 'commander';
import { formatAddress, parseAddress } from '../../protocol/address.js';
import { type Cluster, connect } from '../../protocol/client/index.js';
import { invitationAdvice, invitationText, invite, readInvitation } from '../../protocol/client/invitation.js';
import { listMembers } from '../../protocol/client/listings.js';
import { ConcordError } from '../../protocol/errors.js';
import type { ResultOf } from '../../protocol/operations.js';
import { decodeText } from '../../protocol/secret-text.js';
import { NODE_FILE } from '../../protocol/settings.js';
import { realEnv } from '../../protocol/tcp.js';
import { type Credentials, credentialsOf, type PemFiles } from '../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../protocol/tls/network.js';
import { selfSigned } from '../../protocol/tls/self-signed.js';
import { advertised, type NodeConfig, readTold, surroundings } from '../config.js';
import type { Given } from '../requests/invited.js';
import { INVITED } from '../requests/needs.js';
import { readCertificates } from '../startup/certificate-files.js';
import { restoreBackup, restoredText } from '../startup/restore-backup.js';
import { realWorld } from '../world-real.js';
import { isSetUp, type Owner, unitText, writeNode } from './files.js';
import { caller, introduce, type SystemUser, systemUser } from './operator.js';

const PORT = 7101;
const DATA = '/var/lib/concord';
const SERVICE = 'concord-node';
const UNIT = `/etc/systemd/system/${SERVICE}.service`;
/** Longest time until the node answers, ms: it may have to read its log first. */
const START_MS_MAX = 60_000;
const JOIN_MS_MAX = 20_000;
/** Longest wait until the new nodes have their copies, ms. */
const SPREAD_MS_MAX = 60_000;
const LOOK_MS = 500;
const TOO_LATE =
  'this invitation is good no more: it lasts an hour, and this machine was not changed. Get another one by `sudo concord invite` on a machine of the cluster';

interface Options {
  readonly advertise?: string;
  readonly listen?: string;
  readonly cluster: string;
  readonly data: string;
  readonly from?: string;
}

/** Sets this machine up. `run` starts a node in this process with the given arguments. @throws ConcordError */
export async function setUp(words: readonly string[], version: string, run: (words: string[]) => void): Promise<void> {
  const options = optionsOf(words);
  const say = (text: string) => void process.stdout.write(`${text}\n`);
  const hasService = existsSync('/run/systemd/system');
  const argv = ['--config', NODE_FILE];
  if (isSetUp()) {
    say(`this machine is set up already, see ${NODE_FILE}: nothing was changed`);
    if (!hasService) run(argv);
    return;
  }
  if (process.getuid?.() !== 0) throw new ConcordError('USAGE', 'setup writes to /etc: call it by sudo');
  const invitation = await invitationIn(process.stdin);
  const owner = hasService ? serviceUser() : { name: 'root', uid: 0, gid: 0 };
  mkdirSync(options.data, { recursive: true, mode: 0o700 });
  chownSync(options.data, owner.uid, owner.gid);
  const isFirst = invitation === '';
  if (isFirst) await begin(options, owner);
  else if (options.from !== undefined)
    throw new ConcordError('USAGE', 'a backup begins a cluster of its own: leave --from or the invitation out');
  else await accept(invitation, options, owner);

  const { config } = readTold(argv, version, surroundings());
  if (hasService) {
    writeFileSync(UNIT, unitText([process.execPath, realpathSync(process.argv[1] ?? '')], owner.name, config.data));
    execFileSync('systemctl', ['daemon-reload'], { stdio: 'inherit' });
    execFileSync('systemctl', ['enable', '--now', SERVICE], { stdio: 'inherit' });
  } else run(argv);
  say(await introduced(config, isFirst));
}

/** The system user that runs only the node. Created when missing. */
function serviceUser(): SystemUser {
  const name = 'concord';
  try {
    return systemUser(name);
  } catch {
    const words = ['--system', '--no-create-home', '--shell', '/usr/sbin/nologin', name];
    execFileSync('useradd', words, { stdio: 'inherit' });
    return systemUser(name);
  }
}

function optionsOf(words: readonly string[]): Options {
  const program = new Command('concord-node setup')
    .description('Make a node of this machine: the first of a cluster, or one more by an invitation on standard input.')
    .option('--advertise <host:port>', 'where the others reach it, if it has several addresses')
    .option('--listen <host:port>', `where it listens (default: everywhere, port ${PORT})`)
    .option('--cluster <name>', 'name of a new cluster', 'concord')
    .option('--data <folder>', 'for its log and identity, on a local disk', DATA)
    .option('--from <file>', 'begin the new cluster with a backup')
    .configureOutput({ writeErr: () => {} })
    .exitOverride((error) => {
      if (error.exitCode === 0) process.exit(0);
      throw new ConcordError('USAGE', error.message.replace(/^error: /, ''));
    });
  return program.parse([...words], { from: 'user' }).opts<Options>();
}

/** The first line of standard input; '' when that is a terminal or empty. */
async function invitationIn(input: NodeJS.ReadStream): Promise<string> {
  if (input.isTTY) return '';
  let bytes = Buffer.alloc(0);
  for await (const chunk of input) {
    bytes = Buffer.concat([bytes, chunk]);
    if (bytes.includes('\n')) break;
  }
  return decodeText(bytes).trim().split(/\r?\n/)[0] ?? '';
}

/** Prepares the first node of a new cluster. */
async function begin(options: Options, owner: Owner): Promise<void> {
  const { cluster, data, advertise = '', listen = `0.0.0.0:${PORT}`, from } = options;
  const { addresses } = surroundings();
  const reached = advertised({ id: 'n1', listen, advertise, peers: new Map() }, addresses);
  if (reached === null)
    throw new ConcordError(
      'USAGE',
      `say with --advertise host:port where others reach this machine; its addresses: ${addresses.join(', ') || 'none'}`,
    );
  const address = reached || listen;
  const settings = { id: 'n1', cluster, listen, advertise: address, data, peers: { n1: address } };
  if (from !== undefined) {
    const restored = await restoreBackup(realWorld(), { id: 'n1', cluster, address, data: resolve(data), from });
    if (restored === null)
      throw new ConcordError('USAGE', `${data} has a node already: name an empty folder with --data`);
    execFileSync('chown', ['-R', `${owner.uid}:${owner.gid}`, data], { stdio: 'inherit' });
    process.stdout.write(`${restoredText(restored)}\n`);
  }
  writeNode(selfSigned(cluster), settings, owner);
}

/** Prepares a node that joins: a member sends the certificate and checks that it can reach this machine, before anything is written. */
async function accept(
  text: string,
  { data, advertise, listen = `0.0.0.0:${PORT}` }: Options,
  owner: Owner,
): Promise<void> {
  const { nodes, secret } = readInvitation(text);
  await using cluster = await connect({ nodes, secret: secret.text, timeout_ms: JOIN_MS_MAX }).catch((error: Error) => {
    throw error instanceof ConcordError && error.code === 'LOGIN_FAILED'
      ? new ConcordError(error.code, TOO_LATE)
      : error;
  });
  const given = (await cluster.admin(INVITED, {})).value as Given;
  const address = advertise ?? formatAddress(await ownHost(nodes[0] ?? ''), parseAddress(listen).port);
  const network = new TlsNetwork(credentialsOf(given, given.tls_name));
  const close = await listening(network, listen);
  try {
    await cluster.admin(INVITED, { reach: address });
  } finally {
    close();
  }
  const { id, cluster: name, nodes: members } = given;
  const settings = { id, cluster: name, listen, advertise: address, data, join: members, tls_name: given.tls_name };
  writeNode(given satisfies PemFiles, settings, owner);
}

/** The address with which this machine reaches another one. */
function ownHost(address: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = net.connect(parseAddress(address));
    socket.once('connect', () => {
      resolve(socket.localAddress ?? '');
      socket.destroy();
    });
    socket.once('error', reject);
  });
}

function listening(network: TlsNetwork, address: string): Promise<() => void> {
  return new Promise((resolve, reject) => {
    const ignored = () => ({ open() {}, data() {}, drain() {}, close() {} });
    network.listen(address, ignored, (error, listener) => {
      if (listener === null) reject(new ConcordError('PORT_TAKEN', `cannot listen on ${address}: ${error?.message}`));
      else resolve(() => listener.close(() => {}));
    });
  });
}

/** Waits until the node is a member. Returns what to do next, as text for the person. */
async function introduced(config: NodeConfig, isFirst: boolean): Promise<string> {
  const credentials = await readCertificates(config);
  if (credentials === null) throw new ConcordError('START_FAILED', 'the node has no certificate');
  const { id, advertise: address, cluster: name } = config;
  await using cluster = await connected(credentials, address);
  const common = { tls_name: credentials.name, root: credentials.root };
  const known = await introduce(cluster, common, caller(), { id, cluster: name, address });
  const members = cluster.members.length;
  if (isFirst)
    return [
      `✓ ${id} at ${address} began the cluster ${name}`,
      ...invitationAdvice(invitationText(await invite(cluster, common)))
        .split('\n')
        .map((line) => `  ${line}`),
      `  look at it:  concord --connect ${known}`,
    ].join('\n');
  const safety = members < 3 ? 'With a third machine any one may be lost' : await spread(cluster);
  return `✓ ${id} at ${address} is a member. ${safety}`;
}

/** Waits until three nodes have each shard, so that any one of them may be lost. That takes seconds in a new cluster, and longer in a large one. */
async function spread(cluster: Cluster): Promise<string> {
  process.stderr.write('it has joined, and gets its share of the shards\n');
  const end = performance.now() + SPREAD_MS_MAX;
  while (performance.now() < end) {
    const { value } = await cluster.read('shard.map', []);
    const isSpread = (value as ResultOf<'shard.map'>).every(
      ([, replicas, , , settled]) => settled && replicas.length > 2,
    );
    if (isSpread) return 'Any one may be lost';
    await sleep(LOOK_MS);
  }
  return 'Once its share has moved to it, any one may be lost: see `status`';
}

async function connected(credentials: Credentials, address: string): Promise<Cluster> {
  const env = { ...realEnv(), network: new TlsNetwork(credentials) };
  const cluster = await connect({ nodes: [address], env, timeout_ms: START_MS_MAX });
  // The node can answer this only after it has joined.
  await listMembers(cluster, { timeout_ms: START_MS_MAX });
  return cluster;
}
