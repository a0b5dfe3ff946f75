/** Runs the TUI's command lines, one at a time for each client, with a bounded queue, confirmation and cancellation. */
import { addAbortListener } from 'node:events';
import { ConcordError } from '../../protocol/errors.js';
import { ownValue } from '../../protocol/util/records.js';
import { clientOf } from '../commands/parser/client-prefix.js';
import { addYesFlag } from '../commands/parser/confirm.js';
import { isBlankLine, type ParsedCommand, tryParseCommand } from '../commands/parser/index.js';
import { listKilled } from '../commands/runtime/prompt-clients.js';
import type { Reply } from '../commands/runtime/reply.js';
import { RunningLines } from '../commands/runtime/running-lines.js';
import { pluralize } from '../format/format.js';
import { formatNames } from '../syntax/names.js';
import { systemClock } from '../terminal/environment.js';
import type { FrameClock } from '../terminal/frame-writer.js';
import {
  bindLines,
  changesOnlyView,
  formatMismatchQuestion,
  keepSelection,
  type Paste,
  usesCluster,
  type WaitingLine,
} from './line-binding.js';
import { findStartable, TYPED_LINE_DELAY_MS } from './line-order.js';
import type { ScreenContext, TaskControls } from './screen-context.js';
import { shortenLine } from './state/output-reducer.js';
import type { ScreenAction } from './state/reducer.js';
import { type PendingConfirmation, SCREEN_LIMITS, type ScreenState } from './state/screen-state.js';
import { clusterTitle, isLive } from './state/selectors.js';
import type { ReducerStore } from './state/store.js';
import { addPanelHint, type ViewCommands } from './view-commands.js';

interface QueuedLine extends WaitingLine {
  readonly id: number;
  readonly isConfirmed?: true;
  /** The ID of the command that was running when the line was entered. */
  readonly enteredDuring?: number | undefined;
}

/** Runs a drill, batch or replay. Never rejects. */
export type RunnerTask = (controls: TaskControls) => Promise<Reply>;

/** The commands that the TUI runs itself, instead of `ScreenContext.execute`. */
export interface ScreenCommands {
  readonly viewCommands: ViewCommands;
  taskFor(line: string): RunnerTask | null;
  /** If present, `exit` calls it instead of quitting. */
  readonly leave?: (() => void) | undefined;
}

interface RunningCommand {
  readonly id: number;
  readonly controller: AbortController;
  readonly forceStop: AbortController;
  /** False while a task has not called `acceptLines`. */
  acceptsLines: boolean;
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
  /** A task that blocks the queue only until it accepts lines. */
  #beside: RunningCommand | null = null;
  /** Commands that have not waited for the running command, such as `help` and `status`. */
  readonly #ahead = new Set<RunningCommand>();
  /** The running commands of the named clients, oldest first. */
  readonly #commandByClient = new Map<string, RunningCommand>();
  readonly #runningLines: RunningLines;
  readonly #clock: FrameClock;
  #delayTimer: { cancel(): void } | undefined;
  readonly #tasks = new Set<Promise<Reply>>();
  #onAnswer: ((isConfirmed: boolean) => void) | null = null;
  /** Continues a task that has called `awaitEnter`. */
  #onEnter: (() => void) | null = null;
  /** Like `WaitingLine.meantFor`, for the text in the prompt. */
  #draftMeantFor: string | undefined;

  /** `onReply` is called with a reply's output entry ID, unless a queued command is about to follow it. */
  constructor(
    context: ScreenContext,
    store: ScreenStore,
    quit: () => void,
    onReply: (id: number) => void,
    screenCommands?: ScreenCommands,
    clock: FrameClock = systemClock,
  ) {
    this.#clock = clock;
    this.#runningLines = new RunningLines(() => this.#runNext(), clock);
    this.#context = context;
    this.#store = store;
    this.#quit = quit;
    this.#onReply = onReply;
    this.#screenCommands = screenCommands;
  }

  get isBusy(): boolean {
    return this.#running !== null || this.hasTaskBeside || this.#ahead.size > 0;
  }

  get hasTaskBeside(): boolean {
    return this.#beside !== null;
  }

  submit(line: string): void {
    if (line.trim() === '') this.#onEnter?.();
    // Like its key, a view command does not wait for the running command. Among pasted lines, it keeps its place.
    if (!this.#tryViewCommand(line) && !this.#tryRunAhead(line)) this.#enqueue([line]);
  }

  /** Queues the lines at once, so that later lines stay behind them, and asks whether to run them. */
  submitPaste(paste: Paste): void {
    if (!this.#enqueue(paste.lines, paste)) this.#restoreDraft(paste);
  }

  /** Call after each key. Once the prompt is empty, the next line is meant for the displayed cluster. */
  onInput(): void {
    if (this.#hasDraft) return;
    this.#draftMeantFor = undefined;
    if (opensBrowser(this.#nextLine)) this.#runNext();
  }

  /**
   * Moves the queued lines to `other`, whose view the running task is about to display. Lines that were entered while
   * the task started are meant for that view. Earlier lines stay visible there, but wait until `takeBack`.
   */
  handOver(other: CommandRunner): void {
    const isForOther = ({ line, enteredDuring }: QueuedLine) =>
      (enteredDuring !== undefined && enteredDuring === this.#running?.id) ||
      changesOnlyView(line) ||
      Boolean(this.#screenCommands?.viewCommands.parse(line));
    // `other` asks again about a paste, and has inherited a confirmation to quit.
    this.#onAnswer = null;
    other.#addLines(bindLines(this.#takeLines(), clusterTitle(this.#store.get()), isForOther));
  }

  /** Takes the lines that `other` has not run, before its view closes. */
  takeBack(other: CommandRunner): void {
    this.#addLines(
      other.#takeLines().map(({ line, selection, meantFor, paste }) => ({ line, selection, meantFor, paste })),
    );
    const unfinished = other.#store.get().output.find(({ id }) => id === other.#running?.id);
    if (unfinished?.form === 'running')
      this.#showWarning(`\`${unfinished.line.trim()}\` was cancelled, because its view has closed.`);
  }

  unqueueLast(): string | null {
    const last = this.#queue.at(-1);
    if (last === undefined || last.paste !== undefined) return null;
    this.#queue.pop();
    this.#draftMeantFor = last.meantFor;
    this.#store.dispatch({ kind: 'output', change: { do: 'taken-back', id: last.id } });
    return last.line;
  }

  /** Cancels the running command and drops the queued lines. The command's reply still reports its outcome. */
  cancel(): void {
    this.#clearQueue();
    const running = this.#running ?? this.#beside;
    if (running?.controller.signal.aborted) running.forceStop.abort();
    for (const command of [running, ...this.#ahead]) this.#abort(command);
  }

  /** Like `cancel`, for the newest command of a named client. Returns false if there is none. */
  cancelClient(): boolean {
    const newest = [...this.#commandByClient.values()].findLast(({ controller }) => !controller.signal.aborted);
    if (newest === undefined) return false;
    this.#clearQueue();
    this.#abort(newest);
    return true;
  }

  /** Cancels all commands. Resolves with the replies of the tasks among them, once those have cleaned up. */
  stop(): Promise<readonly Reply[]> {
    this.#clearQueue();
    for (const command of [this.#running, this.#beside, ...this.#ahead, ...this.#commandByClient.values()])
      this.#abort(command);
    return Promise.all(this.#tasks);
  }

  /** Runs a task as the command `line`, while other commands can run too, once it accepts them. */
  async runBeside(line: string, task: RunnerTask): Promise<Reply> {
    const id = this.#addEntry(line);
    this.#beside = createRunningCommand(id);
    const reply = await this.#runTask(task, this.#start(this.#beside));
    this.#beside = null;
    this.#finish(id, reply);
    this.#runNext();
    return reply;
  }

  resolveConfirmation(isConfirmed: boolean): void {
    const onAnswer = this.#onAnswer;
    this.#onAnswer = null;
    this.#store.dispatch({ kind: 'question', question: null });
    onAnswer?.(isConfirmed);
    this.#runNext();
  }

  /** Declines the open confirmation, and drops all queued lines. */
  cancelConfirmation(): void {
    this.#clearQueue();
    this.resolveConfirmation(false);
  }

  /** Quits, asking first if quitting would stop nodes that other clients use. `line` is the `exit` command, if any. */
  requestQuit(line: QueuedLine | null = null): void {
    const text = quitConfirmationText(this.#store.get(), this.#context, this.#tasks.size > 0);
    if (text === null) {
      this.#quit();
      return;
    }
    const { question } = this.#store.get();
    if (question?.purpose === 'leave') return;
    if (question !== null) this.cancelConfirmation();
    this.#ask({ purpose: 'leave', text, line: '', lines: [] }, line ? this.#queue : [], () => {
      if (line) this.#markDropped([line.id]);
    });
  }

  get #nextLine(): QueuedLine | undefined {
    return this.#queue.find(({ heldFor }) => heldFor === undefined);
  }

  get #isOwnSessionBusy(): boolean {
    return this.#running !== null || this.#ahead.size > 0;
  }

  get #hasDraft(): boolean {
    return this.#store.get().editor.line.text !== '';
  }

  /** Skips blank lines and comments. If the other lines do not all fit, queues none and returns false. */
  #enqueue(lines: readonly string[], paste?: Paste): boolean {
    const nonBlank = lines.filter((line) => !isBlankLine(line));
    if (nonBlank.length + this.#queue.length > SCREEN_LIMITS.queued_lines_max) {
      this.#showWarning(`Too many commands: at most ${SCREEN_LIMITS.queued_lines_max} can be queued.`);
      return false;
    }
    const origin = { enteredDuring: this.#running?.id, meantFor: this.#draftMeantFor, paste };
    for (const line of nonBlank) this.#queue.push({ id: this.#addEntry(line), line, ...origin });
    this.#runNext();
    return true;
  }

  /** If the user declines, the `dependent` lines are dropped. Lines that the user enters from now on stay queued. */
  #ask(
    question: PendingConfirmation,
    dependent: readonly QueuedLine[],
    onAnswer: (isConfirmed: boolean) => void,
  ): void {
    const ids = new Set(dependent.map(({ id }) => id));
    this.#onAnswer = (isConfirmed) => {
      if (!isConfirmed) this.#clearQueue(({ id }) => ids.has(id));
      onAnswer(isConfirmed);
    };
    this.#store.dispatch({ kind: 'question', question: { ...question, lines: question.lines.map(shortenLine) } });
  }

  #runNext(): void {
    const now = this.#clock.now();
    this.#startQueued();
    this.#delayTimer?.cancel();
    const { activeSince } = this.#runningLines;
    const delay_ms = activeSince === null ? 0 : activeSince + TYPED_LINE_DELAY_MS - now;
    if (delay_ms > 0 && this.#queue.length > 0) this.#delayTimer = this.#clock.after(delay_ms, () => this.#runNext());
    const paste = this.#queue.find((queued) => queued.paste)?.paste;
    if (paste !== undefined && !this.#store.get().question) this.#askAboutPaste(paste);
  }

  #startQueued(): void {
    // No command starts while a confirmation is open. `resolveConfirmation` resumes the queue.
    while (this.#running?.acceptsLines !== false && !this.#store.get().question) {
      const { activeSince } = this.#runningLines;
      const queued = findStartable(this.#queue, {
        busy: [...this.#commandByClient.keys(), ...(this.#isOwnSessionBusy ? [undefined] : [])],
        clients: this.#context.clients?.names ?? [],
        active_ms: activeSince === null ? null : this.#clock.now() - activeSince,
      });
      if (!queued) return;
      // The browser would take the rest of a half-typed line as its own keys.
      if (this.#hasDraft && opensBrowser(queued)) return;
      const isViewCommand = Boolean(this.#screenCommands?.viewCommands.parse(queued.line));
      if (!isViewCommand && usesCluster(queued.line)) {
        if (this.#beside?.acceptsLines === false) return;
        if (queued.meantFor !== undefined) {
          this.#askAboutCluster(queued.meantFor);
          return;
        }
      }
      this.#queue.splice(this.#queue.indexOf(queued), 1);
      if (this.#tryViewCommand(queued.line, queued.id)) continue;
      this.#startLine(queued);
      return;
    }
  }

  #startLine(queued: QueuedLine): void {
    if (this.#context.isQuitCommand(queued.line)) {
      if (this.#screenCommands?.leave) this.#screenCommands.leave();
      else this.requestQuit(queued);
      return;
    }
    const question = queued.isConfirmed ? null : this.#context.confirmationFor(queued.line);
    if (question === null) {
      const client = clientOf(queued.line);
      if (client !== undefined) void this.#runAsClient(client, queued);
      else void (this.#isOwnSessionBusy ? this.#runAhead(queued) : this.#run(queued));
      return;
    }
    this.#store.dispatch({ kind: 'output', change: { do: 'asked', id: queued.id } });
    this.#ask({ ...question, purpose: 'run', lines: [] }, this.#queue, (isConfirmed) => {
      if (isConfirmed) this.#queue.unshift({ ...queued, line: question.line, isConfirmed });
      else this.#markDropped([queued.id]);
    });
    void this.#addCountToConfirmation(queued);
  }

  #askAboutPaste(paste: Paste): void {
    const { lines } = paste;
    const text = `Run ${pluralize(lines.length, 'pasted line')}?`;
    const pasted = this.#queue.filter((queued) => queued.paste === paste);
    this.#ask({ purpose: 'paste', text, line: '', lines }, pasted, (isConfirmed) => {
      this.#queue = this.#queue.map((queued) =>
        queued.paste === paste ? { ...queued, paste: undefined, wasPasted: true } : queued,
      );
      if (isConfirmed) for (const line of lines) this.#context.history.add(line);
      else this.#restoreDraft(paste, pasted[0]?.meantFor);
    });
  }

  #restoreDraft({ draft }: Paste, meantFor = this.#draftMeantFor): void {
    if (this.#hasDraft) return;
    this.#draftMeantFor = meantFor;
    this.#store.dispatch({ kind: 'edit', command: { do: 'type', text: draft } });
  }

  /** Asks once about all queued lines that may be meant for the cluster of the drill or batch `taskLine`. */
  #askAboutCluster(taskLine: string): void {
    const lines = this.#queue.filter(({ line, meantFor }) => meantFor && usesCluster(line)).map(({ line }) => line);
    const text = formatMismatchQuestion(lines.length, clusterTitle(this.#store.get()), taskLine);
    const asked = new Set(this.#queue);
    this.#ask({ purpose: 'run', text, line: '', lines }, this.#queue, () => {
      this.#queue = this.#queue.map((queued) => (asked.has(queued) ? { ...queued, meantFor: undefined } : queued));
    });
  }

  /** Asks on behalf of a running task, as soon as no other confirmation is open. */
  async #confirm(text: string, signal: AbortSignal): Promise<boolean> {
    while (this.#store.get().question !== null && !signal.aborted)
      await this.#store.until(({ question }) => question === null, signal);
    if (signal.aborted) return false;
    const answer = Promise.withResolvers<boolean>();
    this.#ask({ purpose: 'run', text, line: '', lines: [] }, this.#queue, answer.resolve);
    const onAnswer = this.#onAnswer;
    const withdraw = () => {
      if (this.#onAnswer === onAnswer) this.resolveConfirmation(false);
    };
    signal.addEventListener('abort', withdraw, { once: true });
    return answer.promise;
  }

  /** Starts `line` if it changes only the view, and would otherwise have to wait. Returns true if it has started. */
  #tryRunAhead(line: string): boolean {
    const mustWait = this.#running !== null || this.#nextLine !== undefined;
    // `use` and `focus` must not redirect the command that awaits confirmation.
    if (!mustWait || this.#store.get().question || !changesOnlyView(line)) return false;
    // A replay takes over the screen, which a running task or a queued line can need too.
    if (this.#screenCommands?.taskFor(line) && this.#tasks.size + this.#queue.length > 0) return false;
    this.#queue = keepSelection(this.#queue, line, this.#context.view);
    void this.#runAhead({ id: this.#addEntry(line), line });
    return true;
  }

  async #runAsClient(client: string, queued: QueuedLine): Promise<void> {
    const command = createRunningCommand(queued.id);
    this.#commandByClient.set(client, command);
    const reply = await this.#execute(queued, command);
    this.#commandByClient.delete(client);
    this.#finish(command.id, reply);
    this.#askAboutLoss(queued, reply, command);
    this.#runNext();
  }

  async #runAhead(queued: QueuedLine): Promise<void> {
    const command = createRunningCommand(queued.id);
    this.#ahead.add(command);
    const reply = await this.#execute(queued, command);
    this.#ahead.delete(command);
    this.#finish(command.id, reply, true);
    this.#askAboutLoss(queued, reply, command);
    this.#runNext();
  }

  #takeLines(): QueuedLine[] {
    const lines = this.#queue;
    this.#queue = [];
    for (const { id } of lines) this.#store.dispatch({ kind: 'output', change: { do: 'taken-back', id } }, 'soon');
    return lines;
  }

  #addLines(lines: readonly WaitingLine[]): void {
    for (const waiting of lines) this.#queue.push({ ...waiting, id: this.#addEntry(waiting.line, waiting.heldFor) });
    this.#runNext();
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

  #addEntry(line: string, heldFor?: string): number {
    const id = this.#store.get().nextId;
    this.#store.dispatch({
      kind: 'output',
      change: { do: 'queued', id, line, ...(heldFor === undefined ? {} : { heldFor }) },
    });
    return id;
  }

  /** The confirmation opens without the count, so that an unavailable shard does not block the prompt. */
  async #addCountToConfirmation(queued: QueuedLine): Promise<void> {
    const onAnswer = this.#onAnswer;
    const text = await this.#context.readCountedConfirmation?.(queued.line);
    const { question } = this.#store.get();
    if (text && question && this.#onAnswer === onAnswer)
      this.#store.dispatch({ kind: 'question', question: { ...question, text } });
  }

  async #run(queued: QueuedLine): Promise<void> {
    const { id, line } = queued;
    const command = createRunningCommand(id);
    this.#running = command;
    const reply = await this.#execute(queued, command);
    this.#running = null;
    // The task has run on another cluster, or has failed before it chose one.
    if (this.#screenCommands?.taskFor(line) && !command.acceptsLines) {
      this.#queue = this.#queue.map((waiting) => ({ ...waiting, meantFor: line }));
      if (this.#hasDraft) this.#draftMeantFor = line;
    }
    this.#finish(id, reply);
    this.#askAboutLoss(queued, reply, command);
    this.#runNext();
  }

  /**
   * Some commands find out only in the cluster that they would take something away, and then fail without an effect.
   * Their reply stays in the output, because the question can be too short for everything that it names.
   */
  #askAboutLoss(queued: QueuedLine, { error, parsed }: Reply, { controller }: RunningCommand): void {
    const loss = error?.code === 'CONFIRM' ? error.details['loss'] : undefined;
    if (loss === undefined || parsed === undefined || controller.signal.aborted || this.#store.get().question) return;
    const line = addYesFlag(parsed);
    const text = `${shortenLine(queued.line.trim())}: ${loss}`;
    this.#ask({ purpose: 'run', text, line, lines: [] }, this.#queue, (isConfirmed) => {
      if (isConfirmed) this.#queue.unshift({ ...queued, id: this.#addEntry(line), line, isConfirmed });
    });
  }

  #execute({ line, selection }: WaitingLine, command: RunningCommand): Promise<Reply> {
    const controls = this.#start(command);
    const task = this.#screenCommands?.taskFor(line);
    command.acceptsLines = !task;
    if (task) return this.#runTask(task, controls).catch((error) => internalErrorReply(line, error));
    const { onWait, end } = this.#runningLines.start();
    return this.#context
      .execute(line, controls.signal, controls.onProgress, selection, onWait)
      .catch((error) => internalErrorReply(line, error))
      .finally(end);
  }

  #start(command: RunningCommand): TaskControls {
    const { id, controller, forceStop } = command;
    this.#store.dispatch({ kind: 'output', change: { do: 'started', id } });
    const onProgress = (text: string) =>
      this.#store.dispatch({ kind: 'output', change: { do: 'progress', id, text } }, 'soon');
    return {
      signal: controller.signal,
      forceStop: forceStop.signal,
      onProgress,
      awaitEnter: async (text, signal) => {
        const entered = Promise.withResolvers<void>();
        using _listener = addAbortListener(signal, () => entered.resolve());
        this.#onEnter = entered.resolve;
        onProgress(text);
        await entered.promise;
      },
      confirm: (text) => this.#confirm(text, controller.signal),
      acceptLines: () => {
        command.acceptsLines = true;
        this.#runNext();
      },
    };
  }

  #runTask(task: RunnerTask, controls: TaskControls): Promise<Reply> {
    const replied = task(controls).finally(() => this.#tasks.delete(replied));
    this.#tasks.add(replied);
    return replied;
  }

  #finish(id: number, reply: Reply, isLast = this.#nextLine === undefined): void {
    this.#store.dispatch({ kind: 'output', change: { do: 'replied', id, reply: addPanelHint(reply) } });
    this.#store.dispatch({ kind: 'session', session: this.#context.session(), heldLocks: this.#context.heldLocks() });
    for (const name of listKilled(reply))
      this.#clearQueue((queued) => queued.id < id && clientOf(queued.line) === name);
    if (isLast) this.#onReply(id);
  }

  #abort(running: RunningCommand | null): void {
    if (running === null) return;
    this.#store.dispatch({ kind: 'output', change: { do: 'given-up', id: running.id } });
    running.controller.abort();
  }

  #clearQueue(isDropped = (_: QueuedLine) => true): void {
    this.#markDropped(this.#queue.filter(isDropped).map(({ id }) => id));
    this.#queue = this.#queue.filter((queued) => !isDropped(queued));
  }

  #markDropped(ids: readonly number[]): void {
    if (ids.length > 0) this.#store.dispatch({ kind: 'output', change: { do: 'dropped', ids } });
  }

  #showWarning(text: string): void {
    this.#store.dispatch({ kind: 'output', change: { do: 'note', text, tone: 'warn' } });
  }
}

function opensBrowser(queued: QueuedLine | undefined): boolean {
  return queued !== undefined && tryParseCommand(queued.line)?.word === 'browse';
}

function createRunningCommand(id: number): RunningCommand {
  return { id, controller: new AbortController(), forceStop: new AbortController(), acceptsLines: false };
}

/** Builds an INTERNAL error reply in case `execute` rejects, which it never should. */
function internalErrorReply(command: string, cause: unknown): Reply {
  const { code, message, definite, hint, details } = new ConcordError('INTERNAL', String(cause));
  const error = { code, message, definite, hint, details };
  return { command, ok: false, result: null, error, node: null, group: null, term: null, index: null, ms: null };
}

/** The last client to quit stops the local nodes. Returns a warning if other clients are connected to them, or null. */
function quitConfirmationText(state: ScreenState, context: ScreenContext, isBatchRunning: boolean): string | null {
  const nodeIds = context.nodesStoppedOnExit();
  const others = countOtherClients(state, nodeIds) - (context.clients?.connectedCount ?? 0);
  if (others <= 0) return null;
  // The clients of a batch cannot be told apart from other clients.
  if (isBatchRunning)
    return `Quitting cancels the running drill or batch, and stops ${formatNames(nodeIds)}. Quit anyway?`;
  const clientsText = others === 1 ? '1 other client is' : `${pluralize(others, 'other client')} are`;
  return `Quitting stops ${formatNames(nodeIds)}, and ${clientsText} still connected. Quit anyway?`;
}

/** Estimates the number of other clients. Most connect to every node, so it takes the highest count of any node. */
function countOtherClients(state: ScreenState, ids: readonly string[]): number {
  const nodes = ids.flatMap((id) => ownValue(state.nodes, id) ?? []).filter((node) => isLive(state, node));
  return Math.max(0, ...nodes.map(({ told }) => (told.clients ?? 0) - 1));
}
