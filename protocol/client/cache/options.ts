/** The options of cache calls, and the names that ioredis and the Redis commands use for them. */
import { describeValue, throwInvalid } from '../session/arguments.js';
import {
  CALL_KEYS,
  callOptionNames,
  EXPIRY_ALIASES,
  EXPIRY_NAMES,
  IF_VERSION,
  type KeysOf,
  noOptions,
  OptionNames,
} from '../session/option-names.js';
import type {
  CacheOptions,
  Durability,
  GetOrSetOptions,
  KeysOptions,
  NearCacheOptions,
  SetOptions,
  WriteOptions,
} from './types.js';
import type { RegisterOptions, WatchOptions } from './watch-types.js';

const UPDATE_KEYS: KeysOf<Omit<WriteOptions, 'ifVersion'>> = {
  expire_ms: true,
  evictable: true,
  durability: true,
  ...CALL_KEYS,
};
const SET_KEYS: KeysOf<SetOptions> = { ifVersion: IF_VERSION, ephemeral: true, ...UPDATE_KEYS };
const LOAD_KEYS: KeysOf<GetOrSetOptions> = { load_timeout_ms: true, onError: true, ...UPDATE_KEYS };
const REGISTER_KEYS: KeysOf<RegisterOptions> = { ifVersion: IF_VERSION, onError: true, ...CALL_KEYS };
const WATCH_KEYS: KeysOf<WatchOptions> = { signal: true, timeout_ms: true, onError: true };
const DELETE_KEYS: KeysOf<Omit<WriteOptions, 'expire_ms' | 'evictable'>> = {
  ifVersion: IF_VERSION,
  durability: true,
  ...CALL_KEYS,
};
const LIST_KEYS: KeysOf<KeysOptions> = { after: true, includeLoading: true, onUnavailable: true, ...CALL_KEYS };
const HANDLE_KEYS: KeysOf<CacheOptions> = { durability: true };
const NEAR_KEYS: KeysOf<NearCacheOptions> = { lines: true, bytes: true, ...HANDLE_KEYS };

const CONDITION_ALIASES = { version: 'ifVersion', condition: 'ifVersion', ifMatch: 'ifVersion' };
/** `cas` and `update` set their own write condition, so they do not accept `ifVersion`. */
const UPDATE_SUGGESTIONS = { ...EXPIRY_ALIASES, ifVersion: 'set() with ifVersion', ephemeral: 'set() with ephemeral' };
const SET_ALIASES = {
  ...EXPIRY_ALIASES,
  ...CONDITION_ALIASES,
  ifNotExists: 'ifVersion: 0',
  overwrite: 'ifVersion: 0',
  NX: 'ifVersion: 0',
  XX: 'ifVersion',
  KEEPTTL: 'update()',
  lease: 'ephemeral',
  session: 'ephemeral',
};
const REGISTER_ALIASES = {
  NX: 'ifVersion: 0',
  ifNotExists: 'ifVersion: 0',
  ...Object.fromEntries([...EXPIRY_NAMES, 'expire_ms'].map((name) => [name, 'the `ttl_ms` of connect()'])),
};

/** The valid options of each cache call. `entry` and the multi-key calls use those of a single-key call. */
export const CACHE_OPTIONS = {
  get: callOptionNames('cache.get'),
  getOrSet: new OptionNames('cache.getOrSet', LOAD_KEYS, UPDATE_SUGGESTIONS),
  set: new OptionNames('cache.set', SET_KEYS, SET_ALIASES),
  cas: new OptionNames('cache.cas', UPDATE_KEYS, UPDATE_SUGGESTIONS),
  update: new OptionNames('cache.update', UPDATE_KEYS, UPDATE_SUGGESTIONS),
  increment: new OptionNames('cache.increment', UPDATE_KEYS, { ...UPDATE_SUGGESTIONS, by: 'the second argument' }),
  ttl: callOptionNames('cache.ttl'),
  expire: new OptionNames(
    'cache.expire',
    { durability: true, ...CALL_KEYS },
    { expire_ms: 'the second argument', ifVersion: 'set() with ifVersion and expire_ms' },
  ),
  register: new OptionNames('cache.register', REGISTER_KEYS, REGISTER_ALIASES),
  registration: callOptionNames('a key registration', { ...REGISTER_ALIASES, ifVersion: 'register() with ifVersion' }),
  watch: new OptionNames('cache.watch', WATCH_KEYS, { prefix: 'watchPrefix()', recursive: 'watchPrefix()' }),
  delete: new OptionNames('cache.delete', DELETE_KEYS, CONDITION_ALIASES).narrowedBy('keys() to select the keys'),
  deletePrefix: new OptionNames('cache.deletePrefix', { durability: true, ...CALL_KEYS }).narrowedBy(
    'a longer prefix, or keys() and deleteMany()',
  ),
  keys: new OptionNames('cache.keys', LIST_KEYS, {
    match: 'the prefix, which is the first argument',
    prefix: 'the first argument',
    cursor: 'after',
  }),
  takeInitial: noOptions('watch.takeInitial'),
  closeWatch: noOptions('watch.close'),
  peek: noOptions('cache.peek'),
  onInvalidate: noOptions('cache.onInvalidate'),
  cache: new OptionNames('cluster.cache', HANDLE_KEYS),
  nearCache: new OptionNames('cluster.nearCache', NEAR_KEYS, { max: 'lines', maxSize: 'bytes' }),
};

/** Returns the durability that an option selects. @throws ConcordError INVALID */
export function checkDurability(durability: unknown = 'quorum'): Durability {
  if (durability === 'memory' || durability === 'quorum') return durability;
  return throwInvalid(`\`durability\` must be "memory" or "quorum", got ${describeValue(durability)}`);
}
