/** Tests that the hand-written encoding of lock arguments and results agrees with the general codec. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { readArgument } from '../../../../../node/engine/fast-codec.js';
import { newLock, type RequestItem } from '../../../../../node/services/locks/model.js';
import { isMode, type Mode } from '../../../../../node/services/locks/modes.js';
import {
  decodeAcquire,
  decodeRelease,
  encodeGrant,
  encodeGrants,
  encodeIntegers,
} from '../../../../../node/services/locks/wire.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../../protocol/limits.js';
import {
  arbitraryBody,
  arbitraryInteger,
  arbitraryMostlyU32,
  arbitraryText,
} from '../../../../support/protocol/wire-arbitraries.js';
import { stub } from '../../../../support/stub.js';

const anyUint53 = arbitraryInteger(2 ** 53 - 1);
const anyName = fc.oneof(
  arbitraryText(LIMITS.name_length_max),
  fc.constant('ü'.repeat(255)),
  fc.constant('x'.repeat(256)),
);
const anyAcquireArgument = fc.tuple(
  anyUint53,
  fc.array(fc.tuple(anyName, arbitraryMostlyU32), { maxLength: 70 }),
  arbitraryMostlyU32,
  arbitraryMostlyU32,
  arbitraryMostlyU32,
  anyUint53,
  anyName,
);
const anyReleaseArgument = fc.tuple(anyUint53, anyName, anyUint53, arbitraryMostlyU32);
const anyArgument = fc.oneof(
  anyAcquireArgument,
  anyReleaseArgument,
  fc.tuple(anyAcquireArgument, arbitraryMostlyU32).map(([items, min_hold_ms]) => [...items, min_hold_ms]),
  fc.tuple(anyReleaseArgument, fc.boolean()).map(([items, unused]) => [...items, unused]),
);

describe('fast-path decoding of lock arguments', () => {
  it('decodes and rejects the same inputs as the general codec', async () => {
    await fc.assert(
      fc.property(arbitraryBody(anyArgument), (bytes) => {
        expect(decodeAcquire(bytes)).to.deep.equal(readArgument('lock.acquire', bytes));
        expect(decodeRelease(bytes)).to.deep.equal(readArgument('lock.release', bytes));
      }),
      { numRuns: 1000 },
    );
  });
});

describe('fast-path encoding of lock results', () => {
  it('writes the same bytes as the general codec', async () => {
    await fc.assert(
      fc.property(fc.array(fc.tuple(arbitraryText(255), anyUint53), { minLength: 1, maxLength: 64 }), (list) => {
        const items = list.map(([lock, token], i) => ({ lock: newLock(lock, token), mode: ((i % 3) + 1) as Mode }));
        const values = items.map(({ lock, mode }) => [lock.name, mode, lock.token]);
        expect(
          encodeGrants(
            items.map((item) => stub<RequestItem>(item)),
            ({ mode }) => mode,
          ),
        ).to.deep.equal(encode(values));
        const [first] = items;
        if (first !== undefined) expect(encodeGrant(first.lock, first.mode)).to.deep.equal(encode(values[0]));
        const tokens = list.map(([, token]) => token).slice(0, 3);
        expect(encodeIntegers(tokens)).to.deep.equal(encode(tokens));
      }),
    );
    expect([0, 1, 2, 3, 4].map(isMode)).to.deep.equal([false, true, true, true, false]);
  });
});
