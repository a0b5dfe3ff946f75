/** Finds the subscriptions that a change affects, in time that does not depend on the number of other subscriptions. */
import type { Topic } from '../../protocol/schema/services/service.js';

const ALL_ITEMS = -1;

type SubscribersByItem<T> = Map<number, Set<T>>;

export class TopicIndex<T> {
  readonly #byName = new Map<string, SubscribersByItem<T>>();
  /** Prefixes are grouped by length, so that a change needs one lookup per distinct length. */
  readonly #prefixesByLength = new Map<number, Map<string, SubscribersByItem<T>>>();

  add({ name, item = ALL_ITEMS, isPrefix }: Topic, subscriber: T): void {
    const names = isPrefix ? (this.#prefixesByLength.get(name.length) ?? new Map()) : this.#byName;
    if (isPrefix) this.#prefixesByLength.set(name.length, names);
    const items: SubscribersByItem<T> = names.get(name) ?? new Map();
    names.set(name, items.set(item, (items.get(item) ?? new Set<T>()).add(subscriber)));
  }

  delete({ name, item = ALL_ITEMS, isPrefix }: Topic, subscriber: T): void {
    const names = isPrefix ? this.#prefixesByLength.get(name.length) : this.#byName;
    const items = names?.get(name);
    const subscribers = items?.get(item);
    subscribers?.delete(subscriber);
    if (subscribers?.size === 0) items?.delete(item);
    if (items?.size === 0) names?.delete(name);
    if (isPrefix && names?.size === 0) this.#prefixesByLength.delete(name.length);
  }

  /** Adds the sets of subscribers that a change affects to `affected`. The sets are live: do not modify them. */
  collect(name: string, item: number | undefined, affected: Set<ReadonlySet<T>>): void {
    collectItems(this.#byName.get(name), item, affected);
    for (const [length, prefixes] of this.#prefixesByLength)
      collectItems(prefixes.get(name.slice(0, length)), item, affected);
  }
}

function collectItems<T>(
  items: SubscribersByItem<T> | undefined,
  item: number | undefined,
  affected: Set<ReadonlySet<T>>,
): void {
  if (items === undefined) return;
  for (const subscribers of item === undefined ? items.values() : [items.get(ALL_ITEMS), items.get(item)])
    if (subscribers !== undefined) affected.add(subscribers);
}
