/** The processes of other servers, all of them in one temporary folder. They end with it. */
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseAddress } from '../../../protocol/address.js';
import { ConcordError } from '../../../protocol/errors.js';
import { findFreeAddresses } from '../../cluster/ports.js';
import { pollUntil } from '../../control-flow.js';
import type { NodeLayout, ServerLaunchSpec } from './servers.js';

/** Three nodes of RabbitMQ take up to a minute on two cores that are busy otherwise. */
const STARTUP_TIMEOUT_MS = 120_000;
/** What a server may take to end when it is asked to; then it is killed. */
const STOP_GRACE_MS = 5000;
const POLL_INTERVAL_MS = 20;
/** What is shown of the log of a server that did not start. */
const ERROR_LOG_TAIL_LENGTH = 400;

/** A server that runs. */
export interface RunningServer {
  /** Where its nodes listen for clients. */
  readonly addresses: readonly string[];
  /** Its processes, by node. */
  readonly pids: Readonly<Record<string, number>>;
}

/** Servers that run until `end`. */
export class ServerProcesses {
  readonly #directory = mkdtempSync(join(tmpdir(), 'concord-compare-'));
  readonly #children: ChildProcess[] = [];
  /** Addresses that servers were given. They may not listen there yet. */
  readonly #assigned = new Set<string>();
  #isStopping = false;

  /** Starts all nodes of a server, after what it needs. Resolves when each of them listens. @throws ConcordError START_FAILED */
  async start(server: ServerLaunchSpec): Promise<RunningServer> {
    const dependencyAddress =
      server.dependency === undefined ? '' : ((await this.start(server.dependency)).addresses[0] ?? '');
    const free = await this.#assignAddresses(server.nodes * server.portsPerNode);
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

  /** Ends every process, and removes what they wrote. */
  async stopAndDeleteData(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#children.map(terminate));
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #assignAddresses(count: number): Promise<readonly string[]> {
    const found = await findFreeAddresses(this.#assigned.size + count);
    // Servers start side by side: another one may have been given some of these meanwhile.
    const free = found.filter((address) => !this.#assigned.has(address)).slice(0, count);
    if (free.length < count) return this.#assignAddresses(count);
    for (const address of free) this.#assigned.add(address);
    return free;
  }

  #spawn(server: ServerLaunchSpec, layout: Omit<NodeLayout, 'directory'>) {
    const directory = join(this.#directory, `${server.id}${layout.index + 1}`);
    const log = `${directory}.log`;
    mkdirSync(directory, { mode: 0o700 });
    const { args = [], extraEnv, files = {} } = server.createSettings({ ...layout, directory });
    // Some hold secrets, and are refused when others could read them.
    for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text, { mode: 0o600 });
    const output = openSync(log, 'a');
    const child = spawn(server.program, args, {
      cwd: directory,
      env: { ...serverEnvironment(), ...extraEnv },
      stdio: ['ignore', output, output],
    });
    closeSync(output);
    // Who waits for it to listen finds that it is gone.
    child.on('error', () => {});
    this.#children.push(child);
    return { child, log };
  }
}

/** Servers take what their settings leave open from variables, which may be meant for a server of the user: a folder, for example. */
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
