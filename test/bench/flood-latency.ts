/**
 * Prints the median latency of commands with and without a flood of invalid input to the leader. Exits with 1 if the
 * flood triples the latency or causes an election.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import { median } from '../../tui/tools/bench/measurement/results.js';
import { TestCluster } from '../support/processes/cluster.js';
import { ConnectionFlood } from '../support/processes/connection-flood.js';

/** Number of flood phases. Each follows a quiet phase, so that other load on the machine affects both equally. */
const FLOOD_PHASES = 6;
const PHASE_MS = 1000;
/** On a busy machine, a phase continues until it has this many latencies. */
const PHASE_SAMPLES_MIN = 21;
const LATENCY_RATIO_MAX = 3;
/** Half of the connections that the flood should open. Fewer would mean that the flood itself was throttled. */
const CONNECTIONS_MIN = FLOOD_PHASES * 320;

/** Measures the latencies of sequential commands for one phase, in ms. */
async function measureLatencies(client: Cluster): Promise<number[]> {
  const samples: number[] = [];
  for (const end = performance.now() + PHASE_MS; performance.now() < end || samples.length < PHASE_SAMPLES_MIN;) {
    const { ms } = await client.command('queue.enqueue', [Buffer.from('x')]);
    samples.push(ms);
  }
  return samples;
}

await using cluster = await TestCluster.make();
await cluster.start();
const client = await cluster.client();
// Warm up the processes before measuring.
await measureLatencies(client);
const leader = await cluster.leader('s0');
const { term } = await cluster.replica('s0', leader);
using flood = new ConnectionFlood(cluster.node(leader));
let connections = await flood.countConnections();
const quiet: number[] = [];
const flooded: number[] = [];
for (let phase = 0; phase < FLOOD_PHASES; phase++) {
  quiet.push(...(await measureLatencies(client)));
  flood.start();
  flooded.push(...(await measureLatencies(client)));
  flood.stop();
  connections += await flood.countConnections();
  // Give the node time to close the remaining connections.
  await sleep(100);
}
const elections = (await cluster.replica('s0', await cluster.leader('s0'))).term - term;
const [quiet_ms, flooded_ms] = [median(quiet), median(flooded)];
const ratio = flooded_ms / quiet_ms;
process.stdout.write(`${JSON.stringify({ quiet_ms, flooded_ms, ratio, connections, elections })}\n`);
process.exitCode = ratio < LATENCY_RATIO_MAX && connections > CONNECTIONS_MIN && elections === 0 ? 0 : 1;
