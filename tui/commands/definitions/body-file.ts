/** Reads a local file for use as a message body, or as the JSON argument of a command. */
import { open } from 'node:fs/promises';
import { ConcordError } from '../../../protocol/errors.js';
import { isPipedInput } from '../../../protocol/platform/standard-paths.js';
import { describeSystemError } from '../../../protocol/platform/system-error.js';
import { JOB_CHUNK_SERVICE } from '../../../protocol/schema/services/queues/job-chunks.js';
import { decodeText, TextDecodingError } from '../../../protocol/util/text-decoding.js';
import type { CommandCall } from '../../connection/command-call.js';
import { parseJson } from '../../syntax/json.js';
import { isBullMQ } from './queues/bullmq-queues.js';

const BYTES_MAX = JOB_CHUNK_SERVICE.limits.chunked_value_bytes_max.value;

/** Reads at most one byte more than the message body limit. @throws ConcordError INVALID, TOO_BIG */
export async function readBodyFile(path: string, call?: CommandCall): Promise<Buffer> {
  const buffer = Buffer.alloc(BYTES_MAX + 1);
  let length = 0;
  try {
    await using file = await open(path);
    for (let readLength = -1; readLength !== 0 && length < buffer.length; length += readLength) {
      readLength = (await file.read(buffer, length, buffer.length - length, null)).bytesRead;
    }
  } catch (error) {
    throw new ConcordError('INVALID', `${path} cannot be read: ${describeSystemError(error)}`);
  }
  if (length === buffer.length) throw new ConcordError('TOO_BIG', `${path} exceeds ${BYTES_MAX >> 20} MiB`);
  if (length === 0 && isPipedInput(path))
    throw new ConcordError('INVALID', `nothing was done, because ${path} is empty: check the program that writes it`);
  if (call !== undefined) call.uploadBytes = length;
  return buffer.subarray(0, length);
}

export async function readJobFile(queue: string, path: string, call: CommandCall): Promise<unknown> {
  return (await isBullMQ(queue, call)) ? await readJsonFile(path, call) : await readBodyFile(path, call);
}

/** Decodes a file as a batch file, and parses it as a JSON argument. @throws ConcordError INVALID, TOO_BIG */
export async function readJsonFile(path: string, call?: CommandCall): Promise<unknown> {
  const bytes = await readBodyFile(path, call);
  let text = '';
  try {
    text = decodeText(bytes);
    return parseJson(text);
  } catch (error) {
    if (error instanceof TextDecodingError) throw new ConcordError('INVALID', `${path}, ${error.message}`);
    if (!(error instanceof ConcordError)) throw error;
    const lines = text.slice(0, Number(error.details['position'])).split('\n');
    const column = (lines.at(-1) ?? '').length + 1;
    throw new ConcordError('INVALID', `${path}, line ${lines.length}, column ${column}: ${error.message}`);
  }
}
