/** Templates: strings with `${name}` variables, which are parsed once and filled in for each run of a step. */
import { formatValue } from '../../syntax/format-value.js';
import { lexVerbatim } from '../../syntax/lexer.js';
import { readValue } from '../../syntax/value.js';

export interface Template {
  readonly source: string;
  readonly parts: readonly TemplatePart[];
}

/** Literal text or a variable. `offset` is where the part starts in the template's source. */
type TemplatePart =
  { readonly offset: number; readonly text: string } | { readonly offset: number; readonly name: string };

export type VariableLookup = (name: string) => unknown;

/** Thrown for a variable that has no value because the step that captures it was skipped. */
export class MissingVariableError extends Error {
  readonly variable: string;

  constructor(variable: string) {
    super(`variable \${${variable}} has no value`);
    this.variable = variable;
  }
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

/** @throws MissingVariableError */
export function requireVariable(name: string, lookup: VariableLookup): unknown {
  const value = lookup(name);
  if (value === undefined) throw new MissingVariableError(name);
  return value;
}

export function asText(value: unknown): string {
  return typeof value === 'string' ? value : formatValue(value);
}
