/** The error of a line that could not be understood: what is wrong, at which character, and what was perhaps meant. */
import { ConcordError } from '../../protocol/errors.js';

/** Facts about a line's error beyond its message. */
export interface UsageErrorHints {
  /** What was perhaps meant instead. */
  readonly suggestion?: string | undefined;
  /** How the word is used. */
  readonly usage?: string | undefined;
}

/** A USAGE error at the character `position` of the line, counted from 0. */
export function usageError(message: string, position: number, hints: UsageErrorHints = {}): ConcordError {
  return new ConcordError('USAGE', withSuggestion(message, hints.suggestion), { details: details(position, hints) });
}

/** An UNKNOWN_WORD error. */
export function unknownCommandError(
  command: string,
  position: number,
  suggestion: string | undefined,
  advice?: string,
): ConcordError {
  const isQuoted = command.startsWith('"');
  const problem = isQuoted
    ? 'the command line is enclosed in quotes, as in a spreadsheet export: remove them'
    : `unknown command ${quoteTruncated(command)}`;
  const message = advice === undefined ? withSuggestion(problem, suggestion) : `${problem}. ${advice}`;
  return new ConcordError('UNKNOWN_WORD', message, {
    details: details(position, { suggestion }),
  });
}

/** `text` in quotes, cut where it is long. */
export function quoteTruncated(text: string): string {
  return JSON.stringify(text.length > QUOTED_LENGTH_MAX ? `${text.slice(0, QUOTED_LENGTH_MAX)}…` : text);
}

/** Characters of a token that an error repeats. */
const QUOTED_LENGTH_MAX = 40;

function withSuggestion(message: string, suggestion: string | undefined): string {
  return suggestion === undefined ? message : `${message}; did you mean ${suggestion}?`;
}

function details(position: number, hints: UsageErrorHints): Record<string, unknown> {
  return Object.fromEntries(Object.entries({ position, ...hints }).filter(([, value]) => value !== undefined));
}
