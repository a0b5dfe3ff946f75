/** Runs a program while a lock is held. If the lock is lost, terminates the program and all its descendants. */
import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import type { Lock } from '../../../protocol/client/types.js';
import { shareStandardError } from '../../line-mode/standard-streams.js';
import { ignoringSighup } from '../../platform/nohup.js';
import { signalExitCode } from '../../terminal/tty-mode.js';
import { identifyProcess, KILL_MARGIN_MS, ProcessTree } from './process-tree.js';
import { Watchdog } from './watchdog.js';

export interface GuardOptions {
  readonly environment: NodeJS.ProcessEnv;
  /** Time between SIGTERM and SIGKILL if the lock is lost. */
  readonly killAfter_ms: number;
  /** How long the lock is still guaranteed not to go to another holder if this process dies now. Default: no limit. */
  safeFor_ms?(): number;
  /** Terminates the program while the lock is still held. */
  readonly timeLimit?: AbortSignal;
  readonly outlivesTerminal: boolean;
  /** Calls `listener` with each signal to forward to the program. Returns a function that unsubscribes. */
  onSignal(listener: (signal: NodeJS.Signals) => void): () => void;
}

export interface ProgramExit {
  /** The program's exit code, 128 + n if signal n terminated it, or 126 or 127 if it never ran. */
  readonly code: number;
  /** Why the program never ran, or why the watchdog terminated it; otherwise null. */
  readonly failure: string | null;
}

const EXIT_CANNOT_RUN = 126;
const EXIT_NOT_FOUND = 127;

export type GuardingLock = Pick<Lock, 'name' | 'token' | 'fence' | 'signal'>;

/** An environment variable that marks a program's processes. Each nested `with-lock` appends a unique value. */
const MARKER_VARIABLE = 'CONCORD_WITH_LOCK';

const TERMINATION_SIGNALS: ReadonlySet<NodeJS.Signals> = new Set(['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM']);

/**
 * Runs the program on this process's standard streams. Processes that it leaves behind keep running, unless a signal or
 * the loss of the lock ended the program: then they are terminated first. Never rejects or releases the lock.
 */
export async function runGuarded(
  lock: GuardingLock,
  program: readonly string[],
  options: GuardOptions,
): Promise<ProgramExit> {
  const [file = '', ...args] = options.outlivesTerminal ? ignoringSighup(program) : program;
  const { name, token, fence } = lock;
  const marker = randomUUID();
  const markers = `${options.environment[MARKER_VARIABLE] ?? ''} ${marker}`.trim();
  const lockVariables = {
    CONCORD_LOCK: name,
    CONCORD_TOKEN: String(token),
    CONCORD_FENCE: fence,
    [MARKER_VARIABLE]: markers,
  };
  let tree: ProcessTree | undefined;
  let isExitRequested = false;
  // Listen before spawning: the program must never run while a signal could terminate or stop only this process.
  const stopForwarding = options.onSignal((signal) => {
    isExitRequested ||= TERMINATION_SIGNALS.has(signal);
    tree?.signal(signal);
  });
  const terminate = () => tree?.terminate(options.killAfter_ms);
  const safeFor_ms = () => options.safeFor_ms?.() ?? Number.POSITIVE_INFINITY;
  const onLockLost = () => tree?.terminate(Math.min(options.killAfter_ms, safeFor_ms() - KILL_MARGIN_MS));
  let watchdogFailure: string | null = null;
  // Start the watchdog first, so that the program never runs without it.
  const watchdog = new Watchdog({
    mark: marker,
    killAfter_ms: options.killAfter_ms,
    safeFor_ms: () => (lock.signal.aborted ? 0 : safeFor_ms()),
    onFailure(message) {
      watchdogFailure ??= message;
      void terminate();
    },
  });
  try {
    shareStandardError();
    const child = spawn(file, args, { stdio: 'inherit', env: { ...options.environment, ...lockVariables } });
    const exited = waitForExit(child, file);
    if (child.pid !== undefined) {
      const root = identifyProcess(child.pid);
      watchdog.watch(root);
      tree = new ProcessTree(root, marker);
    }
    if (lock.signal.aborted) void onLockLost();
    else lock.signal.addEventListener('abort', onLockLost, { once: true });
    if (watchdogFailure !== null) void terminate();
    options.timeLimit?.addEventListener('abort', terminate, { once: true });
    const { code, failure, bySignal } = await exited;
    tree?.onRootExit();
    const isTerminating = lock.signal.aborted || options.timeLimit?.aborted || watchdogFailure !== null;
    if (bySignal || isExitRequested || isTerminating) await terminate();
    if (code === EXIT_NOT_FOUND && failure !== null && program.includes('--'))
      return { code, failure: `${failure} (with-lock takes one lock name: nest it to hold several locks)` };
    return { code, failure: failure ?? watchdogFailure };
  } catch (error) {
    return toSpawnFailure(file, error as NodeJS.ErrnoException);
  } finally {
    lock.signal.removeEventListener('abort', onLockLost);
    options.timeLimit?.removeEventListener('abort', terminate);
    watchdog.dismiss();
    stopForwarding();
  }
}

function waitForExit(child: ChildProcess, file: string): Promise<ProgramExit & { readonly bySignal: boolean }> {
  return new Promise((resolve) => {
    child.once('error', (error) => resolve({ ...toSpawnFailure(file, error), bySignal: false }));
    child.once('exit', (code, signal) => {
      resolve({ code: code ?? signalExitCode(signal), failure: null, bySignal: signal !== null });
    });
  });
}

function toSpawnFailure(file: string, error: NodeJS.ErrnoException): ProgramExit {
  if (error.code === 'ENOENT') return { code: EXIT_NOT_FOUND, failure: `program not found: ${file}` };
  return { code: EXIT_CANNOT_RUN, failure: `cannot run ${file}: ${error.message}` };
}
