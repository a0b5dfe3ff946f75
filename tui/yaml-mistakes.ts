/** What is wrong with a YAML document before anybody looks at what it says. */
import { type Document, isAlias, isNode, visit, type YAMLError } from 'yaml';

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
