/** Tests that the simulated state store meets the state store contract, and loses only what the real store can lose. */
import { expect } from 'chai';
import type { Callback } from '../../../node/environment/environment.js';
import type { StateStore } from '../../../node/environment/state-store.js';
import { DiskFaults } from '../../simulation/environment/disk-faults.js';
import { SimulatedStateStores } from '../../simulation/environment/state-stores.js';
import { toPromise } from '../../support/storage/files-compliance.js';
import { describeStoreContract, packRows } from '../../support/storage/store-contract.js';
import { VirtualTime, xorshiftRandom } from '../../support/virtual-time.js';

describeStoreContract('simulated', () => {
  const time = new VirtualTime();
  const faults = new DiskFaults();
  const stores = new SimulatedStateStores({ scheduler: time, random: xorshiftRandom(1), faults });
  return {
    stores: stores.mount(),
    directory: '/base',
    call: (start) => {
      const result = toPromise(start);
      time.advance(10_000);
      return result;
    },
    corruptRow: async () => {
      stores.corruptRow('/base', xorshiftRandom(1));
    },
    failCommit: () => faults.fail({ operation: 'sync', path: '/base', code: 'EIO' }),
  };
});

describe('simulated state store', () => {
  let time: VirtualTime;
  let faults: DiskFaults;
  let stores: SimulatedStateStores;
  let store: StateStore;

  function runToCompletion<T>(start: (done: Callback<T>) => void): T | string | undefined {
    let outcome: T | string | undefined = 'no response';
    start((error, value) => {
      outcome = error ? error.code : value;
    });
    time.advance(1_000);
    return outcome;
  }
  function open(): StateStore {
    const opened = runToCompletion<StateStore | null>((done) => stores.mount().open('/base', done));
    if (typeof opened !== 'object' || opened === null) throw new Error(`open: ${opened}`);
    return opened;
  }
  function begin(value: string, bytes = 0) {
    const write = store.begin();
    write.add(1, packRows([['a', value + ' '.repeat(bytes)]]));
    return (done: Callback) => write.commit({ group: 'g', bytes: Buffer.from(value) }, done);
  }
  const put = (value: string) => runToCompletion<void>(begin(value));
  const visibleValues = () =>
    [store.get(1, Buffer.from('a')), store.allMetadata().get('g')].map((bytes) => bytes?.toString().trim());
  /** Runs a commit until it is written but not yet flushed. */
  const write = (value: string) => {
    faults.slow({ operation: 'sync', path: '/base', ms: 500 });
    begin(value)(() => {});
    time.advance(100);
    faults.clearDelays();
  };

  beforeEach(() => {
    time = new VirtualTime();
    faults = new DiskFaults();
    stores = new SimulatedStateStores({ scheduler: time, random: xorshiftRandom(1), faults });
    store = open();
  });

  it('keeps flushed data after a process kill and a power failure', () => {
    put('1');
    stores.kill();
    stores.crash({ random: xorshiftRandom(1), fate: 'lost' });
    store = open();
    expect(visibleValues()).to.deep.equal(['1', '1']);
  });

  it('loses an unwritten transaction when the process dies', () => {
    put('1');
    begin('2')(() => {});
    stores.kill();
    store = open();
    expect(visibleValues()).to.deep.equal(['1', '1']);
  });

  it('either loses or keeps a written but unflushed transaction after a power failure', () => {
    for (const [fate, expected] of [
      ['lost', '1'],
      ['kept', '2'],
    ] as const) {
      put('1');
      write('2');
      expect(visibleValues()).to.deep.equal(['1', '1']);
      stores.crash({ random: xorshiftRandom(1), fate });
      store = open();
      expect(visibleValues()).to.deep.equal([expected, expected]);
    }
    const observed = new Set<string | undefined>();
    for (let seed = 0; seed < 20; seed++) {
      put('1');
      write('2');
      stores.crash({ random: xorshiftRandom(seed) });
      store = open();
      observed.add(visibleValues()[0]);
    }
    expect([...observed].sort()).to.deep.equal(['1', '2']);
  });

  it("makes a killed process's unflushed transaction durable before the next process can read it", () => {
    put('1');
    write('2');
    stores.kill();
    store = open();
    expect(visibleValues()).to.deep.equal(['2', '2']);
    stores.crash({ random: xorshiftRandom(1), fate: 'lost' });
    store = open();
    expect(visibleValues()).to.deep.equal(['2', '2']);
  });

  it('calls no callbacks of a dead process', () => {
    let wasCalled = false;
    begin('1')(() => {
      wasCalled = true;
    });
    stores.kill();
    time.advance(1_000);
    expect(wasCalled).to.equal(false);
    expect(put('ghost')).to.equal('no response');
    store = open();
    expect(visibleValues()).to.deep.equal([undefined, undefined]);
  });

  it('rejects further commits after an I/O error, and keeps its earlier data', () => {
    put('1');
    faults.fail({ operation: 'sync', path: '/base', code: 'EIO' });
    expect([put('2'), put('3')]).to.deep.equal(['EIO', 'EIO']);
    expect(visibleValues()).to.deep.equal(['1', '1']);
  });

  it('waits while the disk is full, and resumes automatically when space is available', () => {
    put('1');
    faults.setFreeSpace(100);
    const outcome: unknown[] = [];
    begin('2', 1_000)((error) => outcome.push(error));
    time.advance(5_000);
    expect([store.isDiskFull, outcome, visibleValues()]).to.deep.equal([true, [], ['1', '1']]);
    faults.setFreeSpace(10_000);
    time.advance(1_000);
    expect([store.isDiskFull, outcome, visibleValues()]).to.deep.equal([false, [null], ['2', '2']]);
    expect(faults.free_bytes).to.be.lessThan(10_000);
  });

  it('fails a commit that waits for disk space when the store is closed', () => {
    faults.setFreeSpace(100);
    let outcome: string | undefined = 'none';
    begin(
      '2',
      1_000,
    )((error) => {
      outcome = error?.code;
    });
    time.advance(1_000);
    let closed = false;
    store.close(() => {
      closed = true;
    });
    expect([outcome, closed]).to.deep.equal(['none', false]);
    time.advance(1_000);
    expect([outcome, closed]).to.deep.equal(['ENOSPC', true]);
  });

  it('detaches the buffers that the caller passes to a write', () => {
    const packed = packRows([['a', '1']]);
    store.begin().add(1, packed);
    expect(packed.length).to.equal(0);
  });

  it('keeps some rows if a power failure interrupts the drop of a key space', () => {
    const write = store.begin();
    write.add(1, packRows(Array.from({ length: 100 }, (_, i) => [`${i}`, 'x'] as const)));
    runToCompletion<void>((done) => write.commit(null, done));
    store.drop(1, () => {});
    time.advance(150);
    stores.crash({ random: xorshiftRandom(1) });
    store = open();
    expect(store.spaces()).to.deep.equal([1]);
    expect(store.read(1, null).next(10_000).length).to.be.within(1, 99);
    runToCompletion<void>((done) => store.drop(1, done));
    stores.kill();
    expect(open().spaces()).to.deep.equal([]);
  });

  it('completes commits at identical times for the same random seed', () => {
    const run = () => {
      stores = new SimulatedStateStores({ scheduler: time, random: xorshiftRandom(7), faults });
      const times: number[] = [];
      store = open();
      const start = time.now();
      for (let i = 0; i < 20; i++) begin(`${i}`)(() => times.push(time.now() - start));
      time.advance(5_000);
      return times;
    };
    expect(run()).to.deep.equal(run());
  });
});
