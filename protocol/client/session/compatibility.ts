/** Sends operations, and uses `FALLBACKS` for those that a cluster of the previous release rejects. */
import { ConcordError, isUnknownCommand } from '../../errors.js';
import type { TimerHeap } from '../../platform/timer-heap.js';
import { type ArgumentOf, OPERATIONS, type OperationName, type ResultOf } from '../../schema/operations.js';
import type { RequestDestination } from '../../schema/routing.js';
import type { Link } from '../links/link.js';
import type { LinkPool } from '../links/links.js';
import type { CommandPolicy } from './calls/call.js';
import { fullResponse, responseValue } from './calls/results.js';
import type { Downloads } from './chunked/downloads.js';
import { FALLBACKS, type Fallback } from './fallbacks.js';
import type { CallOptions, CallResponse } from './types.js';

type Send = <T, N extends OperationName>(
  destination: RequestDestination,
  name: N,
  argument: ArgumentOf<N>,
  options: CallOptions | undefined,
  toResult: (response: CallResponse) => T,
  policy?: CommandPolicy,
) => Promise<T>;

/** The part of `ClusterConnection` that sends operations unchanged. */
interface Transport {
  readonly links: Pick<LinkPool, 'all'>;
  readonly timers: Pick<TimerHeap, 'now'>;
  readonly settings: { readonly timeout_ms: number };
  readonly runAt: Send;
  readonly readAt: Send;
  readonly downloads: Downloads;
}

export class Compatibility {
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  get downloads(): Downloads {
    return this.#transport.downloads;
  }

  /** Returns a connected node that does not support a log entry version. */
  findOlderNode(version: number): Link | undefined {
    return this.#transport.links.all.find((link) => link.isUp && link.entryVersion < version);
  }

  /** An older node would report an appended parameter as a malformed argument. @throws ConcordError UNKNOWN_COMMAND */
  checkOption({ key, since }: { readonly key: string; readonly since: number }): void {
    const link = this.findOlderNode(since);
    if (link === undefined) return;
    const message = `${link.node} runs a release that does not support \`${key}\`: upgrade that node first, or omit the option`;
    throw new ConcordError('UNKNOWN_COMMAND', message);
  }

  /** Like `call`, and resolves with the operation's result. */
  request<N extends OperationName>(
    destination: RequestDestination,
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    policy?: CommandPolicy,
  ): Promise<ResultOf<N>> {
    return this.call(destination, name, argument, options, responseValue<ResultOf<N>>, policy);
  }

  /** Runs a command or a read, or its fallback if the cluster does not support it. */
  readonly call: Send = (destination, name, argument, options, toResult, policy) => {
    const { kind } = OPERATIONS[name];
    const send = () =>
      this.#transport[kind === 'read' ? 'readAt' : 'runAt'](destination, name, argument, options, toResult, policy);
    if (FALLBACKS[name] === undefined) return send();
    const remainingOptions = this.startDeadline(options);
    return send().catch((error: unknown) => {
      if (!isUnknownCommand(error)) throw error;
      return this.translate(destination, name, argument, remainingOptions(), toResult, policy);
    });
  };

  /** Runs only the fallback of an operation, which must have one. `toResult` gets the metadata of the last response. */
  readonly translate: Send = async (destination, name, argument, options, toResult, policy) => {
    const remainingOptions = this.startDeadline(options);
    let last: CallResponse = { value: null, node: '', group: destination.group, term: 0, index: 0, ms: 0 };
    const value = await (FALLBACKS[name] as Fallback<typeof name>)(argument, {
      send: async (olderName, olderArgument, fence) => {
        const left = fence === undefined ? remainingOptions() : { ...remainingOptions(), fence };
        last = await this.call(destination, olderName, olderArgument, left, fullResponse, policy);
        return last.value as ResultOf<typeof olderName>;
      },
    });
    return toResult({ ...last, value });
  };

  /** Like `startDeadline`, but leaves the default timeout to restart with each chunk of a download. */
  startOwnDeadline<O extends CallOptions | undefined>(options: O): () => O {
    return typeof options?.timeout_ms === 'number' ? this.startDeadline(options) : () => options;
  }

  /** Starts a call's timeout. The function returns the call's options with the time that is left. */
  startDeadline<O extends CallOptions | undefined>(options: O): () => O {
    const { timers, settings } = this.#transport;
    const start_ms = timers.now();
    return () => {
      const elapsed_ms = timers.now() - start_ms;
      const timeout_ms = options?.timeout_ms ?? settings.timeout_ms;
      // An invalid timeout stays as it is, so that the next request rejects it.
      return timeout_ms > 0 ? { ...options, timeout_ms: Math.max(1, timeout_ms - elapsed_ms) } : options;
    };
  }
}
