/**
 * Substitutes variables in a command line. The lexer first splits the template into its arguments, so that no value can
 * change how the rest of the line is read.
 */
import { ConcordError } from '../../../protocol/errors.js';
import { parseCommand } from '../../commands/parser/parse.js';
import { blankOutPrefixCommand } from '../../commands/parser/prefix-commands.js';
import { tryOr } from '../../platform/control-flow.js';
import { escapeHidden, formatValue, toJson } from '../../syntax/format-value.js';
import { findUnclosed, lex, lexArgument, splitInlineFlag, type Token } from '../../syntax/lexer.js';
import { canBeMisread, describeSingleQuotes } from '../../syntax/misread-arguments.js';
import { asText, parseTypedValue, requireVariable, type Template, type VariableLookup } from './template.js';

export interface FilledCommand {
  readonly text: string;
  toSourcePosition(position: number): number;
}

/** Stands for a variable while the template is lexed. It is valid in a word, in a string, and as a JSON key or value. */
const PLACEHOLDER = '1';

/** A range of the line with placeholders that is replaced as a whole. */
interface Piece {
  readonly start: number;
  readonly end: number;
  readonly kind: 'word' | 'flag value' | 'JSON word' | 'string';
  /** Keeps the quotes of a string that the parser refuses, so that it still does. */
  readonly isMisread?: boolean;
}

/** A character of the template's text, or the value of a variable. */
type Cell = string | { readonly value: unknown };

/**
 * A variable that is a whole argument, or a whole JSON key or value, keeps its type. Inside a longer word or a string,
 * it is inserted as text. A word that contains a string variable is a string, if the command accepts one there.
 * @throws MissingVariableError
 */
export function fillCommand(template: Template, lookup: VariableLookup): FilledCommand {
  return fillLine(template, lookup, []);
}

/** `bareWords` has the start of each piece in whose place the command accepts no string. */
function fillLine(template: Template, lookup: VariableLookup, bareWords: readonly number[]): FilledCommand {
  const { parts } = template;
  const variables = new Map<number, { readonly value: unknown }>();
  const partStarts: number[] = [];
  let line = '';
  for (const part of parts) {
    partStarts.push(line.length);
    if ('name' in part) variables.set(line.length, { value: requireVariable(part.name, lookup) });
    line += 'name' in part ? PLACEHOLDER : part.text;
  }
  const pieces = variables.size === 0 ? [] : listPieces(line);
  const replaced: { readonly piece: Piece; readonly variableAt: number; readonly end: number }[] = [];
  /** The words that have quotes only to keep them strings: their positions in `text` and in `line`. */
  const quotedWords = new Map<number, number>();
  let [text, copied] = ['', 0];
  for (const at of variables.keys()) {
    if (at < copied) continue;
    // A variable after a syntax error is in no piece. Quotes keep it from completing a literal, as in `[t${rest}]`.
    const piece = pieces.find(({ start, end }) => start <= at && at < end) ?? {
      start: at,
      end: at + 1,
      kind: findUnclosed(line) === null ? 'JSON word' : 'word',
    };
    const characters = line.slice(piece.start, piece.end).split('');
    const cells = characters.map((character, i) => variables.get(piece.start + i) ?? character);
    text += line.slice(copied, piece.start);
    const encoded = encodePiece(piece, cells);
    const needsQuotes = !bareWords.includes(piece.start) && wouldLoseStringType(cells, encoded);
    if (needsQuotes) quotedWords.set(text.length, piece.start);
    text += needsQuotes ? quote(encoded) : encoded;
    copied = piece.end;
    replaced.push({ piece, variableAt: at, end: text.length });
  }
  text += line.slice(copied);
  // Only the parser knows which words are counts or durations, for which it refuses quotes.
  const refused = quotedWords.size === 0 ? undefined : quotedWords.get(findErrorPosition(text));
  if (refused !== undefined) return fillLine(template, lookup, [...bareWords, refused]);
  const toLinePosition = (position: number) => {
    const previous = replaced.findLast(({ end }) => end <= position);
    const at = position - (previous?.end ?? 0) + (previous?.piece.end ?? 0);
    return Math.min(at, replaced.find(({ end }) => end > position)?.variableAt ?? at);
  };
  return {
    text,
    toSourcePosition(position) {
      const at = toLinePosition(position);
      const index = partStarts.findLastIndex((start) => start <= at);
      return (parts[index]?.offset ?? 0) + at - (partStarts[index] ?? 0);
    },
  };
}

/** Returns -1 for a valid command. */
function findErrorPosition(line: string): number {
  try {
    parseCommand(line);
    return -1;
  } catch (error) {
    if (!(error instanceof ConcordError)) throw error;
    return Number(error.details['position']);
  }
}

/** True if `word` joins a string variable into a number, a literal, or bytes without the template's own `hex:`. */
function wouldLoseStringType(cells: readonly Cell[], word: string): boolean {
  if (cells.length === 1 || !hasStringVariable(cells) || word !== joinCells(cells)) return false;
  if (lexArgument(word)?.form !== 'bare' || joinCells(cells, () => PLACEHOLDER).startsWith('hex:')) return false;
  return !isReadAsString(word);
}

function hasStringVariable(cells: readonly Cell[]): boolean {
  return cells.some((cell) => typeof cell === 'object' && typeof cell.value === 'string');
}

function listPieces(line: string): Piece[] {
  const lexed = lex(line);
  // The command after a prefix such as `trace` can have call syntax, so its own tokens come first.
  return [lex(blankOutPrefixCommand(line)), lexed]
    .flatMap(({ argumentTokens, trailingTokens }) => [...argumentTokens, ...trailingTokens])
    .flatMap(splitToken);
}

const JSON_STRING_OR_WORD = /"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^\s"',:{}[\]]+/g;

function splitToken(token: Token): Piece[] {
  const { text, start, end, form, inlineValue } = token;
  if (inlineValue !== undefined) return splitToken(inlineValue);
  if (form === 'string')
    return [{ start, end, kind: 'string', isMisread: describeSingleQuotes(token, 'value') !== undefined }];
  if (form === 'brackets')
    return [...text.matchAll(JSON_STRING_OR_WORD)].map(({ 0: item, index }) => ({
      start: start + index,
      end: start + index + item.length,
      kind: /^["']/.test(item) ? 'string' : 'JSON word',
    }));
  const value = splitInlineFlag(text)?.value;
  if (value === undefined) return [{ start, end, kind: 'word' }];
  const json = lexArgument(value);
  const valueStart = end - value.length;
  if (json?.form === 'brackets') return splitToken({ ...json, start: valueStart, end });
  return [{ start: valueStart, end, kind: 'flag value' }];
}

function encodePiece({ kind, isMisread }: Piece, cells: readonly Cell[]): string {
  if (kind === 'string') return encodeString(cells, isMisread === true);
  const [first] = cells;
  if (cells.length === 1 && typeof first === 'object') {
    const { value } = first;
    if (kind === 'JSON word') return JSON.stringify(toJson(value));
    if (typeof value === 'string') return canOmitQuotes(value) ? value : quote(value);
    // White space would end the flag. JSON has it only inside strings.
    return kind === 'word' ? formatValue(value) : formatValue(value).replace(/\s/g, toEscapeSequence);
  }
  const text = joinCells(cells);
  const isBare =
    kind === 'JSON word' ? !hasStringVariable(cells) && /^[\w.+-]+$/.test(text) : canJoinWithoutQuotes(cells, text);
  return isBare ? text : quote(text);
}

function joinCells(cells: readonly Cell[], fromValue: (text: string) => string = String): string {
  return cells.map((cell) => (typeof cell === 'string' ? cell : fromValue(asText(cell.value)))).join('');
}

function encodeString(cells: readonly Cell[], keepsQuotes: boolean): string {
  const escapeText = (text: string) => quote(text).slice(1, -1);
  if (cells[0] === '"' || keepsQuotes) return joinCells(cells, escapeText);
  // A value can need an escape sequence, which only double quotes allow.
  const inner = joinCells(cells.slice(1, -1), escapeText);
  return `"${inner.replace(/\\.|"/g, (text) => (text === "\\'" ? "'" : text === '"' ? '\\"' : text))}"`;
}

/** A word needs to stay unquoted for the syntax in the template's own text, as in `@${node}` or `${n}s`. */
function canJoinWithoutQuotes(cells: readonly Cell[], text: string): boolean {
  const isPlain = (cell: Cell) => typeof cell === 'string' || /^[\p{L}\p{N}_./:*%+-]*$/u.test(asText(cell.value));
  if (!cells.every(isPlain) || lexArgument(text)?.form === 'brackets') return false;
  // A value must not turn the word into a flag or bytes, or add punctuation that the parser refuses.
  if (typeof cells[0] !== 'string' && !/^(?!hex:)(?:[\p{L}\p{N}_./]|-\d)/u.test(text)) return false;
  const templateText = joinCells(cells, () => PLACEHOLDER);
  return canBeMisread(templateText) || (!canBeMisread(text) && text.startsWith('--') === templateText.startsWith('--'));
}

/** True if the text parses as the same string without quotes, in either command syntax. */
function canOmitQuotes(text: string): boolean {
  return /^[^\s,()[\]{}"'#@-][^\s,()]*$/.test(text) && !canBeMisread(text) && isReadAsString(text);
}

function isReadAsString(text: string): boolean {
  // `parseTypedValue` throws for digits that would not read back as typed.
  return tryOr(() => parseTypedValue(text) === text, false);
}

function quote(text: string): string {
  return escapeHidden(JSON.stringify(text));
}

function toEscapeSequence(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
}
