/** Tests durable steps, saved state and job logs from the client library through simulated nodes. */
import { expect } from 'chai';
import type {
  Cluster,
  Handler,
  Message,
  Queue,
  Task,
  WorkFailure,
  WorkOptions,
} from '../../../../protocol/client/types.js';
import { encodeValue } from '../../../../protocol/encoding/user-value.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, startCluster } from '../scenario-helpers.js';

const HOUR_MS = 3_600_000;

let cluster: SimulatedCluster;
let client: Cluster;
let jobs: Queue;
let queueCount = 0;
/** What the handlers of the current test have done, in order. */
let trace: unknown[];
let failures: WorkFailure[];

const wait = (ms: number) => new Promise<void>((resolve) => cluster.testProcess.after(ms, resolve));
const traced =
  (name: string, ms = 0) =>
  async () => {
    trace.push(name);
    await wait(ms);
    return name;
  };
const errorCodes = () => failures.map(({ error }) => (error as ConcordError).code);
const getJob = (id: number) => cluster.result(jobs.get(id));
const consume = async () => (await cluster.result(jobs.consume()))[0] as Message;

function useQueue(start: () => Promise<SimulatedCluster>): void {
  before(async () => {
    cluster = await start();
    client = await cluster.result(cluster.client('a'));
  });
  beforeEach(() => {
    jobs = client.queue(`jobs${++queueCount}`);
    [trace, failures] = [[], []];
  });
  afterEach(() => cluster.closeWorkers());
}

/** Adds a job that is retried without a delay, and lets a worker run for one second. */
async function runJob(handler: Handler, options: WorkOptions = {}, jobOptions = {}) {
  const { id } = await cluster.result(jobs.produce(0, { backoff_ms: 0, max_deliver: 2, ...jobOptions }));
  const worker = jobs.work(handler, { signals: false, onFailure: (failure) => failures.push(failure), ...options });
  await cluster.advance(1000);
  return { id, worker };
}

describe('durable steps', () => {
  useQueue(startCluster);

  for (const size of [1, 10_000])
    it(`return the same values in the first run, after a retry and after a redrive, with ${size} bytes`, async () => {
      const text = 'x'.repeat(size);
      const { id } = await runJob(async (_, task) => {
        const step = (name: string, value: unknown) => task.step(name, () => traced(name)().then(() => value));
        const results = [
          await step('a', undefined),
          await step('b', null),
          await step('c', { text, url: new URL('a:b') }),
        ];
        trace.push(results);
        if (task.deliveries < 3) throw new Error('failed');
      });
      await cluster.result(jobs.retry(id));
      await cluster.advance(1000);
      expect(trace).to.deep.equal(['a', 'b', 'c', ...Array(3).fill([undefined, null, { text, url: 'a:b' }])]);
    });

  it('reject a repeated name, unless its step has failed', async () => {
    await runJob(async (_, task) => {
      await task.step('a', () => Promise.reject(new Error('failed'))).catch(() => {});
      await task.step('a', traced('second try'));
      await task.step('a', traced('duplicate'));
    });
    expect([trace, errorCodes()]).to.deep.equal([['second try'], ['INVALID', 'INVALID']]);
  });

  for (const [code, value] of Object.entries({ TOO_BIG: 'x'.repeat(70_000), INVALID: new Map() }))
    it(`move the job to the dead-letter queue at once if a result cannot be stored (${code})`, async () => {
      const { id } = await runJob((_, task) => task.step('a', () => trace.push('a') && value));
      expect([trace, errorCodes()]).to.deep.equal([['a'], [code]]);
      expect((await getJob(id))?.error?.reason).to.include('step "a" has run, but');
    });

  it('store a result that arrives after the job timeout, but start no further step', async () => {
    const { id } = await runJob(
      async (_, task) => {
        await task.step('slow', traced('slow', 1500));
        await task.step('next', traced('next')).catch(() => {});
      },
      { limit_ms: 1000 },
      { max_deliver: 1 },
    );
    await cluster.advance(1000);
    const job = await getJob(id);
    expect([trace, job?.state, job?.attributes['steps']]).to.deep.equal([['slow'], 'dead', { slow: 'slow' }]);
  });

  it('do not continue in a handler whose job was redelivered', async () => {
    const { id } = await runJob(
      async (_, task) => {
        await task.step('a', traced(`a${task.deliveries}`, task.deliveries === 1 ? 1500 : 0));
        await task.step('b', traced(`b${task.deliveries}`));
        await task.sleep('wait', HOUR_MS);
      },
      { limit_ms: 1000 },
    );
    await cluster.advance(1000);
    expect([trace, (await getJob(id))?.attributes['steps']]).to.deep.equal([['a1', 'a2', 'b2'], { a: 'a2', b: 'b2' }]);
  });
});

describe('failures of durable steps', () => {
  useQueue(startCluster);
  const failing =
    (name: string, times = Number.POSITIVE_INFINITY) =>
    () => {
      if (trace.push(name) && trace.filter((other) => other === name).length <= times)
        throw Object.assign(new RangeError(`${name} failed`), { code: 'E1', response: { status: 402 } });
    };

  it('are replayed with their class and fields after a sleep, and are not listed as results', async () => {
    const { id } = await runJob(async (_, task) => {
      const error = await task.step('card', failing('card')).catch((thrown) => thrown);
      await task.sleep('wait', task.deliveries === 1 ? 10 : Number.NaN);
      await task.sleep('past', -5);
      trace.push([error instanceof RangeError, error.message, error.code, error.response, task.deliveries]);
      await task.sleep('end', HOUR_MS);
    });
    expect(trace).to.deep.equal(['card', [true, 'card failed', 'E1', { status: 402 }, 2]]);
    expect((await getJob(id))?.attributes['steps']).to.deep.equal({});
  });

  const endings: Record<string, (task: Task, error: unknown) => unknown> = {
    rethrows: (_, error) => Promise.reject(error),
    'throws another error': () => Promise.reject(new Error('other')),
    nacks: (task) => task.nack(),
    throttles: (task) => task.throttle({ pause_ms: 10 }),
  };
  for (const [ending, end] of Object.entries(endings))
    it(`are retried if the handler runs another step and then ${ending}`, async () => {
      await runJob((_, task) =>
        task.step('a', failing('a', 1)).catch((error) => task.step('b', traced('b')).then(() => end(task, error))),
      );
      expect(trace).to.deep.equal(['a', 'b', 'a']);
    });

  it('are retried with an outer step that throws another error', async () => {
    await runJob((_, task) =>
      task.step('outer', () => task.step('a', failing('a', 1)).catch(() => Promise.reject(new Error('other')))),
    );
    expect(trace).to.deep.equal(['a', 'a']);
  });

  it('include a step that throttles its job, but not a parallel step', async () => {
    await runJob((_, task) =>
      Promise.all([
        task.step('a', async () => {
          if (trace.push('a') === 1) await wait(5).then(() => task.throttle({ pause_ms: 300 }));
        }),
        task.step('b', traced('b', 100)),
      ]),
    );
    expect(trace).to.deep.equal(['a', 'b', 'a']);
  });

  it('keep the values of their getters, and get new attempts from the redrive of a rejected job', async () => {
    class HttpError extends Error {
      readonly #status = 402;
      get status() {
        return this.#status;
      }
    }
    const { id } = await runJob(async (_, task) => {
      const error = await task.step('a', () => Promise.reject(new HttpError())).catch((thrown) => thrown);
      await task.sleep('wait', 10);
      await task.step('b', failing(`${error.status}`), { max_deliver: 1 }).catch(() => task.reject('declined'));
    });
    await cluster.result(jobs.retry(id));
    await cluster.advance(1000);
    expect(trace).to.deep.equal(['402', '402']);
  });

  it('cost one attempt together if the handler throws them one at a time', async () => {
    const { worker } = await runJob(async (_, task) => {
      const steps = [task.step('a', failing('a', 1)), task.step('b', failing('b', 1))];
      await Promise.allSettled(steps);
      await Promise.all(steps.reverse());
    });
    expect([trace.join(''), worker.progress.done]).to.deep.equal(['abba', 1]);
  });

  it('run again without a failed attempt if the handler rethrows one whose class is unknown', async () => {
    const { id } = await cluster.result(jobs.produce(0, { max_deliver: 1 }));
    const failure = encodeValue({ step: 'a', sleeps: 0, attempts: 0, error: { type: 'Declined', value: {} } });
    await cluster.result(
      client.command(
        'queue.update',
        [
          ['id', id],
          ['steps', [['\0failure 1', failure]]],
        ],
        { queue: `jobs${queueCount}` },
      ),
    );
    const worker = jobs.work((_, task) => task.step('a', traced('a')), { signals: false, onFailure() {} });
    await cluster.advance(1000);
    expect([trace, worker.progress.done]).to.deep.equal([['a'], 1]);
  });

  for (const count of [400, 1100])
    it(`make room for results if ${count} of them exceed the job's state`, async () => {
      const { worker } = await runJob(async (_, task) => {
        for (let i = 0; i < count; i++)
          await task.step(`s${i}`, () => Promise.reject(new Error('ü'.repeat(500)))).catch(() => {});
        await task.step('a', traced('a'));
      });
      expect([trace, worker.progress.done]).to.deep.equal([['a'], 1]);
    });

  it('do not count against the job if the step has its own limit, and free the worker for the backoff', async () => {
    const { id, worker } = await runJob(
      async (_, task) => {
        for (const name of 'abc')
          await task.step(name, failing(name, 1), { max_deliver: 2, backoff_ms: 1500, jitter_percent: 0 });
      },
      {},
      { max_deliver: 1 },
    );
    expect([trace, (await getJob(id))?.state]).to.deep.equal([['a'], 'delayed']);
    expect((await cluster.result(jobs.logs(id))).lines).to.deep.equal(['attempt 1 of step a failed: a failed']);
    await cluster.advance(5000);
    expect([trace.join(''), worker.progress]).to.deep.equal(['aabbcc', { running: 0, done: 1, failed: 0 }]);
  });

  it('make a dead letter after the last attempt of a nested step, which a redrive retries', async () => {
    const { id } = await runJob((_, task) =>
      task.step('outer', () => task.step('a', failing('a'), { max_deliver: 3, backoff_ms: 10 })),
    );
    expect([trace.length, (await getJob(id))?.state]).to.deep.equal([3, 'dead']);
    await cluster.result(jobs.retry(id));
    await cluster.advance(1000);
    expect(trace).to.have.length(6);
  });

  it('end the attempt at the job timeout if a parallel step hangs, and start no further step', async () => {
    const { id } = await runJob(
      (_, task) =>
        Promise.all([
          task.step('hangs', traced('hangs', HOUR_MS)),
          task.step('a', traced('a', 100)).then(() => task.step('late', traced('late'))),
          task.step('b', failing('b')),
        ]),
      { limit_ms: 2000 },
      { max_deliver: 1 },
    );
    expect((await getJob(id))?.state).to.equal('taken');
    await cluster.advance(1500);
    expect([trace, (await getJob(id))?.error?.reason]).to.deep.equal([['hangs', 'a', 'b'], 'b failed']);
  });
});

describe('durable sleeps', () => {
  useQueue(startCluster);

  for (const options of [{}, { prefetch: 2 }, { limit_ms: 1000 }])
    it(`free the worker until the job is due, without a failure, with ${JSON.stringify(options)}`, async () => {
      const { id, worker } = await runJob(
        async (_, task) => {
          task.signal.addEventListener('abort', () => trace.push('aborted'));
          await task.step('a', traced('a'));
          await task.sleep('wait', 3000);
          trace.push(['woke', task.deliveries, task.failures]);
        },
        options,
        { expire_ms: 2000, max_deliver: 1 },
      );
      const job = await getJob(id);
      expect([job?.state, worker.progress]).to.deep.equal(['delayed', { running: 0, done: 0, failed: 0 }]);
      expect(job?.attributes['sleeps']).to.have.property('wait').that.is.a('date');
      await cluster.advance(1500);
      expect(trace).to.deep.equal(['a', 'aborted']);
      await cluster.advance(1000);
      expect([trace.slice(2), worker.progress.done, failures]).to.deep.equal([[['woke', 2, 0]], 1, []]);
    });

  it('keep the winner of a race whose branch awaits other work, and pass a renamed step', async () => {
    await runJob(async (_, task) => {
      const late = task.log('asking').then(() => task.step('b', () => 'b'));
      trace.push(await Promise.race([task.step('a', () => wait(200).then(() => 'a')), late]));
      await task.step(`version ${task.deliveries}`, () => {});
      await task.step('c', () => {});
      await task.sleep('wait', 10);
      trace.push('end');
    });
    await cluster.advance(1000);
    expect(trace).to.deep.equal(['b', 'b', 'end']);
  });

  it('cannot be swallowed by a catch, and end early if the job is promoted', async () => {
    const { id, worker } = await runJob(async (_, task) => {
      try {
        await task.sleep('wait', HOUR_MS);
      } catch {
        trace.push('caught');
      }
      await task.step('after', traced('after'));
    });
    expect([trace, worker.progress.done]).to.deep.equal([[], 0]);
    await cluster.result(jobs.promote(id));
    await cluster.advance(1000);
    expect([trace, worker.progress.done]).to.deep.equal([['after'], 1]);
  });

  it('delay the job even if the handler returns without awaiting them', async () => {
    const { id } = await runJob((_, task) => task.step('a', () => {}).then(() => void task.sleep('wait', HOUR_MS)));
    const job = await getJob(id);
    expect([job?.state, job?.attributes['steps']]).to.deep.equal(['delayed', { a: null }]);
  });

  it('wait for parallel steps, and last as long as the longest parallel sleep', async () => {
    const { id, worker } = await runJob((_, task) =>
      Promise.all([
        task.sleep('short', 10),
        task.step('a', traced('a', 200)).then(() => task.step('b', traced('b', 200))),
        task.sleep('long', HOUR_MS),
      ]),
    );
    expect((await getJob(id))?.until_ms).to.be.above(HOUR_MS - 1000);
    await cluster.result(jobs.promote(id));
    await cluster.advance(1000);
    expect([trace, worker.progress.done]).to.deep.equal([['a', 'b'], 1]);
  });

  it('are not skipped by a stale handler that reads the sleep of a later delivery', async () => {
    const { id } = await cluster.result(jobs.produce(0, { backoff_ms: 0 }));
    await cluster.result(jobs.update(id, { state: { large: 'x'.repeat(10_000) } }));
    const handler: Handler = async (_, task) => {
      if (task.deliveries === 1) await wait(1500);
      await task.sleep('wait', HOUR_MS);
      trace.push('woke');
    };
    void jobs.work(handler, { signals: false, limit_ms: 1000, onFailure() {} });
    await cluster.advance(2000);
    expect([trace, (await getJob(id))?.deliveries]).to.deep.equal([[], 2]);
  });

  it('are not stored if a parallel step fails', async () => {
    const { id } = await runJob((_, task) =>
      Promise.all([
        task.sleep('wait', HOUR_MS),
        task.step('a', () => wait(50).then(() => Promise.reject(new Error()))),
      ]),
    );
    const job = await getJob(id);
    expect([job?.state, job?.failures, job?.attributes['sleeps']]).to.deep.equal(['dead', 2, undefined]);
  });

  it('fail the attempt inside a step, instead of waiting for that step forever', async () => {
    await runJob((_, task) => task.step('a', async () => task.sleep('wait', 10)));
    expect(errorCodes()).to.deep.equal(['INVALID', 'INVALID']);
  });

  it('keep the message group of the job blocked', async () => {
    const { id } = await runJob((_, task) => task.sleep('wait', HOUR_MS), {}, { group: 'g' });
    const next = await cluster.result(jobs.produce(1, { group: 'g' }));
    expect([(await getJob(id))?.state, (await getJob(next.id))?.state]).to.deep.equal(['delayed', 'blocked']);
  });

  it('let the successor of a unique job replace the job, and start without its steps', async () => {
    const unique = { unique: 'key', onDuplicate: 'replace' } as const;
    const { id } = await runJob(
      async (body, task) => {
        await task.step('a', traced(`a${body}`));
        if (body === 0) await jobs.produce(1, unique);
        await task.sleep('wait', HOUR_MS);
      },
      {},
      unique,
    );
    expect([trace, await getJob(id), failures]).to.deep.equal([['a0', 'a1'], undefined, []]);
  });
});

describe('children that a handler adds', () => {
  useQueue(startCluster);
  const child = (body: unknown) => ({ queue: `jobs${queueCount}`, body, max_deliver: 1 });

  it('run once, and return their results to their own call, in parallel and later calls', async () => {
    const { worker } = await runJob(async (body, task) => {
      if (body !== 0) return trace.push(body) && `${body}!`;
      const first = await Promise.all([task.runChildren('a', [child(1), child(2)]), task.runChildren('b', [child(3)])]);
      if (task.failures === 0) throw new Error('failed');
      const all = [...first, await task.runChildren('c', [child(4)]), await task.runChildren('none', [])];
      return trace.push(all.map((children) => children.map(({ value }) => value)));
    });
    expect([trace, worker.progress.done]).to.deep.equal([[1, 2, 3, 4, [['1!', '2!'], ['3!'], ['4!'], []]], 5]);
  });

  it('fail their parent if one of them dies', async () => {
    const { id } = await runJob((body, task) =>
      body === 0 ? task.runChildren('a', [child(1)]) : Promise.reject(new Error('broken')),
    );
    expect((await getJob(id))?.error?.reason).to.match(/^child .* is dead: broken/);
  });

  it('fail the attempt of a job in a message group, and add nothing', async () => {
    const { id } = await runJob(
      (body, task) => trace.push(body) && task.runChildren('a', [child(1)]),
      {},
      { group: 'g' },
    );
    expect([trace, errorCodes(), (await getJob(id))?.state]).to.deep.equal([[0, 0], ['INVALID', 'INVALID'], 'dead']);
  });

  it('end a recursion at the depth limit of flows', async () => {
    await runJob((body, task) => trace.push(body) && task.runChildren('a', [child(Number(body) + 1)]));
    expect([trace.length, errorCodes()]).to.deep.equal([16, ['INVALID']]);
  });
});

describe('the saved state and the log of a job', () => {
  useQueue(startCluster);

  for (const size of [1, 10_000])
    it(`reach the next consumer, but take no writes of the previous one, with ${size} bytes`, async () => {
      const text = 'x'.repeat(size);
      const { id } = await cluster.result(jobs.produce(0));
      await cluster.result(jobs.update(id, { body: 'new', state: { text, deleted: 1 } }));
      const first = await consume();
      await cluster.result(first.save({ deleted: undefined, count: 1 }));
      expect(await cluster.result(first.state())).to.deep.equal({ text, count: 1 });
      void first.log('one');
      void first.save({ count: 2 });
      await cluster.result(first.nack({ delay_ms: 0 }));
      const second = await consume();
      for (const write of [() => first.save({ count: 9 }), () => first.log('stale')])
        expect((await expectFailure(cluster, write())).code).to.equal('STALE_RECEIPT');
      expect(await cluster.result(second.log('two'))).to.equal(2);
      for (const state of [await cluster.result(first.state()), await cluster.result(second.state())])
        expect(state).to.deep.equal({ text, count: 2 });
      expect([second.body, (await getJob(id))?.attributes]).to.deep.equal(['new', { saved_state: { text, count: 2 } }]);
      expect(await cluster.result(jobs.logs(id, { reverse: true, n: 1 }))).to.deep.equal({ lines: ['two'], total: 2 });
    });

  it('reject invalid arguments with the reason', async () => {
    const { id } = await cluster.result(jobs.produce(0));
    const message = await consume();
    const cases: [() => Promise<unknown>, string][] = [
      [() => message.save('offset' as never), 'must be a plain object'],
      [() => message.save({ a: 'x'.repeat(70_000) }), 'state entry "a" has 70005 bytes'],
      [() => message.log(5 as never), 'must be a string'],
      [() => message.log('x'.repeat(16_385)), 'up to 16384 characters'],
      [() => jobs.update(id, {}), 'set at least one'],
      [() => jobs.update(id, { to: 'ada', priority: 9 } as never), 'has no option "to"'],
      [() => jobs.update(id + 1000, { priority: 9 }), 'cannot update job'],
      [() => jobs.logs(id, { offset: -1 }), '`offset` must be an integer'],
    ];
    for (const [call, text] of cases) expect((await expectFailure(cluster, call())).message).to.include(text);
    expect(await getJob(id)).to.deep.include({ priority: 4, attributes: {} });
  });
});
