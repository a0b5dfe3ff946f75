/** Puts load on a cluster while the TUI that started it is stopped, as by Ctrl-Z or a debugger. */
import { mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pty from '@lydell/node-pty';
import { type Cluster, connect } from '../../../protocol/client/index.js';
import { until } from '../until.js';
import { kernelState } from './process-table.js';
import { CLI_PROGRAM } from './programs.js';
import type { NodeLogLine } from './real-node.js';

/** Number of concurrent loops that enqueue and dequeue. */
const LOAD_CONCURRENCY = 64;

/** The results of the phases before, during and after the TUI's suspension. */
export interface PhaseResults<T> {
  readonly before: T;
  readonly stopped: T;
  readonly after: T;
}

/** Starts the TUI with a temporary cluster under load, and calls `runPhase` before, while and after it is stopped. */
export async function runWithStoppedTui<T>(
  runPhase: (load: QueueLoad, isStopped: boolean) => Promise<T>,
): Promise<PhaseResults<T>> {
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
    const client = await connect({
      nodes: findLogLines(directory, 'listening').map(({ address }) => String(address)),
      timeout_ms: 30_000,
    });
    const load = new QueueLoad(client);
    await until('the load is running', () => load.completed > 1000);
    await until('the TUI renders', () => renderedBytes > 0);

    const before = await runPhase(load, false);
    process.kill(terminal.pid, 'SIGSTOP');
    await until('the TUI is stopped', () => kernelState(terminal.pid) === 'T');
    const stopped = await runPhase(load, true);
    const renderedBefore = renderedBytes;
    process.kill(terminal.pid, 'SIGCONT');
    const after = await runPhase(load, false);
    await until('the TUI renders again', () => renderedBytes > renderedBefore);
    await load.stop();
    await client.close();
    return { before, stopped, after };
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

/** Enqueues and dequeues as fast as possible. It also dequeues because a queue's size is limited. */
export class QueueLoad {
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
