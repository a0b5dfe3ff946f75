/** Implements `getOrSet()`: each call alternates between reading its key and taking part in a `SharedLoad`. */

import type { ConcordError } from '../../errors.js';
import { bindContext } from '../../platform/async-context.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import { routeOperation } from '../../schema/routing.js';
import { type AwaitedLoad, LOAD_SERVICE } from '../../schema/services/loads.js';
import { onAbort } from '../session/abort.js';
import { checkFunction, checkInteger } from '../session/arguments.js';
import { abandonedQueryError, callError, explainKeyOutage } from '../session/calls/call-errors.js';
import type { ClusterConnection } from '../session/connection.js';
import { checkErrorHandler } from '../session/long-running-calls.js';
import { CALL_KEYS } from '../session/option-names.js';
import type { CallOptions } from '../session/types.js';
import { type LoadMember, type LoadOutcome, type LoadTarget, SharedLoad } from './shared-load.js';
import type { GetOrSetOptions } from './types.js';

const DEFAULT_LOAD_TIMEOUT_MS = 30_000;
/** By default, a call has time for a load that hangs and for the one that takes over. */
const LOADS_PER_TIMEOUT = 2;
/** After waiting for this many loads of other calls, a call starts its own, or fails if they have all failed. */
const AWAITED_LOADS_MAX = 2;

const READ_OPTIONS = Object.keys(CALL_KEYS) as (keyof CallOptions)[];
const ROUTE_OPTIONS = ['node', 'fence'] as const;

/** The cache on which `getOrSet()` was called. */
export interface KeyReader {
  get(key: string, options: CallOptions | undefined): Promise<unknown>;
  /** Gives a new copy of a value the form in which `get` would return it. */
  adopt(value: unknown): unknown;
  /** True if `get` keeps a copy in this process, on which `peek()` and `onInvalidate` depend. */
  readonly keepsCopy: boolean;
}

type LoadRequest = Pick<LoadMember, 'load' | 'expire_ms' | 'evictable'>;

export class KeyLoader {
  readonly #connection: ClusterConnection;
  /** The newest load of each `LoadTarget`. */
  readonly #loadByTarget = new Map<string, SharedLoad>();
  readonly #loadByMember = new Map<LoadMember, SharedLoad>();

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
  }

  async run(reader: KeyReader, key: string, request: LoadRequest, options: GetOrSetOptions): Promise<unknown> {
    const { timers, settings, links } = this.#connection;
    const load_timeout_ms = options.load_timeout_ms ?? DEFAULT_LOAD_TIMEOUT_MS;
    checkFunction('the second argument of getOrSet()', request.load);
    checkInteger('`load_timeout_ms`', load_timeout_ms, 1, LOAD_SERVICE.limits.load_ms_max.value);
    checkErrorHandler(options.onError);
    const readOptions = pickOptions(options, READ_OPTIONS);
    const started_ms = timers.now();
    let value = await reader.get(key, readOptions);
    if (value !== undefined) return value;

    const timeout_ms = options.timeout_ms ?? settings.timeout_ms + LOADS_PER_TIMEOUT * load_timeout_ms;
    const readAgain = () => {
      const left_ms = Math.max(1, started_ms + timeout_ms - timers.now());
      return reader.get(key, {
        ...readOptions,
        timeout_ms: Math.min(left_ms, options.timeout_ms ?? settings.timeout_ms),
      });
    };
    const shard = routeOperation('line.load', key, links.shards);
    const route = pickOptions(options, ROUTE_OPTIONS) ?? {};
    let [awaitedCount, failedCount] = [0, 0];
    const onAwaited = (load: AwaitedLoad) => {
      awaitedCount++;
      if (load === 'failed') failedCount++;
    };
    const member = { ...request, load: bindLoad(request.load), onAwaited };
    while (value === undefined) {
      if (failedCount >= AWAITED_LOADS_MAX) throw loadsFailedError(key);
      const target = { shard, load_timeout_ms, route, waits: awaitedCount < AWAITED_LOADS_MAX };
      const outcome = await this.#share(target, member, { ...options, timeout_ms }, started_ms);
      if (outcome.kind === 'failed') throw outcome.error;
      if (outcome.kind === 'retry') value = await readAgain();
      if (outcome.kind === 'interrupted') {
        // Calls that stop waiting together share one load, and have each reached their `load_timeout_ms` with it.
        // Separate loads would send every request to a source that hangs.
        const isOwnTimeout = awaitedCount >= AWAITED_LOADS_MAX && outcome.cause === 'timeout';
        onAwaited(outcome.cause === 'failure' ? 'failed' : 'ended');
        if (isOwnTimeout || (outcome.cause === 'failure' && failedCount >= AWAITED_LOADS_MAX)) throw outcome.error;
      }
      if (outcome.kind !== 'loaded') continue;
      if (outcome.isStored && reader.keepsCopy) value = await readAgain().catch(() => undefined);
      return value === undefined ? reader.adopt(outcome.copy()) : value;
    }
    return value;
  }

  /** Fails all calls, except those whose value is being stored: the client waits for that command. */
  close(): void {
    for (const [member, load] of this.#loadByMember)
      if (load.stage !== 'storing') {
        this.#connection.hasRefusedCall = true;
        load.fail(member, abandonedQueryError('CLOSED', true));
      }
  }

  /** Takes part in one load, until its outcome or until the call's timeout or cancellation. */
  #share(
    target: LoadTarget,
    request: Omit<LoadMember, 'onOutcome' | 'onNotStored'>,
    { signal, onError, timeout_ms }: GetOrSetOptions & { readonly timeout_ms: number },
    started_ms: number,
  ): Promise<LoadOutcome> {
    const { timers, longRunningCalls } = this.#connection;
    this.#connection.checkCall(undefined);
    if (signal?.aborted) throw abandonedQueryError('CANCELLED', true);
    const { name: key, group } = target.shard;
    const id = JSON.stringify(target);
    const newest = this.#loadByTarget.get(id);
    const load = newest?.canJoin ? newest : new SharedLoad(this.#connection, target);
    return new Promise((resolve) => {
      const call = longRunningCalls.open({ subject: `getOrSet() of key ${key}`, groups: [group], onError });
      const timer = new CallbackTimer(() => load.fail(member, this.#timeoutError(key, load, timeout_ms)));
      const unlisten = onAbort(signal, () =>
        load.fail(member, abandonedQueryError('CANCELLED', load.stage !== 'storing')),
      );
      const member: LoadMember = {
        ...request,
        onNotStored: (error) => call.report(error, 'cannot store its value'),
        onOutcome: (outcome) => {
          call.close();
          timers.clear(timer);
          unlisten();
          this.#loadByMember.delete(member);
          resolve(outcome);
        },
      };
      timers.set(timer, timeout_ms, started_ms);
      this.#loadByMember.set(member, load);
      load.join(member);
      if (load === newest) return;
      this.#loadByTarget.set(id, load);
      void load.run(() => {
        if (this.#loadByTarget.get(id) === load) this.#loadByTarget.delete(id);
      });
    });
  }

  #timeoutError(key: string, { stage }: SharedLoad, timeout_ms: number): ConcordError {
    const isDefinite = stage !== 'storing';
    const activity = stage === 'waiting' ? 'waiting for its turn to load' : stage;
    const problem = `getOrSet() was still ${activity} the value after its \`timeout_ms\` of ${timeout_ms} ms`;
    const error = callError(isDefinite ? 'DEADLINE' : 'TIMEOUT', { subject: `key ${key}`, isDefinite }, problem);
    return stage === 'loading' ? error : explainKeyOutage(this.#connection.links, error, key);
  }
}

/** `load` and the listeners on its signal must see their own call's async context, whichever call starts or ends it. */
function bindLoad(load: LoadMember['load']): LoadMember['load'] {
  return bindContext((shared) => {
    const own = new AbortController();
    onAbort(
      shared,
      bindContext(() => own.abort(shared.reason)),
    );
    return load(own.signal);
  });
}

function loadsFailedError(key: string): ConcordError {
  const problem = `getOrSet() has waited for ${AWAITED_LOADS_MAX} loads of other calls, which have failed`;
  return callError('LOAD_FAILED', { subject: `key ${key}`, isDefinite: true }, problem);
}

/** Returns undefined if none of the options is set, because only a `get()` without options takes the fastest path. */
function pickOptions(options: CallOptions, names: readonly (keyof CallOptions)[]): CallOptions | undefined {
  const present = names.filter((name) => options[name] !== undefined);
  return present.length === 0 ? undefined : Object.fromEntries(present.map((name) => [name, options[name]]));
}
