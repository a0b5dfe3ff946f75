/**
 * Access to plain objects whose keys are chosen by users: names of queues and nodes, or the keys of a decoded value.
 * Such objects pass through JSON, MessagePack and spreads, so they always have a prototype. `record[name]` would find
 * its members, such as `constructor`, and `record[name] = value` would replace it if the name is `__proto__`.
 *
 * Read with `ownValue`. Build with `Object.fromEntries` or `{ ...record, [name]: value }`, which are safe for any name.
 * Prefer a `Map` for data that is never serialized.
 */

export function ownValue<V>(record: Readonly<Record<string, V>> | undefined, key: string): V | undefined {
  return record !== undefined && Object.hasOwn(record, key) ? record[key] : undefined;
}
