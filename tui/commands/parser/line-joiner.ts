/** Joins the lines of a command whose brackets or parentheses span several lines, such as indented JSON. Pure. */
import { findUnclosed, isBlankLine } from '../../syntax/lexer.js';
import { LINE_BYTES_MAX } from '../../syntax/limits.js';
import { resolveCommandName } from './command-lookup.js';
import { blankOutPrefixCommand } from './prefix-commands.js';

export interface JoinedCommand {
  readonly line: string;
  /** The zero-based number of the input line on which the command starts. */
  readonly index: number;
}

export function joinLines(lines: readonly string[]): JoinedCommand[] {
  const joiner = new LineJoiner({ isTyped: false });
  return [...lines.flatMap((line) => joiner.push(line)), ...joiner.flush()];
}

export class LineJoiner {
  readonly #isTyped: boolean;
  #open: { line: string; readonly index: number; depth: number; separator: string } | null = null;
  #lineCount = 0;

  /** With `isTyped`, a first line that only lacks its closing bracket, such as `enqueue(5`, is a typo and ends. */
  constructor({ isTyped }: { readonly isTyped: boolean }) {
    this.#isTyped = isTyped;
  }

  /** The unfinished command, or null. */
  get pending(): string | null {
    return this.#open?.line ?? null;
  }

  /** Returns the commands that end with or before `line`. Blank lines and comments between commands are included. */
  push(line: string): JoinedCommand[] {
    const index = this.#lineCount++;
    const open = this.#open;
    // A forgotten bracket must fail only its own command, and not the commands on the following lines.
    if (open === null || startsCommand(line)) {
      const ended = this.flush();
      if (!isUnfinished(line) || (this.#isTyped && !/[{[(,:]\s*$/.test(line))) return [...ended, { line, index }];
      this.#open = { line, index, depth: depthChange(line), separator: /\s$/.test(line) ? '' : ' ' };
      return ended;
    }
    if (isBlankLine(line)) return [];
    // The parser rejects a line beyond the limit, so its remainder need not be kept.
    if (open.line.length <= LINE_BYTES_MAX) open.line += open.separator + line.trim();
    // A line break inside a string stays, so that the parser rejects it instead of storing a space.
    open.separator = UNCLOSED_QUOTE.test(line.replace(STRINGS, '')) ? '\n' : ' ';
    open.depth += depthChange(line);
    return open.depth <= 0 && !isUnfinished(open.line) ? this.flush() : [];
  }

  /** Ends the unfinished command, if any, and returns it. */
  flush(): JoinedCommand[] {
    const open = this.#open;
    this.#open = null;
    return open === null ? [] : [{ line: open.line, index: open.index }];
  }
}

const STRINGS = /"(?:[^"\\]|\\.)*"|(?<![\p{L}\p{N}])'(?:[^'\\]|\\.)*'/gu;
const UNCLOSED_QUOTE = /"|(?<![\p{L}\p{N}])'/u;
/** A first word that is not an object key or a list item. */
const FIRST_WORD = /^\s*([a-z][a-z-]*)(?:\s*$|\(|\s+[^\s:,)])/;

function startsCommand(line: string): boolean {
  return resolveCommandName(FIRST_WORD.exec(line)?.[1] ?? '') !== undefined;
}

/** A value without a command is joined too, because the user can paste it first and then add the command. */
function isUnfinished(line: string): boolean {
  if (isBlankLine(line)) return false;
  return findUnclosed(/^\s*[{[]/.test(line) ? `- ${line}` : blankOutPrefixCommand(line)) === 'bracket';
}

/** Counting brackets avoids parsing the whole command again after each of its lines. */
function depthChange(line: string): number {
  const code = line.replace(STRINGS, '');
  return (code.match(/[{[(]/g)?.length ?? 0) - (code.match(/[}\])]/g)?.length ?? 0);
}
