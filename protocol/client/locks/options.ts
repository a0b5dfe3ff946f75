/** The option names of lock and semaphore calls. */
import { CALL_KEYS, callOptionNames, type KeysOf, OptionNames } from '../session/option-names.js';
import type { AcquireOptions } from './types.js';

const ACQUIRE_KEYS: KeysOf<AcquireOptions & { context: unknown }> = {
  mode: true,
  wait_ms: true,
  hold_ms: true,
  delay_ms: true,
  note: true,
  context: true,
  ...CALL_KEYS,
};
const ACQUIRE_ALIASES = { ttl: 'hold_ms', duration: 'hold_ms', expire: 'hold_ms' };
const WAIT_KEYS = { wait_ms: true, ...CALL_KEYS } as const;

export const LOCK_OPTIONS = {
  acquire: new OptionNames('lock.acquire', ACQUIRE_KEYS, ACQUIRE_ALIASES),
  convert: new OptionNames('lock.convert', WAIT_KEYS),
  release: callOptionNames('release'),
  setLimit: callOptionNames('semaphore.setLimit'),
  acquirePermits: new OptionNames('semaphore.acquire', WAIT_KEYS, { permits: 'the first argument' }),
};
