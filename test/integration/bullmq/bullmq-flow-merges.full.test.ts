/** Repeats a finished move after both sides have changed a flow. Each job has a queue of its own name. */
import type { FlowJob, Job, JobsOptions } from 'bullmq';
import { expect } from 'chai';
import type { CopyOptions } from '../../../tui/bullmq-move/options.js';
import { otherSystem } from '../../moves/application.js';
import { type Faults, runStep, type System } from '../../moves/copier.js';
import { Queues, type Servers, startServers } from '../../moves/servers.js';
import { hasRedis } from '../../support/client/bullmq/servers.js';
import { describeIf } from '../../support/conditional-tests.js';

const LARGE = 'x'.repeat(70_000);

const node = (name: string, children: FlowJob[] = [], opts: JobsOptions = {}): FlowJob => ({
  name,
  queueName: name,
  opts: { jobId: name, removeOnComplete: true, ...opts },
  ...(children.length > 0 && { children }),
});

let servers: Servers;
let moveCount = 0;

class MovedFlow {
  readonly queues = new Queues(servers, `flow${moveCount++}`);
  readonly source: System;
  readonly target: System;

  constructor(target: System) {
    this.source = otherSystem(target);
    this.target = target;
  }

  async start(flow: FlowJob): Promise<void> {
    await this.queues.flowsOn(this.source).add(flow);
    await this.repeat({ prepare: true });
    await this.repeat();
  }

  step(options: CopyOptions = {}, faults?: Faults, target = this.target) {
    return runStep(servers, target, { ...options, prefix: this.queues.prefix }, faults);
  }

  async repeat(options?: CopyOptions, target?: System): Promise<void> {
    const { error, report } = await this.step(options, {}, target);
    expect([error, report?.problems]).to.deep.equal(['', []]);
  }

  async get(name: string, system = this.target): Promise<Job> {
    return (await this.queues.on(system, name).getJob(name)) as Job;
  }

  async complete(name: string, result = name, system = this.target): Promise<void> {
    await ((await this.queues.fetch(system, name)) as Job).moveToCompleted(result, 'token', false);
  }

  async fail(name: string): Promise<void> {
    await ((await this.queues.fetch(this.target, name)) as Job).moveToFailed(new Error('failed'), 'token', false);
  }

  /** The child is in the queue `b`, because a new queue would need `--prepare`. */
  async addLate(parent: string, jobId = 'late'): Promise<void> {
    const link = { id: parent, queue: `${this.queues.prefix}:${parent}` };
    await this.queues.on(this.source, 'b').add(jobId, {}, { jobId, parent: link, removeOnComplete: true });
  }

  /** Runs the first of the queues that has a job, until none has. Returns each job with its children's outcomes. */
  async runAll(names: string[], system = this.target): Promise<string[]> {
    for (const name of names) {
      const job = await this.queues.fetch(system, name);
      if (job === undefined) continue;
      const outcomes = [await job.getChildrenValues(), await job.getIgnoredChildrenFailures()].flatMap(Object.values);
      await job.moveToCompleted(job.name, 'token', false);
      return [
        outcomes.length > 0 ? `${job.name}(${outcomes.sort()})` : job.name,
        ...(await this.runAll(names, system)),
      ];
    }
    return [];
  }
}

describeIf({ 'redis-server': hasRedis() }, 'a repeated move of a flow that both sides have changed', () => {
  before(async () => {
    servers = await startServers();
  });
  after(() => servers?.[Symbol.asyncDispose]());

  for (const target of ['concord', 'redis'] as const)
    describe(`to ${target}`, () => {
      const test = (title: string, flow: FlowJob, run: (moved: MovedFlow) => Promise<void>) =>
        it(title, async () => {
          const moved = new MovedFlow(target);
          await using _ = moved.queues;
          await moved.start(flow);
          await run(moved);
        });
      const pairWith = (opts?: JobsOptions) => node('p', [node('a', [], opts), node('b')]);
      const chain = node('root', [node('p', [node('a'), node('b')])]);
      const ALL = ['root', 'p', 'a', 'b'];

      const endings: [ending: string, opts: JobsOptions, end: (moved: MovedFlow) => Promise<unknown>, run: string][] = [
        ['completed and was removed', {}, (moved) => moved.complete('a'), 'p(a,b,late)'],
        ['returned a large result', {}, (moved) => moved.complete('a', LARGE), `p(b,late,${LARGE})`],
        ['was removed', {}, async (moved) => (await moved.get('a')).remove(), 'p(b,late)'],
        ['failed and was dropped', { removeDependencyOnFailure: true }, (moved) => moved.fail('a'), 'p(b,late)'],
        ['failed and is ignored', { ignoreDependencyOnFailure: true }, (moved) => moved.fail('a'), 'p(b,failed,late)'],
        [
          'failed, is ignored and was removed',
          { ignoreDependencyOnFailure: true, removeOnFail: true },
          (moved) => moved.fail('a'),
          'p(b,failed,late)',
        ],
      ];
      for (const [ending, opts, end, run] of endings)
        test(`adds a late child to a parent whose child ${ending}`, pairWith(opts), async (moved) => {
          await end(moved);
          await moved.addLate('p');
          await moved.repeat();
          await moved.repeat();
          expect(await moved.runAll(ALL)).to.deep.equal(['b', 'late', run]);
        });

      test('keeps the failure that a child has passed on', pairWith({ failParentOnFailure: true }), async (moved) => {
        await moved.fail('a');
        await moved.addLate('p');
        await moved.repeat();
        expect((await moved.queues.fetch(target, 'p'))?.deferredFailure).to.match(/:a failed$/);
      });

      test('keeps a parent released by a failure', pairWith({ continueParentOnFailure: true }), async (moved) => {
        await moved.fail('a');
        await moved.addLate('p');
        await moved.repeat();
        expect(await (await moved.get('p')).getState()).to.equal('waiting');
      });

      test('does not wait for a detached child', pairWith(), async (moved) => {
        await (await moved.get('a')).removeChildDependency();
        await moved.addLate('p');
        await moved.repeat();
        expect(await moved.runAll(['p', 'b', 'a'])).to.deep.equal(['b', 'late', 'p(b,late)', 'a']);
      });

      test('keeps the data that an ancestor has got on the target', chain, async (moved) => {
        await (await moved.get('root')).updateData({ step: 2 });
        await moved.addLate('p');
        await moved.repeat();
        expect((await moved.get('root')).data).to.deep.equal({ step: 2 });
        expect(await moved.runAll(ALL)).to.deep.equal(['a', 'b', 'late', 'p(a,b,late)', 'root(p)']);
      });

      const changes: Record<string, [change: (child: Job) => Promise<unknown>, runs: string[]]> = {
        promoted: [(child) => child.promote(), ['a', 'b', 'p(a,b)']],
        detached: [(child) => child.removeChildDependency(), ['b', 'p(b)']],
      };
      for (const [name, [change, runs]] of Object.entries(changes))
        test(
          `applies that the source has ${name} a child of an updated parent`,
          pairWith({ delay: 3_600_000 }),
          async (moved) => {
            await (await moved.get('p')).updateProgress(5);
            await change(await moved.get('a', moved.source));
            await moved.repeat();
            expect(await moved.runAll(ALL)).to.deep.equal(runs);
          },
        );

      for (const isReversed of [false, true])
        it(`keeps the results if a killed step is ${isReversed ? 'reversed' : 'repeated'}`, async () => {
          for (let killAfter = 12, isKilled = true; isKilled; killAfter += 3) {
            const moved = new MovedFlow(target);
            await using _ = moved.queues;
            await moved.start(pairWith());
            for (const name of ['a', 'b']) await moved.complete(name);
            await moved.addLate('p');
            isKilled = (await moved.step({}, { killAfter })).error !== '';
            const home = isReversed ? moved.source : target;
            if (isReversed) for (const name of ['p', 'a', 'b']) await moved.queues.on(target, name).pause();
            await moved.repeat({ replace: isReversed, yes: true }, home);
            for (const name of ALL) await moved.queues.on(home, name).resume();
            expect(await moved.runAll(ALL, home), `${killAfter} writes`).to.deep.equal(['late', 'p(a,b,late)']);
          }
        });

      test('runs a kept root last, after late and kept descendants', chain, async (moved) => {
        await (await moved.get('root', moved.source)).remove({ removeChildren: false });
        await moved.queues.on(moved.source, 'a').drain();
        await moved.addLate('p');
        for (const prepare of [true, false]) await moved.repeat({ prepare, keep: true });
        expect(await moved.runAll(ALL)).to.deep.equal(['a', 'b', 'late', 'p(a,b,late)', 'root(p)']);
      });

      for (const removed of [['root'], ['a'], ['root', 'a']])
        test(`keeps the order if the source has obliterated the queues ${removed}`, chain, async (moved) => {
          if (removed.includes('root')) await (await moved.get('root', moved.source)).remove({ removeChildren: false });
          for (const name of removed) await moved.queues.on(moved.source, name).obliterate();
          await (await moved.get('p', moved.source)).updateProgress(1);
          for (const prepare of [true, false]) await moved.repeat({ prepare, keep: true });
          expect(await moved.runAll(ALL)).to.deep.equal(['a', 'b', 'p(a,b)', 'root(p)']);
        });

      test('makes a late parent wait for a job that the target has changed', node('a'), async (moved) => {
        await (await moved.get('a')).updateData({ step: 2 });
        await moved.queues.flowsOn(moved.source).add({ ...node('p', [node('a')]), queueName: 'a' });
        await moved.repeat();
        expect(await moved.runAll(['a'])).to.deep.equal(['a', 'p(a)']);
      });

      test('links the kept copies of a killed step, although the source has removed them', chain, async (moved) => {
        const copy = { ...node('late', [{ ...node('leaf'), queueName: 'b' }]), queueName: 'b' };
        await moved.queues.flowsOn(moved.source).add(copy);
        const late = moved.queues.on(target, 'b');
        for (let killAfter = 12; !(await late.getJob('late')); killAfter++) await moved.step({}, { killAfter });
        await moved.queues.on(moved.source, 'b').remove('late');
        await moved.repeat();
        expect(await moved.runAll(['b'])).to.deep.equal(['b', 'leaf', 'late(leaf)']);
      });

      const retained = node('p', [node('a', [], { removeOnComplete: false })]);
      test('gives a kept parent the result of a child that ran on the source', retained, async (moved) => {
        await (await moved.get('p', moved.source)).remove({ removeChildren: false });
        await moved.queues.on(moved.source, 'a').resume();
        await moved.complete('a', 'a', moved.source);
        for (const prepare of [true, false]) await moved.repeat({ prepare, keep: true });
        expect(await moved.runAll(ALL)).to.deep.equal(['p(a)']);
      });

      test('refuses a late child of a released parent that it cannot replace', pairWith(), async (moved) => {
        for (const name of ['a', 'b']) await moved.complete(name, LARGE);
        await moved.addLate('p');
        for (const keep of [false, true]) {
          const { error, writeCount } = await moved.step({ keep });
          expect(error).to.match(/^nothing was changed: .*cannot be merged.*:p:p /);
          expect(writeCount).to.equal(0);
        }
        await moved.complete('p');
        await moved.repeat();
        expect(await moved.runAll(ALL)).to.deep.equal(['late']);
      });
    });
});
