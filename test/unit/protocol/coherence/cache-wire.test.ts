/** Tests how the cache decodes values that it receives. */

import { expect } from 'chai';
import { describe, it } from 'mocha';
import type { ValueWrite } from '../../../../protocol/coherence/cache-write.js';
import { decodeBackupRecord, decodeCacheWrite, decodeGrant } from '../../../../protocol/coherence/wire.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { HELD_LINE_STATE } from '../../../../protocol/schema/services/cache.js';

describe('decoding of cache values', () => {
  const value = Buffer.from('Balikpapan');

  /** Encodes `message` as a slice of a much larger buffer, as a socket would deliver it. */
  const asSocketSlice = (message: unknown): Buffer => {
    const bytes = encode(message);
    const chunk = Buffer.allocUnsafeSlow(64 << 10);
    return chunk.subarray(100, 100 + bytes.copy(chunk, 100));
  };

  for (const [name, read] of Object.entries({
    'with a grant': () => decodeGrant(decode(asSocketSlice([1, HELD_LINE_STATE.E, [value, 1, 0, []], 0]))),
    'with a write': () => decodeCacheWrite(asSocketSlice([value, 0, null])) as ValueWrite,
    'as a backup replica': () => decodeBackupRecord(asSocketSlice([value, 1, 0]), 0),
  }))
    it(`copies a value received ${name}, so that it does not retain the socket buffer`, () => {
      const decoded = read()?.value;
      expect(decoded).to.deep.equal(value);
      expect(decoded?.buffer.byteLength).to.equal(value.length);
    });
});
