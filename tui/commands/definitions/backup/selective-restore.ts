/** Copies the data that `concord-node export-backup` sends into the running cluster. */

import { setTimeout as sleep } from 'node:timers/promises';
import { counterLevelAt, raiseCounter } from '../../../../protocol/backup/counter-level.js';
import type {
  ExportedFile,
  ExportedKey,
  ExportMessage,
  ExportSummary,
  QueueOutline,
} from '../../../../protocol/backup/export-stream.js';
import type { Client } from '../../../../protocol/client/cluster.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { formatCount } from '../../../format/format.js';
import { QueueMerger } from './queue-merger.js';
import { QueueRestorer, type RestoreTarget } from './queue-restorer.js';
import { TaskPool } from './task-pool.js';

/** The slots of the pool. A key takes one, and one more for each `BYTES_PER_SLOT` of its value. */
const SLOTS = 256;
const BYTES_PER_SLOT = 32 << 10;
/** A queue's command or a file's upload takes this many slots, so that other clients keep their share. */
const COMMAND_SLOTS = 16;
const BUFFERED_FILE_BYTES_MAX = 1 << 20;
/** Expiry times that differ by less are equal, because each is computed from two clocks and the time of a request. */
const EXPIRY_TOLERANCE_MS = 5000;
const RETRY_MS = 100;
const METER_INTERVAL_MS = 100;

export type SizedMessage = readonly [message: ExportMessage, bytes: number];

/** Other data has the name, a flow would break, or a restore from another backup is incomplete. */
export type RefusalCause = 'data' | 'flow' | 'restoring';

export interface PlannedName {
  readonly kind: 'queue' | 'key' | 'file';
  readonly name: string;
  /**
   * `present`: the cluster already has the same data. `kept`: a BullMQ backend has written the key again. `differs`: a
   * merge leaves the other data in the cluster.
   */
  readonly action: 'restore' | 'continue' | 'merge' | 'present' | 'kept' | 'differs' | 'refused';
  /** The number of jobs, or the size in bytes. */
  readonly size: number;
  readonly problem?: string;
  /** The cause of a refusal. Default: `data`. */
  readonly cause?: RefusalCause;
}

export class SelectiveRestore {
  readonly queues = new Map<string, QueueRestorer>();
  readonly mergers = new Map<string, QueueMerger>();
  /** The selected queues that cannot be merged, because they are being restored. */
  readonly restoringQueues: string[] = [];
  /** The keys and files that a merge leaves with other data than the backup has. */
  readonly differing = { key: new Set<string>(), file: new Set<string>() };
  readonly #isMerge: boolean;
  readonly #cluster: Cluster;
  readonly #call: CommandCall;
  readonly #messages: AsyncIterator<SizedMessage>;
  readonly #pool = new TaskPool(SLOTS);
  readonly #queueConflicts = new Map<string, Pick<PlannedName, 'problem' | 'cause'>>();
  readonly #presentKeys = new Set<string>();
  readonly #presentFiles = new Set<string>();
  /** The current version of each file that equals the backup's, but whose contents no node has. */
  readonly #lostVersions = new Map<string, number>();
  readonly #totals = { jobs: 0, keys: 0, files: 0 };
  readonly #counts = { jobs: 0, keys: 0, files: 0 };
  #meteredAt = 0;

  constructor(cluster: Cluster, call: CommandCall, messages: AsyncIterator<SizedMessage>, isMerge: boolean) {
    this.#isMerge = isMerge;
    this.#cluster = cluster;
    this.#call = call;
    this.#messages = messages;
  }

  /** Compares each selected name with the cluster, and writes nothing. */
  async plan(onPlanned: (planned: PlannedName) => void): Promise<ExportSummary> {
    this.#call.updateMeter('reading the backup');
    for (;;) {
      const [message] = await this.#next();
      if (message[0] === 'queue' && this.#isMerge) await this.#checkMerge(message[1]);
      else if (message[0] === 'jobs') await this.mergers.get(message[1])?.findMissing(message[2], message[3]);
      else if (message[0] === 'queue')
        await this.#pool.start(() => this.#checkQueue(message[1], message[2]), COMMAND_SLOTS);
      else if (message[0] === 'barrier') await this.#pool.drain();
      else if (message[0] === 'key') {
        this.#totals.keys++;
        await this.#pool.start(async () => onPlanned(await this.#planKey(message[1])), slotsOf(message[1]));
      } else if (message[0] === 'file') {
        this.#totals.files++;
        await this.#pool.start(async () => onPlanned(await this.#planFile(message[1])));
      } else if (message[0] === 'summary') {
        await this.#pool.drain();
        this.#planQueues(onPlanned);
        return message[1];
      }
      this.#updateMeter(
        () =>
          `checking ${formatCount(this.#totals.keys + this.#totals.files + this.queues.size + this.mergers.size)} names`,
      );
    }
  }

  /** Raises the job IDs of all queues above any that the backup's cluster can have issued. */
  async skipForeignIds(): Promise<void> {
    const storedId = this.queues.values().reduce((highest, { outline }) => Math.max(highest, outline.last_id), 0);
    const last_id = raiseCounter(storedId, counterLevelAt(Date.now()));
    const shards = new Set(this.#cluster.groups.filter((group) => group !== COORDINATION_GROUP));
    // A command reaches a shard through any name that belongs to it.
    for (let name = 0; shards.size > 0; name++)
      if (shards.delete(this.#cluster.groupOf(`${name}`)))
        await this.#target.send('queue.skip_ids', [last_id], `${name}`);
  }

  /** Writes the planned data. `isForeign`: the backup is of another cluster. */
  async run(isForeign: boolean): Promise<void> {
    await this.#beginQueues(isForeign);
    let queue: QueueRestorer | QueueMerger | undefined;
    for (;;) {
      const [message, bytes] = await this.#next();
      this.#updateMeter(() => this.#describeProgress());
      if (message[0] === 'record' || message[0] === 'upload') {
        if (message[0] === 'record' && message[2][0] === 'job') this.#counts.jobs++;
        await queue?.add(message, bytes);
        continue;
      }
      const previous = queue;
      queue = message[0] === 'steps' ? (this.#isMerge ? this.mergers : this.queues).get(message[1]) : undefined;
      if (previous !== undefined) await this.#pool.start(() => previous.flush(), COMMAND_SLOTS);
      if (message[0] === 'key') await this.#pool.start(() => this.#writeKey(message[1]), slotsOf(message[1]));
      else if (message[0] === 'file') await this.#writeFile(message[1]);
      else if (message[0] === 'end')
        await this.#pool.start(async () => this.queues.get(message[1])?.end(), COMMAND_SLOTS);
      else if (message[0] !== 'steps') await this.#pool.drain();
      if (message[0] === 'done') return this.#forEachQueue((restorer) => restorer.forget());
    }
  }

  async #checkQueue(outline: QueueOutline, archive: string): Promise<void> {
    const restorer = new QueueRestorer(this.#target, archive, outline);
    this.queues.set(outline.queue, restorer);
    await restorer.check().catch(async (error: unknown) => {
      if (!isConflict(error)) throw error;
      const { restoring } = fromPairs(await this.#target.send('queue.why', [], outline.queue));
      this.#queueConflicts.set(outline.queue, { problem: error.message, cause: restoring ? 'restoring' : 'data' });
    });
  }

  async #checkMerge(outline: QueueOutline): Promise<void> {
    const merger = new QueueMerger(this.#target, outline);
    try {
      await merger.check();
      this.mergers.set(outline.queue, merger);
    } catch (error) {
      if (!(error instanceof ConcordError && error.code === 'WRONG_STATE')) throw error;
      this.restoringQueues.push(outline.queue);
    }
  }

  #planQueues(onPlanned: (planned: PlannedName) => void): void {
    for (const [name, { outline, earlier }] of this.queues) {
      const problem = this.#findFlowProblem(name);
      const refusal = this.#queueConflicts.get(name) ?? (problem && ({ problem, cause: 'flow' } as const));
      const action = earlier === 'ended' ? 'present' : earlier === 'nothing' ? 'restore' : 'continue';
      this.#totals.jobs += outline.jobs;
      onPlanned({
        kind: 'queue',
        name,
        size: outline.jobs,
        ...(refusal ? { action: 'refused', ...refusal } : { action }),
      });
    }
    for (const [name, { outline, missingIds }] of this.mergers) {
      this.#totals.jobs += outline.jobs;
      onPlanned({ kind: 'queue', name, size: missingIds.length, action: 'merge' });
    }
  }

  #findFlowProblem(queue: string): string | undefined {
    const { outline, earlier } = this.queues.get(queue) as QueueRestorer;
    for (const name of outline.linked_queues) {
      const other = this.queues.get(name);
      if (other === undefined) return `queue ${queue} shares a flow with queue ${name}, which is not selected`;
      // All queues begin before the first job is restored, so the other queue was deleted since.
      if (other.earlier === 'nothing' && (earlier === 'filling' || earlier === 'ended'))
        return `queue ${queue} has lost a part of its flows with queue ${name}`;
    }
    return undefined;
  }

  async #beginQueues(isForeign: boolean): Promise<void> {
    try {
      await this.#forEachQueue((restorer) => restorer.begin(isForeign));
    } catch (error) {
      // The queues are still empty, so they need not refuse their producers until the restore is repeated.
      const begun = [...this.queues.values()].filter(({ earlier }) => earlier === 'nothing');
      await Promise.allSettled(begun.map((restorer) => restorer.forget()));
      throw error;
    }
  }

  async #forEachQueue(run: (restorer: QueueRestorer) => Promise<void>): Promise<void> {
    for (const restorer of this.queues.values()) await this.#pool.start(() => run(restorer), COMMAND_SLOTS);
    await this.#pool.drain();
  }

  /** True if an earlier run has restored the queue with its keys. The queue has run since, and can have changed them. */
  #hasEnded(queue: string | null): boolean {
    return queue !== null && this.queues.get(queue)?.earlier === 'ended';
  }

  async #planKey({ key, value, expires_at, is_optional, queue }: ExportedKey): Promise<PlannedName> {
    const planned = { kind: 'key', name: key, size: value.length } as const;
    if (this.#hasEnded(queue)) return { ...planned, action: 'present' };
    const options = { ...this.#options, key };
    const found = (await this.#cluster.read('line.lookup', [false, 0], options)).value;
    const [current] = found ?? (await this.#cluster.command('line.read', [], options)).value;
    if (current === null) return { ...planned, action: 'restore' };
    const hasSameValue = current.equals(value);
    const ttl_ms = hasSameValue && (found?.[2] ?? (await this.#cluster.command('line.ttl', [], options)).value);
    if (ttl_ms === null) return { ...planned, action: 'restore' };
    if (ttl_ms !== false && isSameExpiry(ttl_ms && Date.now() + ttl_ms, expires_at)) {
      this.#presentKeys.add(key);
      return { ...planned, action: 'present' };
    }
    // A running BullMQ queue changes its keys all the time.
    if (is_optional || (this.#isMerge && queue !== null)) return { ...planned, action: 'kept' };
    return this.#planDifference(planned, hasSameValue ? 'another expiry' : 'another value');
  }

  #planDifference(planned: { kind: 'key' | 'file'; name: string; size: number }, difference: string): PlannedName {
    const { kind, name } = planned;
    if (this.#isMerge) this.differing[kind].add(name);
    return { ...planned, action: this.#isMerge ? 'differs' : 'refused', problem: `${kind} ${name} has ${difference}` };
  }

  async #writeKey(exported: ExportedKey): Promise<void> {
    const { key, value, expires_at, is_evictable, queue } = exported;
    const expire_ms = expires_at === 0 ? 0 : expires_at - Date.now();
    this.#counts.keys++;
    if (this.#presentKeys.has(key) || this.differing.key.has(key)) return;
    if (this.#hasEnded(queue) || (expires_at > 0 && expire_ms <= 0)) return;
    try {
      // Unlike `command()`, this shares a batch. A conflict is rare after the comparison, and its value is not needed.
      await (this.#cluster as Client).request('line.write', [value, expire_ms, ['version', 0], is_evictable], {
        ...this.#options,
        key,
      });
    } catch (error) {
      if (!isConflict(error)) throw error;
      checkLateWrite(await this.#planKey(exported));
    }
  }

  async #planFile({ path, size, sha256, type, metadata, expires_at }: ExportedFile): Promise<PlannedName> {
    const current = await this.#cluster.files.stat(path, this.#options);
    const planned = { kind: 'file', name: path, size } as const;
    if (current === undefined) return { ...planned, action: 'restore' };
    const hasSameMetadata =
      Object.keys(current.metadata).length === metadata.length &&
      metadata.every(([name, value]) => current.metadata[name] === value);
    if (current.sha256 !== sha256 || current.contentType !== type || !hasSameMetadata)
      return this.#planDifference(planned, 'other contents or metadata');
    if (!isSameExpiry(current.expires_at ?? 0, expires_at)) return this.#planDifference(planned, 'another expiry');
    if (current.on.length === 0 && size > 0) {
      this.#lostVersions.set(path, current.version);
      return { ...planned, action: 'restore' };
    }
    this.#presentFiles.add(path);
    return { ...planned, action: 'present' };
  }

  async #writeFile(exported: ExportedFile): Promise<void> {
    const { path, size, type, metadata, expires_at } = exported;
    const chunks = this.#readChunks(size);
    const expire_ms = expires_at === 0 ? Number.POSITIVE_INFINITY : expires_at - Date.now();
    this.#counts.files++;
    if (expire_ms <= 0 || this.#presentFiles.has(path) || this.differing.file.has(path)) {
      for await (const _ of chunks);
      return;
    }
    const { timeout_ms: _, ...untimed } = this.#options;
    const ifVersion = this.#lostVersions.get(path) ?? 0;
    const options = { ...untimed, ifVersion, contentType: type, metadata: Object.fromEntries(metadata), expire_ms };
    const put = async (contents: Buffer | AsyncIterable<Buffer>) => {
      await this.#cluster.files.put(path, contents, options).catch(async (error: unknown) => {
        if (!isConflict(error)) throw error;
        checkLateWrite(await this.#planFile(exported));
      });
    };
    if (size > BUFFERED_FILE_BYTES_MAX) return put(chunks);
    const parts: Buffer[] = [];
    for await (const chunk of chunks) parts.push(chunk);
    await this.#pool.start(() => put(Buffer.concat(parts)), COMMAND_SLOTS / 2);
  }

  async *#readChunks(size: number): AsyncGenerator<Buffer> {
    for (let left = size; left > 0;) {
      const [message] = await this.#next();
      const chunk = (message as Extract<ExportMessage, readonly ['chunk', Buffer]>)[1];
      left -= chunk.length;
      yield chunk;
    }
  }

  async #next(): Promise<SizedMessage> {
    return (await this.#messages.next()).value;
  }

  get #options() {
    return this.#call.callOptions(undefined);
  }

  readonly #target: RestoreTarget = {
    send: async (operation, argument, queue) => {
      const method = OPERATIONS[operation].kind;
      return (await this.#cluster[method](operation, argument, { ...this.#options, queue })).value;
    },
    wait: async (attempts, problem) => {
      if (attempts * RETRY_MS > this.#call.timeout_ms) throw new ConcordError('TIMEOUT', problem, { definite: true });
      await this.#call.awaitOrCancel(sleep(RETRY_MS), true);
    },
  };

  #describeProgress(): string {
    const parts = (['jobs', 'keys', 'files'] as const)
      .filter((kind) => this.#totals[kind] > 0)
      .map(
        (kind) =>
          `${formatCount(Math.min(this.#counts[kind], this.#totals[kind]))} of ${formatCount(this.#totals[kind])} ${kind}`,
      );
    return `restoring ${parts.join(', ')}`;
  }

  #updateMeter(describe: () => string): void {
    const now = performance.now();
    if (now - this.#meteredAt < METER_INTERVAL_MS) return;
    this.#meteredAt = now;
    this.#call.updateMeter(describe());
  }
}

/** Each time is a Unix time in ms, or 0 for never. */
function isSameExpiry(a: number, b: number): boolean {
  return Math.abs(a - b) <= EXPIRY_TOLERANCE_MS;
}

/** Call with the new plan of a name that existed when it was written. @throws ConcordError CONFLICT */
function checkLateWrite({ kind, name, action, problem = `${kind} ${name} has been removed again` }: PlannedName): void {
  if (action === 'refused' || action === 'restore')
    throw new ConcordError('CONFLICT', `${problem}, because it was changed during the restore`);
}

function slotsOf({ value }: ExportedKey): number {
  return 1 + Math.floor(value.length / BYTES_PER_SLOT);
}

function isConflict(error: unknown): error is ConcordError {
  return error instanceof ConcordError && error.code === 'CONFLICT';
}
