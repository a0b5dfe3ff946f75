/**
 * Tests client locks against the real state machine: mutual exclusion, increasing tokens and no leaked locks, despite
 * faults and cancellations.
 */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import {
  type Cluster,
  ConcordError,
  connect,
  type ErrorCode,
  type Lock,
  type LockContext,
} from '../../../../../protocol/client/index.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import type { StateMachineGroup } from '../../../../support/client/machine-group.js';

const LOCK_NAMES = ['a', 'b', 'c'] as const;
const ROUNDS_PER_WORKER = 12;
const WORKERS_PER_CLIENT = 6;

/** The error codes with which a lock request is allowed to fail in this test. */
const ALLOWED_ERROR_CODES: ReadonlySet<ErrorCode> = new Set([
  ...(['WOULD_BLOCK', 'LOCK_TIMEOUT', 'DEADLOCK', 'CANCELLED', 'TIMEOUT', 'DEADLINE', 'LOCK_LOST'] as const),
  ...(['NOT_HOLDER', 'SESSION_EXPIRED', 'NO_LEADER', 'UNREACHABLE'] as const),
]);

/** One randomized run, in which workers use locks in every way while connections and leaders fail. */
class LockStressRun {
  readonly env: FakeEnv;
  readonly coordinationGroup: StateMachineGroup;
  readonly fakeCluster: FakeCluster;
  readonly clients: Cluster[] = [];
  /** The locks that workers currently rely on, by lock name. */
  readonly #holdersByName = new Map<string, Set<Lock>>();
  readonly #lastTokenByLock = new Map<string, number>();
  /** Number of completed requests, by error code or 'ok'. */
  readonly outcomeCounts = new Map<string, number>();
  activeWorkers = 0;

  constructor(seed: number) {
    this.env = new FakeEnv(seed);
    this.fakeCluster = new FakeCluster(this.env);
    this.coordinationGroup = this.fakeCluster.groups.c;
  }

  randomBelow(limit: number): number {
    return this.env.randomBelow(limit);
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.env.scheduler.after(ms, resolve);
    });
  }

  /** Records a granted lock, and checks that no other worker holds it in a conflicting mode. */
  recordHolder(lock: Lock): void {
    const holders = this.#holdersByName.get(lock.name) ?? new Set();
    this.#holdersByName.set(lock.name, holders);
    for (const other of holders)
      if (other.state === 'held' && lock.state === 'held' && (other.mode === 'x' || lock.mode === 'x'))
        throw new Error(`${lock.name} is held twice, with tokens ${other.token} and ${lock.token}`);
    if (lock.mode === 'x') {
      expect(lock.token).to.be.above(this.#lastTokenByLock.get(lock.name) ?? 0);
      this.#lastTokenByLock.set(lock.name, lock.token);
    }
    holders.add(lock);
  }

  removeHolder(lock: Lock): void {
    this.#holdersByName.get(lock.name)?.delete(lock);
  }

  /** Runs `run` and counts its outcome. Rethrows any error that is not in `ALLOWED_ERROR_CODES`. */
  async runAndCountOutcome(run: () => Promise<void>): Promise<void> {
    let outcome = 'ok';
    try {
      await run();
    } catch (error) {
      if (!(error instanceof ConcordError) || !ALLOWED_ERROR_CODES.has(error.code)) throw error;
      outcome = error.code;
    }
    this.outcomeCounts.set(outcome, (this.outcomeCounts.get(outcome) ?? 0) + 1);
  }

  async runWorker(client: Cluster): Promise<void> {
    this.activeWorkers++;
    const context = client.lockContext();
    for (let round = 0; round < ROUNDS_PER_WORKER; round++) {
      const name = LOCK_NAMES[this.randomBelow(LOCK_NAMES.length)] ?? 'a';
      switch (this.randomBelow(4)) {
        case 0:
          await this.runAndCountOutcome(() =>
            client.withLock(name, (lock) => this.#holdBriefly(lock), this.#randomOptions()),
          );
          break;
        case 1:
          await this.runAndCountOutcome(() => this.#acquireWithRandomAbort(client, name));
          break;
        case 2:
          await this.runAndCountOutcome(() => this.#acquireSeveral(context));
          break;
        default:
          await this.runAndCountOutcome(() => this.#upgradeAndDowngrade(client, name));
      }
      await this.sleep(this.randomBelow(5));
    }
    this.activeWorkers--;
  }

  async #holdBriefly(lock: Lock): Promise<void> {
    this.recordHolder(lock);
    try {
      await this.sleep(this.randomBelow(8));
    } finally {
      this.removeHolder(lock);
    }
  }

  /** Acquires a lock, and aborts the request at a random time. */
  async #acquireWithRandomAbort(client: Cluster, name: string): Promise<void> {
    const controller = new AbortController();
    this.env.scheduler.after(this.randomBelow(12), () => controller.abort());
    const lock = await client.lock(name).acquire({ ...this.#randomOptions(), signal: controller.signal });
    await this.#holdBriefly(lock);
    await lock.release();
  }

  /** Acquires locks one after another in random order, to provoke deadlock cycles. */
  async #acquireSeveral(context: LockContext): Promise<void> {
    const entered: Lock[] = [];
    try {
      for (let i = 0; i < 3; i++) {
        const [lock] = await context.acquire(
          LOCK_NAMES[this.randomBelow(LOCK_NAMES.length)] ?? 'a',
          this.#randomOptions(),
        );
        if (lock === undefined) throw new Error('nothing was granted');
        if (entered.every(({ name }) => name !== lock.name)) {
          this.recordHolder(lock);
          entered.push(lock);
        }
        await this.sleep(this.randomBelow(3));
      }
    } finally {
      for (const lock of entered) this.removeHolder(lock);
      await Promise.allSettled(context.held.map((lock) => lock.release()));
    }
  }

  async #upgradeAndDowngrade(client: Cluster, name: string): Promise<void> {
    const lock = await client
      .lock(name)
      .acquire({ ...this.#randomOptions(), mode: this.randomBelow(2) === 0 ? 's' : 'u' });
    try {
      await lock.convert('x', { wait_ms: this.randomBelow(30) });
      await this.#holdBriefly(lock);
      await lock.convert('s');
    } finally {
      if (lock.state === 'held') await lock.release();
    }
  }

  #randomOptions(): { wait_ms: number; timeout_ms: number } {
    return {
      wait_ms: this.randomBelow(4) === 0 ? 0 : this.randomBelow(60),
      timeout_ms: this.randomBelow(3) === 0 ? 20 : 3000,
    };
  }

  /** Repeatedly drops connections and changes the leader while any worker is running. */
  injectFaults(): void {
    if (this.activeWorkers === 0) return;
    const node = this.fakeCluster.nodes[this.randomBelow(3)];
    switch (this.randomBelow(5)) {
      case 0:
        node?.resetConnections();
        break;
      case 1: {
        const leader = this.fakeCluster.node(this.coordinationGroup.leader || 'n1');
        leader.dropsResponses = true;
        this.env.scheduler.after(10, () => {
          leader.dropsResponses = false;
          leader.resetConnections();
        });
        break;
      }
      case 2:
        if (node !== undefined) this.fakeCluster.elect('c', node.id);
        break;
      default:
    }
    this.env.scheduler.after(10 + this.randomBelow(40), () => this.injectFaults());
  }
}

describe('client locks on the real state machine', () => {
  for (let seed = 1; seed <= 12; seed++)
    it(`enforces mutual exclusion under faults, and leaves no lock held (seed ${seed})`, async () => {
      const run = new LockStressRun(seed);
      const { env, fakeCluster, coordinationGroup } = run;
      for (let i = 0; i < 2; i++) run.clients.push(await env.result(connect({ nodes: fakeCluster.addresses, env })));
      const workers = run.clients.flatMap((client) =>
        Array.from({ length: WORKERS_PER_CLIENT }, () => run.runWorker(client)),
      );
      run.injectFaults();
      await env.result(Promise.all(workers));
      for (const node of fakeCluster.nodes) node.dropsResponses = false;
      fakeCluster.elect('c', 'n2');
      // The locks must be gone well before a session could expire and release them.
      await env.until(() => coordinationGroup.read('lock.list', ['*', 0, 100]).length === 0, 5000);
      expect(coordinationGroup.read('lock.waits', [100])).to.deep.equal([]);
      expect(run.outcomeCounts.get('ok'), JSON.stringify([...run.outcomeCounts])).to.be.above(
        WORKERS_PER_CLIENT * ROUNDS_PER_WORKER * 0.25,
      );
      await env.result(Promise.all(run.clients.map((client) => client.close())));
    });

  it('never overlaps two `withLock` callbacks of one process', async () => {
    const run = new LockStressRun(99);
    const cluster = await run.env.result(connect({ nodes: run.fakeCluster.addresses, env: run.env }));
    const withLock = () =>
      cluster.withLock('k', async (lock) => {
        run.recordHolder(lock);
        await run.sleep(run.randomBelow(3));
        run.removeHolder(lock);
      });
    await run.env.result(Promise.all(Array.from({ length: 100 }, withLock)));
    expect(run.coordinationGroup.read('lock.list', ['*', 0, 100])).to.deep.equal([]);
    await run.env.result(cluster.close());
  });
});
