/** Measures a cluster's throughput while the TUI that started it is stopped, as by Ctrl-Z or a debugger. */
import { mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import pty from '@lydell/node-pty';
import { type Cluster, connect } from '../../../protocol/client/index.js';
import { until } from '../until.js';
import type { NodeLogLine } from './real-node.js';

const CLI_PROGRAM = fileURLToPath(new URL('../../../tui/main.js', import.meta.url));
const MEASUREMENT_WINDOW_MS = 500;
/** Number of concurrent loops that enqueue and dequeue. */
const LOAD_CONCURRENCY = 64;

/** Acknowledged commands per second, for each measurement window. */
export interface ThroughputSamples {
  /** Commands per second in each measurement window while the TUI process was running, before and after its pause. */
  readonly running: readonly number[];
  readonly stopped: readonly number[];
}

/** Starts the TUI with a temporary cluster under load, stops the TUI for `stopped_ms`, and then resumes it. */
export async function measureStoppedTui(stopped_ms: number): Promise<ThroughputSamples> {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'concord-test-')));
  const terminal = pty.spawn(process.execPath, [CLI_PROGRAM, '--temp'], {
    cols: 120,
    rows: 40,
    // Ink does not render if `CI` is set to anything but "false", even to an empty string.
    env: { ...process.env, TMPDIR: directory, TERM: 'xterm-256color', CI: 'false' },
  });
  let renderedBytes = 0;
  let exited = false;
  terminal.onData((data) => {
    renderedBytes += data.length;
  });
  terminal.onExit(() => {
    exited = true;
  });
  try {
    await until('three nodes listen', () => findLogLines(directory, 'listening').length === 3);
    const client = await connect({ nodes: findLogLines(directory, 'listening').map(({ address }) => String(address)) });
    const load = new QueueLoad(client);
    const measure = (duration_ms: number) => measureThroughput(load, duration_ms);
    await until('the load is running', () => load.completed > 1000);

    const before = await measure(stopped_ms / 2);
    const renderedBefore = renderedBytes;
    if (renderedBefore === 0) throw new Error('the TUI has rendered nothing, so stopping it would prove nothing');
    process.kill(terminal.pid, 'SIGSTOP');
    const stopped = await measure(stopped_ms);
    process.kill(terminal.pid, 'SIGCONT');
    const after = await measure(stopped_ms / 2);
    await until('the TUI renders again', () => renderedBytes > renderedBefore);
    await load.stop();
    await client.close();
    return { running: [...before, ...after], stopped };
  } finally {
    const pids = findLogLines(directory, 'starting').map(({ pid }) => Number(pid));
    // The supervisor stops the nodes and deletes their directory when its last client is gone.
    terminal.kill('SIGKILL');
    await until(
      'all processes have exited',
      () => exited && !pids.some(isAlive) && readdirSync(directory).length === 0,
    );
    rmSync(directory, { recursive: true });
  }
}

export function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? Number.NaN;
}

/** Enqueues and dequeues as fast as possible. It also dequeues because a queue's size is limited. */
class QueueLoad {
  /** The number of completed commands. */
  completed = 0;
  #stopped = false;
  readonly #loops: readonly Promise<void>[];

  constructor(client: Cluster) {
    this.#loops = Array.from({ length: LOAD_CONCURRENCY }, () => this.#runLoop(client));
  }

  /**
   * Stops the load and waits for its pending commands.
   *  @throws ConcordError if a command failed
   */
  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#loops);
  }

  async #runLoop(client: Cluster): Promise<void> {
    const queue = client.queue();
    while (!this.#stopped) {
      await queue.enqueue(this.completed);
      await queue.dequeue();
      this.completed += 2;
    }
  }
}

async function measureThroughput(load: QueueLoad, duration_ms: number): Promise<number[]> {
  const samples: number[] = [];
  while (samples.length * MEASUREMENT_WINDOW_MS < duration_ms) {
    const before = load.completed;
    const start = performance.now();
    await sleep(MEASUREMENT_WINDOW_MS);
    samples.push(((load.completed - before) * 1000) / (performance.now() - start));
  }
  return samples;
}

/** Returns the log lines with the given message from all nodes of the temporary cluster. */
function findLogLines(directory: string, msg: NodeLogLine['msg']): NodeLogLine[] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('node.log'))
    .flatMap((path) => readFileSync(join(directory, path), 'utf8').split('\n'))
    .filter((line) => line.endsWith('}'))
    .map((line) => JSON.parse(line) as NodeLogLine)
    .filter((line) => line.msg === msg);
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}
