/** Runs a program while a lock is held. When the lock is lost, ends the program and all processes that it has started. */
import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { constants } from 'node:os';
import type { Lock } from '../../protocol/client/types.js';
import { ignoringSighup } from '../terminal/nohup.js';
import { identify, Started } from './started.js';
import { Watchdog } from './watchdog.js';

/** What the program is run with. */
export interface Surroundings {
  readonly environment: NodeJS.ProcessEnv;
  /** Time between SIGTERM and SIGKILL when the lock is lost, ms. */
  readonly killAfter_ms: number;
  /** Remaining time for which the lock cannot go to another holder if this process dies now, ms. Default: no limit. */
  safeFor_ms?(): number;
  /** The program goes on when its terminal is closed. */
  readonly outlivesTerminal: boolean;
  /** Calls back with the signals that are to be passed on. Returns the way to stop. */
  onSignal(listener: (signal: NodeJS.Signals) => void): () => void;
}

/** How the program ended. */
export interface Ended {
  /** The exit code for the shell: that of the program, 128 + n if signal n ended the program, 126 or 127 if it never ran. */
  readonly code: number;
  /** Why the program never ran, or why the watchdog made it end; otherwise null. */
  readonly failure: string | null;
}

/** The exit codes of shells for a program that cannot be run, and for one that is not there. */
const CANNOT_RUN = 126;
const NOT_THERE = 127;
const SIGNALLED = 128;

/** The part of a lock that is used here. */
export type Guard = Pick<Lock, 'name' | 'token' | 'fence' | 'signal'>;

/** The variable that marks the processes of this program, with a value of its own: see started.ts. If `with-lock` is nested, it has one value for each level. */
const MARK = 'CONCORD_WITH_LOCK';

/** Signals that ask a program to end. */
const ENDING: ReadonlySet<NodeJS.Signals> = new Set(['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM']);

/**
 * Runs the program to its end, on the streams of this process. Processes that it leaves behind go on; but when a signal or the loss of the lock has ended
 * the program, they are ended first. Never rejects. Does not release the lock.
 */
export async function runGuarded(guard: Guard, program: readonly string[], around: Surroundings): Promise<Ended> {
  const [file = '', ...words] = around.outlivesTerminal ? ignoringSighup(program) : program;
  const { name, token, fence } = guard;
  const mark = randomUUID();
  const marks = `${around.environment[MARK] ?? ''} ${mark}`.trim();
  const own = { CONCORD_LOCK: name, CONCORD_TOKEN: String(token), CONCORD_FENCE: fence, [MARK]: marks };
  let started: Started | undefined;
  let isAsked = false;
  // Listen before the program begins: it must never run while a signal could end or stop this process alone.
  const stopPassing = around.onSignal((signal) => {
    isAsked ||= ENDING.has(signal);
    started?.signal(signal);
  });
  const end = () => started?.end(around.killAfter_ms);
  let watchdogFailure: string | null = null;
  // Start it first, so that there is no moment in which the program runs without it.
  const watchdog = new Watchdog({
    mark,
    killAfter_ms: around.killAfter_ms,
    safeFor_ms: () => (guard.signal.aborted ? 0 : (around.safeFor_ms?.() ?? Number.POSITIVE_INFINITY)),
    onFailure(message) {
      watchdogFailure ??= message;
      void end();
    },
  });
  try {
    const child = spawn(file, words, { stdio: 'inherit', env: { ...around.environment, ...own } });
    const ended = endOf(child, file);
    if (child.pid !== undefined) {
      const root = identify(child.pid);
      watchdog.watch(root);
      started = new Started(root, mark);
    }
    if (guard.signal.aborted || watchdogFailure !== null) void end();
    else guard.signal.addEventListener('abort', end, { once: true });
    const { code, failure, bySignal } = await ended;
    started?.rootEnded();
    if (bySignal || isAsked || guard.signal.aborted || watchdogFailure !== null) await end();
    return { code, failure: failure ?? watchdogFailure };
  } catch (error) {
    return cannotRun(file, error as NodeJS.ErrnoException);
  } finally {
    guard.signal.removeEventListener('abort', end);
    watchdog.dismiss();
    stopPassing();
  }
}

function endOf(child: ChildProcess, file: string): Promise<Ended & { readonly bySignal: boolean }> {
  return new Promise((resolve) => {
    child.once('error', (error) => resolve({ ...cannotRun(file, error), bySignal: false }));
    child.once('exit', (code, signal) => {
      resolve({ code: code ?? codeOf(signal), failure: null, bySignal: signal !== null });
    });
  });
}

function cannotRun(file: string, error: NodeJS.ErrnoException): Ended {
  if (error.code === 'ENOENT') return { code: NOT_THERE, failure: `program not found: ${file}` };
  return { code: CANNOT_RUN, failure: `cannot run ${file}: ${error.message}` };
}

function codeOf(signal: NodeJS.Signals | null): number {
  return SIGNALLED + (signal === null ? 0 : constants.signals[signal]);
}
