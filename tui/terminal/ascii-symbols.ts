/** ASCII forms of the symbols in reports and the dashboard. Each is one cell wide, so that columns stay aligned. */

const ASCII_FORMS: Readonly<Record<string, string>> = {
  '✓': '+',
  '→': '>',
  '×': 'x',
  '…': '~',
  '▇': '#',
  '─': '-',
  '│': '|',
  '┌': '+',
  '┐': '+',
  '└': '+',
  '┘': '+',
};

export function toAsciiSymbols(text: string): string {
  return text.replace(/\P{ASCII}/gu, (character) => ASCII_FORMS[character] ?? character);
}
