/** Tests the file paths and versions that the coordination group `c` stores. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  encodeBootstrapEntry,
  encodeCommandEntry,
  encodeTimestampEntry,
} from '../../../../../node/engine/log-entries.js';
import { RULES_V8 } from '../../../../../node/engine/rules.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { FILE_LIMITS } from '../../../../../node/services/files/file-service.js';
import { createCoordinationMachine } from '../../../../../node/state-machine/create-machines.js';
import { fileMajoritySize } from '../../../../../protocol/schema/primitives/replication.js';
import { FILE_SERVICE } from '../../../../../protocol/schema/services/files.js';
import { INITIAL_MEMBERS, testMember } from '../../../../support/services/cluster-map-fixture.js';
import { openSessionEntry } from '../../../../support/services/entry-arbitraries.js';
import { FileGroup, hashOfText } from '../../../../support/services/file-group.js';
import { rebuildingTable } from '../../../../support/services/rebuilding-table.js';
import { loadRows, rowsOf } from '../../../../support/services/strict-tables.js';
import { commandEnvelope, positionAt, startMachine, TestReplica } from '../../../../support/services/test-replica.js';

const HOUR_MS = 3_600_000;

describe('file metadata', () => {
  it('puts, finds, lists and removes files, and assigns a new version number to each change', () => {
    const c = new FileGroup();
    expect([c.put('a/x', 'one'), c.put('b', 'two'), c.put('a/y', 'three')]).to.deep.equal([[1], [2], [3]]);
    expect(c.describeFile('a/x', 'one')).to.equal('version 1 of 3 bytes on n1 n2 n3');
    expect(c.list()).to.deep.equal(['a/x', 'a/y', 'b']);
    expect(c.list('a/', 1)).to.deep.equal(['a/x', 'a/y']);
    expect(c.remove('a/x')).to.deep.equal([4]);
    expect([c.describeFile('a/x', 'one'), c.list('a/')]).to.deep.equal([undefined, ['a/y']]);
    expect([c.remove('a/x'), c.remove('c')]).to.deep.equal(['NO_SUCH_FILE', 'NO_SUCH_FILE']);
    expect(c.put('a/x', 'four')).to.deep.equal([5]);
  });

  it('lists the most recently stored files with the nodes that lack them', () => {
    const c = new FileGroup();
    for (const path of ['a', 'b', 'c']) c.put(path, path);
    c.put('a', 'again', { holders: ['n1', 'n2'] });
    c.remove('c');
    expect(c.files.recentFiles()).to.deep.equal([
      { path: 'a', version: 4, size: 5, on: ['n1', 'n2'], missing: ['n3'] },
      { path: 'b', version: 2, size: 1, on: ['n1', 'n2', 'n3'], missing: [] },
    ]);
  });

  it('keeps older versions up to the limit, and can revert to a kept version', () => {
    const c = new FileGroup({ files: { ...FILE_LIMITS, versions_max: 3 } });
    for (const text of ['1', '22', '333', '4444']) c.put('x', text);
    expect(c.versions('x')).to.deep.equal(['4 of 4 bytes', '3 of 3 bytes', '2 of 2 bytes']);
    expect([c.describeFile('x', '22', 2), c.describeFile('x', '1', 1)]).to.deep.equal([
      'version 2 of 2 bytes on n1 n2 n3',
      undefined,
    ]);
    expect([c.revert('x', 1), c.revert('y', 2), c.revert('x', 2)]).to.deep.equal(['NO_SUCH_FILE', 'NO_SUCH_FILE', [5]]);
    expect(c.describeFile('x', '22')).to.equal('version 5 of 2 bytes on n1 n2 n3');
  });

  it("keeps a version's content type and attributes for as long as the version exists, including after a move", () => {
    const c = new FileGroup({ files: { ...FILE_LIMITS, versions_max: 2 } });
    c.put('x', 'one', { type: 'text/plain' });
    expect([c.descriptionOf('x'), c.descriptionOf('y')]).to.deep.equal(['text/plain by ada', undefined]);
    c.put('x', 'one, two', { ifVersion: 1 });
    expect(c.descriptionOf('x'), 'a conditional put, such as an append, inherits the description').to.equal(
      'text/plain by ada',
    );
    c.move('x', 'y');
    expect(c.descriptionOf('y')).to.equal('text/plain by ada');
    c.put('x', 'three');
    expect([c.descriptionOf('x'), c.descriptionOf('x', 1), c.descriptionOf('x', 2)]).to.deep.equal([
      '',
      'text/plain by ada',
      undefined,
    ]);
  });

  it('limits the total size of descriptions, and frees that of a dropped version', () => {
    const sample = new FileGroup();
    sample.put('x', '', { type: 'a/b' });
    const c = new FileGroup({
      files: { ...FILE_LIMITS, versions_max: 1, description_bytes_max: 2 * sample.files.descriptionOf(1).length },
    });
    expect(['a', 'b', 'c'].map((path) => c.put(path, '', { type: 'a/b' }))).to.deep.equal([[1], [2], 'FILE_LIMIT']);
    c.put('a', 'plain');
    expect(c.put('c', '', { type: 'a/b' })).to.deep.equal([4]);
  });

  it('keeps descriptions at the old path of a move, and limits their number, under rules 8', () => {
    const c = new FileGroup({ files: { ...FILE_LIMITS, versions_max: 2, described_max: 4 } }, RULES_V8);
    c.put('x', 'one', { type: 'text/plain' });
    expect([c.descriptionOf('x'), c.descriptionOf('y')]).to.deep.equal(['text/plain by ada', undefined]);
    c.put('x', 'one, two', { ifVersion: 1 });
    expect(c.descriptionOf('x'), 'a conditional put, such as an append, inherits the description').to.equal(
      'text/plain by ada',
    );
    c.move('x', 'y');
    expect(c.descriptionOf('y')).to.equal('text/plain by ada');
    c.put('x', 'three');
    expect([c.descriptionOf('x'), c.descriptionOf('x', 2)]).to.deep.equal(['', 'text/plain by ada']);
    expect([
      c.put('a', '', { type: 'a/b' }),
      c.put('b', '', { type: 'a/b' }),
      c.put('c', '', { type: 'a/b' }),
    ]).to.deep.equal([[6], [7], 'FILE_LIMIT']);
    c.put('x', 'four');
    expect(c.put('c', '', { type: 'a/b' }), 'dropping the oldest version of x frees a description').to.deep.equal([9]);
  });

  it('can restore a removed file during the retention period, and forgets it afterwards', () => {
    const c = new FileGroup({ files: { ...FILE_LIMITS, files_max: 1, paths_max: 1, deletedRetention_ms: HOUR_MS } });
    c.put('x', 'one');
    c.remove('x');
    expect(c.versions('x')).to.deep.equal(['2 removed', '1 of 3 bytes']);
    expect(c.put('y', 'two')).to.equal('FILE_LIMIT');
    c.map.group.wait(HOUR_MS - 1);
    expect(c.revert('x', 1)).to.deep.equal([3]);
    c.map.group.wait(HOUR_MS);
    expect(c.describeFile('x', 'one')).to.equal('version 3 of 3 bytes on n1 n2 n3');
    c.remove('x');
    c.map.group.wait(HOUR_MS);
    expect([c.versions('x'), c.put('y', 'two')]).to.deep.equal([[], [5]]);
  });

  for (const [title, rules, response] of [
    ['does not count a removed file toward the limit of files', NEWEST_ENTRY_VERSION, [3]],
    ['counts a removed file toward the limit of files under rules 8', RULES_V8, 'FILE_LIMIT'],
  ] as const)
    it(title, () => {
      const c = new FileGroup({ files: { ...FILE_LIMITS, files_max: 1 } }, rules);
      c.put('x', 'one');
      c.remove('x');
      expect(c.put('y', 'two')).to.deep.equal(response);
    });

  it("counts cluster downtime towards a file's age and a removed file's retention period", () => {
    const c = new FileGroup({ files: { ...FILE_LIMITS, deletedRetention_ms: 10 * HOUR_MS } });
    const { group } = c.map;
    const setWallTime = (wall: number) => c.map.applyEntry(encodeTimestampEntry(wall, false));
    c.put('old', 'stored by a release without timestamps');
    group.wait(HOUR_MS);
    setWallTime(1000 * HOUR_MS);
    c.put('x', 'one');
    c.put('y', 'two');
    c.remove('y');
    expect([c.ageOf('old'), c.ageOf('x'), c.ageOf('y', 3)]).to.deep.equal([HOUR_MS, 0, 0]);
    // Simulates nine hours of cluster downtime.
    setWallTime(1009 * HOUR_MS);
    expect([c.ageOf('old'), c.ageOf('x')]).to.deep.equal([10 * HOUR_MS, 9 * HOUR_MS]);
    expect(c.versions('y')).to.deep.equal(['4 removed', '3 of 3 bytes']);
    // Chunks that were staged before the downtime are still accepted.
    expect(c.put('z', 'three', { stagedAgo_ms: HOUR_MS / 4 })).to.deep.equal([5]);
    setWallTime(1010 * HOUR_MS);
    expect(c.versions('y')).to.deep.equal([]);
  });

  it('moves a file atomically, and keeps the earlier versions of its destination', () => {
    const c = new FileGroup();
    c.put('x', 'one');
    c.put('y', 'two');
    expect([c.move('x', 'y', 0), c.move('z', 'y'), c.move('x', 'x')]).to.deep.equal([
      'CONFLICT',
      'NO_SUCH_FILE',
      'INVALID',
    ]);
    expect(c.move('x', 'y', 2)).to.deep.equal([4]);
    expect([c.describeFile('x', 'one'), c.describeFile('y', 'one')]).to.deep.equal([
      undefined,
      'version 4 of 3 bytes on n1 n2 n3',
    ]);
    expect([c.versions('x'), c.versions('y')]).to.deep.equal([[], ['4 of 3 bytes', '2 of 3 bytes']]);
  });

  it('applies a conditional put or remove only if the current version matches', () => {
    const c = new FileGroup();
    expect([c.put('x', 'one', { ifVersion: 1 }), c.put('x', 'one', { ifVersion: 0 })]).to.deep.equal(['CONFLICT', [1]]);
    expect([c.put('x', 'two', { ifVersion: 0 }), c.remove('x', 2), c.remove('x', 1)]).to.deep.equal([
      'CONFLICT',
      'CONFLICT',
      [2],
    ]);
    expect(c.put('x', 'two', { ifVersion: 0 })).to.deep.equal([3]);
  });

  it('rejects a put with RESTAGE unless its chunks were recently uploaded to a majority of nodes', () => {
    const c = new FileGroup();
    const staged_ms_max = FILE_SERVICE.limits.staged_ms_max.value;
    c.map.group.wait(staged_ms_max + 1);
    expect(c.put('x', 'one', { holders: ['n1'] })).to.equal('RESTAGE');
    expect(c.put('x', 'one', { holders: ['n1', 'n9'] })).to.equal('RESTAGE');
    expect(c.put('x', 'one', { stagedAgo_ms: staged_ms_max + 1 })).to.equal('RESTAGE');
    expect(c.put('x', 'one', { stagedAgo_ms: -1 })).to.equal('RESTAGE');
    expect(c.put('x', 'one', { holders: ['n3', 'n1'], stagedAgo_ms: staged_ms_max })).to.deep.equal([1]);
    // A leaving node does not count, because its copy will be lost.
    c.map.leave('n1');
    expect(c.put('x', 'one', { holders: ['n1', 'n2'] })).to.equal('RESTAGE');
    expect([1, 2, 3, 4, 5].map(fileMajoritySize)).to.deep.equal([1, 2, 2, 3, 3]);
  });

  it("reports the nodes that hold a version, first from the put and then from the nodes' own reports", () => {
    const c = new FileGroup();
    c.put('x', 'one', { holders: ['n1', 'n2'] });
    c.put('y', 'two', { holders: ['n1', 'n2'] });
    expect(c.reportHeldVersions('n3', 2, 1)).to.equal(true);
    expect(c.reportHeldVersions('n2', 1, 1)).to.equal(true);
    expect([c.describeFile('x', 'one'), c.describeFile('y', 'two')]).to.deep.equal([
      'version 1 of 3 bytes on n1',
      'version 2 of 3 bytes on n1 n2 n3',
    ]);
    expect([c.reportHeldVersions('n4', 1), c.reportHeldVersions('n3', 3)]).to.deep.equal([false, false]);
    expect([...c.files.versionsAfter(1)].map(({ number }) => number)).to.deep.equal([2]);
  });

  it("reports a version as garbage once it exceeds the version limit or its file's retention period ends", () => {
    const discarded: number[] = [];
    const limits = { files: { ...FILE_LIMITS, versions_max: 2, deletedRetention_ms: HOUR_MS } };
    const { machine } = createCoordinationMachine(new Tables(), limits, undefined, ({ number }) =>
      discarded.push(number),
    );
    const c = new TestReplica(machine);
    c.run(0, 0, 'session.open', ['cli', 10_000]);
    for (const lane of [1, 2, 3]) c.run(1, lane, 'file.put', ['x', hashOfText('x'), 1, null, null, 0, [], null]);
    expect(discarded).to.deep.equal([1]);
    c.run(1, 4, 'file.remove', ['x', null]);
    c.advance(HOUR_MS - 1);
    expect(discarded).to.deep.equal([1]);
    c.advance(1);
    expect(discarded).to.deep.equal([1, 3, 2]);
  });

  it('rejects absolute paths and paths that contain ".."', () => {
    const c = new FileGroup();
    c.put('x', 'one');
    expect([c.put('../x', 'one'), c.move('x', '/x')]).to.deep.equal(['BAD_PATH', 'BAD_PATH']);
  });

  it('is identical on all replicas after random changes, even if one is restored from stored rows', async () => {
    const path = fc.constantFrom('a', 'b', 'a/b', '..');
    const condition = fc.constantFrom(null, ['version', 0], ['version', 3]);
    const change = fc.oneof(
      fc
        .tuple(path, fc.constantFrom('x', 'yy'), condition, fc.constantFrom(1, 600_000))
        .map(([to, text, iff, size]) => [
          'file.put',
          [to, hashOfText(text), size, hashOfText(text), null, 0, ['n1', 'n2'], iff],
        ]),
      fc.tuple(path, condition).map((argument) => ['file.remove', argument]),
      fc.tuple(path, path, condition).map((argument) => ['file.move', argument]),
      fc.tuple(path, fc.nat(9)).map((argument) => ['file.revert', argument]),
      fc.tuple(fc.constantFrom('n1', 'n2'), fc.nat(9), fc.array(fc.nat(9))).map((argument) => ['file.holds', argument]),
      fc.nat(100).map((wall) => ['date', wall]),
    );
    const limits = { files: { ...FILE_LIMITS, files_max: 3, versions_max: 2, deletedRetention_ms: 5 } };
    await fc.assert(
      fc.property(
        fc.array(fc.tuple(change, fc.nat(4)), { maxLength: 60, size: 'max' }),
        fc.nat(60),
        (changes, restart) => {
          const plain = createCoordinationMachine(new Tables(), limits);
          const perturbed = createCoordinationMachine(new Tables(rebuildingTable), limits);
          let tables = new Tables();
          let restarted = createCoordinationMachine(tables, limits);
          let time = 0;
          const entries = changes.map(([[name, argument], ms], i) => {
            if (name === 'date') return [encodeTimestampEntry(1e12 + Number(argument), false), ms] as const;
            const envelope = commandEnvelope('c', 1, i + 1, name as 'file.put', argument as never, { confirmed: i });
            return [encodeCommandEntry(envelope), ms] as const;
          });
          const setupEntries = [
            openSessionEntry('cli', 10_000),
            encodeBootstrapEntry('test#1', 4, 3, INITIAL_MEMBERS.map(testMember)),
          ];
          for (const { machine } of [plain, perturbed, restarted]) startMachine(machine);
          const all = [...setupEntries.map((entry) => [entry, 0] as const), ...entries];
          for (const [i, [entry, ms]] of all.entries()) {
            if (i === restart) {
              const rows = rowsOf(tables);
              tables = new Tables();
              restarted = createCoordinationMachine(tables, limits);
              loadRows(rows, tables);
              restarted.machine.onRestored(time);
            }
            time += ms;
            const at = positionAt(i + 1, time);
            const applied = plain.machine.applyEntry(entry, at);
            expect(perturbed.machine.applyEntry(entry, at)).to.deep.equal(applied);
            expect(restarted.machine.applyEntry(entry, at)).to.deep.equal(applied);
          }
          const summaryOf = ({ machine, files }: typeof plain) => [
            machine.fingerprint(),
            machine.deadline(),
            files.totalChunks,
            files.recentFiles(),
          ];
          for (const replica of [perturbed, restarted]) expect(summaryOf(replica)).to.deep.equal(summaryOf(plain));
        },
      ),
      { numRuns: 100 },
    );
  });
});
