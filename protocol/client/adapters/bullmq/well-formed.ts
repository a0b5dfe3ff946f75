/**
 * Replaces unpaired surrogates, which the protocol rejects. Redis stores them as U+FFFD, except in JSON that BullMQ has
 * serialized.
 */

/** Returns any value other than a string unchanged. */
export function toWellFormed<T>(value: T): T {
  return typeof value === 'string' ? (value.toWellFormed() as T) : value;
}

/** Serializes options, which reach Redis as MessagePack. `JSON.stringify` escapes only unpaired surrogates. */
export function toOptionsJson(options: object): string {
  const json = JSON.stringify(options);
  return json?.includes('\\ud') ? JSON.stringify(options, (_, value) => toWellFormed(value)) : json;
}

export function toTextFields(fields: object): Record<string, string> {
  return Object.fromEntries(Object.entries(fields).map((entry) => entry.map((part) => toWellFormed(String(part)))));
}
