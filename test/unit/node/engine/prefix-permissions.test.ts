import { expect } from 'chai';
import { findMissingPermission } from '../../../../node/engine/permissions.js';
import { watchAccess } from '../../../../protocol/schema/services/watches.js';

describe('permission to watch a prefix', () => {
  const canWatch = (names: string, prefix: string) =>
    findMissingPermission([{ level: 'read', kind: 'key', names }], [watchAccess(prefix, true)], () => false) ===
    undefined;

  it('is granted by a pattern that matches every key with the prefix', () => {
    const cases = [
      ['*', ''],
      ['conf/*', 'conf/'],
      ['conf/*', 'conf/a'],
      ['c?nf*', 'conf'],
      ['*/a*', 'x/a'],
    ] as const;
    for (const [names, prefix] of cases) expect(canWatch(names, prefix), `${names} for ${prefix}`).to.equal(true);
  });

  it('is denied if a key with the prefix can lie outside the pattern', () => {
    const cases = [
      ['conf', 'conf'],
      ['conf/*', 'conf'],
      ['conf/*', ''],
      ['conf/?', 'conf/a'],
      ['*.json', 'a.json'],
      ['a?', 'a*'],
    ] as const;
    for (const [names, prefix] of cases) expect(canWatch(names, prefix), `${names} for ${prefix}`).to.equal(false);
  });
});
