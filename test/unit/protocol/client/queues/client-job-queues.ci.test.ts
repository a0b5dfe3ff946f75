/** Tests job queues in the client library: message acknowledgement, and workers that never lose a message. */
import { once } from 'node:events';
import { expect } from 'chai';
import { type Cluster, connect } from '../../../../../protocol/client/index.js';
import type { Task, WorkFailure } from '../../../../../protocol/client/types.js';
import { decode } from '../../../../../protocol/encoding/codec.js';
import { OPERATIONS, type OperationName } from '../../../../../protocol/schema/operations.js';
import { formatReceipt, parseReceipt } from '../../../../../protocol/schema/receipt.js';
import { decodeEnvelope } from '../../../../../protocol/wire/envelope.js';
import { addDeliveries } from '../../../../support/client/delivery-count.js';
import { DirectSession } from '../../../../support/client/direct-session.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { acceptedValues, messagesOf } from '../../../../support/client/queue-state.js';
import { untyped } from '../../../../support/client/untyped.js';

const EMPTY_ENVELOPE = { operation: 0, body: Buffer.alloc(0) };

interface ResizeJob {
  readonly resize: string;
}

describe('client job queues', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    env = new FakeEnv(7);
    fake = new FakeCluster(env);
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
  });

  afterEach(() => env.result(cluster.close()));

  const queuedMessages = () => messagesOf(fake.groups.s0, 'jobs');
  /** Lists the state of each produced message. A message that has left the queue is 'done'. */
  const messageStates = () => {
    const stateById = new Map(queuedMessages().map(({ id, state }) => [id, state]));
    return acceptedValues(fake.groups.s0).map((_, i) => stateById.get(i + 1) ?? 'done');
  };
  const argumentsOf = <N extends OperationName>(name: N) => fake.groups.s0.argumentsOf(name);
  const queueCommands = () => fake.groups.s0.executedNames.filter((name) => name?.startsWith('queue.'));
  /** Asserts that the only message has left the queue, and that every acknowledgement named the given delivery. */
  const expectDoneInDelivery = (delivery: number) => {
    const acks = [...argumentsOf('queue.ack'), ...argumentsOf('queue.work')].flatMap(([receipts]) =>
      receipts.map(([, acknowledged]) => acknowledged),
    );
    expect([messageStates(), [...new Set(acks)]]).to.deep.equal([['done'], [delivery]]);
  };
  /** Delivers message 1 to another worker. After the loss of a worker, its messages are delayed by up to 1 s. */
  const consumeElsewhere = async () => {
    await env.pass(1000);
    const delivered = new DirectSession(fake).run(fake.groups.s0, 'queue.consume', [1, 0, 0, false], { name: 'jobs' });
    expect(delivered.map(([id]) => id)).to.deep.equal([1]);
  };
  const produce = (...files: string[]) =>
    env.result(cluster.queue<ResizeJob>('jobs').produceMany(files.map((resize) => ({ resize }))));

  it('allows queue methods to be called without their queue object', async () => {
    const { enqueue, produce, dequeue, size } = cluster.queue();
    await env.result(Promise.all([1, 2].map((value) => enqueue(value))));
    expect([await env.result(size()), (await env.result(dequeue()))?.body]).to.deep.equal([2, 1]);
    expect(await env.result(produce('a'))).to.include({ duplicate: false });
  });

  describe('consumed messages', () => {
    it('redelivers an unacknowledged message, and rejects its first receipt as stale', async () => {
      const jobs = cluster.queue<ResizeJob>('jobs');
      expect(await env.result(jobs.produce({ resize: 'a.png' }))).to.deep.equal({ id: 1, duplicate: false });
      const [first] = await env.result(jobs.consume({ visibility_ms: 2000 }));
      expect(first).to.include({ id: 1, deliveries: 1, failures: 0, receipt: 's0.jobs.1.1' });
      expect(first?.body.resize).to.equal('a.png');
      expect(await env.result(jobs.consume())).to.deep.equal([]);
      await env.pass(2000);
      const [second] = await env.result(jobs.consume());
      expect(second).to.include({ id: 1, deliveries: 2, failures: 1 });
      if (first === undefined || second === undefined) throw new Error('no message was delivered');
      expect(await env.failure(first.ack())).to.include({ code: 'STALE_RECEIPT' });
      expect(await env.result(second.ack())).to.deep.equal({ late: false });
      expect(await env.result(second.ack())).to.deep.equal({ late: true });
      expect(messageStates()).to.deep.equal(['done']);
    });

    it('batches acknowledgements from the same tick into one command', async () => {
      await produce('a', 'b', 'c');
      const messages = await env.result(cluster.queue<ResizeJob>('jobs').consume({ n: 10 }));
      await env.result(Promise.all(messages.map((message) => message.ack())));
      expect([messageStates(), argumentsOf('queue.ack').length]).to.deep.equal([['done', 'done', 'done'], 1]);
    });

    it('sends pending acknowledgements before a later consume, because a queue can limit messages in flight', async () => {
      await produce('a', 'b', 'c');
      const jobs = cluster.queue<ResizeJob>('jobs');
      const messages = await env.result(jobs.consume({ n: 2 }));
      const acks = messages.map((message) => message.ack());
      await env.result(Promise.all([...acks, jobs.consume()]));
      expect(queueCommands()).to.deep.equal(['queue.produce', 'queue.work', 'queue.ack', 'queue.work']);
    });

    it('returns a separate result for each acknowledgement in a batch', async () => {
      await produce('a', 'b');
      const jobs = cluster.queue<ResizeJob>('jobs');
      const [lost] = await env.result(jobs.consume({ visibility_ms: 1000 }));
      const [kept] = await env.result(jobs.consume());
      await env.pass(1000);
      await env.result(jobs.consume());
      if (lost === undefined || kept === undefined) throw new Error('no message was delivered');
      const [done, failed] = [kept.ack(), env.failure(lost.ack())];
      expect(await env.result(done)).to.deep.equal({ late: false });
      expect(await failed).to.include({ code: 'STALE_RECEIPT' });
      expect(argumentsOf('queue.ack').length).to.equal(1);
    });

    it('requeues the message of a cancelled consume without counting a failure', async () => {
      await produce('a');
      const controller = new AbortController();
      const call = env.failure(cluster.queue('jobs').consume({ signal: controller.signal }));
      await env.until(() => argumentsOf('queue.work').length === 1);
      expect(messageStates()).to.deep.equal(['taken']);
      controller.abort();
      expect(await call).to.include({ code: 'CANCELLED' });
      await env.until(() => messageStates()[0] === 'ready');
      expect(queuedMessages()[0]?.failures).to.equal(0);
    });

    it('supports delivery counts close to 2^32', async () => {
      await produce('a', 'b', 'c');
      for (const { id } of queuedMessages()) addDeliveries(fake.groups.s0, 'jobs', id, 2 ** 32 - 3);
      const jobs = cluster.queue<ResizeJob>('jobs');
      const [first, second, third] = await env.result(jobs.consume({ n: 3 }));
      expect(first?.receipt).to.equal(`s0.jobs.1.${2 ** 32 - 2}`);
      expect(parseReceipt(first?.receipt ?? '')).to.include({ delivery: 2 ** 32 - 2 });
      await env.result(Promise.all([first?.ack(), second?.nack({ release: true }), third?.extend(1000)]));
      expect(messageStates()).to.deep.equal(['done', 'ready', 'taken']);
    });

    it('requeues an unacknowledged message without counting a failure when the client closes', async () => {
      await produce('a');
      await env.result(cluster.queue('jobs').consume());
      await env.result(cluster.close());
      expect(queuedMessages()[0]).to.include({ state: 'ready', failures: 0 });
    });

    it('refuses a release with an error before it sends anything, and leaves the message to be settled', async () => {
      await produce('a');
      const [message] = await env.result(cluster.queue('jobs').consume());
      const error = await env.failure<Error>(Promise.resolve(message?.nack({ release: true, error: 'busy' })));
      expect(error).to.include({ code: 'INVALID' });
      expect(error.message).to.contain('omit `release`');
      expect([...argumentsOf('queue.nack'), ...argumentsOf('queue.fail')]).to.eql([]);
      await env.result(Promise.resolve(message?.nack({ release: true })));
      expect(queuedMessages()[0]).to.include({ state: 'ready', failures: 0 });
    });

    it('marks the reason of a rejection that it truncates to 255 characters', async () => {
      await produce('a');
      const [message] = await env.result(cluster.queue('jobs').consume());
      await env.result(Promise.resolve(message?.reject('x'.repeat(300))));
      expect(argumentsOf('queue.reject')).to.eql([[1, 1, `${'x'.repeat(240)}... [truncated]`]]);
    });

    it('applies the options of a nack that the options object inherits', async () => {
      await produce('a', 'b');
      const [released, failed] = await env.result(cluster.queue('jobs').consume({ n: 2 }));
      void released?.nack(Object.create({ delay_ms: 7, release: true }));
      await env.result(Promise.resolve(failed?.nack(Object.create({ delay_ms: 8, error: 'broken' }))));
      expect([argumentsOf('queue.nack'), argumentsOf('queue.fail')]).to.eql([
        [[1, 1, 7, true]],
        [[2, 1, 8, 'broken', '']],
      ]);
    });

    it('rejects an invalid option before sending anything', async () => {
      const jobs = cluster.queue('jobs');
      expect(await env.failure(jobs.produce(1, { priority: 10 })))
        .to.include({ code: 'INVALID' })
        .and.have.property('message', '`priority` must be an integer from 0 to 9, got 10');
      expect(await env.failure(jobs.consume({ n: 0 }))).to.include({ code: 'INVALID' });
      expect(await env.failure(jobs.work(() => {}, { limit_ms: 10 }))).to.include({ code: 'INVALID' });
      expect(queueCommands()).to.deep.equal([]);
    });
  });

  describe('workers', () => {
    /** Runs a worker until `count` messages have completed or failed. */
    async function runWorker(
      count: number,
      handler: (job: ResizeJob, task: Task<ResizeJob>) => unknown,
      concurrency = 1,
    ) {
      const controller = new AbortController();
      const failures: WorkFailure<ResizeJob>[] = [];
      const progress = await env.result(
        cluster.queue<ResizeJob>('jobs').work(handler, {
          concurrency,
          signal: controller.signal,
          onFailure: (failure) => failures.push(failure),
          onProgress: ({ done, failed }) => {
            if (done + failed >= count) controller.abort();
          },
        }),
      );
      return { progress, failures };
    }

    it('processes each message once and in order, and resolves when it is stopped', async () => {
      await produce('a', 'b', 'c');
      const done: string[] = [];
      const { progress } = await runWorker(3, (job) => done.push(job.resize));
      expect(done).to.deep.equal(['a', 'b', 'c']);
      expect(progress).to.deep.equal({ running: 0, done: 3, failed: 0 });
      expect(messageStates()).to.deep.equal(['done', 'done', 'done']);
    });

    it('consumes and acknowledges in batches if its concurrency is high', async () => {
      await produce(...Array.from({ length: 100 }, (_, i) => `${i}`));
      const { progress } = await runWorker(100, () => {}, 50);
      expect(progress.done).to.equal(100);
      expect(argumentsOf('queue.work').length).to.be.at.most(4);
      expect(argumentsOf('queue.ack').length).to.be.at.most(4);
    });

    it('prevents the redelivery of a message for as long as its handler runs', async () => {
      await produce('a');
      await runWorker(1, () => new Promise((resolve) => env.scheduler.after(50_000, () => resolve(undefined))));
      expectDoneInDelivery(1);
    });

    it('sends the delivery confirmation before it calls a handler, which may block the event loop', async () => {
      await produce('a');
      /**
       * Lists the sequence numbers in every `lane.confirm` command that reached the leader, whether or not it was
       * applied.
       */
      const confirmed = () =>
        fake.node('n1').received.flatMap((message) => {
          const { operation, body } = message.kind === 'command' ? decodeEnvelope(message.envelope) : EMPTY_ENVELOPE;
          return operation === OPERATIONS['lane.confirm'].number ? [decode(body)] : [];
        });
      let seen = 0;
      const controller = new AbortController();
      const handle = () => {
        seen++;
        env.blockClient();
      };
      const workerDone = cluster.queue('jobs').work(handle, { signal: controller.signal });
      for (const [i, names] of [[[]], [[3]]].entries()) {
        await env.until(() => seen === i + 1);
        await env.pass(10);
        expect(confirmed().slice(i)).to.deep.equal([names]);
        env.resumeClient();
        // The next message arrives while the worker is waiting, so the client confirms it by its sequence number.
        await env.pass(100);
        if (i === 0) await produce('b');
      }
      controller.abort();
      await env.result(workerDone);
    });

    it('completes a message without a redelivery if its shard is unresponsive for a while but the session is alive', async () => {
      await produce('a');
      await runWorker(1, () => {
        fake.commitsBlocked = true;
        return new Promise((resolve) =>
          env.scheduler.after(55_000, () => {
            fake.commitsBlocked = false;
            fake.commit();
            resolve(undefined);
          }),
        );
      });
      expectDoneInDelivery(1);
    });

    describe('with a job timeout (`limit_ms`)', () => {
      const runWorkerWithTimeout = (handler: (job: ResizeJob, task: Task<ResizeJob>) => unknown, settled: number) => {
        const controller = new AbortController();
        const failures: WorkFailure<ResizeJob>[] = [];
        const onFailure = (failure: WorkFailure<ResizeJob>) => void failures.push(failure);
        const onProgress = ({ done, failed }: { done: number; failed: number }) => {
          if (done + failed >= settled) controller.abort();
        };
        const options = { limit_ms: 5000, signal: controller.signal, onFailure, onProgress };
        return env.result(cluster.queue<ResizeJob>('jobs').work(handler, options)).then(() => failures);
      };

      it('fails a message whose handler never returns, aborts its signal, and continues with the next message', async () => {
        await produce('a', 'b');
        const start_ms = env.scheduler.now();
        let signal: AbortSignal | undefined;
        const handler = (job: ResizeJob, task: Task<ResizeJob>) => {
          if (job.resize === 'b') return undefined;
          signal = task.signal;
          return new Promise(() => {});
        };
        const [failure] = await runWorkerWithTimeout(handler, 2);
        expect(signal?.reason).to.equal(failure?.error);
        expect(failure?.error).to.include({ code: 'TIMEOUT' });
        expect(failure?.outcome).to.include({ state: 'delayed' });
        expect(env.scheduler.now() - start_ms).to.be.within(5000, 5200);
        expect(messageStates()).to.deep.equal(['delayed', 'done']);
      });

      it('extends the timeout when the handler calls `extend`, and never shortens it', async () => {
        await produce('a');
        const sleep = (ms: number) => new Promise<void>((resolve) => env.scheduler.after(ms, resolve));
        const times: number[] = [];
        const failures = await runWorkerWithTimeout(async (_, task) => {
          times.push(await task.extend(1000));
          await sleep(4000);
          times.push(await task.extend(10_000));
          await sleep(9000);
        }, 1);
        expect(failures).to.deep.equal([]);
        expect(times[0]).to.be.within(4900, 5000);
        expect(times[1]).to.equal(10_000);
      });
    });

    it('retries a failed message later, and reports the error and the delay', async () => {
      new DirectSession(fake).run(fake.groups.s0, 'queue.configure', [[['jitter_percent', 0]]], { name: 'jobs' });
      await produce('a');
      const { progress, failures } = await runWorker(2, (_, { deliveries }) => {
        if (deliveries === 1) throw new Error('no such file');
      });
      expect(progress).to.include({ done: 1, failed: 1 });
      expect(failures[0]?.error).to.have.property('message', 'no such file');
      expect(failures[0]?.outcome).to.deep.equal({ state: 'delayed', again_ms: 1000 });
    });

    it('sends a failure reason for any thrown value', async () => {
      const thrown = [new Error('no such file'), 'gone', { message: 7 }, Object.create(null), null];
      await produce(...thrown.map((_, i) => `${i}`));
      const once = (_: ResizeJob, { id, deliveries }: Task<ResizeJob>) => {
        if (deliveries === 1) throw thrown[id - 1];
      };
      await runWorker(2 * thrown.length, once);
      const failureReasons = argumentsOf('queue.fail').map(([id, , , reason, stack]) => [
        id,
        reason,
        stack.split('\n')[0],
      ]);
      expect(failureReasons).to.deep.equal([
        [1, 'no such file', 'Error: no such file'],
        [2, 'gone', ''],
        [3, '{ message: 7 }', ''],
        [4, '[Object: null prototype] {}', ''],
      ]);
      expect(argumentsOf('queue.nack')).to.deep.equal([[5, 1, null, false]]);
    });

    it('lets the handler reject a message explicitly', async () => {
      await produce('a', 'b');
      await runWorker(2, async (job, task) => {
        if (job.resize === 'a') await task.reject('no picture');
      });
      expect(messageStates()).to.deep.equal(['dead', 'done']);
      expect(argumentsOf('queue.reject')).to.deep.equal([[1, 1, 'no picture']]);
    });

    it('dead-letters or delays a message even if the handler did not await its reject or nack', async () => {
      await produce('a', 'b', 'c');
      const { progress } = await runWorker(3, (job, task) => {
        if (job.resize === 'a') void task.reject('no picture');
        if (job.resize === 'b') void task.nack({ delay_ms: 3_600_000 });
      });
      expect(messageStates()).to.deep.equal(['dead', 'delayed', 'done']);
      expect(progress).to.include({ done: 1, failed: 2 });
    });

    it('dead-letters a message whose reject timed out but was committed, even if the session was suspended in between', async () => {
      await produce('a', 'b');
      const { progress } = await runWorker(2, async (job, task) => {
        if (job.resize === 'b') return;
        fake.commitsBlocked = true;
        fake.elect('c', '');
        expect(await env.failure(task.reject('no picture'))).to.include({ code: 'TIMEOUT' });
        await new Promise<void>((resolve) => env.scheduler.after(20_000, resolve));
        fake.elect('c', 'n1');
        fake.commitsBlocked = false;
        fake.commit();
      });
      await env.pass(1000);
      expect(messageStates()).to.deep.equal(['dead', 'done']);
      expect([progress, argumentsOf('queue.extend')]).to.deep.equal([{ running: 0, done: 1, failed: 1 }, []]);
    });

    it('reports the outcome of a message that its handler nacked or rejected before throwing', async () => {
      await produce('a', 'b');
      const { failures } = await runWorker(2, async (job, task) => {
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
      const controller = new AbortController();
      const workerDone = cluster.queue<ResizeJob>('jobs').work(
        async (_, task) => {
          await task.ack();
          controller.abort();
          throw new Error('too late');
        },
        { signal: controller.signal },
      );
      await env.result(workerDone);
      const [{ message }] = await warned;
      expect(message).to.equal('queue jobs: message 1 failed after it had been acknowledged: Error: too late');
    });

    for (const options of [{ delay_ms: -1 }, { timeout_ms: -1 }])
      it(`retries a message if the nack of its handler is invalid: ${JSON.stringify(options)}`, async () => {
        await produce('a');
        const { failures } = await runWorker(1, (_, task) => {
          void task.nack(options);
        });
        expect(messageStates()).to.deep.equal(['delayed']);
        expect(failures[0]?.error).to.include({ code: 'INVALID' });
        expect(failures[0]?.outcome).to.include({ state: 'delayed' });
      });

    it('aborts the handler if another worker may have the message, such as after a long process pause', async () => {
      await produce('a');
      const controller = new AbortController();
      let task: Task<ResizeJob> | undefined;
      const failures: WorkFailure<ResizeJob>[] = [];
      const workerDone = cluster.queue<ResizeJob>('jobs').work(
        (_, currentTask) => {
          task = currentTask;
          return new Promise((resolve) => currentTask.signal.addEventListener('abort', resolve));
        },
        { signal: controller.signal, onFailure: (failure) => failures.push(failure) },
      );
      await env.until(() => task !== undefined);
      env.pauseClient();
      await env.pass(20_000);
      fake.expireSession(cluster.session.id);
      await consumeElsewhere();
      env.resumeClient();
      await env.until(() => task?.signal.aborted === true);
      controller.abort();
      await env.result(workerDone);
      expect(task?.signal.reason).to.include({ code: 'STALE_RECEIPT' });
      expect(failures.map(({ error }) => error)).to.deep.equal([task?.signal.reason]);
      expect(queuedMessages()[0]).to.include({ state: 'taken', deliveries: 2 });
    });

    it('aborts the handler of a redelivered message soon after the session ends', async () => {
      await produce('a', 'b');
      const controller = new AbortController();
      const tasks: Task<ResizeJob>[] = [];
      const workerDone = cluster.queue<ResizeJob>('jobs').work(
        (_, task) => {
          tasks.push(task);
          return once(task.signal, 'abort');
        },
        { signal: controller.signal, concurrency: 2, drain_ms: 0, onFailure: () => {} },
      );
      await env.until(() => tasks.length === 2);
      fake.expireSession(cluster.session.id);
      await consumeElsewhere();
      await env.pass(9000);
      // The second message was not delivered to another worker, so its handler continues.
      expect(tasks.map(({ signal }) => signal.aborted)).to.deep.equal([true, false]);
      controller.abort();
      await env.result(workerDone);
    });

    it('finishes running handlers when it is stopped, and takes no more messages', async () => {
      await produce('a', 'b');
      const controller = new AbortController();
      const workerDone = cluster.queue<ResizeJob>('jobs').work(
        () => {
          controller.abort();
          return new Promise((resolve) => env.scheduler.after(5000, () => resolve(undefined)));
        },
        { signal: controller.signal },
      );
      expect(await env.result(workerDone)).to.deep.equal({ running: 0, done: 1, failed: 0 });
      expect(messageStates()).to.deep.equal(['done', 'ready']);
    });

    it('installs no SIGTERM or SIGINT listener if `signals` is false', async () => {
      const signalListenerCount = () => process.listenerCount('SIGTERM') + process.listenerCount('SIGINT');
      const before = signalListenerCount();
      for (const signals of [true, false]) {
        const controller = new AbortController();
        const workerDone = cluster.queue('jobs').work(() => {}, { signals, signal: controller.signal });
        expect(signalListenerCount() - before).to.equal(signals ? 2 : 0);
        controller.abort();
        await env.result(workerDone);
      }
      expect(signalListenerCount()).to.equal(before);
    });

    it('requeues a message without counting a failure if its handler exceeds `drain_ms`', async () => {
      await produce('a');
      const controller = new AbortController();
      const workerDone = cluster.queue<ResizeJob>('jobs').work(
        () => {
          controller.abort();
          return new Promise(() => {});
        },
        { signal: controller.signal, drain_ms: 3000 },
      );
      await env.result(workerDone);
      expect(queuedMessages()[0]).to.include({ state: 'ready', failures: 0 });
    });

    it('requeues a message whose handler returned only because the shutdown aborted it', async () => {
      await produce('a');
      const controller = new AbortController();
      const workerDone = cluster.queue<ResizeJob>('jobs').work(
        (_, { signal }) => {
          controller.abort();
          return once(signal, 'abort');
        },
        { signal: controller.signal, drain_ms: 3000 },
      );
      await env.result(workerDone);
      await env.pass(1000);
      expect(queuedMessages()[0]).to.include({ state: 'ready', failures: 0 });
    });

    it('aborts the handler if ownership of the message cannot be confirmed for a long time', async () => {
      await produce('a');
      let firstSignal: AbortSignal | undefined;
      const { progress } = await runWorker(1, (_, { signal, deliveries }) => {
        if (deliveries > 1) return undefined;
        firstSignal = signal;
        fake.commitsBlocked = true;
        // Without a leader, the client cannot notice that its session expires. The abort listener expires the session.
        fake.elect('c', '');
        signal.addEventListener('abort', () => {
          fake.elect('c', 'n1');
          fake.expireSession(cluster.session.id);
          fake.commitsBlocked = false;
          fake.commit();
        });
        return once(signal, 'abort');
      });
      expect(progress).to.include({ done: 1, failed: 0 });
      expect(firstSignal?.reason).to.include({ code: 'STALE_RECEIPT' });
      expectDoneInDelivery(2);
    });

    it('does not requeue completed messages whose acknowledgements are still pending when `drain_ms` expires', async () => {
      await produce('a', 'b');
      const controller = new AbortController();
      const workerDone = cluster.queue<ResizeJob>('jobs').work(
        (job) => {
          fake.commitsBlocked = true;
          // After 50 ms the first acknowledgement is in flight, so the second acknowledgement waits for it.
          return job.resize === 'a' ? undefined : new Promise((resolve) => env.scheduler.after(50, () => resolve(0)));
        },
        { concurrency: 2, signal: controller.signal, drain_ms: 1000, onFailure: () => {} },
      );
      await env.until(() => fake.commitsBlocked);
      controller.abort();
      await env.result(workerDone);
      fake.commitsBlocked = false;
      fake.commit();
      await env.until(() => messageStates().every((state) => state === 'done'));
      expect(argumentsOf('queue.nack')).to.deep.equal([]);
    });

    it('stops when its client closes, and keeps the job of its running handler', async () => {
      await produce('a');
      const listenersBefore = process.listenerCount('SIGTERM');
      let hasStarted = false;
      const workerDone = cluster.queue<ResizeJob>('jobs').work(() => {
        hasStarted = true;
        return new Promise(() => {});
      });
      await env.until(() => hasStarted);
      expect(process.listenerCount('SIGTERM'), 'the worker listens for SIGTERM').to.equal(listenersBefore + 1);
      await env.result(cluster.close());
      await env.result(workerDone);
      expect(process.listenerCount('SIGTERM')).to.equal(listenersBefore);
      expect(queuedMessages()[0]).to.include({ state: 'taken', failures: 0 });
    });

    it('reports no failure for a handler that throws after its client has closed', async () => {
      await produce('a');
      let finish: (() => void) | undefined;
      const failures: unknown[] = [];
      const workerDone = cluster
        .queue<ResizeJob>('jobs')
        .work(() => new Promise<void>((_resolve, reject) => (finish = reject)), {
          onFailure: ({ error }) => failures.push(error),
        });
      await env.until(() => finish !== undefined);
      await env.result(cluster.close());
      await env.result(workerDone);
      finish?.();
      await env.pass(100);
      expect(failures).to.deep.equal([]);
      expect(queuedMessages()[0]).to.include({ state: 'ready', failures: 0 });
    });

    it('retries an acknowledgement while the cluster does not respond', async () => {
      await produce('a');
      const { progress } = await runWorker(1, () => {
        fake.commitsBlocked = true;
        env.scheduler.after(8000, () => {
          fake.commitsBlocked = false;
          fake.commit();
        });
      });
      expect(progress).to.include({ done: 1, failed: 0 });
      expectDoneInDelivery(1);
    });

    it('continues after a leader change', async () => {
      await produce('a', 'b', 'c');
      const seen = new Set<string>();
      const { progress } = await runWorker(3, (job) => {
        if (seen.size === 1) fake.elect('s0', 'n2');
        seen.add(job.resize);
      });
      expect(progress.done).to.equal(3);
      expect([...seen]).to.deep.equal(['a', 'b', 'c']);
    });

    it('fails immediately if the cluster rejects its consume with a permanent error', async () => {
      fake.groups.s0.rejectWith = (name) => (name === 'queue.work' ? 'INVALID' : undefined);
      expect(await env.failure(cluster.queue('jobs').work(() => {}))).to.include({ code: 'INVALID' });
    });

    it('processes messages if the client has the maximum timeout', async () => {
      await produce('a');
      const longTimeoutClient = await env.result(connect({ nodes: fake.addresses, env, timeout_ms: 2 ** 31 - 1 }));
      const controller = new AbortController();
      const nullCallbacks = { onFailure: untyped(null), onProgress: untyped(null) };
      const workerDone = longTimeoutClient
        .queue<ResizeJob>('jobs')
        .work(() => controller.abort(), { signal: controller.signal, ...nullCallbacks });
      expect(await env.result(workerDone)).to.include({ done: 1 });
      await env.result(longTimeoutClient.close());
    });
  });

  it('processes every message exactly once while leaders change and connections break', async () => {
    for (let seed = 1; seed <= 4; seed++) {
      const chaosEnv = new FakeEnv(seed);
      const nodes = new FakeCluster(chaosEnv);
      const connectClient = () => chaosEnv.result(connect({ nodes: nodes.addresses, env: chaosEnv, timeout_ms: 2000 }));
      const clients = [await connectClient(), await connectClient()] as const;
      await chaosEnv.result(clients[0].queue('jobs').produceMany(Array.from({ length: 60 }, (_, i) => i)));
      const controller = new AbortController();
      const done: unknown[] = [];
      const workers = clients.map((client) =>
        client.queue('jobs').work(
          (job) =>
            new Promise<void>((resolve) => {
              done.push(job);
              chaosEnv.scheduler.after(chaosEnv.randomBelow(40), resolve);
            }),
          { concurrency: 3, signal: controller.signal, onFailure: () => {} },
        ),
      );
      while (done.length < 60) {
        await chaosEnv.pass(chaosEnv.randomBelow(60));
        if (chaosEnv.randomBelow(2) === 0) nodes.elect('s0', `n${1 + chaosEnv.randomBelow(3)}`);
        else nodes.node(`n${1 + chaosEnv.randomBelow(3)}`).resetConnections();
      }
      controller.abort();
      await chaosEnv.result(Promise.all(workers));
      expect(
        done.toSorted((a, b) => Number(a) - Number(b)),
        `seed ${seed}`,
      ).to.deep.equal(Array.from({ length: 60 }, (_, i) => i));
      const unfinished = messagesOf(nodes.groups.s0, 'jobs');
      expect(unfinished, `seed ${seed}`).to.deep.equal([]);
      await chaosEnv.result(Promise.all(clients.map((client) => client.close())));
    }
  });

  it('formats receipts as a single shell argument for any queue name, and parses them back', () => {
    const delivery = { group: 's7', queue: "a.b {x} 'é*~", id: 1042, delivery: 2 };
    const text = formatReceipt(delivery);
    expect(text).to.match(/^[\w.%-]+$/);
    expect(parseReceipt(text)).to.deep.equal(delivery);
    expect(formatReceipt({ ...delivery, queue: 'jobs' })).to.equal('s7.jobs.1042.2');
    for (const invalidReceipt of ['', 'jobs', 's7.jobs.1', 's7.%.1.1', 's7.jobs.1.5000000000', 'c.jobs.1.1'])
      expect(parseReceipt(invalidReceipt), invalidReceipt).to.equal(undefined);
  });
});
