/** Quotes text as one word of a POSIX shell. */

export function shellQuote(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}

/** Leaves a path without special characters unquoted. */
export function shellQuotePath(path: string): string {
  return /^[\w./-]+$/.test(path) ? path : shellQuote(path);
}
