/** Reads request bodies, and converts between JSON and Concord's values. */
import type { IncomingMessage } from 'node:http';
import { MIMEType } from 'node:util';
import { tryOr } from '../../platform/control-flow.js';
import { toJson } from '../../syntax/format-value.js';
import { readJson } from '../../syntax/json.js';
import { GATEWAY_LIMITS } from './limits.js';
import { badRequest, HttpError, overloaded } from './problems.js';

export const JSON_TYPE = 'application/json';
export const BYTES_TYPE = 'application/octet-stream';
/** curl and Python's urllib send this type if the caller names none. */
export const FORM_TYPE = 'application/x-www-form-urlencoded';
/** The levels of `{ "jobs": [{ "body": ... }] }`, which do not count towards the depth of a value. */
const ENVELOPE_DEPTH = 3;
const { body_bytes_max, buffered_bytes_max, body_ms_max } = GATEWAY_LIMITS;

export const bodyTooBig = (bytes_max: number) =>
  new HttpError(
    413,
    'TOO_BIG',
    `the request body exceeds ${bytes_max} bytes`,
    'Split the data, or store it as a file.',
  );

export class BodyReader {
  #bufferedBytes = 0;

  read(request: IncomingMessage): Promise<Buffer> {
    const chunks: Buffer[] = [];
    let bytes = 0;
    return new Promise((resolve, reject) => {
      const finish = (error?: Error) => {
        clearTimeout(timer);
        request.off('data', onData).off('end', finish).off('error', finish);
        this.#bufferedBytes -= bytes;
        if (error) reject(error);
        else resolve(Buffer.concat(chunks.splice(0)));
      };
      const onData = (chunk: Buffer) => {
        chunks.push(chunk);
        bytes += chunk.length;
        this.#bufferedBytes += chunk.length;
        if (bytes > body_bytes_max) finish(bodyTooBig(body_bytes_max));
        else if (this.#bufferedBytes > buffered_bytes_max) finish(overloaded(buffered_bytes_max, 'buffered bytes'));
      };
      const onTimeout = () =>
        finish(badRequest(`the request body did not arrive within ${body_ms_max} ms`, 408, 'DEADLINE'));
      const timer = setTimeout(onTimeout, body_ms_max);
      request.on('data', onData).on('end', finish).on('error', finish);
    });
  }
}

/** Parses the body of a route with named fields. An empty body has no fields. */
export function parseFields(bytes: Buffer, contentType = ''): unknown {
  if (bytes.length === 0) return {};
  if (!isJson(contentType)) throw badRequest(`this route needs the header "Content-Type: ${JSON_TYPE}"`, 415);
  return parseStrictJson(decodeText(bytes, contentType));
}

/** Parses a body that is one value: JSON, a string or bytes. */
export function parseValue(bytes: Buffer, contentType = ''): unknown {
  if (isJson(contentType)) return fromJson(parseStrictJson(decodeText(bytes, contentType)));
  if (/^text\//i.test(contentType)) return decodeText(bytes, contentType);
  if (!contentType.startsWith(FORM_TYPE) && !contentType.startsWith('multipart/')) return bytes;
  throw badRequest(`a form is not a value: set Content-Type to ${JSON_TYPE}, text/plain or ${BYTES_TYPE}`, 415);
}

export const stringify = (value: unknown) => JSON.stringify(toJson(value));

/** Reverses `toJson` for bytes and dates. Any other spelling stays an object, so that it reads back unchanged. */
export function fromJson(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(fromJson);
  const entries = Object.entries(value);
  const [tag, text] = entries[0] ?? [];
  if (entries.length === 1 && typeof text === 'string') {
    if (tag === '$date' && new Date(text).toJSON() === text) return new Date(text);
    const bytes = tag === '$bytes' ? Buffer.from(text, 'base64') : undefined;
    if (bytes?.toString('base64') === text) return bytes;
  }
  return Object.fromEntries(entries.map(([key, item]) => [key, fromJson(item)]));
}

const isJson = (contentType: string) => /^application\/([\w.-]+\+)?json\s*(;|$)/i.test(contentType);

function decodeText(bytes: Buffer, contentType: string): string {
  const charset =
    (contentType.includes(';') && tryOr(() => new MIMEType(contentType).params.get('charset'), null)) || 'UTF-8';
  try {
    return new TextDecoder(charset, { fatal: true }).decode(bytes);
  } catch {
    throw badRequest(
      `the request body is not valid ${charset}: convert it to UTF-8, or name its charset in Content-Type`,
    );
  }
}

/** `JSON.parse` checks the syntax. The CLI's parser refuses rounded integers, deep nesting and `__proto__`. */
function parseStrictJson(text: string): unknown {
  try {
    JSON.parse(text);
    return readJson(text.trimStart(), 0, -ENVELOPE_DEPTH).value;
  } catch (error) {
    throw badRequest(`cannot accept the JSON of the request body: ${(error as Error).message}`);
  }
}
