/** The `concord with-lock` subcommand: acquires a lock, runs a program, and releases the lock. */
import { Client } from '../../protocol/client/cluster.js';
import type { Cluster, Lock } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { discountClockDrift } from '../../protocol/platform/clock.js';
import { findStoredUnicodeForm } from '../commands/runtime/stored-names.js';
import type { GlobalOptions } from '../config/global-options.js';
import type { ClusterHandle } from '../connection/cluster-handle.js';
import { describeLockEvent } from '../connection/own-locks.js';
import { waitForReplay } from '../connection/replay-wait.js';
import { formatDuration } from '../format/format.js';
import { formatRetryNotice } from '../format/retry-notice.js';
import { EXIT } from '../line-mode/exit-code.js';
import { createClusterHandle, onInterrupt } from '../line-mode/line-mode.js';
import type { OutputWriter } from '../line-mode/output-writer.js';
import { standardError } from '../line-mode/standard-streams.js';
import { shouldOutliveTerminal } from '../platform/nohup.js';
import { escapeHidden } from '../syntax/format-value.js';
import { WAIT_MS_MAX } from '../syntax/limits.js';
import { withClusterVariables } from '../tools/with-lock/cluster-variables.js';
import { toLockTimes, type WithLockOptions } from '../tools/with-lock/options.js';
import { type GuardOptions, runGuarded } from '../tools/with-lock/run-guarded.js';
import { ignoreSignals, onDirectSignals } from '../tools/with-lock/signals.js';
import { reportFailure } from './run-and-report.js';

/** Runs `program` while holding the lock `name`. Prints errors to standard error and resolves with the exit code. */
export async function runWithLock(
  name: string,
  program: readonly string[],
  options: GlobalOptions & WithLockOptions,
): Promise<number> {
  const stderr = standardError();
  let handle: ClusterHandle | undefined;
  const reportError = (error: unknown) => reportFailure(`with-lock ${name}`, error, options, stderr);
  // Signals must not kill this process while it holds the lock, so each cancellable step handles them itself.
  const stopIgnoring = ignoreSignals();
  try {
    if (options.readonly) throw new ConcordError('NOT_ALLOWED', 'with-lock is not allowed with --readonly');
    handle = createClusterHandle(options);
    handle.isOperator = false;
    const held = await acquireLock(name, handle, options);
    if (held === null) return EXIT.interrupted;
    const addresses = handle.supervisor?.nodes.map(({ address }) => address) ?? options.connect;
    const environment = withClusterVariables(process.env, options, addresses);
    return await runUnderLock(held, program, { ...options, environment }, { stderr, reportError });
  } catch (error) {
    if (error instanceof ConcordError && (error.code === 'WOULD_BLOCK' || error.code === 'LOCK_TIMEOUT')) {
      // cron mails any output, so a conflict that counts as success prints nothing.
      if (options.conflictExitCode !== EXIT.ok) await reportError(error);
      return options.conflictExitCode;
    }
    const code = await reportError(error);
    // Even if the outcome of the lock request is unknown, the program definitely did not start.
    return code === EXIT.unknown ? EXIT.failed : code;
  } finally {
    await handle?.close().catch(reportError);
    stopIgnoring();
  }
}

interface AcquiredLock {
  readonly lock: Lock;
  readonly cluster: Cluster;
}

/** Returns null if this process is interrupted while it waits for the lock. @throws ConcordError */
async function acquireLock(
  name: string,
  handle: ClusterHandle,
  options: GlobalOptions & WithLockOptions,
): Promise<AcquiredLock | null> {
  const { mode, wait, minHold, note, timeout } = options;
  const cancellation = new AbortController();
  const stopListening = onInterrupt(() => cancellation.abort());
  const cancelled = new Promise<null>((resolve) => cancellation.signal.addEventListener('abort', () => resolve(null)));
  const acquire = async (): Promise<AcquiredLock> => {
    const cluster = await handle.context.cluster();
    if (handle.supervisor) await waitForReplay(cluster, handle.supervisor, { signal: cancellation.signal });
    const lockOptions = {
      mode,
      wait_ms: wait,
      ...toLockTimes(options),
      min_hold_ms: minHold,
      note,
      timeout_ms: timeout,
    };
    const lockName = await findStoredUnicodeForm('lock', name, cluster, {
      timeout_ms: timeout,
      signal: cancellation.signal,
    });
    const onError = (error: ConcordError) =>
      void standardError().writeLine(escapeHidden(formatRetryNotice(error, Date.now())));
    const lock = await cluster.lock(lockName).acquire({ ...lockOptions, onError, signal: cancellation.signal });
    return { lock, cluster };
  };
  try {
    return await Promise.race([acquire(), cancelled]);
  } catch (error) {
    if (cancellation.signal.aborted) return null;
    throw error;
  } finally {
    stopListening();
  }
}

interface ErrorReporter {
  readonly stderr: OutputWriter;
  /** Prints an error and resolves with its exit code. */
  reportError(error: unknown): Promise<number>;
}

async function runUnderLock(
  { lock, cluster }: AcquiredLock,
  program: readonly string[],
  options: GlobalOptions & WithLockOptions & Pick<GuardOptions, 'environment'>,
  { stderr, reportError }: ErrorReporter,
): Promise<number> {
  const { killAfter, timeout, hold, environment } = options;
  const { hold_ms, delay_ms } = toLockTimes(options);
  const stopLockEvents = cluster.onLockNews((event) => {
    if (event.lock === lock.name && event.kind === 'asked') void stderr.writeLine(describeLockEvent(event));
  });
  const holdEnd_ms = hold === 0 ? Number.POSITIVE_INFINITY : performance.now() + discountClockDrift(hold_ms);
  const safeFor_ms = () => {
    const session_ms = cluster instanceof Client ? cluster.leaseRemaining_ms : 0;
    return Math.min(session_ms + discountClockDrift(delay_ms), holdEnd_ms - performance.now());
  };
  const timeLimit = new AbortController();
  if (hold > 0) abortAfter(timeLimit, hold);
  const { code, failure } = await runGuarded(lock, program, {
    environment,
    killAfter_ms: killAfter,
    safeFor_ms,
    timeLimit: timeLimit.signal,
    outlivesTerminal: shouldOutliveTerminal(),
    onSignal: onDirectSignals,
  });
  const holdError = timeLimit.signal.aborted
    ? new ConcordError('LOCK_LOST', `the program was terminated because it reached --hold ${formatDuration(hold)}`)
    : null;
  stopLockEvents();
  // Not awaited, because a stalled terminal must not delay the release.
  if (failure !== null) void stderr.writeLine(failure);
  const lostError = (await releaseLock(lock, timeout, reportError)) ?? holdError;
  if (lostError === null) return code;
  await reportError(lostError);
  return EXIT.failed;
}

/** A single timer cannot last as long as the longest `--hold`. */
function abortAfter(controller: AbortController, ms: number): void {
  const step_ms = Math.min(ms, WAIT_MS_MAX);
  setTimeout(() => (ms > step_ms ? abortAfter(controller, ms - step_ms) : controller.abort()), step_ms).unref();
}

/** Releases the lock. Returns the LOCK_LOST error if the lock had already been lost, and otherwise null. */
async function releaseLock(
  lock: Lock,
  timeout_ms: number,
  reportError: ErrorReporter['reportError'],
): Promise<ConcordError | null> {
  try {
    await lock.release({ timeout_ms });
  } catch (error) {
    // After a revoked permission, the release fails with FORBIDDEN.
    if (lock.state === 'lost') return lock.signal.reason;
    if (error instanceof ConcordError && error.code === 'LOCK_LOST') return error;
    // Only report the error: the session ends next, which releases the lock after the lock delay.
    await reportError(error);
  }
  return null;
}
