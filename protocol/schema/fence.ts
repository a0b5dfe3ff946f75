/** Parses and formats fences. A fence is a lock name with a fencing token, written as "lock:token". */
import { LIMITS } from '../limits.js';

/** A lock name and its fencing token. The holder sends them with each request that the lock protects. */
export interface Fence {
  readonly lock: string;
  /** The fencing token, 1 to 2^53 - 1. A later holder has a higher token. */
  readonly token: number;
}

export const FENCE_RULE = 'a fence must be a lock name and its fencing token, such as deploy:4711';

export function formatFence({ lock, token }: Fence): string {
  return `${lock}:${token}`;
}

/** Returns undefined if `text` is not a fence. The last colon is the separator, as a lock name can have colons. */
export function parseFence(text: string): Fence | undefined {
  const colon = text.lastIndexOf(':');
  const digits = text.slice(colon + 1);
  if (colon < 1 || colon > LIMITS.name_length_max || !/^[1-9]\d{0,15}$/.test(digits)) return undefined;
  const token = Number(digits);
  return Number.isSafeInteger(token) ? { lock: text.slice(0, colon), token } : undefined;
}
