/** Tests `line.batch`, which runs several writes of keys in one log entry, each with its own outcome. */
import { expect } from 'chai';
import { encodeCommandEntry } from '../../../../../node/engine/log-entries.js';
import { RULES_V10 } from '../../../../../node/engine/rules.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { explainEntry } from '../../../../../node/state-machine/explain.js';
import type { ApplyResult } from '../../../../../node/state-machine/group-machine.js';
import { decode, encode } from '../../../../../protocol/encoding/codec.js';
import {
  type ArgumentOf,
  OPERATIONS,
  type OperationName,
  type ResultOf,
} from '../../../../../protocol/schema/operations.js';
import { formatRequirement } from '../../../../../protocol/schema/primitives/permissions.js';
import { HELD_LINE_STATE, TAKE_MODE } from '../../../../../protocol/schema/services/cache.js';
import { KEY_BATCH_SERVICE, toMemberSequence } from '../../../../../protocol/schema/services/key-batches.js';
import {
  type BatchedCommand,
  encodeBatch,
  QUEUE_BATCH_SERVICE,
  VOID_COMMAND,
} from '../../../../../protocol/schema/services/queues/queue-batches.js';
import { commandEnvelope, responseOf, TestReplica } from '../../../../support/services/test-replica.js';

const [WRITER, CACHE] = [1, 2] as const;
const WRITES_MAX = KEY_BATCH_SERVICE.limits.batch_writes_max.value;

function part<N extends OperationName>(operation: N, argument: ArgumentOf<N>, name: string): BatchedCommand {
  return { operation: OPERATIONS[operation].number, name, body: encode(argument) };
}

const write = (key: string, value: unknown) => part('line.write', [encode(value), 0, null], key);
const create = (key: string) => part('line.write', [encode(0), 0, ['version', 0]], key);
const batchOf = (...commands: BatchedCommand[]) => decode(encodeBatch(commands)) as ArgumentOf<'line.batch'>;
const settledOf = ({ settled }: ApplyResult) => settled.map(({ lane, outcome }) => [lane, responseOf(outcome)]);

describe('line.batch', () => {
  let shard: TestReplica;

  beforeEach(() => {
    shard = new TestReplica(createShardMachine('s0'));
  });

  /** Returns each command's result or error code, or null if the command waits. */
  function send(sequence: number, commands: BatchedCommand[], fence = ''): unknown[] {
    const response = shard.execute(WRITER, sequence, 'line.batch', batchOf(...commands), { fence });
    const [results, failures] = response as ResultOf<'line.batch'>;
    for (const [position, code] of failures) results[position] = code;
    return results;
  }
  const take = (name: string, sequence = 1) =>
    (shard.execute(CACHE, sequence, 'line.take', [TAKE_MODE.S, 0], { name }) as [number])[0];
  const give = (key: string, grant: number) =>
    shard.run(CACHE, 2, 'line.give', [[key, grant, HELD_LINE_STATE.I, 0, null]]);

  it('runs its commands in order, and fails only those that are invalid, in conflict or not batchable', () => {
    const commands = [
      write('a', 1),
      part('line.increment', [2, 0], 'a'),
      create('a'),
      part('line.update', [encode(9), 2], 'a'),
      write('\u0001', 1),
      { ...write('b', 1), body: encode([]) },
      VOID_COMMAND,
      part('line.take', [TAKE_MODE.X, 0], 'a'),
      part('line.expire', [1000], 'a'),
    ];
    const failures = ['INVALID', 'INVALID', 'VOID', 'UNKNOWN_COMMAND'];
    expect(send(1, commands)).to.deep.equal([[1], [2, 3, 0], 'CONFLICT', [3], ...failures, [4]]);
  });

  it('is unknown under rules 10', () => {
    shard = new TestReplica(createShardMachine('s0'), RULES_V10);
    expect(shard.execute(WRITER, 1, 'line.batch', batchOf(write('a', 1)))).to.equal('UNKNOWN_COMMAND');
  });

  it('rejects a batch with too many commands or bytes', () => {
    const run = (sequence: number, commands: BatchedCommand[]) =>
      shard.execute(WRITER, sequence, 'line.batch', batchOf(...commands));
    expect(run(1, new Array(WRITES_MAX + 1).fill(write('a', 1)))).to.equal('INVALID');
    expect(run(2, new Array(2).fill(write('a', 'x'.repeat(40_000))))).to.equal('TOO_BIG');
  });

  it('makes only the writes of a cached key wait, and serves them before later commands', () => {
    const grant = take('held');
    expect(send(1, [write('held', 1), write('free', 1), write('held', 2)])).to.deep.equal([null, [1], null]);
    shard.run(WRITER, 2, 'line.write', [encode(3), 0, null], { name: 'held' });
    expect(settledOf(give('held', grant))).to.deep.equal([
      [toMemberSequence(1, 0), [1]],
      [toMemberSequence(1, 2), [2]],
      [2, [3]],
    ]);
  });

  it('lets a waiting write be resent, cancelled and confirmed under its own sequence number', () => {
    const grant = take('held');
    send(1, [write('held', 1), write('held', 2)]);
    const [first, second] = [toMemberSequence(1, 0), toMemberSequence(1, 1)];
    const resend = () => shard.execute(WRITER, second, 'line.write', [encode(2), 0, null], { name: 'held' });
    expect([resend(), shard.execute(WRITER, first, 'lane.void', [])]).to.deep.equal(['PENDING', 'VOID']);
    give('held', grant);
    expect([resend(), shard.machine.pendingCount(WRITER)]).to.deep.equal([[1], 2]);
    shard.run(WRITER, 2, 'lane.confirm', [[first, second]]);
    expect([resend(), shard.machine.pendingCount(WRITER)]).to.deep.equal(['LANE_GAP', 0]);
  });

  it("rejects a waiting write once a higher fencing token than its batch's arrives", () => {
    take('held');
    send(1, [write('held', 1)], 'lock:1');
    const applied = shard.run(WRITER, 2, 'line.write', [null, 0, null], { name: 'other', fence: 'lock:2' });
    expect(settledOf(applied)).to.deep.equal([[toMemberSequence(1, 0), 'FENCED']]);
  });

  it('runs a full batch of evictable keys with an expiry in one log entry', () => {
    const keys = Array.from({ length: WRITES_MAX }, (_, i) => `k${i}`);
    const commands = keys.map((key) => part('line.write', [encode('x'.repeat(800)), 1000, null, true], key));
    expect([...send(1, commands), ...send(2, commands)]).not.to.include(null);
  });

  it('leaves the writes and recalls beyond the work budget to later log entries', () => {
    shard = new TestReplica(createShardMachine('s0', undefined, { work_rows_max: 1 }));
    take('held');
    const { outcome, notices } = shard.run(
      WRITER,
      1,
      'line.batch',
      batchOf(write('a', 1), write('a', 2), write('held', 1)),
    );
    expect([responseOf(outcome), notices]).to.deep.equal([[[[1], null, null], []], []]);
    expect(settledOf(shard.advance(0))).to.deep.equal([[toMemberSequence(1, 1), [2]]]);
    expect(shard.advance(0).notices).to.have.lengthOf(1);
  });

  it("returns conflicts immediately, and without the key's value beyond the limit on errors", () => {
    const large = encode('x'.repeat(QUEUE_BATCH_SERVICE.limits.batch_error_bytes_max.value));
    shard.run(WRITER, 1, 'line.write', [large, 0, null], { name: 'large' });
    const response = shard.execute(WRITER, 2, 'line.batch', batchOf(create('large'), create('large')));
    const [, failures] = response as ResultOf<'line.batch'>;
    expect(failures.map(([, code, , details]) => [code, details])).to.deep.equal([
      ['CONFLICT', { version: 1, value: large }],
      ['CONFLICT', {}],
    ]);
  });

  it('predicts one recall for each cached key', () => {
    const grant = take('held');
    const body = encodeBatch([write('free', 1), write('held', 1), write('held', 2)]);
    const proposed = { operation: OPERATIONS['line.batch'].number, session: WRITER, name: '', body };
    expect(shard.machine.predictNotices(proposed)).to.deep.equal([
      { session: CACHE, recall: ['held', grant, HELD_LINE_STATE.I] },
    ]);
  });

  it('needs write permission on each key, and disk space unless it only deletes', () => {
    const { needs, grows } = OPERATIONS['line.batch'];
    const deletion = part('line.write', [null, 0, null], 'b');
    const body = encodeBatch([write('a', 1), deletion]);
    expect(needs(body, '').map(formatRequirement)).to.deep.equal(['write key=a', 'write key=b']);
    expect([grows(body), grows(encodeBatch([deletion]))]).to.deep.equal([true, false]);
  });

  it('is shown in the log with its commands', () => {
    const batch = batchOf(write('a', 1), VOID_COMMAND, part('line.write', [null, 0, null], 'b'));
    const entry = encodeCommandEntry(commandEnvelope('s0', WRITER, 1, 'line.batch', batch));
    expect(explainEntry(entry).command).to.equal('batch of 3: write a 1; cancelled; del b');
  });
});
