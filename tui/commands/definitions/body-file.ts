/** Reads a local file for use as a message body, or as the JSON argument of a command. */
import { open } from 'node:fs/promises';
import { ConcordError } from '../../../protocol/errors.js';
import { LIMITS } from '../../../protocol/limits.js';
import { describeSystemError } from '../../../protocol/platform/system-error.js';
import { decodeTextFile, TextDecodingError } from '../../../protocol/util/text-decoding.js';
import { parseJson } from '../../syntax/json.js';

/** Reads at most one byte more than the message body limit. @throws ConcordError INVALID, TOO_BIG */
export async function readBodyFile(path: string): Promise<Buffer> {
  const buffer = Buffer.alloc(LIMITS.body_bytes_max + 1);
  let length = 0;
  try {
    await using file = await open(path);
    for (let readLength = -1; readLength !== 0 && length < buffer.length; length += readLength) {
      readLength = (await file.read(buffer, length, buffer.length - length, null)).bytesRead;
    }
  } catch (error) {
    throw new ConcordError('INVALID', `${path} cannot be read: ${describeSystemError(error)}`);
  }
  if (length === buffer.length) throw bodyTooBigError(`${path} is larger`);
  return buffer.subarray(0, length);
}

/** Decodes a file as a batch file, and parses it as a JSON argument. @throws ConcordError INVALID, TOO_BIG */
export async function readJsonFile(path: string): Promise<unknown> {
  const bytes = await readBodyFile(path);
  let text = '';
  try {
    text = decodeTextFile(bytes);
    return parseJson(text);
  } catch (error) {
    if (error instanceof TextDecodingError) throw new ConcordError('INVALID', `${path}, ${error.message}`);
    if (!(error instanceof ConcordError)) throw error;
    const lines = text.slice(0, Number(error.details['position'])).split('\n');
    const column = (lines.at(-1) ?? '').length + 1;
    throw new ConcordError('INVALID', `${path}, line ${lines.length}, column ${column}: ${error.message}`);
  }
}

export function bodyTooBigError(detail: string): ConcordError {
  return new ConcordError('TOO_BIG', `a message body is limited to ${LIMITS.body_bytes_max} bytes: ${detail}`);
}
