/** Tests that a garbage collection frees the disk space of the chunks that it removes. */
import { expect } from 'chai';
import type { ChunkEraser } from '../../../../node/files/chunk-eraser.js';
import { ChunkReclaimer, type ChunkReclaimerHost } from '../../../../node/files/chunk-reclaimer.js';
import { ChunkStore } from '../../../../node/files/chunk-store.js';
import { type ChunkHash, hashChunk } from '../../../../node/files/chunks.js';
import { GarbageCollector } from '../../../../node/files/garbage-collector.js';
import type { GracePeriods } from '../../../../node/files/grace-periods.js';
import { PackRewriter } from '../../../../node/files/pack-rewriter.js';
import type { FileService } from '../../../../node/services/files/file-service.js';
import { TimerHeap } from '../../../../protocol/platform/timer-heap.js';
import { SimulatedDisk } from '../../../simulation/environment/disk.js';
import { stub } from '../../../support/stub.js';
import { VirtualTime } from '../../../support/virtual-time.js';

const KEEP_MS = 3_600_000;
const GARBAGE_BYTES = 50_000;

/** A node without files, on which only the chunks in `kept` are in use. */
class Fixture {
  readonly time = new VirtualTime();
  readonly disk = new SimulatedDisk(this.time);
  readonly store = new ChunkStore(this.disk.mount(), '/files', this.time);
  readonly kept = new Set<ChunkHash>();
  readonly #gracePeriods = stub<GracePeriods>({ isInGracePeriod: (chunk) => this.kept.has(chunk) });
  readonly #host = {
    metadata: () =>
      stub<FileService>({ totalChunks: 0, versionsAfter: () => [].values(), purgedAt: 1, lastChangeNumber: 0 }),
    clusterTime: () => 0,
    defer: (task: () => void) => this.time.defer(task),
    readChunk() {},
    findPossibleHolders() {},
    renewIfPinned() {},
    whenRemovalsRecorded: (done: () => void) => done(),
  };
  readonly #collector = new GarbageCollector(this.#host, this.store, this.#gracePeriods, KEEP_MS);
  #chunkCount = 0;

  /** Starts writing one pack, with small chunks that are in use and one large chunk that is not. */
  writePack(keptCount: number): void {
    for (let i = 0; i < keptCount; i++) this.kept.add(this.#write(20));
    this.#write(GARBAGE_BYTES);
  }

  collect(done = () => {}): void {
    this.#collector.collect(done);
  }

  findGarbage(): boolean | undefined {
    let result: boolean | undefined;
    const isKept = (chunk: ChunkHash) => this.kept.has(chunk);
    this.#collector.findGarbage(isKept, (mayHaveGarbage) => (result = mayHaveGarbage));
    this.time.runAllDeferred();
    return result;
  }

  /** Runs a purge, during which an upload uses the chunks in `kept`. */
  purge(): void {
    const host: ChunkReclaimerHost = {
      ...this.#host,
      event() {},
      purgeFiles: (_, done) => done(0),
      catchUp: (done) => done(true),
    };
    const rewriter = new PackRewriter(stub({ hasAllVersions: () => true }), this.store);
    const parts = { collector: this.#collector, rewriter, eraser: stub<ChunkEraser>({ erase() {} }) };
    const reclaimer = new ChunkReclaimer(host, new TimerHeap(this.time), parts, KEEP_MS);
    reclaimer.reclaim(() => {});
    for (const chunk of this.kept) reclaimer.onChunkUsed(chunk);
    this.time.advance(5000);
  }

  get diskBytes(): number {
    return this.disk.paths().reduce((sum, path) => sum + this.disk.contents(path).length, 0);
  }

  #write(bytes: number): ChunkHash {
    const data = Buffer.alloc(bytes, `chunk ${this.#chunkCount++}.`);
    this.store.write(hashChunk(data), data, () => {});
    return hashChunk(data);
  }
}

describe('a search for garbage', () => {
  it('finds a chunk that is stored or still being written, unless that is in use, and deletes nothing', () => {
    const fixture = new Fixture();
    fixture.time.runAllDeferred();
    const found = [fixture.findGarbage()];
    fixture.writePack(1);
    found.push(fixture.findGarbage(), fixture.findGarbage());
    for (const chunk of fixture.store.hashes()) fixture.kept.add(chunk);
    expect([...found, fixture.findGarbage(), fixture.store.chunkCount]).to.deep.equal([false, true, true, false, 2]);
  });
});

describe('a garbage collection', () => {
  it('frees the space of its garbage at any moment of a merge of small packs', () => {
    for (let steps = 0, isMerged = false; !isMerged; steps++) {
      const fixture = new Fixture();
      for (let i = 0; i < 31; i++) {
        fixture.writePack(1);
        fixture.time.runAllDeferred();
      }
      fixture.writePack(1);
      while (fixture.store.chunkCount < 64) fixture.time.runOneDeferred();
      for (let i = 0; i < steps; i++) fixture.time.runOneDeferred();
      isMerged = fixture.disk.paths().length === 1;
      fixture.collect();
      fixture.time.runAllDeferred();
      expect([...fixture.store.hashes()], `after ${steps} steps`).to.have.members([...fixture.kept]);
      expect(fixture.diskBytes, `after ${steps} steps`).to.be.below(GARBAGE_BYTES);
    }
  });

  it('runs after another one that is still moving chunks', () => {
    const fixture = new Fixture();
    fixture.writePack(2);
    fixture.time.runAllDeferred();
    fixture.collect(() => {
      fixture.kept.clear();
      fixture.collect();
    });
    fixture.time.runAllDeferred();
    expect([fixture.store.chunkCount, fixture.diskBytes]).to.deep.equal([0, 0]);
  });

  it('rewrites a pack with many chunks in use only for a purge', () => {
    const fixture = new Fixture();
    fixture.writePack(100);
    fixture.time.runAllDeferred();
    fixture.collect();
    fixture.time.runAllDeferred();
    expect(fixture.diskBytes).to.be.above(GARBAGE_BYTES);
    fixture.purge();
    fixture.time.runAllDeferred();
    expect([fixture.store.chunkCount, fixture.diskBytes < GARBAGE_BYTES]).to.deep.equal([100, true]);
  });
});
