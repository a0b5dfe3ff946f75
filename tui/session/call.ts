/** What a running command works with: the cluster, the keeper of local nodes, its time limit and its cancellation. */
import type { Readable } from 'node:stream';
import type { CallOptions, Cluster, Receipt, Trace, TraceReport } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { type Fence, formatFence } from '../../protocol/fence.js';
import type { Supervisor } from '../cluster/types.js';
import { WAIT_MS_MAX } from '../grammar/limits.js';
import { findClosestName } from '../grammar/nearest.js';
import { compareNames } from '../names.js';
import { waitForBootstrap } from './first-start.js';
import type { SecretTemplate } from './login.js';
import type { OwnLocks } from './own-locks.js';
import { AUTO, type TargetSelection } from './view.js';

/** A command that takes longer than this says what it waits for, ms. */
const WAIT_NOTICE_DELAY_MS = 250;

/** The surroundings of all commands of a terminal. */
export interface CommandContext {
  /** Resolves when the cluster can be asked. @throws ConcordError when it cannot be reached or started */
  cluster(): Promise<Cluster>;
  /** The keeper of the local nodes, or null when they were not started from here. @throws ConcordError */
  supervisor(): Promise<Supervisor | null>;
  readonly view: TargetSelection;
  /** What secrets of new users have in common with the one that this terminal has shown; null, or left out, where nobody asks for one. */
  readonly secretTemplate?: SecretTemplate | null;
  /** The locks that this terminal holds. */
  readonly locks: OwnLocks;
  /** Hears what a long command is doing, one line at a time. */
  readonly onProgress?: (text: string) => void;
  /** Hears numbers that change all the time: each text replaces the one before, and '' removes the last. */
  readonly onMeter?: (text: string) => void;
  /** The groups of a cluster that is not there any more; absent where it is. */
  readonly groups?: () => GroupDirectory;
  /** What the screen has been told, as a file; absent where there is no screen. */
  readonly exportRecording?: () => Buffer;
  /** Absent where commands have neither standard input nor output, as on the screen. */
  readonly streams?: RawStreams;
  readonly options: {
    /** Time limit of a command without --timeout, ms. */
    readonly timeout_ms: number;
    /** Time limit even of commands that have a longer one of their own, ms. When absent, these take the time that they need. */
    readonly explicit_timeout_ms?: number;
    /** Refuse what changes anything. */
    readonly readonly: boolean;
  };
}

/** The groups of a cluster, and where names live. */
export type GroupDirectory = Pick<Cluster, 'groups' | 'groupOf'>;

/** Standard input and output, for bytes as they are. */
export interface RawStreams {
  /** Standard input, for the first caller. null: it was given to another command, or the commands themselves come from it. */
  input(): Readable | null;
  /** Standard output; null where only replies may be written to it. */
  readonly output: {
    write(bytes: Uint8Array): Promise<void>;
    /** True when nobody reads the output any more. */
    readonly closed: boolean;
  } | null;
}

/** The Raft groups and nodes whose part of a result is missing. */
export interface UnavailableParts {
  readonly groups: readonly string[];
  readonly nodes: readonly string[];
}

/** What a command answers: its result, and facts of the receipt for the reply. */
export interface CommandOutcome<R = unknown> {
  readonly result: R;
  readonly node?: string;
  readonly group?: string;
  readonly term?: number;
  readonly index?: number;
  readonly ms?: number;
  readonly found?: false;
  readonly unwell?: true;
  readonly unavailable?: UnavailableParts;
  readonly notes?: readonly string[];
}

/** The answer with `result`, and with the facts of the receipt. */
export function outcomeOf<R>(receipt: Receipt, result: R): CommandOutcome<R> {
  const { node, group, term, index, ms } = receipt;
  // What a node answers for itself belongs to no group, and has no index in a log.
  return group === '' ? { result, node, ms } : { result, node, group, term, index, ms };
}

/** The value that a call of the library gives, and the last receipt that it heard meanwhile: undefined when it asked nobody. */
export async function captureReceipt<T>(
  options: CallOptions,
  run: (options: CallOptions) => Promise<T>,
): Promise<{ readonly value: T; readonly receipt: Receipt | undefined }> {
  let last: Receipt | undefined;
  const onReceipt = (receipt: Receipt) => {
    last = receipt;
  };
  const value = await run({ ...options, onReceipt });
  return { value, receipt: last };
}

/** The answer whose result is the value that a call of the library gives. `group` is that of the answer when the call asked nobody. */
export async function runForOutcome<R>(
  group: string,
  options: CallOptions,
  run: (options: CallOptions) => Promise<R>,
): Promise<CommandOutcome<R>> {
  const { value, receipt } = await captureReceipt(options, run);
  return receipt === undefined ? { result: value, group } : outcomeOf(receipt, value);
}

/** The value that a call of the library gives, and `answer`, which makes an answer with the receipt of that call. */
export async function runWithReceipt<T>(
  call: CommandCall,
  run: (options: CallOptions, cluster: Cluster) => Promise<T>,
): Promise<{ readonly entry: T; readonly toOutcome: <R>(result: R) => CommandOutcome<R> }> {
  const cluster = await call.cluster();
  const { value, receipt } = await captureReceipt(call.callOptions(call.node), (options) => run(options, cluster));
  return { entry: value, toOutcome: (result) => (receipt === undefined ? { result } : outcomeOf(receipt, result)) };
}

/** What any command may say besides its own arguments. */
export interface CommandBasics {
  /** The node that the command names. */
  readonly node: string | null;
  readonly line: string;
  readonly flags: { readonly timeout?: number; readonly json?: true; readonly fence?: Fence };
}

/** One run of a command. */
export class CommandCall {
  readonly view: TargetSelection;
  readonly locks: OwnLocks;
  /** As in Context. */
  readonly secretTemplate: SecretTemplate | null;
  readonly #command: CommandBasics;
  readonly #context: CommandContext;
  readonly #signal: AbortSignal;
  /** What `help` says of a word, or of all. */
  readonly getHelp: (commandName: string | undefined) => object;
  /** The line as typed. */
  readonly line: string;
  /** Notes where the time of the command goes, and what that came to. Absent for a command that nobody traces. */
  trace: Trace | undefined;
  traceReport: TraceReport | undefined;
  #lastProgress = '';

  constructor(
    command: CommandBasics,
    context: CommandContext,
    signal: AbortSignal,
    getHelp: (commandName: string | undefined) => object,
  ) {
    this.getHelp = getHelp;
    this.line = command.line;
    this.view = context.view;
    this.locks = context.locks;
    this.secretTemplate = context.secretTemplate ?? null;
    this.#command = command;
    this.#context = context;
    this.#signal = signal;
  }

  /** The limit that --timeout sets, ms; undefined without it. */
  get explicit_timeout_ms(): number | undefined {
    return this.#command.flags.timeout ?? this.#context.options.explicit_timeout_ms;
  }

  /** Time limit, ms. */
  get timeout_ms(): number {
    return this.explicit_timeout_ms ?? this.#context.options.timeout_ms;
  }

  /** The node that was asked for, by the command or by `use`; else undefined. */
  get node(): string | undefined {
    return this.namedNode ?? (this.view.use === AUTO ? undefined : this.view.use);
  }

  /** Tells people what the command is doing. */
  reportProgress(text: string): void {
    if (text === this.#lastProgress) return;
    this.#lastProgress = text;
    this.#context.onProgress?.(text);
  }

  /** Resolves as `taking` does. If that takes a while and the command may wait, people are told `text`: what it waits for. */
  async withWaitNotice<T>(text: string, wait_ms: number, promise: Promise<T>): Promise<T> {
    const timer = wait_ms > 0 ? setTimeout(() => this.reportProgress(text), WAIT_NOTICE_DELAY_MS) : undefined;
    try {
      return await promise;
    } finally {
      clearTimeout(timer);
    }
  }

  /** Tells people numbers that change all the time. */
  updateMeter(text: string): void {
    this.#context.onMeter?.(text);
  }

  /** Standard input, for the first caller; null where there is none for commands. */
  takeInput(): Readable | null {
    return this.#context.streams?.input() ?? null;
  }

  /** Standard output, for bytes; null where only replies may be written to it. */
  get output(): RawStreams['output'] {
    return this.#command.flags.json === true ? null : (this.#context.streams?.output ?? null);
  }

  /** The cluster. @throws ConcordError also UNKNOWN_NODE when the command names a node that is none */
  async cluster(): Promise<Cluster> {
    const cluster = await this.abortable(this.#context.cluster(), true);
    if (this.#command.node !== null) requireNode(this.#command.node, cluster.members);
    return cluster;
  }

  /** The groups of the cluster, also of one that is not there any more. @throws ConcordError */
  async groups(): Promise<GroupDirectory> {
    return this.#context.groups?.() ?? this.cluster();
  }

  /** What the screen has been told, as a file. @throws ConcordError USAGE where there is no screen */
  exportRecording(): Buffer {
    const bytes = this.#context.exportRecording?.();
    if (bytes !== undefined) return bytes;
    throw new ConcordError(
      'USAGE',
      'recordings can only be saved from the TUI: start `concord` in a terminal, and run this command there',
    );
  }

  /** Waits until a new cluster has started for the first time. */
  async awaitBootstrap(): Promise<void> {
    const supervisor = await this.supervisor();
    // While no node runs there is nobody to ask.
    if (supervisor?.nodes.every(({ state }) => state !== 'running' && state !== 'starting')) return;
    const onSlow = () => this.reportProgress('waiting for the new cluster to elect its first leader');
    // The command that needs the cluster reports why it cannot be reached.
    const cluster = await this.cluster().catch(() => undefined);
    if (cluster !== undefined) await this.abortable(waitForBootstrap(cluster, onSlow, this.#signal), true);
  }

  /** The keeper, or null. */
  supervisor(): Promise<Supervisor | null> {
    return this.abortable(this.#context.supervisor(), true);
  }

  /** The node that the command itself names with @; else undefined. */
  get namedNode(): string | undefined {
    return this.#command.node ?? undefined;
  }

  /** Options for a call of the client library that asks `node`, or any node. `more_ms` is added to the time limit. */
  callOptions(node: string | undefined, extra_ms = 0): CallOptions {
    const { fence } = this.#command.flags;
    return {
      timeout_ms: Math.min(this.timeout_ms + extra_ms, WAIT_MS_MAX),
      signal: this.#signal,
      ...(node === undefined ? {} : { node }),
      ...(fence === undefined ? {} : { fence: formatFence(fence) }),
      ...(this.trace === undefined ? {} : { trace: this.trace }),
    };
  }

  /** Resolves as `promise` does, or fails with CANCELLED as soon as the command is given up. `definite`: nothing has happened then. */
  async abortable<T>(promise: Promise<T>, definite: boolean): Promise<T> {
    const signal = this.#signal;
    const cancelledError = () => new ConcordError('CANCELLED', 'the command was cancelled', { definite });
    let removeListener = () => {};
    const aborted = new Promise<never>((_, reject) => {
      const abort = () => reject(cancelledError());
      if (signal.aborted) abort();
      signal.addEventListener('abort', abort, { once: true });
      removeListener = () => signal.removeEventListener('abort', abort);
    });
    try {
      return await Promise.race([promise, aborted]);
    } finally {
      removeListener();
    }
  }
}

/** @throws ConcordError UNKNOWN_NODE unless `id` is among `nodes`. While no node is known, every name is accepted. */
export function requireNode(id: string, nodes: readonly { readonly id: string }[]): void {
  const ids = nodes
    .map((node) => node.id)
    .filter((nodeId) => nodeId !== '')
    .sort(compareNames);
  if (ids.length === 0 || ids.includes(id)) return;
  const suggestion = findClosestName(id, ids);
  throw new ConcordError('UNKNOWN_NODE', `unknown node ${id}; the nodes are ${ids.join(', ')}`, {
    details: suggestion === undefined ? { node: id } : { node: id, suggestion },
  });
}

/** The group that `name` is or lives in. @throws ConcordError NO_SUCH_GROUP */
export async function resolveGroup(name: string, call: CommandCall): Promise<string> {
  const directory = await call.groups();
  const { groups } = directory;
  if (!/^(?:c|s\d+)$/.test(name)) return directory.groupOf(name);
  if (groups.includes(name)) return name;
  throw new ConcordError('NO_SUCH_GROUP', `unknown Raft group ${name}; the last group is ${groups.at(-1)}`, {
    details: { group: name },
  });
}

/** The group `named`, or else the one in focus: while nobody chose any, that of the queue `default`. */
export async function resolveGroupOrFocus(name: string | undefined, call: CommandCall): Promise<string> {
  const { focus } = call.view;
  if (name !== undefined) return resolveGroup(name, call);
  return focus === AUTO ? (await call.groups()).groupOf() : focus;
}
