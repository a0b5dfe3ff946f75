/** The line mode loop: runs commands in sequence, prints each reply, and computes one exit code. */
import { ConcordError } from '../../protocol/errors.js';
import type { TextDecodingError } from '../../protocol/util/text-decoding.js';
import { getCommandDefinition, type ParsedCommand } from '../commands/parser/command-lookup.js';
import { LineJoiner } from '../commands/parser/line-joiner.js';
import { parseCommand, RAW_WITH_JSON_MESSAGE } from '../commands/parser/parse.js';
import { errorReply } from '../commands/runtime/execute.js';
import { renderJson, renderMetadata, renderRawText, renderText } from '../commands/runtime/render.js';
import type { Reply } from '../commands/runtime/reply.js';
import { isReplyOnlyCopy, rawValuesOf } from '../commands/runtime/reply-presentation.js';
import type { CommandContext } from '../connection/command-call.js';
import { describeLockEvent } from '../connection/own-locks.js';
import { CELL_LENGTH_MAX } from '../format/table.js';
import { formatTrace } from '../format/trace-lines.js';
import { escapeHidden, renderRaw } from '../syntax/format-value.js';
import { isBlankLine } from '../syntax/lexer.js';
import { LONG_LINE_ADVICE } from '../syntax/limits.js';
import { executeWithDeferredAck } from './deferred-acks.js';
import { EXIT, exitCodeOf } from './exit-code.js';
import type { OutputWriter } from './output-writer.js';

export interface LineModeOptions {
  /** A list of commands, or a stream of lines, in which a command continues while its brackets are open. */
  readonly lines: Iterable<string> | AsyncIterable<string | TextDecodingError>;
  /** The writer for command replies only, normally standard output. */
  readonly out: OutputWriter;
  /** The writer for prompts, errors and other messages to the user, normally standard error. */
  readonly messageWriter: OutputWriter;
  readonly json: boolean;
  readonly raw: boolean;
  readonly stopOnError: boolean;
  /** If true, show a prompt, and let Ctrl-C cancel only the running command. */
  readonly interactive: boolean;
  readonly showsMetadata: boolean;
  /** True if replies go to a terminal, in which case control characters are escaped and long cells truncated. */
  readonly isTty: boolean;
  readonly context: CommandContext;
  /** Registers a listener for interrupts such as Ctrl-C. Returns a function that removes it. */
  onInterrupt(listener: (signal?: NodeJS.Signals) => void): () => void;
}

const PROMPT = 'concord> ';
const CONTINUATION_PROMPT = '    ...> ';

/** Runs all lines. Resolves with the exit code; never rejects. */
export async function runLines(options: LineModeOptions): Promise<number> {
  let code: number = EXIT.ok;
  let running: AbortController | null = null;
  let stopReading = () => {};
  const stopListening = options.onInterrupt((signal = 'SIGINT') => {
    running?.abort();
    if (options.interactive && running !== null && signal === 'SIGINT') return;
    code = EXIT.interrupted;
    stopReading();
  });
  const stopLockEvents = options.context.locks.onEvent((event) => {
    // If the prompt is displayed, print the lock event on its own line and then repeat the prompt.
    const isAtPrompt = options.interactive && running === null;
    void options.messageWriter.write(
      `${isAtPrompt ? '\n' : ''}! ${escapeHidden(describeLockEvent(event))}\n${isAtPrompt ? PROMPT : ''}`,
    );
  });
  let replyOutput = options.out;
  const printLine = async (...lines: string[]) => {
    await replyOutput.writeLine(lines.map(escapeHidden).join('\n'));
    return !replyOutput.closed;
  };
  const context: CommandContext = {
    ...options.context,
    onProgress: (text) => void options.messageWriter.writeLine(escapeHidden(text)),
    ...(options.json ? {} : { printLine }),
    ...(options.showsMetadata ? { onMeter: createProgressLine(options.messageWriter) } : {}),
  };
  const lines = readCommands(options);
  try {
    for (;;) {
      if (options.interactive) await options.messageWriter.write(PROMPT);
      // Use a new promise for each line, because racing against a long-lived promise leaks memory.
      const stopped = new Promise<typeof READING_STOPPED>((resolve) => {
        stopReading = () => resolve(READING_STOPPED);
      });
      if (code === EXIT.interrupted) break;
      const next = await Promise.race([lines.next(), stopped]);
      if (next === READING_STOPPED || next.done === true) break;
      // Only a script has comments and blank lines.
      if (typeof next.value === 'string' && isBlankLine(next.value) && !options.context.isSingleCommand) continue;
      running = new AbortController();
      const command = parseLine(next.value, options);
      const ownsOutput = 'word' in command && getCommandDefinition(command.word).ownsOutput?.(command) === true;
      // This command writes binary data to stdout, so its reply and all later replies go to stderr.
      if (ownsOutput && !options.isTty) replyOutput = options.messageWriter;
      const [toRun, runContext] = ownsOutput ? withBinaryOutput(command, options, context) : [command, context];
      const { reply, finish } =
        'word' in toRun ? await executeWithDeferredAck(toRun, runContext, running.signal) : { reply: toRun };
      running = null;
      code = Math.max(code, exitCodeOf(reply));
      await printReply(reply, 'word' in command ? command : null, { ...options, out: replyOutput });
      const removalCode = (await finish?.(replyOutput, options.messageWriter)) ?? EXIT.ok;
      code = Math.max(code, removalCode);
      if ('word' in command && command.word === 'exit') break;
      if (options.out.closed || code === EXIT.interrupted || (options.stopOnError && code !== EXIT.ok)) break;
    }
  } catch (error) {
    await options.messageWriter.writeLine(`cannot read the input: ${(error as Error).message}`);
    code = Math.max(code, EXIT.failed);
  } finally {
    stopListening();
    stopLockEvents();
    // Not awaited, because an iterator that is waiting for input finishes only when its next line arrives.
    void lines.return().catch(() => {});
  }
  return code;
}

/** Gives a command stdout for binary data, even with `--json`, unless stdout is a TTY or already has output. */
function withBinaryOutput(
  command: ParsedCommand,
  { out, isTty }: LineModeOptions,
  context: CommandContext,
): [ParsedCommand, CommandContext] {
  const { json: _, ...flags } = command.flags;
  const streams = { input: () => null, output: isTty || out.hasWritten ? null : out };
  return [{ ...command, flags } as ParsedCommand, { ...context, streams }];
}

function createProgressLine(notes: OutputWriter): (text: string) => void {
  let width = 0;
  return (text) => {
    // Erase the previous text with spaces, which works on terminals without escape sequences.
    if (text !== '') void notes.write(`\r${text.padEnd(width)}`);
    else if (width > 0) void notes.write(`\r${' '.repeat(width)}\r`);
    width = text.length;
  };
}

const READING_STOPPED = Symbol('left');

async function* readCommands(options: LineModeOptions): AsyncGenerator<string | ConcordError, void> {
  const { lines, interactive, messageWriter } = options;
  if (!(Symbol.asyncIterator in lines)) return yield* lines;
  const joiner = new LineJoiner({ isTyped: interactive });
  for await (const read of lines) {
    const input = checkLine(read, interactive);
    // A command must not run without one of its lines, so a rejected line ends it.
    const commands = typeof input === 'string' ? joiner.push(input) : joiner.flush();
    for (const { line } of commands) yield line;
    if (typeof input !== 'string') yield input;
    else if (interactive && commands.length === 0) await messageWriter.write(CONTINUATION_PROMPT);
  }
  for (const { line } of joiner.flush()) yield line;
}

/** A Linux terminal that edits the line itself drops the input beyond this size, and still delivers the line. */
const TERMINAL_LINE_BYTES = 4095;

function checkLine(line: string | TextDecodingError, isFromTerminal: boolean): string | ConcordError {
  if (typeof line !== 'string')
    return new ConcordError('USAGE', line.message, { details: { line: line.line, column: line.column } });
  if (!isFromTerminal || Buffer.byteLength(line) < TERMINAL_LINE_BYTES) return line;
  return new ConcordError(
    'USAGE',
    `the command was not run, because a terminal cuts off lines of ${TERMINAL_LINE_BYTES} bytes or more: pipe the command to \`concord\`, or ${LONG_LINE_ADVICE}`,
  );
}

function parseLine(line: string | ConcordError, options: LineModeOptions): ParsedCommand | Reply {
  if (typeof line !== 'string') return errorReply('', line, null, options.context.place);
  try {
    const command = parseCommand(line);
    const raw = command.flags.raw || (options.raw && getCommandDefinition(command.word).rawValues !== undefined);
    if (options.raw && !raw && options.context.isSingleCommand)
      throw new ConcordError('USAGE', `\`${command.word}\` has no raw value: omit --raw, or use --json`);
    if (!raw) return command;
    if (options.json || command.flags.json) throw new ConcordError('USAGE', RAW_WITH_JSON_MESSAGE);
    return { ...command, flags: { ...command.flags, raw } } as ParsedCommand;
  } catch (error) {
    return errorReply(line, error, null, options.context.place);
  }
}

/** Prints the result to standard output. Notes, and errors except with `--json`, go to standard error. */
async function printReply(reply: Reply, command: ParsedCommand | null, options: LineModeOptions): Promise<void> {
  const isJson = options.json || command?.flags.json === true;
  if (isJson) await options.out.writeLine(renderJson(reply));
  else if (reply.error !== null) await options.messageWriter.writeLine(renderText(reply, null));
  else if (command !== null) await printResult(reply, command, options);
  if (reply.trace !== undefined && !isJson) {
    // With `--raw`, keep the trace off standard output, so that a script gets only the value.
    const traceOutput = command?.flags.raw === true ? options.messageWriter : options.out;
    for (const line of formatTrace(reply.trace)) await traceOutput.writeLine(escapeHidden(line));
  }
  for (const note of reply.notes ?? []) await options.messageWriter.writeLine(escapeHidden(note));
  if (options.showsMetadata && !isJson) await options.messageWriter.writeLine(renderMetadata(reply));
}

function printResult(reply: Reply, command: ParsedCommand, { out, isTty }: LineModeOptions): Promise<void> {
  const values = rawValuesOf(command, reply);
  if (values !== null)
    return isTty ? out.writeLine(renderRawText(values)) : out.write(renderRaw(values), () => renderRawText(values));
  const cell_max = isTty && !isReplyOnlyCopy(command) ? CELL_LENGTH_MAX : undefined;
  return out.writeLine(renderText(reply, command.word, cell_max));
}
