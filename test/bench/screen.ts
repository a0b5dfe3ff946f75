/**
 * What the screen costs and how fast it answers keys, at rest and while 64 workers load its cluster: processor time of the terminal's process,
 * milliseconds from a key to its letter on the screen, and frames that were torn. `node dist/test/bench/screen.js [seconds]`
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { type Cluster, connect } from '../../protocol/client/index.js';
import { readProcessCpu } from '../../tui/bench/proc.js';
import { PseudoTerminal } from '../terminal/pseudo-terminal.js';

const MAIN = fileURLToPath(new URL('../../tui/main.js', import.meta.url));
const SECONDS = Number(process.argv[2] ?? 10);
const WORKERS = 64;
const LETTERS = 100;
const FRAMES = 300;
/** Processor time that a process has used, ms. */
function processorTime(pid: number): number {
  const { user_us, system_us } = readProcessCpu(pid) ?? { user_us: 0, system_us: 0 };
  return (user_us + system_us) / 1000;
}

/** The share of one core that the terminal takes, percent, and the frames that it paints a second. */
async function cost(terminal: PseudoTerminal): Promise<{ processor_percent: number; frames_s: number }> {
  const [before, frames, began] = [processorTime(terminal.pid), terminal.frames, performance.now()];
  await sleep(SECONDS * 1000);
  const ms = performance.now() - began;
  const share = (100 * (processorTime(terminal.pid) - before)) / ms;
  return {
    processor_percent: Math.round(10 * share) / 10,
    frames_s: Math.round((1000 * (terminal.frames - frames)) / ms),
  };
}

/** From each key to its letter on the screen, ms: the median and the slowest tenth. */
async function echo(terminal: PseudoTerminal): Promise<{ p50: number; p90: number }> {
  const found: number[] = [];
  for (let nth = 0; nth < LETTERS; nth++) {
    const typed = 'abcdefghij'[nth % 10] ?? '';
    terminal.keys(`\u0015${typed}`);
    const began = performance.now();
    while (!terminal.rows().at(-2)?.startsWith(`│ › ${typed}`)) await sleep(1);
    found.push(performance.now() - began);
    await sleep(40 + Math.random() * 60);
  }
  terminal.keys('\u0015');
  found.sort((a, b) => a - b);
  return { p50: Math.round(found[LETTERS / 2] ?? 0), p90: Math.round(found[LETTERS * 0.9] ?? 0) };
}

/** Rows that are not whole, in many looks at the screen. */
async function torn(terminal: PseudoTerminal): Promise<number> {
  let count = 0;
  for (let nth = 0; nth < FRAMES; nth++) {
    await sleep(10);
    if (terminal.isPainting) continue;
    const [head = '', ...rows] = terminal.rows();
    if (!head.startsWith(' concord ') || rows.some((row) => !/^[╭│├╰].*[╮│┤╯]$/u.test(row))) count++;
  }
  return count;
}

/** Messages that come and go in 16 queues, locks that are waited for, keys that are written: every panel has something new all the time. */
function load(client: Cluster): () => Promise<void> {
  let isOver = false;
  const worker = async (nth: number) => {
    const queue = client.queue(`jobs-${nth % 16}`);
    while (!isOver) {
      await queue.enqueue(nth);
      await queue.dequeue();
      if (nth % 8 === 0)
        await client.withLock(`lock-${nth % 3}`, () => client.cache().set(`key-${nth}`, performance.now()));
    }
  };
  const workers = Array.from({ length: WORKERS }, (_, nth) => worker(nth));
  return async () => {
    isOver = true;
    await Promise.all(workers);
  };
}

const terminal = new PseudoTerminal(MAIN, ['--temp'], { columns: 120, rows: 40 });
try {
  await terminal.shows('any one node can fail');
  terminal.keys('nodes\r');
  await terminal.shows('127.0.0.1:');
  const nodes = [...new Set(terminal.text().match(/127\.0\.0\.1:\d+/g) ?? [])];
  // Leaders are spread over the nodes first.
  await sleep(10_000);
  const rest = { ...(await cost(terminal)), echo_ms: await echo(terminal) };
  const client = await connect({ nodes });
  const stop = load(client);
  await sleep(2000);
  const loaded = { ...(await cost(terminal)), echo_ms: await echo(terminal), torn: await torn(terminal) };
  const head = terminal.rows()[0]?.trim();
  await stop();
  await client.close();
  process.stdout.write(`${JSON.stringify({ rest, loaded, head })}\n`);
} finally {
  terminal.keys('\u0015\u0004');
  await Promise.race([terminal.exited, sleep(10_000)]);
  await terminal.close();
}
