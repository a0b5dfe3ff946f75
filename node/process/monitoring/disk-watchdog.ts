/** Detects a disk that has stopped completing writes. An idle node writes a small probe file to test its disk. */
import { relative } from 'node:path';
import { startDeadline } from '../../../protocol/platform/deadline.js';
import type { Timer } from '../../../protocol/platform/env.js';
import type { DiskStall } from '../../../protocol/schema/node-state.js';
import { type Environment, type FileError, isOutOfSpace } from '../../environment/environment.js';
import { DISK_PROBE_FILE } from '../../storage/node-files.js';
import type { NodeHandlers } from '../config/node-options.js';
import type { PendingSync, PendingSyncs } from './pending-syncs.js';

const CHECK_INTERVAL_MS = 1000;
/** The disk is stalled once a call has waited this long, plus a second for each `SLOWEST_BYTES_PER_SECOND` in it. */
const STALL_MS = 8000;
const SLOWEST_BYTES_PER_SECOND = 2 << 20;
/** The node writes the probe file if no sync has finished for this long. */
const PROBE_IDLE_MS = 3000;
const PROBE_BYTES = Buffer.alloc(512);

export interface DiskWatchdogHandlers extends Pick<NodeHandlers, 'event' | 'fatal'> {
  /** Called after each check during a stall, and once after the stall has ended. */
  onStallChanged(): void;
  /** Called at the start and then once per second, to check that the node's data files still exist. */
  checkFiles(onLost: (error: Error) => void): void;
}

export class DiskWatchdog {
  readonly #env: Environment;
  readonly #syncs: PendingSyncs;
  readonly #directory: string;
  readonly #handlers: DiskWatchdogHandlers;
  /** Waits are counted in checks, so that a pause of the whole process does not count as a stall of its disk. */
  #waited_ms = new Map<PendingSync, number>();
  #stalledCall: PendingSync | null = null;
  #stalledSince = 0;
  #isProbing = false;
  #timer: Timer | null = null;

  /** `syncs` must track `env.files`. `directory` is the node's data directory. */
  constructor(env: Environment, syncs: PendingSyncs, directory: string, handlers: DiskWatchdogHandlers) {
    this.#env = env;
    this.#syncs = syncs;
    this.#directory = directory;
    this.#handlers = handlers;
  }

  /** The overdue disk call as of the last check, or null if the disk makes progress. */
  get stall(): DiskStall | null {
    const call = this.#stalledCall;
    return call && { file: this.#nameOf(call), since_ms: Math.round(this.#env.scheduler.now() - call.startedAt) };
  }

  /** The age of the oldest unfinished write or sync, or 0 if there is none. */
  get oldestSync_ms(): number {
    const now = this.#env.scheduler.now();
    return now - (this.#syncs.list()[0]?.startedAt ?? now);
  }

  start(): void {
    this.#handlers.checkFiles((error) => this.#fail(error));
    this.#timer = startDeadline(this.#env.scheduler, CHECK_INTERVAL_MS, () => {
      this.start();
      this.#check(this.#env.scheduler.now());
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  #check(now: number): void {
    const calls = this.#syncs.list();
    this.#waited_ms = new Map(
      calls.map((call) => [call, (this.#waited_ms.get(call) ?? -CHECK_INTERVAL_MS) + CHECK_INTERVAL_MS]),
    );
    const isOverdue = (call: PendingSync) =>
      (this.#waited_ms.get(call) ?? 0) >= STALL_MS + 1000 * Math.floor(call.bytes / SLOWEST_BYTES_PER_SECOND);
    this.#setStalledCall(calls.find(isOverdue) ?? null, now);
    if (!this.#isProbing && now - this.#syncs.lastSyncAt >= PROBE_IDLE_MS) this.#probe();
  }

  #setStalledCall(call: PendingSync | null, now: number): void {
    const previous = this.#stalledCall;
    this.#stalledCall = call;
    if (previous === null) {
      if (call === null) return;
      this.#stalledSince = call.startedAt;
      this.#handlers.event('disk stalled', { file: this.#nameOf(call), ms: Math.round(now - call.startedAt) });
    } else if (call === null) this.#handlers.event('disk resumed', { ms: Math.round(now - this.#stalledSince) });
    this.#handlers.onStallChanged();
  }

  /** A sync without a write would prove nothing, because the kernel can complete it without using the disk. */
  #probe(): void {
    this.#isProbing = true;
    const finish = (error: FileError | null) => {
      this.#isProbing = false;
      // A full disk and a missing directory have their own reports. After any other error, the log would fail too.
      if (error !== null && !isOutOfSpace(error) && error.code !== 'ENOENT') this.#fail(error);
    };
    this.#env.files.open(
      `${this.#directory}/${DISK_PROBE_FILE}`,
      { create: true, durable: true },
      (openError, file) => {
        if (openError) finish(openError);
        else file.write(0, PROBE_BYTES, (writeError) => file.close((closeError) => finish(writeError ?? closeError)));
      },
    );
  }

  #fail(error: Error): void {
    if (this.#timer !== null) this.#handlers.fatal(error);
  }

  /** Omits the names inside a subdirectory, because a log segment is renamed while it is open. */
  #nameOf({ path }: PendingSync): string {
    return relative(this.#directory, path).split('/', 1)[0] || '.';
  }
}
