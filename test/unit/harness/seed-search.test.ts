/** Tests the bounds of simulator tests: the number of seeds, and the number of events. */
import { expect } from 'chai';
import { SimulatedEnvironment } from '../../simulation/environment/environment.js';
import { SeedFailure, type SeedResult } from '../../simulation/seeds/seed-run.js';
import { runUntilReached } from '../../simulation/seeds/seed-search.js';
import { stub } from '../../support/stub.js';

describe('the search for seeds that reach events', () => {
  /** Each item lists the events of one run. Returns the number of distinct seeds that ran, and the error if any. */
  async function search(...runs: string[][]): Promise<[number, string]> {
    const seeds = new Set<number>();
    const error = await runUntilReached('queue', { events: ['a', 'b'], length: 'short' }, async (seed) => {
      const events = runs.shift() ?? [];
      seeds.add(seed);
      if (events.includes('violation')) throw new SeedFailure(seed, [], { cause: 'lost message' });
      const faults = new Map(events.map((name) => [name, 1]));
      return stub<SeedResult>({ faults, isInconclusive: events.includes('inconclusive') });
    }).then(() => '', String);
    return [seeds.size, error];
  }

  it('stops once the runs together have reached all events', async () => {
    expect(await search(['a'], [], ['b'], ['violation'])).to.deep.equal([3, '']);
  });

  it('ignores the events of an inconclusive run', async () => {
    expect(await search(['a', 'b', 'inconclusive'], ['a'], ['b'])).to.deep.equal([3, '']);
  });

  it('fails at its bound, and names the missing events', async () => {
    expect(await search(['a'])).to.deep.equal([20, 'Error: 20 seeds of queue did not reach: b']);
  });

  it('fails at the first violation, with the command that reproduces it', async () => {
    const [count, error] = await search(['violation'], ['a', 'b']);
    expect(count).to.equal(1);
    expect(error).to.match(/seed (\d+): lost message\n.*npm run simulate -- --seed \1 --work queue --short --trace$/);
  });
});

describe('a simulation whose time does not advance', () => {
  it('fails at its limit of events', async () => {
    const environment = new SimulatedEnvironment(1);
    environment.events_max = 100;
    const spin = () => environment.time.schedule(0, spin, null);
    spin();
    expect(await environment.advance(1).catch(String)).to.include('did not end within 100 events');
    expect(environment.time.eventCount).to.equal(101);
  });
});
