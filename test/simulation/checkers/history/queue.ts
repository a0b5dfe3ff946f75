/** Sequential model of a Concord queue: FIFO, with consecutive message IDs starting at 1. */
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
 * Messages leave in ID order, so a queue is a range of IDs plus the messages that may have been requeued. The state has
 * no bodies, because a body's ID never changes and `analyzeQueueHistory` checks the pairs once for the whole history.
 */
export interface QueueModelState {
  /** The lowest message ID that no client has received. */
  readonly first: number;
  /** The ID of the next message to be enqueued. */
  readonly next: number;
  /**
   * IDs below `first` whose delivery is never confirmed, so that the messages can be requeued at any time. Ascending.
   */
  readonly unconfirmed: readonly number[];
}

type QueueModel = SequentialModel<QueueModelState, QueueInput, QueueOutput>;

/** Facts that rule out nothing, used until a history has been analyzed. */
const NO_FACTS: QueueFacts = { bodyById: new Map(), dequeuedIds: new Set(), highestId: 0, hasSizeResponse: true };

/**
 * The model of an initially empty queue that redelivers unconfirmed messages. The drain at the end of a run needs no
 * special operation: its dequeues, the last of which finds nothing, show that every earlier message was received or is
 * unconfirmed.
 */
export const redeliveringQueueModel: QueueModel = createQueueModel(NO_FACTS, true);

/** The queue model for older clients: a dequeue removes a message permanently, even if the response never arrives. */
export const atMostOnceQueueModel: QueueModel = createQueueModel(NO_FACTS, false);

function createQueueModel(facts: QueueFacts, redelivers: boolean): QueueModel {
  return {
    name: 'queue',
    init: { first: 1, next: 1, unconfirmed: [] },
    step: (state, input, output) => step(facts, redelivers, state, input, output),
    key: ({ first, next, unconfirmed }) => `${first},${next},${unconfirmed}`,
    isReadOnly: ({ op }, output) => op === 'size' || (op === 'dequeue' && output === null),
    canEnable: canEnableGoal,
    // Enqueues whose outcome stays unknown are interchangeable, because no client ever received their bodies.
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
      const isPossible = output === undefined ? canAssignUnobservedId(facts, next) : output === next;
      return isPossible ? { first, next: next + 1, unconfirmed } : undefined;
    }
    case 'dequeue': {
      if (output === null) return first === next ? state : undefined;
      if (output === undefined) {
        if (first === next) return state;
        if (!redelivers) return facts.dequeuedIds.has(first) ? undefined : { first: first + 1, next, unconfirmed };
        // A client that never receives the message does not confirm it, so the message can be requeued.
        return { first: first + 1, next, unconfirmed: [...unconfirmed, first] };
      }
      return typeof output === 'object' ? stateAfterDelivery(state, output) : undefined;
    }
    case 'size': {
      if (output === undefined) return state;
      const ready = next - first;
      return Number(output) >= ready && Number(output) <= ready + unconfirmed.length ? state : undefined;
    }
  }
}

// The search can postpone an enqueue or a dequeue until a response requires it. A dequeue that keeps a redelivered
// message only shrinks the queue, so it can always be postponed. A dequeue whose message is later requeued cannot,
// because the dequeue that finally keeps the message may come next.
function canEnableGoal(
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

/** Returns the kind of operation that must run before the goal's response is possible. */
function requiredOperation(
  { first, next, unconfirmed }: QueueModelState,
  { input, output }: SearchGoal<QueueInput, QueueOutput>,
): QueueInput['op'] {
  if (input.op === 'enqueue') return 'enqueue';
  if (output === null) return 'dequeue';
  if (typeof output === 'object') return output.id < next ? 'dequeue' : 'enqueue';
  return output > next - first + unconfirmed.length ? 'enqueue' : 'dequeue';
}

// A message can be delivered only if all messages with lower IDs are, or may be, held by clients.
function stateAfterDelivery(
  { first, next, unconfirmed }: QueueModelState,
  { id, returns }: QueueMessage,
): QueueModelState | undefined {
  if (id === first && first < next)
    return { first: first + 1, next, unconfirmed: returns ? [...unconfirmed, id] : unconfirmed };
  if (!unconfirmed.includes(id)) return undefined;
  return { first, next, unconfirmed: returns ? unconfirmed : unconfirmed.filter((other) => other !== id) };
}

// Returns true if an enqueue with an unknown outcome, whose body no client received, can have been given this message
// ID. The ID must appear in no response. Above the highest known ID, only a size response could reveal the message.
// Without a size response, the search can omit all such messages and their unknown dequeues: no other ID changes, and
// the queue is still empty whenever it was.
function canAssignUnobservedId({ bodyById, highestId, hasSizeResponse }: QueueFacts, id: number): boolean {
  return !bodyById.has(id) && (id < highestId || hasSizeResponse);
}

function formatOperation(input: QueueInput, output: QueueOutput | undefined): string {
  const request = input.op === 'enqueue' ? `enqueue ${input.body}` : input.op;
  if (output === undefined) return `${request} -> ?`;
  if (output === null) return `${request} -> empty`;
  return typeof output === 'number' ? `${request} -> ${output}` : `${request} -> ${output.id} ${output.body}`;
}

function formatState({ bodyById }: QueueFacts, { first, next, unconfirmed }: QueueModelState): string {
  const requeuedNote = unconfirmed.length === 0 ? '' : `; ${unconfirmed} may have been requeued`;
  if (first === next) return `the queue is empty and the next id is ${next}${requeuedNote}`;
  const body = bodyById.get(first) ?? 'an unobserved body';
  return `the queue has size ${next - first}, its first message is ${first} (${body}), and the next id is ${next}${requeuedNote}`;
}
