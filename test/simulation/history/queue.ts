/** A model of Concord's queue: first in, first out, with ids from 1 and without gaps. */
import type { SearchGoal, SequentialModel } from './model.js';
import { findCountViolations } from './queue-counts.js';
import {
  analyzeQueueHistory,
  type QueueFacts,
  type QueueInput,
  type QueueMessage,
  type QueueOutput,
} from './queue-facts.js';

/**
 * Messages leave in the order of their ids. So a queue always has a run of ids, and in addition messages that were given back or may be. The ids of bodies
 * never change, so `gather` checks them once for the whole history.
 */
export interface QueueModelState {
  /** Lowest id that no client has received. */
  readonly first: number;
  /** The id of the next message. */
  readonly next: number;
  /** Ids below `first` of messages that were lent to clients who do not keep them: they may be back at any time. Ascending. */
  readonly unconfirmed: readonly number[];
}

type QueueModel = SequentialModel<QueueModelState, QueueInput, QueueOutput>;

/** The facts before anything is known: everything is possible. */
const NO_FACTS: QueueFacts = { bodies: new Map(), received: new Set(), highestId: 0, hasSizeResponse: true };

/**
 * The model of a queue that is empty at first. The drain at the end of a run needs no operation of its own: it consists of the dequeues that received the rest,
 * and the one that found nothing. They say that everything that was enqueued before has been received or is lent.
 */
export const redeliveringQueueModel: QueueModel = createQueueModel(NO_FACTS, true);

/** The same model, but a message is gone once a dequeue takes it, even if its client never learns of it. That is how older clients dequeue. */
export const atMostOnceQueueModel: QueueModel = createQueueModel(NO_FACTS, false);

function createQueueModel(facts: QueueFacts, redelivers: boolean): QueueModel {
  return {
    name: 'queue',
    init: { first: 1, next: 1, unconfirmed: [] },
    step: (state, input, output) => step(facts, redelivers, state, input, output),
    key: ({ first, next, unconfirmed }) => `${first},${next},${unconfirmed}`,
    isReadOnly: ({ op }, output) => op === 'size' || (op === 'dequeue' && output === null),
    canEnable,
    // Nobody has seen the bodies of enqueues that stay unknown, so these make no difference.
    effectKey: ({ op }) => op,
    formatOperation,
    formatState: (state) => formatState(facts, state),
    reduceHistory: (history) => {
      const { facts, operations, contradictions } = analyzeQueueHistory(history, redelivers);
      const violations = contradictions.length > 0 ? contradictions : findCountViolations(operations);
      return { model: createQueueModel(facts, redelivers), operations, contradictions: violations };
    },
  };
}

function step(
  facts: QueueFacts,
  redelivers: boolean,
  state: QueueModelState,
  input: QueueInput,
  output: QueueOutput | undefined,
): QueueModelState | undefined {
  const { first, next, unconfirmed } = state;
  switch (input.op) {
    case 'enqueue': {
      const isPossible = output === undefined ? canBeUnobserved(facts, next) : output === next;
      return isPossible ? { first, next: next + 1, unconfirmed } : undefined;
    }
    case 'dequeue': {
      if (output === null) return first === next ? state : undefined;
      if (output === undefined) {
        if (first === next) return state;
        if (!redelivers) return facts.received.has(first) ? undefined : { first: first + 1, next, unconfirmed };
        // A client that is not told a message does not keep it.
        return { first: first + 1, next, unconfirmed: [...unconfirmed, first] };
      }
      return typeof output === 'object' ? deliver(state, output) : undefined;
    }
    case 'size': {
      if (output === undefined) return state;
      const ready = next - first;
      return Number(output) >= ready && Number(output) <= ready + unconfirmed.length ? state : undefined;
    }
  }
}

// A message need not be added or removed before an answer requires it. Keeping a lent message only makes the queue smaller, so that can always wait. Giving one
// back cannot, because its keeper may be next.
function canEnable(
  state: QueueModelState,
  { op }: QueueInput,
  output: QueueOutput | undefined,
  goal: SearchGoal<QueueInput, QueueOutput>,
): boolean {
  if (typeof output === 'object' && output !== null) {
    if (output.returns) return true;
    if (output.id < state.first) return false;
  }
  return op === requiredOperation(state, goal);
}

/** The operation that has to come before this answer is possible. */
function requiredOperation(
  { first, next, unconfirmed }: QueueModelState,
  { input, output }: SearchGoal<QueueInput, QueueOutput>,
): QueueInput['op'] {
  if (input.op === 'enqueue') return 'enqueue';
  if (output === null) return 'dequeue';
  if (typeof output === 'object') return output.id < next ? 'dequeue' : 'enqueue';
  return output > next - first + unconfirmed.length ? 'enqueue' : 'dequeue';
}

// All messages with lower ids are with clients, or may be.
function deliver(
  { first, next, unconfirmed }: QueueModelState,
  { id, returns }: QueueMessage,
): QueueModelState | undefined {
  if (id === first && first < next)
    return { first: first + 1, next, unconfirmed: returns ? [...unconfirmed, id] : unconfirmed };
  if (!unconfirmed.includes(id)) return undefined;
  return { first, next, unconfirmed: returns ? unconfirmed : unconfirmed.filter((other) => other !== id) };
}

// True when an unknown enqueue, whose body nobody has seen, may have been given this id. It cannot have an id that an answer names. And above all named ids,
// only the answer to a size could show it. Without one, all messages up there can be left out of an order, together with the unknown dequeues that take them:
// no other message gets another id by that, and the queue is still empty whenever it was.
function canBeUnobserved({ bodies, highestId, hasSizeResponse }: QueueFacts, id: number): boolean {
  return !bodies.has(id) && (id < highestId || hasSizeResponse);
}

function formatOperation(input: QueueInput, output: QueueOutput | undefined): string {
  const request = input.op === 'enqueue' ? `enqueue ${input.body}` : input.op;
  if (output === undefined) return `${request} -> ?`;
  if (output === null) return `${request} -> empty`;
  return typeof output === 'number' ? `${request} -> ${output}` : `${request} -> ${output.id} ${output.body}`;
}

function formatState({ bodies }: QueueFacts, { first, next, unconfirmed }: QueueModelState): string {
  const requeuedNote = unconfirmed.length === 0 ? '' : `; ${unconfirmed} may have been requeued`;
  if (first === next) return `the queue is empty and the next id is ${next}${requeuedNote}`;
  const body = bodies.get(first) ?? 'an unobserved body';
  return `the queue holds ${next - first}, the first ${first} (${body}), and the next id is ${next}${requeuedNote}`;
}
