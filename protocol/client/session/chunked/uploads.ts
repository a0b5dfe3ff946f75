/**
 * Uploads the chunked values of a command, and then submits the command to its lane. Later commands with the same shard
 * key wait here meanwhile, so they keep their order. As in an overloaded lane, job handling waits only for its own kind.
 */
import { encode, encodeInParts } from '../../../encoding/codec.js';
import { ConcordError } from '../../../errors.js';
import { type ArgumentOf, OPERATIONS, traitsOf } from '../../../schema/operations.js';
import { routeQueue } from '../../../schema/routing.js';
import { chunkCountOf, JOB_CHUNK_BYTES } from '../../../schema/services/queues/job-chunks.js';
import { queueOrDefault } from '../../../schema/services/queues/queue-model.js';
import { hashedPart } from '../../../schema/shards.js';
import { getOrInsert } from '../../../util/maps.js';
import { onAbort } from '../abort.js';
import { type ResolvedOptions, resolveOptions, TIMEOUT_MS_MAX } from '../arguments.js';
import { createRejecter } from '../calls/async-stack.js';
import { type CommandSpec, kindOf, subjectOf } from '../calls/call.js';
import { callError, rejectAsOverloaded, toDefiniteError, withSubject } from '../calls/call-errors.js';
import { fullResponse } from '../calls/results.js';
import type { Lane } from '../lanes/lane.js';
import { QUEUED_CALLS_MAX } from '../lanes/send-queue.js';
import { Latch } from '../latch.js';
import type { Session } from '../session.js';
import { ChunkWindow, type WindowHost } from './chunk-window.js';
import type { OutgoingValue, SplitCommand } from './split-command.js';

/** Limits the size of the commands that wait here. Job handling is limited by the workers' concurrency instead. */
const WAITING_UPLOAD_BYTES_MAX = 1 << 30;
/** An upload ends with its session, and starts again in the next one. */
const ATTEMPTS_MAX = 3;
/** A closing client waits this long for the next chunk, which allows for a slow link or an election. */
const UPLOAD_STALL_MS = 10_000;

interface UploadHost extends WindowHost {
  readonly session: Session;
  lane(group: string): Lane;
}

interface Command extends Pick<CommandSpec, 'onUploading' | 'onUploaded'> {
  readonly group: string;
  readonly spec: CommandSpec;
  readonly options: ResolvedOptions;
  /** True if the caller has set `timeout_ms`, which then includes the uploads. */
  readonly hasDeadline: boolean;
  readonly values: readonly OutgoingValue[];
  /** Encodes the command again, with new IDs for its values. */
  split(): SplitCommand;
}

export class Uploads {
  readonly #host: UploadHost;
  readonly #windowByGroup = new Map<string, ChunkWindow>();
  /** For each order key, resolves when all of its commands so far are in their lane, or have failed. */
  readonly #tails = new Map<unknown, Promise<unknown>>();
  /** The commands that are not in their lane yet, with what cancels each and when each began. */
  readonly #waiting = new Map<CommandSpec, { readonly stop: AbortController; readonly started_ms: number }>();
  #waitingBytes = 0;

  constructor(host: UploadHost) {
    this.#host = host;
  }

  get isIdle(): boolean {
    return this.#tails.size === 0;
  }

  /** True if a command without chunked values must wait for an upload. */
  mustWait(spec: CommandSpec): boolean {
    return !this.isIdle && orderKeysOf(spec).some((key) => this.#tails.has(key));
  }

  /** Resolves when the commands so far have left for their lanes, or when all uploads have stalled. */
  async drain(): Promise<void> {
    const done = Promise.all(this.#tails.values());
    const patience = {
      subject: '',
      isDefinite: true,
      signal: undefined,
      timeout_ms: UPLOAD_STALL_MS,
      isPerChunk: true,
    };
    const drainWindow = async (window: ChunkWindow) => {
      const stalled = new Latch();
      const unwatch = window.watch(patience, () => stalled.resolve());
      await Promise.race([done, stalled.promise]);
      unwatch();
    };
    await Promise.all(Array.from(this.#windowByGroup.values(), drainWindow));
  }

  /** Fails the waiting commands that began by `time_ms`, because the client closes. */
  abandon(which: 'all' | 'acquisitions', time_ms = Number.POSITIVE_INFINITY): void {
    for (const [spec, { stop, started_ms }] of this.#waiting)
      if (started_ms <= time_ms && (which === 'all' || traitsOf(spec.operation).reservesMessages))
        stop.abort(callError('CLOSED', { subject: subjectOf(spec), isDefinite: true }, 'the client was closed'));
  }

  submit(command: Command): Promise<unknown> {
    const { group, spec } = command;
    const { timers } = this.#host;
    this.#host.lane(group).flushBefore(spec.name);
    const isFull = this.#waiting.size >= QUEUED_CALLS_MAX || this.#waitingBytes >= WAITING_UPLOAD_BYTES_MAX;
    if (isFull && !spec.mustRun && !isHandling(spec)) {
      const problem = `this client has reached its limit of ${QUEUED_CALLS_MAX} commands or ${WAITING_UPLOAD_BYTES_MAX >> 20} MiB that wait for uploads: await earlier calls`;
      return rejectAsOverloaded(timers, withSubject(subjectOf(spec), problem));
    }
    return new Promise((resolve) => {
      const reject = createRejecter(resolve);
      this.#run(command, reject).then(resolve, reject);
    });
  }

  /** `stopWaiting` fails the call of a command that must run nevertheless. */
  async #run(command: Command, stopWaiting: (error: Error) => void): Promise<unknown> {
    const { group, spec, options, hasDeadline } = command;
    const { timers } = this.#host;
    const deadline_ms = timers.now() + options.timeout_ms;
    const stop = new AbortController();
    const unwatch = this.#windowOf(group).watch(
      { ...options, subject: subjectOf(spec), isDefinite: !spec.mustRun, isPerChunk: !hasDeadline },
      spec.mustRun ? stopWaiting : (error) => stop.abort(error),
    );
    const { turn, leave } = this.#enter(command, stop);
    let isSubmitted = false;
    const submit = (body: Buffer) => {
      stop.signal.throwIfAborted();
      // The values of a command that must run stay until its response, so its caller's timeout is not passed on.
      if (!spec.mustRun) unwatch();
      const timeout_ms = hasDeadline ? Math.max(1, deadline_ms - timers.now()) : options.timeout_ms;
      const limits = spec.mustRun ? { timeout_ms: TIMEOUT_MS_MAX, signal: undefined } : { timeout_ms };
      command.onUploaded?.();
      const response = this.#host.lane(group).submit({ ...spec, body }, { ...options, ...limits });
      isSubmitted = true;
      leave();
      return response;
    };
    try {
      for (let attempt = 1; ; attempt++) {
        const { body, values } = attempt === 1 ? { body: spec.body, values: command.values } : command.split();
        const started = new Set<OutgoingValue>();
        try {
          await this.#upload(command, values, started, stop.signal);
          await turn;
          return await submit(body);
        } catch (error) {
          if (values.length === 0 || !isUploadLost(error)) throw error;
          // Later commands have followed a submitted one, so repeating it would change the order.
          if (attempt === ATTEMPTS_MAX || (isSubmitted && !spec.spansSessions)) throw createLostError(spec);
        } finally {
          for (const value of started) this.#release(value, isHandling(spec));
        }
      }
    } finally {
      unwatch();
      leave();
    }
  }

  /** `turn` resolves when the earlier commands have left, or when `stop` is aborted. */
  #enter({ spec, values, onUploading }: Command, stop: AbortController) {
    const keys = orderKeysOf(spec);
    const [turn, left] = [new Latch(), new Latch()];
    const bytes = values.reduce((sum, value) => sum + value.bytes.length, spec.body.length);
    const tail: Promise<unknown> = Promise.all(keys.map((key) => this.#tails.get(key))).then(async () => {
      turn.resolve();
      await left.promise;
      if (this.#tails.get(keys[0]) === tail) this.#tails.delete(keys[0]);
    });
    this.#tails.set(keys[0], tail);
    this.#waiting.set(spec, { stop, started_ms: this.#host.timers.now() });
    this.#waitingBytes += bytes;
    onAbort(stop.signal, turn.resolve);
    onUploading?.(left.promise);
    const leave = () => {
      if (this.#waiting.delete(spec)) this.#waitingBytes -= bytes;
      left.resolve();
    };
    return { turn: turn.promise, leave };
  }

  /** Adds each value to `started` when its first chunk is sent. Every error is definite, because no job has changed. */
  async #upload(
    { group, spec, options }: Command,
    values: readonly OutgoingValue[],
    started: Set<OutgoingValue>,
    stop: AbortSignal,
  ): Promise<void> {
    const isUrgent = isHandling(spec);
    const request = resolveOptions({ node: options.node }, TIMEOUT_MS_MAX);
    const transfers = values.flatMap((value) => {
      const { id, bytes, queue, job } = value;
      return Array.from({ length: chunkCountOf(bytes.length) }, (_, index) => (signal: AbortSignal) => {
        const chunk = bytes.subarray(index * JOB_CHUNK_BYTES, (index + 1) * JOB_CHUNK_BYTES);
        const argument: ArgumentOf<'queue.upload'> = [id, bytes.length, index, chunk, job];
        const upload = { ...toSpec('queue.upload', chunk, queue, isUrgent), bodyParts: encodeInParts(argument) };
        started.add(value);
        return this.#laneOf(queue).submit(upload, { ...request, signal });
      });
    });
    try {
      await this.#windowOf(group).run(transfers, stop, isUrgent);
    } catch (error) {
      throw toDefiniteError(error);
    }
  }

  /** Frees the chunks unless a job has the value. If this fails, they go with the session or with their lease. */
  #release({ id, queue }: OutgoingValue, isUrgent: boolean): void {
    if (!this.#host.session.isOpen) return;
    const spec = toSpec(
      'queue.release_value',
      encode([id] satisfies ArgumentOf<'queue.release_value'>),
      queue,
      isUrgent,
    );
    this.#laneOf(queue).submitInternal(spec, Number.POSITIVE_INFINITY, () => {});
  }

  #laneOf(queue: string): Lane {
    return this.#host.lane(routeQueue(queue, this.#host.links.shards).group);
  }

  #windowOf(group: string): ChunkWindow {
    return getOrInsert(this.#windowByGroup, group, () => new ChunkWindow(this.#host, group));
  }
}

function isHandling(spec: CommandSpec): boolean {
  const kind = kindOf(spec);
  return (kind === 'fetch' || kind === 'handling') && spec.order !== 'producer';
}

/** Returns the keys whose commands precede this one. The first key is the command's own. */
function orderKeysOf(spec: CommandSpec): unknown[] {
  if (typeof spec.order === 'object') return [spec.order.scope];
  const shardKey = hashedPart(spec.name);
  return isHandling(spec) ? [`handling ${shardKey}`] : [`other ${shardKey}`, `handling ${shardKey}`];
}

function toSpec(
  name: 'queue.upload' | 'queue.release_value',
  body: Buffer,
  queue: string,
  isUrgent: boolean,
): CommandSpec {
  const operation = OPERATIONS[name].number;
  const order = isUrgent ? 'independent' : 'ordinary';
  return { operation, name: queueOrDefault(queue), body, fence: '', order, toResult: fullResponse };
}

function isUploadLost(error: unknown): boolean {
  return (
    error instanceof ConcordError && error.definite && (error.code === 'SESSION_EXPIRED' || 'upload' in error.details)
  );
}

function createLostError(spec: CommandSpec): ConcordError {
  const problem = 'the session ended during the upload of large job data: retry the call';
  return callError('SESSION_EXPIRED', { subject: subjectOf(spec), isDefinite: true }, problem);
}
