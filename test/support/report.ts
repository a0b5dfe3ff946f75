/** The output of the test programs that do not run under mocha. */

export const print = (text: string) => void process.stdout.write(`${text}\n`);

/** Prints the description of a passed check. @throws Error if `condition` is false */
export function verify(condition: boolean, description: string): void {
  if (!condition) throw new Error(`check failed: ${description}`);
  print(`✓ ${description}`);
}

export function formatMarkdownTable(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const formatRow = (cells: readonly string[]) => `| ${cells.join(' | ')} |`;
  return [formatRow(header), `|${'---|'.repeat(header.length)}`, ...rows.map(formatRow)].join('\n');
}
