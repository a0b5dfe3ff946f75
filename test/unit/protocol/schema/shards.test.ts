/** Tests the mapping from names to shards, which must be identical in every client language and every release. */
import { expect } from 'chai';
import { hashedPart, hashName, shardGroupName, shardOf } from '../../../../protocol/schema/shards.js';

describe('mapping of names to shards', () => {
  it('hashes a name, or only its {tag} if it has one, with the standard CRC-32', () => {
    // Expected values are Python's `zlib.crc32(hashed.encode())`, and that hash modulo 32, 64 and 7.
    const known: [name: string, hashed: string, hash: number, of32: number, of64: number, of7: number][] = [
      ['jobs', 'jobs', 0xa8936dc5, 5, 5, 3],
      ['queue-1', 'queue-1', 0xbe47631e, 30, 30, 2],
      ['queue-10000', 'queue-10000', 0x652dd6ee, 14, 46, 4],
      ['default', 'default', 0xe35e00df, 31, 31, 1],
      ['jobs{a}', 'a', 0xe8b7be43, 3, 3, 4],
      ['done{a}', 'a', 0xe8b7be43, 3, 3, 4],
      ['x{a}{b}', 'a', 0xe8b7be43, 3, 3, 4],
      ['x{}y{a}', 'x{}y{a}', 0x3e8da78e, 14, 14, 6],
      ['x{{a}}', '{a', 0xb7a7e30c, 12, 12, 2],
      ['}{', '}{', 0x1c9fbdf0, 16, 48, 5],
      ['{a', '{a', 0xb7a7e30c, 12, 12, 2],
      ['', '', 0, 0, 0, 0],
      ['Grüße', 'Grüße', 0xfbd37071, 17, 49, 2],
      ['🔒', '🔒', 0x5a418b00, 0, 0, 6],
    ];
    for (const [name, hashed, hash, ...shards] of known) {
      expect(hashedPart(name), name).to.equal(hashed);
      expect(hashName(name), name).to.equal(hash);
      expect(
        [32, 64, 7].map((shardCount) => shardOf(name, shardCount)),
        name,
      ).to.deep.equal(shards);
    }
  });

  it('distributes sequentially numbered names evenly over the shards', () => {
    for (const shards of [32, 64, 7]) {
      const chosen = Array.from({ length: 10_000 }, (_, i) => shardOf(`queue-${i + 1}`, shards));
      const counts = Array.from({ length: shards }, (_, shard) => chosen.filter((other) => other === shard).length);
      expect(Math.min(...counts)).to.be.above((0.9 * 10_000) / shards);
      expect(Math.max(...counts)).to.be.below((1.1 * 10_000) / shards);
    }
  });

  it('selects s0 if there is only one shard', () => {
    expect(shardGroupName(shardOf('jobs', 1))).to.equal('s0');
  });

  it('throws a RangeError for an invalid shard count', () => {
    for (const shards of [0, -1, 65, 1.5, Number.NaN]) expect(() => shardOf('jobs', shards)).to.throw(RangeError);
  });
});
