/**
 * Tests that quarantining a corrupt directory keeps it intact under a new name and allows a fresh start, even after a
 * power failure.
 */
import { expect } from 'chai';
import type { FileError } from '../../../../node/environment/environment.js';
import { quarantineDirectory } from '../../../../node/storage/durable-directory.js';
import { entryBatch, LOG_DIRECTORY, LogFixture, summarizeRecovery } from '../../../support/storage/log-fixture.js';

describe('quarantine of a corrupt log directory', () => {
  let fixture: LogFixture;
  beforeEach(() => {
    fixture = new LogFixture().open();
    fixture.append([entryBatch('c', 1)]);
    fixture.kill();
    fixture.disk.flipBit(fixture.segmentPath(1), 8 * 600);
  });

  /** Quarantines the log directory and returns the outcome. */
  const quarantine = (): { error: FileError | null; path: string | null } => {
    const outcome: { error: FileError | null; path: string | null } = { error: null, path: null };
    quarantineDirectory(fixture.files, LOG_DIRECTORY, (error, path) => Object.assign(outcome, { error, path }));
    fixture.time.runAllDeferred();
    return outcome;
  };
  const segmentPaths = () => fixture.disk.paths().filter((path) => path.endsWith('0000000001.log'));

  it('keeps the files unchanged and lets a new log start', () => {
    const corruptBytes = fixture.segmentContents(1);
    expect(fixture.expectOpenError().code).to.equal('ROT');
    const { path } = quarantine();
    expect(path).to.equal(`${LOG_DIRECTORY}.damaged-1`);
    fixture.crash().open();
    expect(summarizeRecovery(fixture.recovered)).to.deep.equal({});
    expect(fixture.disk.contents(`${path}/0000000001.log`).equals(corruptBytes)).to.equal(true);
  });

  it('never overwrites an earlier quarantined directory', () => {
    for (const number of [1, 2, 3]) {
      expect(quarantine()).to.deep.equal({ error: null, path: `${LOG_DIRECTORY}.damaged-${number}` });
      fixture.open().kill();
    }
    expect(segmentPaths()).to.have.length(4);
  });

  it('leaves the directory under either its old or its new name after a power failure at any step', () => {
    for (let steps = 0; steps < 5; steps++)
      for (const fate of ['lost', 'kept'] as const) {
        const before = segmentPaths().length;
        quarantineDirectory(fixture.files, LOG_DIRECTORY, () => {});
        for (let i = 0; i < steps; i++) fixture.time.runOneDeferred();
        fixture.crash({ fate });
        expect(segmentPaths()).to.have.length(before);
        if (!segmentPaths().includes(fixture.segmentPath(1))) fixture.open().kill();
      }
  });

  it('succeeds without a path if the directory does not exist', () => {
    quarantine();
    expect(quarantine()).to.deep.equal({ error: null, path: null });
    fixture = new LogFixture();
    expect(quarantine()).to.deep.equal({ error: null, path: null });
  });

  it('reports a disk error and leaves the directory in place', () => {
    for (const operation of ['list', 'rename', 'syncDirectory'] as const) {
      fixture.disk.faults.fail({ operation, code: 'EIO' });
      expect(quarantine().error?.code, operation).to.equal('EIO');
      fixture.crash();
      expect(segmentPaths()).to.deep.equal([fixture.segmentPath(1)]);
    }
  });
});
