/** What a running command works with: the cluster, the keeper of local nodes, its time limit and its cancellation. */
import type { Readable } from 'node:stream';
import type { CallOptions, Cluster, Receipt, Trace, TraceReport } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { type Fence, formatFence } from '../../protocol/fence.js';
import type { Supervisor } from '../cluster/types.js';
import { WAIT_MS_MAX } from '../grammar/limits.js';
import { findClosestName } from '../grammar/nearest.js';
import { compareNames } from '../names.js';
import { firstStart } from './first-start.js';
import type { Common } from './login.js';
import type { OwnLocks } from './own-locks.js';
import { AUTO, type View } from './view.js';

/** A command that takes longer than this says what it waits for, ms. */
const TELL_AFTER_MS = 250;

/** The surroundings of all commands of a terminal. */
export interface Context {
  /** Resolves when the cluster can be asked. @throws ConcordError when it cannot be reached or started */
  cluster(): Promise<Cluster>;
  /** The keeper of the local nodes, or null when they were not started from here. @throws ConcordError */
  keeper(): Promise<Supervisor | null>;
  readonly view: View;
  /** What secrets of new users have in common with the one that this terminal has shown; null, or left out, where nobody asks for one. */
  readonly common?: Common | null;
  /** The locks that this terminal holds. */
  readonly locks: OwnLocks;
  /** Hears what a long command is doing, one line at a time. */
  readonly progress?: (text: string) => void;
  /** Hears numbers that change all the time: each text replaces the one before, and '' removes the last. */
  readonly meter?: (text: string) => void;
  /** The groups of a cluster that is not there any more; absent where it is. */
  readonly groups?: () => Groups;
  /** What the screen has been told, as a file; absent where there is no screen. */
  readonly recorded?: () => Buffer;
  /** Absent where commands have neither standard input nor output, as on the screen. */
  readonly streams?: Streams;
  readonly options: {
    /** Time limit of a command without --timeout, ms. */
    readonly timeout_ms: number;
    /** Time limit even of commands that have a longer one of their own, ms. When absent, these take the time that they need. */
    readonly allowed_ms?: number;
    /** Refuse what changes anything. */
    readonly readonly: boolean;
  };
}

/** The groups of a cluster, and where names live. */
export type Groups = Pick<Cluster, 'groups' | 'groupOf'>;

/** Standard input and output, for bytes as they are. */
export interface Streams {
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
export interface Unavailable {
  readonly groups: readonly string[];
  readonly nodes: readonly string[];
}

/** What a command answers: its result, and facts of the receipt for the reply. */
export interface Answer<R = unknown> {
  readonly result: R;
  readonly node?: string;
  readonly group?: string;
  readonly term?: number;
  readonly index?: number;
  readonly ms?: number;
  readonly found?: false;
  readonly unwell?: true;
  readonly unavailable?: Unavailable;
  readonly notes?: readonly string[];
}

/** The answer with `result`, and with the facts of the receipt. */
export function answerOf<R>(receipt: Receipt, result: R): Answer<R> {
  const { node, group, term, index, ms } = receipt;
  // What a node answers for itself belongs to no group, and has no index in a log.
  return group === '' ? { result, node, ms } : { result, node, group, term, index, ms };
}

/** The value that a call of the library gives, and the last receipt that it heard meanwhile: undefined when it asked nobody. */
export async function heard<T>(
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
export async function withReceipt<R>(
  group: string,
  options: CallOptions,
  run: (options: CallOptions) => Promise<R>,
): Promise<Answer<R>> {
  const { value, receipt } = await heard(options, run);
  return receipt === undefined ? { result: value, group } : answerOf(receipt, value);
}

/** The value that a call of the library gives, and `answer`, which makes an answer with the receipt of that call. */
export async function receipted<T>(
  call: Call,
  run: (options: CallOptions, cluster: Cluster) => Promise<T>,
): Promise<{ readonly entry: T; readonly answer: <R>(result: R) => Answer<R> }> {
  const cluster = await call.cluster();
  const { value, receipt } = await heard(call.asking(call.node), (options) => run(options, cluster));
  return { entry: value, answer: (result) => (receipt === undefined ? { result } : answerOf(receipt, result)) };
}

/** What any command may say besides its own arguments. */
export interface Asked {
  /** The node that the command names. */
  readonly node: string | null;
  readonly line: string;
  readonly flags: { readonly timeout?: number; readonly json?: true; readonly fence?: Fence };
}

/** One run of a command. */
export class Call {
  readonly view: View;
  readonly locks: OwnLocks;
  /** As in Context. */
  readonly common: Common | null;
  readonly #command: Asked;
  readonly #context: Context;
  readonly #signal: AbortSignal;
  /** What `help` says of a word, or of all. */
  readonly explain: (word: string | undefined) => object;
  /** The line as typed. */
  readonly line: string;
  /** Notes where the time of the command goes, and what that came to. Absent for a command that nobody traces. */
  trace: Trace | undefined;
  traced: TraceReport | undefined;
  #told = '';

  constructor(command: Asked, context: Context, signal: AbortSignal, explain: (word: string | undefined) => object) {
    this.explain = explain;
    this.line = command.line;
    this.view = context.view;
    this.locks = context.locks;
    this.common = context.common ?? null;
    this.#command = command;
    this.#context = context;
    this.#signal = signal;
  }

  /** The limit that --timeout sets, ms; undefined without it. */
  get allowed_ms(): number | undefined {
    return this.#command.flags.timeout ?? this.#context.options.allowed_ms;
  }

  /** Time limit, ms. */
  get timeout_ms(): number {
    return this.allowed_ms ?? this.#context.options.timeout_ms;
  }

  /** The node that was asked for, by the command or by `use`; else undefined. */
  get node(): string | undefined {
    return this.namedNode ?? (this.view.use === AUTO ? undefined : this.view.use);
  }

  /** Tells people what the command is doing. */
  tell(text: string): void {
    if (text === this.#told) return;
    this.#told = text;
    this.#context.progress?.(text);
  }

  /** Resolves as `taking` does. If that takes a while and the command may wait, people are told `text`: what it waits for. */
  async telling<T>(text: string, wait_ms: number, taking: Promise<T>): Promise<T> {
    const timer = wait_ms > 0 ? setTimeout(() => this.tell(text), TELL_AFTER_MS) : undefined;
    try {
      return await taking;
    } finally {
      clearTimeout(timer);
    }
  }

  /** Tells people numbers that change all the time. */
  meter(text: string): void {
    this.#context.meter?.(text);
  }

  /** Standard input, for the first caller; null where there is none for commands. */
  takeInput(): Readable | null {
    return this.#context.streams?.input() ?? null;
  }

  /** Standard output, for bytes; null where only replies may be written to it. */
  get output(): Streams['output'] {
    return this.#command.flags.json === true ? null : (this.#context.streams?.output ?? null);
  }

  /** The cluster. @throws ConcordError also UNKNOWN_NODE when the command names a node that is none */
  async cluster(): Promise<Cluster> {
    const cluster = await this.untilAborted(this.#context.cluster(), true);
    if (this.#command.node !== null) requireNode(this.#command.node, cluster.members);
    return cluster;
  }

  /** The groups of the cluster, also of one that is not there any more. @throws ConcordError */
  async groups(): Promise<Groups> {
    return this.#context.groups?.() ?? this.cluster();
  }

  /** What the screen has been told, as a file. @throws ConcordError USAGE where there is no screen */
  recorded(): Buffer {
    const bytes = this.#context.recorded?.();
    if (bytes !== undefined) return bytes;
    throw new ConcordError(
      'USAGE',
      'recordings can only be saved from the TUI: start `concord` in a terminal, and run this command there',
    );
  }

  /** Waits until a new cluster has started for the first time. */
  async firstStart(): Promise<void> {
    const keeper = await this.keeper();
    // While no node runs there is nobody to ask.
    if (keeper?.nodes.every(({ state }) => state !== 'running' && state !== 'starting')) return;
    const told = () => this.tell('waiting for the new cluster to elect its first leader');
    // The command that needs the cluster reports why it cannot be reached.
    const cluster = await this.cluster().catch(() => undefined);
    if (cluster !== undefined) await this.untilAborted(firstStart(cluster, told, this.#signal), true);
  }

  /** The keeper, or null. */
  keeper(): Promise<Supervisor | null> {
    return this.untilAborted(this.#context.keeper(), true);
  }

  /** The node that the command itself names with @; else undefined. */
  get namedNode(): string | undefined {
    return this.#command.node ?? undefined;
  }

  /** Options for a call of the client library that asks `node`, or any node. `more_ms` is added to the time limit. */
  asking(node: string | undefined, more_ms = 0): CallOptions {
    const { fence } = this.#command.flags;
    return {
      timeout_ms: Math.min(this.timeout_ms + more_ms, WAIT_MS_MAX),
      signal: this.#signal,
      ...(node === undefined ? {} : { node }),
      ...(fence === undefined ? {} : { fence: formatFence(fence) }),
      ...(this.trace === undefined ? {} : { trace: this.trace }),
    };
  }

  /** Resolves as `promise` does, or fails with CANCELLED as soon as the command is given up. `definite`: nothing has happened then. */
  async untilAborted<T>(promise: Promise<T>, definite: boolean): Promise<T> {
    const signal = this.#signal;
    const cancelled = () => new ConcordError('CANCELLED', 'the command was cancelled', { definite });
    let stop = () => {};
    const aborted = new Promise<never>((_, reject) => {
      const abort = () => reject(cancelled());
      if (signal.aborted) abort();
      signal.addEventListener('abort', abort, { once: true });
      stop = () => signal.removeEventListener('abort', abort);
    });
    try {
      return await Promise.race([promise, aborted]);
    } finally {
      stop();
    }
  }
}

/** @throws ConcordError UNKNOWN_NODE unless `id` is among `nodes`. While no node is known, every name is accepted. */
export function requireNode(id: string, nodes: readonly { readonly id: string }[]): void {
  const ids = nodes
    .map((node) => node.id)
    .filter((known) => known !== '')
    .sort(compareNames);
  if (ids.length === 0 || ids.includes(id)) return;
  const suggestion = findClosestName(id, ids);
  throw new ConcordError('UNKNOWN_NODE', `unknown node ${id}; the nodes are ${ids.join(', ')}`, {
    details: suggestion === undefined ? { node: id } : { node: id, suggestion },
  });
}

/** The group that `name` is or lives in. @throws ConcordError NO_SUCH_GROUP */
export async function groupNamed(name: string, call: Call): Promise<string> {
  const known = await call.groups();
  const { groups } = known;
  if (!/^(?:c|s\d+)$/.test(name)) return known.groupOf(name);
  if (groups.includes(name)) return name;
  throw new ConcordError('NO_SUCH_GROUP', `unknown Raft group ${name}; the last group is ${groups.at(-1)}`, {
    details: { group: name },
  });
}

/** The group `named`, or else the one in focus: while nobody chose any, that of the queue `default`. */
export async function groupShown(named: string | undefined, call: Call): Promise<string> {
  const { focus } = call.view;
  if (named !== undefined) return groupNamed(named, call);
  return focus === AUTO ? (await call.groups()).groupOf() : focus;
}
