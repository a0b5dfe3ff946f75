/** Sends a watch as server-sent events, at the pace of its caller. */

import type { CacheHandle } from '../../protocol/client/cache/cache-handle.js';
import type { StreamedWatch, WatchQuota } from '../../protocol/client/cache/key-watch.js';
import { stringify } from './bodies.js';
import { GATEWAY_LIMITS } from './limits.js';
import { overloaded, stopping, toProblem } from './problems.js';
import { RawResponse, type RouteCall, type WriteChunk } from './route.js';

const { watched_key_bytes_max } = GATEWAY_LIMITS;
/** Well below the 50 to 60 s after which proxies close a silent connection by default. */
const HEARTBEAT_INTERVAL_MS = 15_000;
/** Some clients decode text without a charset as ISO 8859-1. nginx buffers a response without the second header. */
const HEADERS = { 'content-type': 'text/event-stream; charset=utf-8', 'x-accel-buffering': 'no' };

/** The memory in which the watches of this process remember the version of each key. */
let watchedKeyBytes = 0;

const formatEvent = (name: string, data: unknown) => `event: ${name}\ndata: ${stringify(data)}\n\n`;

export async function openWatchStream(
  { cluster, request, options, signal, buffers }: RouteCall<unknown, unknown>,
  name: string,
  isPrefix: boolean,
): Promise<RawResponse> {
  let outage: unknown;
  const onError = (error: unknown) => {
    outage = error;
    watch.close();
  };
  const reportBuffer = buffers.open(request.socket);
  let ownKeyBytes = 0;
  const quota: WatchQuota = {
    admit: (bytes) => buffers.admit(bytes),
    waitForRoom: (resume) => buffers.waitForRoom(resume),
    report(eventBytes, keyBytes) {
      const growth = keyBytes - ownKeyBytes;
      ownKeyBytes = keyBytes;
      watchedKeyBytes += growth;
      reportBuffer(eventBytes);
      if (growth > 0 && keyBytes > GATEWAY_LIMITS.light_bytes_max && watchedKeyBytes > watched_key_bytes_max)
        onError(overloaded(watched_key_bytes_max, 'bytes for the names of watched keys'));
    },
  };
  const cache = cluster.cache() as CacheHandle<unknown>;
  const watch = cache.streamWatch(name, isPrefix, { ...options, signal, onError }, quota);
  await watch.ready.catch((error) => Promise.reject(outage ?? error));
  return new RawResponse(200, HEADERS, (write) => sendEvents(watch, () => outage ?? stopping(), write));
}

/** The last event is always `error`, so that the caller learns why the watch has ended. */
async function sendEvents(watch: StreamedWatch, causeOfEnd: () => unknown, write: WriteChunk): Promise<void> {
  let isIdle = false;
  const heartbeat = setInterval(() => isIdle && void write(':\n\n'), HEARTBEAT_INTERVAL_MS);
  // No variable of the loop refers to an event, because each waiting watch would retain its value.
  const sendNext = () => {
    isIdle = true;
    return watch.next().then(({ done, value }) => {
      isIdle = false;
      if (done) throw causeOfEnd();
      return write(formatEvent(value.kind, value.kind === 'ready' ? {} : value));
    });
  };
  try {
    await write(formatEvent('reset', {}));
    for (;;) await sendNext();
  } catch (error) {
    void write(formatEvent('error', toProblem(error)));
  } finally {
    clearInterval(heartbeat);
    watch.close();
  }
}
