/** Records the calls and results of simulated clients, in order, as input for the linearizability checker. */

export const HISTORY_LIMITS = {
  /** Maximum operations per history, because the checker counts them in 16 bits. A typical run has a few thousand. */
  operations_max: 60_000,
} as const;

/** The invocation of an operation by a client. */
export interface Invocation<Input> {
  readonly client: string;
  /** The object that the operation accesses. Objects are independent of each other and are checked separately. */
  readonly object: string;
  readonly input: Input;
  /** Simulated time of the call, ms. */
  readonly call: number;
  /** Position of the call in the total order of all calls and returns. Needed because timestamps can be equal. */
  readonly called: number;
}

/** The client received a result, so the operation took effect once, between its call and its return. */
export interface OkOutcome<Output> {
  readonly ending: 'ok';
  readonly output: Output;
  /** Simulated time of the return, ms. */
  readonly return: number;
  /** Position of the return in the total order of all calls and returns. */
  readonly returned: number;
  /**
   * True if the client never received the response, and the result and return position were inferred from other
   * responses.
   */
  readonly deduced?: true;
}

/** The client received a definite error, so the operation never takes effect. */
export interface RejectedOutcome {
  readonly ending: 'refused';
  readonly return: number;
  readonly returned: number;
}

/**
 * The client received no response or an indefinite error. The operation can take effect at any time after its call, or
 * never.
 */
export interface UnknownOutcome {
  readonly ending: 'unknown';
  /** Always Infinity, because an operation with an unknown outcome never returns. */
  readonly return: number;
  readonly returned: number;
}

export type HistoryOperation<Input, Output> = Invocation<Input> &
  (OkOutcome<Output> | RejectedOutcome | UnknownOutcome);

/** An operation whose result is known. */
export type OkOperation<Input, Output> = Invocation<Input> & OkOutcome<Output>;

/** A point in a history. */
export interface HistoryPoint {
  /** Simulated time, ms. */
  readonly time: number;
  /** Position in the total order of all calls and returns. */
  readonly position: number;
}

/** Identifies a recorded operation. */
export type OperationHandle = number;

/** Records the operations of simulated clients. An operation that has not completed has an unknown outcome. */
export class HistoryRecorder<Input, Output> {
  readonly #operations: HistoryOperation<Input, Output>[] = [];
  readonly #pending = new Set<OperationHandle>();
  #positionCount = 0;
  #now = Number.NEGATIVE_INFINITY;

  /** The number of recorded operations, including pending ones. */
  get size(): number {
    return this.#operations.length;
  }

  /**
   * Returns a point after everything recorded so far, at simulated time `now` (ms).
   *  @throws RangeError if time goes backwards
   */
  moment(now: number): HistoryPoint {
    return { time: now, position: this.#nextPosition(now) };
  }

  /**
   * Records an operation with an unknown outcome that may have begun as early as `moment`.
   *  @throws RangeError if the history is full
   */
  recordUnknownSince(moment: HistoryPoint, client: string, object: string, input: Input): void {
    this.#add({ client, object, input, call: moment.time, called: moment.position, ...UNKNOWN_ENDING });
  }

  /**
   * Records a call at simulated time `now` (ms).
   *  @throws RangeError if the history is full or time goes backwards
   */
  call(client: string, object: string, input: Input, now: number): OperationHandle {
    const called = this.#nextPosition(now);
    const handle = this.#add({ client, object, input, call: now, called, ...UNKNOWN_ENDING });
    this.#pending.add(handle);
    return handle;
  }

  /**
   * Records that the client received a result.
   *  @throws RangeError if the operation has already completed or time goes backwards
   */
  ok(handle: OperationHandle, output: Output, now: number): void {
    this.#complete(handle, { ending: 'ok', output, return: now, returned: this.#nextPosition(now) });
  }

  /**
   * Records that the client received a definite error.
   *  @throws RangeError if the operation has already completed or time goes backwards
   */
  rejected(handle: OperationHandle, now: number): void {
    this.#complete(handle, { ending: 'refused', return: now, returned: this.#nextPosition(now) });
  }

  /**
   * Records that the client cancelled the call or received an indefinite error.
   *  @throws RangeError if the operation has already completed
   */
  unknown(handle: OperationHandle): void {
    this.#complete(handle, UNKNOWN_ENDING);
  }

  /** Returns all recorded operations in call order. */
  history(): readonly HistoryOperation<Input, Output>[] {
    return [...this.#operations].sort((a, b) => a.called - b.called);
  }

  #add(operation: HistoryOperation<Input, Output>): OperationHandle {
    if (this.size >= HISTORY_LIMITS.operations_max)
      throw new RangeError(`a history holds at most ${HISTORY_LIMITS.operations_max} operations`);
    return this.#operations.push(operation) - 1;
  }

  #nextPosition(now: number): number {
    if (!(now >= this.#now)) throw new RangeError(`time went backwards from ${this.#now} to ${now} ms`);
    this.#now = now;
    return ++this.#positionCount;
  }

  #complete(handle: OperationHandle, ending: OkOutcome<Output> | RejectedOutcome | UnknownOutcome): void {
    const operation = this.#operations[handle];
    if (operation === undefined || !this.#pending.delete(handle))
      throw new RangeError(`operation ${handle} is not open`);
    const { client, object, input, call, called } = operation;
    this.#operations[handle] = { client, object, input, call, called, ...ending };
  }
}

/**
 * Infers the completion of an operation with an unknown outcome: `observer` saw its effect, so it took effect before
 * `observer` returned.
 */
export function deduceCompletion<Input, Output>(
  operation: HistoryOperation<Input, Output>,
  output: Output,
  observer: OkOperation<Input, Output>,
): OkOperation<Input, Output> {
  const { client, object, input, call, called } = operation;
  // Half a position before the observer's return, so that no other operation has the same position.
  const returned = observer.returned - 0.5;
  return {
    client,
    object,
    input,
    call,
    called,
    ending: 'ok',
    output,
    return: observer.return,
    returned,
    deduced: true,
  };
}

export function isOk<Input, Output>(
  operation: HistoryOperation<Input, Output>,
): operation is OkOperation<Input, Output> {
  return operation.ending === 'ok';
}

/** Groups values by key, preserving their order within each group. */
export function groupByKey<Value, Key>(values: readonly Value[], keyOf: (value: Value) => Key): Map<Key, Value[]> {
  const byKey = new Map<Key, Value[]>();
  for (const value of values) {
    const key = keyOf(value);
    const group = byKey.get(key);
    if (group === undefined) byKey.set(key, [value]);
    else group.push(value);
  }
  return byKey;
}

/** The outcome of an operation whose result the client never receives. */
export const UNKNOWN_ENDING: UnknownOutcome = {
  ending: 'unknown',
  return: Number.POSITIVE_INFINITY,
  returned: Number.POSITIVE_INFINITY,
};
