/**
 * Notices when a client's registered keys in one shard are deleted, as they are if the user loses the write permission.
 * One subscription covers many keys, and is silent while all of them are bound to the session. If the subscription
 * fails, each registration checks its own key once per interval.
 */
import { ConcordError } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import { CallbackTimer, UNSET_SLOT } from '../../platform/timer-heap.js';
import type { RequestDestination } from '../../schema/routing.js';
import { KEY_SERVICE } from '../../schema/services/key-operations.js';
import type { ClusterConnection } from '../session/connection.js';
import type { Subscription } from '../session/subscriptions.js';

/** The subscriptions are replaced at most this often, so that many registrations and closes share one request. */
const CHECK_INTERVAL_MS = 3000;
/** A client with more long-running calls than this, such as thousands of workers, polls proportionally less often. */
const CHECKS_PER_INTERVAL_MAX = 250;
const KEYS_PER_SUBSCRIPTION_MAX = KEY_SERVICE.limits.checked_keys_max.value;
/** A node closes the connection if a subscription's argument exceeds `light_bytes_max`. The rest is for the session. */
const KEY_BYTES_MAX = LIMITS.light_bytes_max - 16;
const STRING_HEADER_BYTES = 3;

export interface MonitoredKey {
  readonly key: string;
  /** Called if the key may be gone. The monitor has then dropped it. Must not reject. */
  check(): Promise<void>;
}

export class RegistrationMonitor {
  readonly #connection: ClusterConnection;
  readonly #shard: RequestDestination;
  readonly #registrations = new Set<MonitoredKey>();
  readonly #subscriptions: Subscription[] = [];
  readonly #timer = new CallbackTimer(() => this.#resubscribe());

  constructor(connection: ClusterConnection, group: string) {
    this.#connection = connection;
    this.#shard = { group, name: '' };
  }

  add(registration: MonitoredKey): void {
    if (this.#registrations.has(registration)) return;
    this.#registrations.add(registration);
    this.#schedule();
  }

  delete(registration: MonitoredKey): void {
    this.#registrations.delete(registration);
    if (this.#registrations.size === 0) this.#unsubscribe();
  }

  /** Called when the client closes, which deletes all its keys. */
  clear(): void {
    this.#registrations.clear();
    this.#unsubscribe();
  }

  #schedule(isPolling = false): void {
    const { timers, longRunningCalls } = this.#connection;
    const intervals = isPolling ? Math.ceil(longRunningCalls.active.size / CHECKS_PER_INTERVAL_MAX) : 1;
    if (this.#timer.slot === UNSET_SLOT) timers.setAligned(this.#timer, intervals * CHECK_INTERVAL_MS);
  }

  #unsubscribe(): void {
    this.#connection.timers.clear(this.#timer);
    for (const subscription of this.#subscriptions.splice(0)) subscription.close();
  }

  #resubscribe(): void {
    this.#unsubscribe();
    let batch: MonitoredKey[] = [];
    let bytes = 0;
    for (const registration of this.#registrations) {
      const keyBytes = STRING_HEADER_BYTES + Buffer.byteLength(registration.key);
      if (batch.length === KEYS_PER_SUBSCRIPTION_MAX || bytes + keyBytes > KEY_BYTES_MAX) {
        this.#subscribe(batch);
        [batch, bytes] = [[], 0];
      }
      batch.push(registration);
      bytes += keyBytes;
    }
    if (batch.length > 0) this.#subscribe(batch);
  }

  #subscribe(registrations: readonly MonitoredKey[]): void {
    const { subscriptions, session } = this.#connection;
    const keys = registrations.map(({ key }) => key);
    const onEnd = (outcome: readonly string[] | ConcordError) => {
      this.#schedule(outcome instanceof ConcordError);
      const suspects = new Set(outcome instanceof ConcordError ? keys : outcome);
      for (const registration of registrations)
        if (suspects.has(registration.key) && this.#registrations.delete(registration)) void registration.check();
    };
    this.#subscriptions.push(subscriptions.open(this.#shard, 'line.unbound', [session.info.id, keys], { onEnd }));
  }
}
