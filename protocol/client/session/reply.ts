/** Reads replies: each holds a value, or the refusal of a state machine. */
import { decode } from '../../codec.js';
import { ConcordError } from '../../errors.js';
import { REFUSAL } from '../../operations.js';
import { errorOf } from './treatment.js';

/** The value in a reply or an outcome of `node`, or the refusal as an error. A reply that cannot be read gives the error INTERNAL. */
export function readReply(reply: { readonly ok: boolean; readonly result: Buffer }, node: string): unknown {
  try {
    const value = decode(reply.result);
    if (reply.ok) return value;
    const [code, message, details] = REFUSAL.check(value);
    // INTERNAL leaves the effect of a command open, unless an operator has skipped its entry.
    return errorOf(code, message, details, Object(details).skipped === true || undefined);
  } catch (error) {
    return new ConcordError('INTERNAL', `cannot decode the response from node ${node}: ${(error as Error).message}`);
  }
}
