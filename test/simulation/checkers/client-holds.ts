/**
 * Tracks the locks and permits that clients believe they hold, according to their handles, and checks that none
 * conflict.
 */
import type { Cluster, Lock, Permits } from '../../../protocol/client/types.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import type { HistoryPoint } from './history/history.js';
import { areModesCompatible } from './history/lock-modes.js';
import { InvariantViolation } from './invariant-violation.js';

/** Maximum time until a running client is notified that it has lost a hold, in ms. */
const LOSS_NOTIFICATION_MS_MAX = 5;

/**
 * A lock or permits that a client believes it holds, from the grant until it starts the release or learns of the loss.
 */
export class ClientHold {
  readonly client: Cluster;
  readonly owner: string;
  readonly handle: Lock | Permits;
  /**
   * True if the hold has a time limit, so the cluster can end it while the session is open and before the client knows.
   */
  readonly hasTimeLimit: boolean;
  /** When the client requested the hold. */
  readonly requestedAt: HistoryPoint;
  /** When the client requested the outermost of its nested holds on this lock. Nested holds all end together. */
  readonly heldSince: HistoryPoint;
  readonly session: number;
  /** True once the handle's abort signal has notified the client that the hold is lost. */
  isLossNotified = false;
  /** True once the client has begun to release the hold. */
  isReleasing = false;
  /** Simulated time since which the client should know that the hold is lost, in ms, or 0 if it is not lost. */
  lostAt = 0;

  /** `outer` is the hold that the owner already had on the same lock, if this is a nested acquire. */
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
  readonly #holdsByLock = new Map<string, Set<ClientHold>>();
  readonly #holdsByClient = new Map<string, Set<ClientHold>>();
  /**
   * For each lock name: the number of revoke commands in flight, and the simulated time at which the last one ended. A
   * hold may have been revoked if a revoke is in flight, or if the hold was requested before that time.
   */
  readonly #revokesByLock = new Map<string, { inFlight: number; endedAt: number }>();

  readonly #permitLimit: number;

  /** `permits` is the permit limit of each semaphore. */
  constructor(cluster: SimulatedCluster, permits: number) {
    this.#cluster = cluster;
    this.#permitLimit = permits;
  }

  /** Returns the holds that a client believes it has. */
  holdsOf(client: string): readonly ClientHold[] {
    return [...(this.#holdsByClient.get(client) ?? [])];
  }

  add(hold: ClientHold): void {
    getOrCreateSet(this.#holdsByLock, hold.handle.name).add(hold);
    getOrCreateSet(this.#holdsByClient, hold.client.clientId).add(hold);
    this.checkExclusion(hold);
  }

  /** Stops tracking a hold that the client has lost or is releasing. */
  remove(hold: ClientHold): void {
    this.#holdsByLock.get(hold.handle.name)?.delete(hold);
    this.#holdsByClient.get(hold.client.clientId)?.delete(hold);
  }

  /**
   * Records the start of a revoke. The revoke can take effect until the returned function is called, so call that only
   * once the outcome is certain.
   */
  beginRevoke(lock: string): () => void {
    const revokes = this.#revokesByLock.get(lock) ?? { inFlight: 0, endedAt: Number.NEGATIVE_INFINITY };
    this.#revokesByLock.set(lock, revokes);
    revokes.inFlight++;
    return () => {
      revokes.inFlight--;
      revokes.endedAt = this.#cluster.time.now();
    };
  }

  /** True if the cluster may have revoked or expired the hold without the client knowing yet. */
  mayBeRevoked({ hasTimeLimit, handle, heldSince }: ClientHold): boolean {
    const revokes = this.#revokesByLock.get(handle.name);
    return hasTimeLimit || (revokes !== undefined && (revokes.inFlight > 0 || heldSince.time <= revokes.endedAt));
  }

  /**
   * True if the client is entitled to assume that it holds the lock: its process is not stopped, and its session is
   * open. Has no side effects on the client.
   */
  isHeld(hold: ClientHold): boolean {
    const { client, session, isReleasing, isLossNotified } = hold;
    if (isReleasing || isLossNotified || this.mayBeRevoked(hold)) return false;
    const process = this.#cluster.processOf(client.clientId);
    return (
      process.alive && !process.allThreadsPaused && client.session.id === session && client.session.state === 'open'
    );
  }

  /** Checks that no other client believes it has a conflicting hold. @throws InvariantViolation */
  checkExclusion(hold: ClientHold): void {
    if (!this.isHeld(hold)) return;
    const { handle, owner } = hold;
    const others = [...(this.#holdsByLock.get(handle.name) ?? [])].filter(
      (other) => other.owner !== owner && this.isHeld(other),
    );
    if ('permits' in handle) {
      const total = [hold, ...others].reduce(
        (sum, other) => sum + ('permits' in other.handle ? other.handle.permits : 0),
        0,
      );
      if (total > this.#permitLimit)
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

  /** Checks that a client's holds do not conflict, and that it was notified of any loss. @throws InvariantViolation */
  checkClient(client: Cluster): void {
    const holds = this.#holdsByClient.get(client.clientId);
    if (holds === undefined || holds.size === 0) return;
    const { id, state } = client.session;
    const now = this.#cluster.time.now();
    const { resumedAt } = this.#cluster.processOf(client.clientId);
    for (const hold of holds) {
      if (state === 'open' && id === hold.session) {
        hold.lostAt = 0;
        this.checkExclusion(hold);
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
