/** The output of the screen: the lines that were run, wait to be run, and what they came to. */
import type { Reply } from './reply.js';
import { type OutputEntry, SCREEN_LIMITS, type ScreenState } from './state.js';

/** What can happen to the output. */
export type OutputAction =
  | { readonly do: 'queued'; readonly id: number; readonly line: string }
  | { readonly do: 'asked'; readonly id: number }
  | { readonly do: 'started'; readonly id: number }
  /** The person gave the command up; its reply is still to come. */
  | { readonly do: 'given-up'; readonly id: number }
  | { readonly do: 'progress'; readonly id: number; readonly text: string }
  | { readonly do: 'replied'; readonly id: number; readonly reply: Reply }
  /** A line that waited is in the prompt again. */
  | { readonly do: 'taken-back'; readonly id: number }
  /** Lines that waited will not be run. */
  | { readonly do: 'dropped'; readonly ids: readonly number[] }
  | { readonly do: 'note'; readonly text: string; readonly tone: 'plain' | 'good' | 'warn' };

/** The state after a change of its output. What is new is shown: scrolling goes back to the end. */
export function reduceOutput(state: ScreenState, change: OutputAction, at: number): ScreenState {
  switch (change.do) {
    case 'queued':
      return addEntry(state, { form: 'queued', id: change.id, line: change.line, asked: false });
    case 'note':
      return addEntry(state, { form: 'note', id: state.nextId, text: change.text, tone: change.tone });
    case 'asked':
      return updateEntry(state, change.id, (entry) => (entry.form === 'queued' ? { ...entry, asked: true } : entry));
    case 'started':
      return updateEntry(state, change.id, (entry) =>
        entry.form === 'queued'
          ? { form: 'running', id: entry.id, line: entry.line, since: at, givenUp: false, progress: '' }
          : entry,
      );
    case 'given-up':
      return updateEntry(state, change.id, (entry) => (entry.form === 'running' ? { ...entry, givenUp: true } : entry));
    case 'progress':
      return updateEntry(state, change.id, (entry) =>
        entry.form === 'running' ? { ...entry, progress: change.text } : entry,
      );
    case 'replied':
      return applyReply(state, change.id, change.reply);
    case 'taken-back':
      return { ...state, output: state.output.filter(({ id }) => id !== change.id) };
    case 'dropped':
      return dropLines(state, change.ids);
  }
}

/** Lines that were not run are told one by one up to this many: the last answer has to stay in sight. */
const DROPPED_LISTED_MAX = 3;

function dropLines(state: ScreenState, ids: readonly number[]): ScreenState {
  const shown = ids.length > DROPPED_LISTED_MAX + 1 ? ids.slice(0, DROPPED_LISTED_MAX) : ids;
  const [first, ...others] = ids.slice(shown.length);
  const hidden = new Set(others);
  const output = state.output
    .filter(({ id }) => !hidden.has(id))
    .map((entry): OutputEntry => {
      const { id } = entry;
      if (id === first)
        return { form: 'note', id, text: `and ${others.length + 1} more lines were not run`, tone: 'warn' };
      return entry.form === 'queued' && shown.includes(id) ? { form: 'dropped', id, line: entry.line } : entry;
    });
  return { ...state, output };
}

function addEntry(state: ScreenState, entry: OutputEntry): ScreenState {
  const output = trimToEntryLimit([...state.output, entry]);
  return { ...state, output, scroll: 0, nextId: Math.max(state.nextId, entry.id) + 1 };
}

/** As many entries as are kept, besides the lines that have no answer yet: it would find no place. */
function trimToEntryLimit(output: readonly OutputEntry[]): readonly OutputEntry[] {
  const isPending = ({ form }: OutputEntry) => form === 'queued' || form === 'running';
  const first = output.findIndex(isPending);
  const settled = output.length - output.filter(isPending).length;
  const excess = Math.max(0, settled - SCREEN_LIMITS.output_entries_max);
  return output.slice(first === -1 ? excess : Math.min(excess, first));
}

function applyReply(state: ScreenState, id: number, reply: Reply): ScreenState {
  const weight = estimateBytes(reply.result);
  const next = updateEntry(state, id, (entry) =>
    'line' in entry ? { form: 'done', id: entry.id, line: entry.line, reply, weight } : entry,
  );
  return { ...next, output: trimToByteLimit(trimToEntryLimit(next.output)) };
}

/** The newest entries whose results together are not too heavy. */
function trimToByteLimit(output: readonly OutputEntry[]): readonly OutputEntry[] {
  let bytes = 0;
  const overflowIndex = output.findLastIndex((entry) => {
    bytes += entry.form === 'done' ? entry.weight : 0;
    return bytes > SCREEN_LIMITS.output_bytes_max;
  });
  const last = output.findLastIndex((entry) => entry.form === 'done');
  return overflowIndex === -1 ? output : output.slice(Math.min(overflowIndex + 1, last));
}

function updateEntry(state: ScreenState, id: number, change: (entry: OutputEntry) => OutputEntry): ScreenState {
  return { ...state, output: state.output.map((entry) => (entry.id === id ? change(entry) : entry)) };
}

/** What a number, a flag or the head of anything larger counts for, bytes. */
const ITEM_BYTES = 16;

/** The weight of a value that holds no cycles, bytes: two for a letter, one for a byte, sixteen for each item. */
export function estimateBytes(value: unknown): number {
  let bytes = 0;
  const stack: unknown[] = [value];
  while (stack.length > 0) {
    const next = stack.pop();
    bytes += ITEM_BYTES;
    if (typeof next === 'string') bytes += 2 * next.length;
    else if (next instanceof Uint8Array) bytes += next.length;
    else if (typeof next === 'object' && next !== null) for (const child of Object.values(next)) stack.push(child);
  }
  return bytes;
}
