/** Tests the garbage collection of chunks that no file references, and their grace period. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import type { ChunkStore } from '../../../../node/files/chunk-store.js';
import { GarbageCollector } from '../../../../node/files/garbage-collector.js';
import { GracePeriods } from '../../../../node/files/grace-periods.js';
import { MaintenanceScheduler } from '../../../../node/files/maintenance-scheduler.js';
import type { FileService } from '../../../../node/services/files/file-service.js';
import { TimerHeap } from '../../../../protocol/platform/timer-heap.js';
import { stub } from '../../../support/stub.js';
import { VirtualTime } from '../../../support/virtual-time.js';

const GRACE_PERIOD_MS = 3000;

describe('chunk garbage collection', () => {
  it('aborts a pass if cluster time jumps, because a file stored since then may reference the chunks', () => {
    const chunks = new Set(Array.from({ length: 5000 }, (_, i) => `${i}`.padStart(32, '-')));
    const store = stub<ChunkStore>({
      chunkCount: chunks.size,
      hashes: () => chunks.keys(),
      remove: (chunk: string) => chunks.delete(chunk),
      compact: (options) => options?.sweep?.(() => {}),
    });
    const names = stub<FileService>({ totalChunks: 0, versionsAfter: () => [].values() });
    const tasks: (() => void)[] = [];
    const results: (number | null)[] = [];
    let time = GRACE_PERIOD_MS;
    const host = {
      metadata: () => names,
      clusterTime: () => time,
      defer: (task: () => void) => tasks.push(task),
    };
    const collector = new GarbageCollector(host, stub({ store }), new GracePeriods(GRACE_PERIOD_MS), GRACE_PERIOD_MS);
    const run = () => collector.collect((unneeded) => results.push(unneeded));
    run();
    const remaining = chunks.size;
    time += GRACE_PERIOD_MS;
    tasks.shift()?.();
    expect([results, remaining > 0, chunks.size]).to.deep.equal([[null], true, remaining]);
    run();
    while (tasks.length > 0) tasks.shift()?.();
    expect([results[1], chunks.size]).to.deep.equal([remaining, 0]);
  });

  it('waits for the grace period after a node starts, even if its cluster time then jumps far ahead', () => {
    const clock = new VirtualTime();
    const timers = new TimerHeap(clock);
    let time = 0;
    const runs: number[] = [];
    const collector = stub<GarbageCollector>({
      collect(done) {
        runs.push(clock.now());
        done(0);
      },
    });
    const host = { metadata: () => stub<FileService>({ fileAfter: () => undefined }), clusterTime: () => time };
    const scheduler = new MaintenanceScheduler(host, timers, collector, stub({ scrubAll() {} }), GRACE_PERIOD_MS);
    scheduler.start();
    clock.after(GRACE_PERIOD_MS / 100, () => {
      time = 100 * GRACE_PERIOD_MS;
    });
    for (let i = 1; i < 10; i++)
      clock.after((i * GRACE_PERIOD_MS) / 5, () => {
        time += GRACE_PERIOD_MS / 5;
      });
    clock.advance(2 * GRACE_PERIOD_MS);
    expect(runs).to.have.length(1);
    expect(runs[0]).to.be.within(GRACE_PERIOD_MS, 1.5 * GRACE_PERIOD_MS);
  });
});
