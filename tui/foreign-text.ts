/** What a YAML file has from the page or the chat that it was copied from: the parser finds fault somewhere else then. */
import { type Document, isMap } from 'yaml';

/** Something that does not belong there, and the offset of its character. */
export interface ForeignText {
  readonly offset: number;
  readonly message: string;
}

const FOREIGN = [
  {
    // Spaces that only look like one separate nothing.
    pattern: /^[ -]*\u00A0|:\u00A0/m,
    message: 'found a no-break space (U+00A0), probably copied from a web page: replace it with a normal space',
  },
  {
    pattern: /^[ \t]*`(?=``)/m,
    message: 'found a Markdown code fence, which is not YAML: remove this line and the closing fence',
  },
  { pattern: /^[ \t]*\/(?=\/)/m, message: '// does not start a comment in YAML: use #, or remove the line' },
] as const;

/** The first of it in `text`, if the document cannot be read as a map; else undefined. */
export function foreignTextIn(text: string, { errors, contents }: Document): ForeignText | undefined {
  if (errors.length === 0 && isMap(contents)) return undefined;
  for (const { pattern, message } of FOREIGN) {
    const found = pattern.exec(text);
    if (found !== null) return { offset: found.index + found[0].length - 1, message };
  }
  return undefined;
}
