/** Detects settings that contain uninterpreted shell syntax, and formats values so that they can be pasted. */
import { splitList } from '../util/comma-list.js';

/** Removes surrounding whitespace and one pair of quotes, both of which an env file can leave in a value. */
export function unquote(text: string): string {
  return text.trim().replace(/^(["'])(.*)\1$/, '$2');
}

/** Describes any stray quotes, whitespace or control characters in a value. Returns null if there are none. */
export function findStrayText(text: string): string | null {
  const quoted = JSON.stringify(text);
  if (text.includes('\r')) return `${quoted} contains a carriage return; save the file with LF line endings`;
  if (/\p{Cc}/u.test(text)) return `${quoted} contains a control character; remove it`;
  if (text !== text.trim()) return `${quoted} begins or ends with a space; remove it`;
  if (/^["'\u201C\u201D\u2018\u2019]|["\u201D]$/.test(text))
    return `the quotes in ${text} are part of the value; remove them`;
  return null;
}

/** Describes an unexpanded `~` or variable, or other stray text, in a path. Returns null if there is none. */
export function findStrayPathText(path: string): string | null {
  if (path.startsWith('~')) return `the ~ in ${JSON.stringify(path)} is not expanded; write the absolute path`;
  if (/^\$|\$\{/.test(path)) return `the variable in ${JSON.stringify(path)} is not expanded; write the absolute path`;
  return findStrayText(path);
}

/** Splits `n1=host:port,n2=host:port` into its pairs, which can have spaces around the `=`. */
export function splitPeers(text: string): string[] {
  return splitList(text.replace(/\s*=\s*/g, '='));
}

/** Returns the end of an error about a value in a YAML or JSON file that must be text; '' if quotes would not help. */
export function adviseQuotes(value: unknown): string {
  const type = typeof value;
  return type === 'number' || type === 'boolean' ? `; put the value in quotes, or it is read as a ${type}` : '';
}

/** Quotes a string unless YAML and the shell both read it literally. An IPv6 address, for example, needs quotes. */
export function quoteForPasting(text: string): string {
  const isPlain = /^[\w/][\w/.,:=@+-]*$/.test(text) && !text.endsWith(':');
  const isOtherType = /^(true|false|null)$/i.test(text) || !Number.isNaN(Number(text));
  return isPlain && !isOtherType ? text : `'${text.replaceAll("'", "''")}'`;
}
