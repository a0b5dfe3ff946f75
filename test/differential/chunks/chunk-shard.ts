/** A pair of replicas with helpers for chunked values. */
import { encodeSweepEntry, encodeTickEntry, encodeTimestampEntry } from '../../../node/engine/log-entries.js';
import { RULES_V8 } from '../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { QUEUE_LIMITS, type QueueLimits } from '../../../node/services/queues/core/limits.js';
import { ShardQueueService } from '../../../node/services/queues/queues.js';
import { decode } from '../../../protocol/encoding/codec.js';
import { encodeReference, parseReference } from '../../../protocol/schema/chunked-values.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { chunkCountOf, JOB_CHUNK_BYTES, VALUE_ID_LENGTH } from '../../../protocol/schema/services/queues/job-chunks.js';
import { declarationOf, SimulatedClients } from '../clients.js';
import { ReplicaPair } from '../replica-pair.js';

export const NOW = Date.UTC(2030, 0, 1);
export const [QUEUE, OTHER_QUEUE] = ['{t}a', '{t}b'];
/** Sessions. The last one belongs to a client that cannot download chunks. */
export const [CLIENT, OTHER_CLIENT, RELEASED_CLIENT] = [1, 2, 3];
export const SIZE = 10_000;

export const idOf = (reference: Buffer) => parseReference(reference)?.id ?? '';

export class ChunkShard {
  readonly pair: ReplicaPair;
  readonly #clients: SimulatedClients;
  #valueCount = 0;

  constructor(limits: Partial<QueueLimits> = {}, rules = NEWEST_ENTRY_VERSION) {
    this.pair = new ReplicaPair('s0', { work_rows_max: 5, queue: { ...QUEUE_LIMITS, ...limits } });
    this.pair.rulesVersion = rules;
    this.#clients = new SimulatedClients(this.pair, () => {});
    this.#clients.readsChunks = (session) => this.pair.rulesVersion >= RULES_V8 && session !== RELEASED_CLIENT;
    for (let i = 0; i < RELEASED_CLIENT; i++) this.#clients.openSession();
    this.propose(encodeTimestampEntry(NOW, false));
  }

  get queues() {
    return this.pair.machine.service(ShardQueueService) as ShardQueueService;
  }

  propose(entry: Buffer): void {
    this.#clients.propose(entry, () => 'entry');
  }

  /** Returns undefined if the command waits. @throws an error with the code and details of a rejection */
  send<N extends OperationName>(
    operation: N,
    argument: ArgumentOf<N>,
    { name = QUEUE, session = CLIENT } = {},
  ): ResultOf<N> {
    const outcome = this.#clients.send({ declared: declarationOf(operation), session, name, argument });
    if (outcome?.form === 'rejection') throw new Error(`${outcome.code} ${JSON.stringify(outcome.details)}`);
    return (outcome?.form === 'result' ? decode(outcome.bytes) : undefined) as ResultOf<N>;
  }

  /** Returns the reference. Each chunk is filled with its index. */
  upload({
    size = SIZE,
    name = QUEUE,
    job = 0 as number | string,
    chunkCount = Number.POSITIVE_INFINITY,
  } = {}): Buffer {
    const id = String(++this.#valueCount).padStart(VALUE_ID_LENGTH, '0');
    for (let index = 0; index < Math.min(chunkCount, chunkCountOf(size)); index++) {
      const chunk = Buffer.alloc(Math.min(JOB_CHUNK_BYTES, size - index * JOB_CHUNK_BYTES), index);
      this.send('queue.upload', [id, size, index, chunk, job], { name });
    }
    return encodeReference({ id, size });
  }

  canDownload(reference: Buffer, name = QUEUE): boolean {
    return this.send('queue.download', [idOf(reference), 0], { name }) !== null;
  }

  consume(name = QUEUE): readonly [id: number, delivery: number] {
    const [id = 0, , delivery = 0] = this.send('queue.consume', [1, 0, 0, false], { name })[0] ?? [];
    return [id, delivery];
  }

  endSession(session: number): void {
    this.propose(encodeSweepEntry(this.#clients.sessionIdBound, [session]));
  }

  /** Restarts the second replica, runs the due work, and returns the size of all chunked values. */
  storedAfter(ms = 0): number {
    const { pair } = this;
    pair.time += ms;
    pair.restartRebuiltReplica(true);
    do this.propose(encodeTickEntry());
    while (pair.machine.deadline(pair.time) <= pair.time);
    pair.compare();
    return pair.machine.resourceUsage().queue_chunk_bytes?.held as number;
  }
}
