/** Templates: strings with `${name}` variables, which are parsed once and filled in for each run of a step. */
import { tryOr } from '../../platform/control-flow.js';
import { formatValue, toJson } from '../../syntax/format-value.js';
import { lexVerbatim } from '../../syntax/lexer.js';
import { hasStrayPunctuation } from '../../syntax/misread-notes.js';
import { readValue } from '../../syntax/value.js';

export interface Template {
  readonly source: string;
  readonly parts: readonly TemplatePart[];
}

/** Literal text or a variable. `offset` is where the part starts in the template's source. */
type TemplatePart =
  | { readonly offset: number; readonly text: string }
  | { readonly offset: number; readonly name: string };

export type VariableLookup = (name: string) => unknown;

/** Thrown for a variable that has no value because the step that captures it was skipped. */
export class MissingVariableError extends Error {
  readonly variable: string;

  constructor(variable: string) {
    super(`variable \${${variable}} has no value`);
    this.variable = variable;
  }
}

export interface FilledCommand {
  readonly text: string;
  toSourcePosition(position: number): number;
}

export const VARIABLE_NAME_PATTERN = /^[A-Za-z_][A-Za-z0-9_]*$/;

/** `$${` is the escape for a literal `${`. @throws TemplateSyntaxError */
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

export class TemplateSyntaxError extends Error {
  readonly position: number;

  constructor(position: number) {
    super(`invalid variable reference: write \${name}, or $\${ for a literal \${`);
    this.position = position;
  }
}

/** Creates a template without variables, even if the text contains `${`. */
export function createLiteralTemplate(text: string): Template {
  return { source: text, parts: [{ offset: 0, text }] };
}

export function listVariables({ parts }: Template): { readonly name: string; readonly offset: number }[] {
  return parts.flatMap((part) => ('name' in part ? [part] : []));
}

/**
 * Substitutes variables in a command line. A variable that stands alone, in quotes or in brackets is encoded so that it
 * parses as one value. An argument that contains a variable stays one argument, even if the value has spaces, as a
 * directory name can.
 * @throws MissingVariableError
 */
export function fillCommand({ parts }: Template, lookup: VariableLookup): FilledCommand {
  const mappings: { readonly to: number; readonly from: number; readonly isVariable: boolean }[] = [];
  const scanner = new NestingScanner();
  let text = '';
  /** Start of the last argument in `text`. `needsQuotes` is true if that argument would otherwise be split. */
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
    needsQuotes ||= !isAlone && !scanner.isInQuotes && scanner.depth === 0 && /^'|[\s(),]/.test(value);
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

/**
 * Substitutes variables in a string. If the template is a single variable, returns its value with its type. Otherwise,
 * converts each value to text and passes it through `escapeValue`.
 * @throws MissingVariableError
 */
export function interpolateText(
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

/** Parses a value like the CLI: as JSON, as bytes (`hex:00ff`), or else as a string. @throws ConcordError */
export function parseTypedValue(text: string): unknown {
  const token = lexVerbatim(text);
  return token === undefined ? text : readValue(token, { name: 'value', kind: 'value', help: '' });
}

function requireVariable(name: string, lookup: VariableLookup): unknown {
  const value = lookup(name);
  if (value === undefined) throw new MissingVariableError(name);
  return value;
}

function asText(value: unknown): string {
  return typeof value === 'string' ? value : formatValue(value);
}

class NestingScanner {
  depth = 0;
  quote: string | null = null;
  #escaped = false;

  get isInQuotes(): boolean {
    return this.quote !== null;
  }

  advance(text: string): void {
    for (const { 0: character, index } of text.matchAll(/./gs)) {
      if (this.#escaped) this.#escaped = false;
      else if (this.isInQuotes && character === '\\') this.#escaped = true;
      else if (this.isInQuotes) this.quote = character === this.quote ? null : this.quote;
      else if (character === '"' || (character === "'" && this.#opensString(text, index))) this.quote = character;
      else if (/[{[]/.test(character)) this.depth++;
      else if (/[}\]]/.test(character)) this.depth--;
    }
  }

  /** A single quote inside a word is an apostrophe. */
  #opensString(text: string, index: number): boolean {
    return (this.depth > 0 ? /[\s,:[{]$/ : /(?:[\s(,]|\s--[a-z-]+=)$/).test(text.slice(0, index));
  }
}

function isTokenBoundary(character: string | undefined): boolean {
  return character === undefined || character === '' || /[\s(),[\]{}:]/.test(character);
}

function encodeVariable(value: unknown, { isInQuotes, quote, depth }: NestingScanner, isAlone: boolean): string {
  if (isInQuotes)
    return JSON.stringify(asText(value))
      .slice(1, -1)
      .replaceAll("'", quote === "'" ? "\\'" : "'");
  if (depth > 0 && isAlone) return JSON.stringify(toJson(value));
  return typeof value === 'string' && (!isAlone || canOmitQuotes(value)) ? value : formatValue(value);
}

/** True if the text parses as the same string without quotes, in either command syntax. */
function canOmitQuotes(text: string): boolean {
  if (!/^[^\s,()[\]{}"'#@-][^\s,()]*$/.test(text) || hasStrayPunctuation(text)) return false;
  // `parseTypedValue` throws for digits that are not a representable number.
  return tryOr(() => parseTypedValue(text) === text, false);
}
