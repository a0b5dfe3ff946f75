/** What clients believe to hold, according to the handles of the library. No two beliefs may exclude each other. */
import type { Cluster, Lock, Permits } from '../../protocol/client/types.js';
import type { SimulatedCluster } from './cluster.js';
import type { HistoryPoint } from './history/history.js';
import { areModesCompatible } from './history/modes.js';
import { InvariantViolation } from './promise.js';

/** A client that is awake learns of a loss within this, ms. */
const LOSS_NOTIFICATION_MS_MAX = 5;

/** A lock or permits that a client got, until it begins to release them or learns of their loss. */
export class ClientHold {
  readonly client: Cluster;
  readonly owner: string;
  readonly handle: Lock | Permits;
  /** True when the cluster may take the lock away although the session is open: then the client learns it only later. */
  readonly hasTimeLimit: boolean;
  /** When the client asked for it. */
  readonly requestedAt: HistoryPoint;
  /** When the client asked for the first of the beliefs that the cluster counts as the same hold: if the hold ends, all of them do. */
  readonly heldSince: HistoryPoint;
  readonly session: number;
  /** True once its signal was aborted. */
  isLossNotified = false;
  /** True once the client has begun to release it. */
  isReleasing = false;
  /** When the client should have learned of its loss, ms; 0: it has lost nothing. */
  lostAt = 0;

  /** `under`: the belief that the owner had in the same lock when it asked for more. */
  constructor(
    client: Cluster,
    owner: string,
    handle: Lock | Permits,
    hasTimeLimit: boolean,
    requestedAt: HistoryPoint,
    outer?: ClientHold,
  ) {
    this.client = client;
    this.owner = owner;
    this.handle = handle;
    this.hasTimeLimit = hasTimeLimit;
    this.requestedAt = requestedAt;
    this.heldSince = outer?.heldSince ?? requestedAt;
    this.session = client.session.id;
  }
}

export class ClientHolds {
  readonly #cluster: SimulatedCluster;
  readonly #byLock = new Map<string, Set<ClientHold>>();
  readonly #byClient = new Map<string, Set<ClientHold>>();
  /** Lock -> a hold that was requested up to this simulated time, ms, may have been revoked. While revokes are running, every hold may be. */
  readonly #revokes = new Map<string, { inFlight: number; endedAt: number }>();

  readonly #permits: number;

  /** `permits`: those of each semaphore. */
  constructor(cluster: SimulatedCluster, permits: number) {
    this.#cluster = cluster;
    this.#permits = permits;
  }

  /** What a client believes to hold. */
  holdsOf(client: string): readonly ClientHold[] {
    return [...(this.#byClient.get(client) ?? [])];
  }

  add(hold: ClientHold): void {
    getOrCreateSet(this.#byLock, hold.handle.name).add(hold);
    getOrCreateSet(this.#byClient, hold.client.clientId).add(hold);
    this.check(hold);
  }

  /** The client was told of the loss, or begins to release. */
  remove(hold: ClientHold): void {
    this.#byLock.get(hold.handle.name)?.delete(hold);
    this.#byClient.get(hold.client.clientId)?.delete(hold);
  }

  /** A client begins to revoke the lock. Call the returned function when it is certain that the revoke is over; until then it may take effect. */
  beginRevoke(lock: string): () => void {
    const revokes = this.#revokes.get(lock) ?? { inFlight: 0, endedAt: Number.NEGATIVE_INFINITY };
    this.#revokes.set(lock, revokes);
    revokes.inFlight++;
    return () => {
      revokes.inFlight--;
      revokes.endedAt = this.#cluster.time.now();
    };
  }

  /** True when the cluster may have taken the lock away, and the news may be on its way. */
  mayBeRevoked({ hasTimeLimit, handle, heldSince }: ClientHold): boolean {
    const revokes = this.#revokes.get(handle.name);
    return hasTimeLimit || (revokes !== undefined && (revokes.inFlight > 0 || heldSince.time <= revokes.endedAt));
  }

  /** True while the client is awake or computing, and has every reason to believe that it holds the lock. Changes nothing in the client. */
  isHeld(hold: ClientHold): boolean {
    const { client, session, isReleasing, isLossNotified } = hold;
    if (isReleasing || isLossNotified || this.mayBeRevoked(hold)) return false;
    const process = this.#cluster.processOf(client.clientId);
    return process.alive && !process.stopped && client.session.id === session && client.session.state === 'open';
  }

  /** @throws BrokenPromise when another client has a belief that excludes this one */
  check(hold: ClientHold): void {
    if (!this.isHeld(hold)) return;
    const { handle, owner } = hold;
    const others = [...(this.#byLock.get(handle.name) ?? [])].filter(
      (other) => other.owner !== owner && this.isHeld(other),
    );
    if ('permits' in handle) {
      const total = [hold, ...others].reduce(
        (sum, other) => sum + ('permits' in other.handle ? other.handle.permits : 0),
        0,
      );
      if (total > this.#permits)
        throw new InvariantViolation(
          `Exclusion: ${total} permits of ${handle.name} are held: ${[hold, ...others].map(describeHold)}`,
        );
      return;
    }
    for (const other of others)
      if ('mode' in other.handle && !areModesCompatible(handle.mode, other.handle.mode))
        throw new InvariantViolation(
          `Exclusion: ${handle.name} is held by ${describeHold(hold)} and by ${describeHold(other)}`,
        );
  }

  /** A client has done something: its beliefs must be right, and it must know what it has lost. @throws BrokenPromise */
  checkClient(client: Cluster): void {
    const holds = this.#byClient.get(client.clientId);
    if (holds === undefined || holds.size === 0) return;
    const { id, state } = client.session;
    const now = this.#cluster.time.now();
    const { resumedAt } = this.#cluster.processOf(client.clientId);
    for (const hold of holds) {
      if (state === 'open' && id === hold.session) {
        hold.lostAt = 0;
        this.check(hold);
      } else if (!hold.isLossNotified && !hold.isReleasing) {
        if (hold.lostAt > 0 && now > Math.max(hold.lostAt, resumedAt) + LOSS_NOTIFICATION_MS_MAX)
          throw new InvariantViolation(
            `${describeHold(hold)} was not notified of losing ${hold.handle.name}, ${(now - hold.lostAt).toFixed(1)} ms after session ${hold.session} lost its lease`,
          );
        hold.lostAt ||= now;
      }
    }
  }
}

function describeHold({ owner, handle }: ClientHold): string {
  return `${owner} (${'mode' in handle ? `${handle.mode}, token ${handle.token}` : handle.permits})`;
}

function getOrCreateSet<K, V>(map: Map<K, Set<V>>, key: K): Set<V> {
  const known = map.get(key);
  if (known !== undefined) return known;
  const set = new Set<V>();
  map.set(key, set);
  return set;
}
