/** What a running CLI command can use: the cluster, the supervisor of local nodes, a timeout and cancellation. */
import type { Readable } from 'node:stream';
import { Client } from '../../protocol/client/cluster.js';
import { gateDownloads } from '../../protocol/client/session/chunked/download-gate.js';
import type { CallOptions, CallResponse, Cluster, Trace, TraceReport } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { type Fence, formatFence } from '../../protocol/schema/fence.js';
import { findClosestName } from '../../protocol/util/closest-name.js';
import type { SecretTemplate } from '../config/login.js';
import { formatRetryNotice } from '../format/retry-notice.js';
import { withTimeout } from '../platform/control-flow.js';
import type { Supervisor } from '../supervisor/types.js';
import { type CommandPlace, DEFAULT_PLACE, type Text } from '../syntax/advice.js';
import { uploadTimeOf, WAIT_MS_MAX } from '../syntax/limits.js';
import { compareNames } from '../syntax/names.js';
import { waitForBootstrap } from './bootstrap-wait.js';
import { CONNECTION_WAIT_MS, waitForConnection } from './connection-wait.js';
import type { OwnLocks } from './own-locks.js';
import { waitForReplay } from './replay-wait.js';
import { AUTO_SELECTION, type TargetSelection } from './selection.js';

/** After this delay, a blocked command reports what it is waiting for. */
const WAIT_NOTICE_DELAY_MS = 250;

/** The process IDs of the local nodes for whose replay a client has last waited. */
const replayedProcesses = new WeakMap<Cluster, string>();

/** Acknowledges the messages of a reply that was written, and otherwise returns them to their queue. */
export type SettleMessages = (isWritten: boolean) => Promise<void>;

/** Called when a command waits in the cluster. `isStillWaiting` is absent if the cluster cannot confirm that later. */
export type WaitListener = (isStillWaiting?: () => Promise<boolean>) => void;

export interface CommandContext {
  /** Resolves when the cluster is connected. @throws ConcordError if it cannot be reached or started */
  cluster(): Promise<Cluster>;
  /** Resolves with the supervisor of the local nodes; null for a remote cluster. @throws ConcordError */
  supervisor(): Promise<Supervisor | null>;
  readonly view: TargetSelection;
  /** The TLS name and CA ID that new users' secrets inherit. null or absent if authentication is disabled. */
  readonly secretTemplate?: SecretTemplate | null;
  readonly locks: OwnLocks;
  /** Set by a prompt, whose next line can start while the command waits. */
  readonly onWait?: WaitListener | undefined;
  /** Receives progress messages of a long command, one line at a time. */
  readonly onProgress?: (text: string) => void;
  /** Receives a live progress line. Each text replaces the previous one, and '' clears the display. */
  readonly onMeter?: (text: string) => void;
  /** Prints lines of a result that arrives over time, in one write. Resolves with false if the output is closed. */
  readonly printLine?: (...lines: string[]) => Promise<boolean>;
  /** If present, `dequeue` and `consume --auto-ack` leave their messages in flight, until their reply has been written. */
  readonly deferAck?: (settle: SettleMessages) => void;
  /** Returns the Raft groups of a recorded cluster. Absent if the cluster is live. */
  readonly groups?: () => GroupDirectory;
  /** Returns the TUI's history as a recording file. Absent outside the TUI. */
  readonly exportRecording?: () => Buffer;
  /** Standard input and output for binary data. Absent in the TUI. */
  readonly streams?: RawStreams;
  /** True if the session ends directly after this command. */
  readonly isSingleCommand?: boolean;
  /** Where the user types the commands that replies suggest. Default: `DEFAULT_PLACE`. */
  readonly place?: CommandPlace | undefined;
  readonly options: {
    readonly timeout_ms: number;
    /** An explicit `--timeout`, which also limits commands that would otherwise wait longer. */
    readonly explicit_timeout_ms?: number;
    readonly readonly: boolean;
    /** False with `--no-follow`. Default: true. */
    readonly follow?: boolean;
  };
}

export type GroupDirectory = Pick<Cluster, 'groups' | 'groupOf'>;

export interface RawStreams {
  /** Returns stdin to the first caller. null if another command has taken it, or if commands are read from it. */
  input(): Readable | null;
  /** Standard output for raw bytes; null if only replies may be written to it. */
  readonly output: {
    write(bytes: Uint8Array): Promise<void>;
    readonly closed: boolean;
  } | null;
}

/** The Raft groups and nodes whose part of a result is missing. */
export interface UnavailableParts {
  readonly groups: readonly string[];
  readonly nodes: readonly string[];
}

/** A CLI command's result, plus the response metadata that goes into its `Reply`. */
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
  readonly truncated?: boolean;
  readonly notes?: readonly Text[];
  /** Replaces the command's `successText` with facts that its result does not contain. */
  readonly summary?: Text;
}

export function outcomeOf<R>(receipt: CallResponse, result: R): CommandOutcome<R> {
  const { node, group, term, index, ms } = receipt;
  // A node's response about itself has no Raft group and no log index.
  return group === '' ? { result, node, ms } : { result, node, group, term, index, ms };
}

/** Runs a library call, and returns its value and last response metadata (undefined if it sent no request). */
export async function captureReceipt<T>(
  options: CallOptions,
  run: (options: CallOptions) => Promise<T>,
): Promise<{ readonly value: T; readonly receipt: CallResponse | undefined }> {
  let last: CallResponse | undefined;
  const onReceipt = (receipt: CallResponse) => {
    last = receipt;
  };
  const value = await run({ ...options, onReceipt });
  return { value, receipt: last };
}

/** Runs a client library call, and wraps its value as an outcome. Reports `group` if the call sent no request. */
export async function runAsOutcome<R>(
  group: string,
  options: CallOptions,
  run: (options: CallOptions) => Promise<R>,
): Promise<CommandOutcome<R>> {
  const { value, receipt } = await captureReceipt(options, run);
  return receipt === undefined ? { result: value, group } : outcomeOf(receipt, value);
}

/** Runs a library call. Returns its value, and `toOutcome`, which adds the call's response metadata to a result. */
export async function runWithReceipt<T>(
  call: CommandCall,
  run: (options: CallOptions, cluster: Cluster) => Promise<T>,
): Promise<{ readonly entry: T; readonly toOutcome: <R>(result: R) => CommandOutcome<R> }> {
  const cluster = await call.cluster();
  const { value, receipt } = await captureReceipt(call.callOptions(call.node), (options) => run(options, cluster));
  return { entry: value, toOutcome: (result) => (receipt === undefined ? { result } : outcomeOf(receipt, result)) };
}

export interface CommonCommandFields {
  readonly node: string | null;
  readonly line: string;
  readonly flags: { readonly timeout?: number; readonly json?: true; readonly raw?: true; readonly fence?: Fence };
}

export class CommandCall {
  readonly view: TargetSelection;
  readonly locks: OwnLocks;
  /** The TLS name and CA ID that new users' secrets inherit; null if authentication is disabled. */
  readonly secretTemplate: SecretTemplate | null;
  readonly #command: CommonCommandFields;
  readonly #context: CommandContext;
  readonly #signal: AbortSignal;
  readonly getHelp: (commandName: string | undefined) => object;
  readonly line: string;
  /** Records the command's spans, which `traceReport` then summarizes. Undefined unless the command is traced. */
  trace: Trace | undefined;
  traceReport: TraceReport | undefined;
  /** Warnings that the reply has if the command succeeds. */
  readonly notes = new Set<string>();
  /** The size of the job data that the command sends, which extends its default timeout. */
  uploadBytes = 0;
  /** True for a command that declares `canBlock`. The waits of other commands end without any other client. */
  canBlock = false;
  #lastProgressText = '';

  constructor(
    command: CommonCommandFields,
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

  get explicit_timeout_ms(): number | undefined {
    return this.#command.flags.timeout ?? this.#context.options.explicit_timeout_ms;
  }

  get timeout_ms(): number {
    return this.explicit_timeout_ms ?? this.#context.options.timeout_ms + uploadTimeOf(this.uploadBytes);
  }

  /** True with `--raw`, which prints nothing but values. */
  get isRaw(): boolean {
    return this.#command.flags.raw === true;
  }

  /** True if the TUI displays the reply. Everywhere else, including a batch in the TUI, a program can rely on it. */
  get isOnScreen(): boolean {
    return this.view.display !== undefined;
  }

  get place(): CommandPlace {
    return this.#context.place ?? DEFAULT_PLACE;
  }

  get followsRedirects(): boolean {
    return this.#context.options.follow ?? true;
  }

  /** The node that was selected with `@` or by `use`, if any. */
  get node(): string | undefined {
    return this.namedNode ?? (this.view.use === AUTO_SELECTION ? undefined : this.view.use);
  }

  reportProgress(text: string): void {
    if (text === this.#lastProgressText) return;
    this.#lastProgressText = text;
    this.#context.onProgress?.(text);
  }

  /** The `onError` option for a long-running library call. It reports each temporary error as progress. */
  readonly onError = (error: ConcordError): void => this.reportProgress(formatRetryNotice(error, Date.now()));

  /** Awaits `promise`. If `wait_ms` is positive and `promise` is pending after 250 ms, reports `text` as progress. */
  async withWaitNotice<T>(text: string, wait_ms: number, promise: Promise<T>): Promise<T> {
    const timer = wait_ms > 0 ? setTimeout(() => this.reportProgress(text), WAIT_NOTICE_DELAY_MS) : undefined;
    try {
      return await promise;
    } finally {
      clearTimeout(timer);
    }
  }

  /** `cluster()` reports the waits of logged commands. A command that waits in another way must call this itself. */
  get onWait(): WaitListener | undefined {
    return this.#context.onWait;
  }

  updateMeter(text: string): void {
    this.#context.onMeter?.(text);
  }

  /** Returns standard input to the first caller; null if it is not available to commands. */
  takeInput(): Readable | null {
    return this.#context.streams?.input() ?? null;
  }

  /** Prints a line before the command ends. Undefined if the result must be one reply, as in the TUI or with `--json`. */
  get printLine(): CommandContext['printLine'] {
    return this.#command.flags.json === true ? undefined : this.#context.printLine;
  }

  get deferAck(): CommandContext['deferAck'] {
    return this.#context.deferAck;
  }

  /** Standard output for raw bytes; null if only replies may be written to it. */
  get output(): RawStreams['output'] {
    return this.#command.flags.json === true ? null : (this.#context.streams?.output ?? null);
  }

  /** @throws ConcordError if connecting fails, or UNKNOWN_NODE if the command names an unknown node */
  async cluster(): Promise<Cluster> {
    const cluster = await this.awaitOrCancel(this.#context.cluster(), true);
    if (this.#command.node !== null) requireNode(this.#command.node, cluster.members);
    if (this.canBlock && this.onWait !== undefined && cluster instanceof Client) cluster.onCommandWait = this.onWait;
    return cluster;
  }

  /** Returns the Raft groups of the live or recorded cluster. @throws ConcordError */
  async groups(): Promise<GroupDirectory> {
    return this.#context.groups?.() ?? this.cluster();
  }

  exportRecording(): Buffer {
    const bytes = this.#context.exportRecording?.();
    if (bytes !== undefined) return bytes;
    throw new ConcordError(
      'USAGE',
      'recordings can only be saved from the TUI: start `concord` in a terminal, and run this command there',
    );
  }

  async awaitBootstrap(): Promise<void> {
    const supervisor = await this.supervisor();
    // The bootstrap needs every node. Without one, the command itself reports what is missing.
    const canBootstrap = () =>
      supervisor?.nodes.every(({ state }) => state === 'running' || state === 'starting') ?? true;
    if (!canBootstrap()) return;
    const onSlow = () => this.reportProgress('waiting for the new cluster to elect its first leader');
    // A connection error is ignored here, because the command that needs the cluster reports it.
    const cluster = await this.cluster().catch(() => undefined);
    // The start of a local cluster does not count toward a command's timeout.
    const timeout_ms = supervisor === null ? this.explicit_timeout_ms : undefined;
    if (cluster !== undefined)
      await this.awaitOrCancel(waitForBootstrap(cluster, canBootstrap, onSlow, this.#signal, timeout_ms), true);
  }

  /** Waits until `node` or the local cluster has replayed its log. The cluster's start does not count as a timeout. */
  async awaitReplay(node?: string): Promise<void> {
    const supervisor = await this.supervisor();
    if (!supervisor?.nodes.some(({ state }) => state === 'running' || state === 'starting')) return;
    // A connection error is ignored here, because the command that needs the cluster reports it.
    const cluster = await this.cluster().catch(() => undefined);
    const processes = supervisor.nodes.map(({ pid }) => pid).join();
    if (!(cluster instanceof Client) || (node === undefined && replayedProcesses.get(cluster) === processes)) return;
    const timeout_ms = node === undefined ? undefined : this.explicit_timeout_ms;
    const signal =
      timeout_ms === undefined ? this.#signal : AbortSignal.any([this.#signal, AbortSignal.timeout(timeout_ms)]);
    const onProgress = (text: string) => this.reportProgress(text);
    await this.awaitOrCancel(waitForReplay(cluster, supervisor, { node, signal, onProgress }), true);
    if (node === undefined) replayedProcesses.set(cluster, processes);
    this.updateMeter('');
  }

  /** Waits up to 2 s for a connection to a node that is probably running. The client may be backing off or dialing. */
  async awaitConnection(node: string): Promise<void> {
    const local = (await this.supervisor())?.nodes.find(({ id }) => id === node);
    if (local !== undefined && local.state !== 'running') return;
    // Nothing shows whether a remote node runs, so only a new process waits, for its first connection attempt.
    const wait_ms = Math.min(this.timeout_ms, CONNECTION_WAIT_MS - (local === undefined ? performance.now() : 0));
    // A connection error is ignored here, because the command that needs the cluster reports it.
    const waiting = this.#context.cluster().then(
      (cluster) => waitForConnection(cluster, node, wait_ms),
      () => {},
    );
    await this.awaitOrCancel(
      withTimeout(waiting, Math.max(0, wait_ms), () => {}),
      true,
    );
  }

  supervisor(): Promise<Supervisor | null> {
    return this.awaitOrCancel(this.#context.supervisor(), true);
  }

  get namedNode(): string | undefined {
    return this.#command.node ?? undefined;
  }

  /** Returns options for a library call to `node`, or to any node. `extra_ms` is added to the timeout. */
  callOptions(node: string | undefined, extra_ms = 0): CallOptions {
    const { fence } = this.#command.flags;
    const options = {
      signal: this.#signal,
      ...(node === undefined ? {} : { node }),
      ...(fence === undefined ? {} : { fence: formatFence(fence) }),
      ...(this.trace === undefined ? {} : { trace: this.trace }),
    };
    return {
      ...options,
      timeout_ms: Math.min(this.timeout_ms + extra_ms, WAIT_MS_MAX),
      // Without `timeout_ms`, the timeout of a download restarts with each chunk.
      ...(this.explicit_timeout_ms === undefined && gateDownloads((_, download) => download(options))),
    };
  }

  /** Awaits `promise`, or throws CANCELLED on abort. `definite` means that a cancelled command had no effect. */
  async awaitOrCancel<T>(promise: Promise<T>, definite: boolean): Promise<T> {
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

/** Returns `name` if it is a Raft group, or else that queue's shard. @throws ConcordError NO_SUCH_GROUP */
export async function resolveGroup(name: string, call: CommandCall): Promise<string> {
  const directory = await call.groups();
  const { groups } = directory;
  if (!/^(?:c|s\d+)$/.test(name)) return directory.groupOf(name);
  if (groups.includes(name)) return name;
  throw new ConcordError('NO_SUCH_GROUP', `unknown Raft group ${name}; the last group is ${groups.at(-1)}`, {
    details: { group: name },
  });
}

/** Resolves `name` to a Raft group. Without a name, uses the pinned or displayed group, or the default queue's. */
export async function resolveGroupOrFocus(name: string | undefined, call: CommandCall): Promise<string> {
  const { focus, display } = call.view;
  if (name !== undefined) return resolveGroup(name, call);
  if (focus !== AUTO_SELECTION) return focus;
  return display?.group() || (await call.groups()).groupOf();
}
