/** Tests that a state digest depends on the logical rows, not on how they are stored or how errors are worded. */
import { expect } from 'chai';
import { Lanes } from '../../../../node/engine/lanes.js';
import { rejection } from '../../../../node/engine/service.js';
import { numberKey } from '../../../../node/engine/tables/table-keys.js';
import { Tables } from '../../../../node/engine/tables/tables.js';
import { forEachPackedRow } from '../../../../node/environment/packed-rows.js';
import { createShardMachine } from '../../../../node/state-machine/create-machines.js';
import type { TableHashes } from '../../../../node/state-machine/digest.js';
import { StateDigest } from '../../../../node/state-machine/digest.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import type { ErrorCode } from '../../../../protocol/errors.js';
import { encodedValue, TestReplica } from '../../../support/services/test-replica.js';

/** An in-memory state store that holds the rows written by each checkpoint. */
class FakeStateStore {
  readonly tables = new Tables();
  readonly rows = new Map<string, Buffer>();

  checkpoint(): void {
    const view = this.tables.beginCheckpoint();
    for (let packed = view.next(1 << 20); packed !== null; packed = view.next(1 << 20))
      forEachPackedRow(packed, (key, value) => {
        if (value === null) this.rows.delete(key.toString('hex'));
        else this.rows.set(key.toString('hex'), Buffer.from(value));
      });
    view.onFlushed();
  }

  digest(): TableHashes {
    this.checkpoint();
    const digest = new StateDigest(this.tables);
    for (const key of [...this.rows.keys()].sort()) digest.add(Buffer.from(key, 'hex'), this.rows.get(key) as Buffer);
    return digest.finish();
  }
}

describe('state digest', () => {
  /** Returns the store of a shard that has enqueued `values` and delivered the first two. */
  function buildStore(values: readonly number[], { checkpoints = false, visibility_ms = 1000 } = {}): FakeStateStore {
    const store = new FakeStateStore();
    const shard = new TestReplica(createShardMachine('s0', store.tables));
    for (const [i, value] of values.entries()) {
      shard.run(1, i + 1, 'queue.enqueue', [encodedValue(value)]);
      if (checkpoints) store.checkpoint();
    }
    shard.run(1, values.length + 1, 'queue.dequeue', [0]);
    shard.run(1, values.length + 2, 'queue.consume', [1, 0, visibility_ms, false]);
    return store;
  }
  const messagesHashOf = (store: FakeStateStore) => new Map(store.digest()).get('messages');

  it('is equal for equal states, even if checkpoints at different times stored different rows', () => {
    const [once, often] = [buildStore([1, 2, 3, 4]), buildStore([1, 2, 3, 4], { checkpoints: true })];
    expect(often.digest()).to.deep.equal(once.digest());
    expect(often.rows).not.to.deep.equal(once.rows);
  });

  it('differs if a message has a different body or visibility deadline', () => {
    const others = [buildStore([1, 2, 3, 5]), buildStore([1, 2, 3, 4], { visibility_ms: 2000 })];
    for (const other of others) expect(messagesHashOf(other)).not.to.equal(messagesHashOf(buildStore([1, 2, 3, 4])));
  });

  it('depends on the code of a cached error response, but not on its message', () => {
    const digestWith = (code: ErrorCode, message: string) => {
      const store = new FakeStateStore();
      const lanes = new Lanes(store.tables);
      const lane = lanes.create(1);
      lanes.cacheResponse(lane, rejection(code, message));
      lanes.cacheResponse(lane, { form: 'pending' });
      lanes.settle(1, 2, rejection(code, message));
      return store.digest();
    };
    expect(digestWith('INVALID', 'in other words')).to.deep.equal(digestWith('INVALID', 'wrong'));
    expect(digestWith('NOT_FOUND', 'wrong')).not.to.deep.equal(digestWith('INVALID', 'wrong'));
  });

  it('is equal for a row in an older format, and differs for a row that cannot be decoded', () => {
    const digestOf = (stored: unknown) => {
      const tables = new Tables();
      const unpack = (packed: unknown) => (typeof packed === 'number' ? [packed] : [...(packed as number[])]);
      tables.open('table', numberKey, { pack: (value) => value, unpack });
      const digest = new StateDigest(tables);
      digest.add(Buffer.concat([Buffer.from('table\0'), numberKey.encode(1)]), encode(stored));
      return digest.finish();
    };
    expect(digestOf(5)).to.deep.equal(digestOf([5]));
    expect(digestOf(null)).not.to.deep.equal(digestOf([5]));
  });
});
