/**
 * Checks whether a history is linearizable: each operation appears to take effect at one instant between its call and
 * its return.
 */
import { explainStuckSearch } from './explain.js';
import { groupByKey, HISTORY_LIMITS, type HistoryOperation } from './history.js';
import type { SequentialModel } from './model.js';
import { findLinearization, type SearchLimits } from './search.js';

const DEFAULT_SEARCH_LIMITS: SearchLimits = { steps_max: 200_000_000, visited_max: 1_000_000 };

export interface LinearizabilityResult<Input, Output> {
  /** `ok` if a linearization exists, `violation` if none does, `undecided` if a search limit was reached first. */
  readonly verdict: 'ok' | 'violation' | 'undecided';
  /** The number of model steps that the search tried, summed over all objects. */
  readonly steps: number;
  /** The object that is not linearizable or could not be decided. Empty if the verdict is `ok`. */
  readonly object: string;
  /**
   * The longest partial linearization of `object`, or the linearizations of all objects in sequence if the verdict is
   * `ok`. Includes operations with an unknown outcome where they took effect.
   */
  readonly longest: readonly HistoryOperation<Input, Output>[];
  /** A short human-readable explanation of the verdict. Empty if the verdict is `ok`. */
  readonly explanation: string;
}

/**
 * Checks a history of any number of objects. Each object is checked separately, because a history is linearizable if
 * and only if each object's history is (Herlihy & Wing 1990; Horn & Kroening 2015, "Faster linearizability checking via
 * P-compositionality"). Rejected operations must have no effect. Operations with an unknown outcome can take effect at
 * any time after their call, or never.
 *  @throws RangeError if an object has more operations than `HISTORY_LIMITS` allows, or the model does not support the
 *  history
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

// Splits a history into independent partitions. Reads with an unknown outcome have no effect, so they do not link
// partitions.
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
  const explanation = [`${label} ${problem}:`, ...explainStuckSearch(reduced.model, operations, order, state)].join(
    '\n  ',
  );
  return { verdict, steps, object, longest: order, explanation };
}
