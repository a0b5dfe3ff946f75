/** Tests that packed rows round-trip, and that truncated input is rejected. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { forEachPackedRow, ROW_KEY_BYTES_MAX, RowPacker } from '../../../../node/environment/packed-rows.js';

type HexRow = readonly [key: string, value: string | null];

function unpack(packed: Buffer): HexRow[] {
  const rows: HexRow[] = [];
  forEachPackedRow(packed, (key, value) => rows.push([key.toString('hex'), value?.toString('hex') ?? null]));
  return rows;
}

describe('packed rows', () => {
  const bytes = (maxLength: number) => fc.uint8Array({ maxLength }).map((array) => Buffer.from(array));
  const rows = fc.array(fc.tuple(bytes(40), fc.option(bytes(300), { nil: null })), { maxLength: 60 });

  it('round-trips puts and deletes for any packer capacity', async () => {
    await fc.assert(
      fc.property(rows, fc.integer({ min: 1, max: 4_000 }), (entries, bytes_full) => {
        const packer = new RowPacker(bytes_full);
        const out: HexRow[] = [];
        for (const [key, value] of entries) {
          if (value === null) packer.delete(key);
          else packer.put(key, value);
          if (packer.isFull) out.push(...unpack(packer.take()));
        }
        expect(packer.isFull).to.equal(false);
        out.push(...unpack(packer.take()));
        expect(out).to.deep.equal(entries.map(([key, value]) => [key.toString('hex'), value?.toString('hex') ?? null]));
      }),
    );
  });

  it('prefixes each key with the store name, and lets a value be written in place', () => {
    const packer = new RowPacker(1 << 20);
    packer.prefix = Buffer.from('locks');
    packer.reserve(Buffer.from('a'), 3).write('one');
    packer.prefix = Buffer.from('queues');
    packer.put(Buffer.from('b'), Buffer.from('two'));
    packer.delete(Buffer.from('c'));
    const rows: [string, string | undefined][] = [];
    forEachPackedRow(packer.take(), (key, value) => rows.push([key.toString(), value?.toString()]));
    expect(rows).to.deep.equal([
      ['locksa', 'one'],
      ['queuesb', 'two'],
      ['queuesc', undefined],
    ]);
  });

  it('rejects input that is truncated in the middle of a row', async () => {
    await fc.assert(
      fc.property(rows, fc.nat(), (entries, at) => {
        const packer = new RowPacker(1 << 20);
        const ends = [0];
        for (const [key, value] of entries) {
          if (value === null) packer.delete(key);
          else packer.put(key, value);
          ends.push(packer.length);
        }
        const cut = at % (packer.length + 1);
        const packed = packer.take().subarray(0, cut);
        if (ends.includes(cut)) expect(unpack(packed)).to.have.length(ends.indexOf(cut));
        else expect(() => unpack(packed)).to.throw(RangeError);
      }),
    );
  });

  it('rejects a key above the maximum length', () => {
    const packer = new RowPacker(100);
    const key = Buffer.alloc(ROW_KEY_BYTES_MAX + 1);
    expect(() => packer.put(key, key)).to.throw(RangeError);
    packer.put(key.subarray(1), key);
    expect(unpack(packer.take())).to.have.length(1);
  });

  it('gives each batch its own ArrayBuffer, so that it can be transferred', () => {
    const packer = new RowPacker(1 << 20);
    packer.put(Buffer.from('a'), Buffer.from('1'));
    const first = packer.take();
    packer.put(Buffer.from('b'), Buffer.from('2'));
    const second = packer.take();
    expect(first.buffer).not.to.equal(second.buffer);
    structuredClone(first.buffer, { transfer: [first.buffer as ArrayBuffer] });
    expect(unpack(second)).to.deep.equal([['62', '32']]);
  });
});
