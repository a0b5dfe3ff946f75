/**
 * Paces a lane by the size of its responses. The Raft group caches each response until a later command confirms it. At
 * the session's limit it logs and refuses every further command in flight, which the client must then upload again.
 */
import { LIMITS } from '../../../limits.js';
import { findOperation } from '../../../schema/operations.js';
import { LANE_SERVICE } from '../../../schema/services/lanes.js';
import type { Call } from '../calls/call.js';

/** The rest of the session's limit is left for the outcomes of commands that have waited. */
const BUDGET_BYTES = (3 / 4) * LANE_SERVICE.limits.session_bytes_max.value;
/** While the budget is in use, each small response makes room for this many further commands of its operation. */
const GROWTH_PER_RESPONSE = 1 / 2;
/** A whole send window of responses of this size fits into the budget. */
const NEGLIGIBLE_BYTES = BUDGET_BYTES / LIMITS.window_max;
const RING_SIZE = LIMITS.window_max + 1;

type SequenceRange = { readonly first: number; readonly next: number };
type Command = Pick<Call, 'operation' | 'sequence' | 'stage'>;

export class ResponseBudget {
  readonly #window: SequenceRange;
  /** For each sequence number, the sum of the expected response sizes of all earlier commands. */
  readonly #bytesBefore = new Float64Array(RING_SIZE);
  readonly #expectedBytesByOperation = new Map<number, number>();
  #bytesSinceLastSend = 0;

  constructor(window: SequenceRange) {
    this.#window = window;
  }

  /** True if the received responses are too large to stay cached until the application's next call confirms them. */
  get needsConfirmation(): boolean {
    return this.#bytesSinceLastSend > LIMITS.frame_bytes_max;
  }

  hasRoomFor({ operation, sequence, stage }: Command): boolean {
    const reservedBytes = this.#reservedBefore(stage === 'waiting' ? this.#window.next : sequence);
    return reservedBytes < BUDGET_BYTES || this.#expectedBytesOf(operation) === 0;
  }

  onSent({ operation, sequence, stage }: Command): void {
    this.#bytesSinceLastSend = 0;
    if (stage !== 'numbered') return;
    // A new burst can read other values than the last one.
    const wasIdle = this.#window.next - this.#window.first === 1;
    if (wasIdle && this.#expectedBytesByOperation.size > 0) this.#expectedBytesByOperation.clear();
    this.#bytesBefore[(sequence + 1) % RING_SIZE] = this.#sumBefore(sequence) + this.#expectedBytesOf(operation);
  }

  onReply(operation: number, bytes: number): void {
    let expected = this.#expectedBytesOf(operation);
    if (expected === 0 && bytes <= NEGLIGIBLE_BYTES) return;
    this.#bytesSinceLastSend += bytes;
    if (this.#reservedBefore(this.#window.next) > BUDGET_BYTES / 2)
      expected = BUDGET_BYTES / (BUDGET_BYTES / expected + GROWTH_PER_RESPONSE);
    this.#expectedBytesByOperation.set(operation, Math.max(bytes, expected));
  }

  /** Until responses arrive, a read counts as the largest value, and any other command as nothing. */
  #expectedBytesOf(operation: number): number {
    const { kind, readsValue } = findOperation(operation)?.operation ?? {};
    return this.#expectedBytesByOperation.get(operation) ?? (kind === 'read' || readsValue ? LIMITS.body_bytes_max : 0);
  }

  #reservedBefore(sequence: number): number {
    return this.#sumBefore(sequence) - this.#sumBefore(this.#window.first);
  }

  #sumBefore(sequence: number): number {
    return this.#bytesBefore[sequence % RING_SIZE] as number;
  }
}
