/** The text of a batch: where in it things stand, and the mistakes found in it. */
import { type Document, isMap, isScalar, isSeq, type LineCounter, type Node } from 'yaml';
import { ConcordError } from '../../protocol/errors.js';
import { findClosestName } from '../grammar/nearest.js';
import { BATCH_LIMITS } from './limits.js';

/** A place in a file, both counted from 1. */
export interface SourceLocation {
  readonly line: number;
  readonly column: number;
}

/** Something wrong with a file. */
export interface BatchError extends SourceLocation {
  readonly message: string;
}

/** The way to a value: keys and indexes from the root. */
export type ValuePath = readonly PropertyKey[];

/** Collects the mistakes of one file, each place and message once. */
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

  /** All of them as one error: BAD_CONFIG, with `mistakes` in its details in the order of the file. */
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

/** Where the parts of a YAML or JSON document stand. */
export class BatchSource {
  readonly #text: string;
  readonly #document: Document;
  readonly #lines: LineCounter;

  constructor(text: string, document: Document, lines: LineCounter) {
    this.#text = text;
    this.#document = document;
    this.#lines = lines;
  }

  /** The place of a character. */
  locateOffset(offset: number): SourceLocation {
    const { line, col } = this.#lines.linePos(offset);
    return { line: Math.max(1, line), column: Math.max(1, col) };
  }

  /** The place of the value at `path`, or of the innermost part of the path that exists. */
  locate(path: ValuePath): SourceLocation {
    return this.locateOffset(this.#find(path).offset);
  }

  /** True when something is written at `path`. */
  has(path: ValuePath): boolean {
    return this.#find(path).node !== null;
  }

  /** The place of the key that `path` ends with; in a list, of the item. */
  locateKey(path: ValuePath): SourceLocation {
    return this.locateOffset(this.#find(path, true).offset);
  }

  /** The place of a character of the text at `path`: of the text itself where it is not written as it reads. */
  locateInString(path: ValuePath, position: number): SourceLocation {
    const { node, offset } = this.#find(path);
    if (!isScalar(node) || typeof node.value !== 'string') return this.locateOffset(offset);
    const quotes = node.type === 'QUOTE_DOUBLE' || node.type === 'QUOTE_SINGLE' ? 1 : 0;
    const start = offset + quotes;
    const isVerbatim = this.#text.startsWith(node.value, start);
    return this.locateOffset(isVerbatim ? start + position : offset);
  }

  #find(path: ValuePath, key = false): { node: Node | null; offset: number } {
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
