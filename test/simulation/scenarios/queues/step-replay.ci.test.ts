/** Generates handlers from steps, sleeps, loops, `try`, `Promise.all` and `Promise.race`, and checks their replays. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import type { Cluster, Task } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { startCluster } from '../scenario-helpers.js';

/** A step fails in its first run if `fails`. A race has one step for each duration. */
type Program =
  | { readonly kind: 'step'; readonly ms: number; readonly fails: boolean; readonly hasLimit: boolean }
  | { readonly kind: 'sleep' }
  | { readonly kind: 'race'; readonly durations: readonly number[] }
  | { readonly kind: 'sequence' | 'loop' | 'try' | 'all'; readonly parts: readonly Program[] };

const duration = fc.constantFrom(0, 20, 40, 60);

function programs(depth: number): fc.Arbitrary<Program> {
  const leaf = fc.oneof(
    {
      weight: 3,
      arbitrary: fc.record({
        kind: fc.constant('step' as const),
        ms: duration,
        fails: fc.boolean(),
        hasLimit: fc.constantFrom(false, false, true),
      }),
    },
    fc.record({ kind: fc.constant('sleep' as const) }),
    fc.record({ kind: fc.constant('race' as const), durations: fc.uniqueArray(duration, { minLength: 2 }) }),
  );
  if (depth === 0) return leaf;
  const kind = fc.constantFrom(...(['sequence', 'loop', 'try', 'all'] as const));
  return fc.record({ kind, parts: fc.array(fc.oneof(leaf, programs(depth - 1)), { minLength: 2, maxLength: 3 }) });
}

describe('generated handlers with durable steps', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let queueCount = 0;
  before(async () => {
    cluster = await startCluster({ nodeIds: ['n1'] });
    client = await cluster.result(cluster.client('a'));
  });

  /** Runs one job to its end. After each of `crashes_ms`, its worker loses it in the middle of whatever it does. */
  async function run(program: Program, hasSleeps: boolean, crashes_ms: readonly number[] = []) {
    const [failed, stored] = [new Set<string>(), new Set<string>()];
    const [succeeded, repeated]: [string[], string[]] = [[], []];
    async function step(task: Task, name: string, ms = 0, fails = false, hasLimit = false): Promise<string> {
      const effect = async () => {
        if (stored.has(name)) repeated.push(name);
        await new Promise<void>((resolve) => cluster.testProcess.after(ms, resolve));
        if (fails && !failed.has(name) && failed.add(name)) throw new Error(name);
        succeeded.push(name);
        return name;
      };
      stored.add(await task.step(name, effect, hasLimit ? { max_deliver: 2, backoff_ms: 10 } : {}));
      return name;
    }
    /** Inside a `try`, `Promise.all` also awaits the other branches, whose progress would depend on timing. */
    async function evaluate(task: Task, part: Program, path: string, isInTry: boolean): Promise<unknown> {
      if (part.kind === 'step') return await step(task, path, part.ms, part.fails, part.hasLimit);
      if (part.kind === 'sleep') return hasSleeps ? await task.sleep(path, 5) : undefined;
      if (part.kind === 'race')
        return await step(
          task,
          `after ${await Promise.race(part.durations.map((ms) => step(task, `${path} ${ms}`, ms)))}`,
        );
      const start = (child: Program, i: number) =>
        evaluate(task, child, `${path}.${i}`, isInTry || part.kind === 'try');
      if (part.kind === 'all') {
        const branches = part.parts.map(start);
        if (isInTry) await Promise.allSettled(branches);
        return await Promise.all(branches);
      }
      const results: unknown[] = [];
      try {
        for (const child of part.kind === 'loop' ? [...part.parts, ...part.parts] : part.parts)
          results.push(await start(child, results.length));
      } catch (error) {
        if (part.kind !== 'try') throw error;
        results.push(await step(task, `${path} compensates ${(error as Error).message}`));
      }
      return results;
    }
    const jobs = client.queue(`jobs${++queueCount}`);
    await cluster.result(jobs.settings({ keep_completed: 1, max_deliver: 0, backoff_ms: 0 }));
    const { id } = await cluster.result(jobs.produce(0));
    const startWorker = () =>
      jobs.work((_, task) => evaluate(task, program, 'p', false), { signals: false, onFailure() {} });
    for (const ms of crashes_ms) {
      const worker = startWorker();
      await cluster.advance(ms);
      await cluster.result(worker.close({ drain_ms: 0 }));
    }
    void startWorker();
    const result = await cluster.result(jobs.awaitResult(id));
    await cluster.closeWorkers();
    return { result, succeeded: succeeded.sort(), repeated };
  }

  it('run each successful step once, and get the same steps and result with and without sleeps', () =>
    fc.assert(
      fc.property(programs(3), async (program) => {
        const sleeping = await run(program, true);
        expect(sleeping.succeeded).to.deep.equal([...new Set(sleeping.succeeded)]);
        expect(sleeping).to.deep.equal(await run(program, false));
      }),
      { numRuns: 100 },
    ));

  it('run no stored step again after their workers lose the job', () =>
    fc.assert(
      fc.property(programs(3), fc.array(fc.nat(150), { minLength: 1, maxLength: 4 }), async (program, crashes_ms) => {
        expect((await run(program, true, crashes_ms)).repeated).to.deep.equal([]);
      }),
      { numRuns: 50 },
    ));
});
