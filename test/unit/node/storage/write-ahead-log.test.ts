/** Tests the write-ahead log: acknowledged appends survive any restart in order, and faults are always reported. */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { createRealEnvironment } from '../../../../node/process/startup/real-environment.js';
import { parseSegmentName } from '../../../../node/storage/segment.js';
import {
  type EntryBatchHeader,
  type LogLocation,
  type OpenedLog,
  openLog,
} from '../../../../node/storage/write-ahead-log.js';
import { toPromise } from '../../../support/storage/files-compliance.js';
import {
  entryBatch,
  LogFixture,
  parseBatchHeader,
  summarizeRecovery,
  vote,
} from '../../../support/storage/log-fixture.js';

describe('write-ahead log', () => {
  let fixture: LogFixture;
  beforeEach(() => {
    fixture = new LogFixture();
  });

  it('creates its directory and starts empty', () => {
    fixture.open();
    expect(summarizeRecovery(fixture.recovered)).to.deep.equal({});
    expect(fixture.log.spaceStatus()).to.equal('ok');
  });

  it('creates a segment before any append, so that an empty log is distinguishable from a lost log', () => {
    const segments = () => fixture.fileNames().filter((name) => parseSegmentName(name)?.isComplete === true);
    expect(segments()).to.deep.equal([]);
    fixture.open().crash();
    expect(segments()).to.not.deep.equal([]);
    expect(summarizeRecovery(fixture.open().recovered)).to.deep.equal({});
  });

  it('recovers appended entries and their locations in order after a power failure', () => {
    fixture.open();
    const batches = [entryBatch('c', 1, 3), entryBatch('s0', 1, 1), entryBatch('c', 4, 2)];
    const locations = [
      ...fixture.append(batches.slice(0, 2), [vote('c', 2, 'n1')]),
      ...fixture.append(batches.slice(2)),
    ];
    fixture.crash().open();
    expect(summarizeRecovery(fixture.recovered)).to.deep.equal({ c: 'term 2 for n1, 1-3 4-5', s0: 'term 0 for , 1-1' });
    const recovered = [...fixture.recovered.values()].flatMap((group) => group.batches.map((item) => item.location));
    expect(recovered).to.have.deep.members(locations);
    expect(locations.map((place) => fixture.read(place))).to.deep.equal(batches.map((item) => item.bytes));
  });

  it('recovers only the parsed header and the location of an entry batch', () => {
    fixture.open();
    const [location] = fixture.append([entryBatch('c', 1, 3, { term: 7 })]);
    fixture.crash().open();
    expect(fixture.recovered.get('c')?.batches).to.deep.equal([{ group: 'c', first: 1, count: 3, term: 7, location }]);
  });

  it('recovers the latest term and vote of each Raft group', () => {
    fixture.open();
    fixture.append([], [vote('c', 1, 'n1'), vote('s0', 5, '')]);
    fixture.append([], [vote('c', 2, 'n3')]);
    fixture.crash().open();
    expect(summarizeRecovery(fixture.recovered)).to.deep.equal({ c: 'term 2 for n3,', s0: 'term 5 for ,' });
  });

  it('acknowledges a write batch only once it is durable', () => {
    for (let steps = 0; steps < 6; steps++) {
      fixture = new LogFixture().open();
      let durable = false;
      fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 1)] }, () => {
        durable = true;
      });
      for (let i = 0; i < steps; i++) fixture.time.runOneDeferred();
      const acknowledged = durable;
      fixture.crash().open();
      if (acknowledged) expect(summarizeRecovery(fixture.recovered)).to.deep.equal({ c: 'term 0 for , 1-1' });
      if (steps === 0) expect(acknowledged).to.equal(false);
      if (steps === 5) expect(acknowledged).to.equal(true);
    }
  });

  it("accepts the next append in the previous append's callback, but not earlier", () => {
    fixture.open();
    const completions: string[] = [];
    fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 1)] }, () => {
      completions.push('first');
      fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 2)] }, () =>
        completions.push('second'),
      );
    });
    expect(() =>
      fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 9)] }, () => {}),
    ).to.throw('in progress');
    fixture.time.runAllDeferred();
    expect(completions).to.deep.equal(['first', 'second']);
  });

  describe('with entries overwritten by a later entry batch', () => {
    const cases: [string, [number, number][], string][] = [
      [
        'replaces a whole entry batch',
        [
          [1, 3],
          [1, 1],
        ],
        '1-1',
      ],
      [
        'truncates the end of an entry batch',
        [
          [1, 5],
          [4, 1],
        ],
        '1-3 4-4',
      ],
      [
        'discards several entry batches',
        [
          [1, 2],
          [3, 2],
          [5, 2],
          [2, 1],
        ],
        '1-1 2-2',
      ],
      [
        'truncates an entry batch twice',
        [
          [1, 9],
          [6, 3],
          [3, 1],
        ],
        '1-2 3-3',
      ],
      [
        'replaces all entries',
        [
          [1, 3],
          [4, 2],
          [1, 8],
        ],
        '1-8',
      ],
      [
        'truncates nothing if the later batch continues the log',
        [
          [1, 2],
          [3, 2],
        ],
        '1-2 3-4',
      ],
    ];
    for (const [name, batches, remaining] of cases)
      it(name, () => {
        fixture.open();
        for (const [first, count] of batches) fixture.append([entryBatch('c', first, count), entryBatch('s0', 1, 1)]);
        fixture.crash().open();
        expect(summarizeRecovery(fixture.recovered)).to.deep.equal({
          c: `term 0 for , ${remaining}`,
          s0: 'term 0 for , 1-1',
        });
      });

    it('keeps the location of a truncated entry batch', () => {
      fixture.open();
      const [location] = fixture.append([entryBatch('c', 1, 5)]);
      fixture.append([entryBatch('c', 3, 1)]);
      fixture.crash().open();
      expect(fixture.recovered.get('c')?.batches[0]).to.deep.include({ first: 1, count: 2, location });
    });

    it('truncates an entry batch that is overwritten in the same write batch', () => {
      fixture.open();
      fixture.append([entryBatch('c', 1, 5), entryBatch('c', 3, 1)]);
      fixture.crash().open();
      expect(summarizeRecovery(fixture.recovered)).to.deep.equal({ c: 'term 0 for , 1-2 3-3' });
    });
  });

  it("fails to open if a Raft group's entries have a gap", () => {
    fixture.open();
    fixture.append([entryBatch('c', 1, 2)]);
    fixture.append([entryBatch('c', 4, 1)]);
    expect(fixture.crash().expectOpenError().message).to.match(/entries of c before 4 are missing/);
  });

  it('reports the bytes in use, also after a restart', () => {
    fixture.open();
    const before = fixture.log.usedBytes();
    for (let i = 1; i <= 30; i++) fixture.append([entryBatch('c', i, 1, { fill: 900 })]);
    expect(fixture.log.usedBytes() - before).to.be.within(30 * 1024, 40 * 1024);
    const bytes = fixture.log.usedBytes();
    fixture.crash().open();
    expect(fixture.log.usedBytes()).to.equal(bytes);
  });

  it('finishes the in-flight append on close, then closes all files', () => {
    fixture.open();
    for (let i = 1; i <= 30; i++) fixture.append([entryBatch('c', i, 1, { fill: 900 })]);
    const order: string[] = [];
    fixture.disk.faults.slow({ operation: 'sync', ms: 50 });
    fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 31)] }, () => {
      order.push('durable');
      fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 32)] }, () => failIfCalled());
    });
    fixture.log.close(() => order.push('closed'));
    fixture.time.advance(1000);
    expect(order).to.deep.equal(['durable', 'closed']);
    expect(fixture.disk.openFiles).to.equal(0);
    fixture.disk.faults.heal();
    fixture.open();
    expect(fixture.recovered.get('c')?.batches).to.have.length(31);
  });

  it('closes its files only after the in-flight reads of all segments finish', () => {
    const fixture = new LogFixture().open();
    const locations = Array.from(
      { length: 12 },
      (_, i) => fixture.append([entryBatch('c', i + 1, 1, { fill: 2000 })])[0],
    );
    expect(new Set(locations.map((place) => place?.segment)).size).to.be.greaterThan(2);
    const order: string[] = [];
    fixture.disk.faults.slow({ operation: 'read', ms: 50 });
    for (const place of locations) if (place) fixture.log.read(place, (error) => order.push(error?.code ?? 'read'));
    fixture.log.close(() => order.push('closed'));
    fixture.time.advance(1000);
    expect(order).to.deep.equal([...locations.map(() => 'read'), 'closed']);
    expect(fixture.disk.openFiles).to.equal(0);
  });

  it('appends, recovers, reads and compacts on a real disk', async () => {
    const root = mkdtempSync(join(tmpdir(), 'concord-log-'));
    const { files, scheduler } = createRealEnvironment();
    const options = {
      files,
      scheduler,
      directory: `${root}/log`,
      segment_bytes: 65_536,
      checkpoints: new Map(),
      decodeHeader: parseBatchHeader,
    };
    const fatal = (error: Error) => {
      throw error;
    };
    const open = () => toPromise<OpenedLog<EntryBatchHeader> | null>((done) => openLog({ ...options, fatal }, done));
    const batches = Array.from({ length: 300 }, (_, i) => entryBatch('c', i + 1, 1, { fill: 1000 }));
    const first = await open();
    const locations: LogLocation[] = [];
    for (const item of batches)
      locations.push(
        ...(await new Promise<LogLocation[]>((done) =>
          first?.log.append({ hardStates: [], starts: [], entryBatches: [item] }, done),
        )),
      );
    await new Promise<void>((done) => first?.log.close(done));
    const second = await open();
    expect(second?.recoveredLog.get('c')?.batches.map((item) => item.location)).to.deep.equal(locations);
    const read = (place: LogLocation) => toPromise<Buffer>((done) => second?.log.read(place, done));
    const bytes = await Promise.all(locations.map(read));
    expect(bytes.every((item, i) => batches[i]?.bytes.equals(item))).to.equal(true);
    second?.log.release('c', 299);
    // Only the active and the preallocated segment remain.
    while (readdirSync(options.directory).length > 2) await new Promise((done) => setTimeout(done, 5));
    await new Promise<void>((done) => second?.log.close(done));
    rmSync(root, { recursive: true });
  });

  it('keeps every acknowledged entry through random appends, crashes and power failures', async () => {
    const step = fc.oneof(
      {
        weight: 8,
        arbitrary: fc.record({ kind: fc.constant('append' as const), fill: fc.nat(3000), first: fc.nat(3) }),
      },
      { weight: 1, arbitrary: fc.record({ kind: fc.constant('kill' as const), steps: fc.nat(12) }) },
      {
        weight: 2,
        arbitrary: fc.record({
          kind: fc.constant('crash' as const),
          steps: fc.nat(12),
          seed: fc.integer({ min: 1, max: 9999 }),
        }),
      },
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
        fixture = new LogFixture(4096).open();
        const acknowledged: number[] = [];
        let inFlightTerm: number | null = null;
        let term = 0;
        for (const item of steps) {
          const last = acknowledged.length;
          if (item.kind === 'append') {
            // Occasionally overwrite the last entry, as a new leader does.
            const first = Math.max(1, last + 1 - (item.first === 3 ? 1 : 0));
            term++;
            fixture.append([entryBatch('c', first, 1, { term, fill: item.fill })]);
            acknowledged.splice(first - 1, acknowledged.length, term);
          } else {
            inFlightTerm = ++term;
            fixture.log.append(
              {
                hardStates: [vote('c', term, 'n1')],
                starts: [],
                entryBatches: [entryBatch('c', last + 1, 1, { term, fill: 700 })],
              },
              () => {},
            );
            for (let i = 0; i < item.steps; i++) fixture.time.runOneDeferred();
            if (item.kind === 'kill') fixture.kill();
            else fixture.crash({ seed: item.seed });
            fixture.open();
            const recovered = fixture.recovered.get('c')?.batches.map((recovered) => recovered.term) ?? [];
            if (recovered.length > last) acknowledged.push(inFlightTerm);
            expect(recovered).to.deep.equal(acknowledged);
          }
        }
        expect(fixture.fatalErrors).to.deep.equal([]);
      }),
      { numRuns: 150 },
    );
  });
});

function failIfCalled(): never {
  throw new Error('must not be called');
}
