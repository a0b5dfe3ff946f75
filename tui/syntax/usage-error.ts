/** Errors for a command line that cannot be parsed, with the position of the problem and a suggestion. */
import { ConcordError } from '../../protocol/errors.js';
import { AdviceError, advice, type Text } from './advice.js';

export interface UsageErrorHints {
  readonly suggestion?: string | undefined;
  readonly usage?: string | undefined;
}

/** `position` is the zero-based index of the offending character in the line. */
export function usageError(message: Text, position: number, hints: UsageErrorHints = {}): ConcordError {
  return new AdviceError('USAGE', withSuggestion(message, hints.suggestion), {
    details: toErrorDetails(position, hints),
  });
}

export function unclosedError(unclosed: 'quote' | 'bracket' | 'parenthesis', position: number): ConcordError {
  return new ConcordError('USAGE', `missing closing ${unclosed}`, { details: { position, unclosed } });
}

export function unknownCommandError(
  command: string,
  position: number,
  suggestion: string | undefined,
  nextStep?: Text,
): ConcordError {
  const isQuoted = command.startsWith('"');
  const problem = isQuoted
    ? 'the command line is enclosed in quotes, as in a spreadsheet export: remove them'
    : `unknown command ${quoteTruncated(command)}`;
  const message = nextStep === undefined ? withSuggestion(problem, suggestion) : advice`${problem}. ${nextStep}`;
  return new AdviceError('UNKNOWN_WORD', message, {
    details: toErrorDetails(position, { suggestion }),
  });
}

export function quoteTruncated(text: string): string {
  return JSON.stringify(text.length > QUOTED_LENGTH_MAX ? `${text.slice(0, QUOTED_LENGTH_MAX)}…` : text);
}

const QUOTED_LENGTH_MAX = 40;

function withSuggestion(message: Text, suggestion: string | undefined): Text {
  return suggestion === undefined ? message : advice`${message}; did you mean ${suggestion}?`;
}

function toErrorDetails(position: number, hints: UsageErrorHints): Record<string, unknown> {
  return Object.fromEntries(Object.entries({ position, ...hints }).filter(([, value]) => value !== undefined));
}
