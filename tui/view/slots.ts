/**
 * Rows that Ink places and never sees: it takes styled text apart letter by letter, in every frame. A letter that nobody can type stands for
 * each row until the frame is whole.
 */

/** The first of the private letters of Unicode: text from outside has none of them, they are made safe. */
const PRIVATE_USE_START = 0xe000;

export class RowPlaceholders {
  #rows: { readonly text: string; readonly width: number }[] = [];

  /** Takes a row of `width` cells, painted; gives what stands for it. */
  put(text: string, width: number): string {
    this.#rows.push({ text, width });
    return String.fromCharCode(PRIVATE_USE_START + this.#rows.length - 1);
  }

  /** The frame with all rows in their places. They are forgotten. */
  fill(frame: string): string {
    const filled = frame.split('\n').map((line) => this.#fillLine(line).trimEnd());
    this.#rows = [];
    return filled.join('\n');
  }

  #fillLine(line: string): string {
    let text = '';
    for (let at = 0; at < line.length; ) {
      const row = this.#rows[line.charCodeAt(at) - PRIVATE_USE_START];
      text += row === undefined ? line[at] : row.text;
      at += row?.width ?? 1;
    }
    return text;
  }
}
