/** Implements `queue.result()`. A call that waits is one subscription, which the leader ends with the job's status. */

import { ConcordError } from '../../../errors.js';
import { CallbackTimer } from '../../../platform/timer-heap.js';
import { parseReference } from '../../../schema/chunked-values.js';
import type { ResultOf } from '../../../schema/operations.js';
import type { RequestDestination } from '../../../schema/routing.js';
import { isFinalEvent } from '../../../schema/services/queues/queue-model.js';
import { onAbort } from '../../session/abort.js';
import { checkOptions, checkWaitMs } from '../../session/arguments.js';
import { abandonedQueryError } from '../../session/calls/call-errors.js';
import type { ClusterConnection } from '../../session/connection.js';
import { startOwnDeadline } from '../../session/deadlines.js';
import { checkErrorHandler } from '../../session/long-running-calls.js';
import type { CallOptions, LongRunningOptions } from '../../session/types.js';
import { loadEventResult } from '../chunked/results.js';
import type { EventFields, JobStatus } from '../types.js';
import type { JobEventSubscription } from './job-events.js';
import { decodeJobStatus } from './job-status.js';

/**
 * Once a client has this many subscriptions, further calls share their queue's event subscription. The number of
 * waiting calls is therefore not limited by `subscriptions_max`.
 */
const OWN_SUBSCRIPTIONS_MAX = 1024;
/** In a queue without events, such further calls poll. */
const POLL_INTERVAL_MS = 1000;

export interface JobEventSource {
  readonly connection: ClusterConnection;
  subscriptionFor(target: RequestDestination): JobEventSubscription;
}

interface JobLookup {
  /** True if the job is dead-lettered or gone, so waiting is pointless even if no event of the job is retained. */
  readonly hasEnded: boolean;
  readonly status: JobStatus | undefined;
  /** The reference to a chunked result, which `status` lacks. */
  readonly reference?: Buffer | undefined;
}

/** How a wait ends: with the job's status, with an error, or with undefined if the time is up. */
type WaitOutcome = JobLookup | ConcordError | undefined;

/** Starts to watch a job, and returns a function that stops watching. */
type JobWatch = (settle: (outcome: WaitOutcome) => void) => () => void;

/** Returns a job's latest status. With `wait_ms`, first waits up to that long for the job to end. */
export async function getJobResult(
  source: JobEventSource,
  target: RequestDestination,
  id: number,
  rawOptions: (CallOptions & LongRunningOptions & { readonly wait_ms?: number }) | undefined,
): Promise<JobStatus | undefined> {
  const { connection } = source;
  const { wait_ms, onError, ...options } = checkOptions(rawOptions);
  const wait = checkWaitMs(wait_ms, 0);
  checkErrorHandler(onError);
  const { signal, node, fence, tracer, onReceipt } = connection.checkCall(options);
  const lookUp = () =>
    connection.request(target, 'queue.report', [id], options).then((report) => decodeLookup(id, report));
  const remaining = wait === 0 ? startOwnDeadline(connection, options) : () => options;
  const withResult = async ({ status, reference }: JobLookup) => {
    if (status === undefined || reference === undefined) return status;
    const result = await loadEventResult(connection.downloads, target, reference, remaining());
    return decodeJobStatus([id, 'completed', status.ago_ms, result]);
  };
  // A subscription cannot carry these options, so a read applies them. The read also rejects an aborted signal.
  const needsRead = node !== '' || fence !== '' || tracer !== undefined || onReceipt !== undefined || signal?.aborted;
  if (wait === 0 || needsRead) {
    const found = await lookUp();
    if (wait === 0 || isFinalEvent(found.status?.kind)) return await withResult(found);
    connection.checkCall(options);
  }
  const deadline_ms = connection.timers.now() + wait;
  let outcome: WaitOutcome;
  if (connection.subscriptions.active.size < OWN_SUBSCRIPTIONS_MAX)
    outcome = await waitFor(connection, deadline_ms, signal, watchJob(connection, target, id, onError));
  else {
    const found = await lookUp();
    if (isFinalEvent(found.status?.kind)) return await withResult(found);
    outcome = await waitFor(
      connection,
      deadline_ms,
      signal,
      watchQueue(source.subscriptionFor(target), id, lookUp, onError),
    );
    // The lookup has succeeded, so the queue retains the job, although it has no events to share.
    if (outcome instanceof ConcordError && outcome.code === 'INVALID')
      outcome = await waitFor(connection, deadline_ms, signal, pollJob(connection, lookUp));
  }
  if (!(outcome instanceof ConcordError)) return await withResult(outcome ?? (await lookUp()));
  // The error was created while a frame was read, so its stack does not show the caller.
  Error.captureStackTrace(outcome);
  connection.noteError(outcome);
  throw outcome;
}

function waitFor(
  { timers }: ClusterConnection,
  deadline_ms: number,
  signal: AbortSignal | undefined,
  watch: JobWatch,
): Promise<WaitOutcome> {
  if (signal?.aborted) return Promise.resolve(abandonedQueryError('CANCELLED', true));
  return new Promise((resolve) => {
    const settle = (outcome: WaitOutcome) => {
      timers.clear(timer);
      removeAbortListener();
      stopWatching();
      resolve(outcome);
    };
    const timer = new CallbackTimer(() => settle(undefined));
    timers.set(timer, deadline_ms - timers.now());
    const removeAbortListener = onAbort(signal, () => settle(abandonedQueryError('CANCELLED', true)));
    const stopWatching = watch(settle);
  });
}

function watchJob(
  connection: ClusterConnection,
  target: RequestDestination,
  id: number,
  onError: LongRunningOptions['onError'],
): JobWatch {
  return (settle) => {
    const subject = `the wait for job ${id} of queue ${target.name}`;
    const call = connection.longRunningCalls.open({ subject, groups: [target.group], onError, onRefused: settle });
    const subscription = connection.subscriptions.open(target, 'queue.result', [id, false], {
      call,
      onEnd: (outcome) => settle(outcome instanceof ConcordError ? outcome : decodeLookup(id, outcome)),
    });
    return () => {
      call.close();
      subscription.close();
    };
  };
}

/** Watches a job through the events of its whole queue, so that many waits share one subscription. */
function watchQueue(
  events: JobEventSubscription,
  id: number,
  lookUp: () => Promise<JobLookup>,
  onError: LongRunningOptions['onError'],
): JobWatch {
  return (settle) => {
    const recheck = (deadEvent?: JobStatus) =>
      lookUp().then(
        (found) => found.hasEnded && settle({ ...found, status: found.status ?? deadEvent }),
        (error: ConcordError) => settle(deadEvent === undefined ? error : { hasEnded: true, status: deadEvent }),
      );
    const listening = events.listen(
      (event) => {
        if (event.kind === 'missed') void recheck();
        // Deleting a queue purges its jobs and then discards its events, possibly before this client has read them.
        else if (event.kind === 'over' && event.error.code === 'INVALID')
          void recheck().then(() => settle(event.error));
        else if (event.kind === 'over') settle(event.error);
        // The shared subscription can lag, and deliver a `dead` event for a job that has been redriven since.
        else if (event.kind === 'dead') void recheck(toStatus(event));
        else if (isFinalEvent(event.kind)) settle({ hasEnded: true, status: toStatus(event) });
      },
      onError,
      id,
    );
    // Check the job again, because it may have ended before the subscription began.
    listening.then(() => recheck(), settle);
    return () =>
      void listening.then(
        (unlisten) => unlisten(),
        () => {},
      );
  };
}

function pollJob({ timers }: ClusterConnection, lookUp: () => Promise<JobLookup>): JobWatch {
  return (settle) => {
    let isStopped = false;
    const onLookup = (lookup: JobLookup) => {
      if (lookup.hasEnded) settle(lookup);
      else if (!isStopped) timers.set(timer, POLL_INTERVAL_MS);
    };
    const timer = new CallbackTimer(() => void lookUp().then(onLookup, settle));
    timers.set(timer, 0);
    return () => {
      isStopped = true;
      timers.clear(timer);
    };
  };
}

/** Drops the fields that only the events of a listener have. */
function toStatus({ number: _, name: __, key: ___, ...status }: EventFields): JobStatus {
  return status as JobStatus;
}

function decodeLookup(id: number, [hasEnded, found]: ResultOf<'queue.report'>): JobLookup {
  if (found === null) return { hasEnded, status: undefined };
  const [kind, ago_ms, value] = found;
  const reference = kind === 'completed' && value && parseReference(value) ? value : undefined;
  return { hasEnded, status: decodeJobStatus([id, kind, ago_ms, value]), reference };
}
