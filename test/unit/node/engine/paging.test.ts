/** Tests the row and byte limits of paginated list responses. */
import { expect } from 'chai';
import { fillPage, listAllOrReject, PAGE_BYTES_MAX, ResponsePage } from '../../../../node/engine/paging.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../protocol/limits.js';

function* repeatForever<T>(row: T): Iterable<T> {
  for (;;) yield row;
}

describe('pagination of list responses', () => {
  it('ends at the row limit, and reports whether more rows follow', () => {
    expect(fillPage([1, 2, 3], 2)).to.deep.include({ rows: [1, 2], hasMore: true });
    expect(fillPage([1, 2], 2)).to.deep.include({ rows: [1, 2], hasMore: false });
    expect(fillPage([1], 0)).to.deep.include({ rows: [], hasMore: true });
  });

  for (const [kind, row] of Object.entries({
    'many small items': new Array(100).fill(1),
    'multi-byte text': ['€'.repeat(255)],
    binaries: [1, Buffer.alloc(70_000)],
    'large numbers and maps': [2 ** 40, -1, 0.5, { name: 'x'.repeat(300), none: null }],
  }))
    it(`keeps a page within the codec and frame limits for rows of ${kind}`, () => {
      const { rows, hasMore } = fillPage(repeatForever(row), Number.POSITIVE_INFINITY);
      const bytes = encode([1, 2, rows]);
      expect(hasMore).to.equal(true);
      expect(bytes.length).to.be.at.most(PAGE_BYTES_MAX + 16);
      expect(decode(bytes)).to.have.length(3);
    });

  it('accepts a first row above the byte limit, and no row after a rejected one', () => {
    const page = new ResponsePage(10, 100);
    expect([page.add(Buffer.alloc(200)), page.add(1)]).to.deep.equal([true, false]);
    const other = new ResponsePage(10, 100);
    expect([other.add(1), other.add(Buffer.alloc(200)), other.add(2)]).to.deep.equal([true, false, false]);
  });

  it('returns TOO_BIG instead of a short page that clients would mistake for the end of the list', () => {
    const row = Buffer.alloc(LIMITS.frame_bytes_max / 4);
    expect(listAllOrReject(repeatForever(row), 3, '').form).to.equal('result');
    expect(listAllOrReject([row], 4, '').form).to.equal('result');
    expect(listAllOrReject(repeatForever(row), 4, '')).to.include({ code: 'TOO_BIG' });
  });
});
