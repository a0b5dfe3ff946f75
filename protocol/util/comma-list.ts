/**
 * Splits a typed list at commas or whitespace, and ignores a trailing comma. Any other empty item is kept for the
 * caller to reject, because an unset variable in `$A,$B,$C` must not silently shorten a list of nodes.
 */
export function splitList(text: string): string[] {
  return text
    .trim()
    .replace(/\s*,$/, '')
    .split(/\s*,\s*|\s+/);
}
