/** What is wrong with a YAML document before anybody looks at what it says. */
import { type Document, isAlias, isMap, isNode, visit, type YAMLError } from 'yaml';

/** A mistake, and the offset of the character where it stands. */
export interface YamlMistake {
  readonly offset: number;
  readonly message: string;
  /** The parser's name for it; null for one that the parser does not see. */
  readonly code: YAMLError['code'] | null;
}

/** All mistakes of a document that was parsed. */
export function yamlMistakes(document: Document): YamlMistake[] {
  const found = document.errors.map(({ pos: [offset], message, code }) => {
    // The parser gives advice to programmers.
    const isSecond = code === 'MULTIPLE_DOCS';
    const second = 'the file must contain only one YAML document: remove the --- line that starts a second one';
    return { offset, message: isSecond ? second : message, code };
  });
  return found.length > 0 ? found : lostAliases(document);
}

/** The parser notices them when the values are made, and does not say where they stand. */
function lostAliases(document: Document): YamlMistake[] {
  const anchors = new Set<string>();
  const found: YamlMistake[] = [];
  visit(document, (_, node) => {
    if (isAlias(node)) {
      if (anchors.has(node.source)) return;
      const message = `undefined YAML anchor &${node.source}; quote a string that starts with *`;
      found.push({ offset: node.range?.[0] ?? 0, message, code: null });
    } else if (isNode(node) && node.anchor !== undefined) anchors.add(node.anchor);
  });
  return found;
}

/** Text copied from a web page or a chat, for which the parser would report an error at another position. */
interface ForeignText {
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
