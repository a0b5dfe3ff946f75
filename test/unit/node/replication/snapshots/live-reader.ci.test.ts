/** Tests that the rows of a `LiveReader` equal a checkpoint, however checkpoints interleave with its reads. */
import { expect } from 'chai';
import { ROWS_VERSION } from '../../../../../node/engine/tables/row-store.js';
import type { StateStore } from '../../../../../node/environment/state-store.js';
import type { ChangedRow } from '../../../../../node/replication/snapshots/chunks.js';
import {
  type CheckpointPhase,
  LiveReader,
  type RowObserver,
} from '../../../../../node/replication/snapshots/live-reader.js';
import { seededRandom } from '../../../../simulation/environment/time.js';
import { stub } from '../../../../support/stub.js';

const KEY_COUNT = 40;
const CONFIGURATION = { voters: ['n1'], outgoing: [], learners: [] };

/** A state store whose checkpoints pass through the same phases as real ones. */
class ChangingStore {
  rows = new Map<string, string>();
  openReaders = 0;
  index = 1;
  space = 1;
  phase: CheckpointPhase = 'idle';
  readonly below: (limit: number) => number;
  readonly rowsByIndex = new Map<number, Map<string, string>>();
  #pending: Map<string, string | null> | null = null;
  #observer: RowObserver | undefined;

  constructor(below: (limit: number) => number) {
    this.below = below;
    for (let key = 0; key < KEY_COUNT; key += 2) this.rows.set(this.#keyOf(key), 'first');
    this.rowsByIndex.set(1, new Map(this.rows));
  }

  /** Advances the current checkpoint by one step. Its rows become readable before its end is reported. */
  step(reader?: LiveReader): void {
    if (this.phase === 'idle') {
      const newValue = () => (this.below(3) === 0 ? null : `${this.index}`.padEnd(this.below(30)));
      const change = () => [this.#keyOf(this.below(KEY_COUNT)), newValue()] as const;
      this.#pending = new Map(Array.from({ length: this.below(8) }, change));
      this.#observer = reader?.onCheckpointBegun();
      for (const [key, value] of this.#pending)
        this.#observer?.onRow(Buffer.from(key, 'latin1'), value === null ? null : Buffer.from(value));
      this.phase = 'encoding';
    } else if (this.phase === 'encoding') this.phase = 'committing';
    else if (this.#pending !== null) {
      for (const [key, value] of this.#pending)
        if (value === null) this.rows.delete(key);
        else this.rows.set(key, value);
      this.#pending = null;
    } else {
      this.#observer?.onFlushed();
      this.rowsByIndex.set(++this.index, new Map(this.rows));
      this.phase = 'idle';
    }
  }

  createReader(): LiveReader {
    const toRow = ([key, value]: [string, string]) => ({ key: Buffer.from(key, 'latin1'), value: Buffer.from(value) });
    const store = stub<StateStore>({
      get: (_, key) => {
        const value = this.rows.get(key.toString('latin1'));
        return value === undefined ? undefined : Buffer.from(value);
      },
      read: (_, after) => {
        this.openReaders++;
        const rows = [...this.rows].map(toRow).filter(({ key }) => after === null || key.compare(after) > 0);
        return { next: () => rows.sort((a, b) => a.key.compare(b.key)).slice(0, 2), close: () => this.openReaders-- };
      },
    });
    const metadata = { term: 1, time: 0, configuration: CONFIGURATION, rows: ROWS_VERSION.oldest };
    return new LiveReader(store, this.space, {
      checkpoint: () => ({ ...metadata, space: this.space, index: this.index }),
      checkpointPhase: () => this.phase,
    });
  }

  /** Includes bytes above 127, whose order as text depends on the encoding. */
  #keyOf(number: number): string {
    return String.fromCharCode(6 * number);
  }
}

function applyRow(rows: Map<string, string>, { key, value }: ChangedRow): void {
  if (value === null) rows.delete(key.toString('latin1'));
  else rows.set(key.toString('latin1'), value.toString());
}

describe('reading a snapshot while checkpoints change its rows', () => {
  it('returns rows and deletions that add up to the last checkpoint, and keeps no reader open', () => {
    for (let seed = 1; seed <= 500; seed++) {
      const random = seededRandom(seed);
      const store = new ChangingStore((limit) => random.uint32() % limit);
      for (let steps = seed % 4; steps > 0; steps--) store.step();
      const reader = store.createReader();
      const received = new Map<string, string>();
      while (reader.result === null) {
        for (const row of reader.next(1)) applyRow(received, row);
        expect(store.openReaders).to.equal(0);
        for (let steps = store.below(4); steps > 0; steps--) store.step(reader);
      }
      expect(received, `seed ${seed}`).to.deep.equal(store.rowsByIndex.get(reader.result.index));
    }
  });

  it("never lets the received rows grow beyond the sender's state, if rows are added, resized and deleted", () => {
    for (let seed = 1; seed <= 50; seed++) {
      const random = seededRandom(seed);
      const store = new ChangingStore((limit) => random.uint32() % limit);
      const reader = store.createReader();
      const received = new Map<string, string>();
      while (reader.result === null) {
        for (const row of reader.next(1)) {
          applyRow(received, row);
          if (row.value === null) continue;
          const oversized = [...received].filter(([key, value]) => value.length > (store.rows.get(key)?.length ?? -1));
          if (oversized.length > 0) expect.fail(`seed ${seed}: ${oversized.length} rows are too large or were deleted`);
        }
        if (store.below(2) === 0) continue;
        do store.step(reader);
        while (store.phase !== 'idle');
      }
    }
  });

  it('returns an overwritten row only once more, and without a deletion, if the row keeps its size', () => {
    const store = new ChangingStore(() => 0);
    const reader = store.createReader();
    const returned: ChangedRow[] = [];
    while (reader.result === null) {
      returned.push(...reader.next(1));
      const observer = reader.onCheckpointBegun();
      observer.onRow(Buffer.of(0), Buffer.from('other'));
      observer.onFlushed();
    }
    expect(returned).to.have.length(store.rows.size + 1);
  });

  it("is obsolete once the sender's own state has moved to another key space", () => {
    const store = new ChangingStore(() => 0);
    const reader = store.createReader();
    expect(reader.isObsolete).to.equal(false);
    store.space++;
    expect(reader.isObsolete).to.equal(true);
  });
});
