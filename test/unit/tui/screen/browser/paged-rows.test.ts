/** Tests how the browser merges the listings of several shards. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { ConcordError } from '../../../../../protocol/errors.js';
import type { ListRequest } from '../../../../../tui/screen/browser/collection.js';
import { matchingShardPages } from '../../../../../tui/screen/browser/paged-rows.js';
import { stub } from '../../../../support/stub.js';

async function listAll(readPage: (shard: string, after: string) => string[], pageRows: number, after = '') {
  const unavailable: string[] = [];
  const request = stub<ListRequest>({
    cluster: stub({ groups: ['c', 's0', 's1', 's2'] }),
    after,
    pageRows,
    matches: () => true,
    onUnavailable: (shard) => unavailable.push(shard),
  });
  const names: string[] = [];
  const pages = matchingShardPages(request, async (...page) => readPage(...page).map((name) => [name] as const));
  for await (const page of pages) names.push(...page.map(([name]) => name));
  return { names, unavailable };
}

describe('a browser listing across shards', () => {
  it('yields each name after the cursor once and in order, even if the shards return short pages', async () => {
    const name = fc.string({ minLength: 1, maxLength: 3 });
    const rows = fc.uniqueArray(fc.tuple(name, fc.nat(2)), { selector: ([text]) => text, maxLength: 40, size: 'max' });
    const size = fc.integer({ min: 1, max: 6 });
    await fc.assert(
      fc.property(rows, size, size, fc.string({ maxLength: 1 }), async (all, pageRows, returned, start) => {
        const namesAfter = (after: string, shard?: string) =>
          all.flatMap(([text, n]) => (text > after && (shard ?? `s${n}`) === `s${n}` ? [text] : [])).sort();
        const { names } = await listAll((shard, after) => namesAfter(after, shard).slice(0, returned), pageRows, start);
        expect(names).to.eql(namesAfter(start));
      }),
    );
  });

  it('reports an unavailable shard once and lists the others, but fails if access is forbidden', async () => {
    const failingWith = (code: 'NO_LEADER' | 'FORBIDDEN') => (shard: string, after: string) => {
      if (shard === 's1') throw new ConcordError(code);
      return after === '' ? [shard] : [];
    };
    expect(await listAll(failingWith('NO_LEADER'), 1)).to.eql({ names: ['s0', 's2'], unavailable: ['s1'] });
    expect(await listAll(failingWith('FORBIDDEN'), 1).catch((error) => error.code)).to.equal('FORBIDDEN');
  });

  it('fails instead of being empty if all shards are unavailable', async () => {
    const fail = () => {
      throw new ConcordError('NO_LEADER');
    };
    expect(await listAll(fail, 1).catch((error) => error.code)).to.equal('NO_LEADER');
  });
});
