/**
 * A child process with several lock clients: `lock-worker <config as JSON>`. It sends "ready", runs until it receives
 * "stop", and sends "idle" once it holds no locks. It keeps its sessions open, and exits when it receives "end" or its
 * parent exits.
 */
import { connect } from '../../../protocol/client/index.js';
import { Journal } from '../journal.js';
import { SoakRandom } from '../soak-random.js';
import type { CounterReply, CounterRequest } from './external-counter.js';
import { SoakLockClient } from './lock-client.js';

/** The timeout for the first connection is long, because nodes may be down for a while. */
const CONNECT_TIMEOUT_MS = 60_000;

/** The configuration of a worker process, passed as JSON on its command line. */
export interface WorkerProcessConfig {
  readonly nodes: readonly string[];
  readonly ttl_ms: number;
  readonly clients: readonly string[];
  readonly locks: readonly string[];
  readonly seed: number;
  /** The path of the worker's journal file. */
  readonly journal: string;
}

/** An IPC message from a worker process to its parent. */
export type MessageFromWorker =
  { readonly say: 'ready' | 'idle' } | { readonly say: 'cell'; readonly id: number; readonly request: CounterRequest };

/** An IPC message from the parent to a worker process. */
export type MessageToWorker =
  { readonly say: 'stop' | 'end' } | { readonly say: 'cell'; readonly id: number; readonly reply: CounterReply };

async function runWorker({ nodes, ttl_ms, clients, locks, seed, journal: path }: WorkerProcessConfig): Promise<void> {
  const journal = new Journal(path);
  const pendingReplies = new Map<number, (reply: CounterReply) => void>();
  let lastRequestId = 0;
  let lastOp = 0;
  const callCounter = (request: CounterRequest) =>
    new Promise<CounterReply>((resolve) => {
      pendingReplies.set(++lastRequestId, resolve);
      sendToParent({ say: 'cell', id: lastRequestId, request });
    });
  const clusters = await Promise.all(
    clients.map((clientId) => connect({ nodes, ttl_ms, clientId, timeout_ms: CONNECT_TIMEOUT_MS })),
  );
  const lockClients = clusters.map(
    (cluster, i) =>
      new SoakLockClient({
        cluster,
        locks,
        random: new SoakRandom(seed + i),
        journal,
        nextOp: () => ++lastOp,
        callCounter,
      }),
  );
  process.on('disconnect', () => process.exit(0));
  process.on('message', (message: MessageToWorker) => {
    if (message.say === 'cell') {
      pendingReplies.get(message.id)?.(message.reply);
      pendingReplies.delete(message.id);
    } else if (message.say === 'stop') for (const client of lockClients) client.stop();
    else void Promise.all(clusters.map((cluster) => cluster.close())).then(() => process.exit(0));
  });
  sendToParent({ say: 'ready' });
  await Promise.all(lockClients.map((client) => client.run()));
  sendToParent({ say: 'idle' });
}

function sendToParent(message: MessageFromWorker): void {
  process.send?.(message);
}

await runWorker(JSON.parse(process.argv[2] ?? '') as WorkerProcessConfig);
