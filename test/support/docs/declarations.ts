/**
 * Reads the exports of a module from the `.d.ts` files that the compiler emits. TypeScript 7 has no stable JavaScript
 * API, but its output is regular: each declaration and member starts a line, and is indented by four spaces per level.
 */
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** A top-level declaration, or a member of one at any depth. */
export interface Declaration {
  readonly name: string;
  /** The declaration on one line, without comments. */
  readonly signature: string;
  /** The doc comment on one line, including its tags; '' if there is none. */
  readonly doc: string;
  /** The members of an interface or class, or the fields of the object types that the signature contains. */
  readonly members: readonly Declaration[];
}

export interface ExportedDeclaration extends Declaration {
  /** The `.d.ts` file that contains the declaration. */
  readonly file: string;
}

const INDENT = '    ';
const TOP_LEVEL_NAME_PATTERN = /^export (?:declare )?(?:interface|type|class|function|const) (\w+)/;
const MEMBER_NAME_PATTERN = /^(?:readonly |get |static )*([\w$]+|\[[\w.]+\])[?:(< ]/;
/** The body of a mapped type, whose members are documented in the type that it maps. */
const MAPPED_MEMBER_PATTERN = /^(?:readonly )?\[\w+ in /;
const REEXPORT_PATTERN = /^export (?:type )?(?:\*|\{(.*)\}) from '(.*)\.js';$/;

/**
 * Returns all exports of a `.d.ts` file, including re-exports.
 * @throws Error if the file has unsupported syntax
 */
export function readExports(file: string): ExportedDeclaration[] {
  return splitBlocks(readFileSync(file, 'utf8').split('\n')).flatMap((block) => {
    const [firstLine = ''] = block.lines;
    if (!firstLine.startsWith('export ') || firstLine === 'export {};') return [];
    const [, list, from] = REEXPORT_PATTERN.exec(firstLine) ?? [];
    if (from === undefined) return [{ ...parseBlock(block, TOP_LEVEL_NAME_PATTERN), file }];
    const all = readExports(join(dirname(file), `${from}.d.ts`));
    if (list === undefined) return all;
    return list.split(',').map((item) => {
      const declaration = all.find(({ name }) => name === item.trim().replace(/^type /, ''));
      if (declaration === undefined) throw new Error(`${file}: cannot resolve the export ${item.trim()}`);
      return declaration;
    });
  });
}

/** A line that is not indented, the lines that continue it, and the doc comment before it. */
interface DeclarationBlock {
  readonly doc: string;
  readonly lines: string[];
}

function splitBlocks(lines: readonly string[]): DeclarationBlock[] {
  const blocks: DeclarationBlock[] = [];
  let comment: string[] = [];
  for (const line of lines) {
    if (line.startsWith('/*')) comment = [line];
    else if (line.startsWith(' *')) comment.push(line);
    else if (/^[ }]/.test(line)) blocks.at(-1)?.lines.push(line);
    else if (line !== '') {
      blocks.push({ doc: unwrapComment(comment), lines: [line] });
      comment = [];
    }
  }
  return blocks;
}

/** Returns the text of a doc comment, with each paragraph and list item on one line. */
function unwrapComment(lines: readonly string[]): string {
  const text = lines.map((line) => line.replace(/\*\/$/, '').replace(/^(\/\*\*| \*)/, '')).join('\n');
  const unwrapParagraph = (paragraph: string) =>
    paragraph
      .split(/\n(?= - )/)
      .map(collapseWhitespace)
      .join('\n');
  return text.trim().split('\n\n').map(unwrapParagraph).join('\n\n');
}

function parseBlock({ doc, lines }: DeclarationBlock, namePattern: RegExp): Declaration {
  const [firstLine = ''] = lines;
  const [, name] = namePattern.exec(firstLine) ?? [];
  if (name === undefined) throw new Error(`cannot parse the declaration ${firstLine}`);
  const nested = lines.filter((line) => line.startsWith(INDENT)).map((line) => line.slice(INDENT.length));
  const signature = collapseWhitespace(lines.join(' ').replace(/\/\*\*.*?\*\//g, ''))
    .replace(/^export (declare )?|readonly (?=\w+\??:)|;(?= \}|$)/g, '')
    .replaceAll('"', "'");
  const members = splitBlocks(nested).filter(({ lines: [line = ''] }) => !MAPPED_MEMBER_PATTERN.test(line));
  return { name, signature, doc, members: members.map((block) => parseBlock(block, MEMBER_NAME_PATTERN)) };
}

function collapseWhitespace(text: string): string {
  return text.replace(/\s+/g, ' ').trim();
}
