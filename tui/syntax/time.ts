/** Parses a point in time that is typed as ISO 8601 text. */

import type { Token } from './lexer.js';
import { quoteTruncated, usageError } from './usage-error.js';

/** The offset is required, because the same command must mean the same time on every machine. */
const ISO_TIME = /^(\d{4}-\d\d-\d\d)T\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d)$/;

/** Returns ms since 1970. @throws ConcordError USAGE */
export function readTime({ text, start }: Token, name: string): number {
  const [, day] = ISO_TIME.exec(text) ?? [];
  const time = day === undefined ? Number.NaN : Date.parse(text);
  // `Date.parse` accepts a day beyond the end of its month, and continues in the next month.
  if (!Number.isNaN(time) && new Date(`${day}T00:00Z`).toISOString().startsWith(`${day}T`)) return time;
  throw usageError(
    `${name} must be an ISO 8601 time with an offset, such as 2030-01-31T08:00Z or 2030-01-31T09:00+01:00, got ${quoteTruncated(text)}`,
    start,
  );
}
