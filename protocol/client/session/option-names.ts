/**
 * Checks the keys of an options object. A misspelt option or an alias is rejected, because the call would not do what
 * was intended. Other unknown keys only cause a warning, so that applications can pass a larger object.
 */

import { bindContext } from '../../platform/async-context.js';
import { editDistance } from '../../util/edit-distance.js';
import { describeValue, throwInvalid } from './arguments.js';
import { gateDownloads, gateOf } from './chunked/download-gate.js';
import { BULLMQ_JOB_OPTIONS, isHandle, isLibraryObject, isStringJob } from './option-sources.js';
import type { CallOptions } from './types.js';

/** Lists every key of an options type, so that the compiler reports an option that the list lacks. */
export type KeysOf<T> = Readonly<Record<keyof T, true>>;

export const CALL_KEYS: KeysOf<CallOptions> = {
  timeout_ms: true,
  signal: true,
  node: true,
  fence: true,
  onReceipt: true,
  trace: true,
};

/** Names that other libraries use for the options in `CALL_KEYS`. */
const CALL_ALIASES = { abortSignal: 'signal', commandTimeout: 'timeout_ms' };

/** The options with which other libraries narrow a change. */
const COMMON_FILTERS = ['filter', 'where', 'match', 'ids', 'states', 'tenant', 'olderThan', 'dryRun'];
/** Limits the unknown option keys that cause a warning, to bound memory if an application keeps passing new keys. */
const WARNED_KEYS_MAX = 100;
/** An unknown key that is longer than this is not checked for being a misspelt option. */
const KEY_LENGTH_MAX = 32;
/** The keys that any call accepts. They never count as typos, because applications share options between calls. */
const knownOptionKeys = new Set<string>();
/** The options of other calls that are unlikely as fields of a job's data, unlike `key`, `note` or `state`. */
const DISTINCTIVE_OPTION = /_|^(?:on|if)[A-Z]|^(?:concurrency|durability|prefetch|signals)$/;

export class OptionNames {
  readonly #callName: string;
  readonly #keys: ReadonlySet<string>;
  /** The option to suggest for a name that other libraries use, by normalized name. */
  readonly #suggestionByAlias = new Map<string, string>();
  readonly #warnedKeys = new Set<string>();
  #hasWarnedOfArgument = false;

  /** `aliases` maps other libraries' option names to this call's option, or to advice such as `settings({ rate })`. */
  constructor(callName: string, keys: Readonly<Record<string, true>>, aliases: Readonly<Record<string, string>> = {}) {
    this.#callName = callName;
    this.#keys = new Set(Object.keys(keys));
    for (const key of this.#keys) knownOptionKeys.add(key);
    const commonAliases = Object.entries(CALL_ALIASES).filter(([, key]) => this.#keys.has(key));
    for (const [alias, intended] of [...commonAliases, ...Object.entries(aliases)])
      this.#suggestionByAlias.set(normalizeKey(alias), intended);
  }

  /** For a call that changes many things: rejects the `filters` that it does not apply, instead of ignoring them. */
  refusing(filters: readonly string[], advice: string): this {
    const own = new Set(Array.from(this.#keys, normalizeKey));
    for (const filter of [...filters, ...COMMON_FILTERS].map(normalizeKey))
      if (!own.has(filter) && !this.#suggestionByAlias.has(filter)) this.#suggestionByAlias.set(filter, advice);
    return this;
  }

  /**
   * Returns a copy of the options, which a call must use from then on, because the application can change its object.
   * The callbacks in the copy run in the caller's async context. Nested objects are not copied.
   * @throws ConcordError INVALID if a key is a misspelt option or an alias of one
   */
  check<T extends object | null | undefined>(input: T): T {
    if (input === undefined || input === null) return input;
    if (typeof input !== 'object')
      throwInvalid(
        `options must be an object, got ${describeValue(input)}. ${this.#callName} accepts: ${this.#keyList()}`,
      );
    const options = input as Readonly<Record<string, unknown>>;
    const copy = this.#copy(options);
    let ignored: string[] | undefined;
    for (const key of Object.keys(options)) {
      // An option that is set to undefined can differ from an omitted one, as `unique` does.
      if (this.#keys.has(key) && copy[key] === undefined) copy[key] = undefined;
      if (this.#keys.has(key) || isAbsent(options[key])) continue;
      const intended = this.#findIntendedOption(key);
      // If the caller also sets the right option, the call does what was intended.
      if (intended !== undefined && !this.#hasOptionFor(options, key, intended) && !isLibraryObject(options))
        throwInvalid(`${this.#callName} has no option ${describeValue(key)}: use ${intended}`);
      if (this.#warnedKeys.has(key) || this.#warnedKeys.size >= WARNED_KEYS_MAX) continue;
      ignored ??= [];
      ignored.push(key);
      this.#warnedKeys.add(key);
    }
    if (ignored !== undefined) this.#warn(ignored);
    return copy as T;
  }

  /** Like `check`, but rejects every unknown key, for input in which an ignored key would drop part of the work. */
  checkExact<T extends object>(input: T): T {
    for (const [key, value] of Object.entries(input)) {
      if (this.#keys.has(key) || isAbsent(value)) continue;
      const intended = this.#findIntendedOption(key) ?? `one of ${this.#keyList()}`;
      throwInvalid(`${this.#callName} has no option ${describeValue(key)}: use ${intended}`);
    }
    return this.#copy(input) as T;
  }

  /**
   * Like `check`, for the options of a job with this body. After a string, an unknown key is rejected, because the call
   * has the form of BullMQ's `add(name, data)`, and would store only the name.
   */
  checkForJob<T extends object | null | undefined>(body: unknown, input: T): T {
    if (typeof body !== 'string' || typeof input !== 'object' || input === null) return this.check(input);
    const problem = this.#describeData(input);
    if (problem === undefined) return this.check(input);
    return throwInvalid(
      `${this.#callName} ${problem}, and would store only the string ${describeValue(body)} as the job's body. If that is the job's name, pass the data as the body, as in produce(data, { jobName })`,
    );
  }

  /** Warns about the arguments after a call's last parameter, except for the index and array that `Array.map` passes. */
  checkSurplusArgument(...surplus: unknown[]): void {
    const input = surplus.find((value) => !isAbsent(value));
    if (input === undefined || (typeof input === 'number' && Array.isArray(surplus[1]))) return;
    // The keys of an options object tell more than its type, if the call has no options that they could be valid for.
    if (this.#keys.size === 0 && isRecord(input)) this.check(input);
    else if (!this.#hasWarnedOfArgument) {
      this.#hasWarnedOfArgument = true;
      emitIgnored(`${this.#callName} has no parameter for ${describeValue(input)}, and ignores that argument`);
    }
  }

  /** Reads each option by name, because an application's object can inherit it, as a lock does its `fence`. */
  #copy(options: object): Record<string, unknown> {
    const gate = gateOf(options);
    const copy = (gate === undefined ? {} : gateDownloads(gate)) as Record<string, unknown>;
    for (const key of this.#keys) {
      const value = (options as Readonly<Record<string, unknown>>)[key];
      if (value === undefined) continue;
      // `onDuplicate` is called at once, and the number of its parameters matters.
      const isListener = typeof value === 'function' && key.startsWith('on') && key !== 'onDuplicate';
      copy[key] = isListener ? bindContext(value as () => void, options) : value;
    }
    return copy;
  }

  /** Returns why `input` is more likely a job's data than its options, or undefined. */
  #describeData(input: object): string | undefined {
    if (isHandle(input) || isStringJob(input)) return undefined;
    if (!isRecord(input)) return `got ${describeValue(input)} as its options`;
    const field = Object.keys(input).find((key) => !isAbsent(input[key]) && !this.#isOptionName(key));
    return field === undefined ? undefined : `has no option ${describeValue(field)}`;
  }

  #isOptionName(key: string): boolean {
    if (this.#keys.has(key) || BULLMQ_JOB_OPTIONS.has(key)) return true;
    return (knownOptionKeys.has(key) && DISTINCTIVE_OPTION.test(key)) || this.#findIntendedOption(key) !== undefined;
  }

  /** An alias can also be another option without its unit: `timeout` stands for `wait_ms` or for `timeout_ms`. */
  #hasOptionFor(options: Readonly<Record<string, unknown>>, key: string, intended: string): boolean {
    const spellings = [...this.#keys].filter((name) => normalizeKey(name) === normalizeKey(key));
    return [intended, ...spellings].some((name) => !isAbsent(options[name]));
  }

  #findIntendedOption(key: string): string | undefined {
    if (key.length > KEY_LENGTH_MAX) return undefined;
    const typed = normalizeKey(key);
    const alias = this.#suggestionByAlias.get(typed);
    if (alias !== undefined || knownOptionKeys.has(key)) return alias;
    const keys = [...this.#keys];
    return keys.find((name) => normalizeKey(name) === typed) ?? keys.find((name) => isTypo(typed, normalizeKey(name)));
  }

  #keyList(): string {
    return [...this.#keys].join(', ') || 'no options';
  }

  #warn(keys: readonly string[]): void {
    const unknown = `unknown option${keys.length === 1 ? '' : 's'} ${keys.map(describeValue).join(', ')}`;
    emitIgnored(`${this.#callName} ignores the ${unknown}. It accepts: ${this.#keyList()}`);
  }
}

export function callOptionNames(callName: string, aliases?: Readonly<Record<string, string>>): OptionNames {
  return new OptionNames(callName, CALL_KEYS, aliases);
}

/** Returns the checker of the surplus arguments of a call that has no options. */
export function noOptions(callName: string): OptionNames {
  return new OptionNames(callName, {});
}

function emitIgnored(text: string): void {
  process.emitWarning(text, { type: 'ConcordWarning', code: 'CONCORD_UNKNOWN_OPTION' });
}

/** False for a primitive, and for a built-in object such as an array, a date or a map. */
function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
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
