/** Tests the garbage collection of chunks that no file references, and their grace period. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import type { ChunkStore } from '../../../../node/files/chunk-store.js';
import { hashChunk } from '../../../../node/files/chunks.js';
import { GarbageCollector, type GarbageCollectorHost } from '../../../../node/files/garbage-collector.js';
import { GracePeriods } from '../../../../node/files/grace-periods.js';
import { type MaintenanceHost, MaintenanceScheduler } from '../../../../node/files/maintenance-scheduler.js';
import type { FileService } from '../../../../node/services/files/file-service.js';
import type { VersionRow } from '../../../../node/services/files/rows.js';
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
    const results: (number | string)[] = [];
    let time = GRACE_PERIOD_MS;
    const host = stub<GarbageCollectorHost>({
      metadata: () => names,
      clusterTime: () => time,
      defer: (task: () => void) => tasks.push(task),
      whenRemovalsRecorded: (done) => done(),
      renewIfPinned() {},
    });
    const collector = new GarbageCollector(host, store, new GracePeriods(GRACE_PERIOD_MS), GRACE_PERIOD_MS);
    const run = () => collector.collect(({ garbageCount, problem }) => results.push(problem ?? garbageCount));
    run();
    const remaining = chunks.size;
    time += GRACE_PERIOD_MS;
    tasks.shift()?.();
    expect([results, remaining > 0, chunks.size]).to.deep.equal([
      ['the garbage collection took too long: retry'],
      true,
      remaining,
    ]);
    run();
    while (tasks.length > 0) tasks.shift()?.();
    expect([results[1], chunks.size]).to.deep.equal([remaining, 0]);
  });

  it('keeps the chunk of a version that is committed during the sweep', () => {
    const hashes = Array.from({ length: 5000 }, (_, i) => hashChunk(Buffer.from(`${i}`)));
    const chunks = new Set(hashes);
    const store = stub<ChunkStore>({
      chunkCount: chunks.size,
      hashes: () => chunks.keys(),
      remove: (chunk) => chunks.delete(chunk),
      compact: (options) => options?.sweep?.(() => {}),
    });
    const versions: VersionRow[] = [];
    const names = stub<FileService>({ totalChunks: 0, versionsAfter: (number) => versions.slice(number).values() });
    const tasks: (() => void)[] = [];
    const host = stub<GarbageCollectorHost>({
      metadata: () => names,
      clusterTime: () => 0,
      defer: (task) => tasks.push(task),
      whenRemovalsRecorded: (done) => done(),
      renewIfPinned() {},
    });
    new GarbageCollector(host, store, new GracePeriods(GRACE_PERIOD_MS), GRACE_PERIOD_MS).collect(() => {});
    versions.push(stub({ number: 1, size: 4, root: hashes.at(-1) ?? '' }));
    while (tasks.length > 0) tasks.shift()?.();
    expect([...chunks]).to.deep.equal(hashes.slice(-1));
  });

  it('logs why a scheduled collection failed, and tries again', () => {
    const clock = new VirtualTime();
    const problems = ['no index'];
    const events: unknown[] = [];
    let runCount = 0;
    const collector = stub<GarbageCollector>({
      collect: (done) => done({ garbageCount: 0, problem: problems[runCount++] ?? null }),
    });
    const host = stub<MaintenanceHost>({
      metadata: () => stub({ totalChunks: 0 }),
      clusterTime: () => clock.now(),
      event: (...event) => events.push(event),
    });
    new MaintenanceScheduler(host, new TimerHeap(clock), collector, stub({ scrubAll() {} }), GRACE_PERIOD_MS).start();
    clock.advance(3 * GRACE_PERIOD_MS);
    expect([events, runCount]).to.deep.equal([[['garbage collection failed', { error: 'no index' }]], 2]);
  });

  it('waits for the grace period after a node starts, even if its cluster time then jumps far ahead', () => {
    const clock = new VirtualTime();
    const timers = new TimerHeap(clock);
    let time = 0;
    const runs: number[] = [];
    const collector = stub<GarbageCollector>({
      collect(done) {
        runs.push(clock.now());
        done({ garbageCount: 0, problem: null });
      },
    });
    const host = {
      metadata: () => stub<FileService>({ totalChunks: 0, fileAfter: () => undefined }),
      clusterTime: () => time,
      event() {},
    };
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
