/** Tests that an unknown option never silently changes the meaning of a call. */
import { EventEmitter } from 'node:events';
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../../../protocol/client/index.js';
import { encodeJobOptions, JOB_OPTION_KEYS } from '../../../../protocol/client/queues/job-options.js';
import { QUEUE_OPTION_NAMES } from '../../../../protocol/client/queues/options.js';
import { tryAsync } from '../../../../protocol/client/session/arguments.js';
import { CALL_KEYS, OptionNames } from '../../../../protocol/client/session/option-names.js';
import { FakeCluster } from '../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../support/client/fake-env.js';
import { untyped } from '../../../support/client/untyped.js';

describe('option name validation', () => {
  const keys = { delay_ms: true, priority: true, rate: true, ifVersion: true, ...CALL_KEYS } as const;
  const createOptionNames = () => new OptionNames('call', keys, { jobId: 'dedup()' });

  const suggestionByMisspelling = {
    delay: 'delay_ms',
    delayMs: 'delay_ms',
    DELAY_MS: 'delay_ms',
    'delay-ms': 'delay_ms',
    delayms: 'delay_ms',
    delayInSeconds: 'delay_ms',
    dealy_ms: 'delay_ms',
    timeout: 'timeout_ms',
    prority: 'priority',
    if_version: 'ifVersion',
    abortSignal: 'signal',
    job_id: 'dedup()',
  };
  for (const [key, suggestion] of Object.entries(suggestionByMisspelling))
    it(`rejects the misspelt option ${key} and suggests ${suggestion}`, () => {
      expect(() => createOptionNames().check({ [key]: 1 }))
        .to.throw(`call has no option "${key}": use ${suggestion}`)
        .that.includes({ code: 'INVALID', definite: true });
    });

  const appliedByBulkCall = {
    purge: ['state'],
    redrive: ['n'],
    delete: [],
    retryFlow: [],
    cancelFlow: [],
    pause: ['group'],
    resume: ['group'],
  };
  for (const [call, applied] of Object.entries<string[]>(appliedByBulkCall))
    it(`rejects each job option and filter that queue.${call} does not apply`, () => {
      const names = QUEUE_OPTION_NAMES[call as keyof typeof appliedByBulkCall];
      for (const key of [...Object.keys(JOB_OPTION_KEYS), 'state', 'n', 'after', 'name', 'jobId'])
        if (!applied.includes(key)) expect(() => names.check({ [key]: 'a' }), key).to.throw(`has no option "${key}"`);
    });

  it('rejects a part of the queue as the scope of its settings', () => {
    for (const names of [QUEUE_OPTION_NAMES.settingsChange, QUEUE_OPTION_NAMES.settings])
      for (const key of ['partition', 'group', 'jobName', 'priority'])
        expect(() => names.check({ [key]: 'a' }), key).to.throw('a setting applies to all jobs');
  });

  it('rejects an unrelated key, and lists the options', () => {
    for (const key of ['tenant', 'date', 'x'.repeat(33)])
      expect(() => createOptionNames().check({ [key]: 7, priority: 1 })).to.throw(
        '. call accepts: delay_ms, priority,',
      );
  });

  it('rejects a misspelt option even if the correct option is also set', () => {
    expect(() => createOptionNames().check({ delay: 5, delay_ms: 5 })).to.throw('use delay_ms');
  });

  it('rejects an inherited unknown key', () => {
    expect(() => createOptionNames().check(Object.create({ tenant: 7 }))).to.throw('has no option "tenant"');
  });

  it('rejects a built-in object as the options', () => {
    for (const options of [
      new Date(),
      new Map(),
      [],
      AbortSignal.abort(),
      Promise.resolve({}),
      new Request('http://a'),
    ])
      expect(() => createOptionNames().check(options)).to.throw('options must be an object');
  });

  it('accepts a symbol key, and an unknown key whose value is undefined or null', () => {
    expect(createOptionNames().check({ delay: undefined, tenant: null, [Symbol('a')]: 1 })).to.deep.equal({});
  });

  it('accepts the keys of a result, but no other unknown key beside them', () => {
    const written = { version: 1, state: 'I', durability: 'quorum' };
    expect(createOptionNames().check({ ...written, priority: 1 })).to.deep.equal({ priority: 1 });
    expect(() => createOptionNames().check({ ...written, overwrite: false })).to.throw('has no option "overwrite"');
  });

  it('rejects a job as the options of a call that changes the whole queue', () => {
    const job = { id: 1, body: 1, deliveries: 0, failures: 0, state: 'ready' };
    for (const names of [QUEUE_OPTION_NAMES.purge, QUEUE_OPTION_NAMES.delete])
      expect(() => names.check(job)).to.throw('cancel(id)');
  });
});

describe('unknown options in client calls', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    env = new FakeEnv(48);
    fake = new FakeCluster(env);
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
  });

  afterEach(async () => {
    await env.result(cluster.close());
  });

  const jobs = () => cluster.queue('jobs');
  const firstItem = (items: AsyncIterable<unknown>) => items[Symbol.asyncIterator]().next();
  const bytes = Buffer.from('a');
  type Call = (options: never) => Promise<unknown>;
  const cacheCalls = (kind: 'cache' | 'nearCache'): Record<string, Call> => ({
    [`${kind}.get`]: (options) => cluster[kind]().get('k', options),
    [`${kind}.entry`]: (options) => cluster[kind]().entry('k', options),
    [`${kind}.set`]: (options) => cluster[kind]().set('k', 1, options),
    [`${kind}.getOrSet`]: (options) => cluster[kind]().getOrSet('k', () => 1, options),
    [`${kind}.cas`]: (options) => cluster[kind]().cas('k', 1, 2, options),
    [`${kind}.update`]: (options) => cluster[kind]().update('k', () => 1, options),
    [`${kind}.delete`]: (options) => cluster[kind]().delete('k', options),
    [`${kind}.getMany`]: (options) => cluster[kind]().getMany(['k'], options),
    [`${kind}.setMany`]: (options) => cluster[kind]().setMany([['k', 1]], options),
    [`${kind}.deleteMany`]: (options) => cluster[kind]().deleteMany(['k'], options),
    [`${kind}.deletePrefix`]: (options) => cluster[kind]().deletePrefix('k', options),
    [`${kind}.keys`]: (options) => firstItem(cluster[kind]().keys('k', options)),
  });
  const callsByName = {
    connect: (options) => connect({ nodes: fake.addresses, env, ...(options as object) }),
    command: (options) => cluster.command('queue.dequeue', [0], options),
    read: (options) => cluster.read('queue.size', [], options),
    admin: (options) => cluster.admin('status', null, options),
    enqueue: (options) => jobs().enqueue(1, options),
    dequeue: (options) => jobs().dequeue(options),
    size: (options) => jobs().size(options),
    produce: (options) => jobs().produce(1, options),
    produceMany: (options) => jobs().produceMany([1], options),
    consume: (options) => jobs().consume(options),
    schedule: (options) => jobs().schedule('nightly', 1, options),
    schedules: (options) => jobs().schedules(options),
    unschedule: (options) => jobs().unschedule('nightly', options),
    result: (options) => jobs().result(1, options),
    counts: (options) => jobs().counts(options),
    peek: (options) => jobs().peek(options),
    dead: (options) => jobs().dead(options),
    redrive: (options) => jobs().redrive(options),
    purge: (options) => jobs().purge(options),
    remove: (options) => jobs().remove(1, options),
    pause: (options) => jobs().pause(options),
    resume: (options) => jobs().resume(options),
    settings: (options) => jobs().settings({ rate: 1 }, options),
    acquire: (options) => cluster.lock('l').acquire(options),
    withLock: (options) => cluster.withLock('l', () => {}, options),
    'lockContext.acquire': (options) => cluster.lockContext().acquire('l', options),
    'semaphore.acquire': (options) => cluster.semaphore('s').acquire(1, options),
    'semaphore.setLimit': (options) => cluster.semaphore('s').setLimit(1, options),
    ...cacheCalls('cache'),
    ...cacheCalls('nearCache'),
    'files.put': (options) => cluster.files.put('a', bytes, options),
    'files.append': (options) => cluster.files.append('a', bytes, options),
    'files.get': (options) => tryAsync(() => firstItem(cluster.files.get('a', options))),
    'files.stat': (options) => cluster.files.stat('a', options),
    'files.list': (options) => firstItem(cluster.files.list('a', options)),
    'files.remove': (options) => cluster.files.remove('a', options),
    'files.move': (options) => cluster.files.move('a', 'b', options),
    'files.versions': (options) => cluster.files.versions('a', options),
    'files.revert': (options) => cluster.files.revert('a', 1, options),
  } satisfies Record<string, Call>;

  async function expectRejection(call: Call, options: object, advice: string, label = ''): Promise<void> {
    const error = await env.failure<ConcordError>(call(untyped(options)));
    expect([error.code, error.message.split(': use ')[1]], label).to.deep.equal(['INVALID', advice]);
  }

  it('rejects a misspelt option in every call before it sends anything', async () => {
    for (const [name, call] of Object.entries(callsByName))
      await expectRejection(call, { timeot_ms: 100 }, 'timeout_ms', name);
    expect(fake.nodes.flatMap(({ received }) => received)).to.deep.equal([]);
  });

  const set: Call = (options) => cluster.cache().set('k', 1, options);
  const work: Call = (options) => jobs().work(() => {}, options);
  const settings: Call = (change) => jobs().settings(change);
  const wrongOptionCases: readonly (readonly [string, Call, object, string])[] = [
    ['connect', callsByName.connect, { password: 'x' }, 'secret'],
    ['purge', callsByName.purge, { status: 'dead' }, 'state'],
    ['purge', callsByName.purge, { dead: true }, 'state'],
    ['purge', callsByName.purge, { only: 'dead' }, 'state'],
    ['redrive', callsByName.redrive, { id: 2 }, 'retry(id)'],
    ['files.put', callsByName['files.put'], { create: true }, 'ifVersion: 0'],
    ['files.remove', callsByName['files.remove'], { version: 1 }, 'ifVersion'],
    ['set', set, { version: 1 }, 'ifVersion'],
    ['enqueue', callsByName.enqueue, { delay_ms: 1 }, 'produce(value, { delay_ms })'],
    ['enqueue', callsByName.enqueue, { jobId: 'a' }, 'produce(value, { jobKey })'],
    ['produce', callsByName.produce, { jobId: 'a' }, 'jobKey'],
    ['produce', callsByName.produce, { attempts: 3 }, 'max_deliver'],
    ['produce', callsByName.produce, { backoffMs: 3 }, 'backoff_ms'],
    ['settings', settings, { jitter: 0.5 }, 'jitter_percent'],
    ['schedule', callsByName.schedule, { cron: '@daily', tz: 'Asia/Tokyo' }, 'timezone'],
    ['schedule', callsByName.schedule, { pattern: '@daily' }, 'cron'],
    ['schedule', callsByName.schedule, { every: 1000 }, 'every_ms'],
    ['settings', settings, { maxDeliver: 1 }, 'max_deliver'],
    ['work', work, { limiter: { max: 1, duration: 1000 } }, 'settings({ rate, rate_period_ms })'],
    ['set', set, { EX: 60 }, 'expire_ms'],
    ['set', set, { ttl_ms: 60 }, 'expire_ms'],
    ['set', set, { NX: true }, 'ifVersion: 0'],
    ['acquire', callsByName.acquire, { ttl: 1000 }, 'hold_ms'],
  ];
  for (const [name, call, options, advice] of wrongOptionCases)
    it(`rejects ${name}(${JSON.stringify(options)}) and suggests ${advice}`, () =>
      expectRejection(call, options, advice));

  it('rejects undefined and null for a condition, a fence or a name, before it sends anything', async () => {
    const job = { queue: 'a', body: 1 };
    const jobOptions = ['dedup', 'unique', 'jobKey', 'group', 'partition'];
    const cases: [Call, string[]][] = [
      ...Object.entries(callsByName)
        .filter(([name]) => name !== 'connect')
        .map(([, call]): [Call, string[]] => [call, ['fence']]),
      [callsByName.connect, ['cluster']],
      [callsByName.command, ['queue', 'key']],
      [set, ['ifVersion', 'ifMatch', 'if_version']],
      [(options) => cluster.cache().delete('k', options), ['ifVersion']],
      [(options) => cluster.cache().register('k', 1, options), ['ifVersion']],
      [callsByName['files.put'], ['ifVersion']],
      [callsByName['files.move'], ['ifVersion']],
      [callsByName['files.remove'], ['ifVersion']],
      [callsByName['files.get'], ['version']],
      [callsByName.produce, jobOptions],
      [(options) => cluster.flow({ ...job, ...(options as object) }), jobOptions],
      [(options) => cluster.transaction({ produce: [{ ...job, ...(options as object) }] }), jobOptions],
      [(options) => cluster.transaction(options), ['check']],
      [callsByName.purge, ['state', 'older_than_ms']],
      [callsByName.redrive, ['n']],
      [callsByName.pause, ['group']],
      [callsByName.resume, ['group']],
      [(options) => jobs().listen(() => {}, options), ['job']],
    ];
    for (const [call, keys] of cases)
      for (const key of keys)
        for (const value of keys === jobOptions && key === 'group' ? [undefined] : [undefined, null]) {
          const error = await env.failure<ConcordError>(call(untyped({ [key]: value })));
          expect([error.code, error.message.includes(key)], `${key} of ${call}`).to.deep.equal(['INVALID', true]);
        }
    expect(fake.nodes.flatMap(({ received }) => received)).to.deep.equal([]);
    expect(String(await env.failure(set(untyped({ ifVersion: undefined }))))).to.contain('entry?.version ?? 0');
  });

  it('rejects undefined as a queue name, a prefix, a deduplication id or the group of a job reference', async () => {
    const unset: never = untyped(undefined);
    for (const call of [
      () => cluster.queue(unset).enqueue(1),
      async () => cluster.groupOf(unset),
      () => firstItem(cluster.cache().keys(unset)),
      () => firstItem(cluster.files.list(unset)),
      () => jobs().produceMany([1], { dedup: () => unset }),
      () => jobs().cancel({ unique: 'a', group: unset }),
    ])
      expect(String(await env.failure(call())), String(call)).to.contain('undefined');
  });

  it('rejects a lifetime that is not above 0 in every call, before it sends anything', async () => {
    const names = ['produce', 'produceMany', 'files.put', 'files.append', 'files.move'] as const;
    const cache = cacheCalls('cache');
    const calls: Call[] = [
      ...names.map((name) => callsByName[name]),
      ...['set', 'setMany', 'getOrSet', 'cas', 'update'].map((name) => cache[`cache.${name}`] as Call),
      (options) => cluster.cache().increment('k', 1, options),
      (options) => cluster.transaction((tx) => tx.set('k', 1, options)),
      (options) => cluster.transaction((tx) => tx.produce('q', 1, options)),
      ({ expire_ms }) => cluster.cache().expire('k', expire_ms),
      ({ expire_ms }) => cluster.lock('l').acquire({ hold_ms: expire_ms }),
    ];
    for (const call of calls)
      for (const expire_ms of [0, -0, -0.5, -1, Number.NaN, Number.NEGATIVE_INFINITY])
        expect(String(await env.failure(call(untyped({ expire_ms })))), String(call)).to.contain('pass Infinity');
    expect(fake.nodes.flatMap(({ received }) => received)).to.deep.equal([]);
  });

  it('rounds a lifetime up, and sends Infinity as no expiry', () => {
    const encode = (expire_ms: number) => encodeJobOptions({ expire_ms });
    expect([encode(0.2), encode(Number.POSITIVE_INFINITY)]).to.deep.equal([[['expire_ms', 1]], []]);
  });

  it('treats undefined as not set in every other option', async () => {
    const options = untyped({
      delay_ms: undefined,
      priority: null,
      expire_ms: undefined,
      jobName: null,
      signal: undefined,
    });
    expect(await env.result(jobs().produce(1, options))).to.deep.equal({ id: 1, duplicate: false });
  });

  it('accepts the index and the array that Array.map passes', async () => {
    expect(['a', 'b'].map(cluster.queue, cluster)).to.have.length(2);
    expect(await env.result(Promise.all([1, 2].map(untyped(cluster.queue().enqueue))))).to.deep.equal([1, 2]);
  });

  it('accepts null as the group of a new job', async () => {
    expect(await env.result(jobs().produce(1, { group: null }))).to.deep.equal({ id: 1, duplicate: false });
  });

  it('accepts the arguments of any event in close(), but no unknown option or callback', async () => {
    const worker = jobs().work(() => {}, { signals: false });
    const emitter = new EventEmitter();
    const events = [
      ['SIGTERM', 15],
      [0],
      [null, 'SIGKILL'],
      [new Event('abort')],
      [new Error('x'), 'origin'],
      [emitter],
    ];
    for (const [target, refused] of [
      [worker, [true, 5000]],
      [cluster, []],
    ] as const) {
      const close = (args: unknown[], self: object = target) =>
        Reflect.apply(target.close, self, args) as Promise<void>;
      for (const argument of [{ force: true }, () => {}, ...refused])
        expect((await env.failure<ConcordError>(close([argument]))).code).to.equal('INVALID');
      for (const args of events) await env.result(close(args));
      for (const argument of [true, { type: 'shutdown' }]) await env.result(close([argument], emitter));
    }
  });

  it('rejects a BullMQ-style call with a job name instead of dropping the job data', async () => {
    const produce = jobs().produce as (...values: unknown[]) => Promise<unknown>;
    const error = await env.failure<ConcordError>(produce('mail', { priority: 1 }, { delay: 5000 }));
    expect(error.message).to.contain('produce(data, { jobName })');
  });

  it('rejects file metadata that is not an object of strings', async () => {
    const put = async (metadata: unknown) =>
      (await env.failure<ConcordError>(cluster.files.put('a', bytes, untyped({ metadata })))).message;
    expect(await put(new Map([['a', 'b']]))).to.contain('must be an object of strings, got a value of type Map');
    expect(await put({ width: 1 })).to.equal('metadata "width" must be a string, got 1');
  });

  it('keeps a lock if its release has a misspelt option', async () => {
    const lock = await env.result(cluster.lock('l').acquire());
    await expectRejection((options) => lock.release(options), { timeout: 1 }, 'timeout_ms');
    await expectRejection((options) => lock.convert('s', options), { wait: 1 }, 'wait_ms');
    expect([lock.state, lock.mode]).to.deep.equal(['held', 'x']);
  });
});
