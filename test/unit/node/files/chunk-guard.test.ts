/** Tests the chunk guard around the upgrade of the last node, and with a large file. */
import { expect } from 'chai';
import { ChunkGuard, type ChunkGuardHost } from '../../../../node/files/chunk-guard.js';
import { CHUNK_BYTES, type HashedChunkRequest } from '../../../../node/files/chunks.js';
import type { VoucherKeys } from '../../../../node/files/voucher-keys.js';
import { HASH_BYTES } from '../../../../protocol/schema/services/files.js';
import { VOUCHER_KEY_BYTES } from '../../../../protocol/wire/messages.js';
import { stub } from '../../../support/stub.js';

const KEY = Buffer.alloc(VOUCHER_KEY_BYTES, 1);
const HASH = Buffer.alloc(HASH_BYTES, 2);
const STAGED = [['n1'], 5];
const REQUEST = { correlation: 1, deadline_ms: 1, path: 'a', wanted: 'quorum' } as const;

function createGuard(areVouchersRequired: boolean, index = Buffer.alloc(0)) {
  const deferred: (() => void)[] = [];
  const guard = new ChunkGuard(
    stub<ChunkGuardHost>({ areVouchersRequired: () => areVouchersRequired }),
    stub<VoucherKeys>({ withNewest: (task) => task(KEY), find: () => KEY }),
    { readChunk: (_, done) => done(null, index), defer: (task) => void deferred.push(task) },
  );
  /** Returns the response if the node would serve `value`, and how many further loop iterations that took. */
  return (message: HashedChunkRequest, value: unknown) => {
    let [response, iterations]: [unknown, number] = [undefined, 0];
    guard.screen(stub(), 'ann', message, {
      allow: (adapt) => (response = adapt ? adapt(value) : value),
      respond: (own) => (response = own),
      reject: ({ code }) => (response = code),
    });
    for (; deferred.length > 0; iterations++) deferred.shift()?.();
    return { response, iterations };
  };
}

describe('the chunk guard', () => {
  it('serves a hash alone only until the last node is upgraded', () => {
    const read = { kind: 'chunk_read', correlation: 1, deadline_ms: 1, hash: HASH, fetch: true } as const;
    const responses = [false, true].map((isRequired) => createGuard(isRequired)(read, 'contents').response);
    expect(responses).to.deep.equal(['contents', 'FORBIDDEN']);
  });

  it('issues no voucher for a commit while a member could not apply it', () => {
    const stage = { kind: 'file_stage', ...REQUEST, data: HASH, root: HASH.toString('latin1') } as const;
    expect(createGuard(false)(stage, STAGED).response).to.deep.equal(STAGED);
    expect(createGuard(true)(stage, STAGED).response).to.have.length(STAGED.length + 1);
  });

  it('signs the hash that the node has computed for a small file, without hashing the contents again', () => {
    const stage = { kind: 'file_stage', ...REQUEST, root: HASH.toString('latin1') } as const;
    const [first, second] = [1, 2].map((fill) => createGuard(true)({ ...stage, data: Buffer.alloc(9, fill) }, STAGED));
    expect(first?.response).to.deep.equal(second?.response);
  });

  it('verifies every voucher of a large file, over several loop iterations', () => {
    const count = 300;
    const write = { kind: 'chunk_write', correlation: 1, hash: HASH, data: HASH, spread: true } as const;
    // The vouchers of an upload that began before the last upgrade stay valid.
    const [, voucher] = createGuard(false)(write, 5).response as [number, Buffer];
    const screen = createGuard(true, Buffer.concat(Array(count).fill(HASH)));
    const spread = (voucherCount: number) => {
      const vouchers = Buffer.concat(Array(voucherCount).fill(voucher));
      return screen({ kind: 'file_spread', ...REQUEST, root: HASH, size: count * CHUNK_BYTES, vouchers }, STAGED);
    };
    expect(spread(count + 1).response).to.have.length(STAGED.length + 1);
    expect(spread(count)).to.deep.equal({ response: 'FORBIDDEN', iterations: 2 });
  });
});
