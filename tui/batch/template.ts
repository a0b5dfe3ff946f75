/** Text with `${name}` in it: read once, filled with values as often as it is run. */
import { tryOr } from '../control-flow.js';
import { lex } from '../grammar/lex.js';
import { readValue } from '../grammar/value.js';
import { formatValue, toJson } from '../grammar/write.js';

/** A text in its parts. */
export interface Template {
  /** As written. */
  readonly source: string;
  readonly parts: readonly TemplatePart[];
}

/** Text as it stands, or a variable; `at` is where it begins in the source. */
type TemplatePart =
  | { readonly offset: number; readonly text: string }
  | { readonly offset: number; readonly name: string };

/** The value of a variable; undefined when it has none. */
export type VariableLookup = (name: string) => unknown;

/** A variable that has no value yet: its capture was skipped. */
export class MissingVariableError extends Error {
  constructor(variable: string) {
    super(`variable \${${variable}} has no value`);
  }
}

/** A command with its variables filled in. */
export interface FilledCommand {
  readonly text: string;
  /** The position in the source that a position of `text` comes from. */
  toSourcePosition(position: number): number;
}

/** How variables are named. */
export const VARIABLE_NAME_PATTERN = /^[A-Za-z_][A-Za-z0-9_]*$/;

/** Reads `text`; `$${` stands for `${` itself. @throws BadTemplate */
export function parseTemplate(text: string): Template {
  const parts: TemplatePart[] = [];
  let start = 0;
  for (let offset = text.indexOf('${'); offset !== -1; offset = text.indexOf('${', offset + 2)) {
    if (text[offset - 1] === '$' && offset > start) {
      parts.push({ offset: start, text: text.slice(start, offset) });
      start = offset + 1;
      continue;
    }
    const end = text.indexOf('}', offset);
    const name = text.slice(offset + 2, end === -1 ? undefined : end);
    if (end === -1 || !VARIABLE_NAME_PATTERN.test(name)) throw new TemplateSyntaxError(offset);
    if (offset > start) parts.push({ offset: start, text: text.slice(start, offset) });
    parts.push({ offset, name });
    start = end + 1;
  }
  if (start < text.length) parts.push({ offset: start, text: text.slice(start) });
  return { source: text, parts };
}

/** `${` that begins no variable. */
export class TemplateSyntaxError extends Error {
  readonly position: number;

  constructor(position: number) {
    super(`invalid variable reference: write \${name}, or $\${ for a literal \${`);
    this.position = position;
  }
}

/** Text in which nothing is a variable. */
export function createLiteralTemplate(text: string): Template {
  return { source: text, parts: [{ offset: 0, text }] };
}

/** The names of the variables in it, with where they stand. */
export function listVariables({ parts }: Template): { readonly name: string; readonly offset: number }[] {
  return parts.flatMap((part) => ('name' in part ? [part] : []));
}

/**
 * The command line with its variables filled in. Each is one value again where it stands alone, inside quotes or inside brackets; and a word that it is a part
 * of stays one word, whatever is in it, such as the spaces of a folder. @throws NoValue
 */
export function fillCommand({ parts }: Template, lookup: VariableLookup): FilledCommand {
  const mappings: { readonly to: number; readonly from: number; readonly isVariable: boolean }[] = [];
  const scanner = new NestingScanner();
  let text = '';
  /** Where the word begins that `text` ends with, and whether it needs quotes to stay one. */
  let argumentStart = 0;
  let needsQuotes = false;
  const endArgument = () => {
    if (needsQuotes) text = text.slice(0, argumentStart) + JSON.stringify(text.slice(argumentStart));
    needsQuotes = false;
  };
  parts.forEach((part, i) => {
    mappings.push({ to: text.length, from: part.offset, isVariable: 'name' in part });
    if ('text' in part) {
      const [rest = ''] = /^[^\s(),]*/.exec(part.text) ?? [];
      text += rest;
      if (rest.length < part.text.length) {
        endArgument();
        text += part.text.slice(rest.length);
        argumentStart = text.search(/[^\s(),]*$/);
      }
      scanner.advance(part.text);
      return;
    }
    const nextPart = parts[i + 1];
    const next = nextPart === undefined ? '' : 'text' in nextPart ? (nextPart.text[0] ?? '') : '$';
    const isAlone = isTokenBoundary(text.at(-1)) && isTokenBoundary(next);
    const value = encodeVariable(requireVariable(part.name, lookup), scanner, isAlone);
    needsQuotes ||= !isAlone && !scanner.quoted && scanner.depth === 0 && /[\s(),]/.test(value);
    text += value;
  });
  endArgument();
  return {
    text,
    toSourcePosition: (position) => {
      const mapping = mappings.findLast(({ to }) => to <= position) ?? { to: 0, from: 0, isVariable: false };
      return mapping.isVariable ? mapping.from : mapping.from + position - mapping.to;
    },
  };
}

/** A text that is nothing but one variable is its value; in any other each variable is text, passed through `escaped`. @throws NoValue */
export function fillText(
  text: Template,
  lookup: VariableLookup,
  escapeValue: (text: string) => string = (value) => value,
): unknown {
  const [first, ...rest] = text.parts;
  if (first !== undefined && 'name' in first && rest.length === 0) return requireVariable(first.name, lookup);
  return text.parts
    .map((part) => ('text' in part ? part.text : escapeValue(asText(requireVariable(part.name, lookup)))))
    .join('');
}

/** The value that `text` is when it is typed at the prompt: JSON, `hex:00ff`, or the text itself. @throws ConcordError */
export function parseTypedValue(text: string): unknown {
  const { argumentTokens, error } = lex(`- ${text}`);
  const [token] = argumentTokens;
  if (error !== null || argumentTokens.length !== 1 || token?.text !== text) return text;
  return readValue(token, { name: 'value', kind: 'value', help: '' });
}

function requireVariable(name: string, lookup: VariableLookup): unknown {
  const value = lookup(name);
  if (value === undefined) throw new MissingVariableError(name);
  return value;
}

function asText(value: unknown): string {
  return typeof value === 'string' ? value : formatValue(value);
}

/** Where in a command line one stands: inside a quoted text, or inside brackets. */
class NestingScanner {
  quoted = false;
  depth = 0;
  #escaped = false;

  advance(text: string): void {
    for (const character of text) {
      if (this.#escaped) this.#escaped = false;
      else if (this.quoted && character === '\\') this.#escaped = true;
      else if (character === '"') this.quoted = !this.quoted;
      else if (!this.quoted && /[{[]/.test(character)) this.depth++;
      else if (!this.quoted && /[}\]]/.test(character)) this.depth--;
    }
  }
}

/** True where a token may begin or end. */
function isTokenBoundary(character: string | undefined): boolean {
  return character === undefined || character === '' || /[\s(),[\]{}:]/.test(character);
}

function encodeVariable(value: unknown, { quoted, depth }: NestingScanner, isAlone: boolean): string {
  if (quoted) return JSON.stringify(asText(value)).slice(1, -1);
  if (depth > 0 && isAlone) return JSON.stringify(toJson(value));
  return typeof value === 'string' && (!isAlone || canOmitQuotes(value)) ? value : formatValue(value);
}

/** True when `text` typed as it is, in either form of a command, is this text again. */
function canOmitQuotes(text: string): boolean {
  if (!/^[^\s,()[\]{}"#@-][^\s,()]*$/.test(text)) return false;
  // `typedValue` throws for digits that are not a representable number.
  return tryOr(() => parseTypedValue(text) === text, false);
}
