/** Tests the chunk store of a node: a chunk reported as durable survives crashes, power failures and disk errors. */
import { dirname } from 'node:path';
import { expect } from 'chai';
import * as fc from 'fast-check';
import type { ChunkLocation } from '../../../../node/files/chunk-index.js';
import { ChunkStore } from '../../../../node/files/chunk-store.js';
import { CHUNK_BYTES, matchesChunkHash } from '../../../../node/files/chunks.js';
import { groupIntoRanges } from '../../../../node/files/read-ranges.js';
import { hashToString } from '../../../../node/services/files/rows.js';
import { makeDurableDirectory } from '../../../../node/storage/durable-directory.js';
import { SimulatedDisk } from '../../../simulation/environment/disk.js';
import { sha256 } from '../../../simulation/scenarios/files/file-client.js';
import { patch } from '../../../support/stub.js';
import { VirtualTime, xorshiftRandom } from '../../../support/virtual-time.js';

const PACK_DIRECTORY = '/data/n1/files';

const chunkHashOf = (data: Buffer): string => hashToString(sha256(data));

/** Creates a chunk whose content is unique to `number`. */
function createChunk(number: number, length = 1000): { name: string; data: Buffer } {
  const data = Buffer.alloc(length, `chunk ${number}.`);
  return { name: chunkHashOf(data), data };
}

class ChunkStoreFixture {
  readonly time = new VirtualTime();
  readonly disk = new SimulatedDisk(this.time);
  store: ChunkStore;

  constructor() {
    makeDurableDirectory(this.disk.mount(), dirname(PACK_DIRECTORY), () => {});
    this.time.runAllDeferred();
    this.store = this.#open();
  }

  /** Opens the store after syncing the data directory, as a node does at startup. */
  #open(): ChunkStore {
    const files = this.disk.mount();
    files.syncDirectory(dirname(PACK_DIRECTORY), () => {});
    this.time.runAllDeferred();
    return new ChunkStore(files, PACK_DIRECTORY, this.time);
  }

  /** Starts writing a chunk. `onDone` receives '' on success, or the error code. */
  write(number: number, length?: number, onDone: (code: string) => void = () => {}): void {
    const { name, data } = createChunk(number, length);
    this.store.write(name, data, (error) => onDone(error === null ? '' : (error.code ?? '?')));
  }

  read(number: number, length?: number): Buffer | string | null {
    let result: Buffer | string | null = 'no answer';
    this.store.read(createChunk(number, length).name, (error, data) => {
      result = error === null ? data : (error.code ?? '?');
    });
    this.time.runAllDeferred();
    return result;
  }

  /** Kills the process and reopens the store. If `powerLossSeed` is given, also simulates a power failure. */
  restart(powerLossSeed?: number): void {
    if (powerLossSeed === undefined) this.disk.kill();
    else this.disk.crash({ random: xorshiftRandom(powerLossSeed) });
    this.time.runAllDeferred();
    this.store = this.#open();
  }

  packFileNames(): string[] {
    return this.disk.paths().map((path) => path.slice(PACK_DIRECTORY.length + 1));
  }
}

/** Creates a store with one pack file of 100 chunks, of which only chunks 0 to 9 and 20 to 29 are still needed. */
function createMostlyRemovedPack(): ChunkStoreFixture {
  const fixture = new ChunkStoreFixture();
  fixture.time.runAllDeferred();
  for (let i = 0; i < 100; i++) fixture.write(i);
  fixture.time.runAllDeferred();
  for (let i = 10; i < 100; i++) if (i < 20 || i >= 30) fixture.store.remove(createChunk(i).name);
  return fixture;
}

describe('the chunk store', () => {
  it('keeps every acknowledged chunk after a power failure at any moment, and never returns a partial chunk', async () => {
    const step = fc.oneof(
      { weight: 6, arbitrary: fc.record({ write: fc.nat(30), length: fc.constantFrom(1, 1000, 300_000) }) },
      { weight: 6, arbitrary: fc.record({ pass: fc.integer({ min: 1, max: 12 }) }) },
      { weight: 6, arbitrary: fc.record({ grow: fc.nat(100), kept: fc.nat(100), by: fc.constantFrom(1, 10, 2000) }) },
      { weight: 1, arbitrary: fc.record({ remove: fc.nat(30), length: fc.constantFrom(1, 1000, 300_000) }) },
      { weight: 1, arbitrary: fc.record({ removeAny: fc.nat(100) }) },
      { weight: 1, arbitrary: fc.constant({ tidy: true }) },
      { weight: 1, arbitrary: fc.record({ crash: fc.integer({ min: 1, max: 1000 }) }) },
      { weight: 1, arbitrary: fc.constant({ kill: true }) },
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
        const fixture = new ChunkStoreFixture();
        const known = new Map<string, Buffer>();
        const durable = new Set<string>();
        for (const action of steps) {
          if ('write' in action) {
            const { name, data } = createChunk(action.write, action.length);
            known.set(name, data);
            fixture.write(action.write, action.length, (code) => code === '' && durable.add(name));
          } else if ('grow' in action && known.size > 0) {
            const before = [...known.values()][action.grow % known.size] ?? Buffer.alloc(0);
            const parentBytes = Math.ceil((before.length * action.kept) / 100);
            const added = Buffer.alloc(action.by, `${action.grow} more`);
            const data = Buffer.concat([before.subarray(0, parentBytes), added]);
            const name = chunkHashOf(data);
            known.set(name, data);
            fixture.store.writeAppended(name, { parent: chunkHashOf(before), parentBytes }, added, (error) => {
              if (error === null) durable.add(name);
            });
          } else if ('removeAny' in action && known.size > 0) {
            const name = [...known.keys()][action.removeAny % known.size] ?? '';
            durable.delete(name);
            fixture.store.remove(name);
          } else if ('tidy' in action) fixture.store.compact();
          else if ('pass' in action) for (let i = 0; i < action.pass; i++) fixture.time.runOneDeferred();
          else if ('remove' in action) {
            const { name } = createChunk(action.remove, action.length);
            durable.delete(name);
            fixture.store.remove(name);
          } else if ('crash' in action || 'kill' in action)
            fixture.restart('crash' in action ? action.crash : undefined);
        }
        fixture.restart(7);
        fixture.time.runAllDeferred();
        for (const [name, data] of known) {
          let read: Buffer | null | undefined;
          fixture.store.read(name, (error, found) => {
            expect(error).to.equal(null);
            read = found;
          });
          fixture.time.runAllDeferred();
          if (durable.has(name)) expect(read?.equals(data)).to.equal(true);
          else if (read != null) expect(matchesChunkHash(name, read)).to.equal(true);
        }
      }),
      { numRuns: 150 },
    );
  });

  it('uses space only for the appended bytes of a growing chunk, and keeps it in few fragments', () => {
    const fixture = new ChunkStoreFixture();
    const usedBytes = () =>
      fixture
        .packFileNames()
        .reduce((bytes, file) => bytes + fixture.disk.contents(`${PACK_DIRECTORY}/${file}`).length, 0);
    let data = Buffer.alloc(20_000, 'a');
    fixture.store.write(chunkHashOf(data), data, () => {});
    fixture.time.runAllDeferred();
    const before = usedBytes();
    const lines = 255;
    for (let i = 0; i < lines; i++) {
      const line = Buffer.from(`line ${i} of a log that grows all the time\n`);
      const grown = Buffer.concat([data, line]);
      const growth = { parent: chunkHashOf(data), parentBytes: data.length };
      fixture.store.writeAppended(chunkHashOf(grown), growth, line, (error) => expect(error).to.equal(null));
      fixture.time.runAllDeferred();
      data = grown;
    }
    // Most of the space per append goes to the chunk's name, which is longer than the appended line.
    expect((usedBytes() - before) / lines).to.be.below(500);
    fixture.disk.faults.slow({ operation: 'read', path: PACK_DIRECTORY, ms: 1 });
    const start_ms = fixture.time.now();
    let read: unknown;
    fixture.store.read(chunkHashOf(data), (_, found) => {
      read = [found?.equals(data), fixture.time.now() - start_ms];
    });
    fixture.time.advance(100);
    // The chunk has nine fragments and eight are read concurrently, so the read takes two rounds of 1 ms.
    expect(read).to.deep.equal([true, 2]);
  });

  it('writes concurrent chunks to one pack with a shared sync', () => {
    const fixture = new ChunkStoreFixture();
    fixture.time.runAllDeferred();
    let written = 0;
    for (let i = 0; i < 64; i++) fixture.write(i, 1000, () => written++);
    fixture.time.runAllDeferred();
    expect([written, fixture.packFileNames()]).to.deep.equal([64, ['1']]);
  });

  it('deletes a pack with no needed chunks, and compacts a pack that is mostly garbage', () => {
    const fixture = new ChunkStoreFixture();
    for (let i = 0; i < 10; i++) fixture.write(i);
    fixture.time.runAllDeferred();
    for (let i = 0; i < 9; i++) fixture.store.remove(createChunk(i).name);
    expect(fixture.packFileNames()).to.deep.equal(['1']);
    fixture.store.compact();
    fixture.time.runAllDeferred();
    expect([fixture.packFileNames(), fixture.read(9)]).to.deep.equal([['2'], createChunk(9).data]);
    fixture.store.remove(createChunk(9).name);
    fixture.time.runAllDeferred();
    expect(fixture.packFileNames()).to.deep.equal([]);
  });

  it('merges small packs, and rewrites each chunk only a few times', () => {
    const fixture = new ChunkStoreFixture();
    for (let i = 0; i < 300; i++) {
      fixture.write(i, 100);
      fixture.time.runAllDeferred();
    }
    expect(fixture.packFileNames().length).to.be.below(100);
    for (let i = 300; i < 3000; i++) {
      fixture.write(i, 100);
      fixture.time.runAllDeferred();
    }
    const packs = Number(fixture.packFileNames().sort((a, b) => Number(b) - Number(a))[0]);
    expect([packs < 3200, fixture.packFileNames().length < 100]).to.deep.equal([true, true]);
    fixture.restart();
    for (const i of [0, 150, 299]) expect(fixture.read(i, 100)).to.deep.equal(createChunk(i, 100).data);
  });

  it('writes each full chunk once, even if it arrives alone', () => {
    const fixture = new ChunkStoreFixture();
    for (let i = 0; i < 33; i++) {
      fixture.write(i, CHUNK_BYTES);
      fixture.time.runAllDeferred();
    }
    expect(fixture.packFileNames().map(Number)).to.have.members(Array.from({ length: 33 }, (_, i) => i + 1));
  });

  it('loads a pack of few chunks with one read, and keeps few packs open', () => {
    const fixture = new ChunkStoreFixture();
    for (let i = 0; i < 30; i++) {
      fixture.write(i);
      fixture.time.runAllDeferred();
    }
    fixture.restart();
    let [reads, openFiles] = [0, 0];
    const { disk } = fixture;
    const perform = disk.perform.bind(disk);
    patch(disk, {
      perform(owner, request, ...rest) {
        if (request.operation === 'read') reads++;
        openFiles = Math.max(openFiles, disk.openFiles);
        perform(owner, request, ...rest);
      },
    });
    fixture.time.runAllDeferred();
    // The chunks of the last two packs are verified.
    expect([fixture.store.chunkCount, reads]).to.deep.equal([30, 30 + 2]);
    expect(openFiles).to.be.at.most(12);
  });

  it('reads adjacent chunks together during compaction', () => {
    const fixture = createMostlyRemovedPack();
    // Chunks 0 to 9 and 20 to 29 need one read each. Any further read fails.
    fixture.disk.faults.fail({ operation: 'read', path: PACK_DIRECTORY, code: 'EIO', skip: 2, times: 100 });
    fixture.store.compact();
    fixture.time.runAllDeferred();
    fixture.disk.faults.heal();
    expect(fixture.packFileNames()).to.deep.equal(['2']);
    for (const i of [0, 9, 20, 29]) expect(fixture.read(i)).to.deep.equal(createChunk(i).data);
  });

  it('limits a combined read to 256 KiB and to one pack', () => {
    const length = 100 << 10;
    const places = [1, 1, 1, 2].map((number, i) => ({ pack: { number }, offset: i * length, length }) as ChunkLocation);
    expect(groupIntoRanges(places).map((range) => range.locations.length)).to.deep.equal([2, 1, 1]);
  });

  it('moves a chunk during compaction even if an adjacent chunk is corrupt or unreadable', () => {
    const unmovedChunks = (injectFault: (fixture: ChunkStoreFixture) => void) => {
      const fixture = createMostlyRemovedPack();
      injectFault(fixture);
      fixture.store.compact();
      fixture.time.runAllDeferred();
      return Array.from({ length: 100 }, (_, i) => i).filter(
        (i) => fixture.store.locate(createChunk(i).name)?.file === '1',
      );
    };
    const corruptChunk = ({ disk, store }: ChunkStoreFixture) =>
      disk.flipBit(`${PACK_DIRECTORY}/1`, 8 * (store.locate(createChunk(5).name)?.offset ?? 0));
    expect(unmovedChunks(corruptChunk)).to.deep.equal([5]);
    // The combined reads of both ranges fail, and then the separate read of the first chunk fails.
    const failReads = ({ disk }: ChunkStoreFixture) =>
      disk.faults.fail({ operation: 'read', path: PACK_DIRECTORY, code: 'EIO', times: 3 });
    expect(unmovedChunks(failReads)).to.deep.equal([0]);
  });

  it('detects a corrupt chunk on read, and allows it to be rewritten', () => {
    const fixture = new ChunkStoreFixture();
    for (const i of [1, 2]) fixture.write(i);
    fixture.time.runAllDeferred();
    const { file = '', offset = 0 } = fixture.store.locate(createChunk(1).name) ?? {};
    fixture.disk.flipBit(`${PACK_DIRECTORY}/${file}`, 8 * offset + 100);
    expect([fixture.read(1), fixture.read(2)]).to.deep.equal(['ROT', createChunk(2).data]);
    fixture.write(1);
    fixture.time.runAllDeferred();
    expect(fixture.read(1)).to.deep.equal(createChunk(1).data);
  });

  it('rejects writes while the disk is full, and leaves no partial pack', () => {
    const fixture = new ChunkStoreFixture();
    fixture.write(1);
    fixture.time.runAllDeferred();
    fixture.disk.faults.setFreeSpace(500);
    const codes: string[] = [];
    for (const i of [2, 3]) fixture.write(i, 1000, (code) => codes.push(code));
    fixture.time.runAllDeferred();
    expect([codes, fixture.packFileNames(), fixture.read(1)]).to.deep.equal([
      ['ENOSPC', 'ENOSPC'],
      ['1'],
      createChunk(1).data,
    ]);
    fixture.disk.faults.fail({ operation: 'write', path: PACK_DIRECTORY, code: 'ENOSPC' });
    fixture.disk.faults.setFreeSpace(1e9);
    fixture.write(4, 1000, (code) => codes.push(code));
    fixture.time.runAllDeferred();
    expect([codes.at(-1), fixture.packFileNames()]).to.deep.equal(['ENOSPC', ['1']]);
    fixture.write(2, 1000, (code) => codes.push(code));
    fixture.time.runAllDeferred();
    expect([codes.at(-1), fixture.read(2)]).to.deep.equal(['', createChunk(2).data]);
  });

  it('compacts a mostly removed pack', () => {
    const fixture = new ChunkStoreFixture();
    for (let i = 0; i < 10; i++) fixture.write(i);
    fixture.time.runAllDeferred();
    for (let i = 1; i < 10; i++) fixture.store.remove(createChunk(i).name);
    fixture.store.compact();
    fixture.time.runAllDeferred();
    expect([fixture.packFileNames(), fixture.read(0)]).to.deep.equal([['2'], createChunk(0).data]);
  });

  it('keeps all chunks after disk errors during startup', () => {
    const operations = ['list', 'open', 'read', 'sync'] as const;
    for (const operation of operations)
      for (let skip = 0; skip < 12; skip++) {
        const fixture = new ChunkStoreFixture();
        for (let i = 1; i <= 3; i++) {
          fixture.write(i);
          fixture.time.runAllDeferred();
        }
        fixture.disk.faults.fail({ operation, path: PACK_DIRECTORY, code: 'EMFILE', skip, times: 3 });
        fixture.restart();
        fixture.time.advance(5000);
        fixture.disk.faults.heal();
        const codes: string[] = [];
        for (let i = 4; i <= 6; i++) {
          fixture.write(i, 1000, (code) => codes.push(code));
          fixture.time.runAllDeferred();
        }
        fixture.restart();
        const missing = [1, 2, 3, 4, 5, 6].filter((i) => !Buffer.isBuffer(fixture.read(i)));
        expect([missing, codes], `${operation} ${skip}`).to.deep.equal([[], ['', '', '']]);
      }
  });

  it('quarantines a pack with a corrupt index, and reports its chunks as missing', () => {
    const fixture = new ChunkStoreFixture();
    for (let i = 1; i <= 5; i++) {
      fixture.write(i);
      fixture.time.runAllDeferred();
    }
    fixture.disk.flipBit(`${PACK_DIRECTORY}/1`, 100);
    fixture.restart();
    expect([fixture.read(1), fixture.read(2)]).to.deep.equal([null, createChunk(2).data]);
    expect(fixture.packFileNames()).to.deep.equal(['1.damaged', '2', '3', '4', '5']);
  });

  it('changes no file after it is closed, even if a compaction was in progress', () => {
    for (let steps = 0; steps < 60; steps++) {
      const fixture = new ChunkStoreFixture();
      for (let i = 0; i < 40; i++) fixture.write(i);
      fixture.time.runAllDeferred();
      for (let i = 0; i < 39; i += i === 20 ? 2 : 1) fixture.store.remove(createChunk(i).name);
      fixture.store.compact();
      for (let i = 0; i < steps; i++) fixture.time.runOneDeferred();
      let files: string[] | null = null;
      fixture.store.close(() => {
        files = fixture.packFileNames();
      });
      fixture.time.runAllDeferred();
      expect([files, fixture.disk.openFiles]).to.deep.equal([fixture.packFileNames(), 0]);
    }
  });
});
