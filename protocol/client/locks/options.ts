/** The option names of lock and election calls. */
import { CALL_KEYS, callOptionNames, type KeysOf, noOptions, OptionNames, WAIT_KEYS } from '../session/option-names.js';
import type { CampaignOptions, ElectionRunOptions } from './election-types.js';
import type { AcquireOptions } from './types.js';

const ACQUIRE_KEYS: KeysOf<AcquireOptions & { context: unknown }> = {
  mode: true,
  wait_ms: true,
  hold_ms: true,
  min_hold_ms: true,
  delay_ms: true,
  note: true,
  context: true,
  onError: true,
  ...CALL_KEYS,
};
/** The aliases of every call that waits for other holders. `timeout_ms` does not limit that wait. */
export const WAIT_ALIASES = { timeout: 'wait_ms' };
const ACQUIRE_ALIASES = { ...WAIT_ALIASES, ttl: 'hold_ms', duration: 'hold_ms', expire: 'hold_ms' };

export const LOCK_OPTIONS = {
  acquire: new OptionNames('lock.acquire', ACQUIRE_KEYS, ACQUIRE_ALIASES),
  tryAcquire: new OptionNames('lock.tryAcquire', ACQUIRE_KEYS, ACQUIRE_ALIASES),
  holders: callOptionNames('lock.holders'),
  convert: new OptionNames('lock.convert', WAIT_KEYS, WAIT_ALIASES),
  release: callOptionNames('release'),
};

const CAMPAIGN_KEYS: KeysOf<CampaignOptions> = WAIT_KEYS;
const RUN_KEYS: KeysOf<ElectionRunOptions> = { signal: true, onError: true };
const SESSION_TTL_ADVICE = 'the ttl_ms option of connect()';
const CANDIDATE_ALIASES = { ttl: SESSION_TTL_ADVICE, lease: SESSION_TTL_ADVICE, value: 'the first argument' };

export const ELECTION_OPTIONS = {
  election: new OptionNames('cluster.election', {}, { ttl: SESSION_TTL_ADVICE, lease: SESSION_TTL_ADVICE }),
  campaign: new OptionNames('election.campaign', CAMPAIGN_KEYS, { ...CANDIDATE_ALIASES, ...WAIT_ALIASES }),
  run: new OptionNames('election.run', RUN_KEYS, { ...CANDIDATE_ALIASES, onFailure: 'onError' }),
  leader: callOptionNames('election.leader'),
  observe: new OptionNames('election.observe', { signal: true, onError: true }),
  closeObserver: noOptions('close() of a leader iterator'),
  resign: new OptionNames('leadership.resign', { timeout_ms: true }),
};
