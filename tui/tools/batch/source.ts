/** Maps the values of a batch file to their lines and columns, and collects the errors found in the file. */
import { type Document, isMap, isScalar, isSeq, type LineCounter, type Node } from 'yaml';
import { ConcordError } from '../../../protocol/errors.js';
import { findClosestName } from '../../syntax/closest-name.js';
import { BATCH_LIMITS } from './limits.js';

/** The line and column both start at 1. */
export interface SourceLocation {
  readonly line: number;
  readonly column: number;
}

export interface BatchError extends SourceLocation {
  readonly message: string;
}

/** The keys and indexes that lead from the root of a document to a value. */
export type ValuePath = readonly PropertyKey[];

export class BatchErrors {
  readonly #file: string;
  readonly #errors = new Map<string, BatchError>();

  constructor(file: string) {
    this.#file = file;
  }

  get isEmpty(): boolean {
    return this.#errors.size === 0;
  }

  add({ line, column }: SourceLocation, message: string): void {
    this.#errors.set(`${line}:${column} ${message}`, { line, column, message });
  }

  toError(): ConcordError {
    const all = [...this.#errors.values()].sort((a, b) => a.line - b.line || a.column - b.column);
    const [first] = all;
    const location = first === undefined ? this.#file : `${this.#file}:${first.line}:${first.column}`;
    const more = all.length > 1 ? ` (and ${all.length - 1} more)` : '';
    return new ConcordError('BAD_CONFIG', `${location}: ${first?.message ?? 'invalid batch file'}${more}`, {
      details: { file: this.#file, count: all.length, mistakes: all.slice(0, BATCH_LIMITS.reported_errors_max) },
    });
  }
}

export class BatchSource {
  readonly #text: string;
  readonly #document: Document;
  readonly #lines: LineCounter;

  constructor(text: string, document: Document, lines: LineCounter) {
    this.#text = text;
    this.#document = document;
    this.#lines = lines;
  }

  locateOffset(offset: number): SourceLocation {
    const { line, col } = this.#lines.linePos(offset);
    return { line: Math.max(1, line), column: Math.max(1, col) };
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

  /** Locates a character of the string at `path`. If the string is escaped or folded, locates its start instead. */
  locateInString(path: ValuePath, position: number): SourceLocation {
    const { node, offset } = this.#findYamlNode(path);
    if (!isScalar(node) || typeof node.value !== 'string') return this.locateOffset(offset);
    const quotes = node.type === 'QUOTE_DOUBLE' || node.type === 'QUOTE_SINGLE' ? 1 : 0;
    const start = offset + quotes;
    const isVerbatim = this.#text.startsWith(node.value, start);
    return this.locateOffset(isVerbatim ? start + position : offset);
  }

  #findYamlNode(path: ValuePath, key = false): { node: Node | null; offset: number } {
    let node = this.#document.contents as Node | null;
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
      node = next as Node;
      offset = node.range?.[0] ?? offset;
    }
    return { node, offset };
  }
}

/** The suffix of an error message that suggests the nearest of `names`, or '' if none is near. */
export function didYouMean(typed: string, names: readonly string[], format = (name: string) => name): string {
  const suggestion = findClosestName(typed, names);
  return suggestion === undefined ? '' : `; did you mean ${format(suggestion)}?`;
}
