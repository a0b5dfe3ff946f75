/**
 * Simulated machines. Each is a network namespace with its own address on a private switch, and its own /etc, data and
 * home directories. They cannot reach the host's network, and are removed when the test ends.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { accessSync, constants, cpSync, lstatSync, mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const DIST_DIRECTORY = fileURLToPath(new URL('../..', import.meta.url));
const SWITCH_NAMESPACE = `cc${process.pid}sw`;
/** A network that RFC 5737 reserves for documentation, so no real host uses it. */
export const NETWORK_PREFIX = '192.0.2';
const PRIVATE_MOUNTS = [
  ['etc', '/etc'],
  ['lib', '/var/lib'],
  ['home', '/root'],
] as const;

/** Node.js and the checkout must stay visible, even if they are inside a directory that a machine has for itself. */
const SHARED_DIRECTORIES = [dirname(process.execPath), join(DIST_DIRECTORY, '..')];

/** A machine gets neither the host's own node, nor the files that only the host's root can read. */
function isCopiedFromHost(path: string): boolean {
  if (path === '/etc/concord' || path === '/etc/systemd') return false;
  try {
    const stats = lstatSync(path);
    if (stats.isSymbolicLink()) return true;
    accessSync(path, constants.R_OK);
    return stats.isFile() || stats.isDirectory();
  } catch {
    return false;
  }
}

const runIp = (...args: string[]) => void execFileSync('ip', args, { stdio: ['ignore', 'ignore', 'inherit'] });

/** Creates the virtual switch that connects all machines. Returns a function that removes the switch. */
export function createSwitch(): () => void {
  runIp('netns', 'add', SWITCH_NAMESPACE);
  runIp('-n', SWITCH_NAMESPACE, 'link', 'add', 'sw', 'type', 'bridge');
  runIp('-n', SWITCH_NAMESPACE, 'link', 'set', 'sw', 'up');
  return () => runIp('netns', 'del', SWITCH_NAMESPACE);
}

/** Connects this process's network namespace, which must be a private one, to the switch. Returns its address. */
export function connectToSwitch(): string {
  const address = `${NETWORK_PREFIX}.1`;
  runIp('link', 'add', 'eth', 'type', 'veth', 'peer', 'name', 'p0', 'netns', SWITCH_NAMESPACE);
  runIp('-n', SWITCH_NAMESPACE, 'link', 'set', 'p0', 'master', 'sw', 'up');
  runIp('addr', 'add', `${address}/24`, 'dev', 'eth');
  runIp('link', 'set', 'eth', 'up');
  return address;
}

export class SimulatedMachine {
  readonly name: string;
  #address: string;
  readonly #networkPrefix: string;
  readonly #namespace: string;
  readonly #switchPort: string;
  readonly #directory: string;
  readonly #runningProcesses = new Set<ChildProcess>();

  /** `directory` is the parent directory that all machines share. `networkPrefix` has the first three octets. */
  constructor(number: number, directory: string, networkPrefix: string) {
    this.#networkPrefix = networkPrefix;
    this.name = `m${number}`;
    this.#address = `${networkPrefix}.${10 + number}`;
    this.#namespace = `cc${process.pid}m${number}`;
    this.#switchPort = `p${number}`;
    this.#directory = join(directory, this.name);
    for (const subdirectory of ['lib', 'home']) mkdirSync(join(this.#directory, subdirectory), { recursive: true });
    cpSync('/etc', join(this.#directory, 'etc'), { recursive: true, verbatimSymlinks: true, filter: isCopiedFromHost });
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

  /** Maps a path below this machine's /etc, /var/lib or /root to its location on the host. */
  hostPathOf(path: string): string {
    for (const [subdirectory, mountPoint] of PRIVATE_MOUNTS)
      if (path.startsWith(mountPoint)) return join(this.#directory, subdirectory, path.slice(mountPoint.length));
    throw new Error(`${path} is not in a private directory of ${this.name}`);
  }

  /** Starts Node.js with `args` on this machine, and writes `input` to its standard input. */
  start(args: readonly string[], input: string | null, env: NodeJS.ProcessEnv = {}): ChildProcess {
    return this.startProgram([process.execPath, ...args], input, env);
  }

  /** Starts any program on this machine, in its own mount namespace, and writes `input` to its standard input. */
  startProgram(command: readonly string[], input: string | null, env: NodeJS.ProcessEnv = {}): ChildProcess {
    const binds = PRIVATE_MOUNTS.flatMap(([, mountPoint]) => [
      ...SHARED_DIRECTORIES.filter((path) => path.startsWith(`${mountPoint}/`)).map(
        (path) => `mkdir -p "${this.hostPathOf(path)}" && mount --rbind "${path}" "${this.hostPathOf(path)}"`,
      ),
      `mount --rbind "${this.hostPathOf(mountPoint)}" ${mountPoint}`,
    ]);
    const script = [...binds, 'exec "$@"'].join(' && ');
    const child = spawn(
      'ip',
      ['netns', 'exec', this.#namespace, 'unshare', '--mount', 'sh', '-c', script, 'sh', ...command],
      { stdio: ['pipe', 'pipe', 'pipe', 'ipc'], env: { PATH: process.env['PATH'], HOME: '/root', ...env } },
    );
    this.#runningProcesses.add(child);
    child.once('exit', () => this.#runningProcesses.delete(child));
    // A process can exit without reading its input.
    child.stdin?.on('error', () => {}).end(input ?? '');
    return child;
  }

  /** Runs a process on this machine until it exits, and returns its output. @throws Error if the exit code is not 0 */
  async run(args: readonly string[], input: string | null = null, env: NodeJS.ProcessEnv = {}): Promise<string> {
    const child = this.start(args, input, env);
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream?.on('data', (chunk) => (output += chunk));
    const code = await new Promise((resolve) => child.once('close', resolve));
    if (code !== 0) throw new Error(`${this.name}: ${args.join(' ')} ended with ${code}: ${output}`);
    return output;
  }

  /**
   * Starts a long-running process, and resolves with its output once the output matches `expected`.
   * @throws Error if the process exits first
   */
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

  /** Connects or disconnects this machine's network cable. */
  setLinkUp(isUp: boolean): void {
    runIp('-n', SWITCH_NAMESPACE, 'link', 'set', this.#switchPort, isUp ? 'up' : 'down');
  }

  /**
   * Starts or stops dropping all packets to and from this machine. Unlike with a pulled cable, senders get no error.
   */
  setIsolated(isIsolated: boolean): void {
    runIp('-n', SWITCH_NAMESPACE, 'link', 'set', this.#switchPort, ...(isIsolated ? ['nomaster'] : ['master', 'sw']));
  }

  /** Drops this machine's packets to all addresses except `address`. `null` ends the partition. */
  setOnlyReachableAddress(address: string | null): void {
    const network = `${this.#networkPrefix}.0/24`;
    if (address !== null) runIp('-n', this.#namespace, 'route', 'replace', address, 'dev', 'eth');
    runIp('-n', this.#namespace, 'route', 'replace', ...(address ? ['blackhole', network] : [network, 'dev', 'eth']));
  }

  /** Replaces this machine's firewall rules with ones that silently drop all packets from `senders`. */
  dropPacketsFrom(senders: readonly SimulatedMachine[]): void {
    const rules = senders.map(({ address }) => `ip saddr ${address} drop;`).join(' ');
    const table = `table ip firewall { chain input { type filter hook input priority 0; ${rules} }; }`;
    runIp('netns', 'exec', this.#namespace, 'nft', `flush ruleset; ${table}`);
  }

  /** Adds a permanent ARP entry for `other`, because a failed ARP request would reveal a partition to this machine. */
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
    this.#address = `${this.#networkPrefix}.${host}`;
    runIp('-n', this.#namespace, 'addr', 'add', `${this.#address}/24`, 'dev', 'eth');
  }

  /** Sends a signal to all processes on this machine, and waits until they have exited. */
  async stop(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    for (const child of this.#runningProcesses) child.kill(signal);
    while (this.#runningProcesses.size > 0) await new Promise((resolve) => setTimeout(resolve, 20));
  }

  /** Simulates a power failure: kills this machine's processes without closing their connections. */
  async destroy(): Promise<void> {
    this.setIsolated(true);
    await this.stop('SIGKILL');
  }

  /** Limits this machine's outgoing bandwidth to `kbit` kbit/s, and queues excess packets. */
  limitBandwidth(kbit: number): void {
    const qdiscArgs = ['root', 'tbf', 'rate', `${kbit}kbit`, 'burst', '32kbit', 'latency', '400ms'];
    execFileSync('ip', ['netns', 'exec', this.#namespace, 'tc', 'qdisc', 'replace', 'dev', 'eth', ...qdiscArgs]);
  }

  removeBandwidthLimit(): void {
    execFileSync('ip', ['netns', 'exec', this.#namespace, 'tc', 'qdisc', 'del', 'dev', 'eth', 'root']);
  }

  /** Limits this machine's incoming bandwidth to `kbit` kbit/s. `null` ends the limit. */
  limitIncomingBandwidth(kbit: number | null): void {
    const qdisc = kbit === null ? ['pfifo'] : ['tbf', 'rate', `${kbit}kbit`, 'burst', '64kb', 'latency', '100ms'];
    execFileSync('tc', ['-n', SWITCH_NAMESPACE, 'qdisc', 'replace', 'dev', this.#switchPort, 'root', ...qdisc]);
  }

  async remove(): Promise<void> {
    await this.stop('SIGKILL');
    runIp('netns', 'del', this.#namespace);
  }
}
