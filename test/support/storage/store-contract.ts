/** The contract test suite that both the real and the simulated state store must pass. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import type { Callback } from '../../../node/environment/environment.js';
import { ROW_KEY_BYTES_MAX, RowPacker } from '../../../node/environment/packed-rows.js';
import type {
  StateStore,
  StateStoreProvider,
  StoredRow,
  StoreTransaction,
} from '../../../node/environment/state-store.js';
import { errorCodeOf } from './files-compliance.js';

/** A state store implementation, with the hooks that the contract tests need. */
export interface StoreFixture {
  readonly stores: StateStoreProvider;
  /** A directory that contains no state store yet. */
  readonly directory: string;
  /** Starts an asynchronous call and runs the environment until the call completes. */
  call<T>(start: (done: Callback<T>) => void): Promise<T>;
  /** Flips a bit in the only row of the closed state store. */
  corruptRow(): Promise<void>;
  /** Makes the commit of the transaction `write` fail at its last step. */
  failCommit(write: StoreTransaction): void;
}

type TestRowChange = readonly [key: string | Buffer, value: string | Buffer | null];

/** Packs rows in the format that a state store accepts. A null value deletes the row. */
export function packRows(entries: Iterable<TestRowChange>): Buffer {
  const packer = new RowPacker(64 << 10);
  for (const [key, value] of entries)
    if (value === null) packer.delete(Buffer.from(key));
    else packer.put(Buffer.from(key), Buffer.from(value));
  return packer.take();
}

/** Declares the contract tests. `make` must return a fresh, unused fixture on each call. */
export function describeStoreContract(name: string, make: () => StoreFixture): void {
  describe(`state store contract (${name})`, () => {
    let fixture: StoreFixture;
    let store: StateStore;

    const open = async () => {
      const opened = await fixture.call<StateStore | null>((done) => fixture.stores.open(fixture.directory, done));
      if (opened === null) throw new Error('no state store');
      return opened;
    };
    const close = (target = store) => fixture.call<void>((done) => target.close(() => done(null)));
    const reopen = async () => {
      await close();
      store = await open();
    };
    const beginWrite = (space: number, entries: Iterable<TestRowChange>) => {
      const write = store.begin();
      write.add(space, packRows(entries));
      return write;
    };
    const commit = (write: StoreTransaction, checkpoint?: readonly [group: string, bytes: string]) => {
      const metadata = checkpoint ? { group: checkpoint[0], bytes: Buffer.from(checkpoint[1]) } : null;
      return fixture.call<void>((done) => write.commit(metadata, done));
    };
    const put = (space: number, ...entries: TestRowChange[]) => commit(beginWrite(space, entries));
    const drop = (space: number) => fixture.call<void>((done) => store.drop(space, done));
    const get = (space: number, key: string) => store.get(space, Buffer.from(key))?.toString();
    const rowsOf = (space: number, after: string | null = null): StoredRow[] => {
      const reader = store.read(space, after === null ? null : Buffer.from(after));
      const rows: StoredRow[] = [];
      for (let next = reader.next(100); next.length > 0; next = reader.next(100)) rows.push(...next);
      reader.close();
      return rows;
    };
    const allRows = (space: number, after: string | null = null) =>
      rowsOf(space, after).map(({ key, value }) => `${key}=${value}`);
    const allMetadata = () => [...store.allMetadata()].map(([group, bytes]) => `${group}=${bytes}`).sort();

    beforeEach(async () => {
      fixture = make();
      store = await open();
    });
    afterEach(() => close());

    it('is initially empty', () => {
      expect([...store.allMetadata()]).to.deep.equal([]);
      expect(store.spaces()).to.deep.equal([]);
      expect(get(1, 'a')).to.equal(undefined);
      expect(allRows(1)).to.deep.equal([]);
      expect(store.isDiskFull).to.equal(false);
    });

    it("makes a transaction's rows and metadata visible together, and only once it has committed", async () => {
      let isCommitted = false;
      const write = beginWrite(1, [['a', '1']]);
      const committed = fixture.call<void>((done) =>
        write.commit({ group: 'g', bytes: Buffer.from('at 1') }, (error) => {
          isCommitted = true;
          expect([get(1, 'a'), ...allMetadata()]).to.deep.equal(['1', 'g=at 1']);
          done(error);
        }),
      );
      if (!isCommitted) expect([get(1, 'a'), ...allMetadata()]).to.deep.equal([undefined]);
      await committed;
      expect(isCommitted).to.equal(true);
    });

    it('stores rows that share the buffer pool of Node.js, and leaves the pool usable', async () => {
      const [pooled, neighbour] = [Buffer.from(packRows([['a', '1']])), Buffer.from('neighbour')];
      const write = store.begin();
      write.add(1, pooled);
      await commit(write);
      expect([get(1, 'a'), neighbour.toString()]).to.deep.equal(['1', 'neighbour']);
    });

    it('never calls a callback synchronously', async () => {
      const isAsync = (start: (done: Callback) => void) =>
        fixture.call<boolean>((done) => {
          let inside = true;
          start(() => done(null, !inside));
          inside = false;
        });
      const write = beginWrite(1, [['a', '1']]);
      const late = store.begin();
      expect(await isAsync((done) => write.commit(null, done))).to.equal(true);
      expect(await isAsync((done) => store.drop(1, done))).to.equal(true);
      expect(await isAsync((done) => store.close(() => done(null)))).to.equal(true);
      expect(await isAsync((done) => late.commit(null, done))).to.equal(true);
      store = await open();
    });

    it('inserts, replaces and deletes rows', async () => {
      await put(1, ['a', '1'], ['b', '2'], ['c', '']);
      await put(1, ['b', null], ['a', '3'], ['missing', null]);
      expect(allRows(1)).to.deep.equal(['a=3', 'c=']);
      expect([get(1, 'a'), get(1, 'b'), get(1, 'c')]).to.deep.equal(['3', undefined, '']);
    });

    it('accepts a transaction in several parts, of which later parts take precedence', async () => {
      const write = beginWrite(1, [
        ['a', '1'],
        ['b', '1'],
      ]);
      await Promise.resolve();
      write.add(2, packRows([['a', 'elsewhere']]));
      write.add(
        1,
        packRows([
          ['a', '2'],
          ['b', null],
          ['c', null],
          ['c', '2'],
        ]),
      );
      await commit(write);
      expect([...allRows(1), ...allRows(2)]).to.deep.equal(['a=2', 'c=2', 'a=elsewhere']);
    });

    it('orders rows by the bytes of their keys', async () => {
      const keys = ['ff', '00', '', '0000', '7f', '80', '61', '6100', '61ff', '62', 'ffff', '0100', '05', '010005'];
      await put(1, ...keys.map((hex) => [Buffer.from(hex, 'hex'), hex] as const));
      const expected = keys.map((hex) => Buffer.from(hex, 'hex')).sort(Buffer.compare);
      expect(rowsOf(1).map(({ key }) => key.toString('hex'))).to.deep.equal(expected.map((key) => key.toString('hex')));
    });

    it('resumes reading after a given key, even if no row has that key', async () => {
      await put(1, ['a', '1'], ['aa', '2'], ['b', '3']);
      expect(allRows(1, 'a')).to.deep.equal(['aa=2', 'b=3']);
      expect(allRows(1, 'ab')).to.deep.equal(['b=3']);
      expect(allRows(1, 'b')).to.deep.equal([]);
    });

    it('ends each batch of a row reader once its rows reach the requested number of bytes', async () => {
      await put(1, ['a', '12345'], ['b', '12345'], ['c', '12345']);
      const reader = store.read(1, null);
      const sizes = [7, 1, 1000, 1000].map((bytes) => reader.next(bytes).length);
      reader.close();
      expect(sizes).to.deep.equal([2, 1, 0, 0]);
    });

    it('gives a reader a consistent snapshot during concurrent writes', async () => {
      const rows = Array.from({ length: 50 }, (_, i) => [`${100 + i}`, 'old'] as const);
      await put(1, ...rows);
      const reader = store.read(1, null);
      const seen = reader.next(12);
      await put(1, ...rows.map(([key]) => [key, 'new'] as const), ['999', 'new']);
      await put(1, ['100', null], ['120', null]);
      await drop(1);
      for (let next = reader.next(12); next.length > 0; next = reader.next(12)) seen.push(...next);
      reader.close();
      expect(seen.map(({ key, value }) => `${key}${value}`)).to.deep.equal(rows.map(([key]) => `${key}old`));
      expect(allRows(1)).to.deep.equal([]);
    });

    it('serves several readers and point reads concurrently', async () => {
      await put(1, ['a', '1'], ['b', '1'], ['c', '1']);
      const first = store.read(1, null);
      expect(first.next(1)).to.have.length(1);
      await put(1, ['b', '2']);
      const second = store.read(1, null);
      expect(second.next(1000).map(({ value }) => value.toString())).to.deep.equal(['1', '2', '1']);
      second.close();
      expect([get(1, 'b'), first.next(1000).map(({ value }) => value.toString())]).to.deep.equal(['2', ['1', '1']]);
      first.close();
    });

    it('isolates key spaces, and drops only the requested space', async () => {
      const spaces = [0, 1, 2, 255, 256, 2 ** 32, 2 ** 48 - 1];
      const many = Array.from({ length: 100 }, (_, i) => [`${i}`, 'x'] as const);
      const write = store.begin();
      for (const space of spaces) write.add(space, packRows([...many, ['own', `${space}`]]));
      await commit(write);
      await reopen();
      expect(store.spaces()).to.deep.equal(spaces);
      await drop(1);
      await drop(2 ** 48 - 1);
      expect(spaces.map((space) => get(space, 'own'))).to.deep.equal(
        spaces.map((space) => (space === 1 || space === 2 ** 48 - 1 ? undefined : `${space}`)),
      );
      expect([...allRows(1), ...allRows(2 ** 48 - 1)]).to.deep.equal([]);
      await reopen();
      expect(store.spaces()).to.deep.equal([0, 2, 255, 256, 2 ** 32]);
    });

    it('keeps the latest checkpoint metadata of each Raft group', async () => {
      await commit(store.begin(), ['g', '1']);
      await commit(beginWrite(1, [['a', '1']]), ['h', '1']);
      await commit(store.begin(), ['g', '2']);
      await put(1, ['b', '1']);
      expect(allMetadata()).to.deep.equal(['g=2', 'h=1']);
      await reopen();
      expect(allMetadata()).to.deep.equal(['g=2', 'h=1']);
    });

    it('keeps all committed data when it is reopened', async () => {
      await put(7, ['a', '1'], ['b', '2']);
      await put(7, ['a', null]);
      const bytes = store.bytes();
      await reopen();
      expect(allRows(7)).to.deep.equal(['b=2']);
      expect(bytes).to.be.greaterThan(0);
      expect(store.bytes()).to.equal(bytes);
    });

    describe('compaction', () => {
      const VALUE = 'v'.repeat(10_000);
      const keys = Array.from({ length: 100 }, (_, i) => `key ${100 + i}`);
      const compact = () => fixture.call<void>((done) => store.compact(() => {}, done));

      beforeEach(async () => {
        await commit(
          beginWrite(
            1,
            keys.map((key) => [key, VALUE]),
          ),
          ['g', '1'],
        );
        await put(1, ...keys.slice(2).map((key) => [key, null] as const));
      });

      it('shrinks the file, and keeps the rows, the metadata and later writes', async () => {
        const before = store.usage().fileBytes;
        await compact();
        expect(store.usage().fileBytes).to.be.below(before / 4);
        await put(1, ['later', '1']);
        const expected = [`key 100=${VALUE}`, `key 101=${VALUE}`, 'later=1'];
        expect(allRows(1)).to.deep.equal(expected);
        await compact();
        await reopen();
        expect([allRows(1), allMetadata()]).to.deep.equal([expected, ['g=1']]);
      });

      it('keeps the snapshot of an open reader', async () => {
        const reader = store.read(1, null);
        await put(1, ['key 100', null]);
        let seen: string[] = [];
        await fixture.call<void>((done) =>
          store.compact((fraction) => {
            if (fraction < 1 || seen.length > 0) return;
            seen = ['waiting'];
            // This write completes only after the file has been replaced.
            beginWrite(1, [['key 101', 'new']]).commit(null, () => {
              seen = [...reader.next(1 << 20).map(({ key, value }) => `${key}=${value}`), `${get(1, 'key 101')}`];
              reader.close();
            });
          }, done),
        );
        expect(seen).to.deep.equal([`key 100=${VALUE}`, `key 101=${VALUE}`, 'new']);
      });

      it('ends with an error if the store is closed, and loses nothing', async () => {
        const compaction = fixture.call<void>((done) => {
          store.compact(() => {}, done);
          store.close(() => {});
        });
        expect(await errorCodeOf(compaction)).to.equal('EBADF');
        await reopen();
        expect(allRows(1)).to.have.lengthOf(2);
      });
    });

    it('discards an aborted transaction', async () => {
      const write = beginWrite(1, [['a', '1']]);
      write.abort();
      await put(1, ['b', '1']);
      expect(allRows(1)).to.deep.equal(['b=1']);
    });

    it('ignores an abort of a transaction that is already committing', async () => {
      const write = beginWrite(1, [['a', '1']]);
      await fixture.call<void>((done) => {
        write.commit({ group: 'g', bytes: Buffer.from('head') }, done);
        write.abort();
      });
      expect(allRows(1)).to.deep.equal(['a=1']);
    });

    it('applies transactions in the order of their commit calls', async () => {
      const first = beginWrite(1, [['a', 'begun first']]);
      const second = beginWrite(1, [['a', 'begun second']]);
      const order: string[] = [];
      await fixture.call<void>((done) => {
        second.commit({ group: 'g', bytes: Buffer.from('second') }, () => order.push('second'));
        first.commit({ group: 'g', bytes: Buffer.from('first') }, (error) => {
          order.push('first');
          done(error);
        });
      });
      expect(order).to.deep.equal(['second', 'first']);
      expect([get(1, 'a'), ...allMetadata()]).to.deep.equal(['begun first', 'g=first']);
    });

    it('completes pending operations before it closes, and rejects commits afterwards', async () => {
      const order: string[] = [];
      await put(2, ...Array.from({ length: 60 }, (_, i) => [`${i}`, 'x'] as const));
      const reader = store.read(2, null);
      const write = beginWrite(1, [['a', '1']]);
      const late = beginWrite(1, [['a', 'late']]);
      await fixture.call<void>((done) => {
        write.commit({ group: 'g', bytes: Buffer.from('1') }, (error) => order.push(`committed ${error}`));
        store.drop(2, (error) => order.push(`dropped ${error}`));
        store.close(() => {
          order.push('closed');
          done(null);
        });
      });
      expect(order.sort()).to.deep.equal(['closed', 'committed null', 'dropped null']);
      expect(await errorCodeOf(commit(late))).to.equal('EBADF');
      reader.close();
      store = await open();
      expect([...allRows(1), ...allMetadata(), ...allRows(2)]).to.deep.equal(['a=1', 'g=1']);
    });

    it('discards a failed transaction, and rejects further writes until it is reopened', async () => {
      await commit(beginWrite(1, [['a', '1']]), ['g', '1']);
      const write = beginWrite(1, [
        ['a', '2'],
        ['b', '2'],
      ]);
      fixture.failCommit(write);
      const failed = commit(write, ['g', '2']);
      const after = commit(beginWrite(1, [['c', '3']]));
      expect(await errorCodeOf(failed)).not.to.equal('none');
      expect(await errorCodeOf(after)).not.to.equal('none');
      expect(await errorCodeOf(drop(1))).not.to.equal('none');
      expect([...allRows(1), ...allMetadata()]).to.deep.equal(['a=1', 'g=1']);
      await reopen();
      expect([...allRows(1), ...allMetadata()]).to.deep.equal(['a=1', 'g=1']);
      await put(1, ['c', '3']);
      expect(allRows(1)).to.deep.equal(['a=1', 'c=3']);
    });

    it('rejects reads of a corrupt row, but not of other rows', async () => {
      await put(1, ['rotten', 'value']);
      await close();
      await fixture.corruptRow();
      store = await open();
      await put(1, ['a', 'sound']);
      expect(() => get(1, 'rotten'))
        .to.throw(/fails its checksum/)
        .with.property('code', 'ROT');
      expect(get(1, 'a')).to.equal('sound');
      const reader = store.read(1, null);
      expect(() => reader.next(1000))
        .to.throw(/fails its checksum/)
        .with.property('code', 'ROT');
      reader.close();
      await put(1, ['rotten', 'written again']);
      expect(get(1, 'rotten')).to.equal('written again');
    });

    it('detects a corrupt row when the closed store is verified', async () => {
      const inspect = () => fixture.call<boolean>((done) => fixture.stores.verify(fixture.directory, done));
      await put(1, ['sound', 'value']);
      await close();
      expect(await inspect()).to.equal(true);
      store = await open();
      await put(1, ['rotten', 'value']);
      await fixture.corruptRow();
      await close();
      expect(await inspect()).to.equal(false);
      store = await open();
    });

    it('can be quarantined while closed, after which a new store starts empty', async () => {
      const quarantine = () =>
        fixture.call<string | null>((done) => fixture.stores.quarantine(fixture.directory, done));
      await put(1, ['a', '1']);
      await close();
      const [first, none] = [await quarantine(), await quarantine()];
      store = await open();
      expect([...allRows(1), none]).to.deep.equal([null]);
      await put(1, ['a', '2']);
      await close();
      const second = await quarantine();
      expect(first).not.to.equal(second);
      const found = [];
      for (const directory of [first, second]) {
        store = await fixture.call<StateStore>((done) =>
          fixture.stores.open(directory ?? '', done as Callback<StateStore | null>),
        );
        found.push(...allRows(1));
        await close();
      }
      store = await open();
      expect(found).to.deep.equal(['a=1', 'a=2']);
    });

    it('accepts keys of the maximum size and large values', async () => {
      const key = Buffer.alloc(ROW_KEY_BYTES_MAX, 0xff);
      const value = Buffer.alloc(3 << 20, 'concord!');
      await put(2 ** 48 - 1, [key, value], [key.subarray(1), 'next']);
      expect(store.get(2 ** 48 - 1, key)?.equals(value)).to.equal(true);
      const rows = rowsOf(2 ** 48 - 1);
      expect(rows.map((row) => [row.key.length, row.value.length])).to.deep.equal([
        [ROW_KEY_BYTES_MAX - 1, 4],
        [ROW_KEY_BYTES_MAX, value.length],
      ]);
      expect(rows[1]?.value.equals(value)).to.equal(true);
    });

    it('returns values that later reads and writes do not change', async () => {
      await put(1, ['a', 'first'], ['b', 'second']);
      const a = store.get(1, Buffer.from('a'));
      const rows = rowsOf(1);
      get(1, 'b');
      await put(1, ['a', 'third']);
      expect([a, rows[0]?.value].join()).to.equal('first,first');
    });

    it('behaves like a sorted map under random writes and drops', async () => {
      const key = fc.uint8Array({ maxLength: 3 }).map((bytes) => Buffer.from(bytes).toString('latin1'));
      const entry = fc.tuple(key, fc.option(fc.string({ maxLength: 20 }), { nil: null }));
      const entries = fc.array(fc.tuple(fc.nat(2), fc.array(entry, { maxLength: 30 })), { maxLength: 3 });
      const step = fc.record({ entries, after: fc.constantFrom('go on', 'go on', 'drop') });
      // Each run uses its own key spaces, because emptying them and reopening the store would dominate the test's time.
      let first = 0;
      const models = new Map<number, Map<string, string>[]>();
      const check = (from: number, model: readonly Map<string, string>[]) => {
        const stored = model.map((_, space) =>
          rowsOf(from + space).map(({ key, value }) => [key.toString('latin1'), value.toString()]),
        );
        expect(stored).to.deep.equal(model.map((map) => [...map].sort(([a], [b]) => (a < b ? -1 : 1))));
      };
      await fc.assert(
        fc.property(fc.array(step, { maxLength: 5 }), async (steps) => {
          first += 3;
          const model = [0, 1, 2].map(() => new Map<string, string>());
          for (const { entries, after } of steps) {
            const write = store.begin();
            for (const [space, rows] of entries) {
              write.add(
                first + space,
                packRows(rows.map(([rowKey, value]) => [Buffer.from(rowKey, 'latin1'), value] as const)),
              );
              for (const [rowKey, value] of rows)
                if (value === null) model[space]?.delete(rowKey);
                else model[space]?.set(rowKey, value);
            }
            await commit(write);
            if (after !== 'drop') continue;
            await drop(first);
            model[0]?.clear();
          }
          models.set(first, model);
          check(first, model);
        }),
        { numRuns: 10 },
      );
      await reopen();
      for (const [first, model] of models) check(first, model);
    });
  });
}
