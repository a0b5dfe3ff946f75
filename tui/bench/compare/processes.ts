/** The processes of other servers, all of them in one temporary folder. They end with it. */
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseAddress } from '../../../protocol/address.js';
import { ConcordError } from '../../../protocol/errors.js';
import { freeAddresses } from '../../cluster/ports.js';
import { pollUntil } from '../../control-flow.js';
import type { Place, Plan } from './servers.js';

/** Three nodes of RabbitMQ take up to a minute on two cores that are busy otherwise. */
const START_MS_MAX = 120_000;
/** What a server may take to end when it is asked to; then it is killed. */
const GRACE_MS = 5000;
const LOOK_MS = 20;
/** What is shown of the log of a server that did not start. */
const LAST_WORDS = 400;

/** A server that runs. */
export interface Running {
  /** Where its nodes listen for clients. */
  readonly addresses: readonly string[];
  /** Its processes, by node. */
  readonly pids: Readonly<Record<string, number>>;
}

/** Servers that run until `end`. */
export class ServerProcesses {
  readonly #folder = mkdtempSync(join(tmpdir(), 'concord-compare-'));
  readonly #children: ChildProcess[] = [];
  /** Addresses that servers were given. They may not listen there yet. */
  readonly #given = new Set<string>();
  #ending = false;

  /** Starts all nodes of a server, after what it needs. Resolves when each of them listens. @throws ConcordError START_FAILED */
  async start(server: Plan): Promise<Running> {
    const needed = server.needs === undefined ? '' : ((await this.start(server.needs)).addresses[0] ?? '');
    const free = await this.#free(server.nodes * server.ports);
    if (this.#ending)
      throw new ConcordError('CANCELLED', `${server.name} was not started because the benchmark is stopping`, {
        definite: true,
      });
    const addresses = Array.from({ length: server.nodes }, (_, i) =>
      free.slice(i * server.ports, (i + 1) * server.ports),
    );
    const nodes = addresses.map(([address = ''], index) => ({
      ...this.#spawn(server, { index, addresses, needed }),
      address,
    }));
    await Promise.all(nodes.map((node) => listening(server.name, node)));
    return {
      addresses: nodes.map(({ address }) => address),
      pids: Object.fromEntries(nodes.map(({ child }, i) => [`${server.id}${i + 1}`, child.pid ?? 0])),
    };
  }

  /** Ends every process, and removes what they wrote. */
  async end(): Promise<void> {
    this.#ending = true;
    await Promise.all(this.#children.map(ended));
    rmSync(this.#folder, { recursive: true, force: true });
  }

  async #free(count: number): Promise<readonly string[]> {
    const found = await freeAddresses(this.#given.size + count);
    // Servers start side by side: another one may have been given some of these meanwhile.
    const free = found.filter((address) => !this.#given.has(address)).slice(0, count);
    if (free.length < count) return this.#free(count);
    for (const address of free) this.#given.add(address);
    return free;
  }

  #spawn(server: Plan, place: Omit<Place, 'folder'>) {
    const folder = join(this.#folder, `${server.id}${place.index + 1}`);
    const log = `${folder}.log`;
    mkdirSync(folder, { mode: 0o700 });
    const { words = [], variables, files = {} } = server.settingsOf({ ...place, folder });
    // Some hold secrets, and are refused when others could read them.
    for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text, { mode: 0o600 });
    const output = openSync(log, 'a');
    const child = spawn(server.program, words, {
      cwd: folder,
      env: { ...ownEnvironment(), ...variables },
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
function ownEnvironment(): NodeJS.ProcessEnv {
  const isForeign = (name: string) => /^(ETCD|ERL|RABBITMQ)_/.test(name) && name !== 'ETCD_UNSUPPORTED_ARCH';
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !isForeign(name)));
}

async function listening(
  name: string,
  { child, log, address }: { readonly child: ChildProcess; readonly log: string; readonly address: string },
): Promise<void> {
  const isOver = async () => (await answers(address)) || hasEnded(child);
  const isInTime = await pollUntil(isOver, START_MS_MAX, LOOK_MS);
  if (isInTime && !hasEnded(child)) return;
  const why = isInTime ? 'exited during startup' : `is not accepting connections after ${START_MS_MAX / 1000} s`;
  const words = existsSync(log) ? readFileSync(log, 'utf8').trim().slice(-LAST_WORDS) : '';
  throw new ConcordError('START_FAILED', `${name} at ${address} ${why}${words === '' ? '' : `: ${words}`}`);
}

function answers(address: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(parseAddress(address));
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', () => resolve(false));
  });
}

function hasEnded({ pid, exitCode, signalCode }: ChildProcess): boolean {
  return pid === undefined || exitCode !== null || signalCode !== null;
}

async function ended(child: ChildProcess): Promise<void> {
  if (hasEnded(child)) return;
  const gone = new Promise((resolve) => child.once('exit', resolve));
  child.kill('SIGTERM');
  const late = setTimeout(() => child.kill('SIGKILL'), GRACE_MS);
  await gone;
  clearTimeout(late);
}
