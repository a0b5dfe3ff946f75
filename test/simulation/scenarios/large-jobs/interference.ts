/** Lets a test act at the start of an upload or download, which takes almost no simulated time. */
import { ChunkWindow } from '../../../../protocol/client/session/chunked/chunk-window.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';

/** Runs `interfere` before the next transfer of any client. If it rejects, the transfer fails. */
export function beforeTransfer(interfere: () => Promise<unknown>): void {
  const { run } = ChunkWindow.prototype;
  ChunkWindow.prototype.run = async function (...args) {
    ChunkWindow.prototype.run = run;
    await interfere();
    await run.apply(this, args);
  };
}

export const sleep = ({ time, testProcess }: SimulatedCluster, ms: number) =>
  new Promise<void>((resolve) => time.schedule(ms, resolve, testProcess));
