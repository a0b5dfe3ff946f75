/** Runs the BullMQ mix with clients that send half of their bodies and results as chunked values. */
import { RULES_V8 } from '../../../node/engine/rules.js';
import { decode } from '../../../protocol/encoding/codec.js';
import { encodeReference } from '../../../protocol/schema/chunked-values.js';
import type { OperationName } from '../../../protocol/schema/operations.js';
import { VALUE_ID_LENGTH } from '../../../protocol/schema/services/queues/job-chunks.js';
import { runBullMQMix } from '../bullmq-mix.js';
import { type ClientRequest, declarationOf } from '../clients.js';
import { QUEUES, type SharedJobs } from '../job-mix.js';

const STORING_OPERATIONS =
  /^(queue\.(enqueue|enqueue_many|produce|line|add|commit|spawn|ack|finish|work|update)|bullmq\.(add|stage|work|change)|transaction\.commit)$/;
/** The named values whose bytes are neither a body nor a result. */
const OPAQUE_FIELDS: readonly unknown[] = ['state', 'steps', 'history'];

/** Returns the operations that have succeeded with a reference. @throws DifferentialFailure */
export function runChunkMix(seed: number): ReadonlySet<string> {
  const observed = new Set<string>();
  runBullMQMix(seed, 'chunks', (shared) => chunkRequests(shared, observed));
  return observed;
}

export function chunkRequests({ random, pair, workload: { clients } }: SharedJobs, observed: Set<string>): void {
  const send = clients.send.bind(clients);
  let valueCount = 0;
  clients.readsChunks = (session) => pair.rulesVersion >= RULES_V8 && session % 4 !== 3;

  function upload({ session }: ClientRequest, name: string, chunk: Buffer, inline?: Buffer): Buffer {
    const value = { id: String(++valueCount).padStart(VALUE_ID_LENGTH, '0'), size: chunk.length };
    const run = (operation: OperationName, ...argument: unknown[]) =>
      send({ declared: declarationOf(operation), session, name, argument }, false);
    run('queue.upload', value.id, value.size, 0, chunk, random.below(5));
    if (random.chance(0.03)) run('queue.release_value', value.id);
    run('queue.download', String(random.below(valueCount)).padStart(VALUE_ID_LENGTH, '0'), 0);
    return encodeReference(value, inline);
  }

  function convert(request: ClientRequest, queue: string, part: unknown): unknown {
    if (Buffer.isBuffer(part) && random.chance(0.5))
      return upload(request, queue, part, Object(decode(part)).opts === undefined ? undefined : part);
    if (!Array.isArray(part) || OPAQUE_FIELDS.includes(part[0])) return part;
    if (part[1] === 'data') return [part[0], 'data', [['reference', upload(request, queue, Buffer.alloc(9))]]];
    // A native job starts with its queue, and a BullMQ job has it among its fields.
    const field = Buffer.isBuffer(part[0]) && Array.isArray(part[3]) && Object.fromEntries(part[3])['queue'];
    const own = field || (QUEUES.includes(part[0]) ? part[0] : queue);
    return part.map((item) => convert(request, own, item));
  }

  clients.send = (request, confirms, lane) => {
    const { declared, name, argument } = request;
    if (pair.rulesVersion < RULES_V8 || lane !== undefined || !STORING_OPERATIONS.test(declared.name))
      return send(request, confirms, lane);
    const countBefore = valueCount;
    const outcome = send({ ...request, argument: convert(request, name, argument) }, confirms);
    if (valueCount > countBefore && outcome?.form === 'result') observed.add(declared.name);
    return outcome;
  };
}
