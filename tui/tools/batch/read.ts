/** Reads a batch from a YAML, JSON or plain-text file, and reports every error with its line and column. */
import { closeSync, openSync, readSync } from 'node:fs';
import { basename, extname } from 'node:path';
import * as yaml from 'yaml';
import type * as z from 'zod';
import { NUMERIC_SETTINGS } from '../../../protocol/config/numeric-settings.js';
import { type FileMistake, findVersionMismatch, YamlFile } from '../../../protocol/config/yaml-file.js';
import { ConcordError } from '../../../protocol/errors.js';
import { describeSystemError } from '../../../protocol/platform/system-error.js';
import { didYouMean } from '../../../protocol/util/closest-name.js';
import { decodeText, TextDecodingError } from '../../../protocol/util/text-decoding.js';
import { isBlankLine } from '../../syntax/lexer.js';
import { type Batch, STRUCTURED_EXTENSIONS } from './batch.js';
import { type CompileContext, compileBatch } from './compile.js';
import { BATCH_LIMITS } from './limits.js';
import { patchSchemaErrors } from './patch.js';
import { parsePlainBatch } from './plain-batch.js';
import { BATCH_FORMAT_VERSION, batchSchema } from './schema.js';
import { BatchErrors, BatchSource, invalidBatchError } from './source.js';
import { findFoldedSteps, findHiddenText } from './step-mistakes.js';
import { normalizeNumbers } from './yaml-numbers.js';

export interface BatchReadOptions {
  readonly set: ReadonlyMap<string, unknown>;
}

/** @throws ConcordError BAD_CONFIG with all errors in its details, or USAGE if the file cannot be read */
export function readBatch(file: string, options: BatchReadOptions): Batch {
  return parseBatch(readText(file), file, options);
}

export function parseBatch(text: string, file: string, { set }: BatchReadOptions): Batch {
  if (STRUCTURED_EXTENSIONS.includes(extname(file).toLowerCase()) || isStructuredText(text)) {
    const { batch, errors } = parseStructuredBatch(text, file, set);
    if (batch !== null && errors.length === 0) return batch;
    throw invalidBatchError(file, errors);
  }
  const [firstOverride] = set.keys();
  if (firstOverride !== undefined)
    throw new ConcordError('USAGE', `--set ${firstOverride}: a plain-text batch file has no variables`);
  const errors = new BatchErrors();
  const batch = parsePlainBatch(text, file, errors);
  if (errors.all.length > 0) throw invalidBatchError(file, errors.all);
  return batch;
}

/** Detects YAML or JSON from the first line, because Windows may hide the `.txt` of a file named `b.yaml.txt`. */
function isStructuredText(text: string): boolean {
  const first = text.split('\n').find((line) => !isBlankLine(line)) ?? '';
  return /^\s*(?:---\s*$|\{)/.test(first) || Object.hasOwn(batchSchema.shape, /^\s*(\w+)\s*:/.exec(first)?.[1] ?? '');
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
    return decodeText(buffer.subarray(0, length));
  } catch (error) {
    if (!(error instanceof TextDecodingError)) throw error;
    throw invalidBatchError(file, [{ line: error.line, column: error.column, message: error.problem }]);
  }
}

function parseStructuredBatch(
  text: string,
  file: string,
  overrides: ReadonlyMap<string, unknown>,
): { readonly batch: Batch | null; readonly errors: readonly FileMistake[] } {
  const parsed = new YamlFile(yaml, text);
  const syntaxErrors = parsed.errors.length > 0 ? parsed.errors : findFoldedSteps(parsed, text);
  if (syntaxErrors.length > 0) return { batch: null, errors: syntaxErrors };
  const source = new BatchSource(text, parsed);
  const errors = new BatchErrors();
  const numberErrors = normalizeNumbers(parsed.document, extname(file).toLowerCase() === '.json');
  for (const { offset, message } of [...numberErrors, ...findHiddenText(parsed, text)])
    errors.add(source.locateOffset(offset), message);
  const contents = parsed.read();
  if ('errors' in contents) return { batch: null, errors: contents.errors };
  const context = { file, defaultName: basename(file, extname(file)), source, overrides, errors };
  const batch = compileContents(contents.value, context);
  return { batch, errors: errors.all };
}

function compileContents(value: unknown, context: Omit<CompileContext, 'hasDroppedParts'>): Batch | null {
  const { source, errors } = context;
  // Check the version first, so that a file in another format version is not validated against the wrong rules.
  const mismatch = findVersionMismatch(value, BATCH_FORMAT_VERSION);
  if (mismatch !== null) {
    errors.add(source.locate(['version']), `unsupported batch file version ${mismatch.found}; ${mismatch.advice}`);
    return null;
  }
  const result = batchSchema.safeParse(value);
  if (result.success) return compileBatch(result.data, { ...context, hasDroppedParts: false });
  // A misspelled key comes before the error that the correct key is missing, if both have the same position.
  const rankOf = ({ code }: z.core.$ZodIssue) => Number(code !== 'unrecognized_keys');
  for (const issue of result.error.issues.toSorted((a, b) => rankOf(a) - rankOf(b))) addIssue(issue, source, errors);
  const repaired = patchSchemaErrors(value, result.error.issues);
  return repaired && compileBatch(repaired.raw, { ...context, hasDroppedParts: repaired.hasDroppedParts });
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
  if (path.length === 2 && path[0] === 'temp' && !Object.hasOwn(batchSchema.shape, key))
    return (
      didYouMean(key, ['nodes', ...NUMERIC_SETTINGS.keys()]) || ': `temp` accepts `nodes` and the numeric node settings'
    );
  if (NUMERIC_SETTINGS.has(key)) return ': a node setting belongs in `temp`';
  if (key === 'timeout') return ': add --timeout 5s to the command instead';
  if (KNOWN_KEYS.includes(key)) return ': it is valid only in another part of the file';
  return didYouMean(key, KNOWN_KEYS);
}

const CONDITION_KEYS = ['error', 'empty', 'field', 'equals', 'not', 'match', 'in', 'above', 'below', 'all'];
const KNOWN_KEYS = [
  ...Object.keys(batchSchema.shape),
  ...['outage', 'durability', 'size', 'count', 'ttl', 'nodes', 'env', 'exits'],
  ...['run', 'do', 'barrier', 'sleep', 'vanish', 'expect', 'capture', 'within', 'as', 'repeat', 'pace'],
];
