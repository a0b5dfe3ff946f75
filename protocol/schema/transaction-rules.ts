/** The rules for the names in a transaction, which both the client library and the shard check. */
import { KEY_NAMING } from './services/cache.js';
import { DEFAULT_QUEUE, QUEUE_NAMING } from './services/queues/queue-model.js';
import type { Transaction } from './services/transactions.js';
import { hashedPart, suggestTaggedNames } from './shards.js';

/** Returns why a transaction that is routed by `firstName` is invalid, or undefined if it is valid. */
export function findTransactionProblem(
  firstName: string,
  { checks, writes, acks, jobs }: Transaction,
): string | undefined {
  const keys = [...checks, ...writes].map(([key]) => key);
  const queues = [...new Set([...acks, ...jobs].map(([queue]) => queue || DEFAULT_QUEUE))];
  if (!keys.every(KEY_NAMING.isValid)) return KEY_NAMING.rule;
  if (!queues.every(QUEUE_NAMING.isValid)) return QUEUE_NAMING.rule;
  const stray = [...keys, ...queues].find((name) => hashedPart(name) !== hashedPart(firstName));
  if (stray !== undefined)
    return `the keys and queues of a transaction must share a {tag}, which keeps them in one shard, but ${firstName} and ${stray} do not: use names such as ${suggestTaggedNames(firstName, stray, 'tag')}`;
  const rewritten = findRepeated(writes.map(([key]) => key));
  if (rewritten !== undefined) return `a transaction can write or delete a key only once, but has ${rewritten} twice`;
  const reacked = findRepeated(acks.map(([queue, id]) => `message ${id} of queue ${queue || DEFAULT_QUEUE}`));
  return reacked && `a transaction can acknowledge a message only once, but has ${reacked} twice`;
}

function findRepeated(items: readonly string[]): string | undefined {
  const seen = new Set<string>();
  return items.find((item) => seen.size === seen.add(item).size);
}
