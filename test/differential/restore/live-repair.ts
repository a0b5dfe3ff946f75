/** Repairs random queues after an accident, while producers, workers, old handlers and backups keep running. */
import { expect } from 'chai';
import type { QueueExporter } from '../../../node/services/queues/restore/queue-exporter.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../protocol/errors.js';
import { QUEUE_DEFAULTS } from '../../../protocol/schema/services/queues/queue-settings.js';
import type { QueueMerger } from '../../../tui/commands/definitions/backup/queue-merger.js';
import { QUEUES } from '../job-mix.js';
import type { RandomChoices } from '../random-choices.js';
import { describeQueue, listAllIds } from './queue-views.js';
import { mergeQueue, type RepairHooks, repeatWithKills, restoreQueues } from './repair-commands.js';
import { createExporter, type ShardDriver } from './shard-driver.js';

const VISIBILITY_MS = 3_600_000;

type Receipt = readonly [queue: string, id: number, delivery: number];

/** Returns undefined if the shard rejects the request with one of the codes. */
function attempt<T>(send: () => T, ...codes: string[]): T | undefined {
  try {
    return send();
  } catch (error) {
    if (error instanceof ConcordError && codes.includes(error.code)) return undefined;
    throw error;
  }
}

function takeJobs(shard: ShardDriver, queue: string, count: number): Receipt[] {
  return shard
    .send('queue.work', [[], count, 0, VISIBILITY_MS, false], queue)
    .map(([id, , delivery]) => [queue, id, delivery]);
}

/** The other clients of a shard. No time passes and no worker settles a job, so no unfinished job may disappear. */
class Bystanders {
  readonly observed = new Set<string>();
  readonly #shard: ShardDriver;
  readonly #random: RandomChoices;
  readonly #backup: QueueExporter;
  readonly #oldReceipts: readonly Receipt[];
  readonly #produced: (readonly [queue: string, id: number])[] = [];
  readonly #taken: Receipt[] = [];

  constructor(shard: ShardDriver, random: RandomChoices, backup: QueueExporter, oldReceipts: readonly Receipt[]) {
    this.#shard = shard;
    this.#random = random;
    this.#backup = backup;
    this.#oldReceipts = oldReceipts;
  }

  produce(queue: string): void {
    const send = () => this.#shard.send('queue.add', [[[encode('new'), []]]], queue);
    const [[id] = []] = attempt(send, 'WRONG_STATE', 'QUEUE_FULL') ?? [];
    if (id !== undefined) this.#produced.push([queue, id]);
    this.observed.add(id === undefined ? 'refused' : 'produced');
  }

  work(queue: string, count: number): void {
    this.#taken.push(...takeJobs(this.#shard, queue, count));
  }

  settleOldReceipts(): void {
    for (const [queue, id, delivery] of this.#oldReceipts) {
      const send = this.#random.pick<() => unknown>([
        () => this.#shard.send('queue.finish', [id, delivery, null], queue),
        () => this.#shard.send('queue.nack', [id, delivery, 0, true], queue),
      ]);
      attempt(send, 'STALE_RECEIPT', 'NOT_FOUND');
      if (this.#taken.some((receipt) => receipt[0] === queue && receipt[1] === id)) this.observed.add('old receipt');
    }
  }

  /** A backup must have each queue whole, or know that it does not. Before its restore begins, a queue is empty. */
  checkBackupDuringRestore(): void {
    const backup = createExporter(this.#shard.pair.copy());
    for (const queue of QUEUES) {
      const ids = [...backup.mergeCandidates(queue)].map(([id]) => id);
      if (backup.isPartial(queue)) this.observed.add('partial backup');
      else if (ids.length > 0) expect(ids).to.include.members(this.#unfinishedIdsOf(queue));
    }
  }

  /** A backup must have all that the queues have. */
  checkBackupDuringMerge(): void {
    const backup = createExporter(this.#shard.pair.copy());
    for (const queue of QUEUES) {
      const { jobs, expired_jobs } = backup.outline(queue);
      expect([backup.isPartial(queue), jobs + expired_jobs]).to.deep.equal([
        false,
        listAllIds(this.#shard, queue).length,
      ]);
    }
  }

  /** `isNamed` is true for a job that the repair has reported as missing. */
  checkNoLoss(isNamed: (queue: string, id: number) => boolean): void {
    for (const queue of QUEUES) this.work(queue, 5);
    this.settleOldReceipts();
    for (const queue of QUEUES) {
      const ids = listAllIds(this.#shard, queue);
      const expected = [
        ...this.#unfinishedIdsOf(queue).filter((id) => !isNamed(queue, id)),
        ...this.#produced.flatMap(([name, id]) => (name === queue ? id : [])),
      ];
      expect(new Set(expected).size, 'the IDs of old and new jobs').to.equal(expected.length);
      expect(ids, `the jobs of queue ${queue}`).to.include.members(expected);
      expect(new Set(ids).size, `the distinct jobs of queue ${queue}`).to.equal(ids.length);
    }
    expect(new Set(this.#taken.map(([queue, id]) => `${queue} ${id}`)).size, 'the delivered jobs').to.equal(
      this.#taken.length,
    );
    for (const [queue, id] of this.#taken)
      expect(this.#shard.send('queue.get', [id], queue)?.[1], `job ${id} of queue ${queue}`).to.equal('taken');
    this.#shard.pair.checkInvariants();
    this.#shard.pair.restartRebuiltReplica(true);
    this.#shard.pair.compare();
  }

  #unfinishedIdsOf(queue: string): number[] {
    return [...this.#backup.steps(queue, 'jobs')].flatMap(([kind, , record]) =>
      kind === 'record' && record[0] === 'job' && record[1][1] === 'waiting' ? record[1][0] : [],
    );
  }
}

/** `shard` must be settled. Returns the kinds of events that have occurred. */
export async function checkLiveRestore(shard: ShardDriver, random: RandomChoices): Promise<ReadonlySet<string>> {
  const backup = createExporter(shard.pair.copy());
  const oldReceipts = QUEUES.flatMap((queue) => takeJobs(shard, queue, 3));
  for (const queue of [...QUEUES, ...QUEUES]) shard.deleteQueue(queue);
  const others = new Bystanders(shard, random, backup, oldReceipts);
  const hooksOf = (countRequest: () => void): RepairHooks => ({
    beforeRequest() {
      countRequest();
      const queue = random.pick(QUEUES);
      // A job in a queue whose restore has not begun would make that restore fail.
      if (shard.queues.lifecycle.restores.table.get(queue) !== undefined) others.produce(queue);
      if (random.chance(0.3)) others.work(queue, 1);
      if (random.chance(0.2)) others.settleOldReceipts();
      if (random.chance(0.1)) others.checkBackupDuringRestore();
    },
    onWait: () => others.settleOldReceipts(),
  });
  await repeatWithKills(
    (countRequest) => restoreQueues(backup, shard, hooksOf(countRequest)),
    () => 4 + random.below(16),
    () => shard.pair.restartRebuiltReplica(random.chance(0.5)),
  );
  others.checkNoLoss(() => false);
  return others.observed;
}

/** `shard` must be settled. Returns the kinds of events that have occurred. */
export async function checkLiveMerge(shard: ShardDriver, random: RandomChoices): Promise<ReadonlySet<string>> {
  const backup = createExporter(shard.pair.copy());
  const receipts = QUEUES.flatMap((queue) => takeJobs(shard, queue, 3));
  const share = random.pick([0.5, 1]);
  for (const queue of QUEUES)
    for (const id of listAllIds(shard, queue))
      if (random.chance(share)) attempt(() => shard.send('queue.discard', [id], queue), 'NOT_FOUND');
  shard.pass();
  const oldReceipts = receipts.filter(([queue, id]) => !shard.queues.lifecycle.hasJob(queue, id));
  const others = new Bystanders(shard, random, backup, oldReceipts);
  const mergers = new Map<string, QueueMerger>();
  const hooksOf = (countRequest: () => void): RepairHooks => ({
    beforeRequest() {
      countRequest();
      others.produce(random.pick(QUEUES));
      if (random.chance(0.3)) others.work(random.pick(QUEUES), 1);
      if (random.chance(0.1)) others.settleOldReceipts();
      if (random.chance(0.1)) others.checkBackupDuringMerge();
    },
    onWait: () => others.settleOldReceipts(),
  });
  await repeatWithKills(
    async (countRequest) => {
      for (const queue of QUEUES) mergers.set(queue, await mergeQueue(backup, shard, queue, hooksOf(countRequest)));
    },
    () => 3 + random.below(12),
    () => shard.pair.restartRebuiltReplica(random.chance(0.5)),
  );
  for (const { unmerged } of mergers.values()) for (const { reason } of unmerged) others.observed.add(reason);
  others.checkNoLoss((queue, id) => mergers.get(queue)?.unmerged.some((job) => job.id === id) === true);
  return others.observed;
}

/** Checks that a merge into the emptied `shard` gives a queue without flows the jobs that it had. Returns their number. */
export async function checkMergedJobs(shard: ShardDriver): Promise<number> {
  // A merge reports a large job as `queue_full` if its upload exceeds `max_bytes`, which `checkLiveMerge` covers.
  for (const queue of QUEUES) shard.send('queue.configure', [[['max_bytes', QUEUE_DEFAULTS.max_bytes]]], queue);
  const backup = createExporter(shard.pair.copy());
  const queues = QUEUES.filter((queue) => ![...backup.mergeCandidates(queue)].some(([, isInFlow]) => isInFlow));
  const before = queues.map((queue) => describeQueue(shard, queue));
  for (const queue of queues) shard.deleteQueue(queue);
  for (const queue of queues) await mergeQueue(backup, shard, queue);
  shard.pass();
  expect(queues.map((queue) => describeQueue(shard, queue))).to.deep.equal(before);
  return before.flatMap(({ jobs }) => jobs).length;
}
