/** Simple sequential specifications of each data type, used as a reference for the linearizability checker's models. */
import { isDeepStrictEqual } from 'node:util';
import { type HistoryOperation, isOk } from '../../simulation/checkers/history/history.js';
import type { QueueInput, QueueMessage, QueueOutput } from '../../simulation/checkers/history/queue-facts.js';
import type { RegisterInput, RegisterOutput, RegisterValue } from '../../simulation/checkers/history/register.js';
import type { VersionedKeyInput, VersionedValue } from '../../simulation/checkers/history/versioned-key.js';

/** A sequential specification: the possible next states and outputs of an object for each input. */
export interface SequentialSpec<S, I, O> {
  readonly init: S;
  /**
   * Returns each possible [next state, output] for an input. If `observed` is given, outcomes with another output can
   * be omitted.
   */
  run(state: S, input: I, observed?: O): readonly (readonly [state: S, output: O])[];
}

interface QueueSpecState {
  readonly messages: readonly QueueMessage[];
  readonly nextId: number;
}

export const queueSpec: SequentialSpec<QueueSpecState, QueueInput, QueueOutput> = {
  init: { messages: [], nextId: 1 },
  run({ messages, nextId }, input) {
    const [first, ...others] = messages;
    switch (input.op) {
      case 'enqueue':
        return [[{ messages: [...messages, { id: nextId, body: input.body }], nextId: nextId + 1 }, nextId]];
      case 'dequeue':
        return [[{ messages: others, nextId }, first ?? null]];
      case 'size':
        return [[{ messages, nextId }, messages.length]];
    }
  },
};

interface RedeliveryQueueSpecState extends QueueSpecState {
  /** Messages delivered to callers that may never confirm them. Each can return to the queue at any time, or never. */
  readonly unconfirmed: readonly QueueMessage[];
}

/** A queue in which a caller either keeps a dequeued message, or holds it only until the caller's session ends. */
export const redeliveryQueueSpec: SequentialSpec<RedeliveryQueueSpecState, QueueInput, QueueOutput> = {
  init: { messages: [], unconfirmed: [], nextId: 1 },
  run(state, input, observed) {
    const { messages, unconfirmed, nextId } = state;
    const [first, ...others] = messages;
    switch (input.op) {
      case 'enqueue':
        return [
          [{ messages: [...messages, { id: nextId, body: input.body }], unconfirmed, nextId: nextId + 1 }, nextId],
        ];
      case 'dequeue': {
        const deliver = (message: QueueMessage, rest: Omit<RedeliveryQueueSpecState, 'nextId'>) => {
          const returns = typeof observed === 'object' && observed?.returns === true;
          const unconfirmedState = { nextId, messages: rest.messages, unconfirmed: [...rest.unconfirmed, message] };
          const ended: QueueMessage = { ...message, ended: true, ...(returns && { returns }) };
          return [[{ nextId, ...rest }, message] as const, [unconfirmedState, ended] as const];
        };
        const redelivered = unconfirmed.flatMap((item) =>
          deliver(item, { messages, unconfirmed: unconfirmed.filter((other) => other !== item) }),
        );
        return [
          ...(first === undefined ? [[state, null] as const] : deliver(first, { messages: others, unconfirmed })),
          ...redelivered,
        ];
      }
      case 'size':
        return [...unconfirmed, null].map((_, redelivered) => [state, messages.length + redelivered]);
    }
  },
};

export const registerSpec: SequentialSpec<RegisterValue, RegisterInput, RegisterOutput> = {
  init: null,
  run(value, input) {
    if (input.op === 'read') return [[value, value]];
    if (input.op === 'write') return [[input.value, null]];
    return value === input.expected ? [[input.value, true]] : [[value, false]];
  },
};

/**
 * Specifies a key with a version. A response can omit the version (0), and does so if the key has no value. Only a
 * compare-and-set that deletes a value always returns the version, to distinguish that from finding no value.
 */
export const versionedKeySpec: SequentialSpec<VersionedValue, VersionedKeyInput, VersionedValue> = {
  init: { value: null, version: 0 },
  run(state, input, observed) {
    const { value, version } = state;
    const isDeletion = input.op === 'cas' && input.value === null;
    const toOutput = (item: VersionedValue) => (observed?.version === 0 ? { value: item.value, version: 0 } : item);
    const found = value === null && (observed === undefined || isDeletion) ? { value, version: 0 } : toOutput(state);
    if (input.op === 'read' || (input.op === 'cas' && input.expected !== value)) return [[state, found]];
    if (value === null && input.value === null) return [[state, toOutput(state)]];
    const next = { value: input.value, version: version + 1 };
    return [[next, isDeletion ? next : toOutput(next)]];
  },
};

/**
 * Checks linearizability by brute force: tries every order, and every subset of the operations with an unknown outcome.
 */
export function isLinearizableByBruteForce<S, I, O>(
  spec: SequentialSpec<S, I, O>,
  history: readonly HistoryOperation<I, O>[],
): boolean {
  const search = (state: S, remaining: readonly HistoryOperation<I, O>[]): boolean =>
    !remaining.some(isOk) ||
    remaining.some((operation) => {
      const others = remaining.filter((other) => other !== operation);
      if (others.some(({ returned }) => returned < operation.called)) return false;
      return spec
        .run(state, operation.input, isOk(operation) ? operation.output : undefined)
        .filter(([, output]) => !isOk(operation) || isDeepStrictEqual(output, operation.output))
        .some(([after]) => search(after, others));
    });
  return search(
    spec.init,
    history.filter(({ ending }) => ending !== 'refused'),
  );
}

/**
 * Replays an operation order that the checker found. Returns true if the specification can produce the same outputs.
 */
export function canReplay<S, I, O>(spec: SequentialSpec<S, I, O>, order: readonly HistoryOperation<I, O>[]): boolean {
  let states: readonly S[] = [spec.init];
  for (const operation of order) {
    const outcomes = states
      .flatMap((state) => spec.run(state, operation.input, isOk(operation) ? operation.output : undefined))
      .filter(([, output]) => !isOk(operation) || isDeepStrictEqual(output, operation.output));
    states = [...new Map(outcomes.map(([state]) => [JSON.stringify(state), state])).values()];
  }
  return states.length > 0;
}
