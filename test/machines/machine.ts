/**
 * Machines that are none: network namespaces with an address of their own at a switch of their own, each with its own /etc, data and home. All of it is gone
 * at the end, and nothing of it can reach this machine's network.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { cpSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const DIST_DIRECTORY = fileURLToPath(new URL('../..', import.meta.url));
const SWITCH_NAMESPACE = `cc${process.pid}sw`;
/** Of RFC 5737: nobody has it. */
const NETWORK_PREFIX = '192.0.2';
const MOUNTS = [
  ['etc', '/etc'],
  ['lib', '/var/lib'],
  ['home', '/root'],
] as const;

const runIp = (...args: string[]) => void execFileSync('ip', args, { stdio: ['ignore', 'ignore', 'inherit'] });

/** The switch that all machines are at. Returns what removes it. */
export function createSwitch(): () => void {
  runIp('netns', 'add', SWITCH_NAMESPACE);
  runIp('-n', SWITCH_NAMESPACE, 'link', 'add', 'sw', 'type', 'bridge');
  runIp('-n', SWITCH_NAMESPACE, 'link', 'set', 'sw', 'up');
  return () => runIp('netns', 'del', SWITCH_NAMESPACE);
}

export class SimulatedMachine {
  readonly name: string;
  #address: string;
  readonly #namespace: string;
  readonly #switchPort: string;
  readonly #directory: string;
  readonly #running = new Set<ChildProcess>();

  /** `folder`: for all machines. */
  constructor(number: number, directory: string) {
    this.name = `m${number}`;
    this.#address = `${NETWORK_PREFIX}.${10 + number}`;
    this.#namespace = `cc${process.pid}m${number}`;
    this.#switchPort = `p${number}`;
    this.#directory = join(directory, this.name);
    for (const subdirectory of ['lib', 'home']) mkdirSync(join(this.#directory, subdirectory), { recursive: true });
    cpSync('/etc', join(this.#directory, 'etc'), { recursive: true, verbatimSymlinks: true });
    runIp('netns', 'add', this.#namespace);
    runIp(
      '-n',
      this.#namespace,
      'link',
      'add',
      'eth',
      'type',
      'veth',
      'peer',
      'name',
      this.#switchPort,
      'netns',
      SWITCH_NAMESPACE,
    );
    runIp('-n', SWITCH_NAMESPACE, 'link', 'set', this.#switchPort, 'master', 'sw', 'up');
    runIp('-n', this.#namespace, 'addr', 'add', `${this.address}/24`, 'dev', 'eth');
    for (const device of ['lo', 'eth']) runIp('-n', this.#namespace, 'link', 'set', device, 'up');
  }

  get address(): string {
    return this.#address;
  }

  /** Where a path below /etc, /var/lib or /root of this machine is stored. */
  hostPathOf(path: string): string {
    for (const [subdirectory, mountPoint] of MOUNTS)
      if (path.startsWith(mountPoint)) return join(this.#directory, subdirectory, path.slice(mountPoint.length));
    throw new Error(`${path} is not in a private directory of ${this.name}`);
  }

  /** Starts a program there. What it says is told line by line. */
  start(args: readonly string[], input: string | null, env: NodeJS.ProcessEnv = {}): ChildProcess {
    const binds = MOUNTS.map(([, mountPoint]) => `mount --bind "${this.hostPathOf(mountPoint)}" ${mountPoint}`);
    const script = [...binds, 'exec "$@"'].join(' && ');
    const child = spawn(
      'ip',
      ['netns', 'exec', this.#namespace, 'unshare', '--mount', 'sh', '-c', script, 'sh', process.execPath, ...args],
      { stdio: ['pipe', 'pipe', 'pipe', 'ipc'], env: { PATH: process.env['PATH'], HOME: '/root', ...env } },
    );
    this.#running.add(child);
    child.once('exit', () => this.#running.delete(child));
    // A program can exit without reading its input.
    child.stdin?.on('error', () => {}).end(input ?? '');
    return child;
  }

  /** Runs a program there to its end, and gives what it said. @throws Error when it fails */
  async run(args: readonly string[], input: string | null = null, env: NodeJS.ProcessEnv = {}): Promise<string> {
    const child = this.start(args, input, env);
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream?.on('data', (chunk) => (output += chunk));
    const code = await new Promise((resolve) => child.once('close', resolve));
    if (code !== 0) throw new Error(`${this.name}: ${args.join(' ')} ended with ${code}: ${output}`);
    return output;
  }

  /** Starts a program there that stays, and resolves with what it said once that fits. @throws Error when it ends before */
  startAndAwaitOutput(args: readonly string[], expected: RegExp, input: string | null = null): Promise<string> {
    const child = this.start(args, input);
    return new Promise((resolve, reject) => {
      let output = '';
      for (const stream of [child.stdout, child.stderr])
        stream?.on('data', (chunk) => {
          output += chunk;
          if (expected.test(output)) resolve(output);
        });
      child.once('close', (code) => reject(new Error(`${this.name}: ${args.join(' ')} ended with ${code}: ${output}`)));
    });
  }

  /** Pulls its cable, or puts it back. */
  setLinkUp(isUp: boolean): void {
    runIp('-n', SWITCH_NAMESPACE, 'link', 'set', this.#switchPort, isUp ? 'up' : 'down');
  }

  /**
   * Drops all packets to and from this machine, or stops doing so. Unlike a pulled cable, this gives no sender an
   * error.
   */
  setIsolated(isIsolated: boolean): void {
    runIp('-n', SWITCH_NAMESPACE, 'link', 'set', this.#switchPort, ...(isIsolated ? ['nomaster'] : ['master', 'sw']));
  }

  /** Makes the hardware address of `other` permanent here. A failed ARP request would reveal a partition. */
  pinArpEntry(other: SimulatedMachine): void {
    const links = execFileSync('ip', ['-n', other.#namespace, '-json', 'link', 'show', 'eth'], { encoding: 'utf8' });
    const [{ address }] = JSON.parse(links) as [{ address: string }];
    runIp(
      '-n',
      this.#namespace,
      'neigh',
      'replace',
      other.address,
      'lladdr',
      address,
      'dev',
      'eth',
      'nud',
      'permanent',
    );
  }

  /** Gives this machine another address in the same network. Open connections are not closed. */
  changeAddress(host: number): void {
    runIp('-n', this.#namespace, 'addr', 'del', `${this.#address}/24`, 'dev', 'eth');
    this.#address = `${NETWORK_PREFIX}.${host}`;
    runIp('-n', this.#namespace, 'addr', 'add', `${this.#address}/24`, 'dev', 'eth');
  }

  /** Ends all programs on this machine, and waits until they have exited. */
  async stop(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    for (const child of this.#running) child.kill(signal);
    while (this.#running.size > 0) await new Promise((resolve) => setTimeout(resolve, 20));
  }

  /** Loses this machine as in a power failure: its connections are never closed. */
  async destroy(): Promise<void> {
    this.setIsolated(true);
    await this.stop('SIGKILL');
  }

  /** A slow line: so many kbit a second, and a queue before it. */
  limitBandwidth(kbit: number): void {
    const qdiscArgs = ['root', 'tbf', 'rate', `${kbit}kbit`, 'burst', '32kbit', 'latency', '400ms'];
    execFileSync('ip', ['netns', 'exec', this.#namespace, 'tc', 'qdisc', 'replace', 'dev', 'eth', ...qdiscArgs]);
  }

  removeBandwidthLimit(): void {
    execFileSync('ip', ['netns', 'exec', this.#namespace, 'tc', 'qdisc', 'del', 'dev', 'eth', 'root']);
  }

  async remove(): Promise<void> {
    await this.stop('SIGKILL');
    runIp('netns', 'del', this.#namespace);
  }
}
