/** The choices of a terminal that last from one command to the next: the node it talks to and the group it shows. */

/** Leaves a choice to the program. */
export const AUTO = 'auto';

/** The view of one terminal. */
export class TargetSelection {
  /** The node to talk to, or AUTO. */
  use = AUTO;
  /** The group to show, or AUTO: that of the queue `default`. */
  focus = AUTO;
  readonly #listeners = new Set<() => void>();

  /** Makes choices and tells whoever looks. */
  select(choice: { readonly use?: string; readonly focus?: string }): void {
    this.use = choice.use ?? this.use;
    this.focus = choice.focus ?? this.focus;
    for (const listener of this.#listeners) listener();
  }

  /** Calls back after each choice. Returns the way to stop. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
}
