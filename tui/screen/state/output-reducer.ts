/** Reducer for the TUI's output: queued, running and finished command lines, and notes. */
import { clientOf } from '../../commands/parser/client-prefix.js';
import type { Reply } from '../../commands/runtime/reply.js';
import { type OutputEntry, SCREEN_LIMITS, type ScreenState } from './screen-state.js';

export type OutputAction =
  | { readonly do: 'queued'; readonly id: number; readonly line: string; readonly heldFor?: string }
  | { readonly do: 'asked'; readonly id: number }
  | { readonly do: 'started'; readonly id: number }
  /** The user cancelled the command. Its reply is still pending. */
  | { readonly do: 'given-up'; readonly id: number }
  | { readonly do: 'progress'; readonly id: number; readonly text: string }
  | { readonly do: 'replied'; readonly id: number; readonly reply: Reply }
  | { readonly do: 'taken-back'; readonly id: number }
  | { readonly do: 'dropped'; readonly ids: readonly number[] }
  /** `isStep` marks output of the running drill or batch, which precedes the pending entries. */
  | { readonly do: 'note'; readonly text: string; readonly tone: 'plain' | 'good' | 'warn'; readonly isStep?: true };

/** Applies a change to the output. A new command line scrolls the output to its end. */
export function reduceOutput(state: ScreenState, change: OutputAction, at: number): ScreenState {
  switch (change.do) {
    case 'queued': {
      const { do: form, ...fields } = change;
      return { ...addEntry(state, { form, ...fields, line: shortenLine(fields.line), asked: false }), scroll: 0 };
    }
    case 'note': {
      const note = { form: 'note', id: state.nextId, text: change.text, tone: change.tone } as const;
      if (change.isStep === undefined) return withQueuedLast(addEntry(state, note));
      // Only the commands of named clients can have started before the drill or batch.
      const task = state.output.find((entry) => entry.form === 'running' && clientOf(entry.line) === undefined);
      const added = addEntry(state, task === undefined ? note : { ...note, stepOf: task.id });
      const output = [...added.output.filter((entry) => !isPending(entry)), ...added.output.filter(isPending)];
      return { ...added, output };
    }
    case 'asked':
      return updateEntry(state, change.id, (entry) => (entry.form === 'queued' ? { ...entry, asked: true } : entry));
    case 'started':
      return withQueuedLast(
        updateEntry(state, change.id, (entry) =>
          entry.form === 'queued'
            ? { form: 'running', id: entry.id, line: entry.line, since: at, givenUp: false, progress: '' }
            : entry,
        ),
      );
    case 'given-up':
      return updateEntry(state, change.id, (entry) => (entry.form === 'running' ? { ...entry, givenUp: true } : entry));
    case 'progress':
      return updateEntry(state, change.id, (entry) =>
        entry.form === 'running' ? { ...entry, progress: change.text } : entry,
      );
    case 'replied':
      return withQueuedLast(applyReply(state, change.id, change.reply));
    case 'taken-back':
      return { ...state, output: state.output.filter(({ id }) => id !== change.id) };
    case 'dropped':
      return dropLines(state, change.ids);
  }
}

/** The output shows a command line in one row, which is measured for every frame. */
const SHOWN_LINE_LENGTH_MAX = 1000;

export function shortenLine(line: string): string {
  return line.length > SHOWN_LINE_LENGTH_MAX ? `${line.slice(0, SHOWN_LINE_LENGTH_MAX)}…` : line;
}

/** Maximum number of dropped commands that are listed. The rest share one note, to keep the last reply visible. */
const DROPPED_LINES_SHOWN_MAX = 3;

function dropLines(state: ScreenState, ids: readonly number[]): ScreenState {
  const shown = ids.length > DROPPED_LINES_SHOWN_MAX + 1 ? ids.slice(0, DROPPED_LINES_SHOWN_MAX) : ids;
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
  return { ...state, output, nextId: Math.max(state.nextId, entry.id) + 1 };
}

/** Moves the queued lines to the end of the output, where no other entry can push them off the screen. */
function withQueuedLast(state: ScreenState): ScreenState {
  const queued = state.output.filter(({ form }) => form === 'queued');
  if (queued.length === 0) return state;
  return { ...state, output: [...state.output.filter(({ form }) => form !== 'queued'), ...queued] };
}

export function isPending({ form }: OutputEntry): boolean {
  return form === 'queued' || form === 'running';
}

/** Drops the oldest output entries beyond the limit, except queued and running commands, which await a reply. */
function trimToEntryLimit(output: readonly OutputEntry[]): readonly OutputEntry[] {
  const first = output.findIndex(isPending);
  const settled = output.length - output.filter(isPending).length;
  const excess = Math.max(0, settled - SCREEN_LIMITS.output_entries_max);
  return output.slice(first === -1 ? excess : Math.min(excess, first));
}

function applyReply(state: ScreenState, id: number, reply: Reply): ScreenState {
  const weight = estimateBytes(reply.result) + 2 * reply.command.length;
  const next = updateEntry(state, id, (entry) =>
    'line' in entry ? { form: 'done', id: entry.id, line: entry.line, reply, weight } : entry,
  );
  // Later commands can have pushed the line off the screen while it waited.
  const output = next.output.toSorted((a, b) => Number(a.id === id) - Number(b.id === id));
  const isOvertaken = output.some((entry) => entry.id > id && (entry.form === 'done' || entry.form === 'running'));
  return { ...next, output: trimToByteLimit(trimToEntryLimit(isOvertaken ? output : next.output)) };
}

/** Drops the oldest entries until the results fit the memory limit. The latest result is always kept. */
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

const ESTIMATED_BYTES_PER_ITEM = 16;

/** Estimates the bytes of an acyclic value: 2 per character, 1 per binary byte and 16 per item. */
export function estimateBytes(value: unknown): number {
  let bytes = 0;
  const stack: unknown[] = [value];
  while (stack.length > 0) {
    const next = stack.pop();
    bytes += ESTIMATED_BYTES_PER_ITEM;
    if (typeof next === 'string') bytes += 2 * next.length;
    else if (next instanceof Uint8Array) bytes += next.length;
    else if (typeof next === 'object' && next !== null) for (const child of Object.values(next)) stack.push(child);
  }
  return bytes;
}
