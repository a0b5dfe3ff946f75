/** The table of words, as the grammar looks into it. */
import { type AnyRow, WORDS } from '../words/rows.js';
import type { Flag, ParsedArguments, ParsedFlags, Word } from './word.js';

/** Flags that all words take; but `fence` only words that a group serves, and `raw` only words that answer with values. */
export const GLOBAL_FLAGS = [
  { name: 'json', kind: 'switch', help: 'print the reply as one JSON object' },
  { name: 'raw', kind: 'switch', help: 'print only the returned value, without field names, for scripts' },
  { name: 'timeout', kind: 'wait', help: 'how long to wait for the reply (default: 5s)' },
  {
    name: 'fence',
    kind: 'fence',
    help: "guard the command with a lock's fencing token: fail if a newer token of that lock has been seen",
  },
  { name: 'yes', kind: 'switch', help: 'confirm a destructive command without a prompt' },
] as const satisfies readonly Flag[];

/** The name of a word: of `exit`, `quit` and `-1` it is `exit`. */
export type WordName = keyof typeof WORDS;

/** A parsed command of the word `W`. */
export interface CommandOf<W extends WordName> {
  readonly word: W;
  /** The line as typed. */
  readonly line: string;
  readonly arguments: ParsedArguments<(typeof WORDS)[W]['arguments']>;
  readonly flags: ParsedFlags<(typeof WORDS)[W]['flags']> & ParsedFlags<typeof GLOBAL_FLAGS>;
  /** The node named by a last token @id, else null. */
  readonly node: string | null;
  /** Notes on values that were not understood as they look: `3.10` is stored as the number 3.1. */
  readonly notes: readonly string[];
  /** What running it does. */
  readonly effect: Word['effect'];
  /** The word that was typed ahead of it, which runs it: `trace`. */
  readonly ahead?: { readonly word: WordName; readonly flags: Readonly<Record<string, unknown>> };
}

/** A parsed command of any word. */
export type ParsedCommand = { [W in WordName]: CommandOf<W> }[WordName];

const NAMES = new Map<string, WordName>();
for (const [name, word] of entries()) {
  NAMES.set(name, name);
  for (const alias of word.aliases ?? []) NAMES.set(alias, name);
}

/** Every word with its row, in the order of `help`. */
export function entries(): [WordName, Word][] {
  return Object.entries(WORDS) as [WordName, Word][];
}

/** The row of a word. */
export function wordOf(name: WordName): AnyRow {
  return WORDS[name];
}

/** The flags that a word takes. */
export function flagsOf(word: Word): readonly Flag[] {
  const refused = { fence: word.fenced !== true, raw: word.values === undefined };
  return [...word.flags, ...GLOBAL_FLAGS.filter(({ name }) => !(name in refused && refused[name as 'fence' | 'raw']))];
}

/** The name of the word that `text` spells, or undefined. */
export function wordName(text: string): WordName | undefined {
  return NAMES.get(text);
}

/** Every spelling of every word. */
export function spellings(): string[] {
  return [...NAMES.keys()];
}
