/** The line with which a long-running command reports an error that does not end it. */
import type { ConcordError } from '../../protocol/errors.js';
import { formatTime } from './format.js';

/** The line has a time, because the TUI keeps showing it after the command has resumed. */
export function formatRetryNotice({ code, message }: ConcordError, wall_ms: number): string {
  return `${formatTime(wall_ms)} warning ${code}: ${message}; the command keeps running`;
}
