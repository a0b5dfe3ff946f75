/** Tests partitions with 100,000 jobs of one tenant, and with 100,000 tenants. */
import { expect } from 'chai';
import { createPartitionShard } from '../../../../support/services/partition-fixture.js';
import { WORKER_A } from '../../../../support/services/queue-shard-fixture.js';

const MANY = 100_000;

describe('partitions with large backlogs', function () {
  this.timeout(120_000);

  for (const limit of [5, 0])
    it(`starts another tenant's job within one round, behind 100,000 jobs with ${limit || 'no limit'} in flight`, () => {
      const { add, take, ack, status } = createPartitionShard({ partition_concurrency: limit });
      add('big', MANY);
      const running = take(8);
      expect(running).to.have.length(limit || 8);
      for (let round = 0; round < 200; round++) {
        const other = round % 2 === 0 ? 'small' : '';
        add(other);
        const [id = 0, , delivery = 0] = running.shift() ?? [];
        ack(WORKER_A, id, delivery);
        const jobs = [...take(), ...take()];
        expect(jobs.map(([, partition]) => partition)).to.have.members(['big', other]);
        for (const job of jobs)
          if (job[1] === 'big') running.push(job);
          else ack(WORKER_A, job[0], job[2]);
        if (limit > 0) expect(take(8)).to.deep.equal([]);
      }
      expect(status('big')).to.include({ ready: MANY - 200 - running.length, taken: limit || 8 });
    });

  it('reads as many rows per delivery behind 100,000 limited tenants as behind 1,000', () => {
    const countReads = (tenants: number) => {
      const { addEach, add, take, workAll, tables } = createPartitionShard({ partition_concurrency: 1 });
      const names = Array.from({ length: tenants }, (_, i) => `tenant ${i}`);
      addEach([...names, ...names]);
      for (let taken = 0; taken < tenants;) taken += take(1000).length;
      let reads = 0;
      for (const name of ['queues.partitions', 'queues.partitions.links', 'queues.partitions.jobs'])
        for (const method of ['get', 'scan']) {
          const store = tables.lookUp(name).store as object;
          const read = Reflect.get(store, method).bind(store);
          Reflect.set(store, method, (...args: unknown[]) => ++reads && read(...args));
        }
      add('small', 10);
      expect(workAll()).to.have.length(10);
      return reads;
    };
    expect(countReads(MANY)).to.equal(countReads(1000)).and.be.above(0);
  });
});
