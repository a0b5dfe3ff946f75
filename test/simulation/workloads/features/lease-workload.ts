/**
 * Workload of callers that hold leases through gateways. Each client runs the gateway's lease code, and a caller sends
 * each request through any client of its user, so its lease outlives the clients that are killed or paused.
 */

import type { Client } from '../../../../protocol/client/cluster.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { ClientIdentity } from '../../../../protocol/platform/env.js';
import { LOCK_MODES } from '../../../../protocol/schema/services/locks.js';
import { packPermissions } from '../../../../protocol/schema/services/users.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { getOrInsert } from '../../../../protocol/util/maps.js';
import { type LeaseRequest, Leases } from '../../../../tui/gateway/leases.js';
import { type CallChecker, SLOWEST_CLOCK_RATE } from '../../checkers/call-checker.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';
import { secretOf } from './user-workload.js';

/** The operator revokes only this lock, so the leases of the others must never end early. */
const REVOCABLE_LOCK = 'nightly';
const LOCKS = ['deploy', 'report', 'sync', REVOCABLE_LOCK] as const;
/** The operator revokes and restores only this user's permission. */
const RESTRICTED_USER = 'bob';
const USERS = ['ann', 'ann', RESTRICTED_USER] as const;
const ALLOWED = ['WOULD_BLOCK', 'LOCK_TIMEOUT', 'LOCK_LOST', 'FORBIDDEN', 'WAIT_LIMIT'];

/** What a caller with the slowest permitted clock believes about its lease, in true time. */
interface Belief {
  readonly user: string;
  readonly request: LeaseRequest;
  readonly lease: string;
  readonly token: number;
  readonly from: number;
  until: number;
  /** Set once the caller has released the lease, has lost it, or has died. */
  isAbandoned: boolean;
  isRevoked: boolean;
}

export class LeaseWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 16;
  readonly catchUpConcurrency_max = 64;
  readonly #context: FeatureContext;
  readonly #userByClient = new Map<string, string>();
  readonly #gatewayByClient = new Map<string, Leases>();
  readonly #beliefByLease = new Map<string, Belief>();
  /** The requests whose outcome is unknown, or that are still in flight. */
  readonly #retriesByUser = new Map<string, Set<LeaseRequest>>(USERS.map((user) => [user, new Set()]));
  #operator: Cluster | undefined;
  #isChangingPermission = false;
  /** The time since which the restricted user certainly has no permission. */
  #forbiddenSince = Number.POSITIVE_INFINITY;
  #keyCount = 0;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
    context.cluster.network.hasCertificates = true;
  }

  async prepare(client: Cluster): Promise<void> {
    this.#operator = client;
    for (const user of new Set(USERS)) await this.#permit(client, user, '*', LONG_TIMEOUT_MS);
  }

  identityOf(client: string): ClientIdentity {
    const user = this.#context.dice.pick(USERS);
    this.#userByClient.set(client, user);
    return { user, secret: () => Buffer.from(secretOf(user)), trust: null };
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    const user = this.#userOf(client);
    const roll = dice.fraction();
    if (roll < 0.01) return this.#revoke(this.#operator as Cluster);
    if (roll < 0.02 && !this.#isChangingPermission) return this.#suspendPermission(this.#operator as Cluster);
    const held = [...this.#beliefByLease.values()].filter((belief) => belief.user === user && !belief.isAbandoned);
    const belief = held[dice.below(held.length || 1)];
    if (belief === undefined || roll < 0.4) return this.#acquire(client);
    if (roll < 0.85) return this.#renew(client, belief);
    belief.isAbandoned = true;
    return roll < 0.93 ? this.#release(client, belief) : Promise.resolve();
  }

  runWithLongTimeout(client: Cluster): Promise<unknown> {
    return this.#acquire(client, LONG_TIMEOUT_MS);
  }

  probe(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#permit(client, USERS[0], '*', timeout_ms);
  }

  /** Every lease must end once its renewals have stopped. */
  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    for (const lock of LOCKS) await (await client.lock(lock).acquire({ wait_ms: timeout_ms, timeout_ms })).release();
  }

  check(): void {
    for (const lock of LOCKS.filter((name) => name !== REVOCABLE_LOCK)) {
      const beliefs = [...this.#beliefByLease.values()]
        .filter(({ request, from, until }) => request.name === lock && from < until)
        .sort((a, b) => a.from - b.from);
      for (const [index, later] of beliefs.entries())
        for (const earlier of beliefs.slice(0, index)) {
          if (earlier.request.mode === LOCK_MODES.s && later.request.mode === LOCK_MODES.s) continue;
          if (later.from < earlier.until || later.token <= earlier.token)
            throw new InvariantViolation(
              `Leases: ${lock} was granted with token ${later.token} at ${later.from}, but the lease with token ${earlier.token} lasts until ${earlier.until}`,
            );
          this.#context.recordCoverage('later lease of a lock');
        }
    }
  }

  async #acquire(client: Cluster, timeout_ms?: number): Promise<void> {
    const { dice, cluster } = this.#context;
    const user = this.#userOf(client);
    const retries = this.#retriesByUser.get(user) as Set<LeaseRequest>;
    const request = (dice.happens(0.3) && [...retries].at(-1)) || {
      name: dice.pick(LOCKS),
      mode: dice.pick([LOCK_MODES.x, LOCK_MODES.x, LOCK_MODES.s]),
      ttl_ms: dice.pick([300, 1000, 3000]),
      wait_ms: dice.pick([0, 0, 500, 4000]),
      note: '',
      min_hold_ms: this.#context.hasMinHolds ? dice.pick([0, 0, 500, 2000]) : 0,
      key: `key ${this.#keyCount++}`,
      isRetryable: dice.happens(0.5),
    };
    if (request.isRetryable) retries.add(request);
    const { name, wait_ms } = request;
    const sentAt = cluster.time.now();
    const { value: grant, isRejected } = await this.#context.call(
      client,
      `lease ${name} with ${request.key}`,
      (options) => this.#gatewayOf(client).acquire(request, { timeout_ms: options.timeout_ms + wait_ms }),
      { timeout_ms, wait_ms, allowed: ALLOWED },
    );
    if (grant !== undefined || isRejected) retries.delete(request);
    if (grant === undefined) return;
    const { lease, token, waited_ms, ttl_ms } = grant;
    const from = cluster.time.now();
    const known = this.#beliefByLease.get(lease);
    const belief = known ?? { user, request, lease, token, from, until: 0, isAbandoned: false, isRevoked: false };
    this.#beliefByLease.set(lease, belief);
    this.#prolong(belief, sentAt, waited_ms + ttl_ms);
    if (known !== undefined) this.#context.recordCoverage('retry that returned the same lease');
    if (waited_ms > 0) this.#context.recordCoverage('lease after a wait');
  }

  async #renew(client: Cluster, belief: Belief): Promise<void> {
    const context = this.#context;
    const { lease, request, isRevoked } = belief;
    const sentAt = context.cluster.time.now();
    const { code, value: renewal } = await context.call(
      client,
      `renew ${request.name} with ${request.key}`,
      (options) => this.#gatewayOf(client).renew(request.name, lease, options),
      { allowed: ALLOWED },
    );
    const isValid = context.cluster.time.now() < belief.until && request.name !== REVOCABLE_LOCK;
    if (code === 'LOCK_LOST' && isValid) throw new InvariantViolation(`Leases: ${lease} was lost before its end`);
    if (code === 'LOCK_LOST') belief.isAbandoned = true;
    if (code === 'LOCK_LOST')
      context.recordCoverage(isRevoked ? 'renewal after a revocation' : 'renewal after the end');
    if (code === 'FORBIDDEN') context.recordCoverage('renewal without permission');
    if (renewal === undefined) return;
    if (isRevoked || renewal.token !== belief.token)
      throw new InvariantViolation(`Leases: ${lease} was renewed after it had ended`);
    this.#prolong(belief, sentAt, renewal.ttl_ms);
    context.recordCoverage('renewed lease');
  }

  #release(client: Cluster, belief: Belief): Promise<unknown> {
    const { request, lease } = belief;
    belief.until = Math.min(belief.until, this.#context.cluster.time.now());
    return this.#context.call(
      client,
      `release ${request.name} with ${request.key}`,
      (options) => this.#gatewayOf(client).release(request.name, lease, options),
      { allowed: ALLOWED },
    );
  }

  #prolong(belief: Belief, sentAt: number, duration_ms: number): void {
    if (belief.user === RESTRICTED_USER && sentAt > this.#forbiddenSince)
      throw new InvariantViolation(`Permissions: ${belief.lease} was granted or renewed without permission`);
    if (!belief.isAbandoned) belief.until = Math.max(belief.until, sentAt + duration_ms / SLOWEST_CLOCK_RATE);
  }

  async #revoke(operator: Cluster): Promise<void> {
    const earlier = [...this.#beliefByLease.values()].filter(({ request }) => request.name === REVOCABLE_LOCK);
    const { code } = await this.#context.call(operator, `revoke ${REVOCABLE_LOCK}`, (options) =>
      operator.command('lock.revoke', [REVOCABLE_LOCK, 0], options),
    );
    if (code === 'ok') for (const belief of earlier) belief.isRevoked = true;
  }

  async #suspendPermission(operator: Cluster): Promise<void> {
    const { dice, cluster } = this.#context;
    this.#isChangingPermission = true;
    if ((await this.#permit(operator, RESTRICTED_USER, 'none')) === 'ok') this.#forbiddenSince = cluster.time.now();
    await this.#context.sleep(dice.between(100, 1000));
    this.#forbiddenSince = Number.POSITIVE_INFINITY;
    await this.#permit(operator, RESTRICTED_USER, '*');
    this.#isChangingPermission = false;
  }

  async #permit(operator: Cluster, user: string, names: string, timeout_ms?: number): Promise<string> {
    const rights = packPermissions([{ level: 'write', kind: 'lock', names }]);
    const { code } = await this.#context.call(
      operator,
      `permit ${user} ${names}`,
      (options) => operator.command('user.set', [user, rights, 0, hashSecret(secretOf(user)), 0], options),
      { timeout_ms },
    );
    return code;
  }

  #userOf({ clientId }: Cluster): string {
    return this.#userByClient.get(clientId) as string;
  }

  #gatewayOf(client: Cluster): Leases {
    const process = this.#context.cluster.processOf(client.clientId);
    return getOrInsert(this.#gatewayByClient, client.clientId, () => new Leases(client as Client, () => process.now()));
  }
}
