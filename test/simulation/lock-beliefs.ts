/** What clients believe to hold, according to the handles of the library. No two beliefs may exclude each other. */
import type { Cluster, Lock, Permits } from '../../protocol/client/types.js';
import type { SimulatedCluster } from './cluster.js';
import type { Moment } from './history/history.js';
import { goTogether } from './history/modes.js';
import { BrokenPromise } from './promise.js';

/** A client that is awake learns of a loss within this, ms. */
const TOLD_MS = 5;

/** A lock or permits that a client got, until it begins to release them or learns of their loss. */
export class Belief {
  readonly client: Cluster;
  readonly owner: string;
  readonly held: Lock | Permits;
  /** True when the cluster may take the lock away although the session is open: then the client learns it only later. */
  readonly bounded: boolean;
  /** When the client asked for it. */
  readonly asked: Moment;
  /** When the client asked for the first of the beliefs that the cluster counts as the same hold: if the hold ends, all of them do. */
  readonly heldSince: Moment;
  readonly session: number;
  /** True once its signal was aborted. */
  told = false;
  /** True once the client has begun to release it. */
  released = false;
  /** When the client should have learned of its loss, ms; 0: it has lost nothing. */
  overdue = 0;

  /** `under`: the belief that the owner had in the same lock when it asked for more. */
  constructor(client: Cluster, owner: string, held: Lock | Permits, bounded: boolean, asked: Moment, under?: Belief) {
    this.client = client;
    this.owner = owner;
    this.held = held;
    this.bounded = bounded;
    this.asked = asked;
    this.heldSince = under?.heldSince ?? asked;
    this.session = client.session.id;
  }
}

export class Beliefs {
  readonly #cluster: SimulatedCluster;
  readonly #byLock = new Map<string, Set<Belief>>();
  readonly #byClient = new Map<string, Set<Belief>>();
  /** Lock -> a hold that was requested up to this simulated time, ms, may have been revoked. While revokes are running, every hold may be. */
  readonly #revokes = new Map<string, { underWay: number; until: number }>();

  readonly #permits: number;

  /** `permits`: those of each semaphore. */
  constructor(cluster: SimulatedCluster, permits: number) {
    this.#cluster = cluster;
    this.#permits = permits;
  }

  /** What a client believes to hold. */
  of(client: string): readonly Belief[] {
    return [...(this.#byClient.get(client) ?? [])];
  }

  add(belief: Belief): void {
    setOf(this.#byLock, belief.held.name).add(belief);
    setOf(this.#byClient, belief.client.clientId).add(belief);
    this.check(belief);
  }

  /** The client was told of the loss, or begins to release. */
  remove(belief: Belief): void {
    this.#byLock.get(belief.held.name)?.delete(belief);
    this.#byClient.get(belief.client.clientId)?.delete(belief);
  }

  /** A client begins to revoke the lock. Call the returned function when it is certain that the revoke is over; until then it may take effect. */
  revoking(lock: string): () => void {
    const revokes = this.#revokes.get(lock) ?? { underWay: 0, until: Number.NEGATIVE_INFINITY };
    this.#revokes.set(lock, revokes);
    revokes.underWay++;
    return () => {
      revokes.underWay--;
      revokes.until = this.#cluster.time.now();
    };
  }

  /** True when the cluster may have taken the lock away, and the news may be on its way. */
  mayBeTaken({ bounded, held, heldSince }: Belief): boolean {
    const revokes = this.#revokes.get(held.name);
    return bounded || (revokes !== undefined && (revokes.underWay > 0 || heldSince.time <= revokes.until));
  }

  /** True while the client is awake or computing, and has every reason to believe that it holds the lock. Changes nothing in the client. */
  isHeld(belief: Belief): boolean {
    const { client, session, released, told } = belief;
    if (released || told || this.mayBeTaken(belief)) return false;
    const process = this.#cluster.processOf(client.clientId);
    return process.alive && !process.stopped && client.session.id === session && client.session.state === 'open';
  }

  /** @throws BrokenPromise when another client has a belief that excludes this one */
  check(belief: Belief): void {
    if (!this.isHeld(belief)) return;
    const { held, owner } = belief;
    const others = [...(this.#byLock.get(held.name) ?? [])].filter((one) => one.owner !== owner && this.isHeld(one));
    if ('permits' in held) {
      const all = [belief, ...others].reduce((sum, one) => sum + ('permits' in one.held ? one.held.permits : 0), 0);
      if (all > this.#permits)
        throw new BrokenPromise(`Exclusion: ${all} permits of ${held.name} are held: ${[belief, ...others].map(tell)}`);
      return;
    }
    for (const other of others)
      if ('mode' in other.held && !goTogether(held.mode, other.held.mode))
        throw new BrokenPromise(`Exclusion: ${held.name} is held by ${tell(belief)} and by ${tell(other)}`);
  }

  /** A client has done something: its beliefs must be right, and it must know what it has lost. @throws BrokenPromise */
  moved(client: Cluster): void {
    const beliefs = this.#byClient.get(client.clientId);
    if (beliefs === undefined || beliefs.size === 0) return;
    const { id, state } = client.session;
    const now = this.#cluster.time.now();
    const { resumedAt } = this.#cluster.processOf(client.clientId);
    for (const belief of beliefs) {
      if (state === 'open' && id === belief.session) {
        belief.overdue = 0;
        this.check(belief);
      } else if (!belief.told && !belief.released) {
        if (belief.overdue > 0 && now > Math.max(belief.overdue, resumedAt) + TOLD_MS)
          throw new BrokenPromise(
            `${tell(belief)} was not notified of losing ${belief.held.name}, ${(now - belief.overdue).toFixed(1)} ms after session ${belief.session} lost its lease`,
          );
        belief.overdue ||= now;
      }
    }
  }
}

function tell({ owner, held }: Belief): string {
  return `${owner} (${'mode' in held ? `${held.mode}, token ${held.token}` : held.permits})`;
}

function setOf<K, V>(map: Map<K, Set<V>>, key: K): Set<V> {
  const known = map.get(key);
  if (known !== undefined) return known;
  const set = new Set<V>();
  map.set(key, set);
  return set;
}
