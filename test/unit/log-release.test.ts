/** Log that is given back: what nobody needs goes from the front, what anybody needs stays, whatever happens meanwhile. */
import { expect } from 'chai';
import type { LogLocation } from '../../node/storage/log.js';
import { parseSegmentName } from '../../node/storage/segment.js';
import { LogWorld, run, summary, vote } from './log-world.js';

describe('write-ahead log compaction', () => {
  let world: LogWorld;
  beforeEach(() => {
    world = new LogWorld(4096).open();
  });

  /** Appends entries of `group` from `first` on, two a segment; their places. */
  const appendMany = (group: string, first: number, count: number): LogLocation[] => {
    const places: LogLocation[] = [];
    for (let i = first; i < first + count; i++) places.push(...world.append([run(group, i, 1, { fill: 1300 })]));
    return places;
  };
  const release = (group: string, index: number) => {
    world.log.release(group, index);
    world.time.settle();
  };
  const segments = () => world.names().flatMap((name) => parseSegmentName(name)?.id ?? []);
  const newest = () => Math.max(...segments()) - 1;
  const checkpoint = (group: string, index: number, term = 1) => world.checkpoints.set(group, { index, term });

  it('deletes segments oldest first, as soon as all their entries are released', () => {
    const places = appendMany('c', 1, 10);
    expect(segments()).to.deep.equal([1, 2, 3, 4, 5, 6]);
    for (const [i, { segment }] of places.entries()) {
      release('c', i + 1);
      const next = places[i + 1]?.segment ?? segment;
      expect(segments()[0], `after entry ${i + 1}`).to.equal(next > segment ? next : segment);
    }
  });

  it('excludes deleted segments from the log size', () => {
    const empty = world.log.usedBytes();
    appendMany('c', 1, 2);
    const two = world.log.usedBytes() - empty;
    appendMany('c', 3, 6);
    const all = world.log.usedBytes();
    release('c', 4);
    expect(all - world.log.usedBytes()).to.equal(2 * (two + 512));
    const left = world.log.usedBytes();
    checkpoint('c', 4);
    world.crash().open();
    expect(world.log.usedBytes()).to.equal(left);
  });

  it('never deletes the active segment', () => {
    const places = appendMany('c', 1, 10);
    release('c', 10);
    expect(segments()).to.deep.equal([5, 6]);
    expect(world.log.findPin()).to.equal(null);
    expect(world.read(places[9] as LogLocation)).to.be.instanceOf(Buffer);
    release('c', 11);
    appendMany('c', 11, 4);
    expect(segments()).to.deep.equal([6, 7, 8]);
  });

  it('reports which Raft group pins the oldest segment, with the index and the log size', () => {
    appendMany('c', 1, 2);
    appendMany('s0', 1, 3);
    appendMany('c', 3, 6);
    const all = world.log.usedBytes();
    expect(world.log.findPin()).to.deep.equal({ group: 'c', index: 2, bytes: all });
    world.log.release('c', 8);
    const told = world.log.findPin();
    world.time.settle();
    expect(segments()[0]).to.equal(2);
    expect(world.log.findPin()).to.deep.equal({ group: 's0', index: 2, bytes: world.log.usedBytes() });
    expect(told, 'the same result before the segment was deleted').to.deep.equal(world.log.findPin());
    release('s0', 2);
    expect(world.log.findPin()).to.deep.equal({ group: 's0', index: 3, bytes: world.log.usedBytes() });
  });

  it("deletes an idle Raft group's segment once that group releases its entries", () => {
    world.append([run('idle', 1, 3)]);
    appendMany('c', 1, 8);
    release('c', 8);
    expect(segments()[0]).to.equal(1);
    release('idle', 3);
    expect(segments()).to.deep.equal([newest(), newest() + 1]);
  });

  it('does not let overwritten entries pin a segment, even if their Raft group is idle', () => {
    appendMany('idle', 1, 6);
    world.append([run('idle', 3, 1, { term: 2 })]);
    appendMany('c', 1, 4);
    release('c', 4);
    release('idle', 2);
    expect(world.log.findPin()).to.include({ group: 'idle', index: 3 });
    release('idle', 3);
    expect(segments()).to.deep.equal([newest(), newest() + 1]);
  });

  it('does not let overwritten entries after a start record pin a segment', () => {
    world.append([run('idle', 5)], [], [{ group: 'idle', index: 4, term: 1 }]);
    appendMany('c', 1, 4);
    world.append([run('idle', 5, 1, { term: 2 })]);
    release('c', 4);
    expect(segments()[0]).to.equal(newest());
  });

  it('keeps a segment with overwritten entries until the overwrite is durable', () => {
    appendMany('c', 1, 6);
    world.disk.faults.slow({ operation: 'write', path: world.path(newest()), ms: 50 });
    world.log.append({ hardStates: [], starts: [], entryBatches: [run('c', 3, 1, { term: 2 })] }, () => {});
    release('c', 2);
    expect(segments()[0]).to.equal(2);
    world.time.pass(100);
    expect(segments()[0]).to.equal(newest());
  });

  it('keeps segments for entries that survive a start record, but not for discarded entries', () => {
    for (const [term, kept] of [
      [1, true],
      [2, false],
    ] as const) {
      world = new LogWorld(4096).open();
      appendMany('idle', 1, 6);
      world.append([], [], [{ group: 'idle', index: 4, term }]);
      appendMany('c', 1, 4);
      release('c', 4);
      release('idle', 4);
      expect(world.log.findPin()?.index ?? null).to.equal(kept ? 6 : null);
    }
  });

  it('reports the same pinned segment after a restart', () => {
    appendMany('s0', 1, 3);
    appendMany('c', 1, 8);
    world.append([run('s0', 2, 1, { term: 2 }), run('c', 9)]);
    const { log } = world;
    const before = log.findPin();
    world.crash().open();
    expect(world.log.findPin()).to.deep.equal(before);
    release('s0', 1);
    release('c', 9);
    expect(segments()[0]).to.equal(newest());
  });

  it('deletes an empty first segment that was too small for the first write batch', () => {
    world.disk.faults.fail({ operation: 'remove', path: world.path(1), code: 'EIO' });
    world.append([run('c', 1, 1, { fill: 50_000 })]);
    checkpoint('c', 1);
    world.crash().open();
    expect(segments()[0]).to.equal(1);
    appendMany('c', 2, 4);
    release('c', 5);
    expect(segments()).to.deep.equal([newest(), newest() + 1]);
    checkpoint('c', 5);
    world.crash().open();
  });

  it('preserves the latest term and vote of every Raft group, even of a group without entries', () => {
    world.append([], [vote('c', 7, 'n2'), vote('quiet', 3, 'n1')]);
    appendMany('c', 1, 8);
    release('c', 8);
    expect(segments()[0]).to.be.greaterThan(2);
    checkpoint('c', 8);
    world.crash().open();
    expect(summary(world.recovered)).to.deep.equal({ c: 'term 7 for n2,', quiet: 'term 3 for n1,' });
  });

  it('deletes a segment only after the next segment has durably stored the latest terms and votes', () => {
    world.append([], [vote('c', 7, 'n2'), vote('quiet', 3, 'n1')]);
    appendMany('c', 1, 2);
    world.disk.faults.slow({ operation: 'write', path: world.path(2), ms: 50 });
    world.log.append({ hardStates: [], starts: [], entryBatches: [run('c', 3, 1, { fill: 1300 })] }, () => {});
    release('c', 2);
    expect(segments()[0], 'while the write is in flight').to.equal(1);
    checkpoint('c', 2);
    world.disk.faults.clearDelays();
    world.crash().open();
    expect(summary(world.recovered)).to.deep.equal({ c: 'term 7 for n2,', quiet: 'term 3 for n1,' });
  });

  it('leaves a recoverable sequence of segments after a power failure at any step', () => {
    let given_back = 0;
    for (let steps = 0; steps < 30; steps++)
      for (const seed of [0, 1, 2, 3]) {
        world = new LogWorld(4096).open();
        appendMany('s0', 1, 1);
        appendMany('c', 1, 12);
        const at = newest();
        checkpoint('c', 10);
        checkpoint('s0', 1);
        world.log.release('s0', 1);
        world.log.release('c', 9);
        // An append and the next segment come in between.
        world.log.append(
          { hardStates: [vote('c', 2, 'n1')], starts: [], entryBatches: [run('c', 13, 1, { fill: 3000 })] },
          () => {},
        );
        for (let i = 0; i < steps; i++) world.time.step();
        world.crash(seed === 0 ? { fate: 'lost' } : { seed }).open();
        const [oldest = 0] = segments();
        expect(oldest).to.be.at.most(at);
        given_back = Math.max(given_back, oldest - 1);
        const { batches = [] } = world.recovered.get('c') ?? {};
        expect(batches.slice(0, 2).map(({ first }) => first)).to.deep.equal([11, 12]);
        for (const { first, location } of batches.slice(0, 2))
          expect(world.read(location)).to.deep.equal(run('c', first, 1, { fill: 1300 }).bytes);
        release('s0', 1);
        release('c', 10);
        expect(segments()[0], 'compaction continues').to.be.at.least(5);
      }
    expect(given_back, 'segments deleted before the power failure').to.be.greaterThan(3);
  });

  it('deletes one segment at a time, and syncs the directory between deletions', () => {
    appendMany('c', 1, 12);
    world.disk.faults.slow({ operation: 'syncFolder', ms: 10 });
    release('c', 12);
    for (let oldest = 2; oldest <= 6; oldest++) {
      expect(segments()[0]).to.equal(oldest);
      world.time.pass(10);
    }
  });

  it('never reuses a segment number', () => {
    appendMany('c', 1, 8);
    release('c', 8);
    const last = newest();
    checkpoint('c', 8);
    world.crash().open();
    const [place] = appendMany('c', 9, 2);
    expect(place?.segment).to.be.at.least(last);
    appendMany('c', 11, 4);
    expect(segments()[0]).to.equal(last);
    expect(newest()).to.be.greaterThan(last);
  });

  it('completes in-flight reads before deleting a segment, and fails later reads with RELEASED', () => {
    const places = appendMany('c', 1, 8);
    const said: string[] = [];
    const read = (i: number) =>
      world.log.read(places[i] as LogLocation, (error, bytes) => {
        said.push(error?.code ?? (bytes.equals(run('c', i + 1, 1, { fill: 1300 }).bytes) ? 'right' : 'wrong'));
      });
    world.disk.faults.slow({ operation: 'read', ms: 50 });
    read(0);
    read(1);
    release('c', 8);
    world.time.pass(20);
    expect(segments()[0], 'the segment stays while a read is in flight').to.equal(1);
    read(1);
    expect(said, 'the callback is asynchronous').to.deep.equal([]);
    world.time.pass(20);
    expect(said).to.deep.equal(['RELEASED']);
    world.time.pass(100);
    expect(said).to.deep.equal(['RELEASED', 'right', 'right']);
    expect(segments()[0]).to.equal(4);
    for (const i of [0, 2, 5]) read(i);
    world.time.pass(100);
    expect(said.slice(3)).to.deep.equal(['RELEASED', 'RELEASED', 'RELEASED']);
    expect(world.disk.openFiles, 'the active and the preallocated segment').to.equal(2);
    expect(world.fatal).to.deep.equal([]);
  });

  it('deletes a segment even if a read failed to open it', () => {
    const world = new LogWorld(4096).open();
    const places: LogLocation[] = [];
    for (let i = 1; i <= 8; i++) places.push(...world.append([run('c', i, 1, { fill: 1300 })]));
    const { checkpoints } = world;
    checkpoints.set('c', { index: 2, term: 1 });
    world.kill().open();
    world.disk.faults.fail({ operation: 'open', path: '0000000001', code: 'EMFILE' });
    let said = '';
    world.log.read(places[0] as LogLocation, (error) => {
      said = error?.code ?? 'read';
    });
    world.log.release('c', 2);
    world.time.settle();
    expect(said).to.equal('EMFILE');
    expect(world.names()[0]).to.equal('0000000002.log');
  });

  for (const operation of ['remove', 'syncFolder'] as const)
    it(`reports a failed ${operation} as fatal, and resumes compaction after a restart`, () => {
      appendMany('c', 1, 8);
      world.disk.faults.fail({ operation, path: '/log', code: 'EIO', skip: 1 });
      release('c', 6);
      world.time.pass(5000);
      expect(world.fatal.map(({ code }) => code)).to.deep.equal(['EIO']);
      world.log.append({ hardStates: [], starts: [], entryBatches: [run('c', 9)] }, () => assertNever());
      release('c', 8);
      expect(segments()[0]).to.equal(operation === 'remove' ? 2 : 3);
      checkpoint('c', 6);
      world.crash().open();
      release('c', 6);
      expect(segments()[0]).to.equal(4);
      expect(summary(world.recovered)).to.deep.equal({ c: 'term 0 for , 7-7 8-8' });
    });

  it('resumes blocked appends immediately when compaction frees space on a full disk', () => {
    appendMany('c', 1, 8);
    world.disk.faults.setFreeSpace(1000);
    appendMany('c', 9, 1);
    expect(world.log.spaceStatus()).to.not.equal('ok');
    let durable = false;
    world.log.append({ hardStates: [], starts: [], entryBatches: [run('c', 10, 1, { fill: 3000 })] }, () => {
      world.log.append({ hardStates: [], starts: [], entryBatches: [run('c', 11, 1, { fill: 3000 })] }, () => {
        durable = true;
      });
    });
    world.time.settle();
    expect([durable, world.log.spaceStatus()]).to.deep.equal([false, 'full']);
    release('c', 8);
    expect([durable, world.log.spaceStatus()]).to.deep.equal([true, 'ok']);
  });

  it('waits only for the current deletion when the log is closed', () => {
    appendMany('c', 1, 12);
    world.disk.faults.slow({ operation: 'remove', ms: 50 });
    world.log.release('c', 12);
    let closed = false;
    world.log.close(() => {
      closed = true;
    });
    world.time.pass(40);
    expect(closed).to.equal(false);
    world.time.pass(20);
    expect([closed, world.disk.openFiles, segments()[0]]).to.deep.equal([true, 0, 2]);
  });
});

function assertNever(): never {
  throw new Error('must not be called');
}
