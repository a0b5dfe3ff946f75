/** Converts users' values to text of bounded size, for the browser's cells and text blocks. */
import { formatCount } from '../../format/format.js';
import { formatValue, toJson } from '../../syntax/format-value.js';
import type { TextBlock } from './collection.js';

const CELL_LENGTH_MAX = 300;
export const BLOCK_LENGTH_MAX = 50_000;

/** Returns a value as one text: a string as it is, and any other value in command-line syntax. */
export function valueText(value: unknown): string {
  return typeof value === 'string' ? value : formatValue(value);
}

export function cellText(text: string): string {
  return text.length > CELL_LENGTH_MAX ? `${copyStart(text, CELL_LENGTH_MAX)}...` : text;
}

export function textBlock(title: string, text: string): TextBlock {
  if (text.length <= BLOCK_LENGTH_MAX) return { title, text };
  const extent = `first ${formatCount(BLOCK_LENGTH_MAX)} of ${formatCount(text.length)} characters`;
  return { title: `${title} (${extent})`, text: copyStart(text, BLOCK_LENGTH_MAX) };
}

/** Shows an object or array as indented JSON, unless indenting would push a part of it over the length limit. */
export function valueBlock(title: string, value: unknown): TextBlock {
  const compact = valueText(value);
  if (typeof value !== 'object' || Buffer.isBuffer(value) || compact.length > BLOCK_LENGTH_MAX)
    return textBlock(title, compact);
  const indented = JSON.stringify(toJson(value), null, 2);
  return textBlock(title, indented.length > BLOCK_LENGTH_MAX ? compact : indented);
}

/** Copies the start of a text, because a slice would keep the whole text in memory. */
function copyStart(text: string, length: number): string {
  return text.length <= length ? text : Buffer.from(text.slice(0, length)).toString();
}

/** Returns undefined unless `text` is a string of valid JSON. */
export function parseJson(text: unknown): unknown {
  try {
    return typeof text === 'string' ? JSON.parse(text) : undefined;
  } catch {
    return undefined;
  }
}
