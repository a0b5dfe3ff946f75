/**
 * Hides painted rows from Ink, which would parse styled text character by character in every frame. Ink lays out one
 * private-use character per row, which is replaced when the frame is complete.
 */

/** The first private-use code point. External text cannot contain these, because `sanitize` replaces them. */
const PRIVATE_USE_START = 0xe000;

export class RowPlaceholders {
  #rows: { readonly text: string; readonly width: number }[] = [];

  /** Stores a painted row of `width` cells, and returns its placeholder character. */
  storeRow(text: string, width: number): string {
    this.#rows.push({ text, width });
    return String.fromCharCode(PRIVATE_USE_START + this.#rows.length - 1);
  }

  /** Replaces all placeholders in the frame with their rows, and clears the stored rows. */
  fill(frame: string): string {
    const filled = frame.split('\n').map((line) => this.#fillLine(line).trimEnd());
    this.#rows = [];
    return filled.join('\n');
  }

  #fillLine(line: string): string {
    let text = '';
    for (let at = 0; at < line.length;) {
      const row = this.#rows[line.charCodeAt(at) - PRIVATE_USE_START];
      text += row === undefined ? line[at] : row.text;
      at += row?.width ?? 1;
    }
    return text;
  }
}
