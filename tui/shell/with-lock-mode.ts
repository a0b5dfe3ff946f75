/** `concord with-lock` from the shell: gets the lock, runs the program, gives the lock back. */
import { Client } from '../../protocol/client/cluster.js';
import type { Cluster, Lock } from '../../protocol/client/types.js';
import { discountClockDrift } from '../../protocol/clock.js';
import { ConcordError } from '../../protocol/errors.js';
import type { GlobalOptions } from '../options.js';
import { EXIT } from '../plain/exit-code.js';
import { createClusterHandle, onInterrupt } from '../plain/line-mode.js';
import type { OutputWriter } from '../plain/output.js';
import { standardError } from '../plain/standard-streams.js';
import { describeLockEvent } from '../session/own-locks.js';
import { findStoredName } from '../session/stored-names.js';
import type { ClusterHandle } from '../session/terminal.js';
import { outlivesTerminal } from '../terminal/nohup.js';
import { runGuarded } from '../with-lock/guarded.js';
import type { WithLockOptions } from '../with-lock/options.js';
import { onOwnSignals, outliveSignals } from '../with-lock/signals.js';
import { reportFailure } from './answered.js';

/** Runs `program` under the lock `name`. Resolves with the exit code; what goes wrong is told on stderr. */
export async function runWithLock(
  name: string,
  program: readonly string[],
  options: GlobalOptions & WithLockOptions,
): Promise<number> {
  const notes = standardError();
  let terminal: ClusterHandle | undefined;
  const tell = (error: unknown) => reportFailure(`with-lock ${name}`, error, options, notes);
  // Whoever asks this process to end is heard where it has something to end; it must not go with the lock in its hands.
  const stopIgnoring = outliveSignals();
  try {
    if (options.readonly) throw new ConcordError('NOT_ALLOWED', 'with-lock is not allowed with --readonly');
    terminal = createClusterHandle(options);
    const held = await acquired(name, terminal, options);
    return held === null ? EXIT.interrupted : await guarded(held, program, options, { notes, tell });
  } catch (error) {
    const code = await tell(error);
    // The program was not started: that is sure, whatever became of the lock.
    return code === EXIT.unknown ? EXIT.failed : code;
  } finally {
    await terminal?.close().catch(tell);
    stopIgnoring();
  }
}

/** What is held, and where. */
interface Held {
  readonly lock: Lock;
  readonly cluster: Cluster;
}

/** The lock, or null when this process was interrupted meanwhile. @throws ConcordError */
async function acquired(
  name: string,
  terminal: ClusterHandle,
  options: GlobalOptions & WithLockOptions,
): Promise<Held | null> {
  const { mode, wait, hold, delay, note, timeout } = options;
  const giveUp = new AbortController();
  const stopListening = onInterrupt(() => giveUp.abort());
  const given = new Promise<null>((resolve) => giveUp.signal.addEventListener('abort', () => resolve(null)));
  const acquiring = async (): Promise<Held> => {
    const cluster = await terminal.context.cluster();
    const asked = { mode, wait_ms: wait, hold_ms: hold, delay_ms: delay, note, timeout_ms: timeout };
    const stored = await findStoredName('lock', name, cluster, { timeout_ms: timeout, signal: giveUp.signal });
    const lock = await cluster.lock(stored).acquire({ ...asked, signal: giveUp.signal });
    return { lock, cluster };
  };
  try {
    return await Promise.race([acquiring(), given]);
  } catch (error) {
    if (giveUp.signal.aborted) return null;
    throw error;
  } finally {
    stopListening();
  }
}

interface Telling {
  readonly notes: OutputWriter;
  /** Tells an error; its exit code. */
  tell(error: unknown): Promise<number>;
}

async function guarded(
  { lock, cluster }: Held,
  program: readonly string[],
  { killAfter, timeout, hold, delay }: GlobalOptions & WithLockOptions,
  { notes, tell }: Telling,
): Promise<number> {
  const stopNews = cluster.onLockNews((news) => {
    if (news.lock === lock.name && news.kind === 'asked') void notes.writeLine(describeLockEvent(news));
  });
  const holdEnd_ms = hold === 0 ? Number.POSITIVE_INFINITY : performance.now() + discountClockDrift(hold);
  const safeFor_ms = () => {
    const session_ms = cluster instanceof Client ? cluster.leaseRemaining_ms : 0;
    return Math.min(session_ms + discountClockDrift(delay), holdEnd_ms - performance.now());
  };
  const { code, failure } = await runGuarded(lock, program, {
    environment: process.env,
    killAfter_ms: killAfter,
    safeFor_ms,
    outlivesTerminal: outlivesTerminal(),
    onSignal: onOwnSignals,
  });
  stopNews();
  if (failure !== null) await notes.writeLine(failure);
  const lost = await releasedOrLost(lock, timeout, tell);
  if (lost === null) return code;
  await tell(lost);
  return EXIT.failed;
}

/** Gives the lock back: null, or the error that tells how it had been lost before. */
async function releasedOrLost(lock: Lock, timeout_ms: number, tell: Telling['tell']): Promise<ConcordError | null> {
  try {
    await lock.release({ timeout_ms });
  } catch (error) {
    if (error instanceof ConcordError && error.code === 'LOCK_LOST') return error;
    // It goes with the session, which ends next.
    await tell(error);
  }
  return null;
}
