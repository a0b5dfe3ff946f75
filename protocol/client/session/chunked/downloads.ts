/** Downloads the job bodies and results that a shard stores in chunks. */

import { decodeBody } from '../../../encoding/body-value.js';
import { encodeValue } from '../../../encoding/user-value.js';
import { ConcordError } from '../../../errors.js';
import { parseReference, type ValueReference } from '../../../schema/chunked-values.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../schema/operations.js';
import type { RequestDestination } from '../../../schema/routing.js';
import { chunkCountOf, JOB_CHUNK_BYTES } from '../../../schema/services/queues/job-chunks.js';
import { getOrInsert } from '../../../util/maps.js';
import { type ResolvedOptions, TIMEOUT_MS_MAX } from '../arguments.js';
import type { CallOptions } from '../types.js';
import { ChunkWindow, type WindowHost } from './chunk-window.js';
import { gateOf } from './download-gate.js';

/** Bounds the reads of a job whose body changes faster than it can be downloaded. */
const READS_MAX = 8;

interface DownloadHost extends WindowHost {
  checkCall(options: CallOptions | undefined): ResolvedOptions;
  request<N extends OperationName>(
    destination: RequestDestination,
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions,
  ): Promise<ResultOf<N>>;
}

export class Downloads {
  readonly #host: DownloadHost;
  readonly #windowByGroup = new Map<string, ChunkWindow>();

  constructor(host: DownloadHost) {
    this.#host = host;
  }

  /**
   * Returns the encoded value that `stored` refers to, or `stored` itself if it is no reference. The default timeout
   * restarts with each chunk.
   * @throws ConcordError, for which `isValueGone` is true if the job was changed or removed
   */
  async load(target: RequestDestination, stored: Buffer, options?: CallOptions): Promise<Buffer> {
    const reference = parseReference(stored);
    if (reference === undefined) return stored;
    const download = (own = options) => this.#download(target, reference, own);
    return await (gateOf(options)?.({ size: reference.size, stored }, download) ?? download());
  }

  async #download(target: RequestDestination, { id, size, inline }: ValueReference, options?: CallOptions) {
    const { timeout_ms, signal, node } = this.#host.checkCall(options);
    const head = encodeHead(inline);
    // A download that waits for its turn holds no memory.
    let value: Buffer | undefined;
    const transfers = Array.from({ length: chunkCountOf(size) }, (_, index) => async (signal: AbortSignal) => {
      const request = { timeout_ms: TIMEOUT_MS_MAX, signal, node };
      const chunk = await this.#host.request(target, 'queue.download', [id, index], request);
      const offset = index * JOB_CHUNK_BYTES;
      if (chunk?.length !== Math.min(JOB_CHUNK_BYTES, size - offset)) throw createGoneError(target.name, id);
      // The value is returned only after the chunks have overwritten all of it.
      value ??= Buffer.allocUnsafeSlow(head.length + size);
      if (index === 0) head.copy(value);
      chunk.copy(value, head.length + offset);
    });
    const window = getOrInsert(this.#windowByGroup, target.group, () => new ChunkWindow(this.#host, target.group));
    const stop = new AbortController();
    const isPerChunk = typeof options?.timeout_ms !== 'number';
    const call = { subject: `queue ${target.name}`, isDefinite: true, signal, timeout_ms, isPerChunk };
    const unwatch = window.watch(call, (error) => stop.abort(error));
    await window.run(transfers, stop.signal).finally(unwatch);
    return value ?? head;
  }
}

/** Returns the start of a BullMQ job's body, up to the value of its last key, `data`. */
function encodeHead(inline: Buffer): Buffer {
  if (inline.length === 0) return inline;
  const { data: _, ...fields } = Object(decodeBody(inline));
  return encodeValue({ ...fields, data: null }).subarray(0, -1);
}

function createGoneError(queue: string, download: string): ConcordError {
  const message = `a job of queue ${queue} was changed or removed during the download of its data: read the job again`;
  return new ConcordError('NOT_FOUND', message, { details: { queue, download } });
}

export const isValueGone = (error: unknown) => error instanceof ConcordError && 'download' in error.details;

/** Repeats `read`, which reads jobs and downloads their values, if a job changes in between. */
export async function rereadIfGone<T>(read: (isRepeat: boolean) => Promise<T>): Promise<T> {
  for (let count = 1; ; count++)
    try {
      return await read(count > 1);
    } catch (error) {
      if (!isValueGone(error)) throw error;
      if (count === READS_MAX) throw new ConcordError('RETRY', (error as Error).message);
    }
}
