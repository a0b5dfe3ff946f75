/** Tests the erasure of purged contents on one node, by searching its simulated disk. */
import { expect } from 'chai';
import { ChunkEraser, ERASURE_GRACE_PERIODS_MAX, NO_LEADER_PROBLEM } from '../../../../node/files/chunk-eraser.js';
import { ChunkStore } from '../../../../node/files/chunk-store.js';
import { type ChunkHash, hashChunk } from '../../../../node/files/chunks.js';
import { ErasureFile } from '../../../../node/files/erasure-file.js';
import { GarbageCollector } from '../../../../node/files/garbage-collector.js';
import { PACK_BYTES_MAX } from '../../../../node/files/pack.js';
import { PackRewriter } from '../../../../node/files/pack-rewriter.js';
import { FILE_SETTINGS } from '../../../../node/files/settings.js';
import type { FileService } from '../../../../node/services/files/file-service.js';
import type { VersionRow } from '../../../../node/services/files/rows.js';
import { TimerHeap } from '../../../../protocol/platform/timer-heap.js';
import { findOnDisk } from '../../../simulation/checkers/disk-chunks.js';
import { SimulatedDisk } from '../../../simulation/environment/disk.js';
import { patch, stub } from '../../../support/stub.js';
import { VirtualTime } from '../../../support/virtual-time.js';

const MINUTE_MS = 60_000;
const { keep_ms: KEEP_MS } = FILE_SETTINGS;
const BOUND_MS = ERASURE_GRACE_PERIODS_MAX * KEEP_MS;
const RETRY_MS_MAX = 15 * MINUTE_MS;
const SECRET = 'secret';
const hashOf = (text: string) => hashChunk(Buffer.from(text));

/** A node whose files each have one chunk. */
class Fixture {
  readonly time = new VirtualTime();
  readonly disk = new SimulatedDisk(this.time);
  readonly problems: unknown[] = [];
  /** The chunks that other nodes have. */
  readonly remote = new Map<ChunkHash, Buffer>();
  hasAllVersions = true;
  isCurrent = true;
  /** The time between log entries. */
  tick_ms = 1;
  store!: ChunkStore;
  eraser!: ChunkEraser;
  #timers: TimerHeap | undefined;
  #versions: VersionRow[] = [];
  #lastNumber = 0;
  readonly #metadata = stub<FileService>({
    erasedAt: 0,
    versionsAfter: (after) => this.#versions.filter(({ number }) => number > after).values(),
  });

  constructor() {
    this.time.advance(MINUTE_MS);
    this.restart();
  }

  restart(): void {
    const { time, disk } = this;
    this.#timers?.stop();
    disk.kill();
    const files = disk.mount();
    const store = new ChunkStore(files, '/files', time);
    const host = {
      metadata: () => this.#metadata,
      clusterTime: () => Math.max(this.#metadata.erasedAt, time.now() - (time.now() % this.tick_ms)),
      defer: (task: () => void) => time.defer(task),
      catchUp: (done: (isCurrent: boolean) => void) => done(this.isCurrent),
      whenRemovalsRecorded: (done: () => void) => done(),
      event: (_: string, { error }: Readonly<Record<string, unknown>>) => this.problems.push(error),
      readChunk() {},
      renewIfPinned() {},
      findPossibleHolders() {},
      hasAllVersions: () => this.hasAllVersions,
      repairChunk: (chunk: ChunkHash, done: () => void) => {
        const data = this.remote.get(chunk);
        if (data === undefined) done();
        else store.write(chunk, data, done);
      },
    };
    // The stub throws if the eraser consults the Bloom filters of the grace periods.
    const collector = new GarbageCollector(host, store, stub(), KEEP_MS);
    const parts = { collector, rewriter: new PackRewriter(host, store), file: new ErasureFile(files, '/files') };
    this.#timers = new TimerHeap(time);
    this.store = store;
    this.eraser = new ChunkEraser(host, this.#timers, parts, KEEP_MS);
    time.runAllDeferred();
  }

  /** Stores files in one pack. */
  put(...texts: readonly string[]): void {
    for (const text of texts) {
      this.store.write(hashOf(text), Buffer.from(text), () => {});
      this.commit(text);
    }
    this.time.runAllDeferred();
  }

  commit(text: string): void {
    this.#versions.push(stub({ number: ++this.#lastNumber, root: hashOf(text), size: text.length }));
  }

  purge(...texts: readonly string[]): void {
    this.remove(...texts);
    patch(this.#metadata, { erasedAt: this.time.now() });
  }

  remove(...texts: readonly string[]): void {
    const roots = new Set(texts.map(hashOf));
    this.#versions = this.#versions.filter(({ root }) => !roots.has(root));
    this.eraser.onVersionRemoved();
  }

  has(text: string): boolean {
    return findOnDisk(this.disk, '/files', text).length > 0;
  }

  corrupt(text: string): void {
    const { file, offset = 0 } = this.store.locate(hashOf(text)) ?? {};
    this.disk.flipBit(`/files/${file}`, 8 * offset);
  }

  expectErasedAfter(ms: number): void {
    this.time.advance(ms);
    expect([this.has(SECRET), this.eraser.pending_ms]).to.deep.equal([false, 0]);
    expect(this.eraser.delay).to.equal(null);
  }

  expectFailure(problem: RegExp): void {
    this.time.advance(BOUND_MS);
    expect(this.problems.at(-1)).to.match(problem);
    expect([this.has(SECRET), this.eraser.pending_ms]).to.deep.equal([true, BOUND_MS]);
    expect(this.eraser.delay?.error).to.match(problem);
  }
}

const numbered = (name: string, count: number) => Array.from({ length: count }, (_, i) => `${name} ${i}.`);

describe('the erasure of purged contents', () => {
  let node: Fixture;

  beforeEach(() => {
    node = new Fixture();
  });

  it('keeps a chunk for the grace period, and then removes it from a pack that is mostly live', () => {
    node.put(SECRET, ...numbered('kept', 100));
    node.purge(SECRET);
    node.time.advance(KEEP_MS);
    expect([node.store.chunkCount, node.eraser.pending_ms]).to.deep.equal([101, KEEP_MS]);
    node.expectErasedAfter(BOUND_MS - KEEP_MS);
    expect([node.store.chunkCount, node.problems]).to.deep.equal([100, []]);
  });

  it('stops reporting a problem once a later pass has succeeded, although the erasure is still pending', () => {
    node.put(SECRET);
    node.purge(SECRET);
    node.isCurrent = false;
    node.time.advance(5 * MINUTE_MS);
    expect(node.eraser.delay?.error).to.equal(NO_LEADER_PROBLEM);
    node.isCurrent = true;
    node.time.advance(5 * MINUTE_MS);
    expect([node.eraser.delay, node.eraser.pending_ms]).to.deep.equal([null, 10 * MINUTE_MS]);
  });

  it('leaves none of 4,000 purged chunks among 4,000 live ones', () => {
    const secrets = numbered(SECRET, 4000);
    node.put(...secrets, ...numbered('kept', 4000));
    node.purge(...secrets);
    node.expectErasedAfter(BOUND_MS);
  });

  it('removes a superseded copy from a pack that has no other garbage', () => {
    node.put(SECRET, ...numbered('kept', 10));
    node.put(SECRET);
    node.purge(SECRET);
    node.expectErasedAfter(BOUND_MS);
  });

  it('removes all pieces of an appended file, except the prefix that another file extends', () => {
    const append = (parent: string, data: string) => {
      const prefix = { parent: hashOf(parent), parentBytes: parent.length };
      node.store.writeAppended(hashOf(parent + data), prefix, Buffer.from(data), () => {});
      node.commit(parent + data);
      node.time.runAllDeferred();
    };
    const shared = 'a long prefix that both files have.';
    node.put(shared);
    append(shared, 'kept');
    append(shared, `${SECRET} number 1`);
    append(`${shared}${SECRET} number 1`, SECRET);
    node.purge(shared, `${shared}${SECRET} number 1`, `${shared}${SECRET} number 1${SECRET}`);
    node.expectErasedAfter(BOUND_MS);
    node.store.read(hashOf(`${shared}kept`), (_, data) => node.problems.push(`${data}`));
    node.time.runAllDeferred();
    expect(node.problems).to.deep.equal([`${shared}kept`]);
  });

  it('starts the grace period again at each use, and erases the other chunks on time', () => {
    node.put(SECRET, 'unused');
    node.purge(SECRET, 'unused');
    node.time.advance(50 * MINUTE_MS);
    node.eraser.onChunkUsed(hashOf(SECRET));
    node.time.advance(BOUND_MS - 50 * MINUTE_MS);
    expect([node.has(SECRET), node.has('unused'), node.eraser.pending_ms]).to.deep.equal([true, false, BOUND_MS]);
    node.expectErasedAfter(50 * MINUTE_MS);
  });

  it('removes a chunk that the node fetches after it has reported the erasure', () => {
    node.put(...numbered('kept', 3));
    node.purge(SECRET);
    node.expectErasedAfter(30 * MINUTE_MS);
    node.eraser.onChunkArrived(hashOf(SECRET), true);
    for (const text of [SECRET, ...numbered('kept', 3)]) node.store.write(hashOf(text), Buffer.from(text), () => {});
    expect(node.eraser.pending_ms).to.be.above(0);
    node.expectErasedAfter(BOUND_MS);
  });

  it('reports an uploaded chunk as pending only if a pass finds it unreferenced', () => {
    const upload = (text: string) => {
      node.eraser.onChunkArrived(hashOf(text), false);
      node.store.write(hashOf(text), Buffer.from(text), () => {});
    };
    node.purge(SECRET);
    node.eraser.erase(() => {});
    node.time.advance(1000);
    node.eraser.erase(() => {});
    node.time.advance(1000);
    upload('other');
    node.commit('other');
    expect(node.eraser.pending_ms).to.equal(0);
    upload(SECRET);
    node.time.advance(3 * MINUTE_MS);
    expect(node.eraser.pending_ms).to.be.above(0);
    node.expectErasedAfter(BOUND_MS);
    expect(node.has('other')).to.equal(true);
  });

  it('erases each of a stream of purges on time in an idle cluster, and rewrites a pack at most 4 times an hour', () => {
    node.tick_ms = KEEP_MS / 8;
    const secrets = numbered(SECRET, 240);
    node.put(...secrets, 'kept');
    for (const [minute, secret] of secrets.entries()) {
      node.purge(secret);
      node.time.advance(MINUTE_MS);
      const due = secrets[minute + 1 - BOUND_MS / MINUTE_MS];
      expect([due !== undefined && node.has(due), node.eraser.pending_ms <= BOUND_MS]).to.deep.equal([false, true]);
    }
    expect(Number(node.store.locate(hashOf('kept'))?.file)).to.be.at.most(1 + 4 * 3);
  });

  it('erases a purged chunk in time, while the metric waits for an upload that was removed soon afterwards', () => {
    node.tick_ms = KEEP_MS / 8;
    node.put(SECRET);
    node.purge(SECRET);
    node.time.advance(3 * MINUTE_MS);
    node.eraser.onChunkArrived(hashOf('other'), false);
    node.put('other');
    node.time.advance(14 * MINUTE_MS);
    node.remove('other');
    node.eraser.onChunkUsed(hashOf('other'));
    node.time.advance(70 * MINUTE_MS);
    expect([node.has(SECRET), node.has('other'), node.eraser.pending_ms > 0]).to.deep.equal([false, true, true]);
    node.expectErasedAfter(BOUND_MS - 70 * MINUTE_MS);
  });

  it('erases a second purge that has the cluster time of the last pass', () => {
    node.put('first', SECRET);
    node.purge('first');
    node.eraser.erase(() => {});
    node.time.runAllDeferred();
    node.purge(SECRET);
    node.expectErasedAfter(BOUND_MS);
  });

  it('does not wait for files that expire after a pass which had the cluster time of the purge', () => {
    node.put(SECRET, 'expiring');
    node.purge(SECRET);
    node.eraser.erase(() => {});
    node.time.advance(10 * MINUTE_MS);
    node.remove('expiring');
    node.expectErasedAfter(KEEP_MS - 5 * MINUTE_MS);
  });

  it('continues after a restart, but does not begin again after a restart that follows the erasure', () => {
    node.put(SECRET, 'kept');
    node.purge(SECRET);
    node.time.advance(KEEP_MS);
    node.restart();
    node.expectErasedAfter(BOUND_MS);
    node.time.advance(KEEP_MS / 2);
    node.restart();
    expect(node.eraser.pending_ms).to.equal(0);
  });

  it('reports a corrupt chunk that keeps a pack on the disk, until another node supplies a copy', () => {
    node.put(SECRET, 'kept');
    node.corrupt('kept');
    node.purge(SECRET);
    node.expectFailure(/files\/1 holds deleted chunks beside an unreadable chunk/);
    node.remote.set(hashOf('kept'), Buffer.from('kept'));
    node.expectErasedAfter(RETRY_MS_MAX);
  });

  it('reports a pack that cannot be removed, and retries', () => {
    node.put(SECRET);
    node.purge(SECRET);
    node.disk.faults.fail({ operation: 'remove', code: 'EIO', times: 1000 });
    node.expectFailure(/could not be removed/);
    node.disk.faults.heal();
    node.expectErasedAfter(RETRY_MS_MAX);
  });

  it('retries a pass that keeps failing 4 times an hour', () => {
    node.put(SECRET);
    node.purge(SECRET);
    node.disk.faults.fail({ operation: 'remove', code: 'EIO', times: 1000 });
    node.expectFailure(/could not be removed/);
    node.problems.length = 0;
    node.time.advance(KEEP_MS);
    expect(node.problems).to.have.length(4);
  });

  describe('of several full packs', () => {
    beforeEach(() => {
      const secrets = numbered(SECRET, 3);
      for (const [i, secret] of secrets.entries())
        node.put(secret, ...numbered(`kept ${i}`, 20).map((text) => text.padEnd(PACK_BYTES_MAX / 32)));
      node.purge(...secrets);
      // The first pass begins after 3 minutes, and the sixth finds the grace period over.
      node.time.advance(78 * MINUTE_MS);
    });

    it('pauses between the packs', () => {
      expect(node.store.packsWithGarbage).to.have.length(2);
      node.expectErasedAfter(MINUTE_MS);
    });

    it('lets a rewrite for an operator overtake it', () => {
      new PackRewriter(stub({ hasAllVersions: () => true }), node.store).rewrite((problem) =>
        node.problems.push(problem),
      );
      node.time.runAllDeferred();
      expect([node.store.packsWithGarbage, node.problems]).to.deep.equal([[], [null]]);
      node.expectErasedAfter(MINUTE_MS);
      expect([node.store.chunkCount, node.problems]).to.deep.equal([60, [null]]);
    });
  });

  it('reports a disk without space for the copy, and retries', () => {
    node.put(SECRET, ...numbered('kept', 100));
    node.purge(SECRET);
    node.disk.faults.setFreeSpace(0);
    node.expectFailure(/could not be copied.*add disk space/);
    node.disk.faults.heal();
    node.expectErasedAfter(RETRY_MS_MAX);
  });

  it('deletes a quarantined pack only once the node has all versions', () => {
    for (const text of [SECRET, 'a', 'b']) node.put(text);
    node.disk.flipBit('/files/1', 0);
    node.hasAllVersions = false;
    node.restart();
    node.purge(SECRET);
    node.expectFailure(/files\/1\.damaged may hold deleted chunks/);
    node.hasAllVersions = true;
    node.expectErasedAfter(RETRY_MS_MAX);
  });
});
