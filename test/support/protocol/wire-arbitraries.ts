/** Generators for property tests of the wire protocol: encodable values, and complete messages of the schema. */
import * as fc from 'fast-check';
import { encode } from '../../../protocol/encoding/codec.js';
import type { Field } from '../../../protocol/encoding/fields.js';
import { MESSAGES, type MessageName, type WireMessage } from '../../../protocol/wire/messages.js';

/** Generates a Buffer of up to `max` random bytes. */
export const arbitraryBytes = (max: number): fc.Arbitrary<Buffer> =>
  fc.uint8Array({ maxLength: max }).map((bytes) => Buffer.from(bytes));

/** Generates an integer from 0 to `max`, often at a boundary where its encoding changes. */
export const arbitraryInteger = (max: number): fc.Arbitrary<number> => {
  const edges = [0, 1, 0x7f, 0x80, 0xff, 0x100, 0xffff, 0x1_0000, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 53 - 1];
  const within = edges.filter((edge) => edge <= max);
  return fc.oneof(fc.constantFrom(...within), fc.integer({ min: 0, max: Math.min(max, 2 ** 53 - 1) }));
};

/** Generates an integer from 0 to 2^32 - 1, and occasionally a larger one. */
export const arbitraryMostlyU32 = fc.oneof(
  { weight: 20, arbitrary: arbitraryInteger(2 ** 32 - 1) },
  { weight: 1, arbitrary: fc.constantFrom(2 ** 32, 2 ** 53 - 1) },
);

/** Generates a string of at most `max` UTF-16 code units, without lone surrogates. */
export const arbitraryText = (max: number): fc.Arbitrary<string> =>
  fc.string({ unit: 'grapheme', maxLength: Math.min(max, 40) }).map((value) => {
    const truncated = value.slice(0, max);
    return /\p{Surrogate}$/u.test(truncated) ? truncated.slice(0, -1) : truncated;
  });

const arbitraryMapKey = arbitraryText(12).filter(
  (value) => !['__proto__', '_isUint64BE', '_isInt64BE'].includes(value),
);

/** Generates any value that the codec supports, except -0, which decodes as 0. */
export const arbitraryValue: fc.Arbitrary<unknown> = fc.letrec<{ value: unknown }>((tie) => ({
  value: fc.oneof(
    { depthSize: 'small', withCrossShrink: true },
    fc.constantFrom(null, true, false),
    fc.integer(),
    arbitraryInteger(Number.MAX_SAFE_INTEGER),
    fc.double({ noNaN: true }).filter((n) => !Object.is(n, -0)),
    arbitraryText(40),
    arbitraryBytes(40),
    fc.array(tie('value'), { maxLength: 5 }),
    fc.dictionary(arbitraryMapKey, tie('value'), { maxKeys: 5, noNullPrototype: true }),
  ),
})).value;

/** Generates a valid value for a field, based on the field's type description. */
function arbitraryFieldValue(field: Field<unknown>): fc.Arbitrary<unknown> {
  const { typeName } = field;
  if (typeName === 'u32') return arbitraryInteger(2 ** 32 - 1);
  if (typeName === 'u53') return arbitraryInteger(Number.MAX_SAFE_INTEGER);
  if (typeName === 'flag') return fc.boolean();
  if (typeName === 'any') return arbitraryValue;
  const limit = /^(text|bytes) up to (\d+)$/.exec(typeName);
  if (limit?.[1] === 'text') return arbitraryText(Number(limit[2]));
  if (limit?.[1] === 'bytes') return arbitraryBytes(Math.min(Number(limit[2]), 400));
  const length = /^(\d+) bytes$/.exec(typeName)?.[1];
  if (length !== undefined)
    return fc.uint8Array({ minLength: Number(length), maxLength: Number(length) }).map((bytes) => Buffer.from(bytes));
  if (/^[a-z]+( or [a-z]+)+$/.test(typeName)) return fc.constantFrom(...typeName.split(' or '));
  const tuple = /^\[(.*)\]$/.exec(typeName);
  if (tuple)
    return fc.tuple(...(tuple[1] ?? '').split(', ').map((inner) => arbitraryFieldValue({ ...field, typeName: inner })));
  const list = /^list of (.*), up to (\d+)$/.exec(typeName);
  if (list) return fc.array(arbitraryFieldValue({ ...field, typeName: list[1] ?? '' }), { maxLength: 4 });
  throw new Error(`no generator for a field of type ${typeName}`);
}

export function arbitraryMessage(kind: MessageName): fc.Arbitrary<WireMessage> {
  const fields: Record<string, Field<unknown>> = MESSAGES[kind].fields;
  const values = Object.fromEntries(Object.entries(fields).map(([name, field]) => [name, arbitraryFieldValue(field)]));
  return fc.record(values).map((record) => ({ kind, ...record }) as WireMessage);
}

export const anyMessage: fc.Arbitrary<WireMessage> = fc
  .constantFrom(...(Object.keys(MESSAGES) as MessageName[]))
  .chain(arbitraryMessage);

/**
 * Generates a command body: a valid argument, an unrelated value, or an argument that is truncated, extended or
 * corrupted.
 */
export function arbitraryBody(argument: fc.Arbitrary<unknown>): fc.Arbitrary<Buffer> {
  const body = argument.map(encode);
  const byte = fc.nat(255);
  return fc.oneof(
    body,
    arbitraryValue.map(encode),
    fc.tuple(body, fc.nat(200)).map(([bytes, offset]) => bytes.subarray(0, offset)),
    fc.tuple(body, byte).map(([bytes, extraByte]) => Buffer.concat([bytes, Buffer.of(extraByte)])),
    fc.tuple(body, fc.nat(60), byte).map(([bytes, offset, wrongByte]) => {
      bytes[offset % bytes.length] = wrongByte;
      return bytes;
    }),
  );
}
