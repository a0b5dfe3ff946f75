/** Tests the SHA-256 implementation that can resume from a saved state. */
import { createHash } from 'node:crypto';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { describe, it } from 'mocha';
import { ResumableSha256 } from '../../../../../protocol/client/files/resumable-sha256.js';

const BLOCK_BYTES = 64;

describe('resumable SHA-256', () => {
  it('matches the standard SHA-256 digest regardless of how often its state is saved and restored', async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.integer({ min: 0, max: 5 }), { maxLength: 5 }),
        fc.array(fc.uint8Array({ maxLength: 200 }), { maxLength: 5 }),
        (blocks, rest) => {
          const bytes = Buffer.concat([...blocks.map((n, i) => Buffer.alloc(n * BLOCK_BYTES, i + 1)), ...rest]);
          let hash = new ResumableSha256();
          let length = 0;
          for (const [i, n] of blocks.entries()) {
            hash = new ResumableSha256(hash.state, length);
            hash.add(Buffer.alloc(n * BLOCK_BYTES, i + 1));
            length += n * BLOCK_BYTES;
          }
          for (const piece of rest) {
            hash = hash.copy();
            hash.add(Buffer.from(piece));
            hash.digest();
          }
          expect(hash.digest()).to.deep.equal(createHash('sha256').update(bytes).digest());
        },
      ),
      { numRuns: 100 },
    );
  });
});
