/** Starts and stops the processes of the comparison servers, whose data is in one temporary directory. */
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ConcordError } from '../../../../protocol/errors.js';
import { parseAddress } from '../../../../protocol/platform/address.js';
import { pollUntil } from '../../../platform/control-flow.js';
import { findFreeAddresses } from '../../../supervisor/ports.js';
import type { ServerLaunchSpec, ServerNodePlacement } from '../drivers/servers.js';

/** Three RabbitMQ nodes take up to a minute to start on two busy cores. */
const STARTUP_TIMEOUT_MS = 120_000;
const STOP_GRACE_MS = 5000;
const POLL_INTERVAL_MS = 20;
const ERROR_LOG_TAIL_LENGTH = 400;

export interface RunningServer {
  readonly addresses: readonly string[];
  readonly pids: Readonly<Record<string, number>>;
}

export class ServerProcesses {
  readonly #directory = mkdtempSync(join(tmpdir(), 'concord-compare-'));
  readonly #children: ChildProcess[] = [];
  #isStopping = false;

  /** Starts a server's dependency, then its nodes, and waits until all listen. @throws ConcordError START_FAILED */
  async start(server: ServerLaunchSpec): Promise<RunningServer> {
    const dependencyAddress =
      server.dependency === undefined ? '' : ((await this.start(server.dependency)).addresses[0] ?? '');
    const free = await findFreeAddresses(server.nodes * server.portsPerNode);
    if (this.#isStopping)
      throw new ConcordError('CANCELLED', `${server.name} was not started because the benchmark is stopping`, {
        definite: true,
      });
    const addresses = Array.from({ length: server.nodes }, (_, i) =>
      free.slice(i * server.portsPerNode, (i + 1) * server.portsPerNode),
    );
    const nodes = addresses.map(([address = ''], index) => ({
      ...this.#spawn(server, { index, addresses, dependencyAddress }),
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
    const { args = [], extraEnv, files = {} } = server.createSettings({ ...layout, directory });
    // Some files contain secrets, and the server rejects them if other users can read them.
    for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text, { mode: 0o600 });
    const output = openSync(log, 'a');
    const child = spawn(server.program, args, {
      cwd: directory,
      env: { ...serverEnvironment(), ...extraEnv },
      stdio: ['ignore', output, output],
    });
    closeSync(output);
    // Ignore spawn errors here: `waitUntilListening` detects that the process is not running.
    child.on('error', () => {});
    this.#children.push(child);
    return { child, log };
  }
}

/** This process's environment without the variables that configure a user's own server, such as its directory. */
function serverEnvironment(): NodeJS.ProcessEnv {
  const isServerSetting = (name: string) => /^(ETCD|ERL|RABBITMQ)_/.test(name) && name !== 'ETCD_UNSUPPORTED_ARCH';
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
