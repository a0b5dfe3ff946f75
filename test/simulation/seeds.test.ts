/** Seeds of the simulated cluster: real nodes, real clients, and all faults that they have to survive. */
import { availableParallelism } from 'node:os';
import { expect } from 'chai';
import { FAILED_SEEDS } from './failed-seeds.js';
import { type Outcome, playSeeds } from './pool.js';
import { explore, swarmOf } from './scenario.js';
import { type FeatureName, WORK_NAMES, type WorkName } from './swarm.js';

/** Time limit for all seeds, on a machine that is busy with other work. */
const LIMIT_MS = 900_000;

/** A tenth of all seeds is void. Of a few seeds, this many may be void by chance. */
const VOID_FEW = 4;

/** A seed of each kind of work, on 3 or 4 nodes: those that take the least time. */
const FIRST_SEEDS: Readonly<Record<Exclude<WorkName, FeatureName>, number>> = {
  queue: 12,
  locks: 10,
  caches: 16,
  workers: 14,
  files: 21,
};
const PLAYED_TWICE: readonly WorkName[] = ['queue', 'locks'];
const MORE_SEEDS = Array.from({ length: 198 }, (_, i) => i + 1);

const failed = (wanted?: WorkName) => FAILED_SEEDS.filter(({ work }) => work === wanted).map(({ seed }) => seed);

describe('simulator seeds', function () {
  this.timeout(LIMIT_MS);

  describe('one seed per workload', () => {
    const { stackTraceLimit } = Error;
    before(() => {
      // Errors are ordinary answers here, and there are thousands.
      Error.stackTraceLimit = 0;
    });
    after(() => {
      Error.stackTraceLimit = stackTraceLimit;
    });

    for (const [work, seed] of Object.entries(FIRST_SEEDS) as [WorkName, number][]) {
      const isTwice = PLAYED_TWICE.includes(work);
      it(`holds all invariants${isTwice ? ' and is deterministic' : ''} with the ${work} workload`, async () => {
        expect(swarmOf(seed).workload).to.equal(work);
        const { trace, events, void: isVoid } = await explore(seed);
        expect(isVoid).to.equal(false);
        if (!isTwice) return;
        const again = await explore(seed);
        expect(again.trace).to.deep.equal(trace);
        expect(again.events).to.equal(events);
      });
    }
  });

  for (const { title, seeds, work } of [
    { title: `${MORE_SEEDS.length} seeds`, seeds: MORE_SEEDS, work: undefined },
    { title: 'all seeds that have ever failed', seeds: failed(), work: undefined },
    ...WORK_NAMES.filter((work) => failed(work).length > 0).map((work) => ({
      title: `all seeds that have failed with the ${work} workload`,
      seeds: failed(work),
      work,
    })),
  ])
    it(`holds all invariants in ${title} @long`, async () => {
      const outcomes: Outcome[] = [];
      await playSeeds({ seeds, work, jobs: availableParallelism(), told: (outcome) => outcomes.push(outcome) });
      expect(outcomes.map(({ broken }) => broken?.story).filter((story) => story !== undefined)).to.deep.equal([]);
      expect(outcomes).to.have.length(seeds.length);
      const voids = outcomes.filter((outcome) => outcome.void).length;
      expect(voids, 'inconclusive seeds').to.be.below(Math.max(VOID_FEW, seeds.length / 10));
    });
});
