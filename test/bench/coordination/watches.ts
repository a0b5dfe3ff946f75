/** Measures the time from the start of a write until the last watcher of its key has the value. */
import type { CoordinationClient } from './clients.js';

const WATCHERS_PER_CLIENT = 100;

/** Returns the latency of each write in milliseconds. @throws Error if a watcher skips or repeats a value */
export async function measureWatches(
  connect: () => Promise<CoordinationClient>,
  key: string,
  watcherCount: number,
  duration_ms: number,
): Promise<number[]> {
  const writer = await connect();
  const clients = await Promise.all(Array.from({ length: Math.ceil(watcherCount / WATCHERS_PER_CLIENT) }, connect));
  let written = 0;
  let waitingWatchers = 0;
  let arrival = Promise.withResolvers<number>();

  const startWatcher = (client: CoordinationClient) => {
    let received = 0;
    return client.watch(key, (value) => {
      if (value !== `${++received}`)
        arrival.reject(new Error(`a watcher of key ${key} received the value ${value} instead of ${received}`));
      else if (--waitingWatchers === 0) arrival.resolve(performance.now());
    });
  };
  const measureWrite = async () => {
    waitingWatchers = watcherCount;
    arrival = Promise.withResolvers<number>();
    const startedAt = performance.now();
    const [arrivedAt] = await Promise.all([arrival.promise, writer.write(key, `${++written}`)]);
    return arrivedAt - startedAt;
  };

  const watchersPerClient = watcherCount / clients.length;
  await Promise.all(clients.flatMap((client) => Array.from({ length: watchersPerClient }, () => startWatcher(client))));
  // The first write is not measured, because it waits for the writer's connection.
  await measureWrite();
  const latencies: number[] = [];
  const endsAt = performance.now() + duration_ms;
  do latencies.push(await measureWrite());
  while (performance.now() < endsAt);
  await Promise.all([writer, ...clients].map((client) => client.close()));
  return latencies;
}
