/** Tests that the components of a simulation do not share random numbers. */
import { expect } from 'chai';
import type { Random } from '../../../protocol/platform/env.js';
import { SimulatedCluster } from '../../simulation/cluster/cluster.js';
import { createStream, parseUnusedDraws, RandomStreams } from '../../simulation/environment/random-streams.js';
import { Nemesis } from '../../simulation/faults/nemesis.js';
import { generateSeedConfig } from '../../simulation/seeds/seed-run.js';

const draw = (random: Random, count: number) => Array.from({ length: count }, () => random.uint32());

describe('a random stream of the simulator', () => {
  it('differs by seed and by name', () => {
    const values = [1, 2].flatMap((seed) => ['a', 'b'].flatMap((name) => draw(new RandomStreams(seed).get(name), 10)));
    expect(new Set(values).size).to.equal(40);
  });

  it('continues where it stopped, whatever other streams have drawn', () => {
    const streams = new RandomStreams(1);
    const values = ['b', 'a', 'c', 'a'].map((name) => streams.get(name).uint32());
    expect([values[1], values[3]]).to.deep.equal(draw(new RandomStreams(1).get('a'), 2));
  });

  it('skips its unused draws', () => {
    expect(draw(createStream(1, 2), 3)).to.deep.equal(draw(createStream(1, 0), 5).slice(2));
  });

  it('takes only a non-negative integer as the number of unused draws', () => {
    expect([undefined, '', '3'].map(parseUnusedDraws)).to.deep.equal([0, 0, 3]);
    for (const text of ['-1', '1.5', 'yes']) expect(() => parseUnusedDraws(text)).to.throw('SIMULATOR_UNUSED_DRAWS');
  });
});

describe('an extra draw in a simulated cluster', () => {
  async function traceWithExtraDraw(...streams: string[]): Promise<string[]> {
    const cluster = new SimulatedCluster(1);
    for (const name of streams) cluster.streams.get(name).uint32();
    const config = { ...generateSeedConfig(1), faults: ['pause', 'power cut'] as const, faultInterval_ms: 700 };
    cluster.start(...cluster.ids);
    new Nemesis({ cluster, config, clients: () => [] }).start();
    await cluster.advance(4000);
    return cluster.trace;
  }
  const faultsOf = (trace: readonly string[]) => trace.filter((line) => line.includes('fault: '));
  let original: string[];

  before(async () => {
    original = await traceWithExtraDraw();
  });

  it('changes nothing if the test makes it', async () => {
    expect(await traceWithExtraDraw('test')).to.deep.equal(original);
  });

  for (const stream of ['network', 'disk n1', 'node n1'])
    it(`moves no fault if the stream "${stream}" makes it`, async () => {
      const trace = await traceWithExtraDraw(stream);
      expect(trace).to.not.deep.equal(original);
      expect(faultsOf(trace)).to.deep.equal(faultsOf(original));
    });

  it('moves the random faults, but not the scheduled kill and cut, if the nemesis makes it', async () => {
    const faults = faultsOf(await traceWithExtraDraw('nemesis'));
    const unmoved = faults.filter((line) => original.includes(line));
    expect(unmoved).to.deep.equal(['[1000.0] fault: kill -9', '[3500.0] fault: isolation']);
  });
});
