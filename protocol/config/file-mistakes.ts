/**
 * Traces the errors in a YAML or JSON file to the mistakes that caused them. A parser often notices a mistake lines
 * later, and then reports several errors. So this module tries small edits near the errors: the edit that makes the
 * errors disappear gives both the line of the mistake and its correction. The edited text is never used. Pure.
 */
import { editDistance } from '../util/edit-distance.js';
import {
  applyRules,
  correctHabits,
  expandTabs,
  indentOf,
  isContentLine,
  isEditableLine,
  type LineRepair,
  type RepairRule,
  reindent,
  STRUCTURE_RULES,
  TYPING_RULES,
} from './line-repairs.js';

/** `line` and `column` start at 1. */
export interface FileMistake {
  readonly line: number;
  readonly column: number;
  /** What is wrong. Advice follows after a semicolon. */
  readonly message: string;
  /** True if the text cannot be parsed, so that its contents were not validated. */
  readonly isSyntax?: boolean;
  /** True if the position and the correction are already exact, so that no edit is tried. */
  readonly isTraced?: boolean;
  /** True for the second use of a key, which can also be a key that belongs at another depth. */
  readonly isDuplicate?: boolean;
  /** The key at this position, if the format does not have it. */
  readonly unknownKey?: string;
}

export interface FileFormat<M extends FileMistake> {
  /** Returns all errors in `text`. Must have no side effects. */
  validate(text: string): readonly M[];
  /** The keys that an unknown key can be meant as. */
  readonly keys: readonly string[];
  /** Mistakes that only this format has. */
  readonly rules?: readonly RepairRule[];
}

/** Limits the text that one search validates, in characters, to about a second of work. */
const VALIDATED_LENGTH_MAX = 1_500_000;
/** Validating even an empty text takes about as long as validating this many characters. */
const VALIDATION_OVERHEAD = 500;
const ROUNDS_MAX = 5;
const SEARCHED_ERRORS_MAX = 3;
/** The number of lines before and after an error in which its cause is expected, apart from comments. */
const NEARBY_LINES = 2;
/** A parser can notice a wrong first line of a block only after the block, so the search goes back this many lines. */
const BLOCK_LINES = 16;

/** Returns the mistakes behind `errors`, which `format` found in `text`. A syntax error hides all later mistakes. */
export function traceMistakes<M extends FileMistake>(
  text: string,
  errors: readonly M[],
  format: FileFormat<M>,
): (M | FileMistake)[] {
  const search = new RepairSearch(text, format);
  const mistakes: FileMistake[] = [];
  let remaining = sortByPosition(errors);
  const [first] = remaining;
  if (remaining.every(({ isTraced }) => isTraced)) return remaining;
  if (first?.isSyntax) return [search.repair(remaining)?.mistake ?? first];
  while (remaining.length > 0 && mistakes.length < ROUNDS_MAX) {
    const repaired = search.repair(remaining);
    if (repaired === null) break;
    mistakes.push(repaired.mistake);
    remaining = repaired.remaining;
  }
  return sortByPosition([...mistakes, ...remaining]);
}

export function formatMistake(file: string, { line, column, message }: FileMistake): string {
  return `${file}, line ${line}, column ${column}: ${message}`;
}

function sortByPosition<M extends FileMistake>(errors: readonly M[]): M[] {
  return errors.toSorted((a, b) => a.line - b.line || a.column - b.column);
}

interface Candidate extends LineRepair {
  /** The zero-based number of the first edited line. */
  readonly index: number;
  /** The error whose unknown key the edit replaces, and whether the new key has a similar spelling. */
  readonly renames?: { readonly error: FileMistake; readonly isSimilar: boolean };
}

class RepairSearch<M extends FileMistake> {
  readonly #format: FileFormat<M>;
  readonly #textLength: number;
  #lines: readonly string[];
  #budget = VALIDATED_LENGTH_MAX;

  constructor(text: string, format: FileFormat<M>) {
    this.#format = format;
    this.#textLength = text.length;
    this.#lines = text.split(/\r?\n/);
  }

  /** Applies the edit that leaves the fewest errors. Returns null if no edit helps. */
  repair(errors: readonly M[]): { readonly mistake: FileMistake; readonly remaining: M[] } | null {
    let best: { candidate: Candidate; lines: string[]; remaining: M[] } | null = null;
    for (const candidate of this.#listCandidates(errors)) {
      this.#budget -= this.#textLength + VALIDATION_OVERHEAD;
      if (this.#budget < 0) break;
      const lines = this.#lines.toSpliced(candidate.index, candidate.lines.length, ...candidate.lines);
      const remaining = sortByPosition(this.#format.validate(lines.join('\n')));
      if (!this.#isImprovement(candidate, errors, remaining)) continue;
      if (best === null || rank(remaining) < rank(best.remaining)) best = { candidate, lines, remaining };
      if (remaining.length === 0 || candidate.renames !== undefined) break;
    }
    if (best === null) return null;
    const mistake = this.#describe(best.candidate, errors);
    this.#lines = best.lines;
    return { mistake, remaining: best.remaining };
  }

  #isImprovement({ index, renames }: Candidate, before: readonly M[], after: readonly M[]): boolean {
    const [first] = before;
    if (first?.isSyntax) {
      // An edit that only moves the error to a neighbouring line has not found its cause.
      const nearby = [...this.#listNearbyLines(first.line - 1), index];
      return after.every(({ line, isSyntax }) => (isSyntax ? line - 1 > Math.max(...nearby) : line - 1 !== index));
    }
    if (after.some(({ line, isSyntax }) => isSyntax || line - 1 === index)) return false;
    // The right key can reveal errors in its value, which was not validated before.
    if (renames?.isSimilar) return true;
    const known = new Set(before.map(({ line, message }) => `${line} ${message}`));
    const resolved_min = renames === undefined ? 1 : 2;
    return (
      after.length <= before.length - resolved_min &&
      after.every(({ line, message }) => known.has(`${line} ${message}`))
    );
  }

  #describe({ index, lines, message, isGuess, renames }: Candidate, errors: readonly M[]): FileMistake {
    if (renames !== undefined) return { ...renames.error, message };
    const [line = '', repaired = ''] = [this.#lines[index], lines[0]];
    const column = 1 + Math.max(0, isGuess ? indentOf(line) : [...repaired].findIndex((char, i) => char !== line[i]));
    const own = errors.find((error) => error.line === index + 1 && (!error.isSyntax || error.isDuplicate));
    if (isGuess && own !== undefined)
      return { ...own, message: `${own.message}; if the indentation is wrong, ${message}` };
    return { line: index + 1, column, message: isGuess ? `wrong indentation: ${message}` : message };
  }

  /** Yields the edits in the order in which they are preferred, if several leave no error. */
  *#listCandidates(errors: readonly M[]): Generator<Candidate> {
    const lines = this.#lines;
    for (const error of errors) yield* this.#listKeyCandidates(error, errors.length > 1);
    const firstTab = lines.findIndex((line) => isContentLine(line) && /^ *\t/.test(line));
    const at = (index: number, repairs: readonly LineRepair[]) => repairs.map((repair) => ({ ...repair, index }));
    if (firstTab !== -1 && errors[0]?.isSyntax) yield* at(firstTab, expandTabs(lines.slice(firstTab)));
    const apply = (rules: readonly RepairRule[], index: number) =>
      at(index, applyRules(rules, lines[index] ?? '', lines[this.#findContentLine(index, 1)] ?? ''));
    const isEditable = (index: number) => isEditableLine(lines[index] ?? '');
    const errorLines = errors.slice(0, SEARCHED_ERRORS_MAX).map(({ line }) => line - 1);
    const nearby = [...new Set(errorLines.flatMap((index) => this.#listNearbyLines(index)))].filter(isEditable);
    const earlier = errors[0]?.isSyntax ? this.#listEarlierLines(errorLines[0] ?? 0).filter(isEditable) : [];
    const likely = [...new Set([...nearby, ...earlier.filter((index) => indentOf(lines[index] ?? '') % 2 === 1)])];
    for (const indexes of [likely, earlier.filter((index) => !likely.includes(index))]) {
      for (const index of indexes) yield* apply(TYPING_RULES, index);
      for (const index of indexes) yield* apply([...(this.#format.rules ?? []), ...STRUCTURE_RULES], index);
      // Moving the first of two equal keys away would hide the duplicate.
      const movable = errors[0]?.isDuplicate ? indexes.filter((index) => index === errorLines[0]) : indexes;
      for (const index of this.#sortByRarestIndent(movable))
        for (const indent of this.#listIndents(index)) yield* at(index, reindent(lines.slice(index), indent));
    }
    yield* correctHabits(lines);
    // An unclosed quote is noticed only at the next quote, and an invalid definition only where it is used.
    for (let index = Math.min(lines.length - 1, errorLines[0] ?? 0); index >= 0; index--)
      if (isEditable(index) && !nearby.includes(index) && !earlier.includes(index)) yield* apply(TYPING_RULES, index);
  }

  /** A key with another spelling is tried only if other errors can show that it is the right one. */
  #listKeyCandidates(error: M, hasOtherErrors: boolean): Candidate[] {
    const { unknownKey: typed = '', line, column } = error;
    const text = this.#lines[line - 1] ?? '';
    const start = text.indexOf(typed, column - 1);
    if (typed === '' || start === -1 || !isEditableLine(text)) return [];
    const spelling = typed.toLowerCase().replaceAll('-', '_');
    const distanceTo = (key: string) =>
      spelling.length > 2 && key.startsWith(spelling) ? 0 : editDistance(spelling, key);
    return this.#format.keys
      .filter((key) => key !== typed)
      .map((key) => ({ key, distance: distanceTo(key) }))
      .sort((a, b) => a.distance - b.distance)
      .map(({ key, distance }) => ({
        index: line - 1,
        lines: [text.slice(0, start) + key + text.slice(start + typed.length)],
        message: `${error.message.split(';')[0]}; did you mean ${key}?`,
        renames: { error, isSimilar: distance <= Math.floor(typed.length / 3) },
      }))
      .filter(({ renames }) => renames.isSimilar || hasOtherErrors);
  }

  /** Returns `index` and the lines around it that are not blank or comments, nearest first. */
  #listNearbyLines(index: number): number[] {
    const nearby = [index];
    for (let step = 0, before = index, after = index; step < NEARBY_LINES; step++) {
      before = this.#findContentLine(before, -1);
      after = this.#findContentLine(after, 1);
      nearby.push(before, after);
    }
    return nearby.filter((line) => line >= 0 && line < this.#lines.length);
  }

  #listEarlierLines(index: number): number[] {
    const earlier: number[] = [];
    for (
      let i = this.#findContentLine(index, -1);
      i >= 0 && earlier.length < BLOCK_LINES;
      i = this.#findContentLine(i, -1)
    )
      earlier.push(i);
    return earlier;
  }

  /** Returns an index outside the file if there is no further content in that direction. */
  #findContentLine(from: number, direction: 1 | -1): number {
    let index = from + direction;
    while (index >= 0 && index < this.#lines.length && !isContentLine(this.#lines[index] ?? '')) index += direction;
    return index;
  }

  /** Of two lines that disagree, the one with an odd or otherwise unused indentation is more likely to be wrong. */
  #sortByRarestIndent(indexes: readonly number[]): number[] {
    const indents = this.#lines.filter(isContentLine).map(indentOf);
    const frequencyOf = (index: number) => {
      const indent = indentOf(this.#lines[index] ?? '');
      return indent % 2 === 1 ? 0 : indent === 0 ? 2 : Math.min(2, indents.filter((other) => other === indent).length);
    };
    return indexes.toSorted((a, b) => frequencyOf(a) - frequencyOf(b));
  }

  /** Returns the indentations that would align a line with its neighbours, or with an earlier line, nearest first. */
  #listIndents(index: number): number[] {
    const indentAt = (line: number) => indentOf(this.#lines[line] ?? '');
    const current = indentAt(index);
    const aligned = this.#listNearbyLines(index)
      .slice(1)
      .flatMap((line) => [indentAt(line), indentAt(line) + 2, indentAt(line) - 2]);
    const indents = new Set([...aligned, ...this.#listEarlierLines(index).map(indentAt), 0]);
    return [...indents].filter((indent) => indent >= 0).sort((a, b) => Math.abs(a - current) - Math.abs(b - current));
  }
}

/** Lower is better: any number of invalid values is better than a syntax error, and a later syntax error is better. */
function rank(errors: readonly FileMistake[]): number {
  const [first] = errors;
  return first?.isSyntax ? Number.MAX_SAFE_INTEGER - first.line : errors.length;
}
