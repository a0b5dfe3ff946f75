/** Line mode: commands one after another, a reply to each, and one exit code at the end. */
import { ConcordError } from '../../protocol/errors.js';
import type { TextDecodingError } from '../../protocol/text.js';
import { isBlankLine } from '../grammar/lex.js';
import { parseCommand } from '../grammar/parse.js';
import { getCommandDefinition, type ParsedCommand } from '../grammar/words.js';
import { escapeHidden } from '../grammar/write.js';
import type { Context } from '../session/call.js';
import { failed, run } from '../session/execute.js';
import { newsText } from '../session/own-locks.js';
import type { Reply } from '../session/reply.js';
import { isOnlyCopy, valuesOf } from '../session/sentences.js';
import { traceLines } from '../session/trace-lines.js';
import { CELL_LENGTH_MAX } from '../words/table.js';
import { EXIT, exitCodeOf } from './exit-code.js';
import type { Output } from './output.js';
import { renderJson, renderProof, renderRaw, renderRawText, renderText } from './render.js';

/** How lines are run and answered. */
export interface LineMode {
  /** The lines, one command each. */
  readonly lines: Iterable<string> | AsyncIterable<string | TextDecodingError>;
  /** Replies, and nothing else. */
  readonly out: Output;
  /** What is said to people: prompts, who answered. */
  readonly notes: Output;
  readonly json: boolean;
  /** `--raw` for all words that take it. */
  readonly raw: boolean;
  /** End at the first command that fails. */
  readonly stopOnError: boolean;
  /** Somebody sits there: prompt for lines, and let an interrupt end only the command that runs. */
  readonly interactive: boolean;
  /** Say who answered, where, and how fast. */
  readonly proof: boolean;
  /** Replies go to a terminal: what it would obey is made safe, and what people only look at is cut. */
  readonly terminal: boolean;
  readonly context: Context;
  /** Calls back when the program is told to stop (Ctrl-C). Returns the way to stop listening. */
  onInterrupt(listener: () => void): () => void;
}

const PROMPT = 'concord> ';

/** Runs all lines. Resolves with the exit code; never rejects. */
export async function runLines(mode: LineMode): Promise<number> {
  let code: number = EXIT.ok;
  let running: AbortController | null = null;
  let leave = () => {};
  const stopListening = mode.onInterrupt(() => {
    running?.abort();
    if (mode.interactive && running !== null) return;
    code = EXIT.interrupted;
    leave();
  });
  const stopNews = mode.context.locks.onNews((news) => {
    // Somebody sits behind a prompt: the news get a line of their own, and the prompt comes again.
    const waits = mode.interactive && running === null;
    void mode.notes.raw(`${waits ? '\n' : ''}! ${escapeHidden(newsText(news))}\n${waits ? PROMPT : ''}`);
  });
  const context: Context = {
    ...mode.context,
    progress: (text) => void mode.notes.line(escapeHidden(text)),
    ...(mode.proof ? { meter: meterOn(mode.notes) } : {}),
  };
  const lines = iterate(mode.lines);
  let replies = mode.out;
  try {
    for (;;) {
      if (mode.interactive) await mode.notes.raw(PROMPT);
      // One promise for each line: what a long-lived one is raced with would stay with it.
      const left = new Promise<typeof LEFT>((resolve) => {
        leave = () => resolve(LEFT);
      });
      if (code === EXIT.interrupted) break;
      const next = await Promise.race([lines.next(), left]);
      if (next === LEFT || next.done === true) break;
      if (typeof next.value === 'string' && isBlankLine(next.value)) continue;
      running = new AbortController();
      const command = parsed(next.value, mode);
      const ownsOutput = 'word' in command && getCommandDefinition(command.word).ownsOutput?.(command) === true;
      // Any later text would corrupt the stream too.
      if (ownsOutput && !mode.terminal) replies = mode.notes;
      const [given, within] = ownsOutput ? withOwnOutput(command, mode, context) : [command, context];
      const reply = 'word' in given ? await run(given, within, running.signal) : given;
      running = null;
      code = Math.max(code, exitCodeOf(reply));
      await answer(reply, 'word' in command ? command : null, { ...mode, out: replies });
      if ('word' in command && command.word === 'exit') break;
      if (mode.out.closed || code === EXIT.interrupted || (mode.stopOnError && exitCodeOf(reply) !== EXIT.ok)) break;
    }
  } catch (error) {
    await mode.notes.line(`cannot read the input: ${(error as Error).message}`);
    code = Math.max(code, EXIT.failed);
  } finally {
    stopListening();
    stopNews();
    // Not awaited: an input that is being waited for ends only with its next line.
    void lines.return?.()?.catch(() => {});
  }
  return code;
}

/** Gives standard output to a command, even with --json. The command gets none if that is a terminal or has text. */
function withOwnOutput(
  command: ParsedCommand,
  { out, terminal }: LineMode,
  context: Context,
): [ParsedCommand, Context] {
  const { json: _, ...flags } = command.flags;
  const streams = { input: () => null, output: terminal || out.isUsed ? null : out };
  return [{ ...command, flags } as ParsedCommand, { ...context, streams }];
}

/** One line of a terminal that is written again and again. */
function meterOn(notes: Output): (text: string) => void {
  let width = 0;
  return (text) => {
    // Whatever the terminal understands, blanks take away what was longer.
    if (text !== '') void notes.raw(`\r${text.padEnd(width)}`);
    else if (width > 0) void notes.raw(`\r${' '.repeat(width)}\r`);
    width = text.length;
  };
}

const LEFT = Symbol('left');

function iterate(lines: LineMode['lines']): AsyncIterator<string | TextDecodingError> {
  if (Symbol.asyncIterator in lines) return lines[Symbol.asyncIterator]();
  const all = lines[Symbol.iterator]();
  return { next: async () => all.next() };
}

/** The command in a line, or the reply that says what is wrong with it. */
function parsed(line: string | TextDecodingError, mode: LineMode): ParsedCommand | Reply {
  if (typeof line !== 'string') {
    const { message, line: number, column } = line;
    return failed('', new ConcordError('USAGE', message, { details: { line: number, column } }), null);
  }
  try {
    const command = parseCommand(line);
    const raw = command.flags.raw || (mode.raw && getCommandDefinition(command.word).rawValues !== undefined);
    if (!raw) return command;
    if (mode.json || command.flags.json)
      throw new ConcordError(
        'USAGE',
        '--raw and --json cannot be combined: use --raw for the value alone, or --json for the full response',
      );
    return { ...command, flags: { ...command.flags, raw } } as ParsedCommand;
  } catch (error) {
    return failed(line, error, null);
  }
}

/** Gives what was asked for to whoever reads, and what else there is to say to people: an error is no answer. */
async function answer(reply: Reply, command: ParsedCommand | null, mode: LineMode): Promise<void> {
  const isJson = mode.json || command?.flags.json === true;
  if (isJson) await mode.out.line(renderJson(reply));
  else if (reply.error !== null) await mode.notes.line(renderText(reply, null));
  else if (command !== null) await print(reply, command, mode);
  if (reply.trace !== undefined && !isJson) {
    // A script that wants the value alone gets nothing else.
    const where = command?.flags.raw === true ? mode.notes : mode.out;
    for (const line of traceLines(reply.trace)) await where.line(escapeHidden(line));
  }
  for (const note of reply.notes ?? []) await mode.notes.line(escapeHidden(note));
  if (mode.proof && !isJson) await mode.notes.line(renderProof(reply));
}

function print(reply: Reply, command: ParsedCommand, { out, terminal }: LineMode): Promise<void> {
  const values = valuesOf(command, reply);
  if (values !== null)
    return terminal ? out.line(renderRawText(values)) : out.raw(renderRaw(values), () => renderRawText(values));
  const most = terminal && !isOnlyCopy(command) ? CELL_LENGTH_MAX : undefined;
  return out.line(renderText(reply, command.word, most));
}
