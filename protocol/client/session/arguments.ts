/**
 * Arguments of programs, checked before anything is registered or sent. Types do not hold programs in JavaScript: for them null means that an option is
 * not given, and any other wrong value ends the call at once, with an error that names it.
 */

import { ConcordError } from '../../errors.js';
import { parseFence } from '../../fence.js';
import { LIMITS } from '../../limits.js';
import { redactSecrets } from '../../secret-text.js';
import { HopTracer } from './hops.js';
import type { CallOptions, CallResponse } from './types.js';

/** Longest time that a program may allow, ms: 24 days, as for timers. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1;

/** The options of a call, checked and complete. */
export interface ResolvedOptions {
  readonly timeout_ms: number;
  readonly signal: AbortSignal | undefined;
  /** '' for any. */
  readonly node: string;
  /** '' for none. */
  readonly fence: string;
  readonly onReceipt: ((response: CallResponse) => void) | undefined;
  /** Notes what is asked for the call. */
  readonly tracer?: HopTracer | undefined;
}

/** @throws ConcordError INVALID, always */
export function throwInvalid(message: string): never {
  throw new ConcordError('INVALID', message);
}

/** A wrong value, as errors show it. */
export function describeValue(value: unknown): string {
  if (typeof value === 'string') {
    const text = redactSecrets(value);
    return JSON.stringify(text.length > 40 ? `${text.slice(0, 40)}...` : text);
  }
  if (typeof value === 'object' && value !== null) return `a value of type ${value.constructor?.name ?? 'object'}`;
  return typeof value === 'function' ? 'a function' : String(value);
}

/** The options of a call; an empty object when it has none. @throws ConcordError INVALID */
export function checkOptions<T extends object>(options: T | null | undefined): Partial<T> {
  if (options === undefined || options === null) return {};
  return typeof options === 'object'
    ? options
    : throwInvalid(`options must be an object, got ${describeValue(options)}`);
}

/** The options that all calls have, checked. @throws ConcordError INVALID */
export function resolveOptions(options: CallOptions, default_ms: number): ResolvedOptions {
  const { node, fence, onReceipt, trace } = checkOptions(options);
  const timeout_ms = checkTimeout(options.timeout_ms, default_ms);
  const signal = checkSignal(options.signal);
  if (node !== undefined && node !== null && typeof node !== 'string')
    throwInvalid(`\`node\` must be a node id such as "n1", got ${describeValue(node)}`);
  // '' and null are wrong too: a program that means to send a fence is not to go on without one.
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

/** The option `wait_ms`, in whole milliseconds as messages carry it. @throws ConcordError INVALID */
export function checkWait(value: number | null | undefined, default_ms: number): number {
  const ms = value ?? default_ms;
  if (typeof ms === 'number' && ms >= 0 && ms <= TIMEOUT_MS_MAX) return Math.ceil(ms);
  return throwInvalid(`\`wait_ms\` must be a number from 0 to ${TIMEOUT_MS_MAX}, got ${describeValue(value)}`);
}

/** The time that option `name` gives, in whole milliseconds as messages carry it; 0 when it is not given. @throws ConcordError INVALID */
export function checkDuration(name: string, value: number | null | undefined, max = Number.MAX_SAFE_INTEGER): number {
  const ms = value ?? 0;
  if (typeof ms === 'number' && ms >= 0 && ms <= max) return Math.ceil(ms);
  return throwInvalid(`\`${name}\` must be a number of milliseconds from 0 to ${max}, got ${describeValue(value)}`);
}

/** The time for a call that may also wait for other clients for `wait_ms`. @throws ConcordError INVALID */
export function timeoutWithWait(timeout_ms: number | null | undefined, default_ms: number, wait_ms: number): number {
  return Math.min(checkTimeout(timeout_ms, default_ms) + wait_ms, TIMEOUT_MS_MAX);
}

function checkSignal(signal: AbortSignal | null | undefined): AbortSignal | undefined {
  if (signal === undefined || signal === null) return undefined;
  // The signals of other realms and of polyfills are no instances of this AbortSignal, but they have these.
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

/** Checks a name. `what` is the subject of the error, such as "the lock name". @throws ConcordError INVALID */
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

/** The condition that `ifVersion` stands for, as messages carry it. @throws ConcordError INVALID */
export function toVersionCondition(ifVersion: number | undefined): ['version', number] | null {
  return ifVersion === undefined ? null : ['version', checkVersion(ifVersion)];
}

/** The name under which a client opens further connections: nodes do not count these as other programs. */
export function deriveClientId(prefix: string, clientId: string): string {
  return (prefix + clientId).slice(0, LIMITS.name_length_max);
}

/** @throws ConcordError INVALID */
export function checkFunction(label: string, value: unknown): void {
  if (typeof value !== 'function') throwInvalid(`${label} must be a function, got ${describeValue(value)}`);
}

/** The promise that `run` returns. When `run` throws, the promise is rejected instead. */
export function tryAsync<T>(run: () => Promise<T>): Promise<T> {
  try {
    return run();
  } catch (error) {
    return Promise.reject(error as ConcordError);
  }
}
