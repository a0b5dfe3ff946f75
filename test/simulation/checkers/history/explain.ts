/** Formats a human-readable explanation of where the search for a linearization got stuck. */
import { type HistoryOperation, isOk } from './history.js';
import type { SequentialModel } from './model.js';

const LINEARIZED_OPS_SHOWN_MAX = 6;
const STUCK_OPS_SHOWN_MAX = 12;

/**
 * Lists the end of the longest partial linearization, the resulting state, and the candidate operations that do not fit
 * next.
 */
export function explainStuckSearch<State, Input, Output>(
  model: SequentialModel<State, Input, Output>,
  operations: readonly HistoryOperation<Input, Output>[],
  order: readonly HistoryOperation<Input, Output>[],
  state: State,
): string[] {
  const ordered = new Set(order);
  const remaining = operations.filter((operation) => !ordered.has(operation));
  const firstReturn = remaining.reduce((first, { returned }) => Math.min(first, returned), Number.POSITIVE_INFINITY);
  const stuck = remaining.filter(
    ({ called, ending, input }) => called < firstReturn && (ending === 'ok' || !model.isReadOnly(input, undefined)),
  );
  stuck.sort((a, b) => a.returned - b.returned || a.called - b.called);
  const formatLine = (operation: HistoryOperation<Input, Output>) => `  ${formatOperation(model, operation)}`;
  const last = order.slice(-LINEARIZED_OPS_SHOWN_MAX);
  const completedCount = operations.filter(isOk).length;
  const orderedCount = order.filter(isOk).length;
  return [
    `${orderedCount} of ${completedCount} completed operations were linearized${last.length < order.length ? `, the last ${last.length} of them` : ''}:`,
    ...last.map(formatLine),
    `then ${model.formatState(state)}; none of these operations can be linearized next:`,
    ...stuck.slice(0, STUCK_OPS_SHOWN_MAX).map(formatLine),
    ...(stuck.length > STUCK_OPS_SHOWN_MAX ? [`  and ${stuck.length - STUCK_OPS_SHOWN_MAX} more`] : []),
  ];
}

function formatOperation<State, Input, Output>(
  model: SequentialModel<State, Input, Output>,
  operation: HistoryOperation<Input, Output>,
): string {
  const { client, input, call } = operation;
  const output = operation.ending === 'ok' ? operation.output : undefined;
  const until = operation.ending === 'ok' ? `${operation.deduced ? '<' : ''}${operation.return}` : '?';
  const note = operation.ending === 'ok' && operation.deduced ? ' (deduced)' : '';
  return `[${call} .. ${until} ms] ${client}: ${model.formatOperation(input, output)}${note}`;
}
