/**
 * A child process with several clients that produce and process jobs: `job-worker <config as JSON>`. It uses the same
 * IPC messages and lifecycle as `lock-worker`.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Cluster, connect } from '../../../protocol/client/index.js';
import type { JobJournalLine } from '../../simulation/checkers/job-journal.js';
import { seededRandom } from '../../simulation/environment/time.js';
import { Dice } from '../../simulation/seeds/seed-config.js';
import { JobClient } from '../../simulation/workloads/job-client.js';
import { Journal } from '../journal.js';
import type { MessageFromWorker, MessageToWorker, WorkerProcessConfig } from '../locks/lock-worker.js';
import { createJobEnvironment } from './job-environment.js';

/** The timeout for the first connection is long, because nodes may be down for a while. */
const CONNECT_TIMEOUT_MS = 60_000;
/** The number of concurrent operations of each client. */
const OPERATIONS_PER_CLIENT = 8;
/** The maximum random delay between two operations. */
const OPERATION_DELAY_MS_MAX = 200;

async function runWorker({ nodes, ttl_ms, clients, seed, journal: path }: WorkerProcessConfig): Promise<void> {
  const journal = new Journal<JobJournalLine>(path);
  const clusters = await Promise.all(
    clients.map((clientId) => connect({ nodes, ttl_ms, clientId, timeout_ms: CONNECT_TIMEOUT_MS })),
  );
  let isStopped = false;
  process.on('disconnect', () => process.exit(0));
  process.on('message', (message: MessageToWorker) => {
    isStopped = true;
    if (message.say !== 'stop')
      void Promise.all(clusters.map((cluster) => cluster.close())).then(() => process.exit(0));
  });
  const runClient = async (cluster: Cluster, index: number) => {
    const random = new Dice(seededRandom(seed + index));
    const client = new JobClient(
      cluster,
      createJobEnvironment(random, (line) => journal.write(line)),
    );
    const loop = async () => {
      while (!isStopped) {
        await client.runRandomAction();
        await sleep(random.below(OPERATION_DELAY_MS_MAX));
      }
    };
    await Promise.all(Array.from({ length: OPERATIONS_PER_CLIENT }, loop));
  };
  sendToParent({ say: 'ready' });
  await Promise.all(clusters.map(runClient));
  sendToParent({ say: 'idle' });
}

function sendToParent(message: MessageFromWorker): void {
  process.send?.(message);
}

await runWorker(JSON.parse(process.argv[2] ?? '') as WorkerProcessConfig);
