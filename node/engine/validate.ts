/** Validates the argument of a new request against the types and bounds that its operation declares. */

import { decode, decodeShared } from '../../protocol/encoding/codec.js';
import {
  type Field,
  type FieldBound,
  FieldError,
  fieldErrorCodeOf,
  fitsShape,
} from '../../protocol/encoding/fields.js';
import { ConcordError } from '../../protocol/errors.js';
import { findOperation, OPERATIONS } from '../../protocol/schema/operations.js';
import { compileFastValidator } from './fast-validator.js';

const FAST_VALIDATORS = new Map(
  Object.values(OPERATIONS).map(({ number, argument }) => [number, compileFastValidator(argument)]),
);

/**
 * The error for a request whose argument is malformed or out of range; undefined if the argument is valid or the
 * operation is unknown. Must not be called during apply: committed entries can predate a bound.
 */
export function validateArgument(operationNumber: number, body: Buffer): ConcordError | undefined {
  if (FAST_VALIDATORS.get(operationNumber)?.(body)) return undefined;
  const declared = findOperation(operationNumber);
  if (declared === undefined || declared.operation.ignoresArgument) return undefined;
  const { name, operation } = declared;
  let argument: unknown;
  try {
    argument = operation.argument.check(decodeShared(body));
  } catch (error) {
    return new ConcordError(fieldErrorCodeOf(error) ?? 'INVALID', `${name}: ${(error as Error).message}`);
  }
  const violation = findViolation(operation.argument, argument);
  return violation && new ConcordError(violation.code ?? 'INVALID', `${name}: ${violation.message}`);
}

/** The first bound that `value` violates. `value` must have passed the field's `check`. */
export function findViolation({ shape, bound }: Field<unknown>, value: unknown): FieldError | undefined {
  if (bound !== undefined) return checkBound(bound, value as number | string | Buffer);
  switch (shape?.kind) {
    case 'orNull':
      return value === null ? undefined : findViolation(shape.field, value);
    case 'either':
      return findViolation(shape.items.find((item) => passesCheck(item, value)) as Field<unknown>, value);
    case 'list':
    case 'tuple':
      for (const [i, element] of (value as unknown[]).entries()) {
        const violation = findViolation(
          shape.kind === 'list' ? shape.item : (shape.items[i] as Field<unknown>),
          element,
        );
        if (violation !== undefined) return violation;
      }
      return undefined;
    default:
      return undefined;
  }
}

function checkBound(bound: FieldBound, value: number | string | Buffer): FieldError | undefined {
  if (bound.kind === 'value') return checkEncoded(bound.name, bound.decoded_max, value as Buffer);
  const { name, min, max, code } = bound;
  const [size, unit] = typeof value === 'number' ? [value, ''] : [value.length, ' characters'];
  if (size >= min && size <= max) return undefined;
  return new FieldError(`${name} must be ${min} to ${max}${unit}, got ${size}`, code);
}

function checkEncoded(name: string, decoded_max: number, value: Buffer): FieldError | undefined {
  try {
    if (decoded_max > 0 && value.length <= decoded_max) decode(value);
    return undefined;
  } catch (error) {
    return new FieldError(`${name} must be one MessagePack value without extensions (${(error as Error).message})`);
  }
}

function passesCheck(field: Field<unknown>, value: unknown): boolean {
  if (!fitsShape(field, value)) return false;
  try {
    field.check(value);
    return true;
  } catch {
    return false;
  }
}
