/** Keeps the texts of `compact --absent`, which are data that must be erased, out of everything that is stored. */

/** Replaces the rest of a command line from its first `--absent`. That also works if the line does not parse. */
export function redactAbsentTexts(line: string): string {
  return line.replace(/(?<=\s)--absent\b.*/s, '--absent REDACTED');
}
