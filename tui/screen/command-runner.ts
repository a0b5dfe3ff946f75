/** Runs the TUI's command lines one at a time, with a bounded queue, confirmation and cancellation. */
import { ConcordError } from '../../protocol/errors.js';
import { ownValue } from '../../protocol/util/records.js';
import { isBlankLine, type ParsedCommand } from '../commands/parser/index.js';
import type { Reply } from '../commands/runtime/reply.js';
import { pluralize } from '../format/format.js';
import { formatNames } from '../syntax/names.js';
import type { ScreenContext, TaskControls } from './screen-context.js';
import type { ScreenAction } from './state/reducer.js';
import { SCREEN_LIMITS, type ScreenState } from './state/screen-state.js';
import { isLive } from './state/selectors.js';
import type { ReducerStore } from './state/store.js';
import { addPanelHint, type ViewCommands } from './view-commands.js';

interface QueuedLine {
  readonly id: number;
  readonly line: string;
  readonly isConfirmed: boolean;
}

/** Runs a drill or batch. Never rejects. */
export type RunnerTask = (controls: TaskControls) => Promise<Reply>;

/** The commands that the TUI runs itself, instead of `ScreenContext.execute`. */
export interface ScreenCommands {
  readonly viewCommands: ViewCommands;
  taskFor(line: string): RunnerTask | null;
}

interface RunningCommand {
  readonly id: number;
  readonly controller: AbortController;
  readonly forceStop: AbortController;
}

export type ScreenStore = ReducerStore<ScreenState, ScreenAction>;

export class CommandRunner {
  readonly #context: ScreenContext;
  readonly #store: ScreenStore;
  readonly #quit: () => void;
  readonly #onReply: (id: number) => void;
  readonly #screenCommands: ScreenCommands | undefined;
  #queue: QueuedLine[] = [];
  #running: RunningCommand | null = null;
  /** A task that does not block the queue. */
  #beside: RunningCommand | null = null;
  /** Resolves when all tasks so far have ended. */
  #tasksEnded: Promise<unknown> = Promise.resolve();
  #taskCount = 0;
  #unconfirmedLine: QueuedLine | null = null;

  /** `onReply` is called with a reply's output entry ID, but only if no further command is queued. */
  constructor(
    context: ScreenContext,
    store: ScreenStore,
    quit: () => void,
    onReply: (id: number) => void,
    screenCommands?: ScreenCommands,
  ) {
    this.#context = context;
    this.#store = store;
    this.#quit = quit;
    this.#onReply = onReply;
    this.#screenCommands = screenCommands;
  }

  get isBusy(): boolean {
    return this.#running !== null || this.hasTaskBeside;
  }

  get hasTaskBeside(): boolean {
    return this.#beside !== null;
  }

  /** Queues the lines, skipping blank lines and comments. If they do not all fit, none is queued. */
  submit(lines: readonly string[]): void {
    const nonBlank = lines.filter((line) => !isBlankLine(line));
    // Like its key, a view command does not wait for the running command. Among pasted lines, it keeps its place.
    if (nonBlank.length === 1 && this.#tryViewCommand(nonBlank[0] ?? '')) return;
    if (nonBlank.length + this.#queue.length > SCREEN_LIMITS.queued_lines_max) {
      this.#showWarning(`Too many commands: at most ${SCREEN_LIMITS.queued_lines_max} can be queued.`);
      return;
    }
    for (const line of nonBlank) this.#queue.push({ id: this.#addEntry(line), line, isConfirmed: false });
    this.#runNext();
  }

  unqueueLast(): string | null {
    const last = this.#queue.pop();
    if (last === undefined) return null;
    this.#store.dispatch({ kind: 'output', change: { do: 'taken-back', id: last.id } });
    return last.line;
  }

  /** Cancels the running command and drops the queued lines. The command's reply still reports its outcome. */
  cancel(): void {
    this.#clearQueue();
    const running = this.#running ?? this.#beside;
    if (running?.controller.signal.aborted) running.forceStop.abort();
    this.#abort(running);
  }

  /** Cancels all commands. Resolves when the tasks among them have cleaned up. */
  async stop(): Promise<void> {
    this.#clearQueue();
    this.#abort(this.#running);
    this.#abort(this.#beside);
    await this.#tasksEnded;
  }

  /** Runs a task as the command `line`, while other commands can run too. */
  async runBeside(line: string, task: RunnerTask): Promise<Reply> {
    const id = this.#addEntry(line);
    this.#beside = createRunningCommand(id);
    const reply = await this.#runTask(task, this.#start(this.#beside));
    this.#beside = null;
    this.#finish(id, reply);
    return reply;
  }

  /** Closes the confirmation prompt for a command. Runs `line` if confirmed; null drops all queued commands. */
  resolveConfirmation(line: string | null): void {
    const unconfirmed = this.#unconfirmedLine;
    this.#unconfirmedLine = null;
    this.#store.dispatch({ kind: 'question', question: null });
    if (unconfirmed && line === null) {
      this.#clearQueue();
      this.#markDropped([unconfirmed.id]);
    } else if (unconfirmed && line !== null) {
      this.#queue.unshift({ id: unconfirmed.id, line, isConfirmed: true });
    }
    this.#runNext();
  }

  /** Quits, asking first if quitting would stop nodes that other clients use. `line` is the `exit` command, if any. */
  requestQuit(line: QueuedLine | null = null): void {
    const text = quitConfirmationText(this.#store.get(), this.#context.nodesStoppedOnExit(), this.#taskCount > 0);
    if (text === null) {
      this.#quit();
      return;
    }
    this.#unconfirmedLine = line;
    const question = { purpose: 'leave', text, line: '', lines: [] } as const;
    this.#store.dispatch({ kind: 'question', question });
  }

  #runNext(): void {
    // No command starts while a confirmation is open. `resolveConfirmation` resumes the queue.
    if (this.#running || this.#store.get().question) return;
    let queued = this.#queue.shift();
    while (queued && this.#tryViewCommand(queued.line, queued.id)) queued = this.#queue.shift();
    if (!queued) return;
    if (this.#context.isQuitCommand(queued.line)) {
      this.requestQuit(queued);
      return;
    }
    const question = queued.isConfirmed ? null : this.#context.confirmationFor(queued.line);
    if (question) {
      this.#unconfirmedLine = queued;
      this.#store.dispatch({ kind: 'output', change: { do: 'asked', id: queued.id } });
      this.#store.dispatch({ kind: 'question', question: { ...question, purpose: 'run', lines: [] } });
      void this.#addCountToConfirmation(queued);
      return;
    }
    void this.#run(queued);
  }

  /** Starts `line` if it is a view command, and removes its output entry `queuedId`. Returns false otherwise. */
  #tryViewCommand(line: string, queuedId?: number): boolean {
    const command = this.#screenCommands?.viewCommands.parse(line);
    if (!command) return false;
    if (queuedId !== undefined) this.#store.dispatch({ kind: 'output', change: { do: 'taken-back', id: queuedId } });
    void this.#runViewCommand(command);
    return true;
  }

  async #runViewCommand(command: ParsedCommand): Promise<void> {
    const reply = await this.#screenCommands?.viewCommands.run(command);
    if (reply)
      this.#store.dispatch({ kind: 'output', change: { do: 'replied', id: this.#addEntry(command.line), reply } });
  }

  #addEntry(line: string): number {
    const id = this.#store.get().nextId;
    this.#store.dispatch({ kind: 'output', change: { do: 'queued', id, line } });
    return id;
  }

  /** The confirmation opens without the count, so that an unavailable shard does not block the prompt. */
  async #addCountToConfirmation(queued: QueuedLine): Promise<void> {
    const text = await this.#context.readCountedConfirmation?.(queued.line);
    const { question } = this.#store.get();
    if (text && question && this.#unconfirmedLine === queued)
      this.#store.dispatch({ kind: 'question', question: { ...question, text } });
  }

  async #run({ id, line }: QueuedLine): Promise<void> {
    this.#running = createRunningCommand(id);
    const controls = this.#start(this.#running);
    const task = this.#screenCommands?.taskFor(line);
    const replied = task
      ? this.#runTask(task, controls)
      : this.#context.execute(line, controls.signal, controls.onProgress);
    const reply = await replied.catch((error) => internalErrorReply(line, error));
    this.#running = null;
    this.#finish(id, reply);
    this.#runNext();
  }

  #start({ id, controller, forceStop }: RunningCommand): TaskControls {
    this.#store.dispatch({ kind: 'output', change: { do: 'started', id } });
    const onProgress = (text: string) =>
      this.#store.dispatch({ kind: 'output', change: { do: 'progress', id, text } }, 'soon');
    return { signal: controller.signal, forceStop: forceStop.signal, onProgress };
  }

  #runTask(task: RunnerTask, controls: TaskControls): Promise<Reply> {
    this.#taskCount++;
    const replied = task(controls).finally(() => this.#taskCount--);
    this.#tasksEnded = this.#tasksEnded.then(() => replied);
    return replied;
  }

  #finish(id: number, reply: Reply): void {
    this.#store.dispatch({ kind: 'output', change: { do: 'replied', id, reply: addPanelHint(reply) } });
    this.#store.dispatch({ kind: 'session', session: this.#context.session(), heldLocks: this.#context.heldLocks() });
    if (this.#queue.length === 0) this.#onReply(id);
  }

  #abort(running: RunningCommand | null): void {
    if (running === null) return;
    this.#store.dispatch({ kind: 'output', change: { do: 'given-up', id: running.id } });
    running.controller.abort();
  }

  #clearQueue(): void {
    this.#markDropped(this.#queue.map(({ id }) => id));
    this.#queue = [];
  }

  #markDropped(ids: readonly number[]): void {
    if (ids.length > 0) this.#store.dispatch({ kind: 'output', change: { do: 'dropped', ids } });
  }

  #showWarning(text: string): void {
    this.#store.dispatch({ kind: 'output', change: { do: 'note', text, tone: 'warn' } });
  }
}

function createRunningCommand(id: number): RunningCommand {
  return { id, controller: new AbortController(), forceStop: new AbortController() };
}

/** Builds an INTERNAL error reply in case `execute` rejects, which it never should. */
function internalErrorReply(command: string, cause: unknown): Reply {
  const { code, message, definite, hint, details } = new ConcordError('INTERNAL', String(cause));
  const error = { code, message, definite, hint, details };
  return { command, ok: false, result: null, error, node: null, group: null, term: null, index: null, ms: null };
}

/** The last client to quit stops the local nodes. Returns a warning if other clients are connected to them, or null. */
function quitConfirmationText(state: ScreenState, nodeIds: readonly string[], isBatchRunning: boolean): string | null {
  const others = countOtherClients(state, nodeIds);
  if (others === 0) return null;
  // The clients of a batch cannot be told apart from other clients.
  if (isBatchRunning) return `Quitting cancels the running batch, and stops ${formatNames(nodeIds)}. Quit anyway?`;
  const clientsText = others === 1 ? '1 other client is' : `${pluralize(others, 'other client')} are`;
  return `Quitting stops ${formatNames(nodeIds)}, and ${clientsText} still connected. Quit anyway?`;
}

/** Estimates the number of other clients. Most connect to every node, so it takes the highest count of any node. */
function countOtherClients(state: ScreenState, ids: readonly string[]): number {
  const nodes = ids.flatMap((id) => ownValue(state.nodes, id) ?? []).filter((node) => isLive(state, node));
  return Math.max(0, ...nodes.map(({ told }) => (told.clients ?? 0) - 1));
}
