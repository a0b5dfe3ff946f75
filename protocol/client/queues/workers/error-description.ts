/** Converts a thrown value and its causes to the reason and the stack trace that a queue stores. */

import { QUEUE_SERVICE } from '../../../schema/services/queues/queues.js';
import { attempt, describeThrown, ownTextOf } from '../../../util/thrown-value.js';
import { truncateText } from '../../../util/truncate-text.js';

const { reason_length_max, stack_length_max } = QUEUE_SERVICE.limits;
/** Ends the search for causes, because a getter can create a new cause each time. */
const VISITED_ERRORS_MAX = 100;
/** More errors than this would leave too few characters for each. */
const DESCRIBED_ERRORS_MAX = 5;
const AGGREGATED_ERRORS_MAX = 3;

/** The labels that introduce an error in the reason and in the stack trace. */
const LABELS = {
  thrown: { reason: '', stack: '' },
  cause: { reason: '; caused by: ', stack: '\nCaused by: ' },
  /** The next member of an `AggregateError`. */
  sibling: { reason: '; and: ', stack: '\nAnd: ' },
  /** The last error, if errors before it are omitted. */
  afterGap: { reason: '; ...; caused by: ', stack: '\n...\nCaused by: ' },
} as const;

interface ChainedError {
  readonly value: unknown;
  readonly label: (typeof LABELS)[keyof typeof LABELS];
}

/**
 * Returns the message and stack trace of any thrown value, with those of its causes. Long text is truncated and marked
 * instead of refused, because a worker must be able to report any failure.
 */
export function describeError(error: unknown): [reason: string, stack: string] {
  const chain = listChain(error).map(({ value, label }) => ({
    label,
    // One character more than can be stored, so that the cut is marked.
    message: attempt(() => ownTextOf(value))?.slice(0, stack_length_max.value + 1) ?? describeThrown(value),
    stack: stringProperty(value, 'stack'),
  }));
  const reasons = chain.map(({ label, message }) => label.reason + message);
  const stacks = chain.map(({ label, message, stack }) => label.stack + (stack || message));
  // The stack has more room, so it also keeps a message that is too long for the reason.
  const needsStack = chain.some(({ stack }) => stack !== '') || reasons.join('').length > reason_length_max.value;
  return [joinWithin(reasons, reason_length_max.value), needsStack ? joinWithin(stacks, stack_length_max.value) : ''];
}

/** Returns an error and its causes, including the members of an `AggregateError`. */
export function listCauses(error: unknown): unknown[] {
  return listChain(error).map(({ value }) => value);
}

/** Lists an error and its causes, depth first. Of a long chain, keeps the first errors and the root cause. */
function listChain(error: unknown): ChainedError[] {
  const chain: ChainedError[] = [];
  const visit = (value: unknown, label: ChainedError['label']): void => {
    if (chain.length >= VISITED_ERRORS_MAX || chain.some((visited) => visited.value === value)) return;
    chain.push({ value, label });
    for (const [i, cause] of causesOf(value).entries()) visit(cause, i === 0 ? LABELS.cause : LABELS.sibling);
  };
  visit(error, LABELS.thrown);
  if (chain.length <= DESCRIBED_ERRORS_MAX) return chain;
  return [...chain.slice(0, DESCRIBED_ERRORS_MAX - 1), { value: chain.at(-1)?.value, label: LABELS.afterGap }];
}

function causesOf(error: unknown): unknown[] {
  // The name also identifies an AggregateError of another realm, such as a test runner's sandbox.
  const isAggregate = attempt(() => error instanceof AggregateError) || property(error, 'name') === 'AggregateError';
  const members = isAggregate ? property(error, 'errors') : undefined;
  const first = Array.from({ length: AGGREGATED_ERRORS_MAX }, (_, i) => property(members, i));
  return [...first, property(error, 'cause')].filter((cause) => cause !== undefined && cause !== null);
}

/** Joins `parts` in at most `length_max` characters. Truncates the longest parts, so that every part is included. */
function joinWithin(parts: readonly string[], length_max: number): string {
  let share = length_max;
  let remaining = length_max;
  for (const [i, length] of parts
    .map((part) => part.length)
    .sort((a, b) => a - b)
    .entries()) {
    share = Math.floor(remaining / (parts.length - i));
    if (length > share) break;
    remaining -= length;
  }
  return parts.map((part) => truncateText(part, share)).join('');
}

function stringProperty(value: unknown, name: string): string {
  const text = property(value, name);
  return typeof text === 'string' ? text : '';
}

function property(value: unknown, name: string | number): unknown {
  return attempt(() => Object(value)[name]);
}
