/** Rejects the options and arguments that a call does not have, because it would not do what was intended. */

import { bindContext } from '../../platform/async-context.js';
import { editDistance } from '../../util/edit-distance.js';
import { describeValue, throwInvalid } from './arguments.js';
import { gateDownloads, gateOf } from './chunked/download-gate.js';
import { isHandle, isKeyOfResult } from './option-sources.js';
import type { CallOptions } from './types.js';

/**
 * Lists every key of an options type, so that the compiler reports an option that the list lacks. If omitting an option
 * removes a safeguard or selects other data, its entry is the advice for a caller who sets it to undefined or null.
 * An option that accepts null, because the library returns that for it, has the advice as `ifUndefined`.
 */
export type KeysOf<T> = Readonly<Record<keyof T, true | string | { readonly ifUndefined: string }>>;

/** Returns the entry in `KeysOf` of an option that must have a value if it is present. */
export const valueOrOmit = (value: string, omittedFor: string): string =>
  `pass ${value}, or leave the option out ${omittedFor}`;

export const IF_VERSION = valueOrOmit(
  '`entry?.version ?? 0`, where 0 means that it must not exist',
  'for an unconditional call',
);

export const CALL_KEYS: KeysOf<CallOptions> = {
  timeout_ms: true,
  signal: true,
  node: true,
  fence: valueOrOmit(
    'the `fence` of a lock that is held',
    'for an unfenced call, as in `...(lock && { fence: lock.fence })`',
  ),
  onReceipt: true,
  trace: true,
};
/** The options of a call that can wait. */
export const WAIT_KEYS = { wait_ms: true, onError: true, ...CALL_KEYS } as const;

/** Names that other libraries use for the options in `CALL_KEYS`. */
const CALL_ALIASES = { abortSignal: 'signal', commandTimeout: 'timeout_ms' };

/** An unknown key that is longer than this is not checked for being a misspelt option. */
const KEY_LENGTH_MAX = 32;
const JOB_NAME_ADVICE =
  ". If the string is the job's name, pass the data as the body, as in produce(data, { jobName })";

type Options = Readonly<Record<string, unknown>>;

/** Takes the place of a call's options, so that a surplus argument fails the call wherever an unknown option would. */
class SurplusArgument {
  readonly value: unknown;

  constructor(value: unknown) {
    this.value = value;
  }
}

/** Returns what a method must pass to `OptionNames.check`, if `surplus` are its arguments after the options. */
export function withSurplus<T>(options: T, surplus: readonly unknown[]): T {
  if (surplus.length === 0 || isFromMap(surplus)) return options;
  if (isFromMap([options, ...surplus])) return undefined as T;
  const value = surplus.find((argument) => !isAbsent(argument));
  return value === undefined ? options : (new SurplusArgument(value) as T);
}

/** Returns the arguments of a `close()`, which can be the listener of any event, unless they are options or a callback. */
export function withoutEvent<A extends readonly unknown[]>(args: A): A | [] {
  const [first] = args;
  return typeof first === 'function' || (isRecord(first) && !isEmitter(first)) ? args : [];
}

/** Wraps a `close()` that has no `this`, so that it can be passed as a listener. An emitter's payload is never options. */
export function asListener<R>(close: (...args: never[]) => R): (...args: unknown[]) => R {
  return function (this: unknown, ...args) {
    return close(...((isEmitter(this) ? [] : withoutEvent(args)) as never[]));
  };
}

export function isEmitter(value: unknown): boolean {
  return typeof Object(value).emit === 'function';
}

export class OptionNames {
  readonly #callName: string;
  readonly #keys: ReadonlySet<string>;
  readonly #declared: KeysOf<Options>;
  /** The option to suggest for a name that other libraries use, by normalized name. */
  readonly #suggestionByAlias = new Map<string, string>();
  #narrowingAdvice = '';

  /** `aliases` maps other libraries' option names to this call's option, or to advice such as `settings({ rate })`. */
  constructor(callName: string, keys: KeysOf<Options>, aliases: Readonly<Record<string, string>> = {}) {
    this.#callName = callName;
    this.#keys = new Set(Object.keys(keys));
    this.#declared = keys;
    const commonAliases = Object.entries(CALL_ALIASES).filter(([, key]) => this.#keys.has(key));
    for (const [alias, intended] of [...commonAliases, ...Object.entries(aliases)])
      this.#suggestionByAlias.set(normalizeKey(alias), intended);
  }

  /** For a call that changes many things, whose unknown option is probably a filter. `advice` selects fewer things. */
  narrowedBy(advice: string): this {
    this.#narrowingAdvice = `. For a narrower change, use ${advice}`;
    return this;
  }

  /**
   * Returns a copy of the options, which a call must use from then on, because the application can change its object.
   * The callbacks in the copy run in the caller's async context. Nested objects are not copied. A handle or a result of
   * the library is valid as options. `surplus` are the call's arguments after the options.
   * @throws ConcordError INVALID for an unknown option or a surplus argument
   */
  check<T extends object | null | undefined>(input: T, surplus?: readonly unknown[]): T {
    const options = surplus === undefined ? input : withSurplus(input, surplus);
    if (isAbsent(options)) return options;
    // A job as the argument of `purge()` or `delete()` is meant to select that job.
    return this.#check(options, this.#narrowingAdvice === '' || !('id' in Object(options)), this.#narrowingAdvice);
  }

  /** Like `check`, but accepts no handle or result, for input in which an unused key would drop part of the work. */
  checkExact<T extends object>(input: T): T {
    return this.#check(input, false, '');
  }

  /** Like `check`, for the options of a job. After a string body, they can be the data of BullMQ's `add(name, data)`. */
  checkForJob<T extends object | null | undefined>(body: unknown, input: T, surplus?: readonly unknown[]): T {
    const options = surplus === undefined ? input : withSurplus(input, surplus);
    if (typeof body !== 'string' || isAbsent(options)) return this.check(options);
    const isCopy = typeof (options as Options)['body'] === 'string' || isHandle(Object(options));
    return this.#check(options, isCopy, JOB_NAME_ADVICE);
  }

  /** Rejects the arguments after the last parameter of a call that has no options. @throws ConcordError INVALID */
  checkSurplusArgument(...surplus: unknown[]): void {
    if (isFromMap(surplus)) return;
    for (const value of surplus)
      if (!isAbsent(value)) this.checkExact(isRecord(value) && !isHandle(value) ? value : new SurplusArgument(value));
  }

  #check<T>(input: T, acceptsLibraryObject: boolean, advice: string): T {
    if (input instanceof SurplusArgument)
      throwInvalid(
        `${this.#callName} has no parameter for ${describeValue(input.value)}. ${this.#describeOptions()}${advice}`,
      );
    if (typeof input === 'object' && input !== null && acceptsLibraryObject && isHandle(input))
      return this.#copy(input) as T;
    if (!isRecord(input))
      throwInvalid(`options must be an object, got ${describeValue(input)}. ${this.#describeOptions()}${advice}`);
    // This includes inherited keys, because an inherited option takes effect.
    for (const key in input) {
      const hasValue = !isAbsent(input[key]);
      const declared = this.#keys.has(key) && this.#declared[key];
      if (declared && (hasValue || declared === true || (input[key] === null && typeof declared === 'object')))
        continue;
      if (acceptsLibraryObject && isKeyOfResult(input, key)) continue;
      if (hasValue) this.#rejectKey(key, advice);
      else this.#rejectIfValueRequired(key, input[key], advice);
    }
    return this.#copy(input) as T;
  }

  /** Another name for a condition counts too, or `ifMatch: entry?.version` would fail only if the entry exists. */
  #rejectIfValueRequired(key: string, value: unknown, advice: string): void {
    const option = this.#keys.has(key) ? key : this.#findIntendedOption(key);
    const declared = option === undefined ? undefined : this.#declared[option];
    const nextStep = typeof declared === 'object' ? declared.ifUndefined : declared;
    if (typeof nextStep !== 'string') return;
    if (option !== key) this.#rejectKey(key, advice);
    throwInvalid(`\`${key}\` of ${this.#callName} must not be ${value}: ${nextStep}`);
  }

  #rejectKey(key: string, advice: string): void {
    // Another library has added this key to all objects.
    if (Object.prototype.propertyIsEnumerable.call(Object.prototype, key)) return;
    const intended = this.#findIntendedOption(key);
    const nextStep = intended === undefined ? `. ${this.#describeOptions()}${advice}` : `: use ${intended}`;
    throwInvalid(`${this.#callName} has no option ${describeValue(key)}${nextStep}`);
  }

  /** Reads each option by name, because an application's object can inherit it, as a lock does its `fence`. */
  #copy(options: object): Record<string, unknown> {
    const gate = gateOf(options);
    const copy = (gate === undefined ? {} : gateDownloads(gate)) as Record<string, unknown>;
    for (const key of this.#keys) {
      const value = (options as Options)[key];
      if (value === undefined || (value === null && this.#declared[key] !== true)) continue;
      // `onDuplicate` is called at once, and the number of its parameters matters.
      const isListener = typeof value === 'function' && key.startsWith('on') && key !== 'onDuplicate';
      copy[key] = isListener ? bindContext(value as () => void, options) : value;
    }
    return copy;
  }

  #findIntendedOption(key: string): string | undefined {
    if (key.length > KEY_LENGTH_MAX) return undefined;
    const [typed, keys] = [normalizeKey(key), [...this.#keys]];
    return (
      this.#suggestionByAlias.get(typed) ??
      keys.find((name) => normalizeKey(name) === typed) ??
      keys.find((name) => isTypo(typed, normalizeKey(name)))
    );
  }

  #describeOptions(): string {
    return `${this.#callName} accepts: ${[...this.#keys].join(', ') || 'no options'}`;
  }
}

export function callOptionNames(callName: string, aliases?: Readonly<Record<string, string>>): OptionNames {
  return new OptionNames(callName, CALL_KEYS, aliases);
}

/** Returns the checker of the surplus arguments of a call that has no options. */
export function noOptions(callName: string): OptionNames {
  return new OptionNames(callName, {});
}

/** True for the index and the array that `Array.map` passes to its callback. */
function isFromMap(args: readonly unknown[]): boolean {
  const [index, array] = args;
  return args.length === 2 && typeof index === 'number' && Array.isArray(array) && index in array;
}

/** False for a primitive, and for a built-in object such as an array, a date or a map. */
function isRecord(value: unknown): value is Options {
  return Object.prototype.toString.call(value) === '[object Object]';
}

function isAbsent(value: unknown): boolean {
  return value === undefined || value === null;
}

/** Removes case, separators and a time unit: `delay_ms`, `delayMs` and `delaySeconds` all become `delay`. */
function normalizeKey(key: string): string {
  const words = key.replace(/([a-z])([A-Z])/g, '$1_$2').toLowerCase();
  return words.replace(/[_-](in[_-])?(ms|millis|milliseconds|s|secs?|seconds|minutes)$/, '').replace(/[_\- ]/g, '');
}

/** True if `typed` misspells `name`. Short names must share the first letter, so `date` is no typo of `rate`. */
function isTypo(typed: string, name: string): boolean {
  if (name.length < 4 || (name.length < 6 && typed[0] !== name[0])) return false;
  return typed === `${name}ms` || editDistance(typed, name) <= (name.length < 8 ? 1 : 2);
}

export const EXPIRY_NAMES = [
  'EX',
  'PX',
  'EXAT',
  'PXAT',
  'ttl',
  'expiry',
  'expiration',
  'expiresIn',
  'expireAt',
  'expires',
  'expiresAt',
  'expires_at',
  'maxAge',
];
export const EXPIRY_ALIASES = Object.fromEntries(EXPIRY_NAMES.map((name) => [name, 'expire_ms']));
