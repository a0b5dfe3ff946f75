/** A model of Concord's queue: first in, first out, with ids from 1 and without gaps. */
import type { Goal, Model } from './model.js';
import { miscounted } from './queue-counts.js';
import { gather, type QueueFacts, type QueueInput, type QueueMessage, type QueueOutput } from './queue-facts.js';

/**
 * Messages leave in the order of their ids. So a queue always has a run of ids, and in addition messages that were given back or may be. The ids of bodies
 * never change, so `gather` checks them once for the whole history.
 */
export interface QueueState {
  /** Lowest id that no client has received. */
  readonly first: number;
  /** The id of the next message. */
  readonly next: number;
  /** Ids below `first` of messages that were lent to clients who do not keep them: they may be back at any time. Ascending. */
  readonly lent: readonly number[];
}

type QueueModel = Model<QueueState, QueueInput, QueueOutput>;

/** The facts before anything is known: everything is possible. */
const NO_FACTS: QueueFacts = { bodies: new Map(), received: new Set(), last: 0, sized: true };

/**
 * The model of a queue that is empty at first. The drain at the end of a run needs no operation of its own: it consists of the dequeues that received the rest,
 * and the one that found nothing. They say that everything that was enqueued before has been received or is lent.
 */
export const lendingQueue: QueueModel = queueModel(NO_FACTS, true);

/** The same model, but a message is gone once a dequeue takes it, even if its client never learns of it. That is how older clients dequeue. */
export const queue: QueueModel = queueModel(NO_FACTS, false);

function queueModel(facts: QueueFacts, lends: boolean): QueueModel {
  return {
    name: 'queue',
    init: { first: 1, next: 1, lent: [] },
    step: (state, input, output) => step(facts, lends, state, input, output),
    key: ({ first, next, lent }) => `${first},${next},${lent}`,
    reads: ({ op }, output) => op === 'size' || (op === 'dequeue' && output === null),
    helps,
    // Nobody has seen the bodies of enqueues that stay unknown, so these make no difference.
    alike: ({ op }) => op,
    describe,
    show: (state) => show(facts, state),
    settle: (history) => {
      const { facts, operations, contradictions } = gather(history, lends);
      const found = contradictions.length > 0 ? contradictions : miscounted(operations);
      return { model: queueModel(facts, lends), operations, contradictions: found };
    },
  };
}

function step(
  facts: QueueFacts,
  lends: boolean,
  state: QueueState,
  input: QueueInput,
  output: QueueOutput | undefined,
): QueueState | undefined {
  const { first, next, lent } = state;
  switch (input.op) {
    case 'enqueue': {
      const fits = output === undefined ? mayBeUnseen(facts, next) : output === next;
      return fits ? { first, next: next + 1, lent } : undefined;
    }
    case 'dequeue': {
      if (output === null) return first === next ? state : undefined;
      if (output === undefined) {
        if (first === next) return state;
        if (!lends) return facts.received.has(first) ? undefined : { first: first + 1, next, lent };
        // A client that is not told a message does not keep it.
        return { first: first + 1, next, lent: [...lent, first] };
      }
      return typeof output === 'object' ? given(state, output) : undefined;
    }
    case 'size': {
      if (output === undefined) return state;
      const ready = next - first;
      return Number(output) >= ready && Number(output) <= ready + lent.length ? state : undefined;
    }
  }
}

// A message need not be added or removed before an answer requires it. Keeping a lent message only makes the queue smaller, so that can always wait. Giving one
// back cannot, because its keeper may be next.
function helps(
  state: QueueState,
  { op }: QueueInput,
  output: QueueOutput | undefined,
  goal: Goal<QueueInput, QueueOutput>,
): boolean {
  if (typeof output === 'object' && output !== null) {
    if (output.returns) return true;
    if (output.id < state.first) return false;
  }
  return op === wanted(state, goal);
}

/** The operation that has to come before this answer is possible. */
function wanted({ first, next, lent }: QueueState, { input, output }: Goal<QueueInput, QueueOutput>): QueueInput['op'] {
  if (input.op === 'enqueue') return 'enqueue';
  if (output === null) return 'dequeue';
  if (typeof output === 'object') return output.id < next ? 'dequeue' : 'enqueue';
  return output > next - first + lent.length ? 'enqueue' : 'dequeue';
}

// All messages with lower ids are with clients, or may be.
function given({ first, next, lent }: QueueState, { id, returns }: QueueMessage): QueueState | undefined {
  if (id === first && first < next) return { first: first + 1, next, lent: returns ? [...lent, id] : lent };
  if (!lent.includes(id)) return undefined;
  return { first, next, lent: returns ? lent : lent.filter((one) => one !== id) };
}

// True when an unknown enqueue, whose body nobody has seen, may have been given this id. It cannot have an id that an answer names. And above all named ids,
// only the answer to a size could show it. Without one, all messages up there can be left out of an order, together with the unknown dequeues that take them:
// no other message gets another id by that, and the queue is still empty whenever it was.
function mayBeUnseen({ bodies, last, sized }: QueueFacts, id: number): boolean {
  return !bodies.has(id) && (id < last || sized);
}

function describe(input: QueueInput, output: QueueOutput | undefined): string {
  const asked = input.op === 'enqueue' ? `enqueue ${input.body}` : input.op;
  if (output === undefined) return `${asked} -> ?`;
  if (output === null) return `${asked} -> empty`;
  return typeof output === 'number' ? `${asked} -> ${output}` : `${asked} -> ${output.id} ${output.body}`;
}

function show({ bodies }: QueueFacts, { first, next, lent }: QueueState): string {
  const back = lent.length === 0 ? '' : `; ${lent} may have been requeued`;
  if (first === next) return `the queue is empty and the next id is ${next}${back}`;
  const body = bodies.get(first) ?? 'an unobserved body';
  return `the queue holds ${next - first}, the first ${first} (${body}), and the next id is ${next}${back}`;
}
