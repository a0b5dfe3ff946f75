/** Converts errors to HTTP statuses and problem details (RFC 9457). */
import { STATUS_CODES } from 'node:http';
import * as z from 'zod';
import { ConcordError, type ErrorCode } from '../../protocol/errors.js';
import { redactSecrets } from '../../protocol/secrets/secret-text.js';

export const PROBLEM_TYPE = 'application/problem+json';

export const PROBLEM = z.object({
  title: z.string().describe('The name of the HTTP status.'),
  status: z.int(),
  code: z.string().describe("Concord's stable error code, such as `WOULD_BLOCK`."),
  detail: z.string().describe('What failed.'),
  definite: z.boolean().describe('True if the request had no effect. False if it may have taken effect.'),
  hint: z.string().describe('The recommended next step.'),
  details: z.record(z.string(), z.unknown()).describe('Data that depends on the code.'),
});

/** Any other code means that the cluster is unavailable. */
const CODES_BY_STATUS: Readonly<Record<number, readonly ErrorCode[]>> = {
  400: ['INVALID', 'BAD_PATH', 'BAD_MESSAGE'],
  401: ['LOGIN_FAILED'],
  403: ['FORBIDDEN'],
  404: ['NOT_FOUND', 'NO_SUCH_FILE'],
  409: [
    'WOULD_BLOCK',
    'LOCK_TIMEOUT',
    'LOCK_LOST',
    'DEADLOCK',
    'FENCED',
    'STALE_TOKEN',
    'STALE_RECEIPT',
    'WRONG_STATE',
    'JOB_PENDING',
  ],
  412: ['CONFLICT'],
  413: ['TOO_BIG', 'FRAME_TOO_BIG'],
  422: ['JOB_FAILED'],
  429: ['QUEUE_FULL', 'WAIT_LIMIT', 'LOCK_LIMIT', 'OVERLOADED'],
  500: ['INTERNAL'],
  501: ['UNKNOWN_COMMAND'],
  507: ['NO_SPACE', 'KEY_LIMIT', 'FILE_LIMIT', 'QUEUE_LIMIT'],
};

const LOGIN_HINT = 'Send a secret from `concord user` as "Authorization: Bearer <secret>".';

/** Replaces the hints that name methods or options of the library. */
const HINTS: Partial<Record<ErrorCode, string>> = {
  LOGIN_FAILED: LOGIN_HINT,
  NOT_FOUND: 'Check the queue and the id. A completed job exists only while it is retained.',
  NO_SUCH_FILE: 'Check the path with GET /v1/files.',
  LOCK_TIMEOUT: 'Retry, or set a larger `wait_ms`.',
  JOB_FAILED: 'Look up the job. After you have fixed the cause, retry it with POST /v1/queues/{name}/jobs/{id}/retry.',
};

/** A definite error of the gateway itself, whose status and hint do not follow from its code. */
export class HttpError extends ConcordError {
  readonly status: number;
  readonly #hint: string;

  constructor(status: number, code: ErrorCode, message: string, hint: string) {
    super(code, message, { definite: true });
    this.status = status;
    this.#hint = hint;
  }

  override get hint(): string {
    return this.#hint;
  }
}

export const badRequest = (message: string, status = 400, code: ErrorCode = 'INVALID') =>
  new HttpError(status, code, message, 'Correct the request. The API is described at /docs.');

export const unauthorized = (message: string) => new HttpError(401, 'LOGIN_FAILED', message, LOGIN_HINT);

export const overloaded = (limit: number, unit: string) =>
  new HttpError(
    429,
    'OVERLOADED',
    `the gateway is at its limit of ${limit} ${unit}`,
    'Retry with backoff, or run more gateways.',
  );

export const stopping = () =>
  new HttpError(503, 'STOPPING', 'the gateway is shutting down', 'Retry, on another gateway if possible.');

/** True if the nodes refuse a connection with this code. While a node is down, the library reports it as the reason. */
export function isRefusal(error: unknown, code: ErrorCode): boolean {
  return (
    error instanceof ConcordError &&
    error.definite &&
    (error.code === code || (error.details['reason'] === code && error.code === 'UNREACHABLE'))
  );
}

export function toProblem(thrown: unknown): z.infer<typeof PROBLEM> {
  const error = toConcordError(thrown);
  const { code, message, definite, details } = error;
  const hint = (error instanceof HttpError ? undefined : HINTS[code]) ?? error.hint;
  const [listed] = Object.entries(CODES_BY_STATUS).find(([, codes]) => codes.includes(code)) ?? [];
  const status = error instanceof HttpError ? error.status : Number(listed ?? (definite ? 503 : 504));
  return { title: STATUS_CODES[status] ?? '', status, code, detail: redactSecrets(message), definite, hint, details };
}

function toConcordError(error: unknown): ConcordError {
  if (!(error instanceof HttpError) && isRefusal(error, 'LOGIN_FAILED')) return unauthorized('the secret is not valid');
  if (error instanceof ConcordError) return error;
  const { statusCode, message } = Object(error);
  return statusCode < 500
    ? badRequest(message, statusCode)
    : new ConcordError('INTERNAL', 'the gateway failed: its log has the cause');
}
