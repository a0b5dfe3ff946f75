/**
 * Validates an application's arguments before anything is registered or sent, because JavaScript callers are not
 * type-checked. An option that is null counts as unset, unless its entry in `KeysOf` requires a value. Any
 * other invalid value fails the call immediately.
 */

import { ConcordError } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import { parseFence } from '../../schema/fence.js';
import { redactSecrets } from '../../secrets/secret-text.js';
import { HopTracer } from './calls/hop-tracer.js';
import type { CallOptions, CallResponse } from './types.js';

/** The longest timeout of a call: about 24 days, which is the longest delay of a Node.js timer. */
export const TIMEOUT_MS_MAX = 2 ** 31 - 1;

export interface ResolvedOptions {
  readonly timeout_ms: number;
  readonly signal: AbortSignal | undefined;
  /** The node to send the call to, or '' for any node. */
  readonly node: string;
  /** The fencing token as `lock:token`, or '' if the call is not fenced. */
  readonly fence: string;
  readonly onReceipt: ((response: CallResponse) => void) | undefined;
  readonly tracer?: HopTracer | undefined;
}

/** @throws ConcordError INVALID, always */
export function throwInvalid(message: string): never {
  throw new ConcordError('INVALID', message);
}

/** Formats an invalid value for an error message, with secrets redacted. */
export function describeValue(value: unknown): string {
  if (typeof value === 'string') {
    const text = redactSecrets(value);
    return JSON.stringify(text.length > 40 ? `${text.slice(0, 40)}...` : text);
  }
  if (typeof value === 'object' && value !== null)
    return `a value of type ${value.constructor?.name || Reflect.get(value, Symbol.toStringTag) || 'object'}`;
  if (typeof value === 'bigint') return `${value}n`;
  return typeof value === 'function' ? 'a function' : String(value);
}

/** Returns the options, or an empty object for null or undefined. @throws ConcordError INVALID */
export function checkOptions<T extends object>(options: T | null | undefined): Partial<T> {
  if (options === undefined || options === null) return {};
  return typeof options === 'object'
    ? options
    : throwInvalid(`options must be an object, got ${describeValue(options)}`);
}

/** Validates the options that all calls share, and applies defaults. @throws ConcordError INVALID */
export function resolveOptions(options: CallOptions, default_ms: number): ResolvedOptions {
  const { node, fence, onReceipt, trace } = checkOptions(options);
  const timeout_ms = checkTimeout(options.timeout_ms, default_ms);
  const signal = checkSignal(options.signal);
  if (node !== undefined && node !== null && typeof node !== 'string')
    throwInvalid(`\`node\` must be a node id such as "n1", got ${describeValue(node)}`);
  // Reject '' and null too: an application that intends to fence a call must not proceed without a fence.
  if (fence !== undefined && (typeof fence !== 'string' || parseFence(fence) === undefined))
    throwInvalid(
      `\`fence\` must be a lock name and its fencing token, such as "deploy:4711", got ${describeValue(fence)}`,
    );
  if (onReceipt !== undefined && onReceipt !== null && typeof onReceipt !== 'function')
    throwInvalid(`\`onReceipt\` must be a function, got ${describeValue(onReceipt)}`);
  if (trace !== undefined && trace !== null && !(trace instanceof HopTracer))
    throwInvalid(`\`trace\` must be the result of cluster.trace(), got ${describeValue(trace)}`);
  const tracer = trace ?? undefined;
  return { timeout_ms, signal, node: node ?? '', fence: fence ?? '', onReceipt: onReceipt ?? undefined, tracer };
}

/** @throws ConcordError INVALID */
export function checkTimeout(value: number | null | undefined, default_ms: number): number {
  const ms = value ?? default_ms;
  if (typeof ms === 'number' && ms > 0 && ms <= TIMEOUT_MS_MAX) return ms;
  return throwInvalid(
    `\`timeout_ms\` must be greater than 0 and at most ${TIMEOUT_MS_MAX}, got ${describeValue(value)}`,
  );
}

/** Validates `wait_ms` and rounds it up to an integer for the wire format. @throws ConcordError INVALID */
export function checkWaitMs(value: number | null | undefined, default_ms: number): number {
  const ms = value ?? default_ms;
  if (typeof ms === 'number' && ms >= 0 && ms <= TIMEOUT_MS_MAX) return Math.ceil(ms);
  return throwInvalid(`\`wait_ms\` must be a number from 0 to ${TIMEOUT_MS_MAX}, got ${describeValue(value)}`);
}

/** Validates the duration option `name` (default: 0) and rounds it up to whole ms. @throws ConcordError INVALID */
export function checkDuration(name: string, value: number | null | undefined, max = Number.MAX_SAFE_INTEGER): number {
  const ms = value ?? 0;
  if (typeof ms === 'number' && ms >= 0 && ms <= max) return Math.ceil(ms);
  return throwInvalid(`\`${name}\` must be a number of milliseconds from 0 to ${max}, got ${describeValue(value)}`);
}

/**
 * Returns the wire form of a lifetime: whole ms, rounded up, or 0 for none. The caller's 0 is rejected, because it is
 * what a computed lifetime becomes when no time is left. JSON has no Infinity, so it says `never`.
 * @throws ConcordError INVALID
 */
export function checkLifetime(name: string, value: unknown, max = Number.MAX_SAFE_INTEGER): number {
  if (value === Number.POSITIVE_INFINITY || value === 'never') return 0;
  if (typeof value === 'number' && value > 0 && value <= max) return Math.ceil(value);
  return throwInvalid(
    `\`${name}\` must be a number of milliseconds above 0 and up to ${max}, got ${describeValue(value)}: for no time limit, pass Infinity, or "never" in JSON`,
  );
}

/** @throws ConcordError INVALID */
export function checkInteger(name: string, value: number, min: number, max: number): number {
  if (Number.isInteger(value) && value >= min && value <= max) return value;
  return throwInvalid(`${name} must be an integer from ${min} to ${max}, got ${describeValue(value)}`);
}

/** Validates a boolean option (default: false). @throws ConcordError INVALID */
export function checkFlag(name: string, value: boolean | null | undefined): boolean {
  if (typeof (value ?? false) === 'boolean') return value === true;
  return throwInvalid(`\`${name}\` must be a boolean, got ${describeValue(value)}`);
}

/** Returns the total timeout of a call that can also wait `wait_ms` for other clients. @throws ConcordError INVALID */
export function timeoutWithWait(timeout_ms: number | null | undefined, default_ms: number, wait_ms: number): number {
  return Math.min(checkTimeout(timeout_ms, default_ms) + wait_ms, TIMEOUT_MS_MAX);
}

function checkSignal(signal: AbortSignal | null | undefined): AbortSignal | undefined {
  if (signal === undefined || signal === null) return undefined;
  // Check the shape instead of `instanceof`, to accept signals from other realms and from polyfills.
  if (
    typeof signal === 'object' &&
    typeof signal.aborted === 'boolean' &&
    typeof signal.addEventListener === 'function'
  )
    return signal;
  const isController = typeof signal === 'object' && 'signal' in signal;
  return throwInvalid(
    `\`signal\` must be an AbortSignal, got ${describeValue(signal)}${isController ? ': pass its .signal' : ''}`,
  );
}

/** Validates a name. `label` describes it in errors, such as "the lock name". @throws ConcordError INVALID */
export function checkName(label: string, name: unknown): string {
  const { name_length_max } = LIMITS;
  if (typeof name !== 'string') return throwInvalid(`${label} must be a string, got ${describeValue(name)}`);
  if (name === '') throwInvalid(`${label} must not be empty`);
  if (name.length > name_length_max)
    throwInvalid(`${label} has ${name.length} characters; the maximum is ${name_length_max}`);
  if (/\p{Surrogate}/u.test(name))
    throwInvalid(`${label} contains an unpaired surrogate, which cannot be encoded as UTF-8`);
  return name;
}

/** @throws ConcordError INVALID */
export function checkVersion(version: unknown): number {
  if (typeof version === 'number' && Number.isSafeInteger(version) && version >= 0) return version;
  return throwInvalid(`the version must be a non-negative integer, got ${describeValue(version)}`);
}

/** Converts the `ifVersion` option to its wire format. @throws ConcordError INVALID */
export function toVersionCondition(ifVersion: number | undefined): ['version', number] | null {
  return ifVersion === undefined ? null : ['version', checkVersion(ifVersion)];
}

/** Returns the id for a client's additional connections, which nodes do not count as separate applications. */
export function deriveClientId(prefix: string, clientId: string): string {
  return (prefix + clientId).slice(0, LIMITS.name_length_max);
}

/** @throws ConcordError INVALID */
export function checkFunction(label: string, value: unknown): void {
  if (typeof value !== 'function') throwInvalid(`${label} must be a function, got ${describeValue(value)}`);
}

/** Reads arguments now for a call that uses them later. The function returns or throws what `read` did. */
export function readNow<T>(read: () => T): () => T {
  try {
    const value = read();
    return () => value;
  } catch (error) {
    return () => {
      throw error;
    };
  }
}

/** Returns the promise from `run`, or a rejected promise if `run` throws synchronously. */
export function tryAsync<T>(run: () => Promise<T>): Promise<T> {
  try {
    return run();
  } catch (error) {
    return Promise.reject(error as ConcordError);
  }
}
