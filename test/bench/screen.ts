/**
 * Measures the TUI's CPU time, input latency and torn frames, both idle and while 64 workers load its cluster. Usage:
 * `node dist/test/bench/screen.js [seconds]`
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { type Cluster, connect } from '../../protocol/client/index.js';
import { readProcessCpu } from '../../tui/tools/bench/measurement/proc.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';

const TUI_PATH = fileURLToPath(new URL('../../tui/main.js', import.meta.url));
const MEASURED_SECONDS = Number(process.argv[2] ?? 10);
const LOAD_CLIENT_LOOPS = 64;
const KEY_PRESSES = 100;
const SCREEN_SAMPLES = 300;
/** Returns the CPU time that a process has used, in ms. */
function cpuTimeOf(pid: number): number {
  const { user_us, system_us } = readProcessCpu(pid) ?? { user_us: 0, system_us: 0 };
  return (user_us + system_us) / 1000;
}

/** Measures the TUI's CPU usage, as a percentage of one core, and the frames that it paints per second. */
async function measureCpuAndFrames(terminal: PseudoTerminal): Promise<{ processor_percent: number; frames_s: number }> {
  const [before, frames, startedAt] = [cpuTimeOf(terminal.pid), terminal.frameCount, performance.now()];
  await sleep(MEASURED_SECONDS * 1000);
  const ms = performance.now() - startedAt;
  const share = (100 * (cpuTimeOf(terminal.pid) - before)) / ms;
  return {
    processor_percent: Math.round(10 * share) / 10,
    frames_s: Math.round((1000 * (terminal.frameCount - frames)) / ms),
  };
}

/** Measures the p50 and p90 latency from a key press until its character is on the screen, in ms. */
async function measureInputLatency(terminal: PseudoTerminal): Promise<{ p50: number; p90: number }> {
  const latencies: number[] = [];
  for (let i = 0; i < KEY_PRESSES; i++) {
    const typed = 'abcdefghij'[i % 10] ?? '';
    terminal.sendKeys(`\u0015${typed}`);
    const startedAt = performance.now();
    while (!terminal.rows().at(-2)?.startsWith(`│ › ${typed}`)) await sleep(1);
    latencies.push(performance.now() - startedAt);
    await sleep(40 + Math.random() * 60);
  }
  terminal.sendKeys('\u0015');
  latencies.sort((a, b) => a - b);
  return { p50: Math.round(latencies[KEY_PRESSES / 2] ?? 0), p90: Math.round(latencies[KEY_PRESSES * 0.9] ?? 0) };
}

/** Samples the screen repeatedly, and counts the samples that have an incomplete row. */
async function countTornFrames(terminal: PseudoTerminal): Promise<number> {
  let count = 0;
  for (let i = 0; i < SCREEN_SAMPLES; i++) {
    await sleep(10);
    if (terminal.isPainting) continue;
    const [head = '', ...rows] = terminal.rows();
    if (!head.startsWith(' concord ') || rows.some((row) => !/^[╭│├╰].*[╮│┤╯]$/u.test(row))) count++;
  }
  return count;
}

/** Keeps every TUI panel changing with traffic on 16 queues, contended locks and keys. Returns a stop function. */
function startLoad(client: Cluster): () => Promise<void> {
  let isStopped = false;
  const runWorker = async (i: number) => {
    const queue = client.queue(`jobs-${i % 16}`);
    while (!isStopped) {
      await queue.enqueue(i);
      await queue.dequeue();
      if (i % 8 === 0) await client.withLock(`lock-${i % 3}`, () => client.cache().set(`key-${i}`, performance.now()));
    }
  };
  const workers = Array.from({ length: LOAD_CLIENT_LOOPS }, (_, i) => runWorker(i));
  return async () => {
    isStopped = true;
    await Promise.all(workers);
  };
}

const terminal = new PseudoTerminal(TUI_PATH, ['--temp'], { columns: 120, rows: 40 });
try {
  await terminal.waitForText('any one node can fail');
  terminal.sendKeys('nodes\r');
  await terminal.waitForText('127.0.0.1:');
  const nodes = [...new Set(terminal.text().match(/127\.0\.0\.1:\d+/g) ?? [])];
  // Wait until the leaders are balanced across the nodes.
  await sleep(10_000);
  const rest = { ...(await measureCpuAndFrames(terminal)), echo_ms: await measureInputLatency(terminal) };
  const client = await connect({ nodes });
  const stop = startLoad(client);
  await sleep(2000);
  const loaded = {
    ...(await measureCpuAndFrames(terminal)),
    echo_ms: await measureInputLatency(terminal),
    torn: await countTornFrames(terminal),
  };
  const head = terminal.rows()[0]?.trim();
  await stop();
  await client.close();
  process.stdout.write(`${JSON.stringify({ rest, loaded, head })}\n`);
} finally {
  terminal.sendKeys('\u0015\u0004');
  await Promise.race([terminal.exited, sleep(10_000)]);
  await terminal.close();
}
