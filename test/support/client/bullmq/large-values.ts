/** Values that Concord stores in chunks, and their short form for comparisons. */
import { createHash } from 'node:crypto';

const TEXT_LENGTH_MAX = 1000;

/** Returns over 1 MB of text. Its period does not divide the size of a chunk, and it has multibyte characters. */
export const largeText = (label: unknown) => `${String(label).padEnd(19, '.')}ü`.repeat(50_000);

/** Replaces each long text in a JSON value with its length and digest. */
export function abbreviate<T>(value: T): T {
  const replace = (_: string, item: unknown) =>
    typeof item === 'string' && item.length > TEXT_LENGTH_MAX
      ? `${item.length} characters ${createHash('sha1').update(item).digest('base64url')}`
      : item;
  return value === undefined ? value : JSON.parse(JSON.stringify(value, replace));
}
