/** Promises about locks with the real state machine behind the nodes: exclusion, rising tokens and no leak, whatever is lost or given up. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import {
  type Cluster,
  ConcordError,
  connect,
  type ErrorCode,
  type Lock,
  type LockContext,
} from '../../protocol/client/index.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeEnv } from './fake-world.js';
import { MachineGroup } from './machine-group.js';

const LOCK_NAMES = ['a', 'b', 'c'] as const;
const ROUNDS = 12;
const WORKERS = 6;

/** What a request for locks may end in here. */
const EXPECTED_CODES: ReadonlySet<ErrorCode> = new Set([
  ...(['WOULD_BLOCK', 'LOCK_TIMEOUT', 'DEADLOCK', 'CANCELLED', 'TIMEOUT', 'DEADLINE', 'LOCK_LOST'] as const),
  ...(['NOT_HOLDER', 'SESSION_EXPIRED', 'NO_LEADER', 'UNREACHABLE'] as const),
]);

/** One run: clients with workers that take locks in every way, while ways and leaders are lost. */
class LockStressRun {
  readonly env: FakeEnv;
  readonly coordinationGroup: MachineGroup;
  readonly fake: FakeCluster;
  readonly clients: Cluster[] = [];
  /** Locks that a worker relies on. */
  readonly #holdersByName = new Map<string, Set<Lock>>();
  readonly #lastToken = new Map<string, number>();
  /** Ends of requests, by code. */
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

  /** A lock has been granted: nobody else may rely on it now. */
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

  /** Runs what may end in any of the errors that are to be expected. */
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

  /** Gives up at a moment that nobody can foresee. */
  async #acquireWithRandomAbort(client: Cluster, name: string): Promise<void> {
    const controller = new AbortController();
    this.env.scheduler.after(this.pick(12), () => controller.abort());
    const lock = await client.lock(name).acquire({ ...this.#randomOptions(), signal: controller.signal });
    await this.#holdBriefly(lock);
    await lock.release();
  }

  /** Takes locks one after the other, in any order, so that circles come about. */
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

  /** Ways and leaders are lost, as long as anybody works. */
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
      // Well before any session could end and release by that.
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
