/** Tests that the log saves the zero-filling of its segments only while writes are large and the disk has space. */
import { basename } from 'node:path';
import { expect } from 'chai';
import type { File } from '../../../../node/environment/environment.js';
import { SPARSE_FREE_BYTES_MIN } from '../../../../node/storage/segment-preallocator.js';
import { entryBatch, LogFixture } from '../../../support/storage/log-fixture.js';

const SEGMENT_BYTES = 2 << 20;
const LARGE_BYTES = 500_000;

describe('sparse log segments', () => {
  let fixture: LogFixture;
  let index: number;
  let segment: number;
  /** The bytes that were written to the file of each segment, under any of its names. */
  let writtenBySegment: Map<number, number>;

  const setFreeBytes = (freeBytes: number) => fixture.log.setSpace({ freeBytes, segmentBytesMax: SEGMENT_BYTES });
  const isFilled = (id: number) => (writtenBySegment.get(id) ?? 0) >= SEGMENT_BYTES;

  function open(): void {
    const openFile = fixture.files.open.bind(fixture.files);
    const countWrites = (id: number, file: File) => {
      const write = file.write.bind(file);
      file.write = (offset, data, done) => {
        writtenBySegment.set(id, (writtenBySegment.get(id) ?? 0) + data.length);
        write(offset, data, done);
      };
    };
    fixture.files.open = (path, options, done) =>
      openFile(path, options, (error, file) => {
        if (!error) countWrites(Number.parseInt(basename(path), 10), file);
        done(error, file);
      });
    fixture.open();
    fixture.time.advance(100);
    setFreeBytes(SPARSE_FREE_BYTES_MIN);
  }

  function append(count: number, fill: number): void {
    for (let i = 0; i < count; i++) {
      segment = fixture.append([entryBatch('c', ++index, 1, { fill })])[0]?.segment ?? 0;
      fixture.time.advance(100);
    }
  }

  beforeEach(() => {
    fixture = new LogFixture(SEGMENT_BYTES);
    index = 0;
    writtenBySegment = new Map();
    open();
  });

  it('writes large entries to disk once, and recovers them after a power failure', () => {
    append(12, LARGE_BYTES);
    expect([isFilled(segment), isFilled(segment + 1)]).to.deep.equal([false, false]);
    fixture.crash().open();
    expect(fixture.recovered.get('c')?.batches).to.have.length(12);
  });

  it('fills every segment if the disk has little free space', () => {
    setFreeBytes(SPARSE_FREE_BYTES_MIN - 1);
    append(12, LARGE_BYTES);
    expect([isFilled(segment), isFilled(segment + 1)]).to.deep.equal([true, true]);
  });

  const CHANGES = {
    'the writes become small': () => append(60, 10),
    'the disk gets short of space': () => setFreeBytes(SPARSE_FREE_BYTES_MIN - 1),
    'the node restarts': () => {
      fixture.crash();
      open();
    },
  };
  for (const [name, change] of Object.entries(CHANGES))
    it(`returns to zero-filled segments if ${name}`, () => {
      append(13, LARGE_BYTES);
      change();
      append(2, 10);
      expect([isFilled(segment), isFilled(segment + 1)]).to.deep.equal([true, true]);
    });
});
