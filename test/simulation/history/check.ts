/** Checks whether a history is linearizable: whether it looks as if each operation had happened at one instant between its call and its return. */
import { explainStuck } from './explain.js';
import { groupByKey, HISTORY_LIMITS, type HistoryOperation } from './history.js';
import type { SequentialModel } from './model.js';
import { findLinearization, type SearchLimits } from './search.js';

/** Default limits of a check. */
const DEFAULT_SEARCH_LIMITS: SearchLimits = { steps_max: 20_000_000, visited_max: 1_000_000 };

/** The result of a check. */
export interface LinearizabilityResult<Input, Output> {
  /** `ok`: there is an order. `violation`: there is none. `undecided`: a limit was reached first. */
  readonly verdict: 'ok' | 'violation' | 'undecided';
  /** Steps of the model that were tried, for all objects together. */
  readonly steps: number;
  /** The object without an order, or the one that could not be decided; '' when the verdict is `ok`. */
  readonly object: string;
  /**
   * The longest order that was found for that object; when the verdict is `ok`, the orders of all objects, one after the other. Unknown operations are included
   * where they took effect.
   */
  readonly longest: readonly HistoryOperation<Input, Output>[];
  /** An explanation for people, in a few lines; '' when the verdict is `ok`. */
  readonly explanation: string;
}

/**
 * Checks a history of any number of objects, each on its own: a history is linearizable if and only if that of each
 * object is (Herlihy & Wing 1990; Horn & Kroening 2015, "Faster linearizability checking via P-compositionality").
 * Refused operations must not have happened. Unknown ones may happen at any time after their call, or never.
 * @throws RangeError when an object has more operations than HISTORY_LIMITS allows, or the model cannot check its like
 */
export function checkLinearizable<State, Input, Output>(
  model: SequentialModel<State, Input, Output>,
  operations: readonly HistoryOperation<Input, Output>[],
  limits: Partial<SearchLimits> = {},
): LinearizabilityResult<Input, Output> {
  const longest: HistoryOperation<Input, Output>[] = [];
  let undecided: LinearizabilityResult<Input, Output> | undefined;
  let steps = 0;
  for (const [object, objectHistory] of groupByKey(operations, (operation) => operation.object)) {
    for (const partition of partitionHistory(model, objectHistory)) {
      const verdict = checkPartition(model, object, partition, { ...DEFAULT_SEARCH_LIMITS, ...limits });
      steps += verdict.steps;
      if (verdict.verdict === 'violation') return { ...verdict, steps };
      if (verdict.verdict === 'undecided') undecided ??= verdict;
      longest.push(...verdict.longest);
    }
  }
  return undecided === undefined
    ? { verdict: 'ok', steps, object: '', longest, explanation: '' }
    : { ...undecided, steps };
}

// Unknown reads have no effect, so they do not tie parts together.
function partitionHistory<State, Input, Output>(
  model: SequentialModel<State, Input, Output>,
  history: readonly HistoryOperation<Input, Output>[],
): Iterable<readonly HistoryOperation<Input, Output>[]> {
  const relevant = history.filter(({ ending, input }) => ending === 'ok' || !model.isReadOnly(input, undefined));
  if (relevant.some(({ input }) => model.partitionOf?.(input) === undefined)) return [history];
  return groupByKey(relevant, ({ input }) => model.partitionOf?.(input)).values();
}

function checkPartition<State, Input, Output>(
  baseModel: SequentialModel<State, Input, Output>,
  object: string,
  history: readonly HistoryOperation<Input, Output>[],
  limits: SearchLimits,
): LinearizabilityResult<Input, Output> {
  if (history.length > HISTORY_LIMITS.operations_max)
    throw new RangeError(`${object} has more than ${HISTORY_LIMITS.operations_max} operations`);
  const reduced = baseModel.reduceHistory?.(history) ?? { model: baseModel, operations: history, contradictions: [] };
  const label = `${baseModel.name} "${object}"`;
  if (reduced.contradictions.length > 0) {
    const explanation = [`${label} is not linearizable:`, ...reduced.contradictions].join('\n  ');
    return { verdict: 'violation', steps: 0, object, longest: [], explanation };
  }
  const operations = reduced.operations.filter(({ ending }) => ending !== 'refused');
  const { verdict, steps, order, state } = findLinearization(reduced.model, operations, limits);
  if (verdict === 'ok') return { verdict, steps, object, longest: order, explanation: '' };
  const problem = verdict === 'violation' ? 'is not linearizable' : `was not decided within ${steps} steps`;
  const explanation = [`${label} ${problem}:`, ...explainStuck(reduced.model, operations, order, state)].join('\n  ');
  return { verdict, steps, object, longest: order, explanation };
}
