/** The interface and shared helpers of the drivers that write to the comparison servers. */
import { ConcordError } from '../../../protocol/errors.js';

/** A connection that repeatedly writes the same value. Several writes can be in flight. */
export interface ServerWriter {
  /** Writes the value under an ASCII key, and resolves when the server acknowledges it. @throws ConcordError */
  write(key: string): Promise<void>;
  close(): void | Promise<void>;
}

export function connectionError(name: string, address: string, reason = 'the connection was closed'): ConcordError {
  return new ConcordError('UNREACHABLE', `${name} at ${address}: ${reason}`);
}

export function writeRejectedError(name: string, response: string): ConcordError {
  return new ConcordError('INVALID', `${name} rejected a write: ${response}`);
}
