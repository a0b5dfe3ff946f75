/** Line mode: commands one after another, a reply to each, and one exit code at the end. */
import { ConcordError } from '../../protocol/errors.js';
import type { TextDecodingError } from '../../protocol/text.js';
import { isBlankLine } from '../grammar/lex.js';
import { parseCommand } from '../grammar/parse.js';
import { getCommandDefinition, type ParsedCommand } from '../grammar/words.js';
import { escapeHidden } from '../grammar/write.js';
import type { CommandContext } from '../session/call.js';
import { errorReply, executeCommand } from '../session/execute.js';
import { describeLockEvent } from '../session/own-locks.js';
import type { Reply } from '../session/reply.js';
import { isOnlyCopy, rawValuesOf } from '../session/sentences.js';
import { formatTrace } from '../session/trace-lines.js';
import { CELL_LENGTH_MAX } from '../words/table.js';
import { EXIT, exitCodeOf } from './exit-code.js';
import type { OutputWriter } from './output.js';
import { renderJson, renderMetadata, renderRaw, renderRawText, renderText } from './render.js';

/** How lines are run and answered. */
export interface LineModeOptions {
  /** The lines, one command each. */
  readonly lines: Iterable<string> | AsyncIterable<string | TextDecodingError>;
  /** Replies, and nothing else. */
  readonly out: OutputWriter;
  /** What is said to people: prompts, who answered. */
  readonly notes: OutputWriter;
  readonly json: boolean;
  /** `--raw` for all words that take it. */
  readonly raw: boolean;
  /** End at the first command that fails. */
  readonly stopOnError: boolean;
  /** Somebody sits there: prompt for lines, and let an interrupt end only the command that runs. */
  readonly interactive: boolean;
  /** Say who answered, where, and how fast. */
  readonly showsMetadata: boolean;
  /** Replies go to a terminal: what it would obey is made safe, and what people only look at is cut. */
  readonly isTty: boolean;
  readonly context: CommandContext;
  /** Calls back when the program is told to stop (Ctrl-C). Returns the way to stop listening. */
  onInterrupt(listener: () => void): () => void;
}

const PROMPT = 'concord> ';

/** Runs all lines. Resolves with the exit code; never rejects. */
export async function runLines(options: LineModeOptions): Promise<number> {
  let code: number = EXIT.ok;
  let running: AbortController | null = null;
  let stopReading = () => {};
  const stopListening = options.onInterrupt(() => {
    running?.abort();
    if (options.interactive && running !== null) return;
    code = EXIT.interrupted;
    stopReading();
  });
  const stopLockEvents = options.context.locks.onEvent((event) => {
    // Somebody sits behind a prompt: the news get a line of their own, and the prompt comes again.
    const isAtPrompt = options.interactive && running === null;
    void options.notes.write(
      `${isAtPrompt ? '\n' : ''}! ${escapeHidden(describeLockEvent(event))}\n${isAtPrompt ? PROMPT : ''}`,
    );
  });
  const context: CommandContext = {
    ...options.context,
    onProgress: (text) => void options.notes.writeLine(escapeHidden(text)),
    ...(options.showsMetadata ? { onMeter: createProgressLine(options.notes) } : {}),
  };
  const lines = toAsyncIterator(options.lines);
  let replyOutput = options.out;
  try {
    for (;;) {
      if (options.interactive) await options.notes.write(PROMPT);
      // One promise for each line: what a long-lived one is raced with would stay with it.
      const stopped = new Promise<typeof STOPPED>((resolve) => {
        stopReading = () => resolve(STOPPED);
      });
      if (code === EXIT.interrupted) break;
      const next = await Promise.race([lines.next(), stopped]);
      if (next === STOPPED || next.done === true) break;
      if (typeof next.value === 'string' && isBlankLine(next.value)) continue;
      running = new AbortController();
      const command = parseLine(next.value, options);
      const ownsOutput = 'word' in command && getCommandDefinition(command.word).ownsOutput?.(command) === true;
      // Any later text would corrupt the stream too.
      if (ownsOutput && !options.isTty) replyOutput = options.notes;
      const [toRun, runContext] = ownsOutput ? withOwnOutput(command, options, context) : [command, context];
      const reply = 'word' in toRun ? await executeCommand(toRun, runContext, running.signal) : toRun;
      running = null;
      code = Math.max(code, exitCodeOf(reply));
      await printReply(reply, 'word' in command ? command : null, { ...options, out: replyOutput });
      if ('word' in command && command.word === 'exit') break;
      if (options.out.closed || code === EXIT.interrupted || (options.stopOnError && exitCodeOf(reply) !== EXIT.ok))
        break;
    }
  } catch (error) {
    await options.notes.writeLine(`cannot read the input: ${(error as Error).message}`);
    code = Math.max(code, EXIT.failed);
  } finally {
    stopListening();
    stopLockEvents();
    // Not awaited: an input that is being waited for ends only with its next line.
    void lines.return?.()?.catch(() => {});
  }
  return code;
}

/** Gives standard output to a command, even with --json. The command gets none if that is a terminal or has text. */
function withOwnOutput(
  command: ParsedCommand,
  { out, isTty }: LineModeOptions,
  context: CommandContext,
): [ParsedCommand, CommandContext] {
  const { json: _, ...flags } = command.flags;
  const streams = { input: () => null, output: isTty || out.hasWritten ? null : out };
  return [{ ...command, flags } as ParsedCommand, { ...context, streams }];
}

/** One line of a terminal that is written again and again. */
function createProgressLine(notes: OutputWriter): (text: string) => void {
  let width = 0;
  return (text) => {
    // Whatever the terminal understands, blanks take away what was longer.
    if (text !== '') void notes.write(`\r${text.padEnd(width)}`);
    else if (width > 0) void notes.write(`\r${' '.repeat(width)}\r`);
    width = text.length;
  };
}

const STOPPED = Symbol('left');

function toAsyncIterator(lines: LineModeOptions['lines']): AsyncIterator<string | TextDecodingError> {
  if (Symbol.asyncIterator in lines) return lines[Symbol.asyncIterator]();
  const iterator = lines[Symbol.iterator]();
  return { next: async () => iterator.next() };
}

/** The command in a line, or the reply that says what is wrong with it. */
function parseLine(line: string | TextDecodingError, options: LineModeOptions): ParsedCommand | Reply {
  if (typeof line !== 'string') {
    const { message, line: lineNumber, column } = line;
    return errorReply('', new ConcordError('USAGE', message, { details: { line: lineNumber, column } }), null);
  }
  try {
    const command = parseCommand(line);
    const raw = command.flags.raw || (options.raw && getCommandDefinition(command.word).rawValues !== undefined);
    if (!raw) return command;
    if (options.json || command.flags.json)
      throw new ConcordError(
        'USAGE',
        '--raw and --json cannot be combined: use --raw for the value alone, or --json for the full response',
      );
    return { ...command, flags: { ...command.flags, raw } } as ParsedCommand;
  } catch (error) {
    return errorReply(line, error, null);
  }
}

/** Gives what was asked for to whoever reads, and what else there is to say to people: an error is no answer. */
async function printReply(reply: Reply, command: ParsedCommand | null, options: LineModeOptions): Promise<void> {
  const isJson = options.json || command?.flags.json === true;
  if (isJson) await options.out.writeLine(renderJson(reply));
  else if (reply.error !== null) await options.notes.writeLine(renderText(reply, null));
  else if (command !== null) await printResult(reply, command, options);
  if (reply.trace !== undefined && !isJson) {
    // A script that wants the value alone gets nothing else.
    const traceOutput = command?.flags.raw === true ? options.notes : options.out;
    for (const line of formatTrace(reply.trace)) await traceOutput.writeLine(escapeHidden(line));
  }
  for (const note of reply.notes ?? []) await options.notes.writeLine(escapeHidden(note));
  if (options.showsMetadata && !isJson) await options.notes.writeLine(renderMetadata(reply));
}

function printResult(reply: Reply, command: ParsedCommand, { out, isTty }: LineModeOptions): Promise<void> {
  const values = rawValuesOf(command, reply);
  if (values !== null)
    return isTty ? out.writeLine(renderRawText(values)) : out.write(renderRaw(values), () => renderRawText(values));
  const cell_max = isTty && !isOnlyCopy(command) ? CELL_LENGTH_MAX : undefined;
  return out.writeLine(renderText(reply, command.word, cell_max));
}
