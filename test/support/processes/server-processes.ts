/** Starts and stops the processes of other products' servers, whose data is in one temporary directory. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { closeSync, existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ConcordError } from '../../../protocol/errors.js';
import { parseAddress } from '../../../protocol/platform/address.js';
import { pollUntil } from '../../../tui/platform/control-flow.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';

const STARTUP_TIMEOUT_MS = 120_000;
const STOP_GRACE_MS = 5000;
const POLL_INTERVAL_MS = 20;
const ERROR_LOG_TAIL_LENGTH = 400;

export interface ServerNodePlacement {
  readonly index: number;
  /** The listen addresses of every node of the server. The first address of each node is for clients. */
  readonly addresses: readonly (readonly string[])[];
  readonly directory: string;
}

interface LaunchSettings {
  readonly args: readonly string[];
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
  createSettings(layout: ServerNodePlacement): LaunchSettings;
}

export interface InstallableServer extends ServerLaunchSpec {
  readonly versionCommand: readonly [program: string, ...args: string[]];
  readonly debianPackage: string;
}

export interface RunningServer {
  readonly addresses: readonly string[];
  readonly pids: Readonly<Record<string, number>>;
}

export class ServerProcesses {
  readonly #directory = mkdtempSync(join(tmpdir(), 'concord-compare-'));
  readonly #children: ChildProcess[] = [];
  #isStopping = false;

  /** Starts a server's nodes, and waits until all listen. @throws ConcordError START_FAILED */
  async start(server: ServerLaunchSpec): Promise<RunningServer> {
    const free = await findFreeAddresses(server.nodes * server.portsPerNode);
    if (this.#isStopping)
      throw new ConcordError('CANCELLED', `${server.name} was not started because the benchmark is stopping`, {
        definite: true,
      });
    const addresses = Array.from({ length: server.nodes }, (_, i) =>
      free.slice(i * server.portsPerNode, (i + 1) * server.portsPerNode),
    );
    const nodes = addresses.map(([address = ''], index) => ({
      ...this.#spawn(server, { index, addresses }),
      address,
    }));
    await Promise.all(nodes.map((node) => waitUntilListening(server.name, node)));
    return {
      addresses: nodes.map(({ address }) => address),
      pids: Object.fromEntries(nodes.map(({ child }, i) => [`${server.id}${i + 1}`, child.pid ?? 0])),
    };
  }

  async stopAndDeleteData(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#children.map(terminate));
    rmSync(this.#directory, { recursive: true, force: true });
  }

  #spawn(server: ServerLaunchSpec, layout: Omit<ServerNodePlacement, 'directory'>) {
    const directory = join(this.#directory, `${server.id}${layout.index + 1}`);
    const log = `${directory}.log`;
    mkdirSync(directory, { mode: 0o700 });
    const { args, files = {} } = server.createSettings({ ...layout, directory });
    for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
    const output = openSync(log, 'a');
    const child = spawn(server.program, args, {
      cwd: directory,
      env: serverEnvironment(),
      stdio: ['ignore', output, output],
    });
    closeSync(output);
    // Ignore spawn errors here: `waitUntilListening` detects that the process is not running.
    child.on('error', () => {});
    this.#children.push(child);
    return { child, log };
  }
}

/** Returns the version of a server, or null if it is not installed. */
export function detectServerVersion({
  versionCommand: [program, ...args],
}: Pick<InstallableServer, 'versionCommand'>): Promise<string | null> {
  return new Promise((resolve) => {
    execFile(program, args, (error, stdout) =>
      resolve(error === null ? (/\d+(\.\d+)+/.exec(stdout)?.[0] ?? '') : null),
    );
  });
}

/** This process's environment without the variables that configure a user's own server, such as its directory. */
function serverEnvironment(): NodeJS.ProcessEnv {
  const isServerSetting = (name: string) => name.startsWith('ETCD_') && name !== 'ETCD_UNSUPPORTED_ARCH';
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !isServerSetting(name)));
}

async function waitUntilListening(
  name: string,
  { child, log, address }: { readonly child: ChildProcess; readonly log: string; readonly address: string },
): Promise<void> {
  const isDone = async () => (await acceptsConnections(address)) || hasExited(child);
  const isInTime = await pollUntil(isDone, STARTUP_TIMEOUT_MS, POLL_INTERVAL_MS);
  if (isInTime && !hasExited(child)) return;
  const reason = isInTime
    ? 'exited during startup'
    : `is not accepting connections after ${STARTUP_TIMEOUT_MS / 1000} s`;
  const logTail = existsSync(log) ? readFileSync(log, 'utf8').trim().slice(-ERROR_LOG_TAIL_LENGTH) : '';
  throw new ConcordError('START_FAILED', `${name} at ${address} ${reason}${logTail === '' ? '' : `: ${logTail}`}`);
}

function acceptsConnections(address: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(parseAddress(address));
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', () => resolve(false));
  });
}

function hasExited({ pid, exitCode, signalCode }: ChildProcess): boolean {
  return pid === undefined || exitCode !== null || signalCode !== null;
}

async function terminate(child: ChildProcess): Promise<void> {
  if (hasExited(child)) return;
  const exited = new Promise((resolve) => child.once('exit', resolve));
  child.kill('SIGTERM');
  const killTimer = setTimeout(() => child.kill('SIGKILL'), STOP_GRACE_MS);
  await exited;
  clearTimeout(killTimer);
}
