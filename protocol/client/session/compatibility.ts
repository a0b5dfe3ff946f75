/** Knows which operations the cluster supports, and uses `FALLBACKS` for the others, as during a rolling upgrade. */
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

/** A rejected operation is tried again after this time, because the nodes may have been upgraded. */
const REJECTION_TTL_MS = 10_000;
/** The log entry version of release 0.3.0, whose nodes are the first with the handshake feature `subscriptions`. */
const SUBSCRIPTIONS_VERSION = 4;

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
  /** The monotonic time until which each rejected operation counts as unsupported. */
  readonly #rejectedUntil_ms = new Map<OperationName, number>();
  #hasExecutedBatch = false;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  get downloads(): Downloads {
    return this.#transport.downloads;
  }

  /** True if a connected node runs a release before 0.3.0. An upgrade reconnects the node, so this is never stale. */
  get hasNodeBefore030(): boolean {
    return this.#transport.links.all.some((link) => link.isUp && !link.hasFeature('subscriptions'));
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

  /**
   * True if batches are worth a trial. The handshake feature `batches` means that a node knew that all members support
   * them. Its absence proves nothing, because it lasts as long as the connection, even after a join or an upgrade.
   */
  get mayBatch(): boolean {
    const { all } = this.#transport.links;
    if (all.some((link) => link.hasFeature('batches'))) return true;
    return all.some((link) => link.isUp) && !this.hasNodeBefore030;
  }

  /** True if a batch has been executed, or if `every` node or `some` connected node has reported `batches`. */
  isBatchingConfirmed(by: 'every' | 'some'): boolean {
    if (this.#hasExecutedBatch) return true;
    return this.#transport.links.all[by]((link) => (by === 'every' || link.isUp) && link.hasFeature('batches'));
  }

  onBatchExecuted(): void {
    this.#hasExecutedBatch = true;
  }

  /** True if the cluster has recently rejected the operation as unknown. */
  isRejected(name: OperationName): boolean {
    const until_ms = this.#rejectedUntil_ms.get(name);
    return until_ms !== undefined && this.#transport.timers.now() < until_ms;
  }

  onRejected(name: OperationName): void {
    this.#rejectedUntil_ms.set(name, this.#transport.timers.now() + REJECTION_TTL_MS);
    if (name === 'queue.batch') this.#hasExecutedBatch = false;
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
    const { kind, since, keepsFallback } = OPERATIONS[name];
    const send = () =>
      this.#transport[kind === 'read' ? 'readAt' : 'runAt'](destination, name, argument, options, toResult, policy);
    if (FALLBACKS[name] === undefined) return send();
    // A command needs the support of all members, and a read only that of the node that serves it.
    const isUnsupported = kind === 'command' && since >= SUBSCRIPTIONS_VERSION && this.hasNodeBefore030;
    if (isUnsupported || (keepsFallback && this.isRejected(name)))
      return this.translate(destination, name, argument, options, toResult, policy);
    const remainingOptions = this.startDeadline(options);
    return send().catch((error: unknown) => {
      if (!isUnknownCommand(error)) throw error;
      // The deletion of a queue asks whether its fallback has run.
      if (keepsFallback || name === 'queue.empty') this.onRejected(name);
      return this.translate(destination, name, argument, remainingOptions(), toResult, policy);
    });
  };

  /** Runs only the fallback of an operation, which must have one. `toResult` gets the metadata of the last response. */
  readonly translate: Send = async (destination, name, argument, options, toResult, policy) => {
    const remainingOptions = this.startDeadline(options);
    let last: CallResponse = { value: null, node: '', group: destination.group, term: 0, index: 0, ms: 0 };
    const value = await (FALLBACKS[name] as Fallback<typeof name>)(argument, {
      name: destination.name,
      mayHaveFlows: !this.hasNodeBefore030,
      send: async (olderName, olderArgument) => {
        const target = OPERATIONS[olderName].nameRule === undefined ? { ...destination, name: '' } : destination;
        last = await this.call(target, olderName, olderArgument, remainingOptions(), fullResponse, policy);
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
