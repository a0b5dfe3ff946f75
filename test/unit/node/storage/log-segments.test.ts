/**
 * Tests log segments: each is preallocated and starts with every Raft group's term and vote, and few files stay open.
 */
import { expect } from 'chai';
import type { LogLocation } from '../../../../node/storage/write-ahead-log.js';
import { entryBatch, LogFixture, summarizeRecovery, vote } from '../../../support/storage/log-fixture.js';
import { patch } from '../../../support/stub.js';

describe('write-ahead log segments', () => {
  let fixture: LogFixture;
  beforeEach(() => {
    fixture = new LogFixture();
  });

  const appendMany = (count: number) => {
    const locations: LogLocation[] = [];
    for (let i = 1; i <= count; i++) locations.push(...fixture.append([entryBatch('c', i, 1, { fill: 900 })]));
    return locations;
  };

  it('continues in the next segment when a segment is full', () => {
    fixture.open();
    const locations = appendMany(40);
    expect(new Set(locations.map((location) => location.segment)).size).to.be.greaterThan(4);
    fixture.crash().open();
    expect(fixture.recovered.get('c')?.batches).to.have.length(40);
    const batchBytes = locations.map((_, i) => entryBatch('c', i + 1, 1, { fill: 900 }).bytes);
    expect(locations.map((location) => fixture.read(location))).to.deep.equal(batchBytes);
    expect(fixture.append([entryBatch('c', 41)])).to.have.length(1);
  });

  it('starts each segment with the latest hard state of every Raft group', () => {
    fixture.open();
    fixture.append([], [vote('s0', 3, 'n2'), vote('c', 1, '')]);
    fixture.append([], [vote('c', 2, 'n1')]);
    const last = appendMany(40).at(-1)?.segment ?? 0;
    for (let segment = 2; segment <= last; segment++) {
      const start = fixture.segmentContents(segment).subarray(512, 1024).toString('hex');
      for (const [group, term, node] of [
        ['c', 2, 'n1'],
        ['s0', 3, 'n2'],
      ] as const)
        expect(start).to.include(
          Buffer.from(group).toString('hex') + term.toString(16).padStart(12, '0') + Buffer.from(node).toString('hex'),
        );
    }
  });

  it('preallocates exactly one segment ahead', () => {
    fixture.open();
    expect(fixture.fileNames()).to.deep.equal(['0000000001.log', '0000000002.log']);
    const last = appendMany(20).at(-1)?.segment ?? 0;
    expect(fixture.fileNames()).to.have.length(last + 1);
  });

  it('reads from all segments while keeping few files open', () => {
    fixture.open();
    const locations = appendMany(120);
    for (const location of [...locations, ...locations.reverse()])
      expect(fixture.read(location)).to.be.instanceOf(Buffer);
    expect(fixture.disk.openFiles).to.be.at.most(10);
  });

  it('serves concurrent reads from many segments', () => {
    fixture.open();
    const locations = appendMany(120);
    let correctReads = 0;
    locations.forEach((location, i) => {
      fixture.log.read(location, (_, bytes) => {
        if (bytes.equals(entryBatch('c', i + 1, 1, { fill: 900 }).bytes)) correctReads++;
      });
    });
    fixture.time.runAllDeferred();
    expect(correctReads).to.equal(120);
    expect(fixture.disk.openFiles).to.be.at.most(10);
  });

  it('makes the first segment small, regardless of the configured segment size', () => {
    fixture = new LogFixture(4 << 20).open();
    expect(fixture.segmentContents(1).length).to.equal(1 << 20);
    fixture.time.advance(1000);
    expect(fixture.segmentContents(2).length).to.equal(4 << 20);
  });

  it('uses existing segments even if the configured segment size has changed', () => {
    fixture.open();
    fixture.append([entryBatch('c', 1)]);
    const larger = new LogFixture(16_384);
    patch(larger, { disk: fixture.disk, files: fixture.crash().files, time: fixture.time });
    larger.open();
    for (let i = 2; i < 40; i++) larger.append([entryBatch('c', i, 1, { fill: 900 })]);
    expect([1, 2, 3].map((id) => larger.segmentContents(id).length)).to.deep.equal([8192, 8192, 16_384]);
  });

  it('creates a larger segment for an oversized write batch', () => {
    fixture.open();
    const small = entryBatch('c', 1);
    const large = entryBatch('c', 2, 1, { fill: 50_000 });
    const locations = [...fixture.append([small]), ...fixture.append([large]), ...fixture.append([entryBatch('c', 3)])];
    expect(locations.map((location) => location.segment)).to.deep.equal([1, 2, 3]);
    expect(fixture.segmentContents(3).length).to.equal(8192);
    fixture.crash().open();
    expect(summarizeRecovery(fixture.recovered)).to.deep.equal({ c: 'term 0 for , 1-1 2-2 3-3' });
    expect(locations.slice(0, 2).map((location) => fixture.read(location))).to.deep.equal([small.bytes, large.bytes]);
  });

  it('accepts an oversized write batch as the first append', () => {
    fixture.open();
    fixture.append([entryBatch('c', 1, 1, { fill: 50_000 })], [vote('c', 1, 'n1')]);
    fixture.append([entryBatch('c', 2)]);
    fixture.crash().open();
    expect(summarizeRecovery(fixture.recovered)).to.deep.equal({ c: 'term 1 for n1, 1-1 2-2' });
  });

  it('deletes a partly preallocated segment at startup', () => {
    fixture.open();
    fixture.files.open('/data/n1/log/0000000003.tmp', { create: true }, () => {});
    fixture.kill().open();
    expect(fixture.fileNames()).to.deep.equal(['0000000001.log', '0000000002.log']);
    appendMany(20);
  });
});
