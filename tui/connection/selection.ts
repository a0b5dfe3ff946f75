/** The node and Raft group that the user has selected with `use` and `focus`. They persist between commands. */

export const AUTO_SELECTION = 'auto';

export class TargetSelection {
  /** The node that receives commands, or `AUTO_SELECTION`. */
  use = AUTO_SELECTION;
  /** The Raft group to display, or `AUTO_SELECTION` for the group of the queue `default`. */
  focus = AUTO_SELECTION;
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
