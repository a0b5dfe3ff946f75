/** The command parser's exports: parsing, completion, usage lines and help. Pure. */
export { type Completion, type CompletionCandidate, type CompletionNames, complete, NO_NAMES } from './complete.js';
export { formatUsage, help, usageForLine } from './help.js';
export { isBlankLine } from './lex.js';
export { LINE_BYTES_MAX } from './limits.js';
export { joinShellArguments, parseCommand, tryParseCommand } from './parse.js';
export type { CommandEffect } from './word.js';
export type { CommandName, ParsedCommand, ParsedCommandOf } from './words.js';
export { formatValue, toJson } from './write.js';
