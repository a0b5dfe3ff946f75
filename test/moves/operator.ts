/** The model's user. They follow, skip, repeat, kill and cancel the manual's steps, while the application works. */
import assert from 'node:assert/strict';
import { describeNextStep } from '../../tui/bullmq-move/format-report.js';
import type { CopyOptions } from '../../tui/bullmq-move/options.js';
import { RandomChoices } from '../differential/random-choices.js';
import { Application, type ModelJob, otherSystem, QUEUE_NAMES } from './application.js';
import { type Faults, runStep, type System } from './copier.js';
import { Queues, type Servers } from './servers.js';

const SYSTEMS = ['redis', 'concord'] as const;
const ACTIONS = 12;
const REPLACE = { replace: true, yes: true };

/** Returns the violation with the steps that have led to it, or undefined. */
export async function runSeed(servers: Servers, seed: number): Promise<string | undefined> {
  await using queues = new Queues(servers, `seed${seed}`);
  const operator = new Operator(servers, queues, new RandomChoices(seed));
  return await operator.run().then(
    () => undefined,
    (error: Error) => [`seed ${seed}: ${error.message}`, ...operator.trace].join('\n  '),
  );
}

class Operator {
  readonly trace: string[] = [];
  readonly #servers: Servers;
  readonly #queues: Queues;
  readonly #random: RandomChoices;
  readonly #app: Application;
  /** The side whose workers count. The user answers a refusal in its favour. */
  #home: System = 'redis';
  /** The target of the last successful `--prepare`, until the user does something else. */
  #prepared: System | undefined;
  /** The side that the user has left running after a rehearsal, and that has no workers. */
  #abandoned: System | undefined;
  #hasPausedByHand = false;
  /** The sides that have been running since the last copy from them. */
  readonly #resumed = new Set<System>();
  /** The sides that a killed copy or a clean-up has left without all jobs. */
  readonly #incomplete = new Set<System>();
  /** The jobs that existed at the last copy to each side. */
  readonly #copied = { redis: new Set<ModelJob>(), concord: new Set<ModelJob>() };

  constructor(servers: Servers, queues: Queues, random: RandomChoices) {
    this.#servers = servers;
    this.#queues = queues;
    this.#random = random;
    this.#app = new Application(queues, random, this.trace);
  }

  async run(): Promise<void> {
    const random = this.#random;
    for (const system of SYSTEMS) await this.#forQueues(system, (queue) => queue.setGlobalConcurrency(50));
    for (let i = 0; i < 6; i++) await this.#callApplication('redis');
    // Some teams start on Concord without an import.
    if (random.chance(0.2)) this.#home = 'concord';
    for (let i = 0; i < ACTIONS; i++) {
      for (let calls = random.below(5); calls > 0; calls--)
        await this.#callApplication(random.chance(0.5) ? (this.#prepared ?? this.#home) : random.pick(SYSTEMS));
      await this.#act();
    }
    const target = random.pick(SYSTEMS);
    for (const options of [{ prepare: true }, {}])
      assert(await this.#insist(target, options), 'there is no way forward');
    await this.#forQueues(target, (queue) => queue.resume());
    await this.#app.runAll(target);
  }

  async #callApplication(system: System): Promise<void> {
    const [app, other] = [this.#app, otherSystem(system)];
    const isComplete = !this.#incomplete.has(system);
    const add = () => app.add(system);
    const work = async () => system !== this.#abandoned && (await app.work(system));
    const change = async () => {
      const isOtherInUse = this.#resumed.has(other) || (await this.#readRunning(other)).includes(true);
      await app.change(system, isComplete && !isOtherInUse);
    };
    const repeat = () => app.repeat(system, (job) => isComplete && this.#copied[system].has(job));
    const calls = [add, add, add, work, work, work, change, change, repeat, repeat];
    const flowCalls = [() => app.addFlow(system), () => app.addLateChild(system)];
    await this.#random.pick([...calls, ...flowCalls, () => app.upsertScheduler(system)])();
  }

  async #act(): Promise<void> {
    const random = this.#random;
    const planned = this.#prepared ?? otherSystem(this.#home);
    const target = random.chance(0.75) ? planned : otherSystem(planned);
    const step = random.chance(0.8) === (this.#prepared === target) ? {} : { prepare: true };
    const options = { ...step, ...(random.chance(0.6) && REPLACE) };
    const follow = () => this.#insist(target, options);
    const kill = () => this.#step(target, options, { killAfter: random.below(45) });
    await random.pick([
      ...[follow, follow, follow, follow, follow, kill, kill, kill],
      () => this.#step(target, options, { interruptAfter: random.below(12) }),
      () => this.#step(target, { cancel: true }),
      () => this.#step(target, { cancel: true }, { killAfter: random.below(4) }),
      () => this.#deployAfterKill(planned),
      () => this.#deployAfterKill(planned),
      () => this.#cancelAfterUse(planned),
      () => this.#prepareWithActiveJob(planned),
      () => this.#checkAndPrepare(target),
      () => this.#resumeByHand(this.#prepared ? otherSystem(this.#prepared) : random.pick(SYSTEMS)),
      () => this.#pauseAndCopy(planned),
      () => this.#repeatForLateProducer(planned),
      () => this.#repeatForLateProducer(planned),
    ])();
  }

  /** The deployment continues although `--prepare` was killed. Then the user tries again, or gives up. */
  async #deployAfterKill(target: System): Promise<void> {
    const random = this.#random;
    const options = { prepare: true, ...REPLACE };
    await this.#step(target, options, { killAfter: 10 + random.below(20) });
    if (random.chance(0.5)) await this.#app.add(target);
    await random.pick([
      () => this.#step(target, { cancel: true }),
      () => this.#step(target, options, { interruptAfter: 4 + random.below(6) }),
      () => this.#cancelWhileResumed(target),
      () => this.#cancelAfterProblem(),
    ])();
  }

  async #cancelWhileResumed(target: System): Promise<void> {
    if ((await this.#readRunning(target)).includes(true)) return;
    this.trace.push(`RESUME ${target} for one step`);
    await this.#forQueues(target, (queue) => queue.resume());
    await this.#step(target, { cancel: true });
    await this.#forQueues(target, (queue) => queue.pause());
  }

  /** The target of a killed copy runs jobs, which `removeOnComplete` can remove, and is paused again. */
  async #cancelAfterUse(target: System): Promise<void> {
    const source = otherSystem(target);
    // A kill during the deletion of earlier copies leaves no evidence.
    if ((await this.#listPending(target)).length > 0) return;
    const options = { prepare: true, ...REPLACE };
    await this.#step(target, options, { killAfter: 17 + this.#random.below(10) });
    for (const system of SYSTEMS) if ((await this.#readRunning(system)).includes(true)) return;
    const unstarted = (await this.#listPending(source)).filter(({ runs }) => runs === 0);
    this.trace.push(`RESUME ${target} for one job of each queue`);
    await this.#forQueues(target, (queue) => queue.resume());
    await this.#app.work(target);
    await this.#forQueues(target, (queue) => queue.pause());
    const { error } = await this.#step(target, { cancel: true });
    for (const job of unstarted.filter(({ runs }) => runs > 0)) {
      assert(error !== '', `a cancelled move repeats a job: ${job.name}`);
      // This user ignores the advice to remove the job from the source.
      job.isExcused = true;
    }
    await this.#insist(target, options);
  }

  /** A repeatable job of BullMQ 5 is a problem for an import. */
  async #cancelAfterProblem(): Promise<void> {
    const { prefix } = this.#queues;
    await this.#servers.connection.zadd(`${prefix}:a:repeat`, 1, 'old');
    const { report } = await runStep(this.#servers, 'concord', { prefix, prepare: true, ...REPLACE });
    await this.#servers.connection.zrem(`${prefix}:a:repeat`, 'old');
    const before = await this.#readRunning('redis');
    await this.#step('concord', { cancel: true });
    if (report && !describeNextStep('import', report, String).includes('--cancel'))
      assert.deepEqual(await this.#readRunning('redis'), before, 'the report has not offered --cancel');
  }

  /** The job ends after the pause or outlasts the wait, so the step can be refused after its first writes. */
  async #prepareWithActiveJob(target: System): Promise<void> {
    const [random, source] = [this.#random, otherSystem(target)];
    if (random.chance(0.6) && (await this.#insist(target, { prepare: true })) && (await this.#insist(target, {})))
      await this.#resumeByHand(source);
    if (source === this.#abandoned) return;
    const finish = await this.#app.start(source, random.pick(QUEUE_NAMES));
    if (finish && random.chance(0.8)) await this.#step(target, { prepare: true }, { onWait: finish });
    else await this.#step(target, { prepare: true, wait: 1 });
    await finish?.();
  }

  async #checkAndPrepare(target: System): Promise<void> {
    const { report } = await this.#step(target, { dryRun: true });
    if (report?.problems.length !== 0) return;
    const { error } = await this.#step(target, { prepare: true, ...(report.needs_replace && REPLACE) });
    assert(error === '', `the dry run has missed an obstacle: ${error}`);
  }

  async #resumeByHand(system: System): Promise<void> {
    if (this.#incomplete.has(system)) return;
    this.trace.push(`RESUME ${system}`);
    const other = otherSystem(system);
    await this.#forQueues(system, (queue) => queue.resume());
    for (const [, job] of await this.#app.listPending(system)) job.isExcused ||= job.runs > 0 || job.isRemoved;
    [this.#home, this.#prepared, this.#abandoned] = [system, undefined, other];
    this.#resumed.add(system);
    if ((await this.#readRunning(other)).includes(true) && this.#random.chance(0.3)) {
      this.trace.push('both sides have workers');
      this.#abandoned = undefined;
      this.#excuseAll();
    }
  }

  /** After a move, flows advance on the target while a forgotten producer or a clean-up changes the source. */
  async #repeatForLateProducer(target: System): Promise<void> {
    const [random, source] = [this.#random, otherSystem(target)];
    await this.#app.addFlow(source);
    for (const options of [{ prepare: true }, {}]) if (!(await this.#insist(target, options))) return;
    for (let rounds = 1 + random.below(2); rounds > 0; rounds--) {
      for (let calls = random.below(8); calls > 0; calls--) await this.#app.work(target);
      if (random.chance(0.3)) {
        this.#incomplete.add(source);
        await this.#app.removeSome(source);
      }
      await this.#app.addLateChild(source);
      if (random.chance(0.3)) await this.#step(target, {}, { killAfter: 10 + random.below(25) });
      await this.#insist(target, random.chance(0.3) ? { keep: true } : {});
    }
  }

  /** The procedure of release 0.5.0. The copy cannot see that a queue was resumed and paused again. */
  async #pauseAndCopy(target: System): Promise<void> {
    this.trace.push(`PAUSE ${otherSystem(target)}`);
    this.#hasPausedByHand = true;
    await this.#forQueues(otherSystem(target), (queue) => queue.pause());
    await this.#insist(target, {});
  }

  /** Runs a step, and follows the advice of its refusals. Returns true if it has succeeded. */
  async #insist(target: System, options: CopyOptions, attemptsLeft = 3): Promise<boolean> {
    const { error } = await this.#step(target, options);
    if (error === '' || attemptsLeft === 0 || /is not paused/.test(error)) return error === '';
    if (/cannot be merged/.test(error)) await this.#app.removeNamedParents(target, error);
    let answer: CopyOptions = /--keep/.test(error) ? { keep: true } : REPLACE;
    if (/is right/.test(error) && this.#home !== target) {
      answer = { prepare: true, ...REPLACE };
      if (/resume the queue/.test(error)) await this.#forQueues(this.#home, (queue) => queue.resume());
      if (/pause the queue/.test(error)) await this.#forQueues(target, (queue) => queue.pause());
    }
    return await this.#insist(target, { ...options, ...answer }, attemptsLeft - 1);
  }

  async #step(target: System, options: CopyOptions, faults: Faults = {}) {
    const source = otherSystem(target);
    const readBoth = () => Promise.all([this.#readRunning(source), this.#readRunning(target)]);
    const before = await readBoth();
    const earlierJobs = faults.interruptAfter === undefined ? undefined : await this.#listPending(target);
    const result = await runStep(this.#servers, target, { ...options, prefix: this.#queues.prefix }, faults);
    const { report, error, writeCount, isDefinite } = result;
    const after = await readBoth();
    this.trace.push(`TO ${target} ${JSON.stringify({ ...options, ...faults })}: ${error || 'ok'}`);
    assert.deepEqual(report?.problems.filter(() => !options.dryRun) ?? [], []);
    for (const [i, name] of QUEUE_NAMES.entries()) {
      assert(before[1][i] || !after.every((side) => side[i]), 'the step has resumed both sides');
      if (!before[0][i] && after[0][i]) await this.#checkResumedSource(source, name, after[1][i] === true);
    }
    if (isDefinite) {
      const hasPaused = before.flat().some((wasRunning, i) => wasRunning && !after.flat()[i]);
      assert(!hasPaused, 'a step without effect has left a queue paused');
      if (earlierJobs)
        assert.deepEqual(await this.#listPending(target), earlierJobs, 'a step without effect has copied jobs');
    }
    if (/interrupted/.test(error))
      assert(
        before[0].every((wasRunning, i) => !wasRunning || after[0][i]),
        'an interrupted step has kept its pause',
      );
    if (options.dryRun || (error !== '' && !/killed|interrupted|nothing was copied/.test(error)))
      assert(writeCount === 0, 'a refusal or a dry run has changed something');
    if (writeCount === 0) return result;
    if (options.replace && this.#home === target && this.#resumed.size === 2) this.#excuseAll();
    if (options.cancel) {
      this.#prepared = undefined;
      if (after[0].includes(true)) this.#home = source;
    } else if (error === '') await this.#afterCopy(target, options.prepare === true, after[1]);
    else {
      this.#prepared = undefined;
      if (!isDefinite) this.#incomplete.add(target);
      // The step can have been killed while it resumed the target.
      if (after[1].some((isRunning, i) => isRunning && !before[1][i])) this.#home = target;
    }
    for (const [i, system] of [source, target].entries()) if (after[i]?.includes(true)) this.#resumed.add(system);
    return result;
  }

  async #checkResumedSource(source: System, queue: string, isTargetRunning: boolean): Promise<void> {
    const pending = await this.#listPending(source);
    for (const job of await this.#listPending(otherSystem(source))) {
      if (job.queue !== queue) continue;
      // The application itself can add a job with an id again, on a running side that no step has touched.
      const isAddedAgain = job.repeatedOn === otherSystem(source);
      assert(!isTargetRunning || isAddedAgain, 'the step has resumed both sides');
      const mayBeMissing = job.runs > 0 || job.isRemoved || this.#incomplete.has(source);
      assert(pending.includes(job) || mayBeMissing, `a cancelled move has stranded a job: ${job.name}`);
    }
  }

  async #listPending(system: System): Promise<ModelJob[]> {
    return (await this.#app.listPending(system)).map(([, job]) => job);
  }

  async #afterCopy(target: System, isPrepared: boolean, running: readonly boolean[]): Promise<void> {
    const source = otherSystem(target);
    if (!isPrepared) await this.#app.checkComplete(target);
    if (!isPrepared && this.#prepared === target) await this.#checkOrder(target);
    assert(isPrepared || this.#hasPausedByHand || !running.includes(false), 'the move has left a queue paused');
    this.#app.noteCopy(target);
    this.#incomplete.delete(target);
    this.#resumed.delete(source);
    this.#copied[target] = new Set(this.#app.jobs.values());
    [this.#home, this.#prepared, this.#abandoned] = [target, isPrepared ? target : undefined, undefined];
    if (!isPrepared) this.#resumed.add(target);
    if (isPrepared || !this.#random.chance(0.15)) return;
    this.trace.push(`DRAIN ${source}`);
    this.#incomplete.add(source);
    await this.#forQueues(source, (queue) => queue.drain(true));
  }

  async #checkOrder(target: System): Promise<void> {
    const newerByQueue = new Map<string, string>();
    for (const [, job] of await this.#app.listPending(target)) {
      if (job.kind !== 'plain' || job.updates > 0) continue;
      const newer = newerByQueue.get(job.queue);
      if (this.#copied[target].has(job)) assert(!newer, `a new job overtakes an old one: ${newer}, ${job.name}`);
      else newerByQueue.set(job.queue, job.name);
    }
  }

  #excuseAll(): void {
    for (const job of this.#app.jobs.values()) job.isExcused = true;
  }

  #readRunning(system: System): Promise<boolean[]> {
    return this.#forQueues(system, async (queue) => !(await queue.isPaused()));
  }

  #forQueues<T>(system: System, call: (queue: ReturnType<Queues['on']>) => Promise<T>): Promise<T[]> {
    return Promise.all(QUEUE_NAMES.map((name) => call(this.#queues.on(system, name))));
  }
}
