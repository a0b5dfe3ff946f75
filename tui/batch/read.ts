/** A batch from its file: YAML, JSON, or plain text with one command a line. Every mistake is told with its line and column. */
import { closeSync, openSync, readSync } from 'node:fs';
import { basename, extname } from 'node:path';
import { LineCounter, parseDocument } from 'yaml';
import type * as z from 'zod';
import { ConcordError } from '../../protocol/errors.js';
import { describeSystemError } from '../../protocol/system-message.js';
import { decodeTextFile, TextDecodingError } from '../../protocol/text.js';
import { isBlank } from '../grammar/lex.js';
import { findPasteArtifact, findVersionMismatch, findYamlErrors, type YamlProblem } from '../yaml-mistakes.js';
import type { Batch } from './batch.js';
import { compile } from './compile.js';
import { BATCH_LIMITS } from './limits.js';
import { linesBatch } from './lines-batch.js';
import { patched } from './patch.js';
import { BATCH_VERSION, batchSchema } from './schema.js';
import { didYouMean, Mistakes, Source } from './source.js';
import { readNumbers } from './yaml-numbers.js';

/** What is told besides the file. */
export interface ReadOptions {
  /** Values of variables in place of the file's. */
  readonly set: ReadonlyMap<string, unknown>;
}

const STRUCTURED = ['.yaml', '.yml', '.json'];

/** Reads a batch. @throws ConcordError BAD_CONFIG with all mistakes in its details, USAGE when there is no such file */
export function readBatch(file: string, options: ReadOptions): Batch {
  return parseBatch(readText(file), file, options);
}

/** As `readBatch`, of a text that was read already. */
export function parseBatch(text: string, file: string, { set }: ReadOptions): Batch {
  const mistakes = new Mistakes(file);
  const isStructured = STRUCTURED.includes(extname(file).toLowerCase()) || isStructuredText(text);
  const batch = isStructured ? structured(text, file, set, mistakes) : linesBatch(text, file, mistakes);
  const [given] = set.keys();
  if (!isStructured && given !== undefined)
    throw new ConcordError('USAGE', `--set ${given}: a plain-text batch file has no variables`);
  if (batch === null || !mistakes.none) throw mistakes.error();
  return batch;
}

/** No command begins so: it is a batch that Windows calls b.yaml.txt, and shows without its last ending. */
function isStructuredText(text: string): boolean {
  return /^\s*(?:version\s*:|---\s*$|\{)/.test(text.split('\n').find((line) => !isBlank(line)) ?? '');
}

function readText(file: string): string {
  const buffer = Buffer.alloc(BATCH_LIMITS.file_bytes_max + 1);
  let length = 0;
  try {
    const descriptor = openSync(file, 'r');
    try {
      for (let read = -1; read !== 0 && length < buffer.length; length += read)
        read = readSync(descriptor, buffer, length, buffer.length - length, null);
    } finally {
      closeSync(descriptor);
    }
  } catch (error) {
    throw new ConcordError('USAGE', `cannot read ${file}: ${describeSystemError(error)}`);
  }
  if (length === buffer.length)
    throw new ConcordError(
      'BAD_CONFIG',
      `${file} exceeds the maximum batch file size of ${BATCH_LIMITS.file_bytes_max} bytes`,
    );
  try {
    return decodeTextFile(buffer.subarray(0, length));
  } catch (error) {
    if (!(error instanceof TextDecodingError)) throw error;
    const mistakes = new Mistakes(file);
    mistakes.add(error, error.problem);
    throw mistakes.error();
  }
}

function structured(text: string, file: string, set: ReadonlyMap<string, unknown>, mistakes: Mistakes): Batch | null {
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines, prettyErrors: false, merge: true });
  const source = new Source(text, document, lines);
  const foreign = findPasteArtifact(text, document);
  if (foreign !== undefined) {
    mistakes.add(source.at(foreign.offset), foreign.message);
    return null;
  }
  for (const { offset, message, code } of findYamlErrors(document))
    mistakes.add(source.at(offset), `${message}${adviceOn(code)}`);
  if (!mistakes.none) return null;
  const numbers = readNumbers(document, extname(file).toLowerCase() === '.json');
  for (const { offset, message } of numbers.mistakes) mistakes.add(source.at(offset), message);
  const notes = numbers.notes.map(({ offset, message }) => {
    const { line, column } = source.at(offset);
    return `${file}:${line}:${column}: ${message}`;
  });

  let value: unknown;
  try {
    value = document.toJS({ maxAliasCount: 100 });
  } catch (error) {
    mistakes.add(source.at(0), (error as Error).message);
    return null;
  }
  // A file of another version is told so before the rest is judged by rules that are not its own.
  const mismatch = findVersionMismatch(value, BATCH_VERSION);
  if (mismatch !== null) {
    mistakes.add(source.of(['version']), `unsupported batch file version ${mismatch.found}; ${mismatch.advice}`);
    return null;
  }
  const name = basename(file, extname(file));
  const result = batchSchema.safeParse(value);
  if (result.success)
    return { ...compile(result.data, { file, name, source, set, mistakes, lacksSteps: false }), notes };
  for (const issue of result.error.issues) addIssue(issue, source, mistakes);
  const rest = patched(value, result.error.issues);
  return rest && compile(rest.raw, { file, name, source, set, mistakes, lacksSteps: rest.steps });
}

function adviceOn(code: YamlProblem['code']): string {
  if (code === 'BLOCK_AS_IMPLICIT_KEY' || code === 'MULTILINE_IMPLICIT_KEY')
    return '; put quotes around a command that contains ": "';
  if (code === 'MISSING_CHAR' || code === 'UNEXPECTED_TOKEN') return '; put quotes around a command inside [ ] or { }';
  return '';
}

function addIssue(issue: z.core.$ZodIssue, source: Source, mistakes: Mistakes): void {
  if (issue.code === 'unrecognized_keys') {
    for (const key of issue.keys) {
      const path = [...issue.path, key];
      mistakes.add(source.ofKey(path), `unexpected key ${key}${meant(key, path)}`);
    }
    return;
  }
  const name = issue.path.findLast((step) => typeof step === 'string');
  if (issue.code === 'custom' && issue.params?.['isKey'] === true) {
    mistakes.add(source.ofKey(issue.path), issue.message);
  } else if (issue.path.length === 0) {
    mistakes.add(source.at(0), 'expected a batch file with `version: 1` and either `steps` or `clients`');
  } else if (issue.code === 'invalid_value' && issue.path.length === 1 && name === 'version') {
    mistakes.add(source.at(0), 'the format version is missing: add `version: 1`');
  } else if (issue.code === 'invalid_type' && issue.input === undefined && !source.has(issue.path)) {
    mistakes.add(source.of(issue.path), `required key ${String(name)} is missing`);
  } else {
    mistakes.add(source.of(issue.path), issue.message);
  }
}

/** What was perhaps meant by a key that is not known. */
function meant(key: string, path: readonly PropertyKey[]): string {
  if (path.slice(0, -1).includes('expect')) {
    // Of two letters, such as id, nothing can be guessed.
    const advice = key.length < 3 ? '' : didYouMean(key, CONDITION_KEYS);
    return advice || '; to expect an object, write equals: { ... }';
  }
  if (key === 'timeout') return ': add --timeout 5s to the command instead';
  if (STEP_KEYS.includes(key)) return ': it is valid only in another part of the file';
  return didYouMean(key, STEP_KEYS);
}

const CONDITION_KEYS = ['error', 'empty', 'field', 'equals', 'not', 'match', 'in', 'above', 'below', 'all'];
const STEP_KEYS = [
  ...Object.keys(batchSchema.shape),
  ...['outage', 'durability', 'size', 'count', 'ttl', 'nodes'],
  ...['run', 'do', 'barrier', 'sleep', 'vanish', 'expect', 'capture', 'within', 'as', 'repeat', 'pace'],
];
