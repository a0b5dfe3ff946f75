/** The log on a disk that is full, fails or lies: it waits, ends or refuses, and never says what is not so. */
import { expect } from 'chai';
import type { LogLocation } from '../../node/storage/log.js';
import { LogWorld, run, summary } from './log-world.js';

describe('write-ahead log under disk faults', () => {
  let world: LogWorld;
  beforeEach(() => {
    world = new LogWorld();
  });

  describe('on a full disk', () => {
    /** A log whose next segment cannot be made. */
    const fill = () => {
      world.disk.faults.setFreeSpace(10_000);
      world.open();
      world.time.pass(0);
    };

    it('reports space as low, then as full, and resumes automatically when space is freed', () => {
      fill();
      expect(world.log.spaceStatus()).to.equal('low');
      let next = 1;
      while (world.log.spaceStatus() === 'low') world.append([run('c', next++, 1, { fill: 400 })]);
      expect(world.log.spaceStatus()).to.equal('full');
      world.disk.faults.heal();
      world.time.pass(1000);
      expect(world.log.spaceStatus()).to.equal('ok');
      for (let i = 0; i < 20; i++) world.append([run('c', next++, 1, { fill: 400 })]);
      world.crash().open();
      expect(world.recovered.get('c')?.batches).to.have.length(next - 1);
      expect(world.fatal).to.deep.equal([]);
    });

    it('delays an append that needs a new segment, and loses nothing', () => {
      fill();
      let durable = false;
      world.log.append({ hardStates: [], starts: [], entryBatches: [run('c', 1, 1, { fill: 7800 })] }, () => {
        durable = true;
      });
      world.time.pass(5000);
      expect([durable, world.log.spaceStatus()]).to.deep.equal([false, 'full']);
      world.disk.faults.heal();
      world.time.pass(1000);
      expect([durable, world.log.spaceStatus()]).to.deep.equal([true, 'ok']);
      world.crash().open();
      expect(summary(world.recovered)).to.deep.equal({ c: 'term 0 for , 1-1' });
    });

    it('recovers from a partial segment file that it failed to delete', () => {
      world.disk.faults.fail({ operation: 'remove', path: '0000000002', code: 'EIO', skip: 1 });
      fill();
      expect(world.names()).to.deep.equal(['0000000001.log', '0000000002.tmp']);
      world.disk.faults.heal();
      world.time.pass(1000);
      expect(world.names()).to.deep.equal(['0000000001.log', '0000000002.log']);
      expect(world.log.spaceStatus()).to.equal('ok');
    });

    it('leaves the remaining free space unused while it waits', () => {
      fill();
      expect(world.names()).to.deep.equal(['0000000001.log']);
      expect(world.disk.faults.free_bytes).to.equal(10_000 - 8192);
    });

    it('also waits and retries if it runs out of file descriptors for the next segment', () => {
      world.disk.faults.fail({ operation: 'open', path: '0000000002', code: 'EMFILE' });
      world.open();
      world.time.pass(0);
      expect(world.log.spaceStatus()).to.equal('low');
      world.time.pass(1000);
      expect([world.log.spaceStatus(), world.fatal.length]).to.deep.equal(['ok', 0]);
    });

    it('fails with ENOSPC if there is no space to create a new log', () => {
      world.disk.faults.setFreeSpace(1000);
      const outcome = world.tryOpen();
      world.time.settle();
      expect(outcome.error?.code).to.equal('ENOSPC');
      expect(world.disk.openFiles).to.equal(0);
      world.disk.faults.heal();
      world.open();
    });
  });

  describe('on a failing disk', () => {
    for (const operation of ['write', 'sync'] as const)
      it(`reports a failed ${operation} as fatal once, without acknowledging or retrying the append`, () => {
        world.open();
        world.append([run('c', 1)]);
        world.disk.faults.fail({ operation, code: 'EIO' });
        let answered = false;
        world.log.append({ hardStates: [], starts: [], entryBatches: [run('c', 2)] }, () => {
          answered = true;
        });
        world.time.pass(5000);
        const append = () =>
          world.log.append({ hardStates: [], starts: [], entryBatches: [run('c', 3)] }, () => assertNever());
        append();
        append();
        world.time.pass(5000);
        expect(answered).to.equal(false);
        expect(world.fatal.map((error) => error.code)).to.deep.equal(['EIO']);
      });

    it('reports a fatal error if preallocating a segment fails for a reason other than space', () => {
      world.disk.faults.fail({ operation: 'sync', path: '0000000002', code: 'EIO' });
      world.open();
      world.time.pass(5000);
      expect(world.fatal.map((error) => error.code)).to.deep.equal(['EIO']);
      expect(world.names()).to.deep.equal(['0000000001.log']);
    });

    for (const sync of ['succeeds', 'fails too'])
      it(`acknowledges no append after a fatal error in another file, even if the append's own sync ${sync}`, () => {
        world.open();
        world.append([run('c', 1, 1, { fill: 7000 })]);
        world.disk.faults.fail({ operation: 'write', path: '0000000003', code: 'EIO' });
        world.disk.faults.slow({ operation: 'write', path: '0000000003', ms: 20 });
        world.log.append({ hardStates: [], starts: [], entryBatches: [run('c', 2, 1, { fill: 7000 })] }, () => {
          // Now segment 3 is being made.
          world.disk.faults.slow({ operation: 'sync', path: '0000000002', ms: 50 });
          if (sync === 'fails too') world.disk.faults.fail({ operation: 'sync', path: '0000000002', code: 'EIO' });
          world.log.append({ hardStates: [], starts: [], entryBatches: [run('c', 3)] }, () => assertNever());
        });
        world.time.pass(30);
        expect(world.fatal.map((error) => error.message)).to.deep.equal(['EIO: /data/n1/log/0000000003.tmp']);
        world.time.pass(5000);
        expect(world.fatal).to.have.length(1);
      });

    it('makes data that a failed sync left in the page cache durable at the next start', () => {
      world.open();
      world.append([run('c', 1)]);
      world.disk.faults.fail({ operation: 'sync', code: 'EIO' });
      world.log.append({ hardStates: [], starts: [], entryBatches: [run('c', 2)] }, () => {});
      world.time.settle();
      world.kill().open();
      const seen = summary(world.recovered);
      expect(seen).to.deep.equal({ c: 'term 0 for , 1-1 2-2' });
      world.crash().open();
      expect(summary(world.recovered)).to.deep.equal(seen);
    });

    it('opens after power failures in each of the last two segments, with an interrupted recovery in between', () => {
      const words = { hardStates: [], starts: [] };
      for (let seed = 1; seed <= 40; seed++)
        for (let steps = 0; steps < 24; steps += 2) {
          world = new LogWorld().open();
          world.append([run('c', 1, 1, { fill: 5000 })]);
          world.disk.faults.slow({ operation: 'write', path: '0000000002', ms: 20 });
          world.log.append({ ...words, entryBatches: [run('c', 2, 1, { fill: 4000 })] }, () => assertNever());
          world.time.pass(5);
          world.disk.faults.clearDelays();
          world.crash({ seed }).tryOpen();
          for (let i = 0; i < steps; i++) world.time.step();
          world.kill().tryOpen();
          while (!world.isOpen) if (!world.time.step()) assertNever();
          const next = (world.recovered.get('c')?.batches.length ?? 0) + 1;
          world.log.append({ ...words, entryBatches: [run('c', next, 1, { fill: 1500 })] }, () => {});
          for (let i = 0; i < seed % 5; i++) world.time.step();
          world.crash({ seed: seed + 100 }).open();
        }
    });

    it('returns a read error to the caller and keeps running', () => {
      world.open();
      const [place] = world.append([run('c', 1)]);
      world.disk.faults.fail({ operation: 'read', code: 'EIO' });
      expect(world.read(place as LogLocation)).to.equal('EIO');
      expect(world.read(place as LogLocation)).to.be.instanceOf(Buffer);
      expect(world.fatal).to.deep.equal([]);
    });

    it('detects any flipped bit in a record when reading it', () => {
      world.open();
      const [place] = world.append([run('c', 1)]) as [LogLocation];
      for (let bit = place.offset * 8; bit < (place.offset + place.length) * 8; bit++) {
        world.disk.flip(world.path(1), bit);
        expect(world.read(place)).to.equal('ROT');
        world.disk.flip(world.path(1), bit);
      }
    });

    it('detects a valid record that is stored at the wrong offset or in the wrong segment', () => {
      world.open();
      const [place] = world.append([run('c', 1)]) as [LogLocation];
      const record = world.contents(1).subarray(place.offset, place.offset + place.length);
      world.put(1, 4096, record).put(2, place.offset, record);
      expect(world.read(place)).to.be.instanceOf(Buffer);
      expect(world.read({ ...place, offset: 4096 })).to.equal('ROT');
      expect(world.read({ ...place, segment: 2 })).to.equal('ROT');
    });
  });

  it('closes cleanly while preallocating a segment or waiting for space', () => {
    for (const room of [Number.POSITIVE_INFINITY, 10_000]) {
      world = new LogWorld();
      world.disk.faults.setFreeSpace(room);
      world.tryOpen();
      while (!world.isOpen) world.time.step();
      if (room === 10_000) world.time.settle();
      let closed = false;
      world.log.close(() => {
        closed = true;
      });
      world.time.pass(5000);
      expect([closed, world.disk.openFiles]).to.deep.equal([true, 0]);
    }
  });
});

function assertNever(): never {
  throw new Error('must not be called');
}
