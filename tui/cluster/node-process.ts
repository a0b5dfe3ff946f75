/** One local node as a process: its states, and the verbs that lead from one to another. */
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, rmSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { createDirectory } from '../../protocol/durable-folder.js';
import { ConcordError, type ErrorCode, isErrorCode } from '../../protocol/errors.js';
import { ENV_VAR_PREFIX } from '../../protocol/settings.js';
import { createDeferred, type Deferred } from '../control-flow.js';
import type { NodeSettings } from './config.js';
import { KEEPER_FILES, type KnownNodes } from './known-nodes.js';
import { lastError, openLog } from './log-file.js';
import { refuseTakenPort } from './ports.js';
import { endNode, leftoverOf } from './processes.js';
import { readLines } from './talk.js';
import type { FaultsTaken, LocalNode, NodeVerb, ProcessState } from './types.js';

/** After this `start` is told that the node still is not ready. The node may get there yet: a long log takes time to read. */
const READY_MS_MAX = 60_000;

const FAULT_FLAGS: Readonly<Record<FaultsTaken, readonly string[]>> = {
  off: [],
  on: ['--faults'],
  'hold-writes': ['--faults-hold-writes'],
};

/** What a node is started with. */
export interface NodePlan {
  readonly id: string;
  readonly address: string;
  /** Where it answers HTTP; null: nowhere. */
  readonly http: string | null;
  /** Its own folder, absolute. */
  readonly data: string;
  readonly cluster: string;
  /** How it comes to its cluster: `--peers n1=127.0.0.1:7101,n2=...` of a first member, `--join 127.0.0.1:7101,...` of another. */
  readonly way: readonly [flag: '--peers' | '--join', members: string];
  /** The JavaScript file of the node. */
  readonly program: string;
  readonly faults: FaultsTaken;
  readonly settings: NodeSettings;
  /** Default, also for '': none. */
  readonly zone?: string;
  /** Time to stop by itself before it is killed, ms. */
  readonly grace_ms: number;
}

/** From the order to start until the end of the process. */
interface Run {
  /** null before it is spawned. */
  child: ChildProcess | null;
  /** The state that an end of this process leads to by order; null while an end would be a failure. */
  ending: 'stopped' | 'killed' | null;
  /** What the node itself said was wrong. */
  error: { readonly code: ErrorCode; readonly message: string } | null;
  readonly ready: Deferred;
  readonly ended: Deferred;
}

/** A node that can be started, stopped and mistreated. */
export class NodeProcess {
  readonly #plan: NodePlan;
  readonly #known: KnownNodes;
  readonly #changed: () => void;
  #state: ProcessState = 'stopped';
  #reason = '';
  #run: Run | null = null;
  #retired = false;

  /** `changed` is called after each change of `view`. */
  constructor(plan: NodePlan, known: KnownNodes, changed: () => void) {
    this.#plan = plan;
    this.#known = known;
    this.#changed = changed;
  }

  get view(): LocalNode {
    const { id, address, data } = this.#plan;
    return { id, address, data, state: this.#state, pid: this.#run?.child?.pid ?? null, reason: this.#reason };
  }

  /** Carries out a verb. Resolves when the process is in its new state. @throws ConcordError */
  async order(verb: NodeVerb): Promise<LocalNode> {
    switch (verb) {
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
    return this.view;
  }

  /** Stops the process, if there is one, for good: no order under way starts it again. Resolves when it is gone. */
  async retire(): Promise<void> {
    this.#retired = true;
    if (this.#run !== null) await this.#stop();
  }

  /** Ends the process that a dead keeper may have left in this node's place; a paused one cannot notice that death by itself. */
  async clearLeftover(): Promise<void> {
    const left = leftoverOf(this.#plan.data);
    if (left !== null) await endNode(left, this.#plan.grace_ms);
    rmSync(join(this.#plan.data, KEEPER_FILES.pid), { force: true });
  }

  /** @throws ConcordError PORT_TAKEN, START_FAILED */
  async refuseTakenPort(): Promise<void> {
    await refuseTakenPort(this.#plan.id, this.#plan.address);
  }

  async #start(): Promise<void> {
    if (this.#state === 'stopping') await this.#run?.ended.promise;
    if (this.#retired) throw this.#refusal('STOPPING', 'cannot be started: the local cluster is shutting down');
    if (this.#run !== null && this.#state === 'starting') return this.#run.ready.promise;
    if (this.#run !== null) throw this.#refusal('ALREADY', `is already ${this.#state}`);
    const run: Run = { child: null, ending: null, error: null, ready: createDeferred(), ended: createDeferred() };
    this.#run = run;
    this.#enter('starting');
    try {
      this.#known.refuseLost(this.#plan.id, this.#plan.data);
      await this.refuseTakenPort();
      if (run.ending === null) this.#spawn(run);
      else this.#end(run, run.ending, '');
    } catch (error) {
      run.child?.kill('SIGKILL');
      const refusal = error instanceof ConcordError ? error : this.#refusal('START_FAILED', (error as Error).message);
      this.#end(run, 'failed', refusal.message, refusal);
    }
    const late = setTimeout(() => {
      run.ready.reject(this.#refusal('START_FAILED', `is still not ready after ${READY_MS_MAX / 1000} s`, false));
    }, READY_MS_MAX);
    await run.ready.promise.finally(() => clearTimeout(late));
  }

  async #stop(): Promise<void> {
    const run = this.#running();
    run.ending ??= 'stopped';
    // A paused process gets no SIGTERM before it goes on.
    if (this.#state === 'paused') run.child?.kill('SIGCONT');
    run.child?.kill('SIGTERM');
    this.#enter('stopping');
    const late = setTimeout(() => {
      run.ending = 'killed';
      this.#reason = `did not stop within ${this.#plan.grace_ms} ms and was killed`;
      run.child?.kill('SIGKILL');
    }, this.#plan.grace_ms);
    await run.ended.promise;
    clearTimeout(late);
  }

  async #kill(): Promise<void> {
    const run = this.#running();
    run.ending = 'killed';
    run.child?.kill('SIGKILL');
    this.#enter('stopping');
    await run.ended.promise;
  }

  #pause(): void {
    const run = this.#running();
    if (this.#state === 'paused') throw this.#refusal('ALREADY', 'is already paused');
    if (this.#state !== 'running') throw this.#refusal('NOT_RUNNING', `cannot be paused: it is ${this.#state}`);
    run.child?.kill('SIGSTOP');
    this.#enter('paused');
  }

  #resume(): void {
    const run = this.#running();
    if (this.#state !== 'paused') throw this.#refusal('ALREADY', `is not paused: it is ${this.#state}`);
    run.child?.kill('SIGCONT');
    this.#enter('running');
  }

  #running(): Run {
    if (this.#run === null) throw this.#refusal('NOT_RUNNING', `is not running: it is ${this.#state}`);
    return this.#run;
  }

  #spawn(run: Run): void {
    const { id, address, http, data, cluster, way, program, faults, settings, zone = '' } = this.#plan;
    createDirectory(data);
    const logFile = join(data, KEEPER_FILES.log);
    const { fd: log, size: before } = openLog(logFile);
    const words = ['--id', id, '--listen', address, '--data', data, '--cluster', cluster, ...way];
    if (http !== null) words.push('--http', http);
    if (zone !== '') words.push('--zone', zone);
    words.push(...settingFlags(settings), ...FAULT_FLAGS[faults]);
    // Detached: a session of its own, which no key pressed in a terminal reaches. Descriptor 3 tells us that it is ready; its end
    // tells the node that its keeper is gone.
    const child = spawn(
      process.execPath,
      [...heapFlags(settings.memory_budget), program, ...words, '--keeper-fd', '3'],
      {
        detached: true,
        cwd: data,
        env: nodeEnvironment(),
        stdio: ['ignore', log, log, 'pipe'],
      },
    );
    closeSync(log);
    run.child = child;
    child.on('error', (error) => {
      if (child.pid === undefined) this.#end(run, 'failed', `failed to start: ${error.message}`);
    });
    child.on('close', (code, signal) => {
      if (run.ending !== null) this.#end(run, run.ending, this.#reason);
      else if (run.error?.code === 'REMOVED') this.#leave(run);
      else this.#end(run, 'failed', endReason(code, signal, run.error?.message ?? lastError(logFile, before)));
    });
    if (child.pid === undefined) return;
    this.#notePid(child.pid);
    const pipe = child.stdio[3] as Socket;
    readLines(
      pipe,
      (value) => this.#told(run, value),
      () => pipe.destroy(),
    );
    this.#changed();
  }

  /** For the next keeper, should this one die. On a full disk the node is worth more than the note. */
  #notePid(pid: number): void {
    try {
      writeFileSync(join(this.#plan.data, KEEPER_FILES.pid), `${pid}\n`);
    } catch {
      // A paused node without a note is found by its port.
    }
  }

  /** A line of the node: that it is ready, or why it is about to end. */
  #told(run: Run, value: unknown): void {
    if (!(value instanceof Object)) return;
    if ('ready' in value) this.#serves(run);
    else if ('error' in value && value.error instanceof Object) {
      const { code, message } = value.error as { code?: unknown; message?: unknown };
      run.error = {
        code: typeof code === 'string' && isErrorCode(code) ? code : 'START_FAILED',
        message: typeof message === 'string' ? message : 'unknown',
      };
    }
  }

  #serves(run: Run): void {
    if (this.#state !== 'starting') return;
    try {
      this.#known.markBorn(this.#plan.id);
    } catch (error) {
      run.error = {
        code: 'START_FAILED',
        message: `cannot record the node's first start: ${(error as Error).message}`,
      };
      run.child?.kill('SIGTERM');
      return;
    }
    this.#enter('running');
    run.ready.resolve();
  }

  /** The cluster has let go of it, whoever asked for that. */
  #leave(run: Run): void {
    this.#known.markRemoved(this.#plan.id);
    this.#end(run, 'stopped', 'it was removed from the cluster');
  }

  #end(run: Run, state: 'stopped' | 'killed' | 'failed', reason: string, why?: ConcordError): void {
    if (this.#run !== run) return;
    this.#run = null;
    rmSync(join(this.#plan.data, KEEPER_FILES.pid), { force: true });
    this.#enter(state, reason);
    const what = `failed to start: ${reason === '' ? `it was ${state}` : reason}`;
    run.ready.reject(why ?? this.#refusal(run.error?.code ?? 'START_FAILED', what));
    run.ended.resolve();
  }

  #enter(state: ProcessState, reason = ''): void {
    this.#state = state;
    this.#reason = reason;
    this.#changed();
  }

  #refusal(code: ErrorCode, what: string, definite = true): ConcordError {
    return new ConcordError(code, `${this.#plan.id} ${what}`, { definite, details: { node: this.#plan.id } });
  }
}

/** `memory_budget` as `--memory-budget`, and so on. */
function settingFlags(settings: NodeSettings): string[] {
  const told = Object.entries(settings).filter(([, value]) => value !== null && value !== undefined);
  return told.flatMap(([name, value]) => [`--${name.replaceAll('_', '-')}`, `${value}`]);
}

/** Why a process that nobody ended has ended. */
function endReason(code: number | null, signal: NodeJS.Signals | null, said: string): string {
  const end = signal === null ? `exited unexpectedly with code ${code}` : `was terminated by ${signal}`;
  return said === '' ? end : `${end}: ${said}`;
}

/**
 * Most of what a node holds and drops are Buffers. V8 counts them to a heap that it thinks small and collects all of it for every few
 * megabytes, several times a second under load; below this it does not, MiB. As in the second line of node/main.ts.
 */
const HEAP_MIB_MAX = 64;
/** A node that is to make do with little memory gets a head start of this part of its budget. */
const HEAP_SHARE = 1 / 4;

/** What is young has three times this at most, MiB: V8's own measure, which is much beside a small budget. */
const YOUNG_MIB_MAX = 16;

/** Node.js flags for a memory budget in bytes (null: the default). They must be set before the process starts. */
export function heapFlags(memory_budget: number | null): string[] {
  const mib = Math.floor(((memory_budget ?? Number.POSITIVE_INFINITY) * HEAP_SHARE) / 2 ** 20);
  const atMost = (limit: number) => Math.min(Math.max(mib, 1), limit);
  const young = atMost(YOUNG_MIB_MAX);
  // With options that are none V8 does not take what it has compiled before (node/compiled.ts).
  return [
    `--initial-old-space-size=${atMost(HEAP_MIB_MAX)}`,
    ...(young < YOUNG_MIB_MAX ? [`--max-semi-space-size=${young}`] : []),
  ];
}

/** Its environment: what is set for this process, and else what suits a node. What a local node is told stands in its command line alone, and a secret is not for it. */
export function nodeEnvironment(): NodeJS.ProcessEnv {
  const isForOthers = (name: string) => name.startsWith(ENV_VAR_PREFIX) || name === 'CONCORD_SECRET';
  return {
    /** Node reads and writes files in this many threads at once. */
    UV_THREADPOOL_SIZE: '8',
    /** glibc gives each thread a heap of its own, from which hardly anything comes back. */
    MALLOC_ARENA_MAX: '2',
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !isForOthers(name))),
    /** Node would read these certificates at every start. A node needs none. */
    NODE_EXTRA_CA_CERTS: undefined,
  };
}
