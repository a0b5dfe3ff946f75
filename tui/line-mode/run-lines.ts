/** The line mode loop: runs each client's commands in sequence, prints each reply, and computes one exit code. */
import { ConcordError } from '../../protocol/errors.js';
import type { TextDecodingError } from '../../protocol/util/text-decoding.js';
import { clientOf } from '../commands/parser/client-prefix.js';
import { getCommandDefinition, type ParsedCommand } from '../commands/parser/command-lookup.js';
import { LineJoiner } from '../commands/parser/line-joiner.js';
import { parseCommand, RAW_WITH_JSON_MESSAGE } from '../commands/parser/parse.js';
import { errorReply } from '../commands/runtime/execute.js';
import { executeAtPrompt, explainCancellation, isClientFault, listKilled } from '../commands/runtime/prompt-clients.js';
import type { Reply } from '../commands/runtime/reply.js';
import { isCleanlyCancelled } from '../commands/runtime/reply-presentation.js';
import { RunningLines } from '../commands/runtime/running-lines.js';
import type { PromptContext } from '../connection/client-sessions.js';
import type { CommandContext, WaitListener } from '../connection/command-call.js';
import { describeLockEvent } from '../connection/own-locks.js';
import { AdviceError } from '../syntax/advice.js';
import { escapeHidden } from '../syntax/format-value.js';
import { isBlankLine } from '../syntax/lexer.js';
import { LONG_LINE_ADVICE } from '../syntax/limits.js';
import { executeWithDeferredAck } from './deferred-acks.js';
import { EXIT, exitCodeOf } from './exit-code.js';
import type { OutputWriter } from './output-writer.js';
import { nameLines, type PrintOptions, printReply } from './print-reply.js';

export interface LineModeOptions extends PrintOptions {
  /** A list of commands, or a stream of lines, in which a command continues while its brackets are open. */
  readonly lines: Iterable<string> | AsyncIterable<string | TextDecodingError>;
  readonly raw: boolean;
  readonly stopOnError: boolean;
  /** If true, show a prompt, and let Ctrl-C cancel only the running command. */
  readonly interactive: boolean;
  readonly context: PromptContext;
  /** Registers a listener for interrupts such as Ctrl-C. Returns a function that removes it. */
  onInterrupt(listener: (signal?: NodeJS.Signals) => void): () => void;
}

const PROMPT = 'concord> ';
const CONTINUATION_PROMPT = '    ...> ';
const PROMPT_ENDED = 'the prompt has ended';

/** While this many lines, or characters in them, are queued behind waiting commands, no further line is read. */
const QUEUED_LINES_MAX = 1000;
const QUEUED_LENGTH_MAX = 4_000_000;

interface InputLine {
  readonly number: number;
  readonly client: string | undefined;
  /** The reply, if the line cannot run. */
  readonly command: ParsedCommand | Reply;
}

interface StartedLine extends InputLine {
  readonly controller: AbortController;
}

/** Runs all lines. Resolves with the exit code; never rejects. */
export function runLines(options: LineModeOptions): Promise<number> {
  return new LineRunner(options).run();
}

/** Starts a line when the earlier lines of its client have finished, and all other commands wait in the cluster. */
class LineRunner {
  readonly #options: LineModeOptions;
  readonly #running = new RunningLines(() => this.#wake(), performance);
  readonly #started = new Map<StartedLine, Promise<void>>();
  #queue: InputLine[] = [];
  #lineCount = 0;
  #code: number = EXIT.ok;
  #input: 'idle' | 'reading' | 'ended' = 'idle';
  #hasExited = false;
  #replyOutput: OutputWriter;
  /** Resolves when the latest line waits or has printed its reply, which precedes the replies that it has caused. */
  #latestLine = Promise.resolve();
  #printing = Promise.resolve();
  #wake = () => {};

  constructor(options: LineModeOptions) {
    this.#options = options;
    this.#replyOutput = options.out;
  }

  async run(): Promise<number> {
    const { context, messageWriter, onInterrupt } = this.#options;
    const notify = (text: string) => {
      const [before, after] = this.#isAtPrompt ? ['\n', PROMPT] : ['', ''];
      void messageWriter.write(`${before}! ${escapeHidden(text)}\n${after}`);
    };
    const cleanups = [
      onInterrupt((signal = 'SIGINT') => this.#interrupt(signal)),
      context.locks.onEvent((event) => notify(describeLockEvent(event))),
      context.clients?.onNotice(notify),
    ];
    const lines = readCommands(this.#options);
    while (!this.#isStopped && !this.#hasExited) {
      const changed = Promise.withResolvers<void>();
      this.#wake = changed.resolve;
      if (this.#running.activeSince === null && !this.#advance(lines)) break;
      await changed.promise;
    }
    this.#input = 'ended';
    for (const { controller } of this.#started.keys()) controller.abort(PROMPT_ENDED);
    await Promise.all(this.#started.values());
    for (const line of this.#isStopped ? [] : this.#queue)
      await this.#print(() => this.#report(replyWithoutRunning(line, PROMPT_ENDED), null));
    await this.#printing;
    for (const stop of cleanups) stop?.();
    // Not awaited, because an iterator that is waiting for input finishes only when its next line arrives.
    void lines.return().catch(() => {});
    return this.#code;
  }

  get #isAtPrompt(): boolean {
    return this.#options.interactive && this.#input === 'reading';
  }

  get #isStopped(): boolean {
    const { out, stopOnError } = this.#options;
    return (
      (out.closed && this.#lineCount > 0) || this.#code === EXIT.interrupted || (stopOnError && this.#code !== EXIT.ok)
    );
  }

  get #isQueueFull(): boolean {
    const lengths = this.#queue.map(({ command }) => ('word' in command ? command.line : command.command).length);
    return lengths.length >= QUEUED_LINES_MAX || lengths.reduce((sum, length) => sum + length, 0) >= QUEUED_LENGTH_MAX;
  }

  /** Starts or reads the next line, if possible. Returns false if nothing is left to wait for. */
  #advance(lines: ReturnType<typeof readCommands>): boolean {
    const started = [...this.#started.keys()];
    const clients = this.#options.context.clients?.names ?? [];
    const next = this.#queue.find(
      ({ client, command }) =>
        !started.some((other) => other.client === client) || ('word' in command && isClientFault(command, clients)),
    );
    if (next !== undefined) this.#start(next);
    else if (this.#input === 'ended') return started.some(outlastsInput);
    // With a single client, a prompt would promise that the next line runs.
    else if (this.#options.interactive && started.length > 0 && clients.length === 0) return true;
    else if (this.#input === 'idle' && !this.#isQueueFull) void this.#read(lines);
    return true;
  }

  async #read(lines: ReturnType<typeof readCommands>): Promise<void> {
    const { interactive, messageWriter, context } = this.#options;
    this.#input = 'reading';
    try {
      if (interactive) await messageWriter.write(PROMPT);
      const { value: line, done } = await lines.next();
      if (this.#input !== 'reading') return;
      this.#input = done ? 'ended' : 'idle';
      // Only a script has comments and blank lines.
      if (done || (typeof line === 'string' && isBlankLine(line) && !context.isSingleCommand)) return;
      const client = typeof line === 'string' ? clientOf(line) : undefined;
      const input = { number: this.#lineCount++, client, command: parseLine(line, this.#options) };
      this.#queue.push(input);
      if (isExit(input)) this.#input = 'ended';
    } catch (error) {
      await messageWriter.writeLine(`cannot read the input: ${(error as Error).message}`);
      this.#input = 'ended';
      this.#code = Math.max(this.#code, EXIT.failed);
    } finally {
      this.#wake();
    }
  }

  /** At a terminal, Ctrl-C cancels only the newest command. */
  #interrupt(signal: NodeJS.Signals): void {
    const started = [...this.#started.keys()];
    const cancelsOne = this.#options.interactive && signal === 'SIGINT' && started.length > 0;
    for (const { controller } of cancelsOne ? started.slice(-1) : started) controller.abort();
    if (!cancelsOne) this.#code = EXIT.interrupted;
    this.#wake();
  }

  #start(input: InputLine): void {
    this.#queue.splice(this.#queue.indexOf(input), 1);
    const line = { ...input, controller: new AbortController() };
    const running = this.#running.start();
    const turn = Promise.withResolvers<void>();
    this.#latestLine = turn.promise;
    let hasWaited = false;
    const onWait: WaitListener = (isStillWaiting) => {
      hasWaited = true;
      turn.resolve();
      running.onWait(isStillWaiting);
    };
    const finish = async () => {
      const printReply = await this.#execute(line, onWait);
      if (hasWaited) await this.#latestLine;
      await this.#print(printReply);
      this.#started.delete(line);
      this.#hasExited ||= isExit(line);
      turn.resolve();
      running.end();
      this.#wake();
    };
    this.#started.set(line, finish());
  }

  /** Resolves with a function that prints the reply, and applies its consequences. */
  async #execute(line: StartedLine, onWait: WaitListener): Promise<() => Promise<void>> {
    const { command, client, controller } = line;
    if (!('word' in command)) return () => this.#report(command, null);
    const options = this.#options;
    const ownsOutput = getCommandDefinition(command.word).ownsOutput?.(command) === true;
    // This command writes binary data to stdout, so its reply and all later replies go to stderr.
    if (ownsOutput && !options.isTty) this.#replyOutput = options.messageWriter;
    const printLine = async (...lines: string[]) => {
      await this.#replyOutput.writeLine(nameLines(client, lines.map(escapeHidden).join('\n')));
      return !this.#replyOutput.closed;
    };
    const context: PromptContext = {
      ...options.context,
      onWait,
      onProgress: (text) =>
        void this.#print(() => options.messageWriter.writeLine(nameLines(client, escapeHidden(text)))),
      ...(options.json ? {} : { printLine }),
      ...(options.showsMetadata ? { onMeter: createProgressLine(options.messageWriter) } : {}),
    };
    const [toRun, runContext] = ownsOutput ? withBinaryOutput(command, options, context) : [command, context];
    const { reply, finish } = await executeWithDeferredAck(toRun, runContext, controller.signal, executeAtPrompt);
    return async () => {
      await this.#report(controller.signal.reason === PROMPT_ENDED ? explainEnd(reply) : reply, command);
      const removalCode = (await finish?.(this.#replyOutput, options.messageWriter)) ?? EXIT.ok;
      this.#code = Math.max(this.#code, removalCode);
      for (const name of listKilled(reply))
        this.#queue = this.#queue.map((other) =>
          other.client === name && other.number < line.number
            ? { ...other, command: replyWithoutRunning(other, `${name} was killed`) }
            : other,
        );
    };
  }

  #report(reply: Reply, command: ParsedCommand | null): Promise<void> {
    this.#code = Math.max(this.#code, exitCodeOf(reply));
    return printReply(reply, command, { ...this.#options, out: this.#replyOutput });
  }

  /** Runs `write` after all earlier writes. If the prompt is displayed, writes below it and then repeats it. */
  #print(write: () => Promise<void>): Promise<void> {
    const { messageWriter } = this.#options;
    this.#printing = this.#printing.then(async () => {
      const isAtPrompt = this.#isAtPrompt;
      if (isAtPrompt) await messageWriter.write('\n');
      await write();
      if (isAtPrompt) await messageWriter.write(PROMPT);
    });
    return this.#printing;
  }
}

function replyWithoutRunning({ command }: InputLine, reason: string): Reply {
  if (!('word' in command)) return command;
  const error = new AdviceError('CANCELLED', `the command was not run, because ${reason}`, {
    definite: true,
    hint: '',
  });
  return errorReply(command.line, error, null);
}

function isExit({ client, command }: InputLine): boolean {
  return client === undefined && 'word' in command && command.word === 'exit';
}

/** Without `--wait`, a client waits for a later line of the script, which cannot come once the input has ended. */
function outlastsInput({ client, command }: InputLine): boolean {
  return client === undefined || ('word' in command && 'wait' in command.flags);
}

/** Closing the session releases anything that was granted meanwhile, so the cancellation is definite. */
function explainEnd(reply: Reply): Reply {
  const { error } = explainCancellation(reply, PROMPT_ENDED);
  const hint = 'A command with --wait continues after the last line.';
  return error !== null && isCleanlyCancelled(reply) ? { ...reply, error: { ...error, definite: true, hint } } : reply;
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
