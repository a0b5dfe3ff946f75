/** Checks a request against its route. An ignored option or condition could lose data, so an unknown one is an error. */
import type { IncomingHttpHeaders } from 'node:http';
import * as z from 'zod';
import { FILE_SERVICE } from '../../protocol/schema/services/files.js';
import { tryOr } from '../platform/control-flow.js';
import { bodyTooBig } from './bodies.js';
import { GATEWAY_LIMITS } from './limits.js';
import { deleteNullFields } from './null-fields.js';
import { badRequest } from './problems.js';
import type { Route } from './route.js';

const READ_HEADERS = ['concord-fence'];
const WRITE_HEADERS = [
  ...READ_HEADERS,
  'idempotency-key',
  'if-match',
  'if-none-match',
  'content-range',
  'concord-metadata',
];
const MESSAGE_LENGTH_MAX = 200;
/** An error for each of a million items would block the event loop for seconds. Zod's types lack this option. */
const FIRST_ERROR_ONLY: object = { abortEarly: true };

export function checkHeaders(route: Route, headers: IncomingHttpHeaders): void {
  const { method, takes, headers: declared = [], body_bytes_max = GATEWAY_LIMITS.body_bytes_max } = route;
  const bytes_max = takes === 'file' ? FILE_SERVICE.limits.file_bytes_max.value : body_bytes_max;
  if (Number(headers['content-length']) > bytes_max) throw bodyTooBig(bytes_max);
  if ((headers['content-encoding'] || 'identity').toLowerCase() !== 'identity')
    throw badRequest('the gateway does not decompress requests: send the body without Content-Encoding', 415);
  for (const name of method === 'GET' ? READ_HEADERS : WRITE_HEADERS)
    if (headers[name] !== undefined && !declared.some((known) => known === name))
      throw badRequest(`this route does not support the header ${name}`);
}

/** The returned function can change its input, from which it deletes the optional fields that are null. */
export function createParser<Shape extends z.ZodRawShape>(subject: string, shape: Shape) {
  const schema = z.strictObject(shape);
  const jsonSchema = z.toJSONSchema(schema, { target: 'openapi-3.0', io: 'input' });
  return (input: unknown) => {
    deleteNullFields(jsonSchema, input);
    const { data, error } = schema.safeParse(input, FIRST_ERROR_ONLY);
    if (error === undefined) return data;
    // A misspelt field is the likely cause of a missing one.
    const isObject = typeof input === 'object' && input !== null && !Array.isArray(input);
    const unknown = isObject ? Object.keys(input).find((key) => !Object.hasOwn(shape, key)) : undefined;
    const { path = [], message = '' } =
      unknown === undefined ? (error.issues[0] ?? {}) : { message: `Unrecognized key: "${unknown}"` };
    const problem = message.endsWith('received undefined') ? 'it is required' : message.slice(0, MESSAGE_LENGTH_MAX);
    if (path.length > 0)
      throw badRequest(`invalid \`${path.join('.').slice(0, MESSAGE_LENGTH_MAX)}\` in the ${subject}: ${problem}`);
    throw badRequest(`invalid ${subject}: ${problem}; its fields are: ${Object.keys(shape).join(', ') || 'none'}`);
  };
}

/** A query has only strings, so this converts those whose field is a number or a boolean. */
export function createQueryParser<Shape extends z.ZodRawShape>(shape: Shape) {
  const parse = createParser('query', shape);
  const converted = Object.entries(shape).flatMap(([name, field]) =>
    z.toJSONSchema(field, { io: 'input' }).type === 'string' ? [] : [name],
  );
  return (input: unknown) => {
    const query: Record<string, unknown> = { ...(input as object) };
    for (const name of converted) {
      const text = String(query[name]).toLowerCase();
      if (/^(-?\d+(\.\d+)?|true|false)$/.test(text)) query[name] = /\d/.test(text) ? Number(text) : text === 'true';
    }
    return parse(query);
  };
}

/** Clients disagree on the charset of a header, and trim its spaces, so a fence is percent-encoded. */
export function parseFenceHeader(text: string): string {
  const fence = /^[ -~]+$/.test(text) && tryOr(() => decodeURIComponent(text), '');
  if (!fence)
    throw badRequest('Concord-Fence must be the `fence` of a lease: a percent-encoded lock name, a colon and a token');
  return fence;
}

/** Leaves room in a deduplication id for the position of a job in its request. */
const IDEMPOTENCY_KEY_LENGTH_MAX = 250;

export function parseIdempotencyKey(headers: IncomingHttpHeaders): string | undefined {
  const key = headers['idempotency-key'] as string | undefined;
  if (key === '' || (key?.length ?? 0) > IDEMPOTENCY_KEY_LENGTH_MAX)
    throw badRequest(`Idempotency-Key must have 1 to ${IDEMPOTENCY_KEY_LENGTH_MAX} characters`);
  return key;
}
