/** Parses a YAML or JSON file, finds its syntax errors, and locates its keys. Pure. */
import type * as Yaml from 'yaml';

/** Callers pass the library in: only the programs bundle it, and the client library must not depend on it. */
export type YamlLibrary = Pick<
  typeof Yaml,
  'LineCounter' | 'isAlias' | 'isMap' | 'isNode' | 'isScalar' | 'isSeq' | 'parseDocument' | 'visit'
>;

/** `line` and `column` start at 1. */
export interface FilePosition {
  readonly line: number;
  readonly column: number;
}

export interface FileMistake extends FilePosition {
  readonly message: string;
}

export function formatMistake(file: string, { line, column, message }: FileMistake): string {
  return `${file}, line ${line}, column ${column}: ${message}`;
}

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
      return { errors: [{ line: 1, column: 1, message: (error as Error).message }] };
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

  /** Returns only the first syntax error, because the parser's later errors are usually its consequences. */
  #findErrors(): FileMistake[] {
    const parserErrors = this.document.errors.toSorted((a, b) => a.pos[0] - b.pos[0]).slice(0, 1);
    const errors = [
      ...this.#findLookalikes(),
      ...parserErrors.map((error) => this.#findUnclosed(error) ?? this.#describeError(error)),
    ];
    return errors.length === 0 ? this.#findUndefinedAliases() : errors.sort((a, b) => a.line - b.line).slice(0, 1);
  }

  /** The parser's own messages are aimed at programmers. */
  #describeError({ pos: [offset], message, code }: Yaml.YAMLError): FileMistake {
    const position = this.locateOffset(this.#skipComments(offset));
    if (code === 'DUPLICATE_KEY') {
      const [key] = /^[^:\n]{0,64}/.exec(this.#text.slice(offset)) ?? [];
      return { ...position, message: `duplicate key ${key}: remove or rename one of the two` };
    }
    if (code === 'BLOCK_AS_IMPLICIT_KEY' || code === 'MULTILINE_IMPLICIT_KEY') {
      // The parser has joined the lines up to the next colon into one key.
      const { line } = this.locateOffset(offset + Math.max(0, this.#text.slice(offset).search(/^[^#\n]*:\s/m)));
      const lines = line <= position.line ? 'this line' : `lines ${position.line} to ${line}`;
      const advice = 'check the indentation, and put quotes around text that contains ": "';
      return { ...position, message: `expected \`key: value\` or \`- item\` in ${lines}: ${advice}` };
    }
    return { ...position, message: SYNTAX_MESSAGES[code] ?? `invalid YAML: ${message}` };
  }

  /** Returns the offset of the next character that is neither white space nor in a comment, else `offset`. */
  #skipComments(offset: number): number {
    return (
      offset +
      Math.max(
        0,
        this.#text
          .slice(offset)
          .replace(/#.*/g, (text) => ' '.repeat(text.length))
          .search(/\S/),
      )
    );
  }

  /** The parser reports a missing quote or bracket where it gives up, which can be the end of the file. */
  #findUnclosed(error: Yaml.YAMLError): FileMistake | undefined {
    const reported = this.#describeError(error);
    let found: FileMistake | undefined;
    this.#yaml.visit(this.document, {
      Node: (_, node) => {
        const [start, end] = node.range ?? [0, 0];
        const closer = CLOSERS[this.#text[start] ?? ''];
        const isBlock = !this.#yaml.isScalar(node) && !('flow' in node && node.flow);
        if (closer === undefined || isBlock || start > error.pos[0]) return;
        const [position, lastLine] = [this.locateOffset(start), this.locateOffset(end).line];
        const message = `the closing ${closer} is missing`;
        if (this.#text[end - 1] !== closer) found = { ...position, message };
        // The opening quote of a later line can end the text.
        else if (this.#yaml.isScalar(node) && lastLine > position.line && lastLine >= reported.line)
          found = { ...position, message: `${message}, or line ${reported.line} is invalid: ${reported.message}` };
      },
    });
    return found;
  }

  #findLookalikes(): FileMistake[] {
    const errors: FileMistake[] = [];
    this.#yaml.visit(this.document, {
      Scalar: (_, { type, range }) => {
        if (type !== 'PLAIN' || !range) return;
        for (const { pattern, message } of LOOKALIKES) {
          const index = this.#text.slice(range[0], range[1]).search(pattern);
          if (index !== -1) errors.push({ ...this.locateOffset(range[0] + index), message });
        }
      },
    });
    return errors;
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
        errors.push({ ...this.locateOffset(node.range?.[0] ?? 0), message });
      } else if (isNode(node) && node.anchor !== undefined) anchors.add(node.anchor);
    });
    return errors;
  }
}

const CLOSERS: Partial<Record<string, string>> = { '{': '}', '[': ']', '"': '"', "'": "'" };

const SYNTAX_MESSAGES: Partial<Record<Yaml.YAMLError['code'], string>> = {
  MULTIPLE_DOCS: 'the file must contain only one YAML document: remove the --- line that starts a second one',
  UNEXPECTED_TOKEN:
    'unexpected text: check the indentation, and put quotes around a value with brackets or braces, such as "[::1]:80"',
  BAD_SCALAR_START: 'YAML reserves the first character of this text: put quotes around the text',
  BAD_DQ_ESCAPE: 'a backslash starts an escape inside double quotes: use single quotes, or write \\\\',
};

/** Pasted characters that look like syntax, but that YAML reads as part of an unquoted key or value. */
const LOOKALIKES = [
  {
    pattern: /(?<![^\s:-])[\u00A0\u202F]|[\u00A0\u202F](?![^\s#])/,
    message: 'found a no-break space, probably copied from a web page: replace it with a normal space',
  },
  {
    pattern: /^[\u201C\u201D\u201E\u2018\u2019]/,
    message: 'typographic quotes are not quotes in YAML: replace them with " or \', or quote the text to keep them',
  },
  {
    pattern: /^```/,
    message: 'found a Markdown code fence, which is not YAML: remove this line and the closing fence',
  },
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
