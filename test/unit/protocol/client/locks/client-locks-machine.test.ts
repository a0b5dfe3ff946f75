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
import { MachineGroup } from '../../../../support/client/machine-group.js';

const LOCK_NAMES = ['a', 'b', 'c'] as const;
const ROUNDS = 12;
const WORKERS = 6;

/** The error codes with which a lock request is allowed to fail in this test. */
const EXPECTED_CODES: ReadonlySet<ErrorCode> = new Set([
  ...(['WOULD_BLOCK', 'LOCK_TIMEOUT', 'DEADLOCK', 'CANCELLED', 'TIMEOUT', 'DEADLINE', 'LOCK_LOST'] as const),
  ...(['NOT_HOLDER', 'SESSION_EXPIRED', 'NO_LEADER', 'UNREACHABLE'] as const),
]);

/** One randomized run, in which workers use locks in every way while connections and leaders fail. */
class LockStressRun {
  readonly env: FakeEnv;
  readonly coordinationGroup: MachineGroup;
  readonly fake: FakeCluster;
  readonly clients: Cluster[] = [];
  /** The locks that workers currently rely on, by lock name. */
  readonly #holdersByName = new Map<string, Set<Lock>>();
  readonly #lastToken = new Map<string, number>();
  /** Number of completed requests, by error code or 'ok'. */
  readonly outcomeCounts = new Map<string, number>();
  activeWorkers = 0;

  constructor(seed: number) {
    this.env = new FakeEnv(seed);
    this.coordinationGroup = new MachineGroup(this.env.scheduler);
    this.fake = new FakeCluster(this.env, 3, this.coordinationGroup);
  }

  pick(limit: number): number {
    return this.env.randomBelow(limit);
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.env.scheduler.after(ms, resolve);
    });
  }

  /** Records a granted lock, and checks that no other worker holds it in a conflicting mode. */
  enter(lock: Lock): void {
    const holders = this.#holdersByName.get(lock.name) ?? new Set();
    this.#holdersByName.set(lock.name, holders);
    for (const other of holders)
      if (other.state === 'held' && lock.state === 'held' && (other.mode === 'x' || lock.mode === 'x'))
        throw new Error(`${lock.name} is held twice, with tokens ${other.token} and ${lock.token}`);
    if (lock.mode === 'x') {
      expect(lock.token).to.be.above(this.#lastToken.get(lock.name) ?? 0);
      this.#lastToken.set(lock.name, lock.token);
    }
    holders.add(lock);
  }

  leave(lock: Lock): void {
    this.#holdersByName.get(lock.name)?.delete(lock);
  }

  /** Runs `run` and counts its outcome. Rethrows any error that is not in `EXPECTED_CODES`. */
  async attempt(run: () => Promise<void>): Promise<void> {
    let outcome = 'ok';
    try {
      await run();
    } catch (error) {
      if (!(error instanceof ConcordError) || !EXPECTED_CODES.has(error.code)) throw error;
      outcome = error.code;
    }
    this.outcomeCounts.set(outcome, (this.outcomeCounts.get(outcome) ?? 0) + 1);
  }

  async runWorker(client: Cluster): Promise<void> {
    this.activeWorkers++;
    const context = client.lockContext();
    for (let round = 0; round < ROUNDS; round++) {
      const name = LOCK_NAMES[this.pick(LOCK_NAMES.length)] ?? 'a';
      switch (this.pick(4)) {
        case 0:
          await this.attempt(() => client.withLock(name, (lock) => this.#holdBriefly(lock), this.#randomOptions()));
          break;
        case 1:
          await this.attempt(() => this.#acquireWithRandomAbort(client, name));
          break;
        case 2:
          await this.attempt(() => this.#acquireSeveral(context));
          break;
        default:
          await this.attempt(() => this.#upgrade(client, name));
      }
      await this.sleep(this.pick(5));
    }
    this.activeWorkers--;
  }

  async #holdBriefly(lock: Lock): Promise<void> {
    this.enter(lock);
    try {
      await this.sleep(this.pick(8));
    } finally {
      this.leave(lock);
    }
  }

  /** Acquires a lock, and aborts the request at a random time. */
  async #acquireWithRandomAbort(client: Cluster, name: string): Promise<void> {
    const controller = new AbortController();
    this.env.scheduler.after(this.pick(12), () => controller.abort());
    const lock = await client.lock(name).acquire({ ...this.#randomOptions(), signal: controller.signal });
    await this.#holdBriefly(lock);
    await lock.release();
  }

  /** Acquires locks one after another in random order, to provoke deadlock cycles. */
  async #acquireSeveral(context: LockContext): Promise<void> {
    const entered: Lock[] = [];
    try {
      for (let i = 0; i < 3; i++) {
        const [lock] = await context.acquire(LOCK_NAMES[this.pick(LOCK_NAMES.length)] ?? 'a', this.#randomOptions());
        if (lock === undefined) throw new Error('nothing was granted');
        if (entered.every(({ name }) => name !== lock.name)) {
          this.enter(lock);
          entered.push(lock);
        }
        await this.sleep(this.pick(3));
      }
    } finally {
      for (const lock of entered) this.leave(lock);
      await Promise.allSettled(context.held.map((lock) => lock.release()));
    }
  }

  async #upgrade(client: Cluster, name: string): Promise<void> {
    const lock = await client.lock(name).acquire({ ...this.#randomOptions(), mode: this.pick(2) === 0 ? 's' : 'u' });
    try {
      await lock.convert('x', { wait_ms: this.pick(30) });
      await this.#holdBriefly(lock);
      await lock.convert('s');
    } finally {
      if (lock.state === 'held') await lock.release();
    }
  }

  #randomOptions(): { wait_ms: number; timeout_ms: number } {
    return { wait_ms: this.pick(4) === 0 ? 0 : this.pick(60), timeout_ms: this.pick(3) === 0 ? 20 : 3000 };
  }

  /** Repeatedly drops connections and changes the leader while any worker is running. */
  injectFaults(): void {
    if (this.activeWorkers === 0) return;
    const node = this.fake.nodes[this.pick(3)];
    switch (this.pick(5)) {
      case 0:
        node?.resetConnections();
        break;
      case 1: {
        const leader = this.fake.node(this.coordinationGroup.leader || 'n1');
        leader.mute = true;
        this.env.scheduler.after(10, () => {
          leader.mute = false;
          leader.resetConnections();
        });
        break;
      }
      case 2:
        if (node !== undefined) this.fake.elect('c', node.id);
        break;
      default:
    }
    this.env.scheduler.after(10 + this.pick(40), () => this.injectFaults());
  }
}

describe('client locks on the real state machine', () => {
  for (let seed = 1; seed <= 12; seed++)
    it(`enforces mutual exclusion under faults, and leaves no lock held (seed ${seed})`, async () => {
      const run = new LockStressRun(seed);
      const { env, fake, coordinationGroup } = run;
      for (let i = 0; i < 2; i++) run.clients.push(await env.result(connect({ nodes: fake.addresses, env })));
      const workers = run.clients.flatMap((client) => Array.from({ length: WORKERS }, () => run.runWorker(client)));
      run.injectFaults();
      await env.result(Promise.all(workers));
      for (const node of fake.nodes) node.mute = false;
      fake.elect('c', 'n2');
      // The locks must be gone well before a session could expire and release them.
      await env.until(() => (coordinationGroup.read('lock.list', ['*', 0, 100]) as unknown[]).length === 0, 5000);
      expect(coordinationGroup.read('lock.waits', [100])).to.deep.equal([]);
      expect(run.outcomeCounts.get('ok'), JSON.stringify([...run.outcomeCounts])).to.be.above(WORKERS * ROUNDS * 0.25);
      await env.result(Promise.all(run.clients.map((client) => client.close())));
    });

  it('never overlaps two `withLock` callbacks of one process', async () => {
    const run = new LockStressRun(99);
    const cluster = await run.env.result(connect({ nodes: run.fake.addresses, env: run.env }));
    const withLock = () =>
      cluster.withLock('k', async (lock) => {
        run.enter(lock);
        await run.sleep(run.pick(3));
        run.leave(lock);
      });
    await run.env.result(Promise.all(Array.from({ length: 100 }, withLock)));
    expect(run.coordinationGroup.read('lock.list', ['*', 0, 100])).to.deep.equal([]);
    await run.env.result(cluster.close());
  });
});
