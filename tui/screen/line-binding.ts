/**
 * Decides which cluster a waiting command line is for, when a drill or batch switches the TUI to another cluster. Pure.
 */
import { getCommandDefinition } from '../commands/parser/command-lookup.js';
import { tryParseCommand } from '../commands/parser/index.js';
import type { SelectionChoice } from './screen-context.js';

/** Several lines that were pasted together. */
export interface Paste {
  readonly lines: readonly string[];
  /** The text that was in the prompt, with which the first line begins. */
  readonly draft: string;
}

/** A command line that has not started yet. */
export interface WaitingLine {
  readonly line: string;
  /** The name of the cluster that the line waits for, if that is not the displayed one. The line then does not run. */
  readonly heldFor?: string;
  /** What `use` and `focus` had selected for the line, before a later command changed that. */
  readonly selection?: SelectionChoice | undefined;
  /** The drill or batch for whose cluster the line may be meant. The line needs confirmation to run on this one. */
  readonly meantFor?: string | undefined;
  /** The paste that contains the line, until the user has confirmed it. */
  readonly paste?: Paste | undefined;
  /** True if the line is part of a paste that the user has confirmed. */
  readonly wasPasted?: true;
}

/** The commands that act on the TUI as a whole, and so do not follow a drill to its cluster. */
const OWN_VIEW_COMMANDS: readonly string[] = ['drill', 'run', 'replay', 'exit'];

/**
 * Binds the lines that wait behind a command which now displays another cluster. A line for which `isForOther` is true
 * goes to that cluster. The first other line, and all lines after it, are held for the cluster `ownName`.
 */
export function bindLines<T extends WaitingLine>(
  lines: readonly T[],
  ownName: string,
  isForOther: (line: T) => boolean,
): WaitingLine[] {
  const firstHeld = lines.findIndex(
    (waiting) => !isForOther(waiting) || OWN_VIEW_COMMANDS.includes(tryParseCommand(waiting.line)?.word ?? ''),
  );
  return lines.map(({ line, selection, meantFor, paste }, i) =>
    firstHeld === -1 || i < firstHeld ? { line, paste } : { line, selection, meantFor, paste, heldFor: ownName },
  );
}

export function changesOnlyView(line: string): boolean {
  const command = tryParseCommand(line);
  return (
    command !== null && command.client === undefined && getCommandDefinition(command.word).changesOnlyView === true
  );
}

/** True if the line reads or changes the displayed cluster. */
export function usesCluster(line: string): boolean {
  const command = tryParseCommand(line);
  if (command?.word === 'drill') return command.flags.here === true;
  return command !== null && (command.effect !== 'none' || command.client !== undefined);
}

/** Keeps the current selection for the waiting lines, if `line` is a `use` or `focus` that runs ahead of them. */
export function keepSelection<T extends WaitingLine>(lines: readonly T[], line: string, current: SelectionChoice): T[] {
  const word = tryParseCommand(line)?.word;
  if (word !== 'use' && word !== 'focus') return [...lines];
  // A waiting `use` or `focus` selects for the lines after it.
  const end = lines.findIndex((waiting) => tryParseCommand(waiting.line)?.word === word);
  return lines.map((waiting, i) =>
    (end !== -1 && i >= end) || changesOnlyView(waiting.line)
      ? waiting
      : { ...waiting, selection: { [word]: current[word], ...waiting.selection } },
  );
}

/** The question about `count` lines that were entered before the drill or batch `taskLine` ended. */
export function formatMismatchQuestion(count: number, ownName: string, taskLine: string): string {
  const [lines, pronoun] = count === 1 ? ['this line', 'It'] : [`these ${count} lines`, 'They'];
  return `Run ${lines} on ${ownName}? ${pronoun} may be meant for the cluster of \`${taskLine.trim()}\`, which is not running.`;
}
