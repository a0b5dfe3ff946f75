/** The line editor as a pure reducer: the input line, history navigation, reverse search and completion. */
import type { Completion } from '../../commands/parser/index.js';
import {
  addToHistory,
  type CommandHistory,
  cleanHistory,
  type HistoryPosition,
  searchBack,
  stepHistoryBack,
  stepHistoryForward,
} from './history.js';
import {
  EMPTY_LINE,
  type InputLine,
  LINE_EDITS,
  type LineEditName,
  replaceBeforeCursor,
  setText,
  typeText,
} from './input-line.js';
import { dropLastCharacter } from './text-boundaries.js';

const CANDIDATES_MAX = 200;
const QUERY_LENGTH_MAX = 1000;

export interface HistorySearch {
  readonly query: string;
  /** The history index of the matching line, or `history.length` before the first match. */
  readonly at: number;
  /** True if no older history line contains the search query. */
  readonly failed: boolean;
  /** The input line before the search began. */
  readonly draft: string;
}

export interface CompletionList extends Completion {
  /** The index of the candidate that the input line shows; -1 if none is selected. */
  readonly selected: number;
  /** The input line up to the cursor, as it was before a candidate was selected. */
  readonly typed: string;
}

export interface EditorState {
  readonly line: InputLine;
  readonly history: CommandHistory;
  readonly browse: HistoryPosition | null;
  readonly search: HistorySearch | null;
  readonly completion: CompletionList | null;
}

export function emptyEditor(history: readonly string[] = []): EditorState {
  return { line: EMPTY_LINE, history: cleanHistory(history), browse: null, search: null, completion: null };
}

export type SimpleEdit =
  | LineEditName
  | 'history.back'
  | 'history.forward'
  | 'search.start'
  | 'search.older'
  | 'search.accept'
  | 'search.cancel'
  | 'search.shorten'
  | 'complete.next'
  | 'complete.previous'
  | 'complete.close';

export type EditorCommand =
  | { readonly do: SimpleEdit }
  | { readonly do: 'type'; readonly text: string }
  /** Adds the input line to the history and clears it. */
  | { readonly do: 'submitted' }
  | { readonly do: 'load'; readonly history: readonly string[] }
  /** Continues with the editor of another view. */
  | { readonly do: 'replace'; readonly editor: EditorState }
  /** Applies tab completions. With `refresh`, only updates the open candidate list and inserts nothing. */
  | { readonly do: 'complete'; readonly completion: Completion; readonly refresh?: boolean };

export function reduceEditor(state: EditorState, command: EditorCommand): EditorState {
  switch (command.do) {
    case 'type':
      if (state.search) return runSearch(state, state.search.query + command.text, state.history.length);
      return { ...state, line: typeText(state.line, command.text), browse: null };
    case 'submitted':
      return {
        ...emptyEditor(),
        history: addToHistory(state.history, state.line.text),
        line: clearKeepingKillBuffer(state.line),
      };
    case 'load':
      return { ...state, history: cleanHistory([...command.history, ...state.history]) };
    case 'replace':
      return command.editor;
    case 'history.back':
      return showHistoryLine(state, stepHistoryBack(state.history, state.browse, state.line.text));
    case 'history.forward':
      return historyForward(state);
    case 'search.start':
    case 'search.older':
      return state.search ? runSearch(state, state.search.query, state.search.at) : startSearch(state);
    case 'search.shorten':
      return state.search ? runSearch(state, dropLastCharacter(state.search.query), state.history.length) : state;
    case 'search.accept':
      return { ...state, search: null };
    case 'search.cancel':
      return state.search ? { ...state, line: setText(state.line, state.search.draft), search: null } : state;
    case 'complete':
      return applyCompletion(state, command.completion, command.refresh === true);
    case 'complete.next':
      return selectCandidate(state, 1);
    case 'complete.previous':
      return selectCandidate(state, -1);
    case 'complete.close':
      return { ...state, completion: null };
    default:
      return { ...state, line: LINE_EDITS[command.do](state.line), browse: null, search: null, completion: null };
  }
}

function clearKeepingKillBuffer(line: InputLine): InputLine {
  return { ...EMPTY_LINE, cutText: line.cutText };
}

function showHistoryLine(state: EditorState, browse: HistoryPosition | null): EditorState {
  if (browse === null) return state;
  return { ...state, browse, completion: null, line: setText(state.line, state.history[browse.at] ?? '') };
}

function historyForward(state: EditorState): EditorState {
  if (state.browse === null) return state;
  const browse = stepHistoryForward(state.history, state.browse);
  const text = browse ? (state.history[browse.at] ?? '') : state.browse.draft;
  return { ...state, browse, completion: null, line: setText(state.line, text) };
}

function startSearch(state: EditorState): EditorState {
  const search = { query: '', at: state.history.length, failed: false, draft: state.line.text };
  return { ...state, search, browse: null, completion: null };
}

function runSearch(state: EditorState, query: string, before: number): EditorState {
  if (!state.search) return state;
  if (query === '') {
    const search = { ...state.search, query, at: state.history.length, failed: false };
    return { ...state, search, line: setText(state.line, state.search.draft) };
  }
  if (query.length > QUERY_LENGTH_MAX) return { ...state, search: { ...state.search, failed: true } };
  const at = searchBack(state.history, query, before);
  if (at === -1) return { ...state, search: { ...state.search, query, failed: true } };
  const line = setText(state.line, state.history[at] ?? '');
  return { ...state, line, search: { ...state.search, query, at, failed: false } };
}

/** Inserts the candidates' common prefix, and opens the list if there are several candidates. */
function applyCompletion(state: EditorState, completion: Completion, refresh: boolean): EditorState {
  const candidates = completion.candidates.slice(0, CANDIDATES_MAX);
  const [first, second] = candidates;
  if (!first) return { ...state, completion: null };
  const canInsert = !refresh && completion.isPartial === undefined;
  if (canInsert && !second) {
    const text = first.text + spaceAfter(state.line, first.text);
    return { ...state, line: replaceBeforeCursor(state.line, completion.from, text), completion: null, browse: null };
  }
  const typed = state.line.text.slice(completion.from, state.line.cursor);
  if (refresh && !second && first.text === typed) return { ...state, completion: null };
  const common = canInsert ? commonPrefix(completion.candidates.map((candidate) => candidate.text)) : typed;
  const grows = common.length > typed.length;
  const line = grows ? replaceBeforeCursor(state.line, completion.from, common) : state.line;
  const list = { from: completion.from, candidates, selected: -1, typed: line.text.slice(0, line.cursor) };
  return { ...state, line, completion: list, browse: null };
}

/** Returns the space to add after a completed word; none inside a line, in parentheses or after a directory. */
function spaceAfter(line: InputLine, text: string): string {
  const isInside = line.cursor < line.text.length || line.text.includes('(');
  return isInside || /[\s(=:/]$/.test(text) ? '' : ' ';
}

function commonPrefix(texts: readonly string[]): string {
  let common = texts[0] ?? '';
  for (const text of texts) {
    while (!text.startsWith(common)) common = common.slice(0, -1);
  }
  // Half of a surrogate pair is not a character.
  return common.replace(/\p{Surrogate}$/u, '');
}

/** Shows the next or previous candidate in the input line. Index -1 restores the typed text. */
function selectCandidate(state: EditorState, step: 1 | -1): EditorState {
  const { completion } = state;
  if (!completion) return state;
  const count = completion.candidates.length + 1;
  const selected = ((completion.selected + 1 + step + count) % count) - 1;
  const candidate = completion.candidates[selected];
  const text = candidate ? candidate.text : completion.typed.slice(completion.from);
  return {
    ...state,
    line: replaceBeforeCursor(state.line, completion.from, text),
    completion: { ...completion, selected },
  };
}
