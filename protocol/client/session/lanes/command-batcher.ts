/**
 * Sends the queue commands that a lane gets in one event loop iteration as one command, which is much cheaper. Any
 * other command ends the open batch first, so all commands keep their order.
 */

import type { ConcordError, ErrorCode } from '../../../errors.js';
import type { TimerHeap } from '../../../platform/timer-heap.js';
import { findBatchable, QUEUE_BATCH_SERVICE } from '../../../schema/services/queues/queue-batches.js';
import { BatchCall, type BatchOwner } from '../calls/batch-call.js';
import type { Call, CallOwner, CommandSpec } from '../calls/call.js';
import type { Session } from '../session.js';
import type { IterationEnd } from './iteration-end.js';
import type { CommandPipeline } from './pipeline.js';

const { batch_commands_max, batch_queues_max, batch_bytes_max } = QUEUE_BATCH_SERVICE.limits;
/** Upper bounds of the bytes that a batch needs for itself, for each command, and for each queue besides its name. */
const OVERHEAD_BYTES = { batch: 7, command: 10, queue: 3 };
/** Rejections of a whole batch that need not apply to each of its commands. */
const BATCH_REJECTION_CODES: ReadonlySet<ErrorCode> = new Set(['FORBIDDEN', 'NO_SPACE', 'TOO_BIG']);

export interface BatchingLane extends CallOwner {
  /** Sends the calls in the send queue, as far as that is possible now. */
  trySend(): void;
}

interface OpenBatch {
  readonly calls: Call[];
  readonly queues: string[];
  bytes: number;
}

export class CommandBatcher implements BatchOwner {
  readonly #lane: BatchingLane;
  readonly #pipeline: CommandPipeline;
  readonly #session: Session;
  readonly #iterationEnd: IterationEnd;
  readonly #timers: TimerHeap;
  #open: OpenBatch | undefined;
  readonly #send = () => {
    if (this.close()) this.#lane.trySend();
  };

  constructor(lane: BatchingLane, pipeline: CommandPipeline, session: Session, iterationEnd: IterationEnd) {
    this.#lane = lane;
    this.#pipeline = pipeline;
    this.#session = session;
    this.#iterationEnd = iterationEnd;
    this.#timers = session.queries.timers;
  }

  /** Adds a new call to the open batch, or opens a batch for it. Returns false if the call must be sent alone. */
  tryAdd(call: Call, spec: CommandSpec): boolean {
    if (!this.#canBatch(call, spec)) return false;
    if (this.#open !== undefined && this.#canMix(this.#open, call) && tryAppend(this.#open, call)) return true;
    this.#send();
    const batch: OpenBatch = { calls: [], queues: [], bytes: OVERHEAD_BYTES.batch };
    if (!tryAppend(batch, call)) return false;
    this.#open = batch;
    this.#iterationEnd.schedule(this.#send);
    return true;
  }

  /** Moves the open batch to the send queue. Returns false if no batch was open. */
  close(): boolean {
    const batch = this.#open;
    if (batch === undefined) return false;
    this.#open = undefined;
    const calls = batch.calls.filter(({ stage }) => stage === 'batched');
    const [first] = calls;
    if (calls.length > 1) this.#pipeline.sendQueue.push(new BatchCall(this.#lane, this, calls));
    else if (first !== undefined) {
      first.leaveBatch(false);
      this.#pipeline.sendQueue.push(first);
    }
    return true;
  }

  /** Replaces each batch with its members, for a lane that has removed the calls from its send queue and window. */
  unpack(calls: readonly Call[]): Call[] {
    return calls.flatMap((call) => {
      if (!(call instanceof BatchCall)) return call;
      const members = call.unpack(call.mayHaveRun);
      this.#pipeline.abandonAttempt(call);
      call.finish();
      return members;
    });
  }

  finishMember(member: Call): void {
    this.#timers.clear(member);
    member.finish();
  }

  trySendSeparately(batch: BatchCall, error: ConcordError): boolean {
    const { window, sendQueue } = this.#pipeline;
    // If a later command has been sent, the members would run after it.
    if (!error.definite || !BATCH_REJECTION_CODES.has(error.code) || window.next !== batch.sequence + 1) return false;
    sendQueue.unshift(batch.unpack(false));
    return true;
  }

  /** A batch with an urgent call can overtake the send queue, and must not take other calls along. */
  #canMix({ calls: [first] }: OpenBatch, { isUrgent }: Call): boolean {
    return first?.isUrgent === isUrgent || this.#pipeline.sendQueue.size === 0;
  }

  /** A batch has one envelope, one route and one trace, so a call that sets any of these is sent alone. */
  #canBatch(call: Call, { isUnbatched, onLateResult }: CommandSpec): boolean {
    return (
      findBatchable(call.operation, call.body) !== undefined &&
      isUnbatched !== true &&
      onLateResult === undefined &&
      call.fence === '' &&
      call.node === '' &&
      call.tracer === undefined &&
      this.#session.followsRedirects
    );
  }
}

/** Returns false and changes nothing if the call would exceed a limit of the batch. */
function tryAppend(batch: OpenBatch, call: Call): boolean {
  const { calls, queues } = batch;
  const isNewQueue = !queues.includes(call.name);
  const queueBytes = isNewQueue ? OVERHEAD_BYTES.queue + Buffer.byteLength(call.name) : 0;
  const bytes = batch.bytes + queueBytes + OVERHEAD_BYTES.command + call.body.length;
  if (calls.length >= batch_commands_max.value || bytes > batch_bytes_max.value) return false;
  if (isNewQueue && queues.length >= batch_queues_max.value) return false;
  if (isNewQueue) queues.push(call.name);
  calls.push(call);
  batch.bytes = bytes;
  call.joinBatch();
  return true;
}
