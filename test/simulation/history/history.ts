/** What simulated clients asked and were told, in order: the history that has to be explained. */

/** Limits of a history. */
export const HISTORY_LIMITS = {
  /** Most operations of one history. A run has some thousands; the checker counts them in 16 bits. */
  operations_max: 60_000,
} as const;

/** A call of a client. */
export interface Invocation<Input> {
  readonly client: string;
  /** The object of the operation. Objects are independent of each other, and each is checked on its own. */
  readonly object: string;
  readonly input: Input;
  /** Simulated time of the call, ms. */
  readonly call: number;
  /** Place of the call in the strict order of all calls and returns, because two of them may have the same time. */
  readonly called: number;
}

/** The client was told the result: the operation took effect once, between call and return. */
export interface OkOutcome<Output> {
  readonly ending: 'ok';
  readonly output: Output;
  /** Simulated time of the return, ms. */
  readonly return: number;
  /** Place of the return in the strict order. */
  readonly returned: number;
  /** The answer never reached the client. That the operation took effect before `returned` follows from what others were told. */
  readonly deduced?: true;
}

/** The client was told a definite error: the operation never takes effect. */
export interface RejectedOutcome {
  readonly ending: 'refused';
  readonly return: number;
  readonly returned: number;
}

/** The client was told nothing, or an indefinite error: the operation takes effect at any time after its call, or never. */
export interface UnknownOutcome {
  readonly ending: 'unknown';
  /** Always Infinity. */
  readonly return: number;
  readonly returned: number;
}

export type HistoryOperation<Input, Output> = Invocation<Input> &
  (OkOutcome<Output> | RejectedOutcome | UnknownOutcome);

/** An operation whose result is known. */
export type OkOperation<Input, Output> = Invocation<Input> & OkOutcome<Output>;

/** A moment of a history. */
export interface HistoryPoint {
  /** Simulated time, ms. */
  readonly time: number;
  /** Place in the strict order of all calls and returns. */
  readonly position: number;
}

/** Identifies a recorded operation. */
export type OperationHandle = number;

/** Records what simulated clients do. Operations without an end count as unknown. */
export class HistoryRecorder<Input, Output> {
  readonly #operations: HistoryOperation<Input, Output>[] = [];
  readonly #pending = new Set<OperationHandle>();
  #positionCount = 0;
  #now = Number.NEGATIVE_INFINITY;

  /** Number of operations, with or without an end. */
  get size(): number {
    return this.#operations.length;
  }

  /** The moment after everything that was recorded so far, at simulated time `now`, ms. @throws RangeError when time goes back */
  moment(now: number): HistoryPoint {
    return { time: now, position: this.#nextPosition(now) };
  }

  /** Records an unknown operation that may have begun at an earlier moment. @throws RangeError when the history is full */
  recordUnknownSince(moment: HistoryPoint, client: string, object: string, input: Input): void {
    this.#add({ client, object, input, call: moment.time, called: moment.position, ...UNKNOWN_ENDING });
  }

  /** Records a call at simulated time `now`, ms. @throws RangeError when the history is full or time goes back */
  call(client: string, object: string, input: Input, now: number): OperationHandle {
    const called = this.#nextPosition(now);
    const handle = this.#add({ client, object, input, call: now, called, ...UNKNOWN_ENDING });
    this.#pending.add(handle);
    return handle;
  }

  /** The client was told the result. @throws RangeError when the operation has ended already, or time goes back */
  ok(handle: OperationHandle, output: Output, now: number): void {
    this.#complete(handle, { ending: 'ok', output, return: now, returned: this.#nextPosition(now) });
  }

  /** The client was told a definite error. @throws RangeError when the operation has ended already, or time goes back */
  rejected(handle: OperationHandle, now: number): void {
    this.#complete(handle, { ending: 'refused', return: now, returned: this.#nextPosition(now) });
  }

  /** The client gave up, or was told an indefinite error. @throws RangeError when the operation has ended already */
  unknown(handle: OperationHandle): void {
    this.#complete(handle, UNKNOWN_ENDING);
  }

  /** All operations so far, in the order of their calls. */
  history(): readonly HistoryOperation<Input, Output>[] {
    return [...this.#operations].sort((a, b) => a.called - b.called);
  }

  #add(operation: HistoryOperation<Input, Output>): OperationHandle {
    if (this.size >= HISTORY_LIMITS.operations_max)
      throw new RangeError(`a history holds at most ${HISTORY_LIMITS.operations_max} operations`);
    return this.#operations.push(operation) - 1;
  }

  #nextPosition(now: number): number {
    if (!(now >= this.#now)) throw new RangeError(`time goes back from ${this.#now} to ${now} ms`);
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

/** An unknown operation that has run after all, as the answer `observer` shows: it took effect before `observer` returned. */
export function deduced<Input, Output>(
  operation: HistoryOperation<Input, Output>,
  output: Output,
  observer: OkOperation<Input, Output>,
): OkOperation<Input, Output> {
  const { client, object, input, call, called } = operation;
  // Half a place before the observer's return: no other operation has that place.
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

/** True for an operation whose result is known. */
export function isOk<Input, Output>(
  operation: HistoryOperation<Input, Output>,
): operation is OkOperation<Input, Output> {
  return operation.ending === 'ok';
}

/** Groups the values by key. Each group keeps their order. */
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

/** The end of an operation whose result nobody learns. */
export const UNKNOWN_ENDING: UnknownOutcome = {
  ending: 'unknown',
  return: Number.POSITIVE_INFINITY,
  returned: Number.POSITIVE_INFINITY,
};
