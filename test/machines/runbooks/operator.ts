/** The manual's reader, ann, who has a shell on five simulated machines with the addresses of the manual's examples. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { sumFileSizes } from '../../../node/process/setup/data-directory.js';
import { DISK_PROBE_FILE } from '../../../node/storage/node-files.js';
import { projectRoot } from '../../mutations/project-files.js';
import { print, verify } from '../../support/report.js';
import { until } from '../../support/until.js';
import { DIST_DIRECTORY, type SimulatedMachine } from '../machine.js';
import { CLI_SCRIPT, NODE_SCRIPT, parseInvitation, SimulatedSite } from '../site.js';
import { LARGE_FILES } from './file-contents.js';

/** Ann's home directory, in which all commands run. It is in a directory that each machine has for itself. */
export const HOME = '/var/lib/ann';
/** The records of the nodes that the simulated service manager runs as root. */
const RECORDS = '/root/.local/state/concord/data-paths/*';
export const DATA_DIRECTORY = '/var/lib/concord';
const STORED_DATA_SCRIPT = join(DIST_DIRECTORY, 'test/machines/runbooks/stored-data.js');
const SETUP_CERTIFICATES = ['cert', 'key', 'ca'].map((name) => `/etc/concord/certificates/${name}.pem`);
const JOURNAL = '/var/lib/concord-node.journal';
const TIMEOUT_MS = 120_000;
const RETRY_DELAY_MS = 300;

export class Operator {
  readonly #site = new SimulatedSite('10.0.0');
  readonly #programs = mkdtempSync(join(tmpdir(), 'bin-'));
  readonly m1 = this.#addMachine();
  readonly m2 = this.#addMachine();
  readonly m3 = this.#addMachine();
  readonly m4 = this.#addMachine();
  readonly m5 = this.#addMachine();
  readonly machines = [this.m1, this.m2, this.m3, this.m4, this.m5];
  /** The number of rounds of data that the cluster must hold. See `stored-data.ts`. */
  storedRounds = 0;
  /** The rounds that also have large files. */
  #largeRounds: number[] = [];

  constructor() {
    for (const [name, path] of Object.entries({ node: process.execPath, concord: CLI_SCRIPT }))
      symlinkSync(path, join(this.#programs, name));
    symlinkSync(NODE_SCRIPT, join(this.#programs, 'concord-node'));
    // `setup` takes this directory as the sign of systemd. /run is private to the scenario.
    mkdirSync('/run/systemd/system', { recursive: true });
  }

  #addMachine(): SimulatedMachine {
    const machine = this.#site.addMachine();
    // All users have the only ID that the user namespace maps.
    const users = Object.entries({ root: '/root', ann: HOME, concord: '/' });
    for (const [path, text] of Object.entries({
      '/etc/passwd': users.map(([name, home]) => `${name}:x:0:0::${home}:/bin/sh\n`).join(''),
      '/etc/nsswitch.conf': 'passwd: files\ngroup: files\nhosts: files\n',
    })) {
      // The copy can be a symbolic link to a file of the host.
      rmSync(machine.hostPathOf(path), { force: true });
      writeFileSync(machine.hostPathOf(path), text);
    }
    for (const path of [HOME, '/etc/systemd/system']) mkdirSync(machine.hostPathOf(path), { recursive: true });
    return machine;
  }

  #spawn(machine: SimulatedMachine, command: string): ChildProcess {
    const standIns = join(projectRoot(), 'test/machines/runbooks/bin');
    const env = { PATH: `${standIns}:${this.#programs}:${process.env['PATH']}`, HOME, USER: 'ann', TMPDIR: tmpdir() };
    return machine.startProgram(['bash', '--norc', '-c', `cd && unset NODE_CHANNEL_FD\n${command}`], null, env);
  }

  async #execute(machine: SimulatedMachine, command: string): Promise<{ code: unknown; output: string }> {
    const child = this.#spawn(machine, command);
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream?.on('data', (chunk) => (output += chunk));
    const [code] = await once(child, 'close', { signal: AbortSignal.timeout(TIMEOUT_MS) }).catch(() => ['a timeout']);
    return { code, output };
  }

  /** Runs a shell command, and returns its output. @throws Error if it ends with another exit code */
  async run(machine: SimulatedMachine, command: string, expectedCode = 0): Promise<string> {
    print(`${machine.name}$ ${command}`);
    const { code, output } = await this.#execute(machine, command);
    if (code !== expectedCode) throw new Error(`${machine.name}: \`${command}\` ended with ${code}: ${output}`);
    process.stdout.write(output);
    return output;
  }

  /** Starts a command that runs a node in the foreground, and waits until it listens. `data` is relative to `HOME`. */
  async startNode(machine: SimulatedMachine, command: string, data: string): Promise<void> {
    print(`${machine.name}$ ${command}`);
    const log = machine.hostPathOf(join(HOME, data, 'node.log'));
    rmSync(log, { force: true });
    const child = this.#spawn(machine, `exec ${command}`);
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream?.on('data', (chunk) => (output += chunk));
    let isClosed = false;
    child.once('close', () => (isClosed = true));
    const isListening = () => existsSync(log) && readFileSync(log, 'utf8').includes('"listening"');
    await until('the node listens', () => isClosed || isListening(), undefined, TIMEOUT_MS);
    if (isClosed) throw new Error(`${machine.name}: \`${command}\` ended with ${child.exitCode}: ${output}`);
  }

  /** Repeats a command until it succeeds and its output contains `expected`. */
  async awaitOutput(machine: SimulatedMachine, command: string, expected: string): Promise<void> {
    const deadline = performance.now() + TIMEOUT_MS;
    for (;;) {
      const { code, output } = await this.#execute(machine, command);
      if (code === 0 && output.includes(expected)) return print(`✓ ${command}: ${expected}`);
      if (performance.now() > deadline) throw new Error(`\`${command}\` never printed "${expected}": ${output}`);
      await sleep(RETRY_DELAY_MS);
    }
  }

  /** Runs the line that `setup` or `invite` has printed in `output` on each machine. Returns the last one's output. */
  async join(output: string, ...machines: SimulatedMachine[]): Promise<string> {
    let joined = '';
    for (const machine of machines)
      joined = await this.run(machine, `echo ${parseInvitation(output)} | sudo concord-node setup`);
    return joined;
  }

  /** Sets up n1 to n3 on m1 to m3, and stores data. */
  async setUpCluster(): Promise<void> {
    await this.join(await this.run(this.m1, 'sudo concord-node setup'), this.m2, this.m3);
    await this.checkCluster(this.m1);
  }

  /** Stops a machine's node as a crash would. */
  async crash(machine: SimulatedMachine): Promise<void> {
    await this.run(machine, 'sudo systemctl kill --signal=KILL concord-node');
  }

  /** Runs `reset`, and checks that it leaves nothing behind. */
  async reset(machine: SimulatedMachine, flags = '--yes'): Promise<void> {
    await this.run(machine, `sudo concord-node reset ${flags}`);
    await this.checkIsReset(machine);
  }

  async checkIsReset(machine: SimulatedMachine): Promise<void> {
    const { output } = await this.#execute(machine, `find /etc/concord ${DATA_DIRECTORY} ${RECORDS} 2>/dev/null`);
    verify(output === '', `${machine.name} has no files of a node ${output.replaceAll('\n', ' ')}`);
  }

  /** Checks the data of all earlier rounds through the node at `address`, and stores another round. */
  async checkData(machine: SimulatedMachine, address: string, certificates: readonly string[] = []): Promise<void> {
    await machine.run([STORED_DATA_SCRIPT, `${this.storedRounds}`, this.#largeRounds.join(), address, ...certificates]);
    print(`✓ the cluster has its ${this.storedRounds++} rounds of data, and accepts more`);
  }

  /** Like `checkData`, for a cluster that `setup` created. It does not wait for nodes that are down. */
  readBack(machine: SimulatedMachine): Promise<void> {
    return this.checkData(machine, '127.0.0.1:7101', SETUP_CERTIFICATES);
  }

  /** Like `readBack`, but the new round also has files that take a minute to cross a slow link. */
  storeLargeFiles(machine: SimulatedMachine): Promise<void> {
    this.#largeRounds.push(this.storedRounds);
    return this.readBack(machine);
  }

  /** True if the machine's disk holds at least as many bytes of file contents as all large files have. */
  hasLargeFiles(machine: SimulatedMachine): boolean {
    const bytes = sumFileSizes(machine.hostPathOf(`${DATA_DIRECTORY}/files`));
    return bytes >= this.#largeRounds.length * LARGE_FILES.count * LARGE_FILES.bytes;
  }

  /** Checks the data and the health of a cluster that `setup` created, through the node on `machine`. */
  async checkCluster(machine: SimulatedMachine): Promise<void> {
    await this.readBack(machine);
    await this.awaitOutput(machine, 'sudo concord health', 'healthy');
  }

  /** Waits until the node in `data` has been idle at some time, which is when it writes its disk probe. */
  async awaitIdle(machine: SimulatedMachine, data = DATA_DIRECTORY): Promise<void> {
    const probe = machine.hostPathOf(join(data, DISK_PROBE_FILE));
    await until(`the node in ${data} on ${machine.name} is idle`, () => existsSync(probe), undefined, TIMEOUT_MS);
  }

  /** The machines whose service has been started and not stopped. */
  get activeMachines(): SimulatedMachine[] {
    return this.machines.filter((machine) => existsSync(machine.hostPathOf('/var/lib/concord-node.pid')));
  }

  /** Prints what the services wrote to their standard streams, to explain a failure. */
  printJournals(): void {
    for (const machine of this.machines) {
      const path = machine.hostPathOf(JOURNAL);
      if (existsSync(path)) print(`--- ${machine.name}\n${readFileSync(path, 'utf8').slice(-1500)}`);
    }
  }
}
