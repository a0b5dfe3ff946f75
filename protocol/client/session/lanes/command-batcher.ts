/**
 * Sends the queue commands, or the writes of keys, that a lane gets in one event loop iteration as one command, which is
 * much cheaper. Any other command ends the open batch first, so all commands keep their order.
 */

import type { ConcordError, ErrorCode } from '../../../errors.js';
import type { TimerHeap } from '../../../platform/timer-heap.js';
import { type BatchKind, findBatchKindFor, KEY_BATCH } from '../../../schema/batch-kinds.js';
import { QUEUE_BATCH_SERVICE } from '../../../schema/services/queues/queue-batches.js';
import { BatchCall, type BatchOwner } from '../calls/batch-call.js';
import type { Call, CallOwner, CommandSpec } from '../calls/call.js';
import type { Session } from '../session.js';
import type { IterationEnd } from './iteration-end.js';
import { KeyBatchSupport, type SubmitInternal } from './key-batch-support.js';
import type { CommandPipeline } from './pipeline.js';
import type { WriteRound } from './write-round.js';

const { batch_bytes_max } = QUEUE_BATCH_SERVICE.limits;
/** Upper bounds of the bytes that a batch needs for itself, for each command, and for each name besides its text. */
const OVERHEAD_BYTES = { batch: 7, command: 10, name: 3 };
/** Rejections of a whole batch that need not apply to each of its commands. */
const BATCH_REJECTION_CODES: ReadonlySet<ErrorCode> = new Set(['FORBIDDEN', 'NO_SPACE', 'TOO_BIG']);

export interface BatchingLane extends CallOwner {
  /** Sends the calls in the send queue, as far as that is possible now. */
  trySend(): void;
  readonly submitInternal: SubmitInternal;
}

interface OpenBatch {
  readonly kind: BatchKind;
  readonly calls: Call[];
  readonly names: string[];
  bytes: number;
}

export class CommandBatcher implements BatchOwner {
  readonly #lane: BatchingLane;
  readonly #pipeline: CommandPipeline;
  readonly #session: Session;
  readonly #iterationEnd: IterationEnd;
  readonly #writeRound: WriteRound;
  readonly #timers: TimerHeap;
  readonly #keySupport: KeyBatchSupport;
  #open: OpenBatch | undefined;
  /** Returns the command if the open batch has become a batch of writes. */
  readonly #send = (): BatchCall | undefined => {
    const batch = this.#open;
    if (batch === undefined) return undefined;
    const command = this.#enqueue(batch);
    this.#lane.trySend();
    if (batch.kind !== KEY_BATCH) return undefined;
    if (batch.calls.length > 1) this.#keySupport.check();
    return command;
  };

  constructor(
    lane: BatchingLane,
    pipeline: CommandPipeline,
    session: Session,
    iterationEnd: IterationEnd,
    writeRound: WriteRound,
  ) {
    this.#lane = lane;
    this.#pipeline = pipeline;
    this.#session = session;
    this.#iterationEnd = iterationEnd;
    this.#writeRound = writeRound;
    this.#timers = session.queries.timers;
    this.#keySupport = new KeyBatchSupport(session.queries, (...command) => lane.submitInternal(...command));
  }

  /** Adds a new call to the open batch, or opens a batch for it. Returns false if the call must be sent alone. */
  tryAdd(call: Call, spec: CommandSpec): boolean {
    const kind = findBatchKindFor(call.operation, call.body);
    if (kind === undefined || !this.#canBatch(call, spec)) return false;
    if (this.#open?.kind === kind && this.#canMix(this.#open, call) && tryAppend(this.#open, call)) return true;
    this.#send();
    const batch: OpenBatch = { kind, calls: [], names: [], bytes: OVERHEAD_BYTES.batch };
    if (!tryAppend(batch, call)) return false;
    this.#open = batch;
    if (kind === KEY_BATCH) this.#writeRound.schedule(this.#send);
    else this.#iterationEnd.schedule(this.#send);
    return true;
  }

  /** Moves the open batch to the send queue. Returns false if no batch was open. */
  close(): boolean {
    const batch = this.#open;
    if (batch !== undefined) this.#enqueue(batch);
    return batch !== undefined;
  }

  #enqueue(batch: OpenBatch): BatchCall | undefined {
    this.#open = undefined;
    const calls = batch.calls.filter(({ stage }) => stage === 'batched');
    const { sendQueue } = this.#pipeline;
    if (calls.length > 1 && (batch.kind !== KEY_BATCH || this.#keySupport.isConfirmed)) {
      const command = new BatchCall(this.#lane, this, batch.kind, calls);
      sendQueue.push(command);
      return command;
    }
    for (const call of calls) {
      call.leaveBatch(false);
      sendQueue.push(call);
    }
    return undefined;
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

  onFinished(batch: BatchCall): void {
    this.#pipeline.pacer.onFinished(batch);
    this.#writeRound.onFinished(batch);
  }

  trySendSeparately(batch: BatchCall, error: ConcordError): boolean {
    const { window, sendQueue } = this.#pipeline;
    // If a later command has been sent, the members would run after it.
    if (!error.definite || !BATCH_REJECTION_CODES.has(error.code) || window.next !== batch.sequence + 1) return false;
    sendQueue.unshift(batch.unpack(false));
    return true;
  }

  /**
   * True if a batch of writes that the leader has refused before logging it must be sent again. A new leader may not
   * have applied the switch of the rules yet. A permission or the disk space can also end while the batch waits at the
   * leader, which checks its commands one by one only on arrival.
   */
  shouldResend(call: Call, { code }: ConcordError): boolean {
    if (!(call instanceof BatchCall) || call.operation !== KEY_BATCH.operation) return false;
    return code === 'UNKNOWN_COMMAND' || (BATCH_REJECTION_CODES.has(code) && call.refusalCount++ === 0);
  }

  /** A batch with an urgent call can overtake the send queue, and must not take other calls along. */
  #canMix({ calls: [first] }: OpenBatch, { isUrgent }: Call): boolean {
    return first?.isUrgent === isUrgent || this.#pipeline.sendQueue.size === 0;
  }

  /** A batch has one envelope, one route and one trace, so a call that sets any of these is sent alone. */
  #canBatch(call: Call, { isUnbatched, onLateResult }: CommandSpec): boolean {
    return (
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
  const { kind, calls, names } = batch;
  const isNewName = !names.includes(call.name);
  const nameBytes = isNewName ? OVERHEAD_BYTES.name + Buffer.byteLength(call.name) : 0;
  const bytes = batch.bytes + nameBytes + OVERHEAD_BYTES.command + call.body.length;
  if (calls.length >= kind.commands_max || bytes > batch_bytes_max.value) return false;
  if (isNewName && names.length >= kind.names_max) return false;
  if (isNewName) names.push(call.name);
  calls.push(call);
  batch.bytes = bytes;
  call.joinBatch();
  return true;
}
