/**
 * Arguments of programs, checked before anything is registered or sent. Types do not hold programs in JavaScript: for them null means that an option is
 * not given, and any other wrong value ends the call at once, with an error that names it.
 */

import { ConcordError } from '../../errors.js';
import { parseFence } from '../../fence.js';
import { LIMITS } from '../../limits.js';
import { redactSecrets } from '../../secret-text.js';
import { Hops } from './hops.js';
import type { CallOptions, CallResponse } from './types.js';

/** Longest time that a program may allow, ms: 24 days, as for timers. */
const TIME_MS_MAX = 2 ** 31 - 1;

/** The options of a call, checked and complete. */
export interface Terms {
  readonly timeout_ms: number;
  readonly signal: AbortSignal | undefined;
  /** '' for any. */
  readonly node: string;
  /** '' for none. */
  readonly fence: string;
  readonly onReceipt: ((receipt: CallResponse) => void) | undefined;
  /** Notes what is asked for the call. */
  readonly hops?: Hops | undefined;
}

/** @throws ConcordError INVALID, always */
export function invalid(message: string): never {
  throw new ConcordError('INVALID', message);
}

/** A wrong value, as errors show it. */
export function shown(value: unknown): string {
  if (typeof value === 'string') {
    const text = redactSecrets(value);
    return JSON.stringify(text.length > 40 ? `${text.slice(0, 40)}...` : text);
  }
  if (typeof value === 'object' && value !== null) return `a value of type ${value.constructor?.name ?? 'object'}`;
  return typeof value === 'function' ? 'a function' : String(value);
}

/** The options of a call; an empty object when it has none. @throws ConcordError INVALID */
export function optionsOf<T extends object>(given: T | null | undefined): Partial<T> {
  if (given === undefined || given === null) return {};
  return typeof given === 'object' ? given : invalid(`options must be an object, got ${shown(given)}`);
}

/** The options that all calls have, checked. @throws ConcordError INVALID */
export function termsOf(options: CallOptions, standard_ms: number): Terms {
  const { node, fence, onReceipt, trace } = optionsOf(options);
  const timeout_ms = timeoutOf(options.timeout_ms, standard_ms);
  const signal = signalOf(options.signal);
  if (node !== undefined && node !== null && typeof node !== 'string')
    invalid(`\`node\` must be a node id such as "n1", got ${shown(node)}`);
  // '' and null are wrong too: a program that means to send a fence is not to go on without one.
  if (fence !== undefined && (typeof fence !== 'string' || parseFence(fence) === undefined))
    invalid(`\`fence\` must be a lock name and its fencing token, such as "deploy:4711", got ${shown(fence)}`);
  if (onReceipt !== undefined && onReceipt !== null && typeof onReceipt !== 'function')
    invalid(`\`onReceipt\` must be a function, got ${shown(onReceipt)}`);
  if (trace !== undefined && trace !== null && !(trace instanceof Hops))
    invalid(`\`trace\` must be the result of cluster.trace(), got ${shown(trace)}`);
  const hops = trace ?? undefined;
  return { timeout_ms, signal, node: node ?? '', fence: fence ?? '', onReceipt: onReceipt ?? undefined, hops };
}

/** @throws ConcordError INVALID */
export function timeoutOf(value: number | null | undefined, standard_ms: number): number {
  const ms = value ?? standard_ms;
  if (typeof ms === 'number' && ms > 0 && ms <= TIME_MS_MAX) return ms;
  return invalid(`\`timeout_ms\` must be greater than 0 and at most ${TIME_MS_MAX}, got ${shown(value)}`);
}

/** The option `wait_ms`, in whole milliseconds as messages carry it. @throws ConcordError INVALID */
export function waitOf(value: number | null | undefined, standard_ms: number): number {
  const ms = value ?? standard_ms;
  if (typeof ms === 'number' && ms >= 0 && ms <= TIME_MS_MAX) return Math.ceil(ms);
  return invalid(`\`wait_ms\` must be a number from 0 to ${TIME_MS_MAX}, got ${shown(value)}`);
}

/** The time that option `name` gives, in whole milliseconds as messages carry it; 0 when it is not given. @throws ConcordError INVALID */
export function spanOf(name: string, value: number | null | undefined, max = Number.MAX_SAFE_INTEGER): number {
  const ms = value ?? 0;
  if (typeof ms === 'number' && ms >= 0 && ms <= max) return Math.ceil(ms);
  return invalid(`\`${name}\` must be a number of milliseconds from 0 to ${max}, got ${shown(value)}`);
}

/** The time for a call that may also wait for other clients for `wait_ms`. @throws ConcordError INVALID */
export function timeWithWait(timeout_ms: number | null | undefined, standard_ms: number, wait_ms: number): number {
  return Math.min(timeoutOf(timeout_ms, standard_ms) + wait_ms, TIME_MS_MAX);
}

function signalOf(signal: AbortSignal | null | undefined): AbortSignal | undefined {
  if (signal === undefined || signal === null) return undefined;
  // The signals of other realms and of polyfills are no instances of this AbortSignal, but they have these.
  if (
    typeof signal === 'object' &&
    typeof signal.aborted === 'boolean' &&
    typeof signal.addEventListener === 'function'
  )
    return signal;
  const isController = typeof signal === 'object' && 'signal' in signal;
  return invalid(`\`signal\` must be an AbortSignal, got ${shown(signal)}${isController ? ': pass its .signal' : ''}`);
}

/** Checks a name. `what` is the subject of the error, such as "the lock name". @throws ConcordError INVALID */
export function nameOf(what: string, name: unknown): string {
  const { name_length_max } = LIMITS;
  if (typeof name !== 'string') return invalid(`${what} must be a string, got ${shown(name)}`);
  if (name === '') invalid(`${what} must not be empty`);
  if (name.length > name_length_max)
    invalid(`${what} has ${name.length} characters; the maximum is ${name_length_max}`);
  if (/\p{Surrogate}/u.test(name)) invalid(`${what} contains an unpaired surrogate, which cannot be encoded as UTF-8`);
  return name;
}

/** @throws ConcordError INVALID */
export function versionOf(version: unknown): number {
  if (typeof version === 'number' && Number.isSafeInteger(version) && version >= 0) return version;
  return invalid(`the version must be a non-negative integer, got ${shown(version)}`);
}

/** The condition that `ifVersion` stands for, as messages carry it. @throws ConcordError INVALID */
export function conditionOf(ifVersion: number | undefined): ['version', number] | null {
  return ifVersion === undefined ? null : ['version', versionOf(ifVersion)];
}

/** The name under which a client opens further connections: nodes do not count these as other programs. */
export function ownName(prefix: string, clientId: string): string {
  return (prefix + clientId).slice(0, LIMITS.name_length_max);
}

/** @throws ConcordError INVALID */
export function needFunction(what: string, value: unknown): void {
  if (typeof value !== 'function') invalid(`${what} must be a function, got ${shown(value)}`);
}

/** The promise that `run` returns. When `run` throws, the promise is rejected instead. */
export function promised<T>(run: () => Promise<T>): Promise<T> {
  try {
    return run();
  } catch (error) {
    return Promise.reject(error as ConcordError);
  }
}
