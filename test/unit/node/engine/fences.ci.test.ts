/** Tests fencing in a Raft group: a stale token is rejected for writes, reads and commands that are already waiting. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { FencingTokens, PRUNED_TOKENS_MAX } from '../../../../node/engine/fences.js';
import {
  ENTRY_KINDS,
  encodeFirstCommandEntry,
  encodeSweepEntry,
  encodeTokenFloorEntry,
} from '../../../../node/engine/log-entries.js';
import { Tables } from '../../../../node/engine/tables/tables.js';
import { ShardQueueService } from '../../../../node/services/queues/queues.js';
import { createCoordinationMachine, createShardMachine } from '../../../../node/state-machine/create-machines.js';
import { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { formatFence, parseFence } from '../../../../protocol/schema/fence.js';
import { openSessionEntry } from '../../../support/services/entry-arbitraries.js';
import { loadRows, rowsOf } from '../../../support/services/strict-tables.js';
import { commandEnvelope, encodedValue, responseOf, TestReplica } from '../../../support/services/test-replica.js';

const SESSION_A = 11;
const SESSION_B = 12;

describe('fence syntax', () => {
  it('parses "lock:token", splitting at the last colon', () => {
    expect(parseFence('deploy:7')).to.deep.equal({ lock: 'deploy', token: 7 });
    expect(parseFence('a:b:c:42')).to.deep.equal({ lock: 'a:b:c', token: 42 });
    expect(parseFence('7:7')).to.deep.equal({ lock: '7', token: 7 });
    expect(parseFence(`:${Number.MAX_SAFE_INTEGER}`)).to.equal(undefined);
  });

  it('round-trips through its text form for any lock name', async () => {
    const lock = fc.oneof(
      fc.string({ unit: 'binary', minLength: 1, maxLength: 20 }),
      fc.constant('x'.repeat(LIMITS.name_length_max)),
    );
    await fc.assert(
      fc.property(lock, fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }), (name, token) => {
        const text = formatFence({ lock: name, token });
        expect(text.length).to.be.at.most(LIMITS.fence_length_max);
        expect(parseFence(text)).to.deep.equal({ lock: name, token });
      }),
    );
  });

  it('rejects malformed text, an invalid token or an overlong lock name', () => {
    for (const text of ['', ':', 'deploy', 'deploy:', ':7', 'deploy:0', 'deploy:07', 'deploy:-7', 'deploy:+7'])
      expect(parseFence(text), text).to.equal(undefined);
    for (const text of ['deploy: 7', 'deploy:7 ', 'deploy:7.0', 'deploy:1e3', 'deploy:0x7', 'deploy:٧'])
      expect(parseFence(text), text).to.equal(undefined);
    expect(parseFence(`deploy:${2 ** 53}`), 'token above the safe integer range').to.equal(undefined);
    expect(parseFence(`${'x'.repeat(LIMITS.name_length_max + 1)}:7`), 'lock name too long').to.equal(undefined);
  });
});

describe('fenced commands in a Raft group', () => {
  let s0: TestReplica;
  let lanes: Map<number, number>;

  beforeEach(() => {
    s0 = new TestReplica(createShardMachine('s0'));
    lanes = new Map();
  });

  const nextSequence = (session: number) => {
    lanes.set(session, (lanes.get(session) ?? 0) + 1);
    return lanes.get(session) ?? 0;
  };
  const enqueue = (fence: string, session = SESSION_A) =>
    s0.execute(session, nextSequence(session), 'queue.enqueue', [encodedValue('x')], { fence });
  const dequeue = (fence: string, wait_ms = 0, session = SESSION_A) =>
    s0.run(session, nextSequence(session), 'queue.dequeue', [wait_ms], { fence });
  const size = (fence: string, session = SESSION_A) =>
    s0.execute(session, nextSequence(session), 'queue.size', [], { fence });

  it('rejects a token below the highest seen for its lock, and accepts equal or higher tokens', () => {
    expect(enqueue('deploy:5')).to.equal(1);
    expect(enqueue('deploy:5', SESSION_B)).to.equal(2);
    expect(enqueue('deploy:9', SESSION_B)).to.equal(3);
    for (const fence of ['deploy:5', 'deploy:8', 'deploy:1']) expect(enqueue(fence), fence).to.equal('FENCED');
    expect(enqueue('deploy:9')).to.equal(4);
    expect(enqueue('other:1'), 'another lock').to.equal(5);
  });

  it('reports the highest seen token in the FENCED error', () => {
    enqueue('deploy:9');
    const { outcome } = s0.run(SESSION_A, nextSequence(SESSION_A), 'queue.enqueue', [encodedValue('x')], {
      fence: 'deploy:5',
    });
    expect(outcome).to.deep.equal({
      form: 'rejection',
      code: 'FENCED',
      message: 'fencing token deploy:5 is stale: the newer token 9 has already been used',
      details: { lock: 'deploy', token: 5, seen: 9 },
    });
  });

  it('does not execute a rejected command, but consumes its sequence number', () => {
    enqueue('deploy:9');
    const rejectedSequence = nextSequence(SESSION_A);
    expect(
      s0.execute(SESSION_A, rejectedSequence, 'queue.enqueue', [encodedValue('x')], { fence: 'deploy:5' }),
    ).to.equal('FENCED');
    expect(s0.query('queue.size', [])).to.equal(1);
    expect(
      s0.execute(SESSION_A, rejectedSequence, 'queue.enqueue', [encodedValue('x')]),
      'a retry with the same sequence number',
    ).to.equal('FENCED');
    expect(enqueue('')).to.equal(2);
  });

  it('returns the cached response for a retry, even if a newer token has been seen since', () => {
    const [written, read] = [nextSequence(SESSION_A), nextSequence(SESSION_A)];
    const write = () => s0.execute(SESSION_A, written, 'queue.enqueue', [encodedValue('x')], { fence: 'deploy:5' });
    const readSize = () => s0.execute(SESSION_A, read, 'queue.size', [], { fence: 'deploy:5' });
    expect([write(), readSize()]).to.deep.equal([1, 1]);
    enqueue('deploy:9', SESSION_B);
    expect([write(), readSize()]).to.deep.equal([1, 1]);
    expect(s0.query('queue.size', [])).to.equal(2);
  });

  it('serves a fenced read at its log position, and records its token as it does for a write', () => {
    enqueue('deploy:5');
    expect(size('deploy:9', SESSION_B)).to.equal(1);
    expect(enqueue('deploy:5')).to.equal('FENCED');
    expect(size('deploy:5')).to.equal('FENCED');
    expect(size('deploy:9', SESSION_B)).to.equal(1);
  });

  it('accepts a read as a command only if it has a fence', () => {
    expect(s0.execute(SESSION_A, nextSequence(SESSION_A), 'queue.size', [])).to.equal('INVALID');
    expect(
      s0.execute(SESSION_A, nextSequence(SESSION_A), 'session.list', [], { fence: 'deploy:5' }),
      'a read of another Raft group',
    ).to.equal('UNKNOWN_COMMAND');
  });

  it('rejects a malformed fence with INVALID without executing the command', () => {
    for (const fence of ['deploy', 'deploy:', ':5', 'deploy:0', 'deploy:x'])
      expect(enqueue(fence), fence).to.equal('INVALID');
    expect(s0.query('queue.size', [])).to.equal(0);
  });

  it('records the token of a command that is rejected for another reason', () => {
    s0.execute(SESSION_B, nextSequence(SESSION_B), 'queue.enqueue', [encodedValue('x')], {
      fence: 'deploy:9',
      name: 'no-such-queue',
    });
    expect(enqueue('deploy:5')).to.equal('FENCED');
  });

  it('does not record the token of a command that is rejected with LANE_GAP or RETRY', () => {
    enqueue('deploy:5');
    expect(s0.execute(SESSION_B, 7, 'queue.enqueue', [encodedValue('x')], { fence: 'deploy:9' })).to.equal('LANE_GAP');
    const fromExpiredSession = commandEnvelope('s0', 13, 1, 'queue.enqueue', [encodedValue('x')], {
      fence: 'deploy:9',
    });
    s0.apply(encodeSweepEntry(50, []));
    expect(responseOf(s0.apply(encodeFirstCommandEntry(49, fromExpiredSession)).outcome)).to.equal('RETRY');
    expect(enqueue('deploy:5')).to.equal(2);
  });

  it('checks the fence of lane.confirm and lane.void too', () => {
    enqueue('deploy:9');
    expect(s0.execute(SESSION_A, nextSequence(SESSION_A), 'lane.confirm', [[1]], { fence: 'deploy:9' })).to.equal(null);
    expect(s0.execute(SESSION_A, nextSequence(SESSION_A), 'lane.confirm', [[1]], { fence: 'deploy:5' })).to.equal(
      'FENCED',
    );
    expect(s0.execute(SESSION_A, nextSequence(SESSION_A), 'lane.void', [], { fence: 'deploy:5' })).to.equal('FENCED');
  });

  it('rejects session.open with a stale or malformed fence', () => {
    const c = new TestReplica(createCoordinationMachine().machine);
    const open = (fence: string) => c.execute(0, 0, 'session.open', ['cli-1', 10_000], { fence });
    expect(open('deploy')).to.equal('INVALID');
    expect(open('deploy:9')).to.equal(2);
    expect(open('deploy:5')).to.equal('FENCED');
  });

  it('restores seen tokens, the low-water mark and fenced waiters from stored rows', () => {
    const tables = new Tables();
    s0 = new TestReplica(createShardMachine('s0', tables));
    enqueue('deploy:9');
    s0.apply(encodeTokenFloorEntry(4));
    dequeue('deploy:9');
    expect(responseOf(dequeue('build:6', 1000).outcome)).to.equal('PENDING');
    const { index } = s0;
    s0 = new TestReplica(createShardMachine('s0'));
    s0.index = index;
    loadRows(rowsOf(tables), s0.machine);
    s0.machine.onRestored(0);
    expect(enqueue('deploy:8')).to.equal('FENCED');
    expect(enqueue('third:3'), 'below the low-water mark').to.equal('FENCED');
    const { settled } = s0.run(SESSION_B, nextSequence(SESSION_B), 'queue.size', [], { fence: 'build:7' });
    expect(settled.map(({ outcome }) => responseOf(outcome))).to.deep.equal(['FENCED']);
  });

  describe('waiting commands', () => {
    const outcomesOf = (settled: readonly { session: number; lane: number; outcome: unknown }[]) =>
      settled.map(({ session, lane, outcome }) => [
        session,
        lane,
        responseOf(outcome as Parameters<typeof responseOf>[0]),
      ]);

    it('rejects a waiter with an older token before executing the command that has the newer token', () => {
      expect(responseOf(dequeue('deploy:5', 1000).outcome)).to.equal('PENDING');
      const { settled, outcome } = s0.run(SESSION_B, nextSequence(SESSION_B), 'queue.enqueue', [encodedValue('x')], {
        fence: 'deploy:9',
      });
      expect(outcomesOf(settled)).to.deep.equal([[SESSION_A, 1, 'FENCED']]);
      expect(responseOf(outcome)).to.equal(1);
      expect(size('deploy:9', SESSION_B), 'the enqueued message was not delivered to the stale waiter').to.equal(1);
      expect(s0.execute(SESSION_A, 1, 'queue.dequeue', [1000], { fence: 'deploy:5' }), 'a retry').to.equal('FENCED');
    });

    it("keeps waiters that have the current token, another lock's token or no fence", () => {
      dequeue('deploy:9', 1000);
      dequeue('zeta:1', 1000);
      dequeue('alpha:1', 1000);
      dequeue('', 1000);
      dequeue('deploy:9', 1000, SESSION_B);
      expect(s0.run(SESSION_B, nextSequence(SESSION_B), 'queue.size', [], { fence: 'deploy:9' }).settled).to.deep.equal(
        [],
      );
      for (let id = 1; id <= 5; id++) {
        const { settled } = s0.run(SESSION_B, nextSequence(SESSION_B), 'queue.enqueue', [encodedValue(id)], {
          fence: 'deploy:9',
        });
        expect(outcomesOf(settled)[0]?.[2]).to.deep.equal([id, encodedValue(id)]);
      }
    });

    it('rejects all waiters with older tokens, even if the command with the newer token also waits', () => {
      dequeue('deploy:5', 1000, SESSION_B);
      dequeue('deploy:5', 1000);
      dequeue('deploy:5', 1000);
      const { settled, outcome } = dequeue('deploy:7', 1000, SESSION_B);
      expect(outcomesOf(settled)).to.deep.equal([
        [SESSION_A, 1, 'FENCED'],
        [SESSION_A, 2, 'FENCED'],
        [SESSION_B, 1, 'FENCED'],
      ]);
      expect(responseOf(outcome)).to.equal('PENDING');
    });

    it('does not let a newer token reject commands that have already completed, timed out or been cancelled', () => {
      dequeue('deploy:5', 10);
      expect(outcomesOf(s0.advance(10).settled)).to.deep.equal([[SESSION_A, 1, null]]);
      dequeue('deploy:5', 1000);
      enqueue('', SESSION_B);
      const cancelledSequence = nextSequence(SESSION_A);
      expect(s0.execute(SESSION_A, cancelledSequence, 'queue.dequeue', [1000], { fence: 'deploy:5' })).to.equal(
        'PENDING',
      );
      expect(s0.execute(SESSION_A, cancelledSequence, 'lane.void', [])).to.equal('VOID');
      dequeue('deploy:5', 1000, 13);
      s0.apply(encodeSweepEntry(50, [13]));
      expect(s0.run(SESSION_B, nextSequence(SESSION_B), 'queue.size', [], { fence: 'deploy:9' }).settled).to.deep.equal(
        [],
      );
      expect(s0.execute(SESSION_A, 1, 'queue.dequeue', [10], { fence: 'deploy:5' })).to.equal(null);
    });

    it("drops a waiter's fence once the waiter has an outcome", () => {
      // However a wait ends, the state must equal that of a shard which saw the same tokens but had no fenced waiters.
      const plain = new TestReplica(createShardMachine('s0'));
      for (const replica of [s0, plain]) {
        const fence = replica === s0 ? 'deploy:5' : '';
        replica.run(SESSION_A, 1, 'queue.size', [], { fence: 'deploy:5' });
        replica.run(SESSION_A, 2, 'queue.dequeue', [1000], { fence });
        replica.run(SESSION_B, 1, 'queue.enqueue', [encodedValue('x')]);
        replica.run(SESSION_A, 3, 'queue.dequeue', [1000], { fence });
        replica.run(SESSION_A, 3, 'lane.void', []);
        replica.run(SESSION_A, 4, 'queue.dequeue', [10], { fence });
        replica.advance(10);
        replica.run(13, 1, 'queue.dequeue', [1000], { fence });
        replica.apply(encodeSweepEntry(50, [13]));
      }
      expect(s0.machine.fingerprint()).to.equal(plain.machine.fingerprint());
    });
  });

  describe('low-water mark (the lowest fencing token that can still be held)', () => {
    it('rejects every token below the mark, and accepts tokens at or above it', () => {
      enqueue('deploy:5');
      s0.apply(encodeTokenFloorEntry(8));
      for (const fence of ['deploy:5', 'deploy:7', 'other:7', 'new:1'])
        expect(enqueue(fence), fence).to.equal('FENCED');
      expect(enqueue('deploy:8')).to.equal(2);
      expect(enqueue('other:9')).to.equal(3);
    });

    it("reports the mark in the FENCED error if the lock's own token was discarded", () => {
      enqueue('deploy:5');
      s0.apply(encodeTokenFloorEntry(8));
      const { outcome } = s0.run(SESSION_A, nextSequence(SESSION_A), 'queue.enqueue', [encodedValue('x')], {
        fence: 'deploy:7',
      });
      expect(outcome).to.deep.include({ details: { lock: 'deploy', token: 7, seen: 0 } });
      expect(outcome).to.deep.include({
        message: 'fencing token deploy:7 is stale: it is no longer held',
      });
    });

    it('discards the seen tokens below the mark, and keeps the others', () => {
      for (const fence of ['a:5', 'b:6', 'c:7', 'd:8']) enqueue(fence);
      expect(s0.machine.fences).to.include({ size: 4, lowestToken: 5 });
      s0.apply(encodeTokenFloorEntry(7));
      expect(s0.machine.fences).to.include({ size: 2, lowestToken: 7 });
      expect(enqueue('d:7'), 'lock d still has its token 8').to.equal('FENCED');
      expect(enqueue('c:7')).to.equal(5);
    });

    it('ignores an entry that would lower the mark', () => {
      s0.apply(encodeTokenFloorEntry(8));
      s0.apply(encodeTokenFloorEntry(3));
      expect(enqueue('deploy:7')).to.equal('FENCED');
      expect(s0.machine.ignoredEntries).to.equal(0);
    });

    it('keeps waiters below the mark until a newer token of their lock arrives', () => {
      dequeue('deploy:5', 1000);
      expect(s0.apply(encodeTokenFloorEntry(8)).settled).to.deep.equal([]);
      expect(
        s0.run(SESSION_B, nextSequence(SESSION_B), 'queue.size', [], { fence: 'deploy:9' }).settled,
      ).to.have.length(1);
    });

    it('discards a limited number of tokens per log entry', () => {
      const fences = new FencingTokens(new Tables());
      for (let i = 1; i <= PRUNED_TOKENS_MAX + 5; i++) fences.checkAndRecord({ lock: `lock-${i}`, token: i }, 0);
      fences.raiseFloor(PRUNED_TOKENS_MAX * 2, 0);
      expect(fences.size).to.equal(5);
      expect(
        fences.checkAndRecord({ lock: `lock-${PRUNED_TOKENS_MAX + 3}`, token: PRUNED_TOKENS_MAX + 3 }, 0),
      ).to.deep.include({
        code: 'FENCED',
      });
      fences.raiseFloor(PRUNED_TOKENS_MAX * 2, 0);
      expect(fences.size).to.equal(0);
    });

    it('ignores a malformed low-water mark entry', () => {
      for (const rest of [[], [0x90], [0x91, 0xa1, 0x35], [0x92, 5, 5], [0x91, 0xff]])
        s0.apply(Buffer.from([ENTRY_KINDS.fences, ...rest]));
      expect(s0.machine.ignoredEntries).to.equal(5);
    });
  });

  describe('limit on the number of locks whose tokens are tracked', () => {
    beforeEach(() => {
      s0 = new TestReplica(createShardMachine('s0', new Tables(), { fence_marks_max: 3 }));
      for (const fence of ['a:5', 'b:6', 'c:7']) enqueue(fence);
    });

    it('rejects fenced commands for further locks with LOCK_LIMIT, and still runs other commands', () => {
      const before = s0.query('queue.size', []);
      expect(enqueue('d:8')).to.equal('LOCK_LIMIT');
      expect(s0.query('queue.size', [])).to.equal(before);
      expect(enqueue('a:9')).to.equal(4);
      expect(enqueue('b:5')).to.equal('FENCED');
      expect(enqueue('')).to.equal(5);
      expect(s0.machine.resourceUsage().fence_marks).to.deep.equal({ held: 3, limit: 3 });
    });

    it('accepts another lock once the low-water mark has passed a tracked token', () => {
      s0.apply(encodeTokenFloorEntry(6));
      expect(enqueue('d:8')).to.equal(4);
      expect(enqueue('e:9')).to.equal('LOCK_LIMIT');
    });
  });

  describe('Raft group that also stores the locks', () => {
    /**
     * The lowest held token. The Raft group under test derives its low-water mark from this value, not from log
     * entries.
     */
    let floor: number;
    const createGroupWithOwnFloor = (marks_max: number) => {
      const tables = new Tables();
      const fences = new FencingTokens(tables, marks_max, () => floor);
      s0 = new TestReplica(
        new GroupMachine('s0', tables, [new ShardQueueService(tables)], undefined, undefined, fences),
      );
    };

    beforeEach(() => {
      floor = 0;
      createGroupWithOwnFloor(3);
    });

    it("rejects a token below the low-water mark as of the command's log entry", () => {
      expect(enqueue('deploy:5')).to.equal(1);
      floor = 6;
      expect(enqueue('deploy:5')).to.equal('FENCED');
      floor = 4;
      expect(enqueue('build:4')).to.equal(2);
    });

    it('frees capacity for further locks as the low-water mark rises', () => {
      for (const fence of ['a:5', 'b:6', 'c:7']) enqueue(fence);
      expect(enqueue('d:8')).to.equal('LOCK_LIMIT');
      floor = 7;
      expect(enqueue('d:8')).to.equal(4);
      expect(s0.machine.fences.size).to.equal(2);
    });

    it('queries the low-water mark with the log index of the command being checked', () => {
      const queriedIndexes: number[] = [];
      const fences = new FencingTokens(new Tables(), 3, (index) => {
        queriedIndexes.push(index);
        return index;
      });
      expect(fences.checkAndRecord({ lock: 'deploy', token: 41 }, 41)).to.equal(undefined);
      expect(fences.checkAndRecord({ lock: 'deploy', token: 41 }, 42)).to.deep.include({ code: 'FENCED' });
      expect(queriedIndexes).to.deep.equal([41, 42]);
    });
  });

  it('exempts no token that the low-water mark has already passed', () => {
    const fences = new FencingTokens(new Tables());
    const former = { lock: 'deploy', token: 5 };
    fences.checkAndRecord({ lock: 'deploy', token: 7 }, 0);
    fences.raiseFloor(10, 0);
    fences.raiseFloor(6, 0, undefined, { held: [former], released: [] });
    expect(fences.checkAndRecord(former, 0)?.form).to.equal('rejection');
  });

  it('ignores low-water mark entries in the coordination group', () => {
    const c = new TestReplica(createCoordinationMachine().machine);
    c.apply(openSessionEntry('cli-1', 10_000));
    c.apply(encodeTokenFloorEntry(1000));
    expect(c.machine.ignoredEntries).to.equal(1);
    expect(c.machine.fences.floor(0)).to.equal(0);
  });
});
