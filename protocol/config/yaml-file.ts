/** Parses a YAML or JSON file, finds its syntax errors, and locates its keys. Pure. */
import type * as Yaml from 'yaml';
import type { FileMistake } from './file-mistakes.js';

/** Callers pass the library in: only the programs bundle it, and the client library must not depend on it. */
export type YamlLibrary = Pick<
  typeof Yaml,
  'LineCounter' | 'isAlias' | 'isMap' | 'isNode' | 'isScalar' | 'isSeq' | 'parseDocument' | 'visit'
>;

/** `line` and `column` start at 1. */
export type FilePosition = Pick<FileMistake, 'line' | 'column'>;

const ALIASES_MAX = 100;

export class YamlFile {
  readonly document: Yaml.Document;
  /** If there are any, the contents of the file cannot be validated. */
  readonly errors: readonly FileMistake[];
  readonly #yaml: YamlLibrary;
  readonly #text: string;
  readonly #lines: Yaml.LineCounter;

  constructor(yaml: YamlLibrary, text: string) {
    this.#yaml = yaml;
    this.#text = text;
    this.#lines = new yaml.LineCounter();
    this.document = yaml.parseDocument(text, { lineCounter: this.#lines, prettyErrors: false, merge: true });
    this.errors = this.#findErrors();
  }

  /** Returns the contents, or else the errors of the file. */
  read(): { readonly value: unknown } | { readonly errors: readonly FileMistake[] } {
    if (this.errors.length > 0) return { errors: this.errors };
    try {
      return { value: this.document.toJS({ maxAliasCount: ALIASES_MAX }) };
    } catch (error) {
      return { errors: [{ line: 1, column: 1, message: (error as Error).message, isSyntax: true }] };
    }
  }

  locateOffset(offset: number): FilePosition {
    const { line, col } = this.#lines.linePos(offset);
    return { line: Math.max(1, line), column: Math.max(1, col) };
  }

  /** Locates the last key or list item of `path`, or the innermost part of the path that exists. */
  locateKey(path: readonly PropertyKey[]): FilePosition {
    const { isMap, isNode, isScalar, isSeq } = this.#yaml;
    let node: unknown = this.document.contents;
    let offset = 0;
    for (const segment of path) {
      if (isSeq(node)) {
        node = node.items[Number(segment)];
        if (isNode(node)) offset = node.range?.[0] ?? offset;
        continue;
      }
      if (!isMap(node)) break;
      const pair = node.items.find((item) => isScalar(item.key) && String(item.key.value) === String(segment));
      if (pair === undefined) break;
      if (isScalar(pair.key)) offset = pair.key.range?.[0] ?? offset;
      node = pair.value;
    }
    return this.locateOffset(offset);
  }

  #findErrors(): FileMistake[] {
    const { errors, contents } = this.document;
    const artifact = errors.length === 0 && this.#yaml.isMap(contents) ? undefined : this.#findPasteArtifact();
    if (artifact !== undefined) return [artifact];
    if (errors.length === 0) return this.#findUndefinedAliases();
    return errors.map((error) => ({ ...this.#describeError(error), isSyntax: true }));
  }

  /** The parser's own messages are aimed at programmers. */
  #describeError({ pos: [offset], message, code }: Yaml.YAMLError): FileMistake {
    const position = this.locateOffset(offset);
    if (code !== 'DUPLICATE_KEY') return { ...position, message: SYNTAX_MESSAGES[code] ?? `invalid YAML: ${message}` };
    const [key] = /^[^:\n]{0,64}/.exec(this.#text.slice(offset)) ?? [];
    return { ...position, message: `duplicate key ${key}: remove or rename one of the two`, isDuplicate: true };
  }

  #findPasteArtifact(): FileMistake | undefined {
    for (const { pattern, message } of PASTE_ARTIFACTS) {
      const match = pattern.exec(this.#text);
      if (match !== null)
        return { ...this.locateOffset(match.index + match[0].length - 1), message, isSyntax: true, isTraced: true };
    }
    return undefined;
  }

  /** The parser detects undefined aliases only when it builds the values, and does not report their position. */
  #findUndefinedAliases(): FileMistake[] {
    const { isAlias, isNode, visit } = this.#yaml;
    const anchors = new Set<string>();
    const errors: FileMistake[] = [];
    visit(this.document, (_, node) => {
      if (isAlias(node)) {
        if (anchors.has(node.source)) return;
        const message = `undefined YAML anchor &${node.source}; quote a string that starts with *`;
        errors.push({ ...this.locateOffset(node.range?.[0] ?? 0), message, isSyntax: true, isTraced: true });
      } else if (isNode(node) && node.anchor !== undefined) anchors.add(node.anchor);
    });
    return errors;
  }
}

const SYNTAX_MESSAGES: Partial<Record<Yaml.YAMLError['code'], string>> = {
  MULTIPLE_DOCS: 'the file must contain only one YAML document: remove the --- line that starts a second one',
  BLOCK_AS_IMPLICIT_KEY: 'invalid YAML: check the indentation, and put quotes around text that contains ": "',
  MULTILINE_IMPLICIT_KEY: 'invalid YAML: expected `key: value` or `- item`, aligned with the lines around it',
  BAD_SCALAR_START: 'YAML reserves the first character of this text: put quotes around the text',
  BAD_DQ_ESCAPE: 'a backslash starts an escape inside double quotes: use single quotes, or write \\\\',
};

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
