/** The node and Raft group that the user has selected with `use` and `focus`. They persist between commands. */

export const AUTO_SELECTION = 'auto';

/** The Raft group that serves a command, and what the command uses there, such as `queue jobs`; '' if unknown. */
export interface CommandGroup {
  readonly group: string;
  readonly subject: string;
}

/** A screen that shows one Raft group at a time. */
export interface GroupDisplay {
  /** Returns the displayed Raft group; '' while that is unknown. */
  group(): string;
  /** Called with the Raft group of each data command, before the command is sent if possible. */
  follow(followed: CommandGroup): void;
}

export class TargetSelection {
  /** The node that receives commands, or `AUTO_SELECTION`. */
  use = AUTO_SELECTION;
  /** The pinned Raft group, or `AUTO_SELECTION` for the group of the display, or else of the queue `default`. */
  focus = AUTO_SELECTION;
  /** Set by the TUI. Scripts have no display, so their default group does not depend on earlier commands. */
  display?: GroupDisplay;
  /** The nodes that failed through a command such as `kill leader`, oldest first, by its undo, as in `start leader`. */
  readonly formerNodes = new Map<string, string[]>();
  /** The last key that a command named, to which `owner` refers. */
  lastKey: string | undefined;
  readonly #listeners = new Set<() => void>();

  select(choice: { readonly use?: string; readonly focus?: string }): void {
    this.use = choice.use ?? this.use;
    this.focus = choice.focus ?? this.focus;
    for (const listener of this.#listeners) listener();
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
}
