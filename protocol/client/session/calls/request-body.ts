/** Validates the argument of a command or read, and encodes it as the request body. */
import { asBuffer, encodeUpTo } from '../../../encoding/codec.js';
import { type Field, fieldErrorCodeOf } from '../../../encoding/fields.js';
import { encodedBinarySize, INPUT_BYTES_MAX, MsgpackWriter } from '../../../encoding/writer.js';
import { ConcordError } from '../../../errors.js';
import { LIMITS } from '../../../limits.js';
import { OPERATIONS, type OperationName } from '../../../schema/operations.js';

/** @throws ConcordError INVALID or TOO_BIG */
export function encodeRequestBody(name: OperationName, rawArgument: unknown): Buffer {
  const argument = Array.isArray(rawArgument) ? rawArgument.map(asBuffer) : rawArgument;
  const operation: { argument: Field<unknown> } = OPERATIONS[name];
  if (isSingleBuffer(argument)) checkLength(name, argument[0].length);
  try {
    operation.argument.check(argument);
  } catch (error) {
    const code = fieldErrorCodeOf(error) === 'TOO_BIG' ? 'TOO_BIG' : 'INVALID';
    throw new ConcordError(code, `${name}: ${(error as Error).message}`);
  }
  const body = isSingleBuffer(argument) ? encodeSingleBufferFast(argument[0]) : encodeUpTo(argument, INPUT_BYTES_MAX);
  checkLength(name, body.length, ': if it is a batch, split it into several calls');
  return body;
}

function checkLength(name: OperationName, length: number, advice = ''): void {
  if (length <= LIMITS.body_bytes_max) return;
  throw new ConcordError(
    'TOO_BIG',
    `${name}: the request has ${length} bytes; the maximum is ${LIMITS.body_bytes_max}${advice}`,
  );
}

/** True for an argument that is a single buffer, as in an enqueue, which is the most frequent command. */
function isSingleBuffer(argument: unknown): argument is readonly [Buffer] {
  return Array.isArray(argument) && argument.length === 1 && Buffer.isBuffer(argument[0]);
}

function encodeSingleBufferFast(bytes: Buffer): Buffer {
  return new MsgpackWriter(Buffer.allocUnsafe(1 + encodedBinarySize(bytes))).array(1).bytes(bytes).view();
}

/** Copies the arrays and buffers of an operation's argument, which the application can change after its call. */
export function copyArgument<T>(argument: T): T {
  if (Buffer.isBuffer(argument)) return Buffer.from(argument) as T;
  return Array.isArray(argument) ? (argument.map(copyArgument) as T) : argument;
}
