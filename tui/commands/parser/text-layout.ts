/** Lays out help text in a fixed width. */

/** Wraps a paragraph at spaces. A word that is longer than `width` gets its own line. */
export function wrapParagraph(text: string, width: number): string[] {
  const lines: string[] = [];
  for (const word of text.split(' ')) {
    const line = `${lines.at(-1)} ${word}`;
    if (lines.length > 0 && line.length <= width) lines[lines.length - 1] = line;
    else lines.push(word);
  }
  return lines;
}

export function formatDefinitionList(
  rows: readonly (readonly [term: string, description: string])[],
  width: number,
  termWidth = Math.max(0, ...rows.map(([term]) => term.length)),
): string {
  const indent = termWidth + 4;
  return rows
    .map(([term, description]) => {
      const lines = wrapParagraph(description, width - indent);
      return `  ${term.padEnd(termWidth)}  ${lines.join(`\n${' '.repeat(indent)}`)}`;
    })
    .join('\n');
}
