/** The command parser's exports: parsing, completion, usage lines and help. Pure. */

export type { CommandEffect } from '../../syntax/command-spec.js';
export { formatValue, toJson } from '../../syntax/format-value.js';
export { isBlankLine } from '../../syntax/lexer.js';
export { LINE_BYTES_MAX } from '../../syntax/limits.js';
export type { CommandName, ParsedCommand, ParsedCommandOf } from './command-lookup.js';
export {
  type Completion,
  type CompletionCandidate,
  type CompletionNames,
  complete,
  NO_COMPLETION_NAMES,
} from './complete.js';
export { formatUsage, help, usageForLine } from './help.js';
export { joinLines, LineJoiner } from './line-joiner.js';
export { joinShellArguments, parseCommand, tryParseCommand } from './parse.js';
