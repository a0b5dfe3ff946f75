/** Validates, sorts and formats the names of nodes and Raft groups. */

export const NAME_PATTERN = /^[A-Za-z][A-Za-z0-9_-]{0,31}$/;
export const NAME_RULE_TEXT = '1 to 32 letters, digits, - or _, starting with a letter';

/** A list of more names than this is abbreviated to the first few and a count. */
const UNABBREVIATED_NAMES_MAX = 4;
const ABBREVIATED_LIST_LENGTH = 2;

const collator = new Intl.Collator('en', { numeric: true });

export const compareNames: (a: string, b: string) => number = collator.compare;

/** Formats names for a sentence: `n1`, `n1 and n2`, `n1, n2 and 7 more`. */
export function formatList(names: readonly string[]): string {
  const items =
    names.length <= UNABBREVIATED_NAMES_MAX
      ? names
      : [...names.slice(0, ABBREVIATED_LIST_LENGTH), `${names.length - ABBREVIATED_LIST_LENGTH} more`];
  const last = items.at(-1) ?? '';
  return items.length < 2 ? last : `${items.slice(0, -1).join(', ')} and ${last}`;
}

/** Joins names with spaces, and abbreviates a long list: `s0 s3 and 9 more`. */
export function formatNames(names: readonly string[]): string {
  if (names.length <= UNABBREVIATED_NAMES_MAX) return names.join(' ');
  return `${names.slice(0, ABBREVIATED_LIST_LENGTH).join(' ')} and ${names.length - ABBREVIATED_LIST_LENGTH} more`;
}
