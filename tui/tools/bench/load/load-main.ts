/** Entry point of the load generator process. A benchmark starts it; it is not meant to be run by hand. */
import { connect } from '../../../../protocol/client/index.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { serializeError } from '../../../supervisor/ipc.js';
import { createQuorumWriter } from '../drivers/concord.js';
import type { OtherServerId } from '../drivers/servers.js';
import { type MonitoredCluster, measureWorkload } from '../measurement/measure.js';
import { sampleLoadAverage, summarizeLoad } from '../measurement/results.js';
import { createInterruptedError, type LoadKind, type Workload } from '../measurement/workload.js';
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

interface Closable {
  close(): void | Promise<void>;
}

interface PreparedLoad {
  readonly cluster: MonitoredCluster['cluster'];
  readonly workload: Workload;
}

async function measureAllDepths(request: LoadRequest, signal: AbortSignal): Promise<void> {
  const { kind, slow_disk_ms, size, names, queues, seconds } = request;
  const connections: Closable[] = [];
  try {
    const isConcord = kind === 'queue' || kind === 'read' || kind === 'lock' || kind === 'put';
    const { cluster, workload } = await (isConcord
      ? prepareConcordLoad(kind, request, connections)
      : prepareOtherServerLoad(kind, request, connections));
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

async function prepareConcordLoad(
  kind: LoadKind | 'put',
  request: LoadRequest,
  connections: Closable[],
): Promise<PreparedLoad> {
  const { nodes, secret, timeout_ms } = request;
  const openClient = async () => {
    const connection = await connect({ nodes, timeout_ms, ...(secret !== undefined && { secret }) });
    connections.push(connection);
    return connection;
  };
  const cluster = await openClient();
  const clients: Cluster[] = [];
  while (clients.length < request.clients) clients.push(await openClient());
  if (kind !== 'put') return { cluster, workload: createWorkload(kind, clients, request) };
  const { WriteWorkload } = await import('./write-workload.js');
  const writers = clients.map((client) => createQuorumWriter(client, request.size));
  return { cluster, workload: new WriteWorkload(writers, request.size) };
}

async function prepareOtherServerLoad(
  server: OtherServerId,
  request: LoadRequest,
  connections: Closable[],
): Promise<PreparedLoad> {
  // Imported lazily, because only `bench compare` needs the drivers for other servers.
  const { STUB_CLUSTER, WriteWorkload, connectWriters } = await import('./write-workload.js');
  const writers = await connectWriters(server, request.nodes, request);
  connections.push(...writers);
  return { cluster: STUB_CLUSTER, workload: new WriteWorkload(writers, request.size) };
}

function send(message: FromLoadProcess): void {
  process.send?.(message);
}

function sendAndExit(message: FromLoadProcess): void {
  process.send?.(message, undefined, {}, () => process.exit(0));
}
