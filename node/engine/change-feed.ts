/** Lets a service report what a log entry changes, so that the leader knows which subscriptions to read again. */

/** `item` is a numbered part of the name, such as a job of a queue. Without it, any part can have changed. */
export type ChangeObserver = (name: string, item?: number) => void;

export class ChangeFeed {
  /** Set only on a leader with subscriptions. It is called while an entry is applied, so it must not read the state. */
  observer: ChangeObserver | undefined;

  /** Must be called for each change after which a subscription's read can have a result that is not empty. */
  report(name: string, item?: number): void {
    this.observer?.(name, item);
  }
}
