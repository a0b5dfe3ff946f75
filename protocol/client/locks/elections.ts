/** A client's election service: checks the arguments of calls, and ends candidates and leaderships with the client. */

import { ConcordError } from '../../errors.js';
import { bindContext } from '../../platform/async-context.js';
import { COORDINATION_DESTINATION } from '../../schema/routing.js';
import { cancelledError, onAbort } from '../session/abort.js';
import { checkFunction, checkName, checkOptions, checkWaitMs } from '../session/arguments.js';
import { callListener, emitErrorWarning } from '../session/callbacks.js';
import type { ClientService, ClusterConnection } from '../session/connection.js';
import { Latch } from '../session/latch.js';
import { isRefusal } from '../session/long-running-calls.js';
import { CALL_KEYS, withSurplus } from '../session/option-names.js';
import { OptionalPromise } from '../session/optional-promise.js';
import type { CallOptions, LongRunningOptions } from '../session/types.js';
import { Candidate, type CandidateHost } from './candidate.js';
import type { CampaignOptions, Election, ElectionLeader, ElectionRunOptions, Leadership } from './election-types.js';
import { decodeLeader } from './election-value.js';
import { LeaderObserver } from './leader-observer.js';
import type { LockService } from './locks.js';
import { ELECTION_OPTIONS } from './options.js';

const NO_LIMIT = Number.POSITIVE_INFINITY;

export class ElectionService implements ClientService {
  readonly #connection: ClusterConnection;
  readonly #host: CandidateHost;
  readonly #candidates = new Set<Candidate<unknown>>();
  /** The end of the active `run()` call of each election. */
  readonly #runEndByName = new Map<string, Promise<void>>();

  /** Must be created after `locks`, so that a closing client marks its locks as lost before it releases them. */
  constructor(connection: ClusterConnection, locks: LockService) {
    connection.watch(this);
    this.#connection = connection;
    this.#host = {
      connection,
      leadingLocks: new Set(),
      acquire: (name, options) => locks.acquireForElection(name, options),
      endGuard: (lock) => locks.endGuard(lock),
    };
  }

  election<Value>(name: string): Election<Value> {
    return {
      name,
      campaign: (value, options, ...surplus) => this.#campaign(name, value, withSurplus(options, surplus)),
      run: (value, lead, options, ...surplus) => {
        const onError = typeof options?.onError === 'function' ? bindContext(options.onError) : undefined;
        return OptionalPromise.of(this.#run(name, value, lead, withSurplus(options, surplus)), (error) =>
          reportRunError(name, onError, 'the run has ended', error),
        );
      },
      leader: (options, ...surplus) => this.#readLeader(name, withSurplus(options, surplus)),
      observe: (options, ...surplus) => new LeaderObserver(this.#connection, name, withSurplus(options, surplus)),
    };
  }

  onUserRemoved(error: ConcordError): void {
    for (const candidate of [...this.#candidates]) candidate.stop(error);
  }

  /** A run ends without an error, so its lock request must not count as a call that `close` has refused. */
  onClosing(): void {
    for (const candidate of this.#candidates) if (candidate.isStandby) candidate.stop(new ConcordError('CLOSED'));
  }

  /** Resigns now, so that a successor does not wait until the calls in flight and then the session have ended. */
  onDraining(): void {
    // If running code keeps the session, the lock service has released these locks.
    if (!this.#connection.sessionKeeper.isKept) for (const lock of this.#host.leadingLocks) void lock.sendRelease();
    const error = new ConcordError('CLOSED', 'the client was closed during the campaign', { definite: true });
    // Stopping a leader runs its abort listeners, which must not run before the client counts as closing.
    void Promise.resolve().then(() => {
      for (const candidate of [...this.#candidates]) candidate.stop(error);
    });
  }

  async #campaign<Value>(name: string, value: Value, input: CampaignOptions | undefined): Promise<Leadership<Value>> {
    const { wait_ms: wait, ...options } = checkOptions(ELECTION_OPTIONS.campaign.check(input));
    const wait_ms = (wait ?? NO_LIMIT) === NO_LIMIT ? NO_LIMIT : checkWaitMs(wait, 0);
    return await this.#withCandidate(name, value, options, (candidate) =>
      candidate.campaign(pickCallOptions(options), wait_ms),
    );
  }

  async #run<Value>(
    name: string,
    value: Value,
    lead: (leadership: Leadership<Value>) => unknown,
    input: ElectionRunOptions | undefined,
  ): Promise<void> {
    checkFunction('the second argument of election.run()', lead);
    const { signal, onError } = checkOptions(ELECTION_OPTIONS.run.check(input));
    const report = (error: unknown) => reportRunError(name, onError, 'campaigning again after an error', error);
    const options = { ...(signal !== undefined && { signal }), ...(onError !== undefined && { onError }) };
    await this.#withCandidate(name, value, options, async (candidate) => {
      await this.#runExclusively(name, candidate.stopSignal, () => candidate.run(lead, report));
      const reason: unknown = candidate.stopSignal.reason;
      if (reason instanceof ConcordError && isRefusal(reason)) throw reason;
    });
  }

  /** The lock alone would not prevent an overlap, because a function can keep running after its lock was lost. */
  async #runExclusively(name: string, stop: AbortSignal, run: () => Promise<void>): Promise<void> {
    const stopped = new Latch();
    onAbort(stop, stopped.resolve);
    while (!stop.aborted && this.#runEndByName.has(name))
      await Promise.race([this.#runEndByName.get(name), stopped.promise]);
    if (stop.aborted) return;
    const ended = new Latch();
    this.#runEndByName.set(name, ended.promise);
    try {
      await run();
    } finally {
      this.#runEndByName.delete(name);
      ended.resolve();
    }
  }

  /** Calls `use` with a candidate that is stopped if the signal in `options` is aborted or the client closes. */
  async #withCandidate<Value, T>(
    name: string,
    value: Value,
    options: CallOptions & LongRunningOptions,
    use: (candidate: Candidate<Value>) => Promise<T>,
  ): Promise<T> {
    const { signal } = this.#connection.checkCall(options);
    const candidate = new Candidate(this.#host, checkName('the election name', name), value, options.onError);
    const cancel = () => candidate.stop(cancelledError(`the campaign for election ${name} was cancelled`));
    if (signal?.aborted) cancel();
    const removeAbortListener = onAbort(signal, cancel);
    this.#candidates.add(candidate);
    try {
      return await use(candidate);
    } finally {
      candidate.close();
      this.#candidates.delete(candidate);
      removeAbortListener();
    }
  }

  async #readLeader<Value>(name: string, options: CallOptions | undefined): Promise<ElectionLeader<Value> | undefined> {
    return await this.#connection.request(
      COORDINATION_DESTINATION,
      'election.leader',
      [checkName('the election name', name), null],
      ELECTION_OPTIONS.leader.check(options),
      { toResult: ({ value }) => decodeLeader<Value>(value) },
    );
  }
}

function reportRunError(name: string, onError: ElectionRunOptions['onError'], outcome: string, error: unknown): void {
  if (typeof onError === 'function') callListener(`election ${name}: onError`, onError, error);
  else emitErrorWarning(`election ${name}: ${outcome}`, error);
}

/** Drops other keys, which the lock request would treat as its own options, such as `mode`. */
function pickCallOptions(options: CallOptions): CallOptions {
  return Object.fromEntries(Object.entries(options).filter(([key]) => Object.hasOwn(CALL_KEYS, key)));
}
