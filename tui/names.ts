/** Names of nodes and groups: how they look, their order, and a few of many. */

/** What a node or a cluster may be called where a terminal starts it. */
export const NAME_PATTERN = /^[A-Za-z][A-Za-z0-9_-]{0,31}$/;
/** The same in words. */
export const NAME_RULE_TEXT = '1 to 32 letters, digits, - or _, starting with a letter';

/** So many are told one by one; of more only the first few. */
const FULL_LIST_MAX = 4;
const ABBREVIATED_LENGTH = 2;

const collator = new Intl.Collator('en', { numeric: true });

/** The order of names with numbers in them: n2 before n10. */
export const compareNames: (a: string, b: string) => number = collator.compare;

/** Names as in a sentence: `n1`, `n1 and n2`, `n1, n2 and 7 more`. */
export function formatList(names: readonly string[]): string {
  const items =
    names.length <= FULL_LIST_MAX
      ? names
      : [...names.slice(0, ABBREVIATED_LENGTH), `${names.length - ABBREVIATED_LENGTH} more`];
  const last = items.at(-1) ?? '';
  return items.length < 2 ? last : `${items.slice(0, -1).join(', ')} and ${last}`;
}

/** Names one by one, or some of many: `s0 s3 and 9 more`. */
export function formatNames(names: readonly string[]): string {
  if (names.length <= FULL_LIST_MAX) return names.join(' ');
  return `${names.slice(0, ABBREVIATED_LENGTH).join(' ')} and ${names.length - ABBREVIATED_LENGTH} more`;
}
