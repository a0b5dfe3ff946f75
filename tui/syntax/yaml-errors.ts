/** Finds syntax errors in a YAML document, before its contents are validated. */
import { type Document, isAlias, isMap, isNode, visit, type YAMLError } from 'yaml';

export interface SourceMessage {
  readonly offset: number;
  readonly message: string;
}

export interface YamlProblem extends SourceMessage {
  /** The YAML parser's error code; null for an error that the parser does not report. */
  readonly code: YAMLError['code'] | null;
}

export function findYamlErrors(document: Document): YamlProblem[] {
  const errors = document.errors.map(({ pos: [offset], message, code }) => {
    // The parser's own message for several documents is aimed at programmers.
    const hasMultipleDocs = code === 'MULTIPLE_DOCS';
    const multipleDocsMessage =
      'the file must contain only one YAML document: remove the --- line that starts a second one';
    return { offset, message: hasMultipleDocs ? multipleDocsMessage : message, code };
  });
  return errors.length > 0 ? errors : findUndefinedAliases(document);
}

/** The parser detects undefined aliases only when it builds the values, and does not report their position. */
function findUndefinedAliases(document: Document): YamlProblem[] {
  const anchors = new Set<string>();
  const errors: YamlProblem[] = [];
  visit(document, (_, node) => {
    if (isAlias(node)) {
      if (anchors.has(node.source)) return;
      const message = `undefined YAML anchor &${node.source}; quote a string that starts with *`;
      errors.push({ offset: node.range?.[0] ?? 0, message, code: null });
    } else if (isNode(node) && node.anchor !== undefined) anchors.add(node.anchor);
  });
  return errors;
}

/** Patterns of text pasted from a web page or chat. The YAML parser would report them at a misleading position. */
const PASTE_ARTIFACTS = [
  {
    // A no-break space looks like a space, but is not a separator in YAML.
    pattern: /^[ -]*\u00A0|:\u00A0/m,
    message: 'found a no-break space (U+00A0), probably copied from a web page: replace it with a normal space',
  },
  {
    pattern: /^[ \t]*`(?=``)/m,
    message: 'found a Markdown code fence, which is not YAML: remove this line and the closing fence',
  },
  { pattern: /^[ \t]*\/(?=\/)/m, message: '// does not start a comment in YAML: use #, or remove the line' },
] as const;

/** Returns the first copy-and-paste artifact in `text`, but only if the document cannot be parsed as a map. */
export function findPasteArtifact(text: string, { errors, contents }: Document): SourceMessage | undefined {
  if (errors.length === 0 && isMap(contents)) return undefined;
  for (const { pattern, message } of PASTE_ARTIFACTS) {
    const match = pattern.exec(text);
    if (match !== null) return { offset: match.index + match[0].length - 1, message };
  }
  return undefined;
}

/** Describes a `version` other than `expected`, else null. Call it first: other versions have other fields. */
export function findVersionMismatch(value: unknown, expected: number): { found: string; advice: string } | null {
  const version = value instanceof Object && 'version' in value ? value.version : undefined;
  if (version === undefined || version === expected) return null;
  const advice =
    version === String(expected)
      ? 'write the version number without quotes'
      : `this release reads version ${expected}: use the release that the file was written for, or convert the file`;
  return { found: JSON.stringify(version), advice };
}
