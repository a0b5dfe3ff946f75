/** Tests the expiry, the purges and the limits of files. */
import { expect } from 'chai';
import { encodeTimestampEntry } from '../../../../../node/engine/log-entries.js';
import { RULES_V9, RULES_V10, RULES_V11 } from '../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { FILE_LIMITS, type FileLimits } from '../../../../../node/services/files/file-service.js';
import { encodeDescription } from '../../../../../node/services/files/rows.js';
import { OPERATIONS, type ResultOf } from '../../../../../protocol/schema/operations.js';
import { RandomChoices } from '../../../../differential/random-choices.js';
import { FileGroup } from '../../../../support/services/file-group.js';
import { encodeArgument, responseOf } from '../../../../support/services/test-replica.js';

const createGroup = (limits: Partial<FileLimits> = {}, rules?: number) =>
  new FileGroup({ files: { ...FILE_LIMITS, ...limits } }, rules);

const MODEL_LIMITS = { files_max: 3, paths_max: 4, versions_max: 3, deletedRetention_ms: 40 };

/** `owner` identifies the file whose version it is. */
interface ModelVersion {
  readonly size: number;
  readonly owner: object;
  isLeftBehind?: boolean;
}

interface ModelFile {
  versions: ModelVersion[];
  removedAt: number | null;
  expiresAt: number;
}

/** The behaviour that the guide describes. A version is known by its size. */
class FileModel {
  readonly files = new Map<string, ModelFile>();
  now = 0;

  wait(ms: number): void {
    this.now += ms;
    for (const [path, { removedAt }] of this.files)
      if ((removedAt ?? Infinity) + MODEL_LIMITS.deletedRetention_ms <= this.now) this.purge(path);
    for (const [path, { expiresAt }] of this.files) if (expiresAt <= this.now) this.files.delete(path);
  }

  purge(path: string): boolean {
    const owners = this.files.get(path)?.versions.flatMap(({ owner, isLeftBehind }) => (isLeftBehind ? [] : [owner]));
    this.files.delete(path);
    for (const [other, file] of this.files) {
      file.versions = file.versions.filter(({ owner, isLeftBehind }) => !(isLeftBehind && owners?.includes(owner)));
      if (file.versions.length === 0) this.files.delete(other);
    }
    return owners !== undefined;
  }

  /** Restores the oldest version. */
  revert(path: string): string {
    const { versions = [], expiresAt = 0 } = this.files.get(path) ?? {};
    const oldest = versions.at(-1);
    if (oldest === undefined) return 'NO_SUCH_FILE';
    const continuesOldest = !this.existing(path) && !oldest.isLeftBehind;
    return this.write(path, oldest.size, expiresAt, false, continuesOldest ? oldest.owner : undefined);
  }

  existing(path: string): ModelFile | undefined {
    const file = this.files.get(path);
    return file?.removedAt === null ? file : undefined;
  }

  write(
    path: string,
    size: number,
    expiresAt: number,
    isMove = false,
    owner = this.existing(path)?.versions[0]?.owner ?? {},
  ): string {
    const count = [...this.files.keys()].filter((other) => this.existing(other)).length;
    if (!isMove && !this.existing(path) && count >= MODEL_LIMITS.files_max) return 'FILE_LIMIT';
    if (!this.files.has(path) && this.files.size >= MODEL_LIMITS.paths_max) return 'FILE_LIMIT';
    const versions = [{ size, owner }, ...(this.files.get(path)?.versions ?? [])].slice(0, MODEL_LIMITS.versions_max);
    this.files.set(path, { versions, removedAt: null, expiresAt });
    return 'ok';
  }

  remove(path: string): string {
    const file = this.existing(path);
    if (file === undefined) return 'NO_SUCH_FILE';
    file.removedAt = this.now;
    return 'ok';
  }

  move(from: string, to: string, expire_ms: number | undefined, rules: number): string {
    const file = this.existing(from);
    if (file === undefined) return 'NO_SUCH_FILE';
    const expiresAt = expire_ms === undefined ? file.expiresAt : this.now + (expire_ms || Infinity);
    const losesPermanentVersions = expiresAt < Infinity && this.files.get(to)?.expiresAt === Infinity;
    if (from === to || (rules >= RULES_V10 && expire_ms === undefined && losesPermanentVersions)) return 'INVALID';
    const { size, owner } = file.versions[0] as ModelVersion;
    const written = this.write(to, size, expiresAt, true, owner);
    if (written !== 'ok') return written;
    this.remove(from);
    if (rules >= RULES_V10) file.versions.shift();
    if (rules >= RULES_V11) for (const version of file.versions) version.isLeftBehind ||= version.owner === owner;
    if (file.versions.length === 0) this.files.delete(from);
    return 'ok';
  }
}

describe('the lifetime of files', () => {
  for (const [condition, rules] of [
    ['', NEWEST_ENTRY_VERSION],
    [' under rules 9', RULES_V9],
  ] as const)
    it(`follows a model through random puts, moves, reverts, removals, purges and expiries${condition}`, () => {
      const paths = ['a', 'b', 'c', 'd', 'e'];
      const outcomes = new Set<string>();
      for (let seed = 1; seed <= 30; seed++) {
        const random = new RandomChoices(seed);
        const [c, model] = [createGroup(MODEL_LIMITS, rules), new FileModel()];
        const { replica } = c.map.group;
        const versionsOf = (path: string) => replica.query('file.versions', [path]) as ResultOf<'file.versions'>;
        for (let size = 1; size <= 100; size++) {
          const [path = '', other = ''] = [random.pick(paths), random.pick(paths)];
          const file = model.existing(path);
          const put = (isConditional: boolean) => () => {
            const expire_ms = random.pick([undefined, undefined, 0, 10, 60]);
            const kept = (isConditional && file?.expiresAt) || Infinity;
            const expiresAt = expire_ms === undefined ? kept : model.now + (expire_ms || Infinity);
            const ifVersion = isConditional ? (c.files.newest(path)?.number ?? 0) : undefined;
            return [c.put(path, '', { size, expire_ms, ifVersion }), model.write(path, size, expiresAt)];
          };
          const steps = {
            put: put(false),
            append: put(true),
            remove: () => [c.remove(path), model.remove(path)],
            purge: () => [String(c.purge(path)) === '0' ? 'none' : [], model.purge(path) ? 'ok' : 'none'],
            move() {
              const expire_ms = file === undefined || path === other ? undefined : random.pick([undefined, 0, 10]);
              return [c.move(path, other, undefined, expire_ms), model.move(path, other, expire_ms, rules)];
            },
            revert() {
              const [oldest = 1] = versionsOf(path).at(-1) ?? [];
              return [c.revert(path, oldest), model.revert(path)];
            },
          };
          const name = random.pick(['put', 'put', 'append', 'remove', 'purge', 'move', 'revert'] as const);
          const [actual, expected] = steps[name]();
          const context = `seed ${seed}, step ${size}: ${name} ${path}`;
          expect(Array.isArray(actual) ? 'ok' : actual, context).to.equal(expected);
          outcomes.add(`${name} ${expected}`);
          const ms = random.pick([0, 0, 1, 9]);
          c.map.group.wait(ms);
          model.wait(ms);
          const listed = (removed: boolean) =>
            (replica.query('file.scan', ['', '', 9, removed]) as ResultOf<'file.scan'>).map(([[found]]) => found);
          const sizesOf = (found: string) => versionsOf(found).flatMap(([, bytes, sha256]) => (sha256 ? [bytes] : []));
          expect([listed(false), listed(true), paths.map(sizesOf)], context).to.deep.equal([
            paths.filter((found) => model.existing(found)),
            paths.filter((found) => model.files.has(found) && !model.existing(found)),
            paths.map((found) => model.files.get(found)?.versions.map((version) => version.size) ?? []),
          ]);
        }
      }
      expect([...outcomes]).to.include.members(['put FILE_LIMIT', 'move FILE_LIMIT', 'revert FILE_LIMIT', 'purge ok']);
    });

  it('hides all files that expire together at once, and deletes their rows over several log entries', () => {
    const c = createGroup();
    const rowCount = () => c.files.resourceUsage().file_paths?.held;
    for (let i = 0; i < 2500; i++) c.put(`f${String(i).padStart(4, '0')}`, 'old', { expire_ms: 5, type: 'a/b' });
    c.map.group.replica.advance(5);
    expect(rowCount()).to.be.at.least(1500);
    expect([c.list(), c.versions('f2499'), c.describeFile('f2499', 'old', 2500)]).to.deep.equal([[], [], undefined]);
    expect(c.put('f2499', 'newer', { ifVersion: 0 })).to.deep.equal([2501]);
    expect(c.versions('f2499')).to.deep.equal(['2501 of 5 bytes']);
    for (let i = 0; i < 20; i++) c.map.group.replica.advance(0);
    expect([rowCount(), c.files.resourceUsage().file_description_bytes?.held]).to.deep.equal([1, 0]);
  });

  it('holds a read of a file whose expiry is due until the log has expired it, for at most a second', () => {
    const c = createGroup();
    c.put('x', 'one', { expire_ms: 5 });
    const { machine } = c.map.group.replica;
    const body = encodeArgument('file.find', ['x', 0]);
    const held = machine.read(OPERATIONS['file.find'].number, body, '', c.time + 5);
    const resume = held.form === 'rejection' ? held.resume : undefined;
    const resumeAt = (time: number) => responseOf(machine.read(0, body, '', time, 0, 0, resume));
    expect(resumeAt(c.time + 1004)).to.equal('RETRY');
    expect(resumeAt(c.time + 1005)).to.be.an('array');
    c.map.group.replica.advance(5);
    expect(resumeAt(c.time)).to.equal(null);
  });

  it('counts cluster downtime towards the expiry, and reports dates that never change', () => {
    const c = createGroup();
    const datesOf = () => (c.map.group.replica.query('file.stat', ['x', 0]) as ResultOf<'file.stat'>)?.[2];
    c.map.applyEntry(encodeTimestampEntry(1e12, false));
    c.put('x', 'one', { expire_ms: 60_000 });
    c.map.applyEntry(encodeTimestampEntry(1e12 + 59_999, false));
    expect(datesOf()).to.deep.equal([1e12, 60_000]);
    c.map.applyEntry(encodeTimestampEntry(1e12 + 60_000, false));
    expect(datesOf()).to.equal(undefined);
  });

  it('accepts an upload that was staged before another path was purged or expired', () => {
    const c = createGroup();
    c.put('x', 'one');
    c.put('y', 'one', { expire_ms: 5 });
    c.map.group.wait(10);
    c.purge('x');
    expect([c.files.erasedAt, c.put('z', 'one', { stagedAgo_ms: 10 })]).to.deep.equal([c.time, [4]]);
  });

  it('starts an erasure if the purged path has already expired', () => {
    const c = createGroup();
    c.put('x', 'one', { expire_ms: 5 });
    c.map.group.wait(10);
    expect([c.purge('x'), c.files.erasedAt]).to.deep.equal([[0], c.time]);
  });

  it('keeps a file with an expiry when all removed files are purged', () => {
    const c = createGroup();
    c.put('x', 'one', { expire_ms: 5 });
    expect([c.purgeRemovedFiles(), c.list()]).to.deep.equal([0, ['x']]);
  });

  it('accepts an overwrite at the limit of descriptions if it needs no more room, and a new file after a purge', () => {
    const bytes = encodeDescription(['a/b', [['by', 'ada']]]).length;
    const c = createGroup({ versions_max: 2, description_bytes_max: 3 * bytes, described_max: 1 });
    const put = (path: string, type = 'a/b') => c.put(path, '', { type });
    expect([put('x'), put('x'), put('y')]).to.deep.equal([[1], [2], [3]]);
    expect([put('z'), put('x', 'a/bc'), c.move('y', 'z'), c.revert('y', 3)]).to.deep.equal(Array(4).fill('FILE_LIMIT'));
    expect([put('x'), c.purge('y'), put('z')]).to.deep.equal([[4], [5], [6]]);
  });
});

describe('the old path of a moved file', () => {
  for (const [title, rules, once, twice] of [
    ['keeps only the earlier versions', NEWEST_ENTRY_VERSION, [], ['6 removed', '4 of 3 bytes']],
    [
      'keeps the moved version under the rules of 0.9.0',
      RULES_V9,
      ['2 removed', '1 of 3 bytes'],
      ['6 removed', '5 of 3 bytes', '4 of 3 bytes'],
    ],
  ] as const)
    it(title, () => {
      const c = new FileGroup({}, rules);
      c.put('once', 'one');
      c.move('once', 'a');
      c.put('twice', 'one');
      c.put('twice', 'one');
      c.move('twice', 'b');
      expect([c.versions('once'), c.versions('twice'), c.list()]).to.deep.equal([once, twice, ['a', 'b']]);
    });
});

describe('a move of a file that expires', () => {
  const expiresOf = (c: FileGroup) =>
    (c.map.group.replica.query('file.stat', ['to', 0]) as ResultOf<'file.stat'>)?.[2][1];
  function prepare(rules: number, expire_ms?: number): FileGroup {
    const c = new FileGroup({}, rules);
    c.put('to', 'old', { expire_ms });
    c.put('from', 'new', { expire_ms: 50 });
    return c;
  }

  it('is refused if the destination has permanent versions, even of a removed file', () => {
    const c = prepare(NEWEST_ENTRY_VERSION);
    expect([c.move('from', 'to'), c.list(), expiresOf(c)]).to.deep.equal(['INVALID', ['from', 'to'], null]);
    c.remove('to');
    expect(c.move('from', 'to')).to.equal('INVALID');
  });

  for (const [condition, rules, old_ms, named_ms, lifetime_ms] of [
    ['the caller asks for no expiry', NEWEST_ENTRY_VERSION, undefined, 0, null],
    ['the caller names a lifetime', NEWEST_ENTRY_VERSION, undefined, 7, 7],
    ['the destination expires too', NEWEST_ENTRY_VERSION, 9, undefined, 50],
    ['the log entry has the rules of 0.9.0', RULES_V9, undefined, undefined, 50],
  ] as const)
    it(`succeeds if ${condition}`, () => {
      const c = prepare(rules, old_ms);
      expect([c.move('from', 'to', undefined, named_ms), expiresOf(c)]).to.deep.equal([[4], lifetime_ms]);
    });
});

describe('a revert to a version whose contents no node has', () => {
  for (const [title, rules, outcome] of [
    ['is refused', NEWEST_ENTRY_VERSION, 'NO_COPY'],
    ['succeeds under the rules of 0.9.0', RULES_V9, [3]],
  ] as const)
    it(title, () => {
      const c = new FileGroup({}, rules);
      c.put('x', 'lost');
      c.put('x', 'intact');
      for (const node of ['n1', 'n2', 'n3']) c.reportHeldVersions(node, 2, 1);
      expect(c.revert('x', 1)).to.deep.equal(outcome);
    });
});

describe('the modification time of a path', () => {
  const START = 1e12 + 200;
  const dateOf = (c: FileGroup, path = 'x') =>
    (c.map.group.replica.query('file.stat', [path, 0]) as ResultOf<'file.stat'>)?.[2][0] ?? 0;
  function prepare(rules = NEWEST_ENTRY_VERSION): FileGroup {
    const c = new FileGroup({}, rules);
    c.map.applyEntry(encodeTimestampEntry(START, false));
    c.put('x', 'one', { expire_ms: 5000 });
    return c;
  }
  const setBack = (c: FileGroup) => c.map.applyEntry(encodeTimestampEntry(START - 30_000, true));

  const writes: Record<string, (c: FileGroup) => unknown> = {
    'a put': (c) => c.put('x', 'two'),
    'an append': (c) => c.put('x', 'one, two', { ifVersion: 1 }),
    'a revert': (c) => c.revert('x', 1),
    'a move': (c) => [c.put('y', 'two'), c.move('y', 'x')],
    'a put after a removal': (c) => [c.remove('x'), c.put('x', 'two')],
    'a put after a move to another path': (c) => [c.move('x', 'y'), c.put('x', 'two')],
    'a put after a purge': (c) => [c.purge('x'), c.put('x', 'two')],
    'a move after a purge': (c) => [c.purge('x'), c.put('y', 'two'), c.move('y', 'x')],
    'a put after the expiry': (c) => [c.map.group.wait(6000), c.put('x', 'two')],
  };
  for (const [name, write] of Object.entries(writes))
    it(`does not decrease with ${name} if the clocks were set back`, () => {
      const c = prepare();
      setBack(c);
      write(c);
      expect(dateOf(c)).to.be.within(START, START + 1000);
    });

  it('follows the clocks under the rules of 0.9.0', () => {
    const c = prepare(RULES_V9);
    setBack(c);
    c.put('x', 'two');
    expect(dateOf(c)).to.equal(START - 30_000);
  });

  it('marks a second that a purged version shares, and does not run ahead however often that happens', () => {
    const c = prepare();
    for (let i = 0; i < 50; i++) {
      c.map.group.wait(4);
      c.put('x', 'two');
      c.purge('x');
      c.put('x', 'three');
    }
    c.put('other', 'one');
    expect([dateOf(c), dateOf(c, 'other')]).to.deep.equal([1e12 + 999, START + 200]);
  });

  it('does not mark the second of a new path by chance', () => {
    const c = prepare();
    c.map.group.wait(799);
    c.put('other', 'one');
    expect(dateOf(c, 'other')).to.equal(1e12 + 998);
  });
});
