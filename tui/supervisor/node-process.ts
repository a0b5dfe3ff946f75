/** Controls the process of one local node: its states, and the actions that move between them. */

import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, rmSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import type { NumericSettings } from '../../protocol/config/numeric-settings.js';
import { ENV_VAR_PREFIX, toFlagName } from '../../protocol/config/settings.js';
import { ConcordError, type ErrorCode, isErrorCode } from '../../protocol/errors.js';
import { createDirectory } from '../../protocol/platform/durable-directory.js';
import { SECRET_VARIABLES } from '../../protocol/secrets/secret-text.js';
import { readJsonLines } from './ipc.js';
import { openLog, readLastError } from './log-file.js';
import { type LocalNodeRegistry, SUPERVISOR_FILES } from './node-registry.js';
import { assertPortFree } from './ports.js';
import { findOrphan, stopOrphanedNode } from './processes.js';
import type { FaultMode, LocalNode, NodeAction, ProcessState } from './types.js';

/** `start` fails after this time, but the node keeps running and may still become ready after reading a long log. */
const READY_TIMEOUT_MS = 60_000;

const FAULT_FLAGS: Readonly<Record<FaultMode, readonly string[]>> = {
  off: [],
  on: ['--faults'],
  'hold-writes': ['--faults-hold-writes'],
};

export interface NodeProcessOptions {
  readonly id: string;
  readonly address: string;
  readonly http: string | null;
  /** Absolute path of the node's data directory. */
  readonly dataDirectory: string;
  readonly cluster: string;
  /** `--peers n1=127.0.0.1:7101,n2=...` for an initial member, or `--join 127.0.0.1:7101,...` for a later one. */
  readonly joinArgs: readonly [flag: '--peers' | '--join', members: string];
  readonly script: string;
  readonly faults: FaultMode;
  readonly settings: NumericSettings;
  readonly zone?: string;
  /** The file in which the nodes of a temporary cluster share its skipped time. */
  readonly skippedTimeFile?: string | undefined;
  /** Time between SIGTERM and SIGKILL when the node is stopped. */
  readonly grace_ms: number;
}

/** One run of a node, from the request to start it until its process exits. */
interface ProcessRun {
  child: ChildProcess | null;
  /** The state to enter when the process exits on request; null while an exit would be a failure. */
  expectedExitState: 'stopped' | 'killed' | null;
  reportedError: { readonly code: ErrorCode; readonly message: string } | null;
  readonly ready: PromiseWithResolvers<void>;
  readonly exited: PromiseWithResolvers<void>;
}

export class NodeProcess {
  readonly #options: NodeProcessOptions;
  readonly #registry: LocalNodeRegistry;
  readonly #onStatusChange: () => void;
  #state: ProcessState = 'stopped';
  #stateReason = '';
  #currentRun: ProcessRun | null = null;
  #isShuttingDown = false;

  constructor(options: NodeProcessOptions, registry: LocalNodeRegistry, onStatusChange: () => void) {
    this.#options = options;
    this.#registry = registry;
    this.#onStatusChange = onStatusChange;
  }

  get status(): LocalNode {
    const { id, address, dataDirectory } = this.#options;
    return {
      id,
      address,
      data: dataDirectory,
      state: this.#state,
      pid: this.#currentRun?.child?.pid ?? null,
      reason: this.#stateReason,
    };
  }

  /** Resolves when the process has reached the state that the action leads to. @throws ConcordError */
  async perform(action: NodeAction): Promise<LocalNode> {
    switch (action) {
      case 'start':
        await this.#start();
        break;
      case 'stop':
        await this.#stop();
        break;
      case 'kill':
        await this.#kill();
        break;
      case 'restart':
        if (this.#currentRun !== null) await this.#stop();
        await this.#start();
        break;
      case 'pause':
        this.#pause();
        break;
      case 'resume':
        this.#resume();
        break;
    }
    return this.status;
  }

  /** Stops the node permanently, so that no pending request restarts it. Resolves when the process has exited. */
  async retire(): Promise<void> {
    this.#isShuttingDown = true;
    if (this.#currentRun !== null) await this.#stop();
  }

  /** Stops this node's process if a dead supervisor left it running, as happens if the node was paused. */
  async stopOrphan(): Promise<void> {
    const orphan = findOrphan(this.#options.dataDirectory);
    if (orphan !== null) await stopOrphanedNode(orphan, this.#options.grace_ms);
    rmSync(join(this.#options.dataDirectory, SUPERVISOR_FILES.pid), { force: true });
  }

  /** @throws ConcordError PORT_TAKEN, START_FAILED */
  async checkPort(): Promise<void> {
    await assertPortFree(this.#options.id, this.#options.address);
  }

  async #start(): Promise<void> {
    if (this.#state === 'stopping') await this.#currentRun?.exited.promise;
    if (this.#isShuttingDown)
      throw this.#createError('STOPPING', 'cannot be started: the local cluster is shutting down');
    if (this.#currentRun !== null && this.#state === 'starting') return this.#currentRun.ready.promise;
    if (this.#currentRun !== null) throw this.#createError('ALREADY', `is already ${this.#state}`);
    const run: ProcessRun = {
      child: null,
      expectedExitState: null,
      reportedError: null,
      ready: Promise.withResolvers<void>(),
      exited: Promise.withResolvers<void>(),
    };
    this.#currentRun = run;
    this.#setState('starting');
    try {
      this.#registry.assertDataExists(this.#options.id, this.#options.dataDirectory);
      await this.checkPort();
      if (run.expectedExitState === null) this.#spawn(run);
      else this.#finishRun(run, run.expectedExitState, '');
    } catch (error) {
      run.child?.kill('SIGKILL');
      const failure =
        error instanceof ConcordError ? error : this.#createError('START_FAILED', (error as Error).message);
      this.#finishRun(run, 'failed', failure.message, failure);
    }
    const timeout = setTimeout(() => {
      run.ready.reject(
        this.#createError('START_FAILED', `is still not ready after ${READY_TIMEOUT_MS / 1000} s`, false),
      );
    }, READY_TIMEOUT_MS);
    await run.ready.promise.finally(() => clearTimeout(timeout));
  }

  async #stop(): Promise<void> {
    const run = this.#requireRun();
    run.expectedExitState ??= 'stopped';
    // A paused process handles SIGTERM only after it is resumed.
    if (this.#state === 'paused') run.child?.kill('SIGCONT');
    run.child?.kill('SIGTERM');
    this.#setState('stopping');
    const timeout = setTimeout(() => {
      run.expectedExitState = 'killed';
      this.#stateReason = `did not stop within ${this.#options.grace_ms} ms and was killed`;
      run.child?.kill('SIGKILL');
    }, this.#options.grace_ms);
    await run.exited.promise;
    clearTimeout(timeout);
  }

  async #kill(): Promise<void> {
    const run = this.#requireRun();
    run.expectedExitState = 'killed';
    run.child?.kill('SIGKILL');
    this.#setState('stopping');
    await run.exited.promise;
  }

  #pause(): void {
    const run = this.#requireRun();
    if (this.#state === 'paused') throw this.#createError('ALREADY', 'is already paused');
    if (this.#state !== 'running') throw this.#createError('NOT_RUNNING', `cannot be paused: it is ${this.#state}`);
    run.child?.kill('SIGSTOP');
    this.#setState('paused');
  }

  #resume(): void {
    const run = this.#requireRun();
    if (this.#state !== 'paused') throw this.#createError('ALREADY', `is not paused: it is ${this.#state}`);
    run.child?.kill('SIGCONT');
    this.#setState('running');
  }

  #requireRun(): ProcessRun {
    if (this.#currentRun === null) throw this.#createError('NOT_RUNNING', `is not running: it is ${this.#state}`);
    return this.#currentRun;
  }

  #spawn(run: ProcessRun): void {
    const { id, address, http, dataDirectory, cluster, joinArgs, script, faults, settings, zone = '' } = this.#options;
    createDirectory(dataDirectory);
    const logFile = join(dataDirectory, SUPERVISOR_FILES.log);
    const { fd: log, size: logOffset } = openLog(logFile);
    const args = ['--id', id, '--listen', address, '--data', dataDirectory, '--cluster', cluster, ...joinArgs];
    if (http !== null) args.push('--http', http);
    if (zone !== '') args.push('--zone', zone);
    if (this.#options.skippedTimeFile) args.push('--skipped-time-file', this.#options.skippedTimeFile);
    args.push(...toSettingFlags(settings), ...FAULT_FLAGS[faults], '--owner-only');
    // Detached, so that Ctrl-C in a terminal does not reach the node. The node reports readiness on file descriptor 3,
    // and detects the supervisor's death when that pipe closes.
    const child = spawn(
      process.execPath,
      [...heapFlags(settings.memory_budget ?? null), script, ...args, '--keeper-fd', '3'],
      {
        detached: true,
        cwd: dataDirectory,
        env: nodeEnvironment(),
        stdio: ['ignore', log, log, 'pipe'],
      },
    );
    closeSync(log);
    run.child = child;
    child.on('error', (error) => {
      if (child.pid === undefined) this.#finishRun(run, 'failed', `failed to start: ${error.message}`);
    });
    child.on('close', (code, signal) => {
      if (run.expectedExitState !== null) this.#finishRun(run, run.expectedExitState, this.#stateReason);
      else if (run.reportedError?.code === 'REMOVED') this.#onRemovedFromCluster(run);
      else
        this.#finishRun(
          run,
          'failed',
          describeExit(code, signal, run.reportedError?.message ?? readLastError(logFile, logOffset)),
        );
    });
    if (child.pid === undefined) return;
    this.#writePidFile(child.pid);
    const pipe = child.stdio[3] as Socket;
    readJsonLines(
      pipe,
      (value) => this.#onMessage(run, value),
      () => pipe.destroy(),
    );
    this.#onStatusChange();
  }

  /** The pid file lets the next supervisor find an orphaned node. On a full disk, the node runs without one. */
  #writePidFile(pid: number): void {
    try {
      writeFileSync(join(this.#options.dataDirectory, SUPERVISOR_FILES.pid), `${pid}\n`);
    } catch {
      // A paused node without a pid file is still detected by its port.
    }
  }

  /** Handles a message from the node, which reports that it is ready or why it is about to exit. */
  #onMessage(run: ProcessRun, value: unknown): void {
    if (!(value instanceof Object)) return;
    if ('ready' in value) this.#onReady(run);
    else if ('error' in value && value.error instanceof Object) {
      const { code, message } = value.error as { code?: unknown; message?: unknown };
      run.reportedError = {
        code: typeof code === 'string' && isErrorCode(code) ? code : 'START_FAILED',
        message: typeof message === 'string' ? message : 'unknown',
      };
    }
  }

  #onReady(run: ProcessRun): void {
    if (this.#state !== 'starting') return;
    try {
      this.#registry.markHasBeenReady(this.#options.id);
    } catch (error) {
      run.reportedError = {
        code: 'START_FAILED',
        message: `cannot record the node's first start: ${(error as Error).message}`,
      };
      run.child?.kill('SIGTERM');
      return;
    }
    this.#setState('running');
    run.ready.resolve();
  }

  #onRemovedFromCluster(run: ProcessRun): void {
    this.#registry.markRemoved(this.#options.id);
    this.#finishRun(run, 'stopped', 'it was removed from the cluster');
  }

  #finishRun(run: ProcessRun, state: 'stopped' | 'killed' | 'failed', reason: string, error?: ConcordError): void {
    if (this.#currentRun !== run) return;
    this.#currentRun = null;
    rmSync(join(this.#options.dataDirectory, SUPERVISOR_FILES.pid), { force: true });
    this.#setState(state, reason);
    const problem = `failed to start: ${reason === '' ? `it was ${state}` : reason}`;
    run.ready.reject(error ?? this.#createError(run.reportedError?.code ?? 'START_FAILED', problem));
    run.exited.resolve();
  }

  #setState(state: ProcessState, reason = ''): void {
    this.#state = state;
    this.#stateReason = reason;
    this.#onStatusChange();
  }

  #createError(code: ErrorCode, problem: string, definite = true): ConcordError {
    return new ConcordError(code, `${this.#options.id} ${problem}`, { definite, details: { node: this.#options.id } });
  }
}

function toSettingFlags(settings: NumericSettings): string[] {
  return Object.entries(settings).flatMap(([name, value]) => [toFlagName(name), `${value}`]);
}

function describeExit(code: number | null, signal: NodeJS.Signals | null, detail: string): string {
  const cause = signal === null ? `exited unexpectedly with code ${code}` : `was terminated by ${signal}`;
  return detail === '' ? cause : `${cause}: ${detail}`;
}

/**
 * V8 does no full garbage collection below this heap size. A node mostly allocates Buffers, which would otherwise
 * trigger one every few megabytes, several times per second under load. Must match the second line of node/main.ts.
 */
const INITIAL_HEAP_MIB_MAX = 64;
/** The heap size flags of a node are limited to this share of its memory budget. */
const HEAP_BUDGET_SHARE = 1 / 4;

/** If the memory budget allows semi-spaces of this size, V8 chooses their size. The young generation takes up to 3. */
const SEMI_SPACE_MIB_MAX = 16;

/** Node.js flags for a memory budget in bytes (null: the default). They must be set before the process starts. */
export function heapFlags(memory_budget: number | null): string[] {
  const mib = Math.floor(((memory_budget ?? Number.POSITIVE_INFINITY) * HEAP_BUDGET_SHARE) / 2 ** 20);
  const clamp = (limit: number) => Math.min(Math.max(mib, 1), limit);
  const semiSpace = clamp(SEMI_SPACE_MIB_MAX);
  // Only a small budget gets the flag, because extra flags make V8 reject the node's code cache.
  return [
    `--initial-old-space-size=${clamp(INITIAL_HEAP_MIB_MAX)}`,
    ...(semiSpace < SEMI_SPACE_MIB_MAX ? [`--max-semi-space-size=${semiSpace}`] : []),
  ];
}

/**
 * Returns this process's environment plus defaults that suit a node. Concord's settings are removed because a local
 * node is configured only by its command line, and the user's secret because it is not meant for nodes.
 */
export function nodeEnvironment(): NodeJS.ProcessEnv {
  const isExcluded = (name: string) => name.startsWith(ENV_VAR_PREFIX) || SECRET_VARIABLES.includes(name);
  return {
    UV_THREADPOOL_SIZE: '8',
    /** By default, glibc gives each thread its own arena, which rarely returns memory to the system. */
    MALLOC_ARENA_MAX: '2',
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !isExcluded(name))),
    /** Node.js would read these certificates at every start, and a local node needs none. */
    NODE_EXTRA_CA_CERTS: undefined,
  };
}
