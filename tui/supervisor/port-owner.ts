/** Identifies the process on a port that a local node needs. It is often a Concord cluster in another directory. */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { dirname } from 'node:path';
import { parseAddress, toLocalAddress } from '../../protocol/platform/address.js';
import { realEnv } from '../../protocol/platform/real-env.js';
import { shellQuotePath } from '../../protocol/util/shell-quote.js';
import { dial } from '../../protocol/wire/connection.js';
import { isOtherAccountRefusal } from '../../protocol/wire/failure-cause.js';
import { type MessageOf, PROTOCOL_VERSION } from '../../protocol/wire/messages.js';
import { tryOr } from '../platform/control-flow.js';
import { readCommandLine } from './processes.js';

/** A listener that does not complete Concord's handshake in this time is treated as an unrelated process. */
const HANDSHAKE_TIMEOUT_MS = 1000;
const COMMAND_LENGTH_MAX = 200;
const OTHER_ACCOUNT = Symbol('the node refuses this account');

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

/** What is known about the process on a port. A field is null if it is unknown or does not apply. */
export interface PortOwner {
  readonly pid: number | null;
  readonly command: string | null;
  /** The name of the cluster, if the process is a Concord node. */
  readonly cluster: string | null;
  /** The data directory of the local cluster that the listening process belongs to, if any. */
  readonly data: string | null;
  readonly address: string;
  /** Present if the process is a node of another account's local cluster. */
  readonly isOtherAccount?: true;
}

export async function findPortOwner(address: string): Promise<PortOwner> {
  const cluster = await probeClusterName(toLocalAddress(address));
  if (cluster === OTHER_ACCOUNT)
    return { address, pid: null, cluster: null, command: null, data: null, isOtherAccount: true };
  const pid = tryOr(() => findListenerPid(parseAddress(address).port), null);
  // Replace control characters, which the terminal that shows the command would otherwise interpret.
  const command = pid === null ? null : (readCommandLine(pid) ?? []).join(' ').replace(/\p{Cc}/gu, ' ');
  // Match the arguments that a supervisor passes to a node, whose directory is inside the cluster's data directory.
  const [, data] = / --data (.+) --cluster .* --keeper-fd /.exec(command ?? '') ?? [];
  return {
    ...{ address, pid, cluster, command: command?.slice(0, COMMAND_LENGTH_MAX) ?? null },
    data: cluster === null || data === undefined ? null : dirname(data),
  };
}

export function describePortOwner({ pid, command, cluster, data, address, isOtherAccount }: PortOwner): string {
  if (isOtherAccount) return 'the local cluster of another account.';
  if (cluster === null) return command === null ? 'another process.' : `"${command}" (pid ${pid}).`;
  const name = cluster.split('#')[0];
  if (data === null) return `another cluster, ${name}. Connect to it with \`concord --connect ${address}\`.`;
  const directory = shellQuotePath(data);
  const commands = `Open it with \`concord --data ${directory}\`, or stop it with \`concord down --data ${directory}\``;
  return `another cluster, ${name}, with data in ${data}. ${commands}.`;
}

function probeClusterName(address: string): Promise<string | typeof OTHER_ACCOUNT | null> {
  const env = realEnv();
  return new Promise((resolve) => {
    const connection = dial(env, address, ANONYMOUS_HELLO, {
      onReady(_, { cluster }) {
        resolve(cluster);
        connection.destroy();
      },
      onMessage() {},
      onClose(_, { error }) {
        timeout.cancel();
        resolve(isOtherAccountRefusal(error) ? OTHER_ACCOUNT : null);
      },
    });
    const timeout = env.scheduler.after(HANDSHAKE_TIMEOUT_MS, () => connection.destroy());
  });
}

/** Returns the pid that listens on a TCP port, if the current user is allowed to see it. */
function findListenerPid(port: number): number | null {
  if (process.platform === 'linux') return findPidWithSocket(findSocketInodes(port));
  const args = ['-nP', `-iTCP:${port}`, '-sTCP:LISTEN', '-t'];
  return Number.parseInt(execFileSync('lsof', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }), 10);
}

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
