/** Bounds the memory of the job bodies and results that the gateway downloads in chunks. */
import { RemoteQueueAdmin } from '../../protocol/client/queues/queue-admin.js';
import { ConcurrencyLimiter } from '../../protocol/client/session/concurrency-limiter.js';
import { parseReference } from '../../protocol/schema/chunked-values.js';
import { JOB_CHUNK_SERVICE } from '../../protocol/schema/services/queues/job-chunks.js';
import { CONFIRMATION_MS_MAX } from '../../protocol/schema/services/queues/queue-delivery.js';
import { renewDeliveries } from './job-confirmation.js';
import { type Jobs, receiptOf } from './job-waits.js';
import { GATEWAY_LIMITS } from './limits.js';
import { overloaded } from './problems.js';
import { type RouteCall, runWait } from './route.js';

const { job_downloads_max, unsent_bytes_max } = GATEWAY_LIMITS;
const RESPONSE_BYTES_MAX = JOB_CHUNK_SERVICE.limits.chunked_value_bytes_max.value;
const TURN_WAIT_MS_MAX = 15_000;
const RENEWAL_INTERVAL_MS = CONFIRMATION_MS_MAX / 3;

const turns = new ConcurrencyLimiter(job_downloads_max);

type Call = RouteCall<unknown, unknown>;

/** Runs `download`, which fetches `bytes` for the response, in its turn. @throws HttpError 429 */
export async function runDownload<T>(call: Call, bytes: number, download: () => Promise<T>): Promise<T> {
  if (bytes === 0) return await download();
  let hasTurn = false;
  const run = async () => {
    hasTurn = true;
    if (!call.buffers.admit(bytes)) throw overloaded(unsent_bytes_max, 'bytes of responses that callers have not read');
    return await download();
  };
  return await turns.run(run, AbortSignal.timeout(TURN_WAIT_MS_MAX)).catch((error: unknown) => {
    throw hasTurn ? error : overloaded(job_downloads_max, 'concurrent downloads of large jobs');
  });
}

/** Returns how many of the jobs fit one response, and the size of their chunked bodies. */
export function fitResponse(jobs: Jobs): { readonly count: number; readonly bytes: number } {
  let bytes = 0;
  for (const [count, [_id, body]] of jobs.entries()) {
    const size = parseReference(body)?.size ?? 0;
    if (bytes + size > RESPONSE_BYTES_MAX) return { count, bytes };
    bytes += size;
  }
  return { count: jobs.length, bytes };
}

/** Keeps fetched jobs and the caller's connection. The returned function ends that, and is true after a renewal. */
export function startRenewals(call: Call, jobs: Jobs): () => Promise<boolean> {
  let renewal: Promise<unknown> | undefined;
  const timer = setInterval(() => {
    // The confirmation reports a lost job.
    renewal = runWait(call, RENEWAL_INTERVAL_MS, (options) =>
      renewDeliveries(call.cluster, jobs.map(receiptOf), { ...options, queue: call.name }),
    ).catch(() => {});
  }, RENEWAL_INTERVAL_MS);
  return async () => {
    clearInterval(timer);
    await renewal;
    return renewal !== undefined;
  };
}

/** Omits the jobs that were removed in the meantime. */
export async function loadBodies({ cluster, name, downloadOptions }: Call, jobs: Jobs): Promise<Jobs> {
  const inspector = RemoteQueueAdmin.inspectorOf(cluster.queue(name));
  const loaded: Jobs[number][] = [];
  for (const [id, stored, ...rest] of jobs) {
    const body = parseReference(stored) ? await inspector.loadBody(id, stored, downloadOptions) : stored;
    if (body !== null) loaded.push([id, body, ...rest]);
  }
  return loaded;
}
