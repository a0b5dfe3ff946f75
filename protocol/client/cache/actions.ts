/** The settings of the controller of a cache, and the actions that it wants its host to do. */
import type { LineState } from '../../services/cache.js';
import type { LineRecord } from './line.js';

export interface ControllerSettings {
  readonly lines_max: number;
  /** Bytes of keys and values, roughly. */
  readonly bytes_max: number;
  readonly policy: EvictionPolicyName;
  /** The cache may own lines. false: it only reads. */
  readonly canOwn: boolean;
  /** How long a row may be older than the record of the backup, ms. */
  readonly flush_ms: number;
}

/** Which line has to make room: the one used longest ago, or the one that SIEVE chooses. */
export type EvictionPolicyName = 'lru' | 'sieve';

/** What a line is asked for: a copy; the line alone if nobody else has it, else a copy; the line alone. */
export type TakeMode = 'S' | 'E' | 'X';

/** An action for the host. `R`: the type of its requests, which come back with their results. */
export type CacheAction<R> =
  | { readonly kind: 'take'; readonly key: string; readonly mode: TakeMode; readonly backup: number }
  | GiveAction
  | { readonly kind: 'record'; readonly key: string; readonly backup: number; readonly record: LineRecord }
  | { readonly kind: 'tell'; readonly request: R; readonly record: LineRecord; readonly state: LineState }
  /** The condition of a write does not hold, as `record` shows. */
  | { readonly kind: 'refuse'; readonly request: R; readonly record: LineRecord }
  /** The session has ended. definite: the request was not done. */
  | { readonly kind: 'drop'; readonly request: R; readonly definite: boolean }
  /** Clients that have read this key from this cache have to read it again. */
  | { readonly kind: 'invalidated'; readonly key: string };

/** Hands a line back. `keep`: nothing is kept (I), a copy (S), or the line itself (E), and then only the newest record is told. */
export interface GiveAction {
  readonly kind: 'give';
  readonly key: string;
  readonly grant: number;
  readonly keep: 'I' | 'S' | 'E';
  /** With E: the session of the cache that the row is to name as backup. */
  readonly backup: number;
  /** null: the row has the newest record. */
  readonly record: LineRecord | null;
}

/** A line as the shard grants it. */
export interface LineGrant {
  /** Names the grant. 0: there are too many copies already. Requests that wait may get the value, but the line is not held. */
  readonly grant: number;
  readonly state: 'S' | 'E';
  readonly value: Buffer | null;
  readonly version: number;
  /** Time until the value expires, ms; 0: never. */
  readonly expire_left_ms: number;
  /** The session of the cache that the row names as backup; 0 for none. */
  readonly backup: number;
}
