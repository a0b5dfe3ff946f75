/** Lets the compiler track which value a buffer encodes, so that it can compare a result with its declaration. */
import { encode } from '../../protocol/encoding/codec.js';
import type { OperationName, ResultOf } from '../../protocol/schema/operations.js';

declare const VALUE: unique symbol;

/**
 * The MessagePack encoding of a `T`. At run time it is a plain buffer. Only an encoder may cast to this type, and a
 * test must compare a hand-written encoder with the general codec.
 */
export interface Encoded<T> extends Buffer {
  readonly [VALUE]: T;
}

/** An encoder only reads its input, so a readonly list is as good as the mutable list that a client decodes. */
export type Immutable<T> = T extends readonly unknown[] ? { readonly [I in keyof T]: Immutable<T[I]> } : T;

/** The value that a handler of the operation `N` must encode. */
export type ResultValue<N extends OperationName> = Immutable<ResultOf<N>>;

/** One row of the list that the operation `N` returns. */
export type ResultRow<N extends OperationName> = Extract<ResultValue<N>, readonly unknown[]>[number];

/** The general codec's `encode`, with the type of the value. */
export const encodeTyped = encode as <const T>(value: T) => Encoded<T>;
