/** Reads a batch from a YAML, JSON or plain-text file, and reports every error with its line and column. */
import { closeSync, openSync, readSync } from 'node:fs';
import { basename, extname } from 'node:path';
import { LineCounter, parseDocument } from 'yaml';
import type * as z from 'zod';
import { ConcordError } from '../../../protocol/errors.js';
import { describeSystemError } from '../../../protocol/platform/system-error.js';
import { decodeTextFile, TextDecodingError } from '../../../protocol/util/text-decoding.js';
import { isBlankLine } from '../../syntax/lexer.js';
import { findPasteArtifact, findVersionMismatch, findYamlErrors, type YamlProblem } from '../../syntax/yaml-errors.js';
import type { Batch } from './batch.js';
import { compileBatch } from './compile.js';
import { BATCH_LIMITS } from './limits.js';
import { patchSchemaErrors } from './patch.js';
import { parsePlainBatch } from './plain-batch.js';
import { BATCH_FORMAT_VERSION, batchSchema } from './schema.js';
import { BatchErrors, BatchSource, didYouMean } from './source.js';
import { normalizeNumbers } from './yaml-numbers.js';

export interface BatchReadOptions {
  readonly set: ReadonlyMap<string, unknown>;
}

const STRUCTURED_EXTENSIONS = ['.yaml', '.yml', '.json'];

/** @throws ConcordError BAD_CONFIG with all errors in its details, or USAGE if the file cannot be read */
export function readBatch(file: string, options: BatchReadOptions): Batch {
  return parseBatch(readText(file), file, options);
}

export function parseBatch(text: string, file: string, { set }: BatchReadOptions): Batch {
  const errors = new BatchErrors(file);
  const isStructured = STRUCTURED_EXTENSIONS.includes(extname(file).toLowerCase()) || isStructuredText(text);
  const batch = isStructured ? parseStructuredBatch(text, file, set, errors) : parsePlainBatch(text, file, errors);
  const [firstOverride] = set.keys();
  if (!isStructured && firstOverride !== undefined)
    throw new ConcordError('USAGE', `--set ${firstOverride}: a plain-text batch file has no variables`);
  if (batch === null || !errors.isEmpty) throw errors.toError();
  return batch;
}

/** Detects YAML or JSON from the first line, because Windows may hide the `.txt` of a file named `b.yaml.txt`. */
function isStructuredText(text: string): boolean {
  return /^\s*(?:version\s*:|---\s*$|\{)/.test(text.split('\n').find((line) => !isBlankLine(line)) ?? '');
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
    const errors = new BatchErrors(file);
    errors.add(error, error.problem);
    throw errors.toError();
  }
}

function parseStructuredBatch(
  text: string,
  file: string,
  overrides: ReadonlyMap<string, unknown>,
  errors: BatchErrors,
): Batch | null {
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines, prettyErrors: false, merge: true });
  const source = new BatchSource(text, document, lines);
  const artifact = findPasteArtifact(text, document);
  if (artifact !== undefined) {
    errors.add(source.locateOffset(artifact.offset), artifact.message);
    return null;
  }
  for (const { offset, message, code } of findYamlErrors(document))
    errors.add(source.locateOffset(offset), `${message}${suggestYamlFix(code)}`);
  if (!errors.isEmpty) return null;
  const numbers = normalizeNumbers(document, extname(file).toLowerCase() === '.json');
  for (const { offset, message } of numbers.errors) errors.add(source.locateOffset(offset), message);
  const notes = numbers.notes.map(({ offset, message }) => {
    const { line, column } = source.locateOffset(offset);
    return `${file}:${line}:${column}: ${message}`;
  });

  let value: unknown;
  try {
    value = document.toJS({ maxAliasCount: 100 });
  } catch (error) {
    errors.add(source.locateOffset(0), (error as Error).message);
    return null;
  }
  // Check the version first, so that a file in another format version is not validated against the wrong rules.
  const mismatch = findVersionMismatch(value, BATCH_FORMAT_VERSION);
  if (mismatch !== null) {
    errors.add(source.locate(['version']), `unsupported batch file version ${mismatch.found}; ${mismatch.advice}`);
    return null;
  }
  const context = { file, defaultName: basename(file, extname(file)), source, overrides, errors };
  const result = batchSchema.safeParse(value);
  if (result.success) return { ...compileBatch(result.data, { ...context, hasDroppedSteps: false }), notes };
  for (const issue of result.error.issues) addIssue(issue, source, errors);
  const repaired = patchSchemaErrors(value, result.error.issues);
  return repaired && compileBatch(repaired.raw, { ...context, hasDroppedSteps: repaired.hasDroppedSteps });
}

function suggestYamlFix(code: YamlProblem['code']): string {
  if (code === 'BLOCK_AS_IMPLICIT_KEY' || code === 'MULTILINE_IMPLICIT_KEY')
    return '; put quotes around a command that contains ": "';
  if (code === 'MISSING_CHAR' || code === 'UNEXPECTED_TOKEN') return '; put quotes around a command inside [ ] or { }';
  return '';
}

function addIssue(issue: z.core.$ZodIssue, source: BatchSource, errors: BatchErrors): void {
  if (issue.code === 'unrecognized_keys') {
    for (const key of issue.keys) {
      const path = [...issue.path, key];
      errors.add(source.locateKey(path), `unexpected key ${key}${hintForUnknownKey(key, path)}`);
    }
    return;
  }
  const name = issue.path.findLast((segment) => typeof segment === 'string');
  if (issue.code === 'custom' && issue.params?.['isKey'] === true) {
    errors.add(source.locateKey(issue.path), issue.message);
  } else if (issue.path.length === 0) {
    errors.add(source.locateOffset(0), 'expected a batch file with `version: 1` and either `steps` or `clients`');
  } else if (issue.code === 'invalid_value' && issue.path.length === 1 && name === 'version') {
    errors.add(source.locateOffset(0), 'the format version is missing: add `version: 1`');
  } else if (issue.code === 'invalid_type' && issue.input === undefined && !source.has(issue.path)) {
    errors.add(source.locate(issue.path), `required key ${String(name)} is missing`);
  } else {
    errors.add(source.locate(issue.path), issue.message);
  }
}

function hintForUnknownKey(key: string, path: readonly PropertyKey[]): string {
  if (path.slice(0, -1).includes('expect')) {
    // A key of fewer than three characters, such as `id`, is too short for a useful suggestion.
    const advice = key.length < 3 ? '' : didYouMean(key, CONDITION_KEYS);
    return advice || '; to expect an object, write equals: { ... }';
  }
  if (key === 'timeout') return ': add --timeout 5s to the command instead';
  if (KNOWN_KEYS.includes(key)) return ': it is valid only in another part of the file';
  return didYouMean(key, KNOWN_KEYS);
}

const CONDITION_KEYS = ['error', 'empty', 'field', 'equals', 'not', 'match', 'in', 'above', 'below', 'all'];
const KNOWN_KEYS = [
  ...Object.keys(batchSchema.shape),
  ...['outage', 'durability', 'size', 'count', 'ttl', 'nodes'],
  ...['run', 'do', 'barrier', 'sleep', 'vanish', 'expect', 'capture', 'within', 'as', 'repeat', 'pace'],
];
