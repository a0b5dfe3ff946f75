/** Work queues by the library: messages that are acknowledged, and workers that lose none of them. */
import { once } from 'node:events';
import { expect } from 'chai';
import { type Cluster, connect } from '../../protocol/client/index.js';
import type { Task, WorkFailure } from '../../protocol/client/types.js';
import { decode, encode } from '../../protocol/codec.js';
import { formatReceipt, parseReceipt } from '../../protocol/delivery.js';
import { decodeEnvelope } from '../../protocol/envelope.js';
import { OPERATIONS } from '../../protocol/operations.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeWorld } from './fake-world.js';

const CONSUME = OPERATIONS['queue.consume'].number;
const NO_COMMAND = { operation: 0, body: Buffer.alloc(0) };

interface Job {
  readonly resize: string;
}

describe('client job queues', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    world = new FakeWorld(7);
    fake = new FakeCluster(world);
    cluster = await world.result(connect({ nodes: fake.addresses, env: world }));
  });

  afterEach(() => world.result(cluster.close()));

  const work = () => fake.groups.s0.work;
  const states = () =>
    work()
      .queue('jobs')
      .map(({ state }) => state);
  const ran = (name: string) => work().ran.filter(([one]) => one === name);
  const produce = (...files: string[]) =>
    world.result(cluster.queue<Job>('jobs').produceMany(files.map((resize) => ({ resize }))));

  it('allows queue methods to be called without their queue object', async () => {
    const { enqueue, produce, dequeue, size } = cluster.queue();
    await world.result(Promise.all([1, 2].map((value) => enqueue(value))));
    expect([await world.result(size()), (await world.result(dequeue()))?.body]).to.deep.equal([2, 1]);
    expect(await world.result(produce('a'))).to.include({ duplicate: false });
  });

  describe('consumed messages', () => {
    it('redelivers an unacknowledged message, and rejects its first receipt as stale', async () => {
      const jobs = cluster.queue<Job>('jobs');
      expect(await world.result(jobs.produce({ resize: 'a.png' }))).to.deep.equal({ id: 1, duplicate: false });
      const [first] = await world.result(jobs.consume({ visibility_ms: 2000 }));
      expect(first).to.include({ id: 1, deliveries: 1, failures: 0, receipt: 's0.jobs.1.1' });
      expect(first?.body.resize).to.equal('a.png');
      expect(await world.result(jobs.consume())).to.deep.equal([]);
      await world.pass(2000);
      const [second] = await world.result(jobs.consume());
      expect(second).to.include({ id: 1, deliveries: 2, failures: 1 });
      if (first === undefined || second === undefined) throw new Error('no message was delivered');
      expect(await world.failure(first.ack())).to.include({ code: 'STALE_RECEIPT' });
      expect(await world.result(second.ack())).to.deep.equal({ late: false });
      expect(await world.result(second.ack())).to.deep.equal({ late: true });
      expect(states()).to.deep.equal(['done']);
    });

    it('batches acknowledgements from the same tick into one command', async () => {
      await produce('a', 'b', 'c');
      const messages = await world.result(cluster.queue<Job>('jobs').consume({ n: 10 }));
      await world.result(Promise.all(messages.map((message) => message.ack())));
      expect([states(), ran('queue.ack').length]).to.deep.equal([['done', 'done', 'done'], 1]);
    });

    it('sends pending acknowledgements before a later consume, because a queue can limit messages in flight', async () => {
      await produce('a', 'b', 'c');
      const jobs = cluster.queue<Job>('jobs');
      const messages = await world.result(jobs.consume({ n: 2 }));
      const acks = messages.map((message) => message.ack());
      await world.result(Promise.all([...acks, jobs.consume()]));
      expect(work().ran.map(([name]) => name)).to.deep.equal([
        'queue.produce',
        'queue.consume',
        'queue.ack',
        'queue.consume',
      ]);
    });

    it('returns a separate result for each acknowledgement in a batch', async () => {
      await produce('a', 'b');
      const jobs = cluster.queue<Job>('jobs');
      const [lost] = await world.result(jobs.consume({ visibility_ms: 1000 }));
      const [kept] = await world.result(jobs.consume());
      await world.pass(1000);
      await world.result(jobs.consume());
      if (lost === undefined || kept === undefined) throw new Error('no message was delivered');
      const [done, failed] = [kept.ack(), world.failure(lost.ack())];
      expect(await world.result(done)).to.deep.equal({ late: false });
      expect(await failed).to.include({ code: 'STALE_RECEIPT' });
      expect(ran('queue.ack').length).to.equal(1);
    });

    it('requeues the message of a cancelled consume without counting a failure', async () => {
      await produce('a');
      const stop = new AbortController();
      const call = world.failure(cluster.queue('jobs').consume({ signal: stop.signal }));
      await world.until(() => ran('queue.consume').length === 1);
      expect(states()).to.deep.equal(['taken']);
      stop.abort();
      expect(await call).to.include({ code: 'CANCELLED' });
      await world.until(() => states()[0] === 'ready');
      expect(work().queue('jobs')[0]?.failures).to.equal(0);
    });

    it('supports delivery counts close to 2^32', async () => {
      await produce('a', 'b', 'c');
      for (const message of work().queue('jobs')) message.deliveries = 2 ** 32 - 3;
      const jobs = cluster.queue<Job>('jobs');
      const [first, second, third] = await world.result(jobs.consume({ n: 3 }));
      expect(first?.receipt).to.equal(`s0.jobs.1.${2 ** 32 - 2}`);
      expect(parseReceipt(first?.receipt ?? '')).to.include({ delivery: 2 ** 32 - 2 });
      await world.result(Promise.all([first?.ack(), second?.nack({ release: true }), third?.extend(1000)]));
      expect(states()).to.deep.equal(['done', 'ready', 'taken']);
    });

    it('requeues an unsettled message without counting a failure when the client closes', async () => {
      await produce('a');
      await world.result(cluster.queue('jobs').consume());
      await world.result(cluster.close());
      expect(work().queue('jobs')[0]).to.include({ state: 'ready', failures: 0 });
    });

    it('rejects an invalid option before sending anything', async () => {
      const jobs = cluster.queue('jobs');
      expect(await world.failure(jobs.produce(1, { priority: 10 })))
        .to.include({ code: 'INVALID' })
        .and.have.property('message', '`priority` must be an integer from 0 to 9, got 10');
      expect(await world.failure(jobs.consume({ n: 0 }))).to.include({ code: 'INVALID' });
      expect(await world.failure(jobs.work(() => {}, { limit_ms: 10 }))).to.include({ code: 'INVALID' });
      expect(work().ran).to.deep.equal([]);
    });
  });

  describe('workers', () => {
    /** Works until `count` messages were settled, and then ends. */
    async function worked(count: number, handler: (job: Job, task: Task<Job>) => unknown, concurrency = 1) {
      const stop = new AbortController();
      const failures: WorkFailure<Job>[] = [];
      const progress = await world.result(
        cluster.queue<Job>('jobs').work(handler, {
          concurrency,
          signal: stop.signal,
          onFailure: (failure) => failures.push(failure),
          onProgress: ({ done, failed }) => {
            if (done + failed >= count) stop.abort();
          },
        }),
      );
      return { progress, failures };
    }

    it('processes each message once and in order, and resolves when it is stopped', async () => {
      await produce('a', 'b', 'c');
      const done: string[] = [];
      const { progress } = await worked(3, (job) => done.push(job.resize));
      expect(done).to.deep.equal(['a', 'b', 'c']);
      expect(progress).to.deep.equal({ running: 0, done: 3, failed: 0 });
      expect(states()).to.deep.equal(['done', 'done', 'done']);
    });

    it('consumes and acknowledges in batches if its concurrency is high', async () => {
      await produce(...Array.from({ length: 100 }, (_, i) => `${i}`));
      const { progress } = await worked(100, () => {}, 50);
      expect(progress.done).to.equal(100);
      expect(ran('queue.consume').length).to.be.at.most(4);
      expect(ran('queue.ack').length).to.be.at.most(4);
    });

    it('keeps a message for as long as its handler runs', async () => {
      await produce('a');
      await worked(1, () => new Promise((resolve) => world.scheduler.after(50_000, () => resolve(undefined))));
      expect(work().queue('jobs')[0]).to.include({ state: 'done', deliveries: 1 });
    });

    it('sends the delivery confirmation before it calls a handler, which may block the event loop', async () => {
      await produce('a');
      /** Numbers that confirmations name which have come to the leader, whatever became of them. */
      const confirmed = () =>
        fake.node('n1').received.flatMap((message) => {
          const { operation, body } = message.kind === 'command' ? decodeEnvelope(message.envelope) : NO_COMMAND;
          return operation === OPERATIONS['lane.confirm'].number ? [decode(body)] : [];
        });
      let seen = 0;
      const stop = new AbortController();
      const handle = () => {
        seen++;
        world.compute();
      };
      const ended = cluster.queue('jobs').work(handle, { signal: stop.signal });
      for (const [i, names] of [[[]], [[5]]].entries()) {
        await world.until(() => seen === i + 1);
        await world.pass(10);
        expect(confirmed().slice(i)).to.deep.equal([names]);
        world.wake();
        // The next one finds its worker waiting, and what was waited for is confirmed by name.
        await world.pass(100);
        if (i === 0) await produce('b');
      }
      stop.abort();
      await world.result(ended);
    });

    it('keeps a message while its shard is unresponsive, as long as the session is alive', async () => {
      await produce('a');
      await worked(1, () => {
        fake.stuck = true;
        return new Promise((resolve) =>
          world.scheduler.after(55_000, () => {
            fake.stuck = false;
            fake.commit();
            resolve(undefined);
          }),
        );
      });
      expect(work().queue('jobs')[0]).to.include({ state: 'done', deliveries: 1 });
    });

    describe('with a job timeout (`limit_ms`)', () => {
      const limited = (handler: (job: Job, task: Task<Job>) => unknown, settled: number) => {
        const stop = new AbortController();
        const failures: WorkFailure<Job>[] = [];
        const onFailure = (failure: WorkFailure<Job>) => void failures.push(failure);
        const onProgress = ({ done, failed }: { done: number; failed: number }) => {
          if (done + failed >= settled) stop.abort();
        };
        const options = { limit_ms: 5000, signal: stop.signal, onFailure, onProgress };
        return world.result(cluster.queue<Job>('jobs').work(handler, options)).then(() => failures);
      };

      it('fails a message whose handler never returns, aborts its signal, and continues with the next message', async () => {
        await produce('a', 'b');
        const began = world.scheduler.now();
        let signal: AbortSignal | undefined;
        const handler = (job: Job, task: Task<Job>) => {
          if (job.resize === 'b') return undefined;
          signal = task.signal;
          return new Promise(() => {});
        };
        const [failure] = await limited(handler, 2);
        expect(signal?.reason).to.equal(failure?.error);
        expect(failure?.error).to.include({ code: 'TIMEOUT' });
        expect(failure?.outcome).to.include({ state: 'delayed' });
        expect(world.scheduler.now() - began).to.be.within(5000, 5200);
        expect(states()).to.deep.equal(['delayed', 'done']);
      });

      it('extends the timeout when the handler calls `extend`, and never shortens it', async () => {
        await produce('a');
        const pause = (ms: number) => new Promise<void>((resolve) => world.scheduler.after(ms, resolve));
        const times: number[] = [];
        const failures = await limited(async (_, task) => {
          times.push(await task.extend(1000));
          await pause(4000);
          times.push(await task.extend(10_000));
          await pause(9000);
        }, 1);
        expect(failures).to.deep.equal([]);
        expect(times[0]).to.be.within(4900, 5000);
        expect(times[1]).to.equal(10_000);
      });
    });

    it('retries a failed message later, and reports the error and the delay', async () => {
      await produce('a');
      const { progress, failures } = await worked(2, (_, { deliveries }) => {
        if (deliveries === 1) throw new Error('no such file');
      });
      expect(progress).to.include({ done: 1, failed: 1 });
      expect(failures[0]?.error).to.have.property('message', 'no such file');
      expect(failures[0]?.outcome).to.deep.equal({ state: 'delayed', again_ms: 1000 });
    });

    it('sends a failure reason for any thrown value, and falls back to a nack for older nodes', async () => {
      const thrown = [new Error('no such file'), 'gone', { message: 7 }, Object.create(null), null];
      await produce(...thrown.map((_, i) => `${i}`));
      const once = (_: Job, { id, deliveries }: Task<Job>) => {
        if (deliveries === 1) throw thrown[id - 1];
      };
      await worked(2 * thrown.length, once);
      const why = ran('queue.fail').map(([, [id, , , reason, stack]]) => [id, reason, String(stack).split('\n')[0]]);
      expect(why).to.deep.equal([
        [1, 'no such file', 'Error: no such file'],
        [2, 'gone', ''],
        [3, '[object Object]', ''],
        [4, 'the thrown value cannot be converted to a string', ''],
      ]);
      expect(ran('queue.nack').map(([, argument]) => argument)).to.deep.equal([[5, 1, null, false]]);
      work().isOld = true;
      await produce('old');
      await worked(2, (_, { deliveries }) => {
        if (deliveries === 1) throw new Error('no such file');
      });
      expect(ran('queue.nack').at(-1)?.[1]).to.deep.equal([6, 1, null, false]);
    });

    it('lets the handler reject a message explicitly', async () => {
      await produce('a', 'b');
      await worked(2, async (job, task) => {
        if (job.resize === 'a') await task.reject('no picture');
      });
      expect(states()).to.deep.equal(['dead', 'done']);
      expect(ran('queue.reject').map(([, argument]) => argument)).to.deep.equal([[1, 1, 'no picture']]);
    });

    it('honours a reject or nack that the handler did not await', async () => {
      await produce('a', 'b', 'c');
      const { progress } = await worked(3, (job, task) => {
        if (job.resize === 'a') void task.reject('no picture');
        if (job.resize === 'b') void task.nack({ delay_ms: 3_600_000 });
      });
      expect(states()).to.deep.equal(['dead', 'delayed', 'done']);
      expect(progress).to.include({ done: 1, failed: 2 });
    });

    it('honours a reject that timed out, even if the session was suspended afterwards', async () => {
      await produce('a', 'b');
      const { progress } = await worked(2, async (job, task) => {
        if (job.resize === 'b') return;
        fake.stuck = true;
        fake.elect('c', '');
        expect(await world.failure(task.reject('no picture'))).to.include({ code: 'TIMEOUT' });
        await new Promise<void>((resolve) => world.scheduler.after(20_000, resolve));
        fake.elect('c', 'n1');
        fake.stuck = false;
        fake.commit();
      });
      await world.pass(1000);
      expect(states()).to.deep.equal(['dead', 'done']);
      expect([progress, ran('queue.extend')]).to.deep.equal([{ running: 0, done: 1, failed: 1 }, []]);
    });

    it('reports the outcome of a message that its handler nacked or rejected before throwing', async () => {
      await produce('a', 'b');
      const { failures } = await worked(2, async (job, task) => {
        if (job.resize === 'a') await task.reject('no picture');
        else await task.nack({ delay_ms: 5000 });
        throw new Error('no picture');
      });
      expect(failures.map(({ outcome }) => outcome)).to.deep.equal([
        { state: 'dead', again_ms: 0 },
        { state: 'delayed', again_ms: 5000 },
      ]);
    });

    it('emits a warning if a handler throws after it has acknowledged the message', async () => {
      await produce('a');
      const warned = once(process, 'warning');
      const stop = new AbortController();
      const ended = cluster.queue<Job>('jobs').work(
        async (_, task) => {
          await task.ack();
          stop.abort();
          throw new Error('too late');
        },
        { signal: stop.signal },
      );
      await world.result(ended);
      const [{ message }] = await warned;
      expect(message).to.equal('queue jobs: message 1 failed after it had been acknowledged: Error: too late');
    });

    for (const options of [{ delay_ms: -1 }, { timeout_ms: -1 }])
      it(`retries a message if the nack of its handler is invalid: ${JSON.stringify(options)}`, async () => {
        await produce('a');
        const { failures } = await worked(1, (_, task) => {
          void task.nack(options);
        });
        expect(states()).to.deep.equal(['delayed']);
        expect(failures[0]?.error).to.include({ code: 'INVALID' });
        expect(failures[0]?.outcome).to.include({ state: 'delayed' });
      });

    it('aborts the handler if another worker may have the message, such as after a long process pause', async () => {
      await produce('a');
      const stop = new AbortController();
      let task: Task<Job> | undefined;
      const failures: WorkFailure<Job>[] = [];
      const ended = cluster.queue<Job>('jobs').work(
        (_, given) => {
          task = given;
          return new Promise((resolve) => given.signal.addEventListener('abort', resolve));
        },
        { signal: stop.signal, onFailure: (failure) => failures.push(failure) },
      );
      await world.until(() => task !== undefined);
      const other = fake.groups.s0.work;
      world.sleep();
      await world.pass(20_000);
      fake.expire(cluster.session.id);
      other.apply('queue.consume', 'jobs', 999, 1, encode([1, 0, 0, false]));
      world.wake();
      await world.until(() => task?.signal.aborted === true);
      stop.abort();
      await world.result(ended);
      expect(task?.signal.reason).to.include({ code: 'STALE_RECEIPT' });
      expect(failures.map(({ error }) => error)).to.deep.equal([task?.signal.reason]);
      expect(work().queue('jobs')[0]).to.include({ state: 'taken', deliveries: 2, session: 999 });
    });

    it('aborts the handler of a redelivered message soon after the session ends', async () => {
      await produce('a', 'b');
      const stop = new AbortController();
      const tasks: Task<Job>[] = [];
      const ended = cluster.queue<Job>('jobs').work(
        (_, task) => {
          tasks.push(task);
          return once(task.signal, 'abort');
        },
        { signal: stop.signal, concurrency: 2, drain_ms: 0, onFailure: () => {} },
      );
      await world.until(() => tasks.length === 2);
      fake.expire(cluster.session.id);
      work().apply('queue.consume', 'jobs', 999, 1, encode([1, 0, 0, false]));
      await world.pass(10_000);
      // Nobody else was given the second.
      expect(tasks.map(({ signal }) => signal.aborted)).to.deep.equal([true, false]);
      stop.abort();
      await world.result(ended);
    });

    it('finishes running handlers when it is stopped, and takes no more messages', async () => {
      await produce('a', 'b');
      const stop = new AbortController();
      const ended = cluster.queue<Job>('jobs').work(
        () => {
          stop.abort();
          return new Promise((resolve) => world.scheduler.after(5000, () => resolve(undefined)));
        },
        { signal: stop.signal },
      );
      expect(await world.result(ended)).to.deep.equal({ running: 0, done: 1, failed: 0 });
      expect(states()).to.deep.equal(['done', 'ready']);
    });

    it('installs no SIGTERM or SIGINT listener if `signals` is false', async () => {
      const heard = () => process.listenerCount('SIGTERM') + process.listenerCount('SIGINT');
      const before = heard();
      for (const signals of [true, false]) {
        const stop = new AbortController();
        const ended = cluster.queue('jobs').work(() => {}, { signals, signal: stop.signal });
        expect(heard() - before).to.equal(signals ? 2 : 0);
        stop.abort();
        await world.result(ended);
      }
      expect(heard()).to.equal(before);
    });

    it('requeues a message without counting a failure if its handler exceeds `drain_ms`', async () => {
      await produce('a');
      const stop = new AbortController();
      const ended = cluster.queue<Job>('jobs').work(
        () => {
          stop.abort();
          return new Promise(() => {});
        },
        { signal: stop.signal, drain_ms: 3000 },
      );
      await world.result(ended);
      expect(work().queue('jobs')[0]).to.include({ state: 'ready', failures: 0 });
    });

    it('requeues a message whose handler returned only because the shutdown aborted it', async () => {
      await produce('a');
      const stop = new AbortController();
      const ended = cluster.queue<Job>('jobs').work(
        (_, { signal }) => {
          stop.abort();
          return once(signal, 'abort');
        },
        { signal: stop.signal, drain_ms: 3000 },
      );
      await world.result(ended);
      await world.pass(1000);
      expect(work().queue('jobs')[0]).to.include({ state: 'ready', failures: 0 });
    });

    it('aborts the handler if ownership of the message cannot be confirmed for a long time', async () => {
      await produce('a');
      const { progress, failures } = await worked(2, (_, { signal, deliveries }) => {
        if (deliveries > 1) return undefined;
        fake.stuck = true;
        // The session may end unheard of, and does.
        fake.elect('c', '');
        signal.addEventListener('abort', () => {
          fake.elect('c', 'n1');
          fake.expire(cluster.session.id);
          fake.stuck = false;
          fake.commit();
        });
        return once(signal, 'abort');
      });
      expect(progress).to.include({ done: 1, failed: 1 });
      expect(failures.find(({ task }) => task !== undefined)?.error).to.include({ code: 'STALE_RECEIPT' });
      expect(work().queue('jobs')[0]).to.include({ state: 'done', deliveries: 2 });
    });

    it('does not requeue completed messages whose acknowledgements are still pending when `drain_ms` expires', async () => {
      await produce('a', 'b');
      const stop = new AbortController();
      const ended = cluster.queue<Job>('jobs').work(
        (job) => {
          fake.stuck = true;
          // The acknowledgement of the first is under way by then, and that of the second waits for it.
          return job.resize === 'a' ? undefined : new Promise((resolve) => world.scheduler.after(50, () => resolve(0)));
        },
        { concurrency: 2, signal: stop.signal, drain_ms: 1000, onFailure: () => {} },
      );
      await world.until(() => fake.stuck);
      stop.abort();
      await world.result(ended);
      fake.stuck = false;
      fake.commit();
      await world.until(() => states().every((state) => state === 'done'));
      expect(ran('queue.nack')).to.deep.equal([]);
    });

    it('stops when its client closes, and leaves its messages ready for other workers', async () => {
      await produce('a');
      const listening = process.listenerCount('SIGTERM');
      let hasBegun = false;
      const ended = cluster.queue<Job>('jobs').work(() => {
        hasBegun = true;
        return new Promise(() => {});
      });
      await world.until(() => hasBegun);
      expect(process.listenerCount('SIGTERM'), 'the worker listens for SIGTERM').to.equal(listening + 1);
      await world.result(cluster.close());
      await world.result(ended);
      expect(process.listenerCount('SIGTERM')).to.equal(listening);
      expect(work().queue('jobs')[0]).to.include({ state: 'ready', failures: 0 });
    });

    it('reports no failure for a message that its client requeued on close', async () => {
      await produce('a');
      let finish: (() => void) | undefined;
      const failures: unknown[] = [];
      const ended = cluster.queue<Job>('jobs').work(() => new Promise<void>((resolve) => (finish = resolve)), {
        onFailure: ({ error }) => failures.push(error),
      });
      await world.until(() => finish !== undefined);
      await world.result(cluster.close());
      await world.result(ended);
      finish?.();
      await world.pass(100);
      expect(failures).to.deep.equal([]);
      expect(work().queue('jobs')[0]).to.include({ state: 'ready', failures: 0 });
    });

    it('retries an acknowledgement while the cluster does not respond', async () => {
      await produce('a');
      const { progress } = await worked(1, () => {
        fake.stuck = true;
        world.scheduler.after(8000, () => {
          fake.stuck = false;
          fake.commit();
        });
      });
      expect(progress).to.include({ done: 1, failed: 0 });
      expect(work().queue('jobs')[0]).to.include({ state: 'done', deliveries: 1 });
    });

    it('continues after a leader change', async () => {
      await produce('a', 'b', 'c');
      const seen = new Set<string>();
      const { progress } = await worked(3, (job) => {
        if (seen.size === 1) fake.elect('s0', 'n2');
        seen.add(job.resize);
      });
      expect(progress.done).to.equal(3);
      expect([...seen]).to.deep.equal(['a', 'b', 'c']);
    });

    it('fails immediately if the cluster rejects its consume with a permanent error', async () => {
      const { s0 } = fake.groups;
      const apply = s0.apply.bind(s0);
      const refused = { ok: false, result: encode(['INVALID', 'no such name', {}]) };
      s0.apply = (command) => (command.operation === CONSUME ? refused : apply(command));
      expect(await world.failure(cluster.queue('jobs').work(() => {}))).to.include({ code: 'INVALID' });
    });

    it('processes messages if the client has the maximum timeout', async () => {
      await produce('a');
      const patient = await world.result(connect({ nodes: fake.addresses, env: world, timeout_ms: 2 ** 31 - 1 }));
      const stop = new AbortController();
      const nothing = { onFailure: null as never, onProgress: null as never };
      const ended = patient.queue<Job>('jobs').work(() => stop.abort(), { signal: stop.signal, ...nothing });
      expect(await world.result(ended)).to.include({ done: 1 });
      await world.result(patient.close());
    });

    it('retries while a cluster that is being upgraded does not know the consume command', async () => {
      await produce('a');
      const { s0 } = fake.groups;
      const apply = s0.apply.bind(s0);
      const until_ms = world.scheduler.now() + 3000;
      s0.apply = (command) => {
        const isOld = command.operation === CONSUME && world.scheduler.now() < until_ms;
        return apply(isOld ? { ...command, operation: 99 } : command);
      };
      const { progress, failures } = await worked(1, () => {});
      expect(progress.done).to.equal(1);
      expect(failures[0]?.error).to.include({ code: 'UNKNOWN_COMMAND' });
    });
  });

  it('processes every message exactly once while leaders change and connections break', async () => {
    for (let seed = 1; seed <= 4; seed++) {
      const storm = new FakeWorld(seed);
      const nodes = new FakeCluster(storm);
      const join = () => storm.result(connect({ nodes: nodes.addresses, env: storm, timeout_ms: 2000 }));
      const clients = [await join(), await join()] as const;
      await storm.result(clients[0].queue('jobs').produceMany(Array.from({ length: 60 }, (_, i) => i)));
      const stop = new AbortController();
      const done: unknown[] = [];
      const workers = clients.map((client) =>
        client.queue('jobs').work(
          (job) =>
            new Promise<void>((resolve) => {
              done.push(job);
              storm.scheduler.after(storm.pick(40), resolve);
            }),
          { concurrency: 3, signal: stop.signal, onFailure: () => {} },
        ),
      );
      while (done.length < 60) {
        await storm.pass(storm.pick(60));
        if (storm.pick(2) === 0) nodes.elect('s0', `n${1 + storm.pick(3)}`);
        else nodes.node(`n${1 + storm.pick(3)}`).cut();
      }
      stop.abort();
      await storm.result(Promise.all(workers));
      expect(
        done.toSorted((a, b) => Number(a) - Number(b)),
        `seed ${seed}`,
      ).to.deep.equal(Array.from({ length: 60 }, (_, i) => i));
      const left = nodes.groups.s0.work.queue('jobs').filter(({ state }) => state !== 'done');
      expect(left, `seed ${seed}`).to.deep.equal([]);
      await storm.result(Promise.all(clients.map((client) => client.close())));
    }
  });

  it('formats receipts as a single shell argument for any queue name, and parses them back', () => {
    const delivery = { group: 's7', queue: "a.b {x} 'é*~", id: 1042, delivery: 2 };
    const text = formatReceipt(delivery);
    expect(text).to.match(/^[\w.%-]+$/);
    expect(parseReceipt(text)).to.deep.equal(delivery);
    expect(formatReceipt({ ...delivery, queue: 'jobs' })).to.equal('s7.jobs.1042.2');
    for (const none of ['', 'jobs', 's7.jobs.1', 's7.%.1.1', 's7.jobs.1.5000000000', 'c.jobs.1.1'])
      expect(parseReceipt(none), none).to.equal(undefined);
  });
});
