/**
 * A process with some clients of the soak: `lock-worker <plan as JSON>`. It says "ready", works until it is told "stop", says "idle" when
 * nothing is held any more, keeps its sessions, and ends when it is told "end" or its parent is gone.
 */
import { connect } from '../../protocol/client/index.js';
import type { CounterReply, CounterRequest } from './cell.js';
import { SoakRandom } from './dice.js';
import { Journal } from './journal.js';
import { SoakLockClient } from './lock-client.js';

/** Time for a first connection, ms: nodes may be down for a while. */
const CONNECT_TIMEOUT_MS = 60_000;

/** What a worker is started with. */
export interface WorkerProcessConfig {
  readonly nodes: readonly string[];
  readonly ttl_ms: number;
  readonly clients: readonly string[];
  readonly locks: readonly string[];
  readonly seed: number;
  /** The journal it writes. */
  readonly journal: string;
}

/** What a worker tells its parent. */
export type MessageFromWorker =
  | { readonly say: 'ready' | 'idle' }
  | { readonly say: 'cell'; readonly id: number; readonly request: CounterRequest };

/** What it is told. */
export type MessageToWorker =
  | { readonly say: 'stop' | 'end' }
  | { readonly say: 'cell'; readonly id: number; readonly reply: CounterReply };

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
