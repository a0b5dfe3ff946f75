/** The interface between the TUI and its cluster connection, command grammar and history. */
import type { Cluster, NodeEvent, SessionInfo } from '../../protocol/client/types.js';
import type { Completion, CompletionNames, ParsedCommandOf } from '../commands/parser/index.js';
import type { Reply } from '../commands/runtime/reply.js';
import type { ClientSessions } from '../connection/client-sessions.js';
import type { CommandOutcome, WaitListener } from '../connection/command-call.js';
import type { GroupDisplay } from '../connection/selection.js';
import type { LocalNode } from '../supervisor/types.js';
import type { Recording } from './recording/recording.js';
import type { MessageBatch } from './state/raft-messages.js';
import type { AppLine, Confirmation, NewEvent } from './state/screen-state.js';

export interface PromptGrammar {
  /** Returns the completions at `cursor`, a UTF-16 index into `line`. An empty line yields all commands. */
  complete(line: string, cursor: number, names: CompletionNames): Completion;
  /** Returns the usage of the command being typed, such as `dequeue [--wait 0]`; '' if there is none. */
  hint(line: string): string;
}

export interface ReadonlySelection {
  /** The node that receives this client's commands, or 'auto'. */
  readonly use: string;
  /** The Raft group that node cards show: 'c', 's0', ... or 'auto' for the group of the last data command. */
  readonly focus: string;
  display?: GroupDisplay;
  onChange(listener: () => void): () => void;
}

export type SelectionChoice = Partial<Pick<ReadonlySelection, 'use' | 'focus'>>;

export interface HistoryFile {
  /** Resolves with earlier command lines, oldest first. Never rejects: a missing file is an empty history. */
  load(): Promise<readonly string[]>;
  add(line: string): void;
}

export type BatchCommand = ParsedCommandOf<'drill'> | ParsedCommandOf<'run'>;

export interface TaskControls {
  /** Aborted by the first Ctrl-C, and by quitting. */
  readonly signal: AbortSignal;
  /** Aborted by the second Ctrl-C. */
  readonly forceStop: AbortSignal;
  /** Replaces the text next to the spinner. */
  onProgress(text: string): void;
  /** Asks the user. Resolves with false if they decline, which also drops the queued lines, or if `signal` aborts. */
  confirm(text: string): Promise<boolean>;
  /** Shows `text` next to the spinner until the user enters an empty line, or `signal` aborts. */
  awaitEnter(text: string, signal: AbortSignal): Promise<void>;
  /**
   * Declares that the waiting lines can go to the displayed cluster. If a task ends without this call, they may be meant
   * for a temporary cluster, and need confirmation.
   */
  acceptLines(): void;
}

/** The part of the TUI that a running drill or batch uses. */
export interface BatchConsole extends TaskControls {
  readonly isAscii: boolean;
  /** Returns the name of the displayed cluster, as the header shows it. */
  clusterName(): string;
  /** Returns the width of a printed line, in cells. */
  columns(): number;
  print(text: string, tone: 'plain' | 'good' | 'warn'): void;
  addEvent(event: NewEvent): void;
  /** Replaces the lines of apps that `tail` shows. */
  showAppOutput(lines: readonly AppLine[]): void;
  /** Subscribes to the Raft messages that the open Raft panel reads. Returns a function that unsubscribes. */
  watchRaftMessages(listener: (batch: MessageBatch) => void): () => void;
  /** Makes `recording` the one that `replay` opens by default. */
  keepRecording(recording: Recording): void;
  /** Displays the cluster of `context` while `job` runs, and then the previous cluster. Settles like `job`. */
  showCluster(context: ScreenContext, job: BatchJob): Promise<CommandOutcome>;
}

export type BatchJob = (console: BatchConsole) => Promise<CommandOutcome>;

export interface ScreenContext {
  readonly title: string;
  /** The title of the output's frame. Default: `output`. */
  readonly outputTitle?: string;
  readonly grammar: PromptGrammar;
  readonly history: HistoryFile;
  readonly view: ReadonlySelection;
  readonly options: { readonly ascii: boolean; readonly readonly: boolean };
  readonly recording: Recording;
  /** Set if the TUI replays a finished recording, so no live updates arrive. */
  readonly isReplay?: true;
  /** Subscribes to status updates of all nodes. Returns a function that unsubscribes. */
  observe(listener: (observation: NodeEvent) => void): () => void;
  /** Reports the local nodes' processes immediately and on every change. Absent for a remote cluster. */
  watchProcesses?(listener: (nodes: readonly LocalNode[]) => void): () => void;
  /** Resolves with the connection that the browser reads from. Absent in a replay. */
  cluster?(): Promise<Cluster>;
  /** The named clients of the prompt. Absent in a replay. */
  readonly clients?: Pick<ClientSessions, 'names' | 'connectedCount'>;
  names(): CompletionNames;
  session(): SessionInfo;
  heldLocks(): readonly string[];
  /** Subscribes to one-line notices, such as the loss of a lock. Returns a function that unsubscribes. */
  onNotice(listener: (text: string) => void): () => void;
  /** Returns the confirmation that `line` needs before `execute`, or null if it needs none. */
  confirmationFor(line: string): Confirmation | null;
  /** Reads a confirmation text with the number of affected jobs. Resolves with null if there is none. Never rejects. */
  readCountedConfirmation?(line: string): Promise<string | null>;
  isQuitCommand(line: string): boolean;
  /**
   * Runs one command line. Never rejects: aborting `signal` cancels the command, which still replies. `selection`
   * overrides `view` for this command.
   */
  execute(
    line: string,
    signal: AbortSignal,
    onProgress: (text: string) => void,
    selection?: SelectionChoice,
    onWait?: WaitListener,
  ): Promise<Reply>;
  /** Runs `drill` or `run`. Absent in a replay and in the view of a drill. @throws ConcordError */
  runBatch?(command: BatchCommand, console: BatchConsole): Promise<CommandOutcome>;
  nodesStoppedOnExit(): readonly string[];
  /** Disconnects from the cluster and the supervisor. Called once, after the terminal is restored. */
  close(): Promise<void>;
}
