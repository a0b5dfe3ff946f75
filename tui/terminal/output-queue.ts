/**
 * Writes to a terminal without blocking the event loop. Node.js writes to terminals synchronously, so a terminal that
 * stops reading (a stalled SSH link, Ctrl-S) would stop the session's keepalives and cost its locks.
 *
 * The queue has its own non-blocking descriptor, because the shell and child processes share the flags of descriptors 1
 * and 2. The thread pool is no alternative: a thread that is blocked in a write also blocks the process's exit.
 */
import { constants, fstatSync, openSync, readlinkSync, statSync, writeSync } from 'node:fs';
import { isatty } from 'node:tty';
import { Backoff } from '../../protocol/platform/backoff.js';
import { tryOr } from '../platform/control-flow.js';
import { parseProcStat, readProcFile } from '../platform/procfs.js';

/** Node.js cannot poll a plain descriptor, so a full terminal is retried with exponential backoff up to this delay. */
const RETRY_DELAY_MS_MAX = 50;

type WriteCallback = (error?: Error | null) => void;

class TerminalQueue {
  readonly #fd: number;
  readonly #writes: { bytes: Uint8Array; readonly done: WriteCallback | undefined }[] = [];
  readonly #backoff = new Backoff(1, RETRY_DELAY_MS_MAX);

  constructor(fd: number) {
    this.#fd = fd;
  }

  get isEmpty(): boolean {
    return this.#writes.length === 0;
  }

  /** Writes as much as the terminal accepts now, and the rest later. Calls `done` asynchronously. */
  write(bytes: Uint8Array, done?: WriteCallback): void {
    if (this.#writes.push({ bytes, done }) === 1) this.#writeOrRetry();
  }

  /** Writes queued output until the terminal is full. Returns true if none is left. */
  writeQueued(): boolean {
    for (let write = this.#writes[0]; write !== undefined; write = this.#writes[0]) {
      let failure: Error | null = null;
      try {
        while (write.bytes.length > 0) {
          write.bytes = write.bytes.subarray(writeSync(this.#fd, write.bytes));
          this.#backoff.reset();
        }
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === 'EAGAIN') return false;
        failure = error as Error;
      }
      this.#writes.shift();
      if (write.done !== undefined) process.nextTick(write.done, failure);
    }
    return true;
  }

  readonly #writeOrRetry = (): void => {
    if (this.writeQueued()) return;
    setTimeout(this.#writeOrRetry, this.#backoff.nextDelayMs());
  };
}

/** The queues by device number. Standard output and standard error share their terminal's queue, to stay in order. */
const queues = new Map<number, TerminalQueue>();
let isUnblocked = false;

/**
 * Makes `process.stdout` and `process.stderr` asynchronous if they are terminals. Their `write` then returns false, and
 * `drain` follows, whenever output is left in the queue. A terminal that cannot be opened again stays synchronous.
 */
export function unblockTerminalOutput(): void {
  if (isUnblocked) return;
  isUnblocked = true;
  for (const fd of [1, 2].filter(isatty)) {
    const { rdev } = fstatSync(fd);
    const queue = queues.get(rdev) ?? openQueue(fd, rdev);
    if (queue === null) continue;
    queues.set(rdev, queue);
    redirectWrites(fd === 1 ? process.stdout : process.stderr, queue);
  }
}

/** Blocks until the queued output is written, for an exit that cannot wait. Returns false after `timeout_ms`. */
export function flushTerminalOutputSync(timeout_ms: number): boolean {
  const end = performance.now() + timeout_ms;
  const neverSignalled = new Int32Array(new SharedArrayBuffer(4));
  while (![...queues.values()].every((queue) => queue.writeQueued())) {
    if (performance.now() >= end) return false;
    Atomics.wait(neverSignalled, 0, 0, 1);
  }
  return true;
}

function redirectWrites(stream: NodeJS.WriteStream, queue: TerminalQueue): void {
  let needsDrain = false;
  const emitDrain = () => {
    needsDrain = false;
    stream.emit('drain');
  };
  stream.write = (data: string | Uint8Array, ...rest: unknown[]): boolean => {
    const encoding = rest.find((argument) => typeof argument === 'string') as BufferEncoding | undefined;
    const done = rest.find((argument) => typeof argument === 'function') as WriteCallback | undefined;
    queue.write(typeof data === 'string' ? Buffer.from(data, encoding) : data, done);
    if (queue.isEmpty) return true;
    if (!needsDrain) queue.write(new Uint8Array(), emitDrain);
    needsDrain = true;
    return false;
  };
}

function openQueue(fd: number, device: number): TerminalQueue | null {
  const flags = constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY;
  for (const path of devicePaths(fd, device)) {
    const ownFd = tryOr(() => openSync(path, flags), null);
    if (ownFd !== null) return new TerminalQueue(ownFd);
  }
  return null;
}

function devicePaths(fd: number, device: number): string[] {
  if (process.platform === 'darwin') {
    const path = `/dev/ttys${String(device & 0xffffff).padStart(3, '0')}`;
    return tryOr(() => statSync(path).rdev === device, false) ? [path] : [];
  }
  const link = `/proc/self/fd/${fd}`;
  // Opening the master side of a pseudo-terminal would create another terminal.
  if (tryOr(() => readlinkSync(link).endsWith('/ptmx'), true)) return [];
  // After `su`, the device belongs to another user, but any process can open its controlling terminal.
  return parseProcStat(readProcFile('self/stat')).terminalDevice === device ? [link, '/dev/tty'] : [link];
}
