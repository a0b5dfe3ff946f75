/** The load process of a bench, started by it, never by hand. */
import { connect } from '../../protocol/client/index.js';
import type { Cluster } from '../../protocol/client/types.js';
import { spoken } from '../cluster/talk.js';
import type { OtherServer } from './compare/servers.js';
import { loadFigures, noiseBefore } from './figures.js';
import type { FromLoad, LoadOrder, ToLoad } from './load.js';
import { workloadOf } from './loads.js';
import { measure, type Watched } from './measure.js';
import type { LoadKind, Workload } from './workload.js';
import { interruptedError } from './workload.js';

const interruption = new AbortController();

process.on('message', (message: ToLoad) => {
  if (message.type === 'stop') interruption.abort();
  else
    run(message.order, interruption.signal).then(
      () => end({ type: 'done' }),
      (error: unknown) => end({ type: 'failed', error: spoken(error) }),
    );
});
// Whoever wanted the figures is gone.
process.on('disconnect', () => process.exit(1));

/** What is closed at the end. */
interface Connection {
  close(): void | Promise<void>;
}

/** What makes the load, and the cluster that it is watched on. */
interface Load {
  readonly cluster: Watched['cluster'];
  readonly workload: Workload;
}

/** Measures each depth in turn. */
async function run(order: LoadOrder, signal: AbortSignal): Promise<void> {
  const { kind, slow_disk_ms, size, names, queues, seconds } = order;
  const open: Connection[] = [];
  try {
    const isOurs = kind === 'queue' || kind === 'read' || kind === 'lock';
    const { cluster, workload } = await (isOurs ? loadOnCluster(kind, order, open) : loadOnOther(kind, order, open));
    const watched = { cluster, pids: new Map(Object.entries(order.pids)) };
    await workload.prepare?.();
    try {
      for (const depth of order.depths) {
        if (signal.aborted) break;
        say({ type: 'begun', depth });
        const noise = noiseBefore();
        const sample = await measure(watched, workload, { depth, seconds }, signal);
        const shape = { clients: Math.min(depth, order.clients), size, names, queues, slow_disk_ms };
        const setting = { bench: kind, in_flight: depth, ...shape, ...noise() };
        say({ type: 'measured', figures: loadFigures(setting, sample) });
      }
    } finally {
      if (order.tidy) await workload.leave?.();
    }
    if (signal.aborted) throw interruptedError();
  } finally {
    await Promise.all(open.map((one) => one.close()));
  }
}

async function loadOnCluster(kind: LoadKind, order: LoadOrder, open: Connection[]): Promise<Load> {
  const { nodes, secret, timeout_ms } = order;
  const client = async () => {
    const one = await connect({ nodes, timeout_ms, ...(secret !== undefined && { secret }) });
    open.push(one);
    return one;
  };
  const cluster = await client();
  const clients: Cluster[] = [];
  while (clients.length < order.clients) clients.push(await client());
  return { cluster, workload: workloadOf(kind, clients, order) };
}

async function loadOnOther(server: OtherServer, order: LoadOrder, open: Connection[]): Promise<Load> {
  // Other benches do without what it loads.
  const { SILENT, Writes, writersTo } = await import('./compare/writes.js');
  const writers = await writersTo(server, order.nodes, order);
  open.push(...writers);
  return { cluster: SILENT, workload: new Writes(writers, order.size) };
}

function say(message: FromLoad): void {
  process.send?.(message);
}

function end(message: FromLoad): void {
  process.send?.(message, undefined, {}, () => process.exit(0));
}
