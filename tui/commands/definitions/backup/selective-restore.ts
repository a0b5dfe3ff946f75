/** Copies the data that `concord-node export-backup` sends into the running cluster. */
import { setTimeout as sleep } from 'node:timers/promises';
import type {
  ExportedFile,
  ExportedKey,
  ExportMessage,
  ExportSummary,
  QueueOutline,
} from '../../../../protocol/backup/export-stream.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { formatCount } from '../../../format/format.js';
import { QueueRestorer, type RestoreTarget } from './queue-restorer.js';
import { TaskPool } from './task-pool.js';

/** The slots of the pool. A key takes one, and one more for each `BYTES_PER_SLOT` of its value. */
const SLOTS = 256;
const BYTES_PER_SLOT = 32 << 10;
/** A queue's command or a file's upload takes this many slots, so that other clients keep their share. */
const COMMAND_SLOTS = 16;
const BUFFERED_FILE_BYTES_MAX = 1 << 20;
const RETRY_MS = 100;
const METER_INTERVAL_MS = 100;

export type SizedMessage = readonly [message: ExportMessage, bytes: number];

export interface PlannedName {
  readonly kind: 'queue' | 'key' | 'file';
  readonly name: string;
  /** `present`: the cluster already has the same data. `kept`: a BullMQ backend has written the key again. */
  readonly action: 'restore' | 'continue' | 'present' | 'kept' | 'refused';
  /** The number of jobs, or the size in bytes. */
  readonly size: number;
  readonly problem?: string;
  /** Set if a flow is the reason for the refusal, rather than data in the cluster. */
  readonly breaksFlow?: boolean;
}

export class SelectiveRestore {
  readonly queues = new Map<string, QueueRestorer>();
  readonly #cluster: Cluster;
  readonly #call: CommandCall;
  readonly #messages: AsyncIterator<SizedMessage>;
  readonly #pool = new TaskPool(SLOTS);
  readonly #queueConflicts = new Map<string, string>();
  readonly #presentFiles = new Set<string>();
  readonly #totals = { jobs: 0, keys: 0, files: 0 };
  readonly #counts = { jobs: 0, keys: 0, files: 0 };
  #meteredAt = 0;

  constructor(cluster: Cluster, call: CommandCall, messages: AsyncIterator<SizedMessage>) {
    this.#cluster = cluster;
    this.#call = call;
    this.#messages = messages;
  }

  /** Compares each selected name with the cluster, and writes nothing. */
  async plan(onPlanned: (planned: PlannedName) => void): Promise<ExportSummary> {
    this.#call.updateMeter('reading the backup');
    for (;;) {
      const [message] = await this.#next();
      if (message[0] === 'queue') await this.#pool.start(() => this.#checkQueue(message[1], message[2]), COMMAND_SLOTS);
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
        () => `checking ${formatCount(this.#totals.keys + this.#totals.files + this.queues.size)} names`,
      );
    }
  }

  /** Writes the planned data. */
  async run(): Promise<void> {
    await this.#beginQueues();
    let queue: QueueRestorer | undefined;
    for (;;) {
      const [message, bytes] = await this.#next();
      this.#updateMeter(() => this.#describeProgress());
      if (message[0] === 'record' || message[0] === 'upload') {
        if (message[0] === 'record' && message[2][0] === 'job') this.#counts.jobs++;
        await queue?.add(message, bytes);
        continue;
      }
      const previous = queue;
      queue = message[0] === 'steps' ? this.queues.get(message[1]) : undefined;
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
    await restorer.check().catch((error: unknown) => {
      if (!isConflict(error)) throw error;
      this.#queueConflicts.set(outline.queue, error.message);
    });
  }

  #planQueues(onPlanned: (planned: PlannedName) => void): void {
    for (const [name, { outline, earlier }] of this.queues) {
      const problem = this.#queueConflicts.get(name) ?? this.#findFlowProblem(name);
      const action = earlier === 'ended' ? 'present' : earlier === 'nothing' ? 'restore' : 'continue';
      this.#totals.jobs += outline.jobs;
      onPlanned({
        kind: 'queue',
        name,
        size: outline.jobs,
        ...(problem ? { action: 'refused', problem, breaksFlow: !this.#queueConflicts.has(name) } : { action }),
      });
    }
  }

  #findFlowProblem(queue: string): string | undefined {
    const { outline, earlier } = this.queues.get(queue) as QueueRestorer;
    for (const name of outline.linked_queues) {
      const other = this.queues.get(name);
      if (other === undefined) return `queue ${queue} shares a flow with queue ${name}, which is not selected`;
      // All queues begin before the first job is restored, so the other queue was deleted since.
      if (other.earlier === 'nothing' && (earlier === 'filling' || earlier === 'ended'))
        return `queue ${queue} has lost a part of its flows with the deletion of queue ${name}`;
    }
    return undefined;
  }

  async #beginQueues(): Promise<void> {
    try {
      await this.#forEachQueue((restorer) => restorer.begin());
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

  async #planKey({ key, value, is_optional, queue }: ExportedKey): Promise<PlannedName> {
    const planned = { kind: 'key', name: key, size: value.length } as const;
    if (this.#hasEnded(queue)) return { ...planned, action: 'present' };
    const options = { ...this.#options, key };
    const found = (await this.#cluster.read('line.lookup', [false, 0], options)).value;
    const [current] = found ?? (await this.#cluster.command('line.read', [], options)).value;
    if (current === null || current.equals(value))
      return { ...planned, action: current === null ? 'restore' : 'present' };
    return is_optional
      ? { ...planned, action: 'kept' }
      : { ...planned, action: 'refused', problem: `key ${key} has another value` };
  }

  async #writeKey(exported: ExportedKey): Promise<void> {
    const { key, value, expires_at, is_evictable, queue } = exported;
    const expire_ms = expires_at === 0 ? 0 : expires_at - Date.now();
    this.#counts.keys++;
    if (this.#hasEnded(queue) || (expires_at > 0 && expire_ms <= 0)) return;
    try {
      await this.#cluster.command('line.write', [value, expire_ms, ['version', 0], is_evictable], {
        ...this.#options,
        key,
      });
    } catch (error) {
      if (!isConflict(error)) throw error;
      const { problem } = await this.#planKey(exported);
      if (problem !== undefined) throw new ConcordError('CONFLICT', `${problem}, which was written during the restore`);
    }
  }

  async #planFile({ path, size, sha256, type, metadata }: ExportedFile): Promise<PlannedName> {
    const current = await this.#cluster.files.stat(path, this.#options);
    const planned = { kind: 'file', name: path, size } as const;
    if (current === undefined) return { ...planned, action: 'restore' };
    const hasSameMetadata =
      Object.keys(current.metadata).length === metadata.length &&
      metadata.every(([name, value]) => current.metadata[name] === value);
    if (current.sha256 !== sha256 || current.contentType !== type || !hasSameMetadata)
      return { ...planned, action: 'refused', problem: `file ${path} has other contents or metadata` };
    this.#presentFiles.add(path);
    return { ...planned, action: 'present' };
  }

  async #writeFile({ path, size, type, metadata, expires_at }: ExportedFile): Promise<void> {
    const chunks = this.#readChunks(size);
    const expire_ms = expires_at === 0 ? Number.POSITIVE_INFINITY : expires_at - Date.now();
    this.#counts.files++;
    if (expire_ms <= 0 || this.#presentFiles.has(path)) {
      for await (const _ of chunks);
      return;
    }
    const { timeout_ms: _, ...untimed } = this.#options;
    const options = { ...untimed, ifVersion: 0, contentType: type, metadata: Object.fromEntries(metadata), expire_ms };
    if (size > BUFFERED_FILE_BYTES_MAX) {
      await this.#cluster.files.put(path, chunks, options);
      return;
    }
    const parts: Buffer[] = [];
    for await (const chunk of chunks) parts.push(chunk);
    await this.#pool.start(() => this.#cluster.files.put(path, Buffer.concat(parts), options), COMMAND_SLOTS / 2);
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

function slotsOf({ value }: ExportedKey): number {
  return 1 + Math.floor(value.length / BYTES_PER_SLOT);
}

function isConflict(error: unknown): error is ConcordError {
  return error instanceof ConcordError && error.code === 'CONFLICT';
}
