/** Maps the values of a batch file to their lines and columns, and collects the errors found in the file. */
import { isAlias, isMap, isScalar, isSeq, type Node } from 'yaml';
import type { FileMistake, YamlFile } from '../../../protocol/config/yaml-file.js';
import { ConcordError } from '../../../protocol/errors.js';
import { BATCH_LIMITS } from './limits.js';

/** The line and column both start at 1. */
export interface SourceLocation {
  readonly line: number;
  readonly column: number;
}

/** The keys and indexes that lead from the root of a document to a value. */
export type ValuePath = readonly PropertyKey[];

export class BatchErrors {
  readonly #errors = new Map<string, FileMistake>();

  get all(): FileMistake[] {
    return [...this.#errors.values()];
  }

  add({ line, column }: SourceLocation, message: string): void {
    this.#errors.set(`${line}:${column} ${message}`, { line, column, message });
  }

  /** Records only the first of the errors that have the same `cause`, such as the uses of one undefined name. */
  addOnce(cause: string, { line, column }: SourceLocation, message: string): void {
    if (!this.#errors.has(cause)) this.#errors.set(cause, { line, column, message });
  }
}

export function invalidBatchError(file: string, errors: readonly FileMistake[]): ConcordError {
  const all = errors.toSorted((a, b) => a.line - b.line || a.column - b.column);
  const [first] = all;
  const location = first === undefined ? file : `${file}:${first.line}:${first.column}`;
  const more = all.length > 1 ? ` (and ${all.length - 1} more)` : '';
  return new ConcordError('BAD_CONFIG', `${location}: ${first?.message ?? 'invalid batch file'}${more}`, {
    details: { file, count: all.length, mistakes: all.slice(0, BATCH_LIMITS.reported_errors_max) },
  });
}

export class BatchSource {
  readonly #text: string;
  readonly #file: YamlFile;

  constructor(text: string, file: YamlFile) {
    this.#text = text;
    this.#file = file;
  }

  locateOffset(offset: number): SourceLocation {
    return this.#file.locateOffset(offset);
  }

  /** Counts how often the file refers to the variable `name`, apart from comment lines. */
  countReferences(name: string): number {
    return this.#text.replace(/^\s*#.*/gm, '').split(`\${${name}}`).length - 1;
  }

  /** Returns the location of the value at `path`, or of the innermost part of the path that exists. */
  locate(path: ValuePath): SourceLocation {
    return this.locateOffset(this.#findYamlNode(path).offset);
  }

  has(path: ValuePath): boolean {
    return this.#findYamlNode(path).node !== null;
  }

  /** Returns the location of the last key of `path`, or of the item if its parent is a list. */
  locateKey(path: ValuePath): SourceLocation {
    return this.locateOffset(this.#findYamlNode(path, true).offset);
  }

  /** Like `locate`, but a step that an alias repeats is located at that alias, which identifies the client. */
  locateStep(path: ValuePath): SourceLocation {
    return this.locateOffset(this.#findYamlNode(path, false, false).offset);
  }

  /** Locates a character of the string at `path`. If the string has escapes, locates its start instead. */
  locateInString(path: ValuePath, position: number): SourceLocation {
    const { node, offset } = this.#findYamlNode(path);
    if (!isScalar(node) || typeof node.value !== 'string') return this.locateOffset(offset);
    const isBlock = node.type === 'BLOCK_FOLDED' || node.type === 'BLOCK_LITERAL';
    const start = isBlock ? this.#text.indexOf('\n', offset) : offset + (node.type === 'PLAIN' ? 0 : 1);
    if (this.#text.startsWith(node.value, start)) return this.locateOffset(start + position);
    // Folding lines changes only whitespace, so the other characters are counted.
    const written = [...this.#text.slice(start, node.range?.[1]).matchAll(/\S/g)];
    const before = node.value.slice(0, position).replace(/\s/g, '');
    const isUnescaped = written.every(({ 0: character }, i) => i >= before.length || character === before[i]);
    const index = (written[before.length] ?? written.at(-1))?.index;
    return this.locateOffset(isUnescaped && index !== undefined ? start + index : offset);
  }

  #findYamlNode(path: ValuePath, key = false, followsAliases = true): { node: Node | null; offset: number } {
    let node = this.#file.document.contents as Node | null;
    let offset = node?.range?.[0] ?? 0;
    for (const [i, segment] of path.entries()) {
      let next: unknown;
      if (isMap(node)) {
        const pair = node.items.find((item) => isScalar(item.key) && String(item.key.value) === String(segment));
        const wantsKey = key && i === path.length - 1;
        if (pair !== undefined && isScalar(pair.key)) offset = pair.key.range?.[0] ?? offset;
        next = wantsKey ? pair?.key : pair?.value;
      } else if (isSeq(node)) {
        next = node.items[Number(segment)];
      }
      if (next === undefined || next === null) return { node: null, offset };
      node = (followsAliases && isAlias(next) ? (next.resolve(this.#file.document) ?? next) : next) as Node;
      offset = node.range?.[0] ?? offset;
    }
    return { node, offset };
  }
}
