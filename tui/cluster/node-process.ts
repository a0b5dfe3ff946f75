/** One local node as a process: its states, and the verbs that lead from one to another. */
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, rmSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { createDirectory } from '../../protocol/durable-folder.js';
import { ConcordError, type ErrorCode, isErrorCode } from '../../protocol/errors.js';
import { ENV_VAR_PREFIX } from '../../protocol/settings.js';
import { createDeferred, type Deferred } from '../control-flow.js';
import type { LocalNodeSettings } from './config.js';
import { type LocalNodeRegistry, SUPERVISOR_FILES } from './known-nodes.js';
import { openLog, readLastError } from './log-file.js';
import { assertPortFree } from './ports.js';
import { findOrphan, stopOrphanedNode } from './processes.js';
import { readJsonLines } from './talk.js';
import type { FaultMode, LocalNode, NodeAction, ProcessState } from './types.js';

/** After this `start` is told that the node still is not ready. The node may get there yet: a long log takes time to read. */
const READY_TIMEOUT_MS = 60_000;

const FAULT_FLAGS: Readonly<Record<FaultMode, readonly string[]>> = {
  off: [],
  on: ['--faults'],
  'hold-writes': ['--faults-hold-writes'],
};

/** What a node is started with. */
export interface NodeProcessOptions {
  readonly id: string;
  readonly address: string;
  /** Where it answers HTTP; null: nowhere. */
  readonly http: string | null;
  /** Its own folder, absolute. */
  readonly data: string;
  readonly cluster: string;
  /** How it comes to its cluster: `--peers n1=127.0.0.1:7101,n2=...` of a first member, `--join 127.0.0.1:7101,...` of another. */
  readonly joinArgs: readonly [flag: '--peers' | '--join', members: string];
  /** The JavaScript file of the node. */
  readonly script: string;
  readonly faults: FaultMode;
  readonly settings: LocalNodeSettings;
  /** Default, also for '': none. */
  readonly zone?: string;
  /** Time to stop by itself before it is killed, ms. */
  readonly grace_ms: number;
}

/** From the order to start until the end of the process. */
interface ProcessRun {
  /** null before it is spawned. */
  child: ChildProcess | null;
  /** The state that an end of this process leads to by order; null while an end would be a failure. */
  exitState: 'stopped' | 'killed' | null;
  /** What the node itself said was wrong. */
  reportedError: { readonly code: ErrorCode; readonly message: string } | null;
  readonly ready: Deferred;
  readonly exited: Deferred;
}

/** A node that can be started, stopped and mistreated. */
export class NodeProcess {
  readonly #options: NodeProcessOptions;
  readonly #registry: LocalNodeRegistry;
  readonly #onStatusChange: () => void;
  #state: ProcessState = 'stopped';
  #reason = '';
  #run: ProcessRun | null = null;
  #isRetired = false;

  /** `changed` is called after each change of `view`. */
  constructor(options: NodeProcessOptions, registry: LocalNodeRegistry, onStatusChange: () => void) {
    this.#options = options;
    this.#registry = registry;
    this.#onStatusChange = onStatusChange;
  }

  get status(): LocalNode {
    const { id, address, data } = this.#options;
    return { id, address, data, state: this.#state, pid: this.#run?.child?.pid ?? null, reason: this.#reason };
  }

  /** Carries out a verb. Resolves when the process is in its new state. @throws ConcordError */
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
        if (this.#run !== null) await this.#stop();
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

  /** Stops the process, if there is one, for good: no order under way starts it again. Resolves when it is gone. */
  async retire(): Promise<void> {
    this.#isRetired = true;
    if (this.#run !== null) await this.#stop();
  }

  /** Ends the process that a dead keeper may have left in this node's place; a paused one cannot notice that death by itself. */
  async stopOrphan(): Promise<void> {
    const orphan = findOrphan(this.#options.data);
    if (orphan !== null) await stopOrphanedNode(orphan, this.#options.grace_ms);
    rmSync(join(this.#options.data, SUPERVISOR_FILES.pid), { force: true });
  }

  /** @throws ConcordError PORT_TAKEN, START_FAILED */
  async checkPort(): Promise<void> {
    await assertPortFree(this.#options.id, this.#options.address);
  }

  async #start(): Promise<void> {
    if (this.#state === 'stopping') await this.#run?.exited.promise;
    if (this.#isRetired) throw this.#createError('STOPPING', 'cannot be started: the local cluster is shutting down');
    if (this.#run !== null && this.#state === 'starting') return this.#run.ready.promise;
    if (this.#run !== null) throw this.#createError('ALREADY', `is already ${this.#state}`);
    const run: ProcessRun = {
      child: null,
      exitState: null,
      reportedError: null,
      ready: createDeferred(),
      exited: createDeferred(),
    };
    this.#run = run;
    this.#setState('starting');
    try {
      this.#registry.assertDataExists(this.#options.id, this.#options.data);
      await this.checkPort();
      if (run.exitState === null) this.#spawn(run);
      else this.#finishRun(run, run.exitState, '');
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
    run.exitState ??= 'stopped';
    // A paused process gets no SIGTERM before it goes on.
    if (this.#state === 'paused') run.child?.kill('SIGCONT');
    run.child?.kill('SIGTERM');
    this.#setState('stopping');
    const timeout = setTimeout(() => {
      run.exitState = 'killed';
      this.#reason = `did not stop within ${this.#options.grace_ms} ms and was killed`;
      run.child?.kill('SIGKILL');
    }, this.#options.grace_ms);
    await run.exited.promise;
    clearTimeout(timeout);
  }

  async #kill(): Promise<void> {
    const run = this.#requireRun();
    run.exitState = 'killed';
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
    if (this.#run === null) throw this.#createError('NOT_RUNNING', `is not running: it is ${this.#state}`);
    return this.#run;
  }

  #spawn(run: ProcessRun): void {
    const { id, address, http, data, cluster, joinArgs, script, faults, settings, zone = '' } = this.#options;
    createDirectory(data);
    const logFile = join(data, SUPERVISOR_FILES.log);
    const { fd: log, size: logOffset } = openLog(logFile);
    const args = ['--id', id, '--listen', address, '--data', data, '--cluster', cluster, ...joinArgs];
    if (http !== null) args.push('--http', http);
    if (zone !== '') args.push('--zone', zone);
    args.push(...toSettingFlags(settings), ...FAULT_FLAGS[faults]);
    // Detached: a session of its own, which no key pressed in a terminal reaches. Descriptor 3 tells us that it is ready; its end
    // tells the node that its keeper is gone.
    const child = spawn(process.execPath, [...heapFlags(settings.memory_budget), script, ...args, '--keeper-fd', '3'], {
      detached: true,
      cwd: data,
      env: nodeEnvironment(),
      stdio: ['ignore', log, log, 'pipe'],
    });
    closeSync(log);
    run.child = child;
    child.on('error', (error) => {
      if (child.pid === undefined) this.#finishRun(run, 'failed', `failed to start: ${error.message}`);
    });
    child.on('close', (code, signal) => {
      if (run.exitState !== null) this.#finishRun(run, run.exitState, this.#reason);
      else if (run.reportedError?.code === 'REMOVED') this.#onRemoved(run);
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

  /** For the next keeper, should this one die. On a full disk the node is worth more than the note. */
  #writePidFile(pid: number): void {
    try {
      writeFileSync(join(this.#options.data, SUPERVISOR_FILES.pid), `${pid}\n`);
    } catch {
      // A paused node without a note is found by its port.
    }
  }

  /** A line of the node: that it is ready, or why it is about to end. */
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
      this.#registry.markServed(this.#options.id);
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

  /** The cluster has let go of it, whoever asked for that. */
  #onRemoved(run: ProcessRun): void {
    this.#registry.markRemoved(this.#options.id);
    this.#finishRun(run, 'stopped', 'it was removed from the cluster');
  }

  #finishRun(run: ProcessRun, state: 'stopped' | 'killed' | 'failed', reason: string, error?: ConcordError): void {
    if (this.#run !== run) return;
    this.#run = null;
    rmSync(join(this.#options.data, SUPERVISOR_FILES.pid), { force: true });
    this.#setState(state, reason);
    const problem = `failed to start: ${reason === '' ? `it was ${state}` : reason}`;
    run.ready.reject(error ?? this.#createError(run.reportedError?.code ?? 'START_FAILED', problem));
    run.exited.resolve();
  }

  #setState(state: ProcessState, reason = ''): void {
    this.#state = state;
    this.#reason = reason;
    this.#onStatusChange();
  }

  #createError(code: ErrorCode, problem: string, definite = true): ConcordError {
    return new ConcordError(code, `${this.#options.id} ${problem}`, { definite, details: { node: this.#options.id } });
  }
}

/** `memory_budget` as `--memory-budget`, and so on. */
function toSettingFlags(settings: LocalNodeSettings): string[] {
  const defined = Object.entries(settings).filter(([, value]) => value !== null && value !== undefined);
  return defined.flatMap(([name, value]) => [`--${name.replaceAll('_', '-')}`, `${value}`]);
}

/** Why a process that nobody ended has ended. */
function describeExit(code: number | null, signal: NodeJS.Signals | null, detail: string): string {
  const cause = signal === null ? `exited unexpectedly with code ${code}` : `was terminated by ${signal}`;
  return detail === '' ? cause : `${cause}: ${detail}`;
}

/**
 * Most of what a node holds and drops are Buffers. V8 counts them to a heap that it thinks small and collects all of it for every few
 * megabytes, several times a second under load; below this it does not, MiB. As in the second line of node/main.ts.
 */
const INITIAL_HEAP_MIB_MAX = 64;
/** A node that is to make do with little memory gets a head start of this part of its budget. */
const HEAP_SHARE = 1 / 4;

/** What is young has three times this at most, MiB: V8's own measure, which is much beside a small budget. */
const SEMI_SPACE_MIB_MAX = 16;

/** Node.js flags for a memory budget in bytes (null: the default). They must be set before the process starts. */
export function heapFlags(memory_budget: number | null): string[] {
  const mib = Math.floor(((memory_budget ?? Number.POSITIVE_INFINITY) * HEAP_SHARE) / 2 ** 20);
  const clamp = (limit: number) => Math.min(Math.max(mib, 1), limit);
  const semiSpace = clamp(SEMI_SPACE_MIB_MAX);
  // With options that are none V8 does not take what it has compiled before (node/compiled.ts).
  return [
    `--initial-old-space-size=${clamp(INITIAL_HEAP_MIB_MAX)}`,
    ...(semiSpace < SEMI_SPACE_MIB_MAX ? [`--max-semi-space-size=${semiSpace}`] : []),
  ];
}

/** Its environment: what is set for this process, and else what suits a node. What a local node is told stands in its command line alone, and a secret is not for it. */
export function nodeEnvironment(): NodeJS.ProcessEnv {
  const isExcluded = (name: string) => name.startsWith(ENV_VAR_PREFIX) || name === 'CONCORD_SECRET';
  return {
    /** Node reads and writes files in this many threads at once. */
    UV_THREADPOOL_SIZE: '8',
    /** glibc gives each thread a heap of its own, from which hardly anything comes back. */
    MALLOC_ARENA_MAX: '2',
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !isExcluded(name))),
    /** Node would read these certificates at every start. A node needs none. */
    NODE_EXTRA_CA_CERTS: undefined,
  };
}
