/** The model's application. It makes random calls on either side, and knows how often each of its jobs must run. */
import assert from 'node:assert/strict';
import type { FlowJob, Job, JobsOptions } from 'bullmq';
import type { RandomChoices } from '../differential/random-choices.js';
import type { System } from './copier.js';
import type { Queues } from './servers.js';

export const QUEUE_NAMES = ['a', 'b'] as const;
export const otherSystem = (system: System): System => (system === 'redis' ? 'concord' : 'redis');

const DAY_MS = 86_400_000;
const FLOW_DEPTH_MAX = 4;
const KINDS = ['plain', 'plain', 'plain', 'prioritized', 'delayed', 'jobId', 'deduplicated'] as const;

export interface ModelJob {
  readonly name: string;
  readonly queue: string;
  readonly kind: (typeof KINDS)[number] | 'flow';
  readonly addedOn: System;
  readonly children: ModelJob[];
  /** The only side that has a late child, until a copy. */
  onlyOn?: System | undefined;
  /** True for a child that was added after its flow. If its parent had already ended, it is not part of the flow. */
  isLate?: boolean;
  /** True for a child that fails, and whose parent ignores that. */
  isIgnored?: boolean;
  /** The running side to which the application has added the job again before any copy. */
  repeatedOn?: System;
  runs: number;
  updates: number;
  isRemoved: boolean;
  /** True if the user has done something after which the job can run twice, or despite its removal. */
  isExcused: boolean;
}

export class Application {
  readonly jobs = new Map<string, ModelJob>();
  readonly #queues: Queues;
  readonly #random: RandomChoices;
  readonly #trace: string[];
  /** Each job gets its own timestamp, so that a seed does not depend on the speed of the machine. */
  #timestamp = Date.now();
  #hasScheduler = false;

  constructor(queues: Queues, random: RandomChoices, trace: string[]) {
    this.#queues = queues;
    this.#random = random;
    this.#trace = trace;
  }

  async add(system: System): Promise<void> {
    await this.#send(system, this.#create(system, this.#random.pick(KINDS)));
  }

  /** Adds a job again whose id or deduplication id must suppress that. */
  async repeat(system: System, isShared: (job: ModelJob) => boolean): Promise<void> {
    const job = this.#random.pick([...this.jobs.values()].filter(isKeyed));
    if (job === undefined) return;
    // A side that is running cannot know of a job that no copy has brought there.
    if (!isShared(job) && !(await this.#queues.on(system, job.queue).isPaused()))
      Object.assign(job, { isExcused: true, repeatedOn: system });
    await this.#send(system, job);
  }

  async addFlow(system: System): Promise<void> {
    const create = (depth: number): ModelJob => {
      const depths = depth === 1 ? [] : [depth - 1, 1];
      return this.#create(system, 'flow', depths.map(create));
    };
    const toNode = (job: ModelJob): FlowJob => ({
      name: job.name,
      queueName: job.queue,
      data: dataOf(job.name),
      opts: this.#flowOptions(job),
      ...(job.children.length > 0 && { children: job.children.map(toNode) }),
    });
    const root = create(2 + this.#random.below(FLOW_DEPTH_MAX - 1));
    this.#trace.push(`${system}: add the flow ${describeFlow(root)}`);
    await this.#queues.flowsOn(system).add(toNode(root));
  }

  /** Adds a child to a parent that waits on `system`, even if the application has moved to the other side. */
  async addLateChild(system: System): Promise<void> {
    const parents = (await this.listPending(system)).filter(([, { children }]) => children.length > 0);
    const [stored, parent] = this.#random.pick(parents) ?? [];
    if (stored === undefined || parent === undefined || !(await stored.isWaitingChildren())) return;
    const child = Object.assign(this.#create(system, 'flow'), { isLate: true, onlyOn: system });
    parent.children.push(child);
    const link = { id: stored.id as string, queue: stored.queueQualifiedName };
    const { id } = await this.#queues
      .on(system, child.queue)
      .add(child.name, dataOf(child.name), { ...this.#flowOptions(child), parent: link });
    this.#trace.push(`${system}: add ${child.name} (${id}) to ${parent.name}`);
  }

  /** Cleans up a side that the application has left. The model keeps the jobs, because the other side has them. */
  async removeSome(system: System): Promise<void> {
    for (const [stored, job] of await this.listPending(system)) {
      if (job.kind !== 'flow' || job.onlyOn === system || !this.#random.chance(0.4)) continue;
      this.#trace.push(`${system}: clean up ${job.name}`);
      await stored.remove({ removeChildren: false });
    }
  }

  /** From now on, the parents on `target` must wait for the late children of the other side. */
  noteCopy(target: System): void {
    for (const job of this.jobs.values()) if (job.onlyOn !== target) job.onlyOn = undefined;
  }

  /** Removes the parents that a refusal names from `system`, as it advises. Their children stay. */
  async removeNamedParents(system: System, refusal: string): Promise<void> {
    for (const [stored, job] of await this.listPending(system)) {
      if (!refusal.includes(`${stored.queueQualifiedName}:${stored.id} `)) continue;
      this.#trace.push(`${system}: remove only ${job.name}`);
      await stored.remove({ removeChildren: false });
      Object.assign(job, { isRemoved: true, isExcused: true });
    }
  }

  async upsertScheduler(system: System): Promise<void> {
    this.#trace.push(`${system}: upsert the scheduler`);
    await this.#queues.on(system).upsertJobScheduler('s', { every: DAY_MS, startDate: this.#timestamp++ + DAY_MS });
    this.#hasScheduler = true;
  }

  /** Removes or updates a pending job. Unless `isBinding`, the change can be lost. */
  async change(system: System, isBinding: boolean): Promise<void> {
    const [stored, job] =
      this.#random.pick((await this.listPending(system)).filter(([, other]) => !isKeyed(other))) ?? [];
    if (stored === undefined || job === undefined) return;
    const removes = this.#random.chance(0.6);
    this.#trace.push(`${system}: ${removes ? 'remove' : 'update'} ${job.name}`);
    await (removes ? stored.remove() : stored.updateData({ updates: ++job.updates }));
    for (const changed of removes ? listFlow(job) : [job]) {
      changed.isRemoved ||= removes;
      changed.isExcused ||= !isBinding || (changed !== job && changed.isLate === true);
    }
  }

  /** Runs the next job of each queue. Returns false if there was none. */
  async work(system: System): Promise<boolean> {
    let hasWorked = false;
    for (const name of QUEUE_NAMES) {
      const finish = await this.start(system, name);
      await finish?.();
      hasWorked ||= finish !== undefined;
    }
    return hasWorked;
  }

  /** Starts a queue's next job, if it has one. Returns an idempotent function that ends the job. */
  async start(system: System, name: string): Promise<(() => Promise<unknown>) | undefined> {
    const stored = await this.#queues.fetch(system, name);
    if (stored === undefined) return undefined;
    const job = this.jobs.get(stored.name) as ModelJob;
    this.#trace.push(`${system}: run ${job.name}`);
    assertCanRun(job);
    assert(job.updates > 0 || stored.data.text === dataOf(job.name).text, `a job has wrong data: ${job.name}`);
    await checkChildren(stored, job, system);
    job.runs++;
    const fails = job.isIgnored || (job.kind !== 'flow' && this.#random.chance(0.2));
    let ending: Promise<unknown> | undefined;
    return () => {
      ending ??= fails
        ? stored.moveToFailed(new Error(job.name), 'token', false)
        : stored.moveToCompleted(job.name, 'token', false);
      return ending;
    };
  }

  /** Each queue's waiting jobs are first, in their order. */
  async listPending(system: System): Promise<(readonly [Job, ModelJob])[]> {
    const lists = await Promise.all(
      QUEUE_NAMES.map((name) =>
        this.#queues.on(system, name).getJobs(['waiting', 'prioritized', 'delayed', 'waiting-children'], 0, -1, true),
      ),
    );
    const pending = lists.flat().flatMap((stored) => {
      const job = this.jobs.get(stored.name);
      return job ? [[stored, job] as const] : [];
    });
    // The ids of a flow are random, and decide the order of parents.
    const rankOf = ({ name, children }: ModelJob) => (children.length > 0 ? Number.parseInt(name, 10) : 0);
    return pending.sort(([, a], [, b]) => rankOf(a) - rankOf(b));
  }

  /** Checks that `system` has exactly the jobs that must still run. */
  async checkComplete(system: System): Promise<void> {
    const seen = new Set<ModelJob>();
    for (const [stored, job] of await this.listPending(system)) {
      assertCanRun(job);
      assert(job.isExcused || !seen.has(job), `a job is pending twice: ${job.name}`);
      if (job.updates === 1 && job.kind !== 'flow' && !job.isExcused)
        assert(stored.data.updates === 1, `an update is lost: ${job.name}`);
      seen.add(job);
    }
    for (const job of this.jobs.values())
      assert(seen.has(job) || job.runs > 0 || job.isRemoved, `a job is lost: ${job.name}`);
    const queue = this.#queues.on(system);
    const runs = (await queue.getDelayed()).flatMap(({ id, name }) => (name === 's' ? [id] : []));
    const next = (await queue.getJobScheduler('s'))?.next;
    assert.deepEqual(runs, this.#hasScheduler ? [`repeat:s:${next}`] : [], `the scheduler has wrong runs: ${runs}`);
  }

  async runAll(system: System): Promise<void> {
    for (const [stored, { kind }] of await this.listPending(system)) if (kind === 'delayed') await stored.promote();
    while (await this.work(system));
    for (const { name, runs, isRemoved } of this.jobs.values())
      assert(runs > 0 || isRemoved, `a job never runs: ${name}`);
  }

  #create(addedOn: System, kind: ModelJob['kind'], children: ModelJob[] = []): ModelJob {
    const queue = this.#random.pick(QUEUE_NAMES);
    const name = `${this.jobs.size}${queue}-${kind}`;
    const job = { name, queue, kind, addedOn, children, runs: 0, updates: 0, isRemoved: false, isExcused: false };
    this.jobs.set(name, job);
    return job;
  }

  #commonOptions() {
    return { timestamp: this.#timestamp++, removeOnComplete: this.#random.chance(0.5) };
  }

  #flowOptions(job: ModelJob): JobsOptions {
    job.isIgnored = job.children.length === 0 && this.#random.chance(0.25);
    const failure = job.isIgnored && { ignoreDependencyOnFailure: true, removeOnFail: this.#random.chance(0.5) };
    return { ...this.#commonOptions(), ...failure };
  }

  async #send(system: System, { name, queue, kind }: ModelJob): Promise<void> {
    const options: Partial<Record<typeof kind, JobsOptions>> = {
      prioritized: { priority: 5 },
      delayed: { delay: DAY_MS },
      jobId: { jobId: name, removeOnComplete: false },
      deduplicated: { deduplication: { id: name, ttl: DAY_MS }, removeOnComplete: false },
    };
    const { id } = await this.#queues
      .on(system, queue)
      .add(name, dataOf(name), { ...this.#commonOptions(), ...options[kind] });
    this.#trace.push(`${system}: add ${name} (${id})`);
  }
}

/** Every fifth job is so large that a plan omits its data. */
const dataOf = (name: string) => ({ text: name.padEnd(Number.parseInt(name, 10) % 5 === 0 ? 70_000 : 0) });

const isKeyed = ({ kind }: ModelJob) => kind === 'jobId' || kind === 'deduplicated';

const listFlow = (job: ModelJob): ModelJob[] => [job, ...job.children.flatMap(listFlow)];

const describeFlow = ({ name, children }: ModelJob): string =>
  children.length > 0 ? `${name}(${children.map(describeFlow)})` : name;

/** Each job's result or failure reason is its name. */
async function checkChildren(stored: Job, { name, children }: ModelJob, system: System): Promise<void> {
  if (children.length === 0) return;
  const outcomes = [await stored.getChildrenValues(), await stored.getIgnoredChildrenFailures()].flatMap(Object.values);
  for (const child of children) {
    if (child.isRemoved || child.onlyOn === otherSystem(system)) continue;
    assert(child.runs > 0, `a parent runs before its child: ${name}, ${child.name}`);
    assert(outcomes.includes(child.name), `a parent lacks the outcome of its child: ${name}, ${child.name}`);
  }
}

function assertCanRun({ name, runs, isRemoved, isExcused }: ModelJob): void {
  assert(isExcused || runs === 0, `a job runs twice: ${name}`);
  assert(isExcused || !isRemoved, `a removed job runs: ${name}`);
}
