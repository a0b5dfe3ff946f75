/** Entry point of the load generator process. A benchmark starts it; it is not meant to be run by hand. */
import { connect } from '../../../../protocol/client/index.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { serializeError } from '../../../supervisor/ipc.js';
import { measureWorkload } from '../measurement/measure.js';
import { sampleLoadAverage, summarizeLoad } from '../measurement/results.js';
import { createInterruptedError } from '../measurement/workload.js';
import type { FromLoadProcess, LoadRequest, ToLoadProcess } from './load-process.js';
import { createWorkload } from './workloads.js';

const interruption = new AbortController();

process.on('message', (message: ToLoadProcess) => {
  if (message.type === 'stop') interruption.abort();
  else
    measureAllDepths(message.order, interruption.signal).then(
      () => sendAndExit({ type: 'done' }),
      (error: unknown) => sendAndExit({ type: 'failed', error: serializeError(error) }),
    );
});
// The parent process is gone, so the results have no receiver.
process.on('disconnect', () => process.exit(1));

async function measureAllDepths(request: LoadRequest, signal: AbortSignal): Promise<void> {
  const { kind, nodes, secret, timeout_ms, slow_disk_ms, size, names, queues, seconds } = request;
  const connections: Cluster[] = [];
  const openClient = async () => {
    const connection = await connect({ nodes, timeout_ms, ...(secret !== undefined && { secret }) });
    connections.push(connection);
    return connection;
  };
  try {
    const cluster = await openClient();
    const clients: Cluster[] = [];
    while (clients.length < request.clients) clients.push(await openClient());
    const workload = createWorkload(kind, clients, request);
    const monitored = { cluster, pids: new Map(Object.entries(request.pids)) };
    await workload.prepare?.();
    try {
      for (const depth of request.depths) {
        if (signal.aborted) break;
        send({ type: 'begun', depth });
        const finishLoadSample = sampleLoadAverage();
        const sample = await measureWorkload(monitored, workload, { depth, seconds }, signal);
        const parameters = { clients: Math.min(depth, request.clients), size, names, queues, slow_disk_ms };
        const conditions = { bench: kind, in_flight: depth, ...parameters, ...finishLoadSample() };
        send({ type: 'measured', figures: summarizeLoad(conditions, sample) });
      }
    } finally {
      if (request.tidy) await workload.cleanUp?.();
    }
    if (signal.aborted) throw createInterruptedError();
  } finally {
    await Promise.all(connections.map((connection) => connection.close()));
  }
}

function send(message: FromLoadProcess): void {
  process.send?.(message);
}

function sendAndExit(message: FromLoadProcess): void {
  process.send?.(message, undefined, {}, () => process.exit(0));
}
