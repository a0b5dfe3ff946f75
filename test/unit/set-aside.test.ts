/** Setting a damaged folder aside: it is kept whole under a name of its own, and a new one can begin, whenever the power goes. */
import { expect } from 'chai';
import { quarantineDirectory } from '../../node/storage/folder.js';
import type { FileError } from '../../node/world/world.js';
import { FOLDER, LogWorld, run, summary } from './log-world.js';

describe('quarantine of a corrupt log directory', () => {
  let world: LogWorld;
  beforeEach(() => {
    world = new LogWorld().open();
    world.append([run('c', 1)]);
    world.kill();
    world.disk.flip(world.path(1), 8 * 600);
  });

  /** What setting aside came to. */
  const aside = (): { error: FileError | null; path: string | null } => {
    const outcome: { error: FileError | null; path: string | null } = { error: null, path: null };
    quarantineDirectory(world.files, FOLDER, (error, path) => Object.assign(outcome, { error, path }));
    world.time.settle();
    return outcome;
  };
  const paths = () => world.disk.paths().filter((path) => path.endsWith('0000000001.log'));

  it('keeps the files unchanged and lets a new log start', () => {
    const damaged = world.contents(1);
    expect(world.refusal().code).to.equal('ROT');
    const { path } = aside();
    expect(path).to.equal(`${FOLDER}.damaged-1`);
    world.crash().open();
    expect(summary(world.recovered)).to.deep.equal({});
    expect(world.disk.contents(`${path}/0000000001.log`).equals(damaged)).to.equal(true);
  });

  it('never overwrites an earlier quarantined directory', () => {
    for (const number of [1, 2, 3]) {
      expect(aside()).to.deep.equal({ error: null, path: `${FOLDER}.damaged-${number}` });
      world.open().kill();
    }
    expect(paths()).to.have.length(4);
  });

  it('leaves the directory under either its old or its new name after a power failure at any step', () => {
    for (let steps = 0; steps < 5; steps++)
      for (const fate of ['lost', 'kept'] as const) {
        const before = paths().length;
        quarantineDirectory(world.files, FOLDER, () => {});
        for (let i = 0; i < steps; i++) world.time.step();
        world.crash({ fate });
        expect(paths()).to.have.length(before);
        if (!paths().includes(world.path(1))) world.open().kill();
      }
  });

  it('succeeds without a path if the directory does not exist', () => {
    aside();
    expect(aside()).to.deep.equal({ error: null, path: null });
    world = new LogWorld();
    expect(aside()).to.deep.equal({ error: null, path: null });
  });

  it('reports a disk error and leaves the directory in place', () => {
    for (const operation of ['list', 'rename', 'syncFolder'] as const) {
      world.disk.faults.fail({ operation, code: 'EIO' });
      expect(aside().error?.code, operation).to.equal('EIO');
      world.crash();
      expect(paths()).to.deep.equal([world.path(1)]);
    }
  });
});
