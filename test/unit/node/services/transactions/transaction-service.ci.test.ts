/** Tests how transactions wait for their keys in a shard, and the limits on waiting and on the work of one log entry. */
import { expect } from 'chai';
import { encodeSweepEntry, encodeTimestampEntry } from '../../../../../node/engine/log-entries.js';
import { RULES_V5 } from '../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { CoherenceService } from '../../../../../node/services/cache/coherence-service.js';
import { ValueStore } from '../../../../../node/services/cache/key-store.js';
import { CACHE_LINE_LIMITS, type CacheLineLimits } from '../../../../../node/services/cache/limits.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import type { ApplyResult } from '../../../../../node/state-machine/group-machine.js';
import { decode, encode } from '../../../../../protocol/encoding/codec.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../../../../protocol/schema/operations.js';
import { HELD_LINE_STATE, TAKE_MODE } from '../../../../../protocol/schema/services/cache.js';
import { responseOf, TestReplica } from '../../../../support/services/test-replica.js';
import { patch } from '../../../../support/stub.js';

type Transaction = ArgumentOf<'transaction.commit'>;

/** Session IDs. */
const [CACHE, OTHER_CACHE, READER, CLIENT, OTHER_CLIENT] = [1, 2, 3, 4, 5] as const;
const [A, B, QUEUE] = ['a{t}', 'b{t}', 'jobs{t}'];

class CountingValueStore extends ValueStore {
  lookups = 0;

  override find(name: string) {
    this.lookups++;
    return super.find(name);
  }
}

describe('transactions in a shard', () => {
  let shard: TestReplica;
  let values: CountingValueStore;
  let lastSequences: Map<number, number>;

  function createShard(limits: Partial<CacheLineLimits> = {}): void {
    const cacheLines = { ...CACHE_LINE_LIMITS, ...limits };
    values = new CountingValueStore();
    shard = new TestReplica(createShardMachine('s0', undefined, { cacheLines }, undefined, values));
    lastSequences = new Map();
  }
  beforeEach(() => createShard());

  function run<N extends OperationName>(session: number, operation: N, argument: ArgumentOf<N>, name = A, fence = '') {
    const confirmed = lastSequences.get(session) ?? 0;
    lastSequences.set(session, confirmed + 1);
    return shard.run(session, confirmed + 1, operation, argument, { name, fence, confirmed });
  }
  const writing = (value: unknown, ...keys: string[]): Transaction => [
    [],
    keys.map((key) => [key, encode(value), 0]),
    [],
    [[QUEUE, encode(1), []]],
  ];
  const commit = (transaction: Transaction, session: number = CLIENT, fence = '') =>
    run(session, 'transaction.commit', transaction, A, fence);
  /** Returns a function that relinquishes the cache line, optionally with a newer value. */
  function take(key: string, mode: keyof typeof TAKE_MODE, session: number = CACHE) {
    const [grant] = responseOf(run(session, 'line.take', [TAKE_MODE[mode], 0], key).outcome) as [number];
    return (value?: unknown) =>
      run(session, 'line.give', [[key, grant, HELD_LINE_STATE.I, 0, value ? [encode(value), 100, 0, []] : null]]);
  }
  function read(key: string): unknown {
    const response = responseOf(run(READER, 'line.read', [], key).outcome);
    return Array.isArray(response) ? response[0] && decode(response[0]) : response;
  }
  const outcomesOf = ({ settled }: ApplyResult) =>
    settled.map(({ session, outcome }) => [session, outcome.form === 'rejection' ? outcome.code : 'ok']);
  const waitingBytes = () => shard.machine.resourceUsage().transaction_waiting_bytes?.held;
  const jobCount = () => shard.query('queue.size', [], QUEUE);
  const directory = () => (shard.machine.service(CoherenceService) as CoherenceService).arbiter.directory;
  const keysNamed = (prefix: string) => Array.from({ length: 128 }, (_, i) => `${prefix}${i}{t}`);

  it('recalls all its keys at once, and runs when the last cache has relinquished its copy', () => {
    const [giveA, giveB] = [take(A, 'X'), take(B, 'S', OTHER_CACHE)];
    expect(commit(writing(1, A, B)).notices.map(({ session }) => session)).to.deep.equal([CACHE, OTHER_CACHE]);
    expect([outcomesOf(giveA()), jobCount()]).to.deep.equal([[], 0]);
    expect(outcomesOf(giveB())).to.deep.equal([[CLIENT, 'ok']]);
    expect([read(A), read(B), jobCount(), waitingBytes(), directory().lines.size]).to.deep.equal([1, 1, 1, 0, 0]);
  });

  it('checks its conditions against the value that the owner flushes', () => {
    const give = take(A, 'X');
    commit([[[A, ['version', 0]]], [[B, encode(1), 0]], [], []]);
    expect([outcomesOf(give('newer')), read(B)]).to.deep.equal([[[CLIENT, 'CONFLICT']], null]);
  });

  it('leaves the shared copies of a key that it only checks', () => {
    take(A, 'S');
    const { outcome, notices } = commit([[[A, ['version', 0]]], [[B, encode(1), 0]], [], []]);
    expect([outcome?.form, notices]).to.deep.equal(['result', []]);
  });

  it('runs requests in log order, although transactions name their keys in opposite orders', () => {
    const give = take(A, 'X');
    commit(writing('first', A, B));
    expect(read(B)).to.equal('PENDING');
    commit(writing('second', B, A), OTHER_CLIENT);
    const applied = give();
    expect(outcomesOf(applied).map(([session]) => session)).to.deep.equal([CLIENT, READER, OTHER_CLIENT]);
    expect(responseOf(applied.settled[1]?.outcome)).to.deep.equal([encode('first'), 1]);
  });

  const endings: Record<string, () => ApplyResult> = {
    'is cancelled': () => shard.run(CLIENT, 1, 'lane.void', []),
    'loses its session': () => shard.apply(encodeSweepEntry(1000, [CLIENT])),
    'is superseded by a newer fencing token': () => run(OTHER_CLIENT, 'line.read', [], 'other', 'lock:2'),
  };
  for (const [ending, end] of Object.entries(endings))
    it(`frees its other keys and has no effect if it ${ending} while it waits`, () => {
      const give = take(A, 'X');
      commit(writing(1, A, B), CLIENT, 'lock:1');
      read(B);
      expect(outcomesOf(end())).to.deep.include([READER, 'ok']);
      expect([outcomesOf(give()), read(A), read(B), jobCount(), waitingBytes()]).to.deep.equal([[], null, null, 0, 0]);
    });

  it("visits only a cancelled transaction's own keys, however many others its session waits for", () => {
    take(A, 'X');
    const responses = Array.from({ length: 50 }, (_, i) => responseOf(commit(writing(1, A, `own${i}{t}`)).outcome));
    expect(new Set(responses)).to.deep.equal(new Set(['PENDING']));
    const { lines } = directory();
    const get = lines.get.bind(lines);
    const visited = new Set<string>();
    patch(lines, {
      get(key) {
        visited.add(key);
        return get(key);
      },
    });
    shard.run(CLIENT, 8, 'lane.void', []);
    expect([...visited]).to.have.members([A, 'own7{t}']);
    expect(get(A)?.waiting).to.have.length(49);
  });

  it('joins no wait queue if one of them is full', () => {
    createShard({ key_waiters_max: 1 });
    take(B, 'X');
    read(B);
    expect([responseOf(commit(writing(1, A, B)).outcome), read(A)]).to.deep.equal(['WAIT_LIMIT', null]);
  });

  it('counts its place in each wait queue towards the limit on waiting bytes', () => {
    createShard({ transaction_waiting_bytes_max: 100_000 });
    const give = take('0{t}', 'X');
    const deletion: Transaction = [[], keysNamed('').map((key) => [key, null, 0]), [], []];
    const responses = Array.from({ length: 8 }, () => responseOf(commit(deletion).outcome));
    expect([responses[0], responses.at(-1)]).to.deep.equal(['PENDING', 'WAIT_LIMIT']);
    give();
    expect(waitingBytes()).to.equal(0);
  });

  it('leaves no row of an expired key if it is rejected at a limit', () => {
    createShard({ transaction_waiting_bytes_max: 1 });
    shard.apply(encodeTimestampEntry(10 ** 12, false));
    // One entry expires 1,000 keys by itself, and the transaction's key sorts after them.
    for (const prefix of 'abcdefghijklmnop')
      commit([[], keysNamed(prefix).map((key) => [key, encode(1), 1000]), [], []]);
    take(A, 'X');
    shard.apply(encodeTimestampEntry(2 * 10 ** 12, false));
    expect(responseOf(commit(writing(1, 'p99{t}', A)).outcome)).to.equal('WAIT_LIMIT');
    shard.advance(1);
    expect(directory().keys.find('p99{t}')).to.equal(undefined);
  });

  it('writes no key if the new keys would exceed the limit', () => {
    createShard({ cache_keys_max: 1 });
    expect([responseOf(commit(writing(1, A, B)).outcome), read(A), jobCount()]).to.deep.equal(['KEY_LIMIT', null, 0]);
  });

  /** Returns how many commands `first` and each of the entries that the shard then requests have completed. */
  function completionsPerEntry(first: ApplyResult): number[] {
    const counts = [first.settled.length];
    while (shard.machine.deadline() <= shard.time) counts.push(shard.advance(0).settled.length);
    return counts;
  }

  for (const [condition, rules, chainCounts, largeCounts] of [
    ['', NEWEST_ENTRY_VERSION, [...Array(93).fill(32), 24], [2, 2, 2, 2, 2, 2]],
    [' under rules 5', RULES_V5, [500, 500, 500, 500, 500, 500], [10, 2]],
  ] as const) {
    it(`spreads a chain of 3,000 waiting transactions over several log entries${condition}`, () => {
      shard.version = rules;
      const give = take('0{t}', 'X');
      for (let i = 0; i < 3000; i++) commit(writing(i, `${i}{t}`, `${i + 1}{t}`), CLIENT + (i % 3));
      expect(completionsPerEntry(give())).to.deep.equal(chainCounts);
      expect([read('1500{t}'), jobCount(), waitingBytes(), directory().lines.size]).to.deep.equal([1500, 3000, 0, 0]);
    });

    it(`spreads waiting transactions with large values over several log entries${condition}`, () => {
      shard.version = rules;
      const give = take(A, 'X');
      for (let i = 0; i < 12; i++) commit(writing(Buffer.alloc(850_000), A));
      expect(completionsPerEntry(give())).to.deep.equal(largeCounts);
    });
  }

  it('visits a shared wait queue a few times per entry if a newer token ends many waiting transactions', () => {
    take(A, 'X');
    for (let i = 0; i < 100; i++) commit(writing(1, A, `${i}{t}`), CLIENT, 'lock:1');
    const { lines } = directory();
    const touch = lines.touch.bind(lines);
    let visits = 0;
    lines.touch = (key) => {
      visits++;
      touch(key);
    };
    expect(completionsPerEntry(run(OTHER_CLIENT, 'line.read', [], B, 'lock:2'))).to.deep.equal([84, 16]);
    expect(visits, 'one visit for each other key').to.be.within(101, 130);
  });

  it('visits each wait queue once if one entry ends many waiting transactions under rules 5', () => {
    shard.version = RULES_V5;
    take(A, 'X');
    for (let i = 0; i < 100; i++) commit(writing(1, A, `${i}{t}`), CLIENT, 'lock:1');
    const { lines } = directory();
    const touch = lines.touch.bind(lines);
    let visits = 0;
    lines.touch = (key) => {
      visits++;
      touch(key);
    };
    expect([run(OTHER_CLIENT, 'line.read', [], B, 'lock:2').settled.length, visits]).to.deep.equal([100, 101]);
  });

  it('checks a version without loading the value, which can be on disk', () => {
    commit(writing(1, A));
    values.lookups = 0;
    expect([commit([[[A, ['version', 1]]], [], [], []]).outcome?.form, values.lookups]).to.deep.equal(['result', 0]);
  });

  it('needs free disk space only if it writes a value, a job result or a job', () => {
    const grows = (transaction: Transaction) => OPERATIONS['transaction.commit'].grows(encode(transaction));
    expect(grows([[[A, ['version', 1]]], [[A, null, 0]], [[QUEUE, 1, 1, null]], []])).to.equal(false);
    expect(grows([[], [[A, encode(1), 0]], [], []])).to.equal(true);
    expect(grows([[], [], [[QUEUE, 1, 1, encode(1)]], []])).to.equal(true);
    expect(grows(writing(1))).to.equal(true);
  });
});
