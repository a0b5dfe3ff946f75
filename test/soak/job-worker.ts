/** A process with some clients that produce and work: `job-worker <plan as JSON>`. It says, is told and ends as `lock-worker` does. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Cluster, connect } from '../../protocol/client/index.js';
import { Dice } from '../simulation/swarm.js';
import { seededRandom } from '../simulation/time.js';
import { JobClient } from '../simulation/work-client.js';
import type { JobJournalLine } from '../simulation/work-record.js';
import { Journal } from './journal.js';
import type { FromWorker, ToWorker, WorkerPlan } from './lock-worker.js';
import { worldOf } from './work-world.js';

/** Time for a first connection, ms: nodes may be down for a while. */
const CONNECT_MS = 60_000;
/** Things that one client does at a time. */
const AT_ONCE = 8;
/** Between two of them, at most, ms. */
const PAUSE_MS = 200;

async function work({ nodes, ttl_ms, clients, seed, journal: path }: WorkerPlan): Promise<void> {
  const journal = new Journal<JobJournalLine>(path);
  const connected = await Promise.all(
    clients.map((clientId) => connect({ nodes, ttl_ms, clientId, timeout_ms: CONNECT_MS })),
  );
  let isOver = false;
  process.on('disconnect', () => process.exit(0));
  process.on('message', (message: ToWorker) => {
    if (message.say === 'stop') isOver = true;
    else void Promise.all(connected.map((cluster) => cluster.close())).then(() => process.exit(0));
  });
  const live = async (cluster: Cluster, nth: number) => {
    const dice = new Dice(seededRandom(seed + nth));
    const client = new JobClient(
      cluster,
      worldOf(dice, (line) => journal.write(line)),
    );
    const loop = async () => {
      while (!isOver) {
        await client.runRandomAction();
        await sleep(dice.below(PAUSE_MS));
      }
    };
    await Promise.all(Array.from({ length: AT_ONCE }, loop));
  };
  tell({ say: 'ready' });
  await Promise.all(connected.map(live));
  tell({ say: 'idle' });
}

function tell(message: FromWorker): void {
  process.send?.(message);
}

await work(JSON.parse(process.argv[2] ?? '') as WorkerPlan);
