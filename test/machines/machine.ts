/**
 * Machines that are none: network namespaces with an address of their own at a switch of their own, each with its own /etc, data and home. All of it is gone
 * at the end, and nothing of it can reach this machine's network.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { cpSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const DIST = fileURLToPath(new URL('../..', import.meta.url));
const SWITCH = `cc${process.pid}sw`;
/** Of RFC 5737: nobody has it. */
const NETWORK = '192.0.2';
const MOUNTS = [
  ['etc', '/etc'],
  ['lib', '/var/lib'],
  ['home', '/root'],
] as const;

const ip = (...words: string[]) => void execFileSync('ip', words, { stdio: ['ignore', 'ignore', 'inherit'] });

/** The switch that all machines are at. Returns what removes it. */
export function makeSwitch(): () => void {
  ip('netns', 'add', SWITCH);
  ip('-n', SWITCH, 'link', 'add', 'sw', 'type', 'bridge');
  ip('-n', SWITCH, 'link', 'set', 'sw', 'up');
  return () => ip('netns', 'del', SWITCH);
}

export class Machine {
  readonly name: string;
  #address: string;
  readonly #space: string;
  readonly #port: string;
  readonly #folder: string;
  readonly #running = new Set<ChildProcess>();

  /** `folder`: for all machines. */
  constructor(number: number, folder: string) {
    this.name = `m${number}`;
    this.#address = `${NETWORK}.${10 + number}`;
    this.#space = `cc${process.pid}m${number}`;
    this.#port = `p${number}`;
    this.#folder = join(folder, this.name);
    for (const part of ['lib', 'home']) mkdirSync(join(this.#folder, part), { recursive: true });
    cpSync('/etc', join(this.#folder, 'etc'), { recursive: true, verbatimSymlinks: true });
    ip('netns', 'add', this.#space);
    ip('-n', this.#space, 'link', 'add', 'eth', 'type', 'veth', 'peer', 'name', this.#port, 'netns', SWITCH);
    ip('-n', SWITCH, 'link', 'set', this.#port, 'master', 'sw', 'up');
    ip('-n', this.#space, 'addr', 'add', `${this.address}/24`, 'dev', 'eth');
    for (const device of ['lo', 'eth']) ip('-n', this.#space, 'link', 'set', device, 'up');
  }

  get address(): string {
    return this.#address;
  }

  /** Where a path below /etc, /var/lib or /root of this machine is stored. */
  pathOf(path: string): string {
    for (const [own, place] of MOUNTS)
      if (path.startsWith(place)) return join(this.#folder, own, path.slice(place.length));
    throw new Error(`${path} is not in a private directory of ${this.name}`);
  }

  /** Starts a program there. What it says is told line by line. */
  start(words: readonly string[], input: string | null, env: NodeJS.ProcessEnv = {}): ChildProcess {
    const binds = MOUNTS.map(([, place]) => `mount --bind "${this.pathOf(place)}" ${place}`);
    const script = [...binds, 'exec "$@"'].join(' && ');
    const child = spawn(
      'ip',
      ['netns', 'exec', this.#space, 'unshare', '--mount', 'sh', '-c', script, 'sh', process.execPath, ...words],
      { stdio: ['pipe', 'pipe', 'pipe', 'ipc'], env: { PATH: process.env['PATH'], HOME: '/root', ...env } },
    );
    this.#running.add(child);
    child.once('exit', () => this.#running.delete(child));
    // A program can exit without reading its input.
    child.stdin?.on('error', () => {}).end(input ?? '');
    return child;
  }

  /** Runs a program there to its end, and gives what it said. @throws Error when it fails */
  async run(words: readonly string[], input: string | null = null, env: NodeJS.ProcessEnv = {}): Promise<string> {
    const child = this.start(words, input, env);
    let said = '';
    for (const stream of [child.stdout, child.stderr]) stream?.on('data', (chunk) => (said += chunk));
    const code = await new Promise((resolve) => child.once('close', resolve));
    if (code !== 0) throw new Error(`${this.name}: ${words.join(' ')} ended with ${code}: ${said}`);
    return said;
  }

  /** Starts a program there that stays, and resolves with what it said once that fits. @throws Error when it ends before */
  until(words: readonly string[], said: RegExp, input: string | null = null): Promise<string> {
    const child = this.start(words, input);
    return new Promise((resolve, reject) => {
      let text = '';
      for (const stream of [child.stdout, child.stderr])
        stream?.on('data', (chunk) => {
          text += chunk;
          if (said.test(text)) resolve(text);
        });
      child.once('close', (code) => reject(new Error(`${this.name}: ${words.join(' ')} ended with ${code}: ${text}`)));
    });
  }

  /** Pulls its cable, or puts it back. */
  plug(isIn: boolean): void {
    ip('-n', SWITCH, 'link', 'set', this.#port, isIn ? 'up' : 'down');
  }

  /**
   * Drops all packets to and from this machine, or stops doing so. Unlike a pulled cable, this gives no sender an
   * error.
   */
  isolate(isIsolated: boolean): void {
    ip('-n', SWITCH, 'link', 'set', this.#port, ...(isIsolated ? ['nomaster'] : ['master', 'sw']));
  }

  /** Makes the hardware address of `other` permanent here. A failed ARP request would reveal a partition. */
  pinNeighbour(other: Machine): void {
    const links = execFileSync('ip', ['-n', other.#space, '-json', 'link', 'show', 'eth'], { encoding: 'utf8' });
    const [{ address }] = JSON.parse(links) as [{ address: string }];
    ip('-n', this.#space, 'neigh', 'replace', other.address, 'lladdr', address, 'dev', 'eth', 'nud', 'permanent');
  }

  /** Gives this machine another address in the same network. Open connections are not closed. */
  renumber(host: number): void {
    ip('-n', this.#space, 'addr', 'del', `${this.#address}/24`, 'dev', 'eth');
    this.#address = `${NETWORK}.${host}`;
    ip('-n', this.#space, 'addr', 'add', `${this.#address}/24`, 'dev', 'eth');
  }

  /** Ends all programs on this machine, and waits until they have exited. */
  async stop(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    for (const child of this.#running) child.kill(signal);
    while (this.#running.size > 0) await new Promise((resolve) => setTimeout(resolve, 20));
  }

  /** Loses this machine as in a power failure: its connections are never closed. */
  async destroy(): Promise<void> {
    this.isolate(true);
    await this.stop('SIGKILL');
  }

  /** A slow line: so many kbit a second, and a queue before it. */
  slow(kbit: number): void {
    const how = ['root', 'tbf', 'rate', `${kbit}kbit`, 'burst', '32kbit', 'latency', '400ms'];
    execFileSync('ip', ['netns', 'exec', this.#space, 'tc', 'qdisc', 'replace', 'dev', 'eth', ...how]);
  }

  fast(): void {
    execFileSync('ip', ['netns', 'exec', this.#space, 'tc', 'qdisc', 'del', 'dev', 'eth', 'root']);
  }

  async remove(): Promise<void> {
    await this.stop('SIGKILL');
    ip('netns', 'del', this.#space);
  }
}
