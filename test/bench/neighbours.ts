/**
 * Noisy-neighbour benchmark: measures the latency of single enqueues on an idle cluster, and while other clients flood
 * the nodes or hold idle connections open.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import net from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Command } from 'commander';
import { parseAddress } from '../../protocol/platform/address.js';
import { parsePositiveInteger } from '../soak/arguments.js';
import { CertifiedCluster } from '../support/processes/certified-cluster.js';

const FLOOD_IN_FLIGHT = 800;
/** The number of processes that a flood keeps busy: the flooding client and the three nodes. */
const BUSY_PROCESSES = 4;
const FLOOD_SCRIPT = fileURLToPath(new URL('./flood.js', import.meta.url));

const { seconds } = new Command('neighbours')
  .description('measure how much a user who floods the nodes slows down another user')
  .option('--seconds <n>', 'duration of each measurement', parsePositiveInteger, 6)
  .parse()
  .opts<{ seconds: number }>();

await using tlsCluster = await CertifiedCluster.make({ shards: 32, election_ms: null });
const { cluster } = tlsCluster;
const measuredClient = await cluster.client({ secret: await tlsCluster.createUser('calm', 'write all') });
const flooderSecret = await tlsCluster.createUser('rude', 'write all');

/** A queue for the measured user with the same leader as the flooded queue, which is the worst case for latency. */
const queueName = Array.from({ length: 500 }, (_, i) => `calm-${i}`).find(
  (queue) =>
    measuredClient.leaderOf(measuredClient.groupOf(queue)) === measuredClient.leaderOf(measuredClient.groupOf('rude')),
);

/** Enqueues one message at a time, and returns the p50 and p99 latency in ms. */
async function measureLatency(): Promise<{ p50: number; p99: number }> {
  const latencies: number[] = [];
  const end = performance.now() + seconds * 1000;
  while (performance.now() < end) {
    const startedAt = performance.now();
    await measuredClient.queue(queueName).produce('x', { timeout_ms: 60_000 });
    latencies.push(performance.now() - startedAt);
  }
  latencies.sort((a, b) => a - b);
  const percentile = (fraction: number) =>
    Math.round(10 * (latencies[Math.floor(latencies.length * fraction)] ?? 0)) / 10;
  return { p50: percentile(0.5), p99: percentile(0.99) };
}

/** Floods from a child process, so that the flood does not delay the measured client's event loop. */
async function startFlood(bytes: number): Promise<() => Promise<void>> {
  const args = [FLOOD_SCRIPT, `${FLOOD_IN_FLIGHT}`, `${bytes}`, ...cluster.addresses];
  const env = { ...process.env, CONCORD_SECRET: flooderSecret };
  const child = spawn(process.execPath, args, { env, stdio: ['pipe', 'pipe', 'inherit'] });
  await once(child.stdout, 'data');
  return async () => {
    const closed = once(child, 'close');
    child.stdin.end();
    await closed;
  };
}

/**
 * Starts as many CPU-bound processes as a flood keeps busy, to show how much latency is due to CPU contention alone.
 */
async function startCpuLoad(): Promise<() => Promise<void>> {
  const children = Array.from({ length: BUSY_PROCESSES }, () =>
    spawn(process.execPath, ['-e', 'for (;;);'], { stdio: 'ignore' }),
  );
  return async () => {
    await Promise.all(
      children.map((child) => {
        const closed = once(child, 'close');
        child.kill('SIGKILL');
        return closed;
      }),
    );
  };
}

function openIdleConnections(): Promise<() => Promise<void>> {
  const sockets = cluster.addresses.flatMap((address) =>
    Array.from({ length: 300 }, () =>
      net.connect({ ...parseAddress(address), localAddress: '127.0.0.9' }).on('error', () => {}),
    ),
  );
  return Promise.resolve(async () => {
    for (const socket of sockets) socket.destroy();
  });
}

const baseline = await measureLatency();
process.stdout.write(`baseline: p50 ${baseline.p50} ms, p99 ${baseline.p99} ms\n`);
for (const [label, startLoad] of [
  [`with ${BUSY_PROCESSES} CPU-bound processes`, startCpuLoad],
  ['with 900 idle connections', openIdleConnections],
  [`with ${FLOOD_IN_FLIGHT} small enqueues in flight`, () => startFlood(100)],
  [`with ${FLOOD_IN_FLIGHT} enqueues of 20 kB in flight`, () => startFlood(20_000)],
] as const) {
  const end = await startLoad();
  await sleep(1000);
  const { p50, p99 } = await measureLatency();
  await end();
  process.stdout.write(
    `${label}: p50 ${p50} ms, p99 ${p99} ms; p50 is ${(p50 / baseline.p50).toFixed(1)} times the baseline\n`,
  );
}
