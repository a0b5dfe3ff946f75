/** Regression tests for replica divergence: state that was not stored in any row, and rows that could not be loaded. */
import { expect } from 'chai';
import {
  encodeCommandEntry,
  encodeFirstCommandEntry,
  encodeSweepEntry,
  encodeTickEntry,
  encodeTimestampEntry,
} from '../../../../node/engine/log-entries.js';
import { RULES_V3, RULES_V4 } from '../../../../node/engine/rules.js';
import type { Outcome } from '../../../../node/engine/service.js';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import { HashIndex } from '../../../../node/services/queues/deduplication/hash-index.js';
import type { ApplyResult } from '../../../../node/state-machine/group-machine.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import { encodeEnvelope } from '../../../../protocol/wire/envelope.js';
import { TestReplica } from '../../../differential/replica.js';

const BODY = Buffer.from([1]);
const { MAX_SAFE_INTEGER } = Number;

/** One replica, with automatic log indexes and command sequence numbers. */
class ReplicaDriver {
  time = 1000;
  rulesVersion: number;
  readonly #groupId: string;
  readonly #replica: TestReplica;
  readonly #lastSequenceBySession = new Map<number, number>();
  #logIndex = 100;

  constructor(version = NEWEST_ENTRY_VERSION, id = 's0') {
    this.rulesVersion = version;
    this.#groupId = id;
    this.#replica = new TestReplica(id, {});
    this.apply(encodeTimestampEntry(1_800_000_000_000, false));
  }

  get deadline(): number {
    return this.#replica.machine.deadline();
  }

  // Bypasses `TestReplica.apply`, which hides the clock that the rate limiter uses under the v3 rules.
  apply(entry: Buffer): ApplyResult {
    return this.#replica.machine.applyEntry(entry, {
      index: ++this.#logIndex,
      term: 1,
      time: this.time,
      version: this.rulesVersion,
    });
  }

  /** Runs a command. Returns the decoded result, or the raw outcome if the command did not succeed. */
  run<N extends OperationName>(session: number, operation: N, argument: ArgumentOf<N>, name = 'a'): unknown {
    const lane = session === 0 ? 0 : (this.#lastSequenceBySession.get(session) ?? 0) + 1;
    this.#lastSequenceBySession.set(session, lane);
    const envelope = encodeEnvelope({
      group: this.#groupId,
      session,
      lane,
      confirmed: 0,
      deadline_ms: 0,
      name,
      fence: '',
      principal: '',
      operation: OPERATIONS[operation].number,
      body: encode(argument),
    });
    return resultOf(
      this.apply(lane === 1 ? encodeFirstCommandEntry(100, envelope) : encodeCommandEntry(envelope)).outcome,
    );
  }

  cachedResponse(session: number, lane: number): Outcome | undefined {
    return this.#replica.machine.cachedResponse(session, lane);
  }

  restart(): void {
    while (!this.#replica.writeCheckpointSlice(4096));
    this.#replica.restart();
  }
}

function resultOf(outcome: Outcome | undefined): unknown {
  return outcome?.form === 'result' ? decode(outcome.bytes) : outcome;
}

describe('rate limiter across restarts', () => {
  /**
   * Returns how many messages a waiting worker gets when another worker's session ends one second after the last
   * command.
   */
  function deliveredAfterSessionEnd(version: number, isRestarted: boolean): number {
    const shard = new ReplicaDriver(version);
    if (version < RULES_V4) {
      shard.run(1, 'queue.set', [10, null, null, null, null]);
      shard.run(1, 'queue.rate', [100]);
    } else
      shard.run(1, 'queue.configure', [
        [
          ['concurrency', 10],
          ['rate', 100],
        ],
      ]);
    shard.run(1, 'queue.produce', [new Array(40).fill([BODY, 0, 4, '', 0]), 0]);
    shard.run(2, 'queue.consume', [10, 0, 0, false]);
    shard.run(3, 'queue.consume', [10, 50_000, 0, false]);
    if (isRestarted) shard.restart();
    shard.time += 1000;
    const [settled] = shard.apply(encodeSweepEntry(100, [2])).settled;
    return (resultOf(settled?.outcome) as unknown[]).length;
  }

  it('uses the time of the log entry, whether or not the replica was restarted', () => {
    expect([false, true].map((isRestarted) => deliveredAfterSessionEnd(NEWEST_ENTRY_VERSION, isRestarted))).to.eql([
      10, 10,
    ]);
  });

  it('uses the time of the last queue command under the v3 rules, as release 0.2.0 did', () => {
    expect([false, true].map((isRestarted) => deliveredAfterSessionEnd(RULES_V3, isRestarted))).to.eql([1, 1]);
  });

  it('has no deadline after a restart for a queue that is below its rate limit', () => {
    const shard = new ReplicaDriver();
    shard.run(1, 'queue.configure', [[['rate', 100]]]);
    shard.restart();
    expect(shard.deadline).to.equal(Number.POSITIVE_INFINITY);
  });
});

describe('schedule that release 0.2.0 stored with a priority above 9', () => {
  for (const priority of [10, 2 ** 32 - 1])
    it(`keeps its messages across a restart, and delivers them after the rules switch (priority ${priority})`, () => {
      const shard = new ReplicaDriver(RULES_V3);
      shard.run(1, 'queue.schedule', ['urgent', BODY, priority, '', '', 1000, false]);
      shard.time += 1000;
      shard.apply(encodeTickEntry());
      shard.restart();
      expect(shard.run(1, 'queue.dequeue', [0]), 'as in 0.2.0').to.equal(null);
      shard.rulesVersion = NEWEST_ENTRY_VERSION;
      shard.time += 1000;
      shard.run(1, 'queue.enqueue', [Buffer.from([2])]);
      shard.restart();
      const bodies = [1, 2, 3, 4].map(() => (shard.run(1, 'queue.dequeue', [0]) as [number, Buffer] | null)?.[1][0]);
      expect(bodies).to.eql([1, 1, 2, undefined]);
    });
});

describe('cache key whose version release 0.2.0 raised above 2^53 - 1', () => {
  for (const [value, title] of [
    [BODY, 'loads if the key has a value, and increments its version again after the rules switch'],
    [null, 'loads if the key was deleted, and increments its version again after the rules switch'],
  ] as const)
    it(title, () => {
      const shard = new ReplicaDriver(RULES_V3);
      const [grant] = shard.run(1, 'line.take', [3, 0]) as [number];
      shard.run(1, 'line.give', [['a', grant, 0, 0, [BODY, MAX_SAFE_INTEGER, 0, []]]]);
      expect(shard.run(1, 'line.write', [value, 0, null]), 'as in 0.2.0').to.eql([2 ** 53]);
      shard.restart();
      shard.rulesVersion = NEWEST_ENTRY_VERSION;
      const [stored, version] = shard.run(1, 'line.read', []) as [Buffer | null, number];
      expect(stored).to.eql(value);
      expect(shard.run(1, 'line.write', [BODY, 0, null])).to.eql([version + 1]);
      expect(version + 1).to.be.within(2 ** 50, MAX_SAFE_INTEGER);
    });
});

describe('error message that quotes a long argument', () => {
  it('is truncated, so that the cached response can be loaded for a retry', () => {
    const group = new ReplicaDriver(NEWEST_ENTRY_VERSION, 'c');
    const session = group.run(0, 'session.open', ['client', 10_000]) as number;
    group.run(session, 'file.revert', ['x'.repeat(1024), 1]);
    const outcome = group.cachedResponse(session, 1);
    expect(outcome?.form === 'rejection' && outcome.message).to.have.lengthOf(LIMITS.message_length_max);
  });
});

describe('index of deduplication IDs', () => {
  it('finds the older of two messages with the same ID, even after the index has grown', () => {
    const index = new HashIndex();
    // The second ID collides in the last slot and wraps around to slot 0, so it is rehashed first when the index grows.
    for (const id of [1, 2]) index.add(31, id);
    for (let id = 3; id < 13; id++) index.add(id, id);
    expect(index.find(31, () => true)).to.equal(1);
  });
});
