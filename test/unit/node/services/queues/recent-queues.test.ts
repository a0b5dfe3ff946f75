/** Tests the list of recently active queues that a node reports for display. */
import { expect } from 'chai';
import { ShardQueueService } from '../../../../../node/services/queues/queues.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import type { GroupMachine } from '../../../../../node/state-machine/group-machine.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { TestReplica } from '../../../../support/services/test-replica.js';

describe('recently active queues', () => {
  const recentQueuesOf = (machine: GroupMachine) => machine.service(ShardQueueService)?.recentQueues() ?? [];

  it('lists at most the eight most recently active queues that have messages or workers', () => {
    const machine = createShardMachine('s0');
    const replica = new TestReplica(machine);
    replica.time = 1000;
    let lane = 0;
    const enqueue = (name: string) =>
      replica.run(11, ++lane, 'queue.enqueue', [encode(1)], { name, confirmed: lane - 1 });
    for (const name of ['mail', 'jobs', 'jobs']) enqueue(name);
    replica.run(12, 1, 'queue.consume', [1, 0, 5000, false], { name: 'jobs' });
    replica.run(13, 1, 'queue.consume', [1, 5000, 0, false], { name: 'idle' });
    replica.run(13, 2, 'queue.consume', [1, 0, 0, false], { name: 'nobody' });
    const none = { ready: 0, delayed: 0, taken: 0, dead: 0, came: 0 };
    expect(recentQueuesOf(machine)).to.deep.equal([
      { ...none, name: 'mail', ready: 1, came: 1, sessions: [] },
      { ...none, name: 'jobs', ready: 1, taken: 1, came: 2, sessions: [12] },
      { ...none, name: 'idle', sessions: [13] },
    ]);
    for (let i = 0; i < 7; i++) enqueue(`q${i}`);
    enqueue('mail');
    expect(recentQueuesOf(machine).map(({ name }) => name)).to.deep.equal([
      'q0',
      'q1',
      'q2',
      'q3',
      'q4',
      'q5',
      'q6',
      'mail',
    ]);
  });
});
