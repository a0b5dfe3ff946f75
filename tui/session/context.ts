/** What the screen is handed: the cluster it watches, the language it speaks and the way out. */
import type { Observation, SessionInfo } from '../../protocol/client/types.js';
import type { LocalNode } from '../cluster/types.js';
import type { Completion, CompletionNames } from '../grammar/index.js';
import type { Recording } from './recording.js';
import type { Reply } from './reply.js';
import type { Confirmation } from './state.js';

/** The language of the terminal as its prompt sees it. Pure functions. */
export interface PromptGrammar {
  /** What can stand at `cursor`, a UTF-16 index into `line`. For an empty line: every word. */
  complete(line: string, cursor: number, names: CompletionNames): Completion;
  /** The signature of the word being typed, such as `dequeue [--wait 0]`; '' when there is none. */
  hint(line: string): string;
}

/** The choices that last from one command to the next. */
export interface ReadonlySelection {
  /** The node this terminal talks to, or 'auto'. */
  readonly use: string;
  /** The group that node cards show: 'c', 's0', ... or 'auto' for the group of the default queue. */
  readonly focus: string;
  /** Calls back after either changed. Returns the way to stop. */
  onChange(listener: () => void): () => void;
}

/** The lines typed in earlier sessions. */
export interface HistoryFile {
  /** Oldest first. Never rejects: without a file there are none. */
  load(): Promise<readonly string[]>;
  add(line: string): void;
}

/** Everything around the screen. */
export interface ScreenContext {
  /** Name of the cluster. */
  readonly title: string;
  readonly grammar: PromptGrammar;
  readonly history: HistoryFile;
  readonly view: ReadonlySelection;
  readonly options: { readonly ascii: boolean; readonly readonly: boolean };
  /** What the screen has been told. */
  readonly recording: Recording;
  /** Present when that is all: it was recorded earlier, and time does not go on. */
  readonly isReplay?: true;
  /** News about every node, as it comes. Returns the way to stop. */
  observe(listener: (observation: Observation) => void): () => void;
  /** The processes of local nodes, at once and at every change. Absent when none were started from here. */
  watchProcesses?(listener: (nodes: readonly LocalNode[]) => void): () => void;
  /** The names that exist at the moment. */
  names(): CompletionNames;
  /** The session of this terminal as it stands. */
  session(): SessionInfo;
  /** The names of the locks that it holds. */
  heldLocks(): readonly string[];
  /** Calls back with what befalls this terminal without its doing, one line each. Returns the way to stop. */
  onNotice(listener: (text: string) => void): () => void;
  /** Asked before `execute`: null runs the line at once. */
  confirmationFor(line: string): Confirmation | null;
  /** True for a line that leaves: `exit`, `quit`, `-1`. */
  isQuitCommand(line: string): boolean;
  /** Runs one line. Never rejects; an aborted signal gives the command up and still answers. `progress` hears how far it is. */
  execute(line: string, signal: AbortSignal, onProgress: (text: string) => void): Promise<Reply>;
  /** The local nodes that stop when this terminal leaves. */
  nodesStoppedOnExit(): readonly string[];
  /** Lets go of cluster and nodes. Called once, after the screen was given back. */
  close(): Promise<void>;
}
