/** Formats a local path as a command-line argument. */
import { escapeHidden } from './format-value.js';

/** True if the path would not parse as itself without quotes, in plain or in call syntax. */
export function needsQuotes(path: string): boolean {
  return !/^[^\s,()[{"'#@-][^\s,()]*$/.test(path) || escapeHidden(path) !== path;
}

export function quotePath(path: string): string {
  return escapeHidden(JSON.stringify(path));
}

export function formatPath(path: string): string {
  return needsQuotes(path) ? quotePath(path) : path;
}
