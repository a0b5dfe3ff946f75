/** Reads request bodies, and converts between JSON and Concord's values. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { finished } from 'node:stream/promises';
import { MIMEType } from 'node:util';
import { tryOr, withTimeout } from '../platform/control-flow.js';
import { toJson } from '../syntax/format-value.js';
import { FIELDS_ITEMS_MAX, scanJson, VALUE_ITEMS_MAX } from './json-scan.js';
import { GATEWAY_LIMITS } from './limits.js';
import { essenceOf } from './media-types.js';
import { badRequest, HttpError, overloaded } from './problems.js';
import { SharedLimit } from './shared-limit.js';

export const JSON_TYPE = 'application/json';
export const BYTES_TYPE = 'application/octet-stream';
/** curl and Python's urllib send this type if the caller names none. */
export const FORM_TYPE = 'application/x-www-form-urlencoded';
/** The memory of a parsed item, which can be as short as `{}` in JSON. */
const ITEM_BYTES = 64;
const BRIEF_DISCARD_MS = 1000;
const { body_bytes_max, buffered_bytes_max, light_bytes_max, body_ms_max, discards_max } = GATEWAY_LIMITS;

/** The memory of the bodies in this process, and the number of bodies that it is discarding. */
const bufferedBytes = new SharedLimit(buffered_bytes_max);
let discardCount = 0;

export const bodyTooBig = (bytes_max: number) =>
  new HttpError(
    413,
    'TOO_BIG',
    `the request body exceeds ${bytes_max} bytes`,
    'Split the data, or store it as a file.',
  );

/** The body of one request. It counts towards `buffered_bytes_max` until `release`, because its value stays in memory. */
export class RequestBody {
  /** The bytes that have arrived. */
  length = 0;
  readonly #request: IncomingMessage;
  readonly #caller: string;
  readonly #contentType: string;
  readonly #bytes_max: number;
  #bytes = 0;

  constructor(request: IncomingMessage, caller: string, bytes_max: number = body_bytes_max) {
    this.#bytes_max = bytes_max;
    this.#request = request;
    this.#caller = caller;
    this.#contentType = request.headers['content-type'] ?? '';
  }

  /** Reads the body of a route with named fields. An empty body has no fields. */
  async readFields(): Promise<unknown> {
    const bytes = await this.#read();
    if (bytes.length === 0) return {};
    if (!isJson(this.#contentType)) throw badRequest(`this route needs the header "Content-Type: ${JSON_TYPE}"`, 415);
    return this.#parseJson(bytes, FIELDS_ITEMS_MAX, true);
  }

  /** Reads a body that is one value: JSON, a string or bytes. */
  async readValue(): Promise<unknown> {
    const bytes = await this.#read();
    if (isJson(this.#contentType)) return fromJson(this.#parseJson(bytes, VALUE_ITEMS_MAX, false));
    const type = essenceOf(this.#contentType);
    if (type.startsWith('text/')) return decodeText(bytes, this.#contentType);
    if (type !== FORM_TYPE && !type.startsWith('multipart/')) return bytes;
    throw badRequest(`a form is not a value: set Content-Type to ${JSON_TYPE}, text/plain or ${BYTES_TYPE}`, 415);
  }

  release(): void {
    bufferedBytes.add(this.#caller, -this.#bytes);
    this.#bytes = 0;
  }

  /** Returns an error if the bytes do not fit. */
  #count(bytes: number): HttpError | undefined {
    this.#bytes += bytes;
    const fits = this.#bytes <= light_bytes_max || bufferedBytes.hasRoom(this.#caller, bytes);
    bufferedBytes.add(this.#caller, bytes);
    return fits ? undefined : overloaded(buffered_bytes_max, 'buffered bytes');
  }

  #read(): Promise<Buffer> {
    const request = this.#request;
    const chunks: Buffer[] = [];
    return new Promise((resolve, reject) => {
      const finish = (error?: Error) => {
        clearTimeout(timer);
        request.off('data', onData).off('end', finish).off('error', finish);
        if (error) reject(error);
        else resolve(Buffer.concat(chunks.splice(0)));
      };
      const onData = (chunk: Buffer) => {
        chunks.push(chunk);
        const error = this.#count(chunk.length);
        this.length += chunk.length;
        if (this.length > this.#bytes_max) finish(bodyTooBig(this.#bytes_max));
        else if (error) finish(error);
      };
      const onTimeout = () =>
        finish(badRequest(`the request body did not arrive within ${body_ms_max} ms`, 408, 'DEADLINE'));
      const timer = setTimeout(onTimeout, body_ms_max);
      request.on('data', onData).on('end', finish).on('error', finish);
    });
  }

  #parseJson(bytes: Buffer, items_max: number, hasFields: boolean): unknown {
    const text = decodeText(bytes, this.#contentType);
    try {
      const error = this.#count(scanJson(text, items_max, hasFields) * ITEM_BYTES);
      if (error) throw error;
      return JSON.parse(text);
    } catch (error) {
      if (error instanceof HttpError) throw error;
      const message = `cannot accept the JSON of the request body: ${(error as Error).message}`;
      throw error instanceof RangeError ? badRequest(message, 413, 'TOO_BIG') : badRequest(message);
    }
  }
}

/** Delays `100 Continue` until a route reads the body, so that a caller does not send a body that is refused. */
export function continueOnRead(request: IncomingMessage, response: ServerResponse): void {
  const onListener = (event: string) => {
    if (event !== 'data' && event !== 'readable') return;
    request.off('newListener', onListener);
    if (!response.headersSent) response.writeContinue();
  };
  request.on('newListener', onListener);
}

/** Reads the rest of a refused body without storing it. Closes the connection if that takes too long. */
export async function discardBody(request: IncomingMessage): Promise<void> {
  if (request.complete) return;
  const timeout_ms = ++discardCount > discards_max ? BRIEF_DISCARD_MS : body_ms_max;
  await withTimeout<unknown>(finished(request.resume()), timeout_ms, () => request.socket.destroy()).catch(() => {});
  discardCount--;
}

export const stringify = (value: unknown) => JSON.stringify(toJson(value));

/**
 * Reverses `toJson` for bytes and dates. Any other spelling stays an object. It converts `value` in place, because
 * copying a million items would block the event loop.
 */
export function fromJson(value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return value;
  if (Array.isArray(value)) {
    for (let i = 0; i < value.length; i++) value[i] = fromJson(value[i]);
    return value;
  }
  const object = value as Record<string, unknown>;
  const keys = Object.keys(object);
  const [tag = ''] = keys;
  const text = object[tag];
  if (keys.length === 1 && typeof text === 'string') {
    if (tag === '$date' && new Date(text).toJSON() === text) return new Date(text);
    const bytes = tag === '$bytes' ? Buffer.from(text, 'base64') : undefined;
    if (bytes?.toString('base64') === text) return bytes;
  }
  for (const key of keys) if (typeof object[key] === 'object') object[key] = fromJson(object[key]);
  return object;
}

const isJson = (contentType: string) => /^application\/([\w.+-]+\+)?json\s*(;|$)/i.test(contentType);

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
