/** Prints the progress of a node that was started by hand in a terminal. The log remains the complete record. */
import { isatty } from 'node:tty';
import type { Scheduler } from '../../../protocol/platform/env.js';
import { redactSecrets } from '../../../protocol/secrets/secret-text.js';
import { escapeHidden } from '../../../protocol/util/printable.js';
import type { NodeEvent } from '../../stats/node-event.js';
import type { NodeLog } from './log.js';
import { openTerminal } from './log-destination.js';
import { LogFile } from './log-file.js';
import { describeBootstrapWait, describeChanges, describeEvent, type ReportedState } from './terminal-sentences.js';

/** The node's state is sampled, so that the elections of many groups become one sentence. */
const SAMPLE_INTERVAL_MS = 500;
const EVENT_WINDOW_MS = 10_000;
/** Further events of one kind in a window are only logged. */
const EVENTS_PER_WINDOW_MAX = 3;

export class TerminalReport {
  readonly #print: (sentence: string) => void;
  readonly #scheduler: Scheduler;
  readonly #readState: () => ReportedState | undefined;
  readonly #windowByEvent = new Map<NodeEvent, { readonly end_ms: number; count: number }>();
  #phase: 'bootstrapping' | 'member' | 'stopping' = 'bootstrapping';
  #state: ReportedState | undefined;
  #bootstrapWait: string | undefined;

  /** `readState` returns undefined while the node loads its data. */
  constructor(print: (sentence: string) => void, scheduler: Scheduler, readState: () => ReportedState | undefined) {
    this.#print = print;
    this.#scheduler = scheduler;
    this.#readState = readState;
    this.#scheduleSample();
  }

  onEvent(event: NodeEvent, fields: Readonly<Record<string, unknown>>): void {
    if (event === 'stopping') this.#phase = 'stopping';
    else if (event === 'member' && this.#phase === 'bootstrapping') {
      this.#phase = 'member';
      this.#scheduler.after(0, () => this.#noteInitialMembers());
    }
    const sentence = describeEvent(event, fields);
    if (sentence === undefined) return;
    const now_ms = this.#scheduler.now();
    let window = this.#windowByEvent.get(event);
    if (window === undefined || now_ms >= window.end_ms) {
      window = { end_ms: now_ms + EVENT_WINDOW_MS, count: 0 };
      this.#windowByEvent.set(event, window);
    }
    window.count++;
    if (window.count <= EVENTS_PER_WINDOW_MAX) this.#print(sentence);
    else if (window.count === EVENTS_PER_WINDOW_MAX + 1) this.#print(`more "${event}" events are in the log`);
  }

  /** A node can join before the first sample, and would then pass for an initial member. */
  #noteInitialMembers(): void {
    const state = this.#readState();
    if (state === undefined) return;
    this.#state ??= { ...state, members: state.members.map(({ id }) => ({ id, connected: false })), groups: {} };
  }

  #scheduleSample(): void {
    this.#scheduler.after(SAMPLE_INTERVAL_MS, () => {
      if (this.#phase === 'stopping') return;
      const state = this.#readState();
      if (state !== undefined) this.#report(state);
      this.#scheduleSample();
    });
  }

  #report(state: ReportedState): void {
    if (this.#phase === 'member') {
      for (const sentence of describeChanges(this.#state, state)) this.#print(sentence);
      this.#state = state;
      return;
    }
    const wait = describeBootstrapWait(state);
    if (wait !== undefined && wait !== this.#bootstrapWait) this.#print(wait);
    this.#bootstrapWait = wait;
  }
}

/** A node's log that also reports to the terminal. */
export interface TerminalLog extends NodeLog {
  print(sentence: string): void;
  /** Writes a line to standard error. If that is the terminal, the line keeps its order and cannot block the node. */
  printError(line: string): void;
}

/** Returns null unless standard output is a terminal that does not already show the log. */
export function attachTerminal(
  log: NodeLog,
  scheduler: Scheduler,
  readState: () => ReportedState | undefined,
): TerminalLog | null {
  const fd = log.path === null ? null : openTerminal();
  if (fd === null) return null;
  const output = new LogFile(fd);
  const writeLine = (line: string) => output.write(`${escapeHidden(redactSecrets(line))}\n`);
  const print = (sentence: string) => writeLine(`${new Date().toTimeString().slice(0, 8)} ${sentence}`);
  const report = new TerminalReport(print, scheduler, readState);
  // A terminal that has been closed no longer counts as one.
  const sharesStandardError = isatty(2);
  return {
    ...log,
    print,
    printError(line) {
      if (sharesStandardError) line.split('\n').forEach(writeLine);
      else process.stderr.write(`${line}\n`);
    },
    event(event, fields) {
      log.event(event, fields);
      if (event === 'starting') print(`starting Concord ${fields['version']}; the log is ${log.path}`);
      else report.onEvent(event, fields);
    },
    async whenIdle() {
      await Promise.all([log.whenIdle(), output.whenIdle()]);
    },
    flush() {
      log.flush();
      output.flush();
    },
  };
}
