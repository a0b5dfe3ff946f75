/**
 * Arguments of programs, checked before anything is registered or sent. Types do not hold programs in JavaScript: for them null means that an option is
 * not given, and any other wrong value ends the call at once, with an error that names it.
 */

import { ConcordError } from '../../errors.js';
import { FENCE_RULE, readFence } from '../../fence.js';
import { LIMITS } from '../../limits.js';
import { redactSecrets } from '../../secret-text.js';
import { Hops } from './hops.js';
import type { CallOptions, Receipt } from './types.js';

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
  readonly onReceipt: ((receipt: Receipt) => void) | undefined;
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
  return typeof given === 'object' ? given : invalid(`options are an object, not ${shown(given)}`);
}

/** The options that all calls have, checked. @throws ConcordError INVALID */
export function termsOf(options: CallOptions, standard_ms: number): Terms {
  const { node, fence, onReceipt, trace } = optionsOf(options);
  const timeout_ms = timeoutOf(options.timeout_ms, standard_ms);
  const signal = signalOf(options.signal);
  if (node !== undefined && node !== null && typeof node !== 'string')
    invalid(`node is the id of a node, not ${shown(node)}`);
  // '' and null are wrong too: a program that means to send a fence is not to go on without one.
  if (fence !== undefined && (typeof fence !== 'string' || readFence(fence) === undefined))
    invalid(`${FENCE_RULE}, not ${shown(fence)}`);
  if (onReceipt !== undefined && onReceipt !== null && typeof onReceipt !== 'function')
    invalid(`onReceipt is a function, not ${shown(onReceipt)}`);
  if (trace !== undefined && trace !== null && !(trace instanceof Hops))
    invalid(`trace is what cluster.trace() has returned, not ${shown(trace)}`);
  const hops = trace ?? undefined;
  return { timeout_ms, signal, node: node ?? '', fence: fence ?? '', onReceipt: onReceipt ?? undefined, hops };
}

/** @throws ConcordError INVALID */
export function timeoutOf(value: number | null | undefined, standard_ms: number): number {
  const ms = value ?? standard_ms;
  if (typeof ms === 'number' && ms > 0 && ms <= TIME_MS_MAX) return ms;
  return invalid(`timeout_ms has to be above 0 and at most ${TIME_MS_MAX}, not ${shown(value)}`);
}

/** The option `wait_ms`, in whole milliseconds as messages carry it. @throws ConcordError INVALID */
export function waitOf(value: number | null | undefined, standard_ms: number): number {
  const ms = value ?? standard_ms;
  if (typeof ms === 'number' && ms >= 0 && ms <= TIME_MS_MAX) return Math.ceil(ms);
  return invalid(`wait_ms has to be 0 to ${TIME_MS_MAX}, not ${shown(value)}`);
}

/** The time that option `name` gives, in whole milliseconds as messages carry it; 0 when it is not given. @throws ConcordError INVALID */
export function spanOf(name: string, value: number | null | undefined, max = Number.MAX_SAFE_INTEGER): number {
  const ms = value ?? 0;
  if (typeof ms === 'number' && ms >= 0 && ms <= max) return Math.ceil(ms);
  return invalid(`${name} is a time in ms, 0 to ${max}, not ${shown(value)}`);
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
  return invalid(`signal is an AbortSignal, not ${shown(signal)}${isController ? ': pass its .signal' : ''}`);
}

/** Checks a name. `what`: what has it, "a lock" for instance. @throws ConcordError INVALID */
export function nameOf(what: string, name: unknown): string {
  const { name_length_max } = LIMITS;
  if (typeof name !== 'string') return invalid(`the name of ${what} is text, not ${shown(name)}`);
  if (name === '') invalid(`the name of ${what} is empty`);
  if (name.length > name_length_max)
    invalid(`a name has at most ${name_length_max} characters, and that of ${what} ${name.length}`);
  if (/\p{Surrogate}/u.test(name)) invalid(`the name of ${what} holds half a surrogate pair: it cannot be carried`);
  return name;
}

/** @throws ConcordError INVALID */
export function versionOf(version: unknown): number {
  if (typeof version === 'number' && Number.isSafeInteger(version) && version >= 0) return version;
  return invalid(`a version is a whole number, not ${shown(version)}`);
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
  if (typeof value !== 'function') invalid(`${what} is a function, not ${shown(value)}`);
}

/** The promise that `run` returns. When `run` throws, the promise is rejected instead. */
export function promised<T>(run: () => Promise<T>): Promise<T> {
  try {
    return run();
  } catch (error) {
    return Promise.reject(error as ConcordError);
  }
}
