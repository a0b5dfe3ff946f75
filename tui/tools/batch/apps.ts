/** Runs the apps of a batch: starts them, applies the steps that name them, and judges how they have ended. */
import { ConcordError } from '../../../protocol/errors.js';
import type { ParsedCommand } from '../../commands/parser/command-lookup.js';
import { errorReply, executeLine, successReply } from '../../commands/runtime/execute.js';
import { selectProcessTargets } from '../../commands/runtime/process-targets.js';
import { summarizeReply } from '../../commands/runtime/reply-presentation.js';
import type { GlobalOptions } from '../../config/global-options.js';
import type { CommandContext } from '../../connection/command-call.js';
import { delay } from '../../platform/control-flow.js';
import { INHERITED_ENVIRONMENT } from '../../platform/inherited-environment.js';
import type { AppLine } from '../../screen/state/screen-state.js';
import type { NodeAction, ProcessState } from '../../supervisor/types.js';
import { formatList } from '../../syntax/names.js';
import { splitAppCommand } from './app-commands.js';
import { createAppEnvironment } from './app-environment.js';
import { AppOutput } from './app-output.js';
import { APP_END_GRACE_MS, AppProcess } from './app-process.js';
import { formatElapsed, type StepExecutor } from './attempt.js';
import type { BatchApp } from './batch.js';
import type { AppReport, StepReply } from './step-result.js';

/** An app need not open a session under its name, so only a step that needs its client waits longer. */
const APP_STARTUP_WAIT_MS = 3000;
/** Time between SIGTERM and SIGKILL for the steps `stop` and `restart`. */
const APP_STOP_GRACE_MS = 10_000;
/** How long an app with `exits` can outlast the steps. */
const APP_EXIT_TIMEOUT_MS = 60_000;
const APP_REPORTED_LINES_MAX = 30;
const POLL_INTERVAL_MS = 100;

const ACTION_RESULTS: Readonly<Record<NodeAction, { readonly verb: string; readonly state: ProcessState }>> = {
  start: { verb: 'started', state: 'running' },
  stop: { verb: 'stopped', state: 'stopped' },
  kill: { verb: 'killed', state: 'killed' },
  restart: { verb: 'restarted', state: 'running' },
  pause: { verb: 'paused', state: 'paused' },
  resume: { verb: 'resumed', state: 'running' },
};

export class BatchApps {
  readonly #processes: readonly AppProcess[];
  readonly #context: CommandContext;
  readonly #options: GlobalOptions;
  readonly #failed = new AbortController();
  readonly #failureByName = new Map<string, { readonly problem: string; readonly at: number }>();
  #outputListener: ((lines: readonly AppLine[]) => void) | undefined;
  #outputTimer: NodeJS.Timeout | undefined;
  #isClosed = false;

  /** Starts nothing. If `context` has no supervisor, `options.connect` must have the addresses of its cluster. */
  constructor(apps: readonly BatchApp[], context: CommandContext, options: GlobalOptions) {
    this.#context = context;
    this.#options = options;
    this.#processes = apps.map(
      (app) => new AppProcess(app, new AppOutput(() => this.#publishSoon()), (problem) => this.#fail(app, problem)),
    );
  }

  /** Aborted when the first app fails. */
  get failed(): AbortSignal {
    return this.#failed.signal;
  }

  /** Calls `listener` with the last lines of all apps, now and after each change. */
  watchOutput(listener: (lines: readonly AppLine[]) => void): void {
    this.#outputListener = listener;
    listener([]);
  }

  /** @throws ConcordError BAD_CONFIG if an app has the name of a node */
  async start(signal: AbortSignal): Promise<void> {
    if (this.#processes.length === 0 || signal.aborted) return;
    const { members } = await this.#context.cluster();
    const clash = members.find(({ id }) => this.#processes.some(({ app }) => id === app.name || id === app.app));
    if (clash !== undefined)
      throw new ConcordError('BAD_CONFIG', `the app name ${clash.id} is also that of a node: rename the app`);
    await this.#perform('start', this.#processes, signal);
  }

  /** Returns an executor that also accepts the names of apps. */
  extend(execute: StepExecutor): StepExecutor {
    const apps = this.#processes.map(({ app }) => app);
    return async (command, context, signal) => {
      try {
        const { commands, control } = splitAppCommand(command, apps);
        // Check the apps first, so that an impossible step changes no node.
        const conditionOf = (name: string) => this.#processes.find(({ app }) => app.name === name)?.condition ?? 'down';
        const targets = control && selectProcessTargets(control.action, control.names, conditionOf);
        const replies: StepReply[] = [];
        for (const each of commands) {
          const reply = await this.#executeOnceConnected(execute, each, context, signal);
          if (reply.error?.code === 'UNKNOWN_NODE') {
            const hint = `The apps are ${formatList(apps.map(({ name }) => name))}.`;
            return { ...reply, error: { ...reply.error, hint } };
          }
          if (!reply.ok || reply.unwell || reply.contradiction !== undefined) return reply;
          replies.push(reply);
        }
        if (control !== null && targets !== null)
          replies.push(await this.#control(command, control.action, targets.ids, signal));
        return mergeReplies(replies, control !== null);
      } catch (error) {
        return errorReply(command.line, error, null, context.place);
      }
    };
  }

  /**
   * Ends all apps, and returns their reports, with times relative to `from_ms`. If the steps `havePassed`, it first
   * waits for the apps that must exit by themselves.
   */
  async finish(havePassed: boolean, from_ms: number, interrupt: AbortSignal): Promise<AppReport[]> {
    const awaited = havePassed ? this.#processes.filter(({ app }) => app.exits) : [];
    for (const each of awaited) if (each.condition === 'paused') each.setPaused(false);
    const signal = AbortSignal.any([interrupt, this.failed]);
    const deadline = performance.now() + APP_EXIT_TIMEOUT_MS;
    const listRunning = () => awaited.filter(({ condition }) => condition !== 'down');
    while (listRunning().length > 0 && !signal.aborted) {
      if (performance.now() < deadline) await delay(POLL_INTERVAL_MS, signal);
      else
        for (const { app } of listRunning())
          this.#fail(app, `has not exited ${APP_EXIT_TIMEOUT_MS / 1000} s after the last step`);
    }
    await this.close();
    return this.#processes.map(({ app: { name }, output }) => {
      const failure = this.#failureByName.get(name);
      return {
        name,
        problem: failure?.problem ?? null,
        at_ms: failure === undefined ? null : Math.max(0, Math.round(failure.at - from_ms)),
        lines: output.lines.slice(-APP_REPORTED_LINES_MAX).map(({ text }) => text),
      };
    });
  }

  /** Resolves when no process of any app is left. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#processes.map((each) => each.end('close', APP_END_GRACE_MS)));
    if (this.#outputTimer !== undefined) this.#publish();
  }

  /** Retries the partition of an app's client until that client has connected, within the step's timeout. */
  async #executeOnceConnected(execute: StepExecutor, ...step: Parameters<StepExecutor>): Promise<StepReply> {
    const [command, context, signal] = step;
    const target = this.#processes.find(({ app }) => command.word === 'partition' && app.name === command.flags.client);
    const startedAt = performance.now();
    for (;;) {
      const reply = await execute(...step);
      if (target === undefined || reply.error?.code !== 'NO_SUCH_CLIENT') return reply;
      const { app, condition } = target;
      const waited_ms = performance.now() - startedAt;
      if (condition !== 'running' || waited_ms >= context.options.timeout_ms || signal.aborted) {
        const cause =
          condition === 'running'
            ? `the step waited ${formatElapsed(waited_ms)} for app ${app.name} to connect: allow more time with --timeout, and check that the app sets no \`clientId\` of its own`
            : `app ${app.name} is ${condition} and not connected: ${condition === 'paused' ? 'resume' : 'start'} it first`;
        throw new ConcordError('NO_SUCH_CLIENT', `${app.name} was not cut off; ${cause}`);
      }
      await delay(POLL_INTERVAL_MS, signal);
    }
  }

  async #control(
    command: ParsedCommand,
    action: NodeAction,
    names: readonly string[],
    signal: AbortSignal,
  ): Promise<StepReply> {
    const targets = this.#processes.filter(({ app }) => names.includes(app.name));
    const late = await this.#perform(action, targets, signal);
    const { verb, state } = ACTION_RESULTS[action];
    const rows = targets.map(({ app, pid }) => ({ node: app.name, state, pid }));
    const outcome = { result: rows.length === 1 ? rows[0] : rows, summary: `${verb} ${formatList(names)}` };
    const failed = names.find((name) => this.#failureByName.has(name));
    const contradiction =
      failed !== undefined && (state === 'running' || state === 'stopped')
        ? `${failed} ${this.#failureByName.get(failed)?.problem}`
        : action === 'stop' && late.length > 0
          ? `${formatList(late)} did not stop within ${APP_STOP_GRACE_MS / 1000} s of SIGTERM, and got SIGKILL`
          : undefined;
    const reply = { ...successReply(command.line, outcome, null), parsed: command, sentence: outcome.summary };
    return { ...reply, printsSummary: true, ...(contradiction !== undefined && { contradiction }) };
  }

  /** Returns the names of the apps that did not stop in time. */
  async #perform(action: NodeAction, targets: readonly AppProcess[], signal: AbortSignal): Promise<string[]> {
    const late: string[] = [];
    const starts = action === 'start' || action === 'restart';
    const localAddresses = (await this.#context.supervisor())?.nodes.map(({ address }) => address) ?? null;
    const requestedAt = performance.now();
    await Promise.all(
      targets.map(async (each) => {
        if (action === 'pause' || action === 'resume') each.setPaused(action === 'pause');
        else if (action === 'kill') await each.end('kill', 0);
        else if (action !== 'start') await each.end('stop', APP_STOP_GRACE_MS);
        else if (each.condition === 'down') await each.ended;
        if (performance.now() - requestedAt >= APP_STOP_GRACE_MS) late.push(each.app.name);
        if (this.#isClosed) return;
        each.output.add([`[${ACTION_RESULTS[action].verb}]`]);
        if (starts) each.start(createAppEnvironment(each.app, INHERITED_ENVIRONMENT, this.#options, localAddresses));
      }),
    );
    if (starts) await this.#awaitSessions(targets, signal);
    return late;
  }

  /** Without this wait, the next steps could hit an app that does not work yet, or end before it has crashed. */
  async #awaitSessions(targets: readonly AppProcess[], interrupt: AbortSignal): Promise<void> {
    const startedAt = performance.now();
    const signal = AbortSignal.any([interrupt, this.failed, AbortSignal.timeout(APP_STARTUP_WAIT_MS)]);
    for (let waiting = targets; waiting.length > 0 && !signal.aborted;) {
      await delay(POLL_INTERVAL_MS, signal);
      const { result } = await executeLine('sessions', this.#context, signal);
      // The session of a killed process remains until its TTL expires.
      const opened = ((result ?? []) as readonly { readonly client: string; readonly age: number }[])
        .filter(({ age }) => age < performance.now() - startedAt)
        .map(({ client }) => client);
      waiting = waiting.filter(({ app, condition }) => condition !== 'down' && !opened.includes(app.name));
    }
  }

  #fail({ name }: BatchApp, problem: string): void {
    this.#failureByName.getOrInsert(name, { problem, at: performance.now() });
    this.#failed.abort();
  }

  /** An app can print much faster than the TUI can draw. */
  #publishSoon(): void {
    if (this.#outputListener !== undefined) this.#outputTimer ??= setTimeout(() => this.#publish(), POLL_INTERVAL_MS);
  }

  #publish(): void {
    clearTimeout(this.#outputTimer);
    this.#outputTimer = undefined;
    const lines = this.#processes.flatMap(({ app: { name, app }, output }) =>
      output.lines.map((line) => ({ ...line, name, app })),
    );
    this.#outputListener?.(lines.sort((a, b) => a.wall - b.wall));
  }
}

/** A process command has a row for each node and app. The last reply of a fault command lists all faults. */
function mergeReplies(replies: readonly StepReply[], hasRows: boolean): StepReply {
  const last = replies.at(-1) as StepReply;
  if (replies.length === 1) return last;
  const sentences = replies.flatMap(({ sentence }) => sentence ?? []);
  return {
    ...last,
    ...(hasRows && {
      result: replies.flatMap(({ result }) => result),
      summary: replies.map(summarizeReply).join('; '),
    }),
    ...(sentences.length > 0 && { sentence: sentences.join('; ') }),
  };
}
