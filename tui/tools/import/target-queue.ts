/**
 * The copy of one queue. While the target is paused, job ids prevent duplicates. Afterwards a job can run and be
 * removed, so a ledger on the target lists what was copied. BullMQ's `obliterate()` deletes the record and the ledger.
 */
import { randomUUID } from 'node:crypto';
import type { StoredScheduler } from '../../../protocol/schema/services/bullmq-format.js';
import { ImportError } from './import-error.js';
import type { Findings, QueuePlan } from './plan.js';
import { toTargetId } from './plan.js';
import type { CopyRecord, Job, OnProgress, Source, Target, Verb } from './queue-ends.js';
import { chunksOf, identityOf, listJobs, mapInBatches, toCount } from './queue-ends.js';

/** The ids that stay free for the producers that still use the source. */
const ID_MARGIN = 10_000_000;
const LEDGER_ENTRIES_PER_WRITE = 500;
const SETTINGS_ENTRY = 'limits';
const SCHEDULER_ENTRY = 'scheduler ';
const PENDING_STATES = ['waiting', 'prioritized', 'delayed'] as const;

/** What the target still has from before the queue moved to the source. Its jobs would run a second time. */
interface Outdated {
  readonly jobIds: readonly string[];
  readonly schedulerIds: readonly string[];
  readonly hasSettings: boolean;
  /** True if the target has jobs, but none of those that have moved. It is then probably another queue of that name. */
  readonly isUnrelated?: boolean;
}

/** A repeated copy has a ledger. A first copy can find outdated contents. */
interface Earlier {
  readonly ledger?: readonly string[];
  readonly outdated?: Outdated | undefined;
}

const NOTHING_OUTDATED: Outdated = { jobIds: [], schedulerIds: [], hasSettings: false };

const schedulerIdOf = (jobId: string) => /^repeat:(.*):\d+$/s.exec(jobId)?.[1] ?? '';
const entryOf = ({ id, hash }: Job) => identityOf(id, hash['timestamp']);

export class TargetQueue {
  readonly source: Source;
  readonly target: Target;
  readonly record: CopyRecord & { readonly issuedId: number };
  readonly outdated: Outdated;
  readonly #ledger: ReadonlySet<string>;
  /** False until the target has the record. */
  #isRecorded: boolean;

  private constructor(source: Source, target: Target, record: TargetQueue['record'], earlier: Earlier) {
    this.source = source;
    this.target = target;
    this.record = record;
    this.outdated = earlier.outdated ?? NOTHING_OUTDATED;
    this.#ledger = new Set(earlier.ledger);
    this.#isRecorded = earlier.ledger !== undefined;
  }

  /**
   * Reads what earlier copies have left on both ends, and changes nothing. With `isPreparing`, a pause of the source
   * is the user's own. @throws ConcordError WRONG_STATE
   */
  static async load(source: Source, target: Target, verb: Verb, isPreparing: boolean): Promise<TargetQueue> {
    const [stored, origin, { isPaused }] = await Promise.all([
      target.readRecord(),
      source.readRecord(),
      target.readStatus(),
    ]);
    const isSuperseded = origin?.id !== undefined && origin.follows === stored?.id;
    const ledger = isSuperseded ? [] : await target.readLedger();
    if (!isSuperseded && (stored !== undefined || ledger.length > 0)) {
      if (stored?.isCopying && !isPaused)
        throw new ImportError(
          'WRONG_STATE',
          `queue ${target.label} was resumed on ${target.system} during an unfinished ${verb}, so a job that has run and was removed would run again`,
          `To accept that, pause the queue and repeat the ${verb}.`,
        );
      // Release 0.5.0 has changed all generated ids.
      const issuedId = stored?.issuedId ?? Math.max(await source.readLastId(), await target.readIssuedId());
      const wasPaused = isPaused && (stored === undefined || stored.isDone === true || stored.wasPaused);
      const record = { id: randomUUID(), isCopying: false, ...stored, issuedId, wasPaused, isDone: false };
      return new TargetQueue(source, target, record, { ledger });
    }
    const arrived = await source.readLedger();
    const isReturn = origin !== undefined || arrived.length > 0;
    // An unfinished copy in the other direction has paused the source itself.
    const isSourcePaused =
      (await source.readStatus()).isPaused && (origin && !origin.isDone ? origin.wasPaused : isPreparing);
    const issuedId = isReturn ? 0 : await target.readIssuedId();
    const wasPaused = isSourcePaused || (isPaused && !isReturn);
    const record = {
      id: randomUUID(),
      ...(origin?.id && { follows: origin.id }),
      issuedId,
      wasPaused,
      isCopying: false,
    };
    // `obliterate()` on Concord deletes the ledger, so without one any job on Redis can be an imported one.
    const outdated = isReturn
      ? await findOutdated(target, arrived)
      : verb === 'export'
        ? await listAll(target)
        : undefined;
    return new TargetQueue(source, target, record, { outdated });
  }

  get hasOutdatedJobs(): boolean {
    return this.outdated.jobIds.length + this.outdated.schedulerIds.length > 0;
  }

  /** Keeps the target from issuing an id of the source. Unlike `prepare`, it disturbs no running application. */
  async reserveIds(): Promise<void> {
    // The reservation hides which ids the target has issued, so the record with that figure comes first.
    if (!this.hasOutdatedJobs) await this.#begin();
    await this.target.reserveIds((await this.source.readLastId()) + ID_MARGIN);
  }

  /** Makes the target safe for the application, by deleting its outdated jobs and pausing it. */
  async prepare(): Promise<void> {
    if (this.hasOutdatedJobs) await this.target.setPaused(true);
    await this.#begin();
    // The record precedes the pause, so that a repeat does not take that pause for the user's own.
    await this.mark({ isCopying: this.record.isCopying });
    await this.target.setPaused(true);
  }

  /** The record comes last, because it stops a repeat from deleting anything. */
  async #begin(): Promise<void> {
    if (this.#isRecorded) return;
    const { target, outdated } = this;
    for (const id of outdated.schedulerIds) await target.removeScheduler(id);
    await target.removeJobs(outdated.jobIds);
    if (outdated.hasSettings) await target.removeSettings();
    await target.removeLedger();
    await target.writeRecord(this.record);
    this.#isRecorded = true;
  }

  /** Returns the jobs that no earlier copy has finished copying. */
  selectJobs({ jobs }: QueuePlan): Job[] {
    return jobs.filter((job) => !this.#ledger.has(entryOf(job)));
  }

  /** Returns the jobs without those of the schedulers that the target keeps. */
  async copySchedulers({ schedulers }: QueuePlan, jobs: Job[], notes: string[]): Promise<Job[]> {
    const { target } = this;
    const missing = schedulers.filter(({ id }) => !this.#ledger.has(SCHEDULER_ENTRY + id));
    if (missing.length === 0) return jobs;
    const pendingIds = new Map<string, string[]>(missing.map(({ id }) => [id, []]));
    for (const { id } of await listJobs(target, PENDING_STATES)) pendingIds.get(schedulerIdOf(id))?.push(id);
    const ownById = new Map((await target.readSchedulers(new Map())).map((own) => [own.id, own]));
    // If the copy to the source never got as far as its ledger, the target's schedulers are the originals.
    const origin = await this.source.readRecord();
    const isUndo = origin !== undefined && !origin.isDone && (await this.source.readLedger()).length === 0;
    const [originals, replaced] = [new Set<string>(), new Set<string>()];
    await mapInBatches(missing, async (scheduler) => {
      const { id, next, ic, offset } = scheduler;
      const own = ownById.get(id);
      if (own !== undefined && isUndo && (await target.findJob(`repeat:${id}:${own.next}`))) {
        originals.add(id);
        return;
      }
      if (own !== undefined && !(await this.#canContinue(own, scheduler))) {
        notes.push(`${target.label} keeps its own scheduler ${id}`);
        const jobId = `repeat:${id}:${next}`;
        if (next > Date.now() || (await target.findJob(jobId))) replaced.add(jobId);
        return;
      }
      // An application upserts its schedulers when it starts. The runs that this has added would be additional ones.
      if (own !== undefined) await target.removeScheduler(id);
      await target.removeJobs(pendingIds.get(id) ?? []);
      await target.writeScheduler({ ...(own ?? scheduler), next, ic, ...(offset !== undefined && { offset }) });
    });
    return jobs.filter(({ id }) => !replaced.has(id) && !originals.has(schedulerIdOf(id)));
  }

  /** True if the target's scheduler has the times of the source's, and has not run on the target. */
  async #canContinue(own: StoredScheduler, { id, every, pattern, tz, next, ic }: StoredScheduler): Promise<boolean> {
    if (own.every !== every || own.pattern !== pattern || own.tz !== tz) return false;
    if (own.next === next && own.ic === ic) return true;
    const { state = 'waiting' } = (await this.target.findJob(`repeat:${id}:${own.next}`)) ?? {};
    // A killed copy can have written the source's iteration count.
    return (own.ic === 1 || (this.record.isCopying && own.ic === ic)) && PENDING_STATES.some((name) => name === state);
  }

  /** Copies the limits and the expiring deduplication ids, except those that the target already has. */
  async copySettings({ dedupIds }: QueuePlan): Promise<void> {
    await mapInBatches(dedupIds, async ({ id, jobId, expires = 0 }) => {
      const expire_ms = expires - Date.now();
      if (expire_ms > 0) await this.target.addDedupId(id, toTargetId(jobId, this.record.issuedId), expire_ms);
    });
    if (this.#ledger.has(SETTINGS_ENTRY)) return;
    const { limits, window } = await this.source.readStatus();
    await this.target.addLimits(limits);
    const left_ms = window.expires - Date.now();
    if (window.count > 0 && left_ms > 0) await this.target.addWindow(window.count, left_ms);
  }

  /** A completed job does not run again, so the copy can end without it. Returns the keys of the others. */
  async compare(jobs: readonly Job[], { problems, leftBehind }: Findings, onProgress: OnProgress): Promise<string[]> {
    const { source, target } = this;
    const compareJob = async ({ id, key, state, hash }: Job) => {
      const found = await target.findJob(id);
      const isSame = toCount(found?.timestamp) === toCount(hash['timestamp']) && found?.data === (hash['data'] ?? '{}');
      const other = `${target.system} has a different job with the id ${id}`;
      if (state === 'completed' && !isSame) {
        leftBehind.set(key, problems.get(key) ?? (found ? other : `the limits of ${target.system} have dropped it`));
        problems.delete(key);
        return [];
      }
      const isDue = state === 'delayed' && (found?.state === 'waiting' || found?.state === 'prioritized');
      if (problems.has(key)) return [key];
      if (found && !isSame) problems.set(key, `${other}: remove one of the two`);
      else if (found?.state !== state && !isDue)
        problems.set(
          key,
          `it is ${state} on ${source.system}, but ${found?.state ?? 'missing'} on ${target.system}: remove the outdated job`,
        );
      return [key];
    };
    return (await mapInBatches(jobs, compareJob, onProgress)).flat();
  }

  async writeLedger({ jobs, schedulers }: QueuePlan, { problems }: Findings): Promise<void> {
    // A repeat removes the runs of a scheduler that the ledger lacks, so the schedulers precede their jobs.
    const entries = [
      ...schedulers.map(({ id }) => SCHEDULER_ENTRY + id),
      ...jobs.flatMap((job) => (problems.has(job.key) ? [] : [entryOf(job)])),
      SETTINGS_ENTRY,
    ].filter((entry) => !this.#ledger.has(entry));
    for (const chunk of chunksOf(entries, LEDGER_ENTRIES_PER_WRITE)) await this.target.appendToLedger(chunk);
    await this.mark({ isCopying: false });
  }

  /** Returns false for a queue that the user has paused, which stays paused. */
  async resume(): Promise<boolean> {
    if (!this.record.wasPaused) await this.target.setPaused(false);
    await this.mark({ isCopying: false, isDone: true });
    return !this.record.wasPaused;
  }

  mark(change: Pick<CopyRecord, 'isCopying' | 'isDone'>): Promise<void> {
    return this.target.writeRecord({ ...this.record, ...change });
  }
}

/** `arrived` is the source's ledger. A job that is not in it never reached the source, so it must stay. */
async function findOutdated(target: Target, arrived: readonly string[]): Promise<Outdated> {
  const entries = new Set(arrived);
  const ids = new Set(arrived.map((entry) => entry.slice(entry.indexOf(' ') + 1)));
  const listed = await listJobs(target);
  const candidates = listed.filter(({ id }) => ids.has(id));
  const jobIds = await mapInBatches(candidates, async ({ id }) => {
    const found = await target.findJob(id);
    // A killed removal can have left the id without its job.
    return found === undefined || entries.has(identityOf(id, found.timestamp)) ? [id] : [];
  });
  const schedulerIds = (await target.readSchedulers(new Map())).flatMap(({ id }) =>
    entries.has(SCHEDULER_ENTRY + id) ? [id] : [],
  );
  const haveJobsMoved = arrived.some((entry) => entry !== SETTINGS_ENTRY && !entry.startsWith(SCHEDULER_ENTRY));
  const isUnrelated = haveJobsMoved && listed.length > 0 && jobIds.every(({ length }) => length === 0);
  return { jobIds: jobIds.flat(), schedulerIds, hasSettings: entries.has(SETTINGS_ENTRY), isUnrelated };
}

async function listAll(target: Target): Promise<Outdated> {
  const jobIds = (await listJobs(target)).map(({ id }) => id);
  const schedulerIds = (await target.readSchedulers(new Map())).map(({ id }) => id);
  return { jobIds, schedulerIds, hasSettings: jobIds.length > 0 };
}
