/** Tests that the work for a key's waiting commands does not multiply with their number. Work is counted, not timed. */
import { expect } from 'chai';
import { CoherenceService } from '../../../../../node/services/cache/coherence-service.js';
import type { CoherenceDirectory } from '../../../../../node/services/cache/directory.js';
import type { ArgumentOf } from '../../../../../protocol/schema/operations.js';
import { TAKE_MODE } from '../../../../../protocol/schema/services/cache.js';
import { CrowdedGroup } from '../../../../support/services/crowded-group.js';
import { responseOf } from '../../../../support/services/test-replica.js';
import { patch } from '../../../../support/stub.js';

const KEY = '{k}';
const WAITERS = 50;

describe('a key with many waiting commands', () => {
  let shard: CrowdedGroup;
  let directory: CoherenceDirectory;
  let owner: number;

  function ownKey(value: Buffer): void {
    shard = new CrowdedGroup('s0');
    directory = (shard.machine.service(CoherenceService) as CoherenceService).arbiter.directory;
    owner = shard.openSession();
    shard.run(owner, 'line.write', [value, 0, null], KEY);
    shard.run(owner, 'line.take', [TAKE_MODE.X, 0], KEY);
  }

  const release = () => shard.endSessions([owner]).settled.map(({ outcome }) => outcome);
  const transactionOf = (keys: readonly string[]): ArgumentOf<'transaction.commit'> => [
    [],
    keys.map((key) => [key, Buffer.from([1]), 0]),
    [],
    [],
  ];

  for (const bytes of [20_000, 900_000])
    it(`does not copy a value of ${bytes} bytes for each expire`, () => {
      const value = Buffer.alloc(bytes, 'value');
      ownKey(value);
      shard.addWaiters(WAITERS, (session, i) => shard.run(session, 'line.expire', [1000 + i], KEY));
      const { keys } = directory;
      const write = keys.write.bind(keys);
      const copies = new Set<unknown>();
      keys.write = (key, update) => {
        write(key, update);
        copies.add(keys.valueOf(key)?.buffer);
      };
      expect(release().map(responseOf)).to.deep.equal(Array.from({ length: WAITERS }, (_, i) => [2 + i]));
      expect(copies.size).to.be.at.most(3);
      expect(keys.valueOf(KEY)?.equals(value)).to.equal(true);
      expect(keys.ttlOf(KEY, shard.machine.timeline.dateAt(0))).to.equal(1000 + WAITERS - 1);
    });

  const SENDERS: Record<string, (session: number) => unknown> = {
    reads: (session) => shard.run(session, 'line.read', [], KEY),
    grants: (session) => shard.run(session, 'line.take', [TAKE_MODE.S, 0], KEY),
    'failed updates': (session) => shard.run(session, 'line.update', [Buffer.from([1]), 99], KEY),
    'failed transactions': (session) =>
      shard.run(session, 'transaction.commit', [[[KEY, ['version', 99]]], [], [], []], KEY),
  };
  for (const [name, send] of Object.entries(SENDERS))
    it(`gives all ${name} one copy of the value`, () => {
      ownKey(Buffer.alloc(10_000));
      shard.addWaiters(WAITERS, send, 1);
      const outcomes = release();
      expect([outcomes.length, new Set(outcomes).size]).to.deep.equal([WAITERS, 1]);
    });

  it('gives the reads before and after a write their own values', () => {
    const [first, second] = [Buffer.from([1]), Buffer.from([2])];
    ownKey(first);
    shard.addWaiters(3, (session, i) =>
      i === 1 ? shard.run(session, 'line.write', [second, 0, null], KEY) : shard.run(session, 'line.read', [], KEY),
    );
    expect(release().map(responseOf)).to.deep.equal([[first, 1], [2], [second, 2]]);
  });

  for (const ending of ['cancelAll', 'endSessions'] as const)
    it(`examines each waiter only a few times in ${ending}`, () => {
      ownKey(Buffer.from([1]));
      const sessions = shard.addWaiters(WAITERS, (session) => shard.run(session, 'line.read', [], KEY), 1);
      let visits = 0;
      for (const waiter of directory.lines.get(KEY)?.waiting ?? []) {
        const { session } = waiter;
        Object.defineProperty(waiter, 'session', { get: () => ++visits && session });
      }
      shard[ending](sessions);
      expect(visits).to.be.within(1, 5 * WAITERS);
      expect([directory.lines.get(KEY)?.waiting, directory.waitingBytes]).to.deep.equal([[], 0]);
    });

  it("looks up each of a cancelled transaction's keys only a few times", () => {
    ownKey(Buffer.from([1]));
    const keys = [...Array.from({ length: 127 }, (_, i) => `${KEY}${i}`), KEY];
    const sessions = shard.addWaiters(2, (id) => shard.run(id, 'transaction.commit', transactionOf(keys), KEY), 1);
    const { lines } = directory;
    const get = lines.get.bind(lines);
    let lookups = 0;
    patch(lines, {
      get(key) {
        lookups++;
        return get(key);
      },
    });
    shard.cancelAll(sessions.slice(0, 1));
    expect(lookups).to.be.within(keys.length, 10 * keys.length);
  });
});
