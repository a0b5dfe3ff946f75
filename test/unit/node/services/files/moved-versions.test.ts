/** Tests that the purge of a moved file reaches its own versions at its former paths, and no others. */
import { expect } from 'chai';
import { RULES_V10 } from '../../../../../node/engine/rules.js';
import type { Outcome } from '../../../../../node/engine/service.js';
import { FILE_LIMITS } from '../../../../../node/services/files/file-service.js';
import { FILE_ROW } from '../../../../../node/services/files/rows.js';
import { decode, encode } from '../../../../../protocol/encoding/codec.js';
import { type Permission, parsePermissions } from '../../../../../protocol/schema/primitives/permissions.js';
import { FILE_SERVICE } from '../../../../../protocol/schema/services/files.js';
import { packPermissions } from '../../../../../protocol/schema/services/users.js';
import { FileGroup, hashOfText } from '../../../../support/services/file-group.js';
import { responseOf } from '../../../../support/services/test-replica.js';

describe('the purge of a moved file', () => {
  let c: FileGroup;
  beforeEach(() => {
    c = new FileGroup();
  });

  /** A version is known by its size. */
  const put = (path: string, ...sizes: number[]) => sizes.map((size) => c.put(path, '', { size }));
  const sizesAt = (...paths: string[]) => paths.map((path) => c.files.versionsOf(path)?.map(({ size }) => size) ?? []);

  it('deletes its versions at every former path, even if one path between them was purged', () => {
    put('a', 1, 2);
    c.move('a', 'b');
    put('b', 3);
    c.move('b', 'c');
    put('c', 4);
    c.move('c', 'd');
    c.purge('b');
    expect(sizesAt('a', 'b', 'c', 'd')).to.deep.equal([[1], [], [3], [4]]);
    c.purge('d');
    expect([sizesAt('a', 'c', 'd').flat(), c.files.resourceUsage().file_paths?.held]).to.deep.equal([[], 0]);
  });

  it('keeps the versions of a removed earlier file and of a later file at the old path', () => {
    put('a', 1);
    c.remove('a');
    put('a', 2, 3);
    c.move('a', 'b');
    put('a', 4, 5);
    c.purge('b');
    expect([sizesAt('a'), c.list()]).to.deep.equal([[[5, 4, 1]], ['a']]);
  });

  it('keeps the versions of a file that it had replaced', () => {
    put('a', 1);
    put('b', 2);
    c.move('a', 'b');
    put('b', 3);
    c.move('b', 'c');
    c.purge('c');
    expect(sizesAt('b')).to.deep.equal([[2]]);
  });

  it('keeps the versions of another file that has moved from the same path', () => {
    for (const [to, size] of [
      ['x', 1],
      ['y', 3],
      ['z', 5],
    ] as const) {
      put('inbox', size, size + 1);
      c.move('inbox', to);
    }
    c.purge('y');
    expect(sizesAt('inbox', 'x', 'z')).to.deep.equal([[5, 1], [2], [6]]);
  });

  it('keeps a copy that `revert` has made at the old path, and that copy leads to no other path', () => {
    put('a', 1, 2);
    c.move('a', 'b');
    const [[version]] = put('b', 3, 4) as [[number]];
    c.move('b', 'c');
    c.revert('b', version);
    c.move('b', 'copy');
    c.purge('copy');
    expect(sizesAt('a', 'b')).to.deep.equal([[1], [3, 2]]);
    c.revert('b', version);
    c.purge('c');
    expect(sizesAt('a', 'b')).to.deep.equal([[], [3]]);
  });

  it('follows a file that was removed and restored before its move', () => {
    const [[version]] = put('a', 1) as [[number]];
    c.remove('a');
    c.revert('a', version);
    c.move('a', 'b');
    c.purge('b');
    expect(sizesAt('a')).to.deep.equal([[]]);
  });

  for (const [title, finish] of [
    ['a purge of its path', () => c.purge('b')],
    ['a purge of all removed files', () => c.purgeRemovedFiles()],
    ['the end of its retention', () => c.map.group.wait(FILE_LIMITS.deletedRetention_ms)],
  ] as const)
    it(`deletes the versions of a removed file beneath a later file, at ${title}`, () => {
      put('a', 1, 2);
      c.move('a', 'b');
      put('a', 3);
      c.remove('b');
      expect(sizesAt('a')).to.deep.equal([[3, 1]]);
      finish();
      expect(sizesAt('a', 'b')).to.deep.equal([[3], []]);
    });

  it('has a bounded number of versions to delete, because further moves drop the oldest', () => {
    const limit = FILE_SERVICE.limits.moved_versions_max.value;
    const paths = Array.from({ length: limit + 3 }, (_, i) => `p${i}`);
    put('p0', 1);
    for (const [i, to] of paths.slice(1).entries()) {
      put(`p${i}`, i + 2);
      c.move(`p${i}`, to);
    }
    expect(sizesAt(...paths).flat()).to.deep.equal(Array.from({ length: limit + 1 }, (_, i) => i + 3));
    c.purge(paths.at(-1) ?? '');
    expect(sizesAt(...paths).flat()).to.deep.equal([]);
  });

  it('stores what it needs in the rows of the files', () => {
    put('a', 1, 2);
    c.move('a', 'b');
    for (const after of ['', 'a']) {
      const [path, row] = c.files.fileAfter(after) ?? expect.fail();
      expect(FILE_ROW.unpack(decode(encode(FILE_ROW.pack(row))), path)).to.deep.equal(row);
    }
  });

  it('leaves the old path of a move under rules 10', () => {
    c = new FileGroup({}, RULES_V10);
    put('a', 1, 2);
    c.move('a', 'b');
    c.map.group.replica.switchRules();
    c.purge('b');
    expect(sizesAt('a')).to.deep.equal([[1]]);
  });

  describe('by a user', () => {
    function purgeWith(permissions: string): Outcome | undefined {
      put('inbox/a', 1, 2);
      c.move('inbox/a', 'users/a');
      const { group } = c.map;
      const rights = packPermissions(parsePermissions(permissions.split(' ')) as Permission[]);
      group.openSession().run('user.set', ['ada', rights, 0, hashOfText('secret'), 0]);
      const opened = group.replica.run(0, 0, 'session.open', ['cli', 10_000], { principal: 'ada' });
      const session = responseOf(opened.outcome) as number;
      return group.replica.run(session, 1, 'file.remove', ['users/a', null, true], { principal: 'ada' }).outcome;
    }

    it('succeeds if they can write both paths', () => {
      expect(purgeWith('write file=users/* file=inbox/*')?.form).to.equal('result');
      expect(sizesAt('inbox/a', 'users/a')).to.deep.equal([[], []]);
    });

    for (const [access, permissions, isNamed] of [
      ['names an old path that they can only read', 'write file=users/* read file=inbox/*', true],
      ['hides an old path that they cannot read', 'write file=users/*', false],
    ] as const)
      it(`fails without an effect, and ${access}`, () => {
        const outcome = purgeWith(permissions);
        expect([responseOf(outcome), JSON.stringify(outcome).includes('inbox')]).to.deep.equal(['FORBIDDEN', isNamed]);
        expect([sizesAt('inbox/a', 'users/a'), c.files.erasedAt]).to.deep.equal([[[1], [2]], 0]);
      });
  });
});
