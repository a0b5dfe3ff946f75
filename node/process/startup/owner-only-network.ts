/**
 * The network of a local cluster's node. The node has no authentication and a private data directory, so its port
 * accepts only the account that runs it, and root. The check precedes all other code that handles a connection.
 */
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import net from 'node:net';
import { LIMITS } from '../../../protocol/limits.js';
import { formatAddress, normalizeHost, parseAddress, remoteAddressOf } from '../../../protocol/platform/address.js';
import type { Network, Socket, SocketHandlers } from '../../../protocol/platform/env.js';
import { adoptSocket, listenAt, realNetwork } from '../../../protocol/platform/real-env.js';
import { OTHER_ACCOUNT_DETAILS } from '../../../protocol/wire/failure-cause.js';
import { encodeFrame } from '../../network/raw-frames.js';
import { SocketAccounts } from './socket-accounts.js';

const ROOT_UID = 0;
/** Beyond this many connections that await their check, a new one is closed, and its client retries. */
const UNCHECKED_CONNECTIONS_MAX = 1024;
/** Beyond this many refused connections that their clients keep open, one is closed once its refusal is sent. */
const LINGERING_CONNECTIONS_MAX = 64;
const IGNORING_HANDLERS: SocketHandlers = { open() {}, data() {}, drain() {}, close() {} };

type Accounts = Pick<SocketAccounts, 'findUid'>;

export class OwnerOnlyNetwork implements Network {
  readonly connect = realNetwork().connect;
  readonly #ownerUid: number;
  readonly #accounts: Accounts;
  readonly #unchecked_max: number;
  #uncheckedCount = 0;
  #lingeringCount = 0;

  constructor(ownerUid: number, accounts: Accounts = new SocketAccounts(), unchecked_max = UNCHECKED_CONNECTIONS_MAX) {
    this.#unchecked_max = unchecked_max;
    this.#ownerUid = ownerUid;
    this.#accounts = accounts;
  }

  listen(...[address, accept, done]: Parameters<Network['listen']>): void {
    listenAt(address, (socket) => void this.#check(socket, accept), done);
  }

  /** `socket` is paused, so that its bytes stay in the kernel until the check has passed. */
  async #check(socket: net.Socket, accept: (socket: Socket) => SocketHandlers): Promise<void> {
    socket.on('error', () => {});
    if (this.#uncheckedCount >= this.#unchecked_max) return void socket.destroy();
    const remote = remoteAddressOf(socket);
    this.#uncheckedCount++;
    const uid = await this.#accounts.findUid(remote, localAddressOf(socket)).catch(() => undefined);
    this.#uncheckedCount--;
    // The client has gone, or the failure is temporary, such as a lack of file descriptors.
    if (uid === undefined || socket.destroyed) socket.destroy();
    else if (uid !== this.#ownerUid && uid !== ROOT_UID) this.#refuse(socket, uid);
    else
      adoptSocket(socket, (adopted) => {
        if (adopted.remote === remote) return accept(adopted);
        // Only a connection that was reset loses its remote address. The user ID can then be that of a later socket.
        adopted.destroy();
        return IGNORING_HANDLERS;
      });
  }

  /** Uses LOGIN_FAILED, which clients of all releases do not retry. */
  #refuse(socket: net.Socket, uid: number): void {
    const message =
      `this node belongs to the local cluster of another account (user ID ${this.#ownerUid}), and refuses user ID ${uid}. ` +
      'To share a cluster between accounts, start its nodes with `concord-node` instead of `concord up`: see `concord-node --help`';
    socket.end(encodeFrame({ kind: 'refused', code: 'LOGIN_FAILED', message, details: OTHER_ACCOUNT_DETAILS }));
    // Closing a socket with unread bytes resets the connection, which can discard the refusal.
    socket.resume();
    const linger_ms = this.#lingeringCount++ < LINGERING_CONNECTIONS_MAX ? LIMITS.linger_ms_max : 0;
    const timer = setTimeout(() => socket.destroy(), linger_ms).unref();
    socket.once('close', () => {
      clearTimeout(timer);
      this.#lingeringCount--;
    });
  }
}

/**
 * Returns why this system cannot tell the owner's connections to `listen` from those of other accounts, or null if it
 * can. Call it only before the node listens, so that no client can bring about the answer.
 */
export async function findAccountCheckObstacle(
  listen: string,
  ownerUid: number,
  accounts: Accounts = new SocketAccounts(),
  readText = (path: string) => readFile(path, 'latin1').catch(() => ''),
): Promise<string | null> {
  const [overflowUid, uidMap] = await Promise.all(['/proc/sys/kernel/overflowuid', '/proc/self/uid_map'].map(readText));
  // The tables show this ID for every account that the user namespace does not map.
  if (overflowUid?.trim() === String(ownerUid) && !/^\s*0\s+0\s+4294967295\s*$/.test(uidMap ?? ''))
    return `this user namespace shows other accounts with the node's own user ID ${ownerUid}`;
  const server = net.createServer((socket) => socket.on('error', () => {}).resume());
  const { host } = parseAddress(listen);
  await once(server.listen({ host, port: 0 }), 'listening');
  const { address, port } = server.address() as net.AddressInfo;
  const client = net.connect({ host: address, port });
  try {
    await once(client, 'connect');
    const uid = await accounts.findUid(localAddressOf(client), remoteAddressOf(client));
    return uid === ownerUid ? null : '/proc/net/tcp does not show which account has opened a connection';
  } finally {
    client.destroy();
    server.close();
  }
}

function localAddressOf({ localAddress = '', localPort = 0 }: net.Socket): string {
  return formatAddress(normalizeHost(localAddress), localPort);
}
