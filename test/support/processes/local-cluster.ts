/** Helpers for supervisor tests: a cluster of stub nodes in its own directory, its CLI clients, and its processes. */
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { ConcordError, type ErrorCode } from '../../../protocol/errors.js';
import { type AttachOptions, attachOrStartSupervisor, stopLocalCluster } from '../../../tui/supervisor/attach.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import type { LocalNode, ProcessState, Supervisor } from '../../../tui/supervisor/types.js';
import { findProcesses, type ProcessInfo } from './process-table.js';

const STUB_NODE_PATH = fileURLToPath(new URL('./stub-node.js', import.meta.url));
const STUB_CLI_PATH = fileURLToPath(new URL('./stub-terminal.js', import.meta.url));

/** Timeout for a condition, in ms. Longer than any step takes on a busy machine. */
const WAIT_TIMEOUT_MS = 30_000;

/** The node states of a healthy three-node cluster. */
export const ALL_RUNNING = { n1: 'running', n2: 'running', n3: 'running' } as const;

/** Owns every process and file that a supervisor test creates, and cleans them up. */
export class LocalCluster implements AsyncDisposable {
  /** The test's directory, which contains the configuration, the data and temporary files. */
  readonly home: string;
  readonly data: string;
  readonly config: string;
  /** The addresses of n1, n2 and n3. */
  readonly addresses: readonly string[];
  /** A free address for a node that is added later. */
  readonly spareAddress: string;
  readonly #supervisors: Supervisor[] = [];
  readonly #cliProcesses: ChildProcess[] = [];
  readonly #originalTmpdir = tmpdir();

  private constructor(home: string, addresses: readonly string[]) {
    this.home = home;
    this.addresses = addresses.slice(0, -1);
    this.spareAddress = addresses.at(-1) ?? '';
    this.data = join(home, 'data');
    this.config = join(home, 'cluster.yaml');
    // Redirect temporary clusters to this test's directory, so that leftovers are visible and other tests' files are
    // untouched.
    Object.assign(process.env, { TMPDIR: home });
  }

  static async create(options: { grace_ms?: number } = {}): Promise<LocalCluster> {
    const home = realpathSync(mkdtempSync(join(tmpdir(), 'keeper-test-')));
    const cluster = new LocalCluster(home, await findFreeAddresses(4));
    cluster.configure(['n1', 'n2', 'n3'], options.grace_ms);
    return cluster;
  }

  /** Writes the configuration file with the given nodes. A fourth node gets the spare address. */
  configure(ids: readonly string[], grace_ms = 5000, cluster = 'test'): void {
    const nodes = ids.map((id, i) => `  ${id}: ${this.addresses[i] ?? this.spareAddress}\n`).join('');
    const text = `version: 1\ncluster: ${cluster}\ndata: ./data\nnodes:\n${nodes}stop_grace_ms: ${grace_ms}\n`;
    writeFileSync(this.config, text);
  }

  /** Makes a stub node misbehave from its next start on. */
  setStubBehaviour(
    id: string,
    behaviour: 'stubborn' | 'refuses' | 'stranger' | 'removed' | 'throws' | 'silent' | '',
  ): void {
    mkdirSync(join(this.data, id), { recursive: true });
    writeFileSync(join(this.data, id, 'stub'), behaviour);
  }

  /** Attaches this process to the supervisor as a client. */
  async attach(options: Partial<AttachOptions> = {}): Promise<Supervisor> {
    const supervisor = await attachOrStartSupervisor(this.#attachOptions(options));
    this.#supervisors.push(supervisor);
    return supervisor;
  }

  /** Attaches to the supervisor and waits until all nodes are running. */
  async up(options: Partial<AttachOptions> = {}): Promise<Supervisor> {
    const supervisor = await this.attach(options);
    await waitForStates(supervisor, ALL_RUNNING);
    return supervisor;
  }

  /** Starts a stub CLI client in its own process. Resolves when that client has attached. */
  async startCli(
    options: Partial<AttachOptions> = {},
  ): Promise<{ process: ChildProcess; nodes: LocalNode[]; cluster: string }> {
    const child = spawn(process.execPath, [STUB_CLI_PATH, JSON.stringify(this.#attachOptions(options))], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    this.#cliProcesses.push(child);
    const line = await new Promise<string>((resolve) => child.stdout.once('data', (data) => resolve(String(data))));
    return { process: child, ...JSON.parse(line) };
  }

  async down(): Promise<boolean> {
    return stopLocalCluster({ config: this.config });
  }

  /** The supervisor and node processes that are running for this test. */
  get processes(): ProcessInfo[] {
    return findProcesses(`${this.home}/`).filter(({ command }) => !command.includes(STUB_CLI_PATH));
  }

  get supervisors(): ProcessInfo[] {
    return this.processes.filter(({ command }) => command.includes('supervisor-main.js'));
  }

  get nodes(): ProcessInfo[] {
    return this.processes.filter(({ command }) => command.includes(STUB_NODE_PATH) && command.includes('--keeper-fd'));
  }

  /** Resolves when all supervisor and node processes of this test have exited. */
  async waitUntilStopped(): Promise<void> {
    await until('no process is left', () => this.processes.length === 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const terminal of this.#cliProcesses) terminal.kill('SIGKILL');
    await Promise.all(this.#supervisors.map((supervisor) => supervisor.detach()));
    // Processes remain only after a failed test. Each of them has this test's own directory in its command line.
    for (const { pid } of [...this.supervisors, ...this.processes]) {
      try {
        process.kill(pid, 'SIGKILL');
      } catch {
        // The process has already exited.
      }
    }
    await this.waitUntilStopped();
    Object.assign(process.env, { TMPDIR: this.#originalTmpdir });
    rmSync(this.home, { recursive: true });
  }

  #attachOptions(options: Partial<AttachOptions>): AttachOptions {
    return { config: this.config, temp: false, nodeProgram: STUB_NODE_PATH, ...options };
  }
}

/** Resolves when the supervisor reports the given node states. */
export async function waitForStates(
  supervisor: Supervisor,
  states: Readonly<Record<string, ProcessState>>,
): Promise<void> {
  const wanted = Object.entries(states);
  const describeStates = () =>
    supervisor.nodes.map(({ id, state, reason }) => `${id} ${state} ${reason}`.trimEnd()).join(', ');
  await until(
    () => `${JSON.stringify(states)}; found ${describeStates()}`,
    () => wanted.every(([id, state]) => nodeOf(supervisor, id).state === state),
  );
}

/** Returns a node's state as the supervisor last reported it. */
export function nodeOf(supervisor: Supervisor, id: string): LocalNode {
  const match = supervisor.nodes.find((node) => node.id === id);
  if (match === undefined) throw new Error(`no node ${id}`);
  return match;
}

/**
 * Polls until the condition is true.
 *  @throws Error with the description if the wait times out
 */
export async function until(description: string | (() => string), condition: () => boolean): Promise<void> {
  const deadline = performance.now() + WAIT_TIMEOUT_MS;
  while (!condition()) {
    if (performance.now() > deadline)
      throw new Error(`timed out waiting until: ${typeof description === 'string' ? description : description()}`);
    await sleep(5);
  }
}

/** Creates a `LocalCluster` for each test of a suite, and cleans it up afterwards. */
export function useLocalCluster(onCreated: (cluster: LocalCluster) => void): void {
  let cluster: LocalCluster;
  beforeEach(async () => {
    cluster = await LocalCluster.create();
    onCreated(cluster);
  });
  afterEach(async () => {
    await cluster[Symbol.asyncDispose]();
  });
}

/** Asserts that a promise rejects with a `ConcordError` of the given code, and returns the error. */
export async function expectRejection(promise: Promise<unknown>, code: ErrorCode): Promise<ConcordError> {
  const outcome = await promise.then(
    () => null,
    (error: unknown) => error,
  );
  expect(outcome).to.be.instanceOf(ConcordError);
  expect(outcome).to.have.property('code', code);
  return outcome as ConcordError;
}
