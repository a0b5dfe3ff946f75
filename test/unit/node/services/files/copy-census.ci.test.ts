/** Tests the census of file copies against a count from scratch. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import type { FileService } from '../../../../../node/services/files/file-service.js';
import type { FileCopyGroup } from '../../../../../protocol/schema/node-state.js';
import { FileGroup } from '../../../../support/services/file-group.js';

function countFromScratch(files: FileService): FileCopyGroup[] {
  const groups = new Map<string, FileCopyGroup>();
  for (let entry = files.fileAfter(''); entry !== undefined; entry = files.fileAfter(entry[0])) {
    const [path, { versions }] = entry;
    for (const version of versions.filter(({ size }) => size > 0)) {
      const on = files.nodesWith(version);
      const group = groups.get(on.join()) ?? { on, files: 0, versions: 0, bytes: 0 };
      groups.set(on.join(), {
        on,
        files: group.files + Number(files.newest(path) === version),
        versions: group.versions + 1,
        bytes: group.bytes + version.size,
      });
    }
  }
  return [...groups.values()];
}

type Step = (group: FileGroup) => unknown;

const path = fc.constantFrom('a', 'b', 'c', 'd');
const node = fc.constantFrom('n1', 'n2', 'n3', 'n4');
const version = fc.nat(20);
const versions = fc.array(version, { maxLength: 4 });
const step = <T extends unknown[]>(values: fc.Arbitrary<T>, run: (group: FileGroup, ...values: T) => unknown) =>
  values.map(
    (args): Step => Object.assign((group: FileGroup) => run(group, ...args), { toString: () => `${run} ${args}` }),
  );

const put = step(fc.tuple(path, fc.nat(3), node), (group, name, size, without) =>
  group.put(name, 'x'.repeat(size), { holders: ['n1', 'n2', 'n3', 'n4'].filter((id) => id !== without) }),
);
const STEPS = fc.oneof(
  { arbitrary: put, weight: 4 },
  step(fc.tuple(path), (group, name) => group.remove(name)),
  step(fc.tuple(path, path), (group, from, to) => group.move(from, to)),
  step(fc.tuple(path, version), (group, name, number) => group.revert(name, number)),
  step(fc.tuple(node, version, versions), (group, id, upTo, missing) =>
    group.reportHeldVersions(id, Math.min(upTo, group.files.lastChangeNumber), ...missing),
  ),
  step(fc.tuple(node, versions, versions), (group, id, held, missing) => group.correctCopies(id, held, missing)),
  step(fc.tuple(node), (group, id) => group.map.join(id)),
  step(fc.tuple(node), (group, id) => [group.map.leave(id), group.map.completeRemoval(id)]),
  { arbitrary: step(fc.tuple(fc.nat(3)), (group, budget) => group.files.census.catchUp(budget)), weight: 3 },
);

describe('the census of file copies', () => {
  it('equals a count from scratch, also if files and reports change during a recount', async () => {
    await fc.assert(
      fc.property(fc.array(STEPS, { minLength: 20, maxLength: 80 }), (steps) => {
        const group = new FileGroup();
        for (const run of steps) run(group);
        expect(group.files.census.catchUp(Number.POSITIVE_INFINITY)).to.equal(true);
        expect(group.files.census.summary?.groups).to.have.deep.members(countFromScratch(group.files));
      }),
      { numRuns: 300 },
    );
  });

  it('recounts only the versions that a report concerns, and nothing without a change', () => {
    const group = new FileGroup();
    for (let i = 0; i < 100; i++) group.put(`${i}`, 'x', { holders: ['n1', 'n2'] });
    group.reportHeldVersions('n3', 97);
    const { census } = group.files;
    expect([census.catchUp(99), census.summary]).to.deep.equal([false, null]);
    expect([census.catchUp(1), census.catchUp(0)]).to.deep.equal([true, true]);
    group.reportHeldVersions('n3', 100);
    expect(census.catchUp(2)).to.equal(false);
    expect(census.summary?.groups[0], 'during the recount').to.deep.include({ on: ['n1', 'n2'], files: 3 });
    expect(census.catchUp(1)).to.equal(true);
    expect(census.summary?.groups).to.deep.equal([{ on: ['n1', 'n2', 'n3'], files: 100, versions: 100, bytes: 100 }]);
  });

  it('lists the 65 groups with the fewest copies, and a lower bound for the others', () => {
    const group = new FileGroup();
    const ids = Array.from({ length: 9 }, (_, i) => `n${i + 1}`);
    for (const id of ids) group.map.join(id);
    for (let set = 0; set < 2 ** ids.length; set++)
      group.put(`${set}`, 'x', { holders: ids.filter((_, i) => set & (1 << i)) });
    group.files.census.catchUp(Number.POSITIVE_INFINITY);
    const { groups = [], unlisted } = group.files.census.summary ?? {};
    expect(groups.map(({ on }) => on.length)).to.deep.equal(Array(65).fill(5));
    expect(unlisted).to.deep.equal({ copies: 5, domains: 5 });
  });

  it('records corrections only for a member, and leaves the other holders alone', () => {
    const group = new FileGroup();
    for (const name of ['a', 'b']) group.put(name, 'x', { holders: ['n1', 'n2'] });
    group.correctCopies('n4', [1], []);
    group.correctCopies('n3', [1, 7], []);
    group.correctCopies('n1', [], [2]);
    expect([group.describeFile('a', 'x'), group.describeFile('b', 'x')]).to.deep.equal([
      'version 1 of 1 bytes on n1 n2 n3',
      'version 2 of 1 bytes on n2',
    ]);
  });
});
