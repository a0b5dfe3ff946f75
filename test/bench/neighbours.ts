/** What one user costs another: the time of single enqueues, alone and beside clients that flood the nodes, say nothing, or do not read. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import net from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { parseAddress } from '../../protocol/address.js';
import { CertifiedCluster } from '../integration/certified-cluster.js';

const SECONDS = 6;
const UNDER_WAY = 800;
/** The flooding program, and the nodes. */
const BUSY = 4;
const FLOOD = fileURLToPath(new URL('./flood.js', import.meta.url));

await using certified = await CertifiedCluster.make({ shards: 32, election_ms: null });
const { cluster } = certified;
const calm = await cluster.client({ secret: await certified.user('calm', 'write all') });
const rude = await certified.user('rude', 'write all');

/** A queue of the calm one that has the same leader as the other's: there he would wait for longest. */
const name = Array.from({ length: 500 }, (_, i) => `calm-${i}`).find(
  (queue) => calm.leaderOf(calm.groupOf(queue)) === calm.leaderOf(calm.groupOf('rude')),
);

/** Milliseconds that half of the calls took at most, and 99 of 100. */
async function times(): Promise<{ p50: number; p99: number }> {
  const taken: number[] = [];
  const end = performance.now() + SECONDS * 1000;
  while (performance.now() < end) {
    const begun = performance.now();
    await calm.queue(name).produce('x', { timeout_ms: 60_000 });
    taken.push(performance.now() - begun);
  }
  taken.sort((a, b) => a - b);
  const at = (part: number) => Math.round(10 * (taken[Math.floor(taken.length * part)] ?? 0)) / 10;
  return { p50: at(0.5), p99: at(0.99) };
}

/** Floods from a process of its own, or the calm one would wait for itself. */
async function flood(bytes: number): Promise<() => Promise<void>> {
  const words = [FLOOD, `${UNDER_WAY}`, `${bytes}`, ...cluster.addresses];
  const env = { ...process.env, CONCORD_SECRET: rude };
  const child = spawn(process.execPath, words, { env, stdio: ['pipe', 'pipe', 'inherit'] });
  await once(child.stdout, 'data');
  return async () => {
    const ended = once(child, 'close');
    child.stdin.end();
    await ended;
  };
}

/** As many programs as a flood keeps busy, which only compute: what a call beside them takes, it takes for want of processors. */
async function computing(): Promise<() => Promise<void>> {
  const children = Array.from({ length: BUSY }, () =>
    spawn(process.execPath, ['-e', 'for (;;);'], { stdio: 'ignore' }),
  );
  return async () => {
    await Promise.all(
      children.map((child) => {
        const ended = once(child, 'close');
        child.kill('SIGKILL');
        return ended;
      }),
    );
  };
}

function silent(): Promise<() => Promise<void>> {
  const sockets = cluster.addresses.flatMap((address) =>
    Array.from({ length: 300 }, () =>
      net.connect({ ...parseAddress(address), localAddress: '127.0.0.9' }).on('error', () => {}),
    ),
  );
  return Promise.resolve(async () => {
    for (const socket of sockets) socket.destroy();
  });
}

const alone = await times();
process.stdout.write(`baseline: p50 ${alone.p50} ms, p99 ${alone.p99} ms\n`);
for (const [what, begin] of [
  [`with ${BUSY} CPU-bound processes`, computing],
  ['with 900 idle connections', silent],
  [`with ${UNDER_WAY} small enqueues in flight`, () => flood(100)],
  [`with ${UNDER_WAY} enqueues of 20 kB in flight`, () => flood(20_000)],
] as const) {
  const end = await begin();
  await sleep(1000);
  const { p50, p99 } = await times();
  await end();
  process.stdout.write(
    `${what}: p50 ${p50} ms, p99 ${p99} ms; p50 is ${(p50 / alone.p50).toFixed(1)} times the baseline\n`,
  );
}
