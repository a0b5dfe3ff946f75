/** Who has a port that a local node needs: often a cluster of Concord that was started from another folder. */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { dirname } from 'node:path';
import { parseAddress } from '../../protocol/address.js';
import { dial } from '../../protocol/connection.js';
import { type MessageOf, PROTOCOL_VERSION } from '../../protocol/messages.js';
import { realEnv } from '../../protocol/tcp.js';
import { tryOr } from '../control-flow.js';
import { readCommandLine } from './processes.js';

/** A node that does not say within this time who it is counts as any other program, ms. */
const HANDSHAKE_TIMEOUT_MS = 1000;
const COMMAND_LENGTH_MAX = 200;

/** The hello of a client without a session or a login. */
export const ANONYMOUS_HELLO: MessageOf<'hello'> = {
  kind: 'hello',
  protocol: PROTOCOL_VERSION,
  cluster: '',
  role: 'client',
  id: 'neighbour',
  incarnation: '',
  bootstrapped: false,
  address: '',
  features: [],
  auth: Buffer.alloc(0),
  recorded: '',
  as_of: 0,
  to: '',
};

/** What is known of it; null: that cannot be found out, or it is no such thing. */
export interface PortOwner {
  readonly pid: number | null;
  readonly command: string | null;
  /** The cluster whose node it is. */
  readonly cluster: string | null;
  /** The folder of all data of that cluster, when it is a local one. */
  readonly data: string | null;
  readonly address: string;
}

/** Asks the port and the system. */
export async function findPortOwner(address: string): Promise<PortOwner> {
  const cluster = await probeClusterName(address);
  const pid = tryOr(() => findListenerPid(parseAddress(address).port), null);
  // Control characters in a command could otherwise drive the terminal that shows it.
  const command = pid === null ? null : (readCommandLine(pid) ?? []).join(' ').replace(/\p{Cc}/gu, ' ');
  // As the keeper of a local cluster starts its nodes (node-process.ts), each in a folder of its own within that of all.
  const [, data] = / --data (.+) --cluster .* --keeper-fd /.exec(command ?? '') ?? [];
  return {
    ...{ address, pid, cluster, command: command?.slice(0, COMMAND_LENGTH_MAX) ?? null },
    data: cluster === null || data === undefined ? null : dirname(data),
  };
}

/** Who it is, and what to do about it. */
export function describePortOwner({ pid, command, cluster, data, address }: PortOwner): string {
  if (cluster === null) return command === null ? 'another process.' : `"${command}" (pid ${pid}).`;
  const name = cluster.split('#')[0];
  if (data === null) return `another cluster, ${name}. Connect to it with \`concord --connect ${address}\`.`;
  const directory = /^[\w./-]+$/.test(data) ? data : `'${data.replaceAll("'", "'\\''")}'`;
  const commands = `Open it with \`concord --data ${directory}\`, or stop it with \`concord down --data ${directory}\``;
  return `another cluster, ${name}, with data in ${data}. ${commands}.`;
}

/** The name of the cluster whose node answers there. */
function probeClusterName(address: string): Promise<string | null> {
  const env = realEnv();
  return new Promise((resolve) => {
    const connection = dial(env, address, ANONYMOUS_HELLO, {
      onReady(_, { cluster }) {
        resolve(cluster);
        connection.destroy();
      },
      onMessage() {},
      onClose() {
        timeout.cancel();
        resolve(null);
      },
    });
    const timeout = env.scheduler.after(HANDSHAKE_TIMEOUT_MS, () => connection.destroy());
  });
}

/** The process that listens on a TCP port, as far as this user may know. */
function findListenerPid(port: number): number | null {
  if (process.platform === 'linux') return findPidWithSocket(findSocketInodes(port));
  const args = ['-nP', `-iTCP:${port}`, '-sTCP:LISTEN', '-t'];
  return Number.parseInt(execFileSync('lsof', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }), 10);
}

/** The process that has one of these sockets open. */
function findPidWithSocket(socketInodes: readonly string[]): number | null {
  const names = new Set(socketInodes.map((inode) => `socket:[${inode}]`));
  const hasSocket = (pid: string) => {
    const directory = `/proc/${pid}/fd`;
    return tryOr(() => readdirSync(directory), []).some((file) =>
      names.has(tryOr(() => readlinkSync(`${directory}/${file}`), '')),
    );
  };
  const pid = readdirSync('/proc').find((name) => /^\d+$/.test(name) && hasSocket(name));
  return pid === undefined ? null : Number(pid);
}

/** Inodes of the sockets on a port, from the kernel's tables. */
function findSocketInodes(port: number): string[] {
  const tables = ['/proc/net/tcp', '/proc/net/tcp6'].map((file) => tryOr(() => readFileSync(file, 'utf8'), ''));
  const suffix = `:${port.toString(16).toUpperCase().padStart(4, '0')}`;
  const lines = tables.flatMap((table) => table.split('\n').slice(1));
  const matching = lines.flatMap((line) => {
    const [, local, , state, , , , , , inode = ''] = line.trim().split(/\s+/);
    return local?.endsWith(suffix) && inode !== '0' ? [{ state, inode }] : [];
  });
  const listening = matching.filter(({ state }) => state === '0A');
  return (listening.length > 0 ? listening : matching).map(({ inode }) => inode);
}
