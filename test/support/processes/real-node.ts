/** Controls one real `concord-node` process and reads its log. */
import { type ChildProcess, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { NodeEvent } from '../../../node/stats/node-event.js';
import { heapFlags, nodeEnvironment } from '../../../tui/supervisor/node-process.js';
import { until } from '../until.js';
import { readResidentBytes } from './process-table.js';
import { NODE_PROGRAM } from './programs.js';

const LOG_TAIL_LINES = 40;

/** The settings with which a test starts a node. */
export interface RealNodeSettings {
  readonly id: string;
  readonly listen: string;
  /** The node's data directory. */
  readonly data: string;
  readonly cluster: string;
  /**
   * All initial members, as "n1=127.0.0.1:7101,...". For a joining node, the address of any member, as
   * "127.0.0.1:7101".
   */
  readonly peers: string;
  /** Additional `concord-node` flags. */
  readonly flags: readonly string[];
  /** Node.js runtime flags, in addition to those that every node gets. */
  readonly runtime: readonly string[];
  /** Path of the node's executable, to run another release. Default: this build. */
  readonly main?: string;
}

/** How a node process exited. */
export interface NodeExit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stderr: string;
}

/** A line of a node's log: the event name and its fields. */
export interface NodeLogLine {
  /** Timestamp in ISO 8601 format. */
  readonly time: string;
  readonly msg: NodeEvent | 'fatal error' | 'log not reopened';
  readonly [field: string]: unknown;
}

/** Running node processes, which are killed when this process exits. */
const runningNodes = new Set<ChildProcess>();
process.on('exit', () => {
  for (const child of runningNodes) child.kill('SIGKILL');
});

/** A node process that tests can start, stop, kill and pause. */
export class RealNode {
  readonly plan: RealNodeSettings;
  #child: ChildProcess | null = null;
  #ended: Promise<NodeExit> = Promise.resolve({ code: null, signal: null, stderr: '' });
  #stderr = '';
  #isPaused = false;

  constructor(plan: RealNodeSettings) {
    this.plan = plan;
  }

  get id(): string {
    return this.plan.id;
  }

  get pid(): number {
    return this.#child?.pid ?? 0;
  }

  /** True if the process is running and not paused. */
  get isActive(): boolean {
    return this.#child !== null && !this.#isPaused;
  }

  /** Resolves when the most recently started process exits. */
  get ended(): Promise<NodeExit> {
    return this.#ended;
  }

  /**
   * Starts the node and resolves when it listens.
   *  @throws Error with the node's stderr if it exits instead
   */
  async start(plan: Partial<RealNodeSettings> = {}): Promise<void> {
    if (this.#child !== null) throw new Error(`${this.id} is already running`);
    const { id, listen, data, cluster, peers, flags, runtime, main = NODE_PROGRAM } = { ...this.plan, ...plan };
    const args = ['--id', id, '--listen', listen, '--data', data, '--cluster', cluster, ...flags];
    args.push(peers.includes('=') ? '--peers' : '--join', peers);
    // The node exits when file descriptor 3 closes, so it cannot outlive the test process.
    const child = spawn(process.execPath, [...heapFlags(null), ...runtime, main, ...args, '--keeper-fd', '3'], {
      env: nodeEnvironment(),
      stdio: ['ignore', 'ignore', 'pipe', 'pipe'],
    });
    runningNodes.add(child);
    this.#child = child;
    this.#stderr = '';
    this.#isPaused = false;
    child.stderr?.on('data', (chunk) => {
      this.#stderr += chunk;
    });
    this.#ended = new Promise((resolve) => {
      child.on('close', (code, signal) => {
        runningNodes.delete(child);
        this.#child = null;
        resolve({ code, signal, stderr: this.#stderr });
      });
    });
    const supervisorPipe = child.stdio[3];
    const ready = new Promise<void>((resolve) => {
      supervisorPipe?.on('data', (line) => String(line).includes('"ready"') && resolve());
    });
    supervisorPipe?.on('error', () => {});
    const outcome = await Promise.race([ready, this.#ended]);
    if (outcome !== undefined) throw new Error(`${id} exited with code ${outcome.code}: ${outcome.stderr}`);
  }

  /**
   * Starts a node that is expected to exit, and returns how it exited.
   *  @throws Error if it keeps running
   */
  async startExpectingExit(plan: Partial<RealNodeSettings> = {}): Promise<NodeExit> {
    await this.start(plan).catch(() => {});
    await until(`${this.id} exits on its own`, () => this.#child === null);
    return this.#ended;
  }

  /** Sends SIGKILL and resolves when the process has exited. */
  kill(): Promise<NodeExit> {
    this.#child?.kill('SIGKILL');
    return this.#ended;
  }

  /** Sends SIGTERM and resolves when the process has exited. */
  stop(): Promise<NodeExit> {
    this.#child?.kill('SIGTERM');
    return this.#ended;
  }

  pause(): void {
    this.#isPaused = true;
    this.#child?.kill('SIGSTOP');
  }

  resume(): void {
    this.#isPaused = false;
    this.#child?.kill('SIGCONT');
  }

  /** The process's resident memory in bytes. On Linux, it excludes mapped files. */
  get memory_bytes(): number {
    return readResidentBytes(this.pid);
  }

  /** Reads the complete lines of the node's log, across all its restarts. */
  log(): NodeLogLine[] {
    let text = '';
    try {
      text = readFileSync(join(this.plan.data, 'node.log'), 'utf8');
    } catch {
      // The node has not created its log yet, or its data directory was deleted.
    }
    const lines = text.split('\n').filter((line) => line.endsWith('}'));
    return lines.map((line) => JSON.parse(line) as NodeLogLine);
  }

  /** Formats the node's state and last log lines, for the output of a failed test. */
  tail(): string {
    const lines = this.log()
      .slice(-LOG_TAIL_LINES)
      .map(({ time, msg, level: _, node: __, ...fields }) => `  ${time.slice(11)} ${msg} ${JSON.stringify(fields)}`);
    const state = this.#child === null ? 'down' : this.#isPaused ? 'paused' : `pid ${this.pid}`;
    return [`--- ${this.id} (${state}) ${this.#stderr}`.trimEnd(), ...lines].join('\n');
  }
}
