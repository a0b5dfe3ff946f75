/** Chunks of files on the disk of a node: what was said to be durable is, whatever happens to the process, the power or the disk. */
import { dirname } from 'node:path';
import { expect } from 'chai';
import fc from 'fast-check';
import { ChunkStore } from '../../node/files/chunk-store.js';
import { matchesChunkHash } from '../../node/files/chunks.js';
import type { ChunkLocation } from '../../node/files/places.js';
import { groupIntoRanges } from '../../node/files/stretches.js';
import { hashToString } from '../../node/services/files/rows.js';
import { makeDurableDirectory } from '../../node/storage/folder.js';
import { sha256 } from '../simulation/file-client.js';
import { SimulatedDisk } from '../simulation/files.js';
import { seeded, VirtualTime } from './virtual-time.js';

const FOLDER = '/data/n1/files';

const nameOf = (data: Buffer): string => hashToString(sha256(data));

/** Bytes of their own for each number. */
function chunk(number: number, length = 1000): { name: string; data: Buffer } {
  const data = Buffer.alloc(length, `chunk ${number}.`);
  return { name: nameOf(data), data };
}

class StoreWorld {
  readonly time = new VirtualTime();
  readonly disk = new SimulatedDisk(this.time);
  store: ChunkStore;

  constructor() {
    makeDurableDirectory(this.disk.mount(), dirname(FOLDER), () => {});
    this.time.settle();
    this.store = this.#open();
  }

  /** As at the start of a node, which makes durable the names that it finds in its data folder. */
  #open(): ChunkStore {
    const files = this.disk.mount();
    files.syncFolder(dirname(FOLDER), () => {});
    this.time.settle();
    return new ChunkStore(files, FOLDER, this.time);
  }

  /** Begins to write; `told` hears of the end: '' or the code of an error. */
  write(number: number, length?: number, told: (code: string) => void = () => {}): void {
    const { name, data } = chunk(number, length);
    this.store.write(name, data, (error) => told(error === null ? '' : (error.code ?? '?')));
  }

  read(number: number, length?: number): Buffer | string | null {
    let result: Buffer | string | null = 'no answer';
    this.store.read(chunk(number, length).name, (error, data) => {
      result = error === null ? data : (error.code ?? '?');
    });
    this.time.settle();
    return result;
  }

  /** The process ends, and with `power` the power goes too; then another one opens what is there. */
  restart(power?: number): void {
    if (power === undefined) this.disk.kill();
    else this.disk.crash({ random: seeded(power) });
    this.time.settle();
    this.store = this.#open();
  }

  files(): string[] {
    return this.disk.paths().map((path) => path.slice(FOLDER.length + 1));
  }
}

/** One file of a hundred chunks, of which those from 0 to 9 and from 20 to 29 are still needed. */
function mostlyRemoved(): StoreWorld {
  const world = new StoreWorld();
  world.time.settle();
  for (let i = 0; i < 100; i++) world.write(i);
  world.time.settle();
  for (let i = 10; i < 100; i++) if (i < 20 || i >= 30) world.store.remove(chunk(i).name);
  return world;
}

describe('the chunk store', () => {
  it('keeps every acknowledged chunk after a power failure at any moment, and never returns a partial chunk', () => {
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
    fc.assert(
      fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
        const world = new StoreWorld();
        const known = new Map<string, Buffer>();
        const durable = new Set<string>();
        for (const one of steps) {
          if ('write' in one) {
            const { name, data } = chunk(one.write, one.length);
            known.set(name, data);
            world.write(one.write, one.length, (code) => code === '' && durable.add(name));
          } else if ('grow' in one && known.size > 0) {
            const before = [...known.values()][one.grow % known.size] ?? Buffer.alloc(0);
            const parentBytes = Math.ceil((before.length * one.kept) / 100);
            const added = Buffer.alloc(one.by, `${one.grow} more`);
            const data = Buffer.concat([before.subarray(0, parentBytes), added]);
            const name = nameOf(data);
            known.set(name, data);
            world.store.writeAppended(name, { parent: nameOf(before), parentBytes }, added, (error) => {
              if (error === null) durable.add(name);
            });
          } else if ('removeAny' in one && known.size > 0) {
            const name = [...known.keys()][one.removeAny % known.size] ?? '';
            durable.delete(name);
            world.store.remove(name);
          } else if ('tidy' in one) world.store.compact();
          else if ('pass' in one) for (let i = 0; i < one.pass; i++) world.time.step();
          else if ('remove' in one) {
            const { name } = chunk(one.remove, one.length);
            durable.delete(name);
            world.store.remove(name);
          } else if ('crash' in one || 'kill' in one) world.restart('crash' in one ? one.crash : undefined);
        }
        world.restart(7);
        world.time.settle();
        for (const [name, data] of known) {
          let read: Buffer | null | undefined;
          world.store.read(name, (error, found) => {
            expect(error).to.equal(null);
            read = found;
          });
          world.time.settle();
          if (durable.has(name)) expect(read?.equals(data)).to.equal(true);
          else if (read != null) expect(matchesChunkHash(name, read)).to.equal(true);
        }
      }),
      { numRuns: 150 },
    );
  });

  it('uses space only for the appended bytes of a growing chunk, and keeps it in few fragments', () => {
    const world = new StoreWorld();
    const used = () =>
      world.files().reduce((bytes, file) => bytes + world.disk.contents(`${FOLDER}/${file}`).length, 0);
    let data = Buffer.alloc(20_000, 'a');
    world.store.write(nameOf(data), data, () => {});
    world.time.settle();
    const before = used();
    const lines = 255;
    for (let i = 0; i < lines; i++) {
      const line = Buffer.from(`line ${i} of a log that grows all the time\n`);
      const grown = Buffer.concat([data, line]);
      const growth = { parent: nameOf(data), parentBytes: data.length };
      world.store.writeAppended(nameOf(grown), growth, line, (error) => expect(error).to.equal(null));
      world.time.settle();
      data = grown;
    }
    // A name takes more than the line.
    expect((used() - before) / lines).to.be.below(500);
    world.disk.faults.slow({ operation: 'read', path: FOLDER, ms: 1 });
    const began = world.time.now();
    let read: unknown;
    world.store.read(nameOf(data), (_, found) => {
      read = [found?.equals(data), world.time.now() - began];
    });
    world.time.pass(100);
    // Eight at a time are read, and there are nine.
    expect(read).to.deep.equal([true, 2]);
  });

  it('writes concurrent chunks to one pack with a shared sync', () => {
    const world = new StoreWorld();
    world.time.settle();
    let written = 0;
    for (let i = 0; i < 64; i++) world.write(i, 1000, () => written++);
    world.time.settle();
    expect([written, world.files()]).to.deep.equal([64, ['1']]);
  });

  it('deletes a pack with no needed chunks, and compacts a pack that is mostly garbage', () => {
    const world = new StoreWorld();
    for (let i = 0; i < 10; i++) world.write(i);
    world.time.settle();
    for (let i = 0; i < 9; i++) world.store.remove(chunk(i).name);
    expect(world.files()).to.deep.equal(['1']);
    world.store.compact();
    world.time.settle();
    expect([world.files(), world.read(9)]).to.deep.equal([['2'], chunk(9).data]);
    world.store.remove(chunk(9).name);
    world.time.settle();
    expect(world.files()).to.deep.equal([]);
  });

  it('merges small packs, and rewrites each chunk only a few times', () => {
    const world = new StoreWorld();
    for (let i = 0; i < 300; i++) {
      world.write(i, 100);
      world.time.settle();
    }
    expect(world.files().length).to.be.below(100);
    for (let i = 300; i < 3000; i++) {
      world.write(i, 100);
      world.time.settle();
    }
    const packs = Number(world.files().sort((a, b) => Number(b) - Number(a))[0]);
    expect([packs < 3200, world.files().length < 100]).to.deep.equal([true, true]);
    world.restart();
    for (const i of [0, 150, 299]) expect(world.read(i, 100)).to.deep.equal(chunk(i, 100).data);
  });

  it('reads adjacent chunks together during compaction', () => {
    const world = mostlyRemoved();
    // Those from 0 to 9 and from 20 to 29 take a read each: all further ones fail.
    world.disk.faults.fail({ operation: 'read', path: FOLDER, code: 'EIO', skip: 2, times: 100 });
    world.store.compact();
    world.time.settle();
    world.disk.faults.heal();
    expect(world.files()).to.deep.equal(['2']);
    for (const i of [0, 9, 20, 29]) expect(world.read(i)).to.deep.equal(chunk(i).data);
  });

  it('limits a combined read to 256 KiB and to one pack', () => {
    const length = 100 << 10;
    const places = [1, 1, 1, 2].map((number, i) => ({ pack: { number }, offset: i * length, length }) as ChunkLocation);
    expect(groupIntoRanges(places).map((stretch) => stretch.locations.length)).to.deep.equal([2, 1, 1]);
  });

  it('moves a chunk during compaction even if an adjacent chunk is corrupt or unreadable', () => {
    const stayed = (harm: (world: StoreWorld) => void) => {
      const world = mostlyRemoved();
      harm(world);
      world.store.compact();
      world.time.settle();
      return Array.from({ length: 100 }, (_, i) => i).filter((i) => world.store.locate(chunk(i).name)?.file === '1');
    };
    const rot = ({ disk, store }: StoreWorld) =>
      disk.flip(`${FOLDER}/1`, 8 * (store.locate(chunk(5).name)?.offset ?? 0));
    expect(stayed(rot)).to.deep.equal([5]);
    // The reads of both rows of neighbours fail, and then that of the first chunk by itself.
    const fail = ({ disk }: StoreWorld) => disk.faults.fail({ operation: 'read', path: FOLDER, code: 'EIO', times: 3 });
    expect(stayed(fail)).to.deep.equal([0]);
  });

  it('detects a corrupt chunk on read, and allows it to be rewritten', () => {
    const world = new StoreWorld();
    for (const i of [1, 2]) world.write(i);
    world.time.settle();
    const { file = '', offset = 0 } = world.store.locate(chunk(1).name) ?? {};
    world.disk.flip(`${FOLDER}/${file}`, 8 * offset + 100);
    expect([world.read(1), world.read(2)]).to.deep.equal(['ROT', chunk(2).data]);
    world.write(1);
    world.time.settle();
    expect(world.read(1)).to.deep.equal(chunk(1).data);
  });

  it('rejects writes while the disk is full or nearly full, and leaves no partial pack', () => {
    const world = new StoreWorld();
    world.write(1);
    world.time.settle();
    world.disk.faults.setFreeSpace(200_000_000);
    const told: string[] = [];
    for (const i of [2, 3]) world.write(i, 1000, (code) => told.push(code));
    world.time.settle();
    expect([told, world.files(), world.read(1)]).to.deep.equal([['ENOSPC', 'ENOSPC'], ['1'], chunk(1).data]);
    world.disk.faults.fail({ operation: 'write', path: FOLDER, code: 'ENOSPC' });
    world.disk.faults.setFreeSpace(1e9);
    world.write(4, 1000, (code) => told.push(code));
    world.time.settle();
    expect([told.at(-1), world.files()]).to.deep.equal(['ENOSPC', ['1']]);
    world.write(2, 1000, (code) => told.push(code));
    world.time.settle();
    expect([told.at(-1), world.read(2)]).to.deep.equal(['', chunk(2).data]);
  });

  it('compacts a mostly removed pack even if the disk is nearly full', () => {
    const world = new StoreWorld();
    for (let i = 0; i < 10; i++) world.write(i);
    world.time.settle();
    world.disk.faults.setFreeSpace(200_000_000);
    for (let i = 1; i < 10; i++) world.store.remove(chunk(i).name);
    world.store.compact();
    world.time.settle();
    expect([world.files(), world.read(0)]).to.deep.equal([['2'], chunk(0).data]);
  });

  it('keeps all chunks after disk errors during startup', () => {
    const operations = ['list', 'open', 'read', 'sync'] as const;
    for (const operation of operations)
      for (let skip = 0; skip < 12; skip++) {
        const world = new StoreWorld();
        for (let i = 1; i <= 3; i++) {
          world.write(i);
          world.time.settle();
        }
        world.disk.faults.fail({ operation, path: FOLDER, code: 'EMFILE', skip, times: 3 });
        world.restart();
        world.time.pass(5000);
        world.disk.faults.heal();
        const told: string[] = [];
        for (let i = 4; i <= 6; i++) {
          world.write(i, 1000, (code) => told.push(code));
          world.time.settle();
        }
        world.restart();
        const missing = [1, 2, 3, 4, 5, 6].filter((i) => !Buffer.isBuffer(world.read(i)));
        expect([missing, told], `${operation} ${skip}`).to.deep.equal([[], ['', '', '']]);
      }
  });

  it('quarantines a pack with a corrupt index, and reports its chunks as missing', () => {
    const world = new StoreWorld();
    for (let i = 1; i <= 5; i++) {
      world.write(i);
      world.time.settle();
    }
    world.disk.flip(`${FOLDER}/1`, 100);
    world.restart();
    expect([world.read(1), world.read(2)]).to.deep.equal([null, chunk(2).data]);
    expect(world.files()).to.deep.equal(['1.damaged', '2', '3', '4', '5']);
  });

  it('changes no file after it is closed, even if a compaction was in progress', () => {
    for (let steps = 0; steps < 60; steps++) {
      const world = new StoreWorld();
      for (let i = 0; i < 40; i++) world.write(i);
      world.time.settle();
      for (let i = 0; i < 39; i += i === 20 ? 2 : 1) world.store.remove(chunk(i).name);
      world.store.compact();
      for (let i = 0; i < steps; i++) world.time.step();
      let files: string[] | null = null;
      world.store.close(() => {
        files = world.files();
      });
      world.time.settle();
      expect([files, world.disk.openFiles]).to.deep.equal([world.files(), 0]);
    }
  });
});
