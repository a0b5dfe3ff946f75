/** Tests flows in a shard's state machine. */
import { expect } from 'chai';
import { RULES_V4, RULES_V5, RULES_V9 } from '../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import type { QueueLimits } from '../../../../../node/services/queues/core/limits.js';
import { ShardQueueService } from '../../../../../node/services/queues/queues.js';
import { decode, encode } from '../../../../../protocol/encoding/codec.js';
import type { ResultOf } from '../../../../../protocol/schema/operations.js';
import type { DeadChildPolicy } from '../../../../../protocol/schema/services/queues/flows.js';
import type { JobOptionEntry } from '../../../../../protocol/schema/services/queues/job-options.js';
import type { AddressedJob } from '../../../../../protocol/schema/services/queues/jobs.js';
import {
  createQueueShard,
  PRODUCER,
  servedWaiters,
  WORKER_A,
  WORKER_B,
} from '../../../../support/services/queue-shard-fixture.js';

const [PARENTS, CHILDREN] = ['ship{a}', 'pay{a}'];
const root = (...options: JobOptionEntry[]): AddressedJob => [PARENTS, encode('root'), options];
const child = (onDead: DeadChildPolicy = 'fail', parent = 0, queue = CHILDREN, ...options: JobOptionEntry[]) =>
  [queue, encode('child'), [['parent', [parent, onDead]], ...options]] as AddressedJob;

function createFlowShard(limits: Partial<QueueLimits> = {}, version = NEWEST_ENTRY_VERSION) {
  const shard = createQueueShard(limits, version);
  const { ask, run, replica } = shard;
  const peek = (queue: string) => replica.query('queue.peek', ['', 9, 0, 1000], queue) as ResultOf<'queue.peek'>;
  /** Delivers the next message of a queue, and returns its receipt. */
  const take = (queue: string): [number, number] => {
    const [[id, , delivery]] = ask(WORKER_A, 'queue.consume', [1, 0, 0, false], queue) as [[number, Buffer, number]];
    return [id, delivery];
  };
  const page = (id: number, from = 0) =>
    replica.query('queue.children', [id, from, 1000], PARENTS) as ResultOf<'queue.children'>;
  return {
    ...{ ...shard, take, page },
    /** Adds the jobs, and returns their IDs. */
    add: (...jobs: AddressedJob[]) =>
      (ask(PRODUCER, 'queue.commit', [[], jobs], PARENTS) as ResultOf<'queue.commit'>)[1].map(([id]) => id),
    complete: (value: unknown = 1, queue = CHILDREN) =>
      run(WORKER_A, 'queue.finish', [...take(queue), encode(value)], queue),
    kill: (queue = CHILDREN) => run(WORKER_A, 'queue.reject', [...take(queue), 'declined'], queue),
    redrive: (queue: string) =>
      version < RULES_V5
        ? ask(PRODUCER, 'queue.redrive', [0], queue)
        : ask(PRODUCER, 'queue.redrive_page', [0, null], queue),
    parentStates: () => peek(PARENTS).map(([, state]) => state),
    reasons: (queue = PARENTS) => peek(queue).map(([, , , , , , reason]) => reason),
    /** Returns `[state, result or error]` for each child of the job. */
    outcomes: (id = 1) => page(id)?.[1].map(([, , state, result, error]) => [state, result ? decode(result) : error]),
    flowTables: () =>
      [...shard.tables.rows()]
        .map(([key]) => key.toString('utf8', 0, key.indexOf(0)))
        .filter((name) => name.startsWith('queues.flows')),
  };
}

describe('flows in a shard', () => {
  it('blocks a parent until its last child completes, and serves a waiting consumer in that entry', () => {
    const shard = createFlowShard();
    expect(shard.ask(WORKER_B, 'queue.consume', [1, 5000, 0, false], PARENTS)).to.equal('PENDING');
    shard.add(root(), child('fail', 0, CHILDREN, ['priority', 0]), child());
    expect(servedWaiters(shard.complete('second'))).to.deep.equal([]);
    expect(shard.parentStates()).to.deep.equal(['blocked']);
    expect(shard.outcomes()).to.deep.equal([
      ['ready', ''],
      ['completed', 'second'],
    ]);
    expect(servedWaiters(shard.complete('first'))).to.deep.equal([[WORKER_B, [[1, 'root', 1, 0]]]]);
    expect(shard.outcomes()?.map(([, value]) => value)).to.deep.equal(['first', 'second']);
  });

  it('stores nothing for a flow once its root has completed', () => {
    const shard = createFlowShard();
    shard.add(root(), child());
    shard.complete();
    expect(shard.flowTables()).to.not.deep.equal([]);
    shard.complete(1, PARENTS);
    expect([shard.page(1), shard.flowTables()]).to.deep.equal([null, []]);
  });

  const COMPLETIONS: Record<string, (shard: ReturnType<typeof createFlowShard>) => unknown> = {
    'a plain ack': ({ ask, take }) => ask(WORKER_A, 'queue.ack', [[take(CHILDREN)], []], CHILDREN),
    'the combined ack of a worker': ({ ask, take }) =>
      ask(WORKER_A, 'queue.work', [[[...take(CHILDREN), null]], 0, 0, 0, false], CHILDREN),
    'a transactional ack': ({ ask, take }) =>
      ask(WORKER_A, 'queue.commit', [[[...take(CHILDREN), null]], []], CHILDREN),
    'a dequeue': ({ ask }) => ask(WORKER_A, 'queue.dequeue', [0], CHILDREN),
    'a confirmed auto-ack': ({ ask, confirm }) => {
      ask(WORKER_A, 'queue.consume', [1, 0, 0, true], CHILDREN);
      confirm(WORKER_A);
    },
  };
  for (const [name, complete] of Object.entries(COMPLETIONS))
    it(`releases a parent if its child completes by ${name}`, () => {
      const shard = createFlowShard();
      shard.add(root(), child());
      complete(shard);
      expect([shard.parentStates(), shard.outcomes()]).to.deep.equal([['ready'], [['completed', '']]]);
    });

  const ENDINGS: Record<string, (shard: ReturnType<typeof createFlowShard>) => unknown> = {
    rejected: ({ kill }) => kill(),
    'out of attempts': ({ ask, take }) => {
      ask(PRODUCER, 'queue.configure', [[['max_deliver', 1]]], CHILDREN);
      ask(WORKER_A, 'queue.fail', [...take(CHILDREN), 0, 'declined', ''], CHILDREN);
    },
    removed: ({ ask }) => ask(PRODUCER, 'queue.discard', [1], CHILDREN),
    purged: ({ ask }) => ask(PRODUCER, 'queue.clear', ['', 0], CHILDREN),
    expired: ({ replica }) => replica.advance(60_000),
  };
  for (const [ending, end] of Object.entries(ENDINGS))
    it(`applies each policy to a child that is ${ending}`, () => {
      const isDead = ending === 'rejected' || ending === 'out of attempts';
      const states = (['fail', 'wait', 'ignore'] as const).map((onDead) => {
        const shard = createFlowShard();
        shard.add(root(), child(onDead, 0, CHILDREN, ['expire_ms', 60_000]));
        end(shard);
        expect(shard.outcomes()).to.deep.equal([isDead ? ['dead', 'declined'] : ['removed', '']]);
        return shard.parentStates()[0];
      });
      expect(states).to.deep.equal(['dead', isDead ? 'blocked' : 'dead', 'ready']);
    });

  it('fails the ancestors of a dead child, each with a reason and an event that name its child', () => {
    const shard = createFlowShard();
    shard.ask(PRODUCER, 'queue.configure', [[['keep_ms', 60_000]]], PARENTS);
    shard.add(root(), child('fail', 0, 'pack{a}'), child('fail', 1));
    shard.kill();
    const reason = 'child 1 of queue pack{a} is dead: child 1 of queue pay{a} is dead: declined';
    expect(shard.reasons()).to.deep.equal([reason]);
    expect(shard.replica.query('queue.result', [1, false], PARENTS)).to.deep.equal([true, ['dead', 0, encode(reason)]]);
  });

  it('blocks a failed parent again if it is redriven before its child, and fails it again with the child', () => {
    const shard = createFlowShard();
    shard.add(root(), child());
    shard.kill();
    shard.redrive(PARENTS);
    expect(shard.parentStates()).to.deep.equal(['blocked']);
    shard.redrive(CHILDREN);
    shard.kill();
    expect(shard.parentStates()).to.deep.equal(['dead']);
    shard.redrive(PARENTS);
    shard.redrive(CHILDREN);
    shard.complete('paid');
    expect([shard.parentStates(), shard.outcomes()]).to.deep.equal([['ready'], [['completed', 'paid']]]);
  });

  it('keeps a failed parent dead while its child is redriven and completes, and then redrives it as ready', () => {
    const shard = createFlowShard();
    shard.add(root(), child());
    shard.kill();
    shard.redrive(CHILDREN);
    shard.complete('paid');
    expect(shard.parentStates()).to.deep.equal(['dead']);
    shard.redrive(PARENTS);
    expect([shard.parentStates(), shard.outcomes()]).to.deep.equal([['ready'], [['completed', 'paid']]]);
  });

  for (const [title, rules, state] of [
    ['never delivers a redriven parent whose required child was removed', NEWEST_ENTRY_VERSION, 'dead'],
    ['leaves a redriven parent blocked under rules 4 if its required child was removed', RULES_V4, 'blocked'],
  ] as const)
    it(title, () => {
      const shard = createFlowShard({}, rules);
      shard.add(root(), child(), child());
      shard.ask(PRODUCER, 'queue.discard', [1], CHILDREN);
      shard.complete();
      shard.redrive(PARENTS);
      expect(shard.parentStates()).to.deep.equal([state]);
    });

  it('waits again for an ignored child that is redriven while its parent is still blocked', () => {
    const shard = createFlowShard();
    shard.add(root(), child('ignore'), child());
    shard.kill();
    const sibling = shard.take(CHILDREN);
    shard.redrive(CHILDREN);
    shard.ask(WORKER_A, 'queue.ack', [[sibling], []], CHILDREN);
    expect(shard.parentStates()).to.deep.equal(['blocked']);
    shard.complete();
    expect(shard.parentStates()).to.deep.equal(['ready']);
  });

  it('does not change what a released parent reads if its ignored child is redriven and completes', () => {
    const shard = createFlowShard();
    shard.add(root(), child('ignore'));
    shard.kill();
    shard.redrive(CHILDREN);
    shard.complete();
    expect([shard.parentStates(), shard.outcomes()]).to.deep.equal([['ready'], [['dead', 'declined']]]);
  });

  for (const [title, rules, state] of [
    ['dead-letters a parent even if its queue has as many dead letters as its limit', NEWEST_ENTRY_VERSION, 'dead'],
    ['keeps a parent blocked under rules 5 if its dead-letter queue is full', RULES_V5, 'blocked'],
  ] as const)
    it(title, () => {
      const shard = createFlowShard({ messages_max: 1 }, rules);
      shard.add(root());
      shard.kill(PARENTS);
      shard.add(root(), child());
      shard.kill();
      expect(shard.parentStates()).to.deep.equal(['dead', state]);
    });

  it('lets the children of a removed parent run, and discards their results', () => {
    const shard = createFlowShard();
    shard.add(root(), child(), child());
    shard.complete();
    shard.ask(PRODUCER, 'queue.discard', [1], PARENTS);
    shard.complete();
    expect(shard.flowTables()).to.deep.equal([]);
  });

  for (const limit of ['parent_result_bytes_max', 'flow_result_bytes_max'])
    it(`stores an error instead of a result that exceeds ${limit} under rules 9, and frees the space with the parent`, () => {
      const shard = createFlowShard({ [limit]: 10 }, RULES_V9);
      for (const id of [1, 2]) {
        shard.add(root(), child(), child());
        shard.complete('123456');
        shard.complete('123456');
        const [first, second] = shard.outcomes(id) ?? [];
        expect(first).to.deep.equal(['completed', '123456']);
        expect(second?.join()).to.match(/^completed,the result was not stored: .* up to 10 bytes/);
        shard.complete(1, PARENTS);
      }
    });

  for (const [limit, code] of Object.entries({
    parent_result_bytes_max: 'TOO_BIG',
    flow_result_bytes_max: 'QUEUE_FULL',
  }))
    it(`refuses every acknowledgement whose results exceed ${limit}, and keeps the parent waiting`, () => {
      const shard = createFlowShard({ [limit]: 10 });
      shard.add(root(), child(), child());
      const finish = () => [...shard.take(CHILDREN), encode('123456')] as const;
      const [first, second] = [finish(), finish()];
      const acks = [first, second];
      const answers = [
        shard.ask(WORKER_A, 'queue.work', [acks, 0, 0, 0, false], CHILDREN),
        shard.ask(WORKER_A, 'queue.commit', [acks, []], CHILDREN),
      ];
      shard.run(WORKER_A, 'queue.finish', first, CHILDREN);
      answers.push(shard.ask(WORKER_A, 'queue.finish', second, CHILDREN));
      expect([answers, shard.parentStates()]).to.deep.equal([[code, code, code], ['blocked']]);
    });

  it('returns large results in several pages', () => {
    const shard = createFlowShard();
    shard.add(root(), ...Array.from({ length: 20 }, () => child()));
    for (let i = 0; i < 20; i++) shard.complete(Buffer.alloc(60_000));
    const pages = [0, 8, 16, 20].map((from) => shard.page(1, from));
    expect(pages.map((page) => [page?.[0], page?.[1].length, page?.[1][0]?.[1]].join())).to.deep.equal([
      '20,8,1',
      '20,8,9',
      '20,4,17',
      '20,0,',
    ]);
  });

  it('describes the parent and the pending children of a job', () => {
    const shard = createFlowShard();
    shard.add(root(), child('wait', 0, PARENTS), child('fail', 1), child('fail', 1));
    shard.complete();
    expect(shard.replica.machine.service(ShardQueueService)?.lifecycle.features.describe(PARENTS, 2)).to.deep.equal([
      ['parent', { queue: PARENTS, id: 1, onDead: 'wait' }],
      ['children', { total: 2, pending: 1 }],
    ]);
  });

  const INVALID_FLOWS: Record<string, readonly [code: string, ...AddressedJob[]]> = {
    'a job that is its own parent': ['INVALID', child()],
    'a parent that follows its child': ['INVALID', child('fail', 1), root()],
    'queues with different tags': ['INVALID', root(), child('fail', 0, 'pay{b}')],
    'a delayed parent': ['INVALID', root(['delay_ms', 1]), child()],
    'an expiring parent': ['INVALID', root(['expire_ms', 1]), child()],
    'a parent in a message group': ['INVALID', root(['group', 'g']), child()],
    'a deduplicated job': ['INVALID', root(), child('fail', 0, CHILDREN, ['dedup', 'd'])],
    'too many levels': ['INVALID', root(), child(), child('fail', 1), child('fail', 2)],
    'more children than the shard can store': ['QUEUE_FULL', root(), child(), child(), child(), child()],
  };
  for (const [name, [code, ...jobs]] of Object.entries(INVALID_FLOWS))
    it(`rejects a flow with ${name}, and adds none of its jobs`, () => {
      const shard = createFlowShard({ flow_depth_max: 3, flow_children_max: 3 });
      expect(shard.ask(PRODUCER, 'queue.commit', [[], jobs], PARENTS)).to.equal(code);
      expect([shard.replica.query('queue.list', ['', '', 10]), shard.flowTables()]).to.deep.equal([[], []]);
    });

  it('spreads the failure of many parents, and the deletion of their records, over several entries', () => {
    const shard = createFlowShard();
    const { machine } = shard.replica;
    for (let i = 0; i < 5; i++)
      shard.add(...Array.from({ length: 1000 }, (_, index) => (index % 2 === 0 ? root() : child('fail', index - 1))));
    const progress = (measure: () => unknown) => {
      const values = [measure()];
      while (machine.deadline() <= shard.replica.time && values.length < 1000) {
        shard.replica.advance(0);
        values.push(measure());
      }
      return values;
    };
    expect(shard.purge('', CHILDREN)).to.have.length.above(3);
    expect(progress(() => shard.states(PARENTS)[3]).at(-1)).to.equal(2500);
    expect(shard.purge('', PARENTS)).to.have.length.above(3);
    expect(progress(() => machine.resourceUsage().queue_flow_children?.held).at(-1)).to.equal(0);
    expect(shard.flowTables()).to.deep.equal([]);
  });

  it('spreads the failure of many parents, and the deletion of their records, over several entries under rules 4', () => {
    const shard = createFlowShard({}, RULES_V4);
    const { machine } = shard.replica;
    for (let i = 0; i < 5; i++)
      shard.add(...Array.from({ length: 1000 }, (_, index) => (index % 2 === 0 ? root() : child('fail', index - 1))));
    const progress = (measure: () => unknown) => {
      const values = [measure()];
      while (machine.deadline() <= shard.replica.time && values.length < 10) {
        shard.replica.advance(0);
        values.push(measure());
      }
      return values;
    };
    shard.ask(PRODUCER, 'queue.clear', ['', 0], CHILDREN);
    expect(progress(() => shard.states(PARENTS)[3])).to.deep.equal([1000, 2000, 2500]);
    shard.ask(PRODUCER, 'queue.clear', ['', 0], PARENTS);
    expect(progress(() => machine.resourceUsage().queue_flow_children?.held)).to.deep.equal([452, 0]);
    expect(shard.flowTables()).to.deep.equal([]);
  });
});
