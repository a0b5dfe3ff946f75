import { expect } from 'chai';
import type { ConcordError } from '../../../../protocol/errors.js';
import { makeLeader, startCluster } from '../scenario-helpers.js';

const WINDOW_BYTES = 64 << 10;
const RAFT = {
  append_bytes_in_flight_max: WINDOW_BYTES,
  append_bytes_max: WINDOW_BYTES,
  run_bytes_max: WINDOW_BYTES / 2,
};
const STEP_BYTES = 128_000;

describe("a shard that one client's writes of new keys overload", () => {
  for (const [heavyBytes, lightBytes] of [
    [4000, 8000],
    [16_000, 8000],
  ] as const)
    it(`takes another client's few writes of ${lightBytes} bytes among those of ${heavyBytes} bytes`, async () => {
      const cluster = await startCluster({ shards: 1, raft: RAFT, segment_bytes: 32 << 20 });
      await makeLeader(cluster, 'n1', ...cluster.groups);
      const connect = async (name: string) =>
        (await cluster.result(cluster.client(name))).cache({ durability: 'memory' });
      const [heavy, light] = [await connect('heavy'), await connect('light')];
      await cluster.result(heavy.set('first', 0, { node: 'n1' }));
      for (const id of cluster.ids) cluster.disk(id).faults.slow({ operation: 'sync', ms: 300 });
      const write = (cache: typeof heavy, key: string, bytes: number) =>
        cache.set(key, Buffer.alloc(bytes), { node: 'n1' }).then(
          () => 'ok',
          ({ code }: ConcordError) => code,
        );
      const heavyWrites: Promise<string>[] = [];
      const lightWrites: Promise<string>[] = [];
      for (let step = 0; step < 130; step++) {
        for (let i = 0; i < STEP_BYTES / heavyBytes; i++) heavyWrites.push(write(heavy, `${step}-${i}`, heavyBytes));
        await cluster.advance(100);
        if (step >= 80 && step % 5 === 0) lightWrites.push(write(light, `${step}`, lightBytes));
      }
      expect(await cluster.result(Promise.all(heavyWrites))).to.include.members(['ok', 'OVERLOADED']);
      expect(await cluster.result(Promise.all(lightWrites))).to.deep.equal(lightWrites.map(() => 'ok'));
    });
});
