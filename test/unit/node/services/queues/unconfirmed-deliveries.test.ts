/**
 * Tests unconfirmed deliveries: a taken message is deleted once the client confirms receipt, and is requeued if the
 * client cancels or its session ends.
 */
import { expect } from 'chai';
import { encodeSweepEntry } from '../../../../../node/engine/log-entries.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { createQueueShard } from '../../../../support/services/queue-shard-fixture.js';
import { responseOf, TestReplica, VERSION_OF_0_1_0 } from '../../../../support/services/test-replica.js';

const [SESSION_A, SESSION_B, SESSION_C] = [11, 12, 13];
const bodyOf = (text: string) => Buffer.from(text);
const expectedMessage = (id: number, text: string) => [id, bodyOf(text)];

describe('unconfirmed delivery by `queue.take`', () => {
  let tables: Tables;
  let s0: TestReplica;

  beforeEach(() => {
    tables = new Tables();
    s0 = new TestReplica(createShardMachine('s0', tables));
    for (const [i, text] of ['x', 'y'].entries()) s0.execute(SESSION_A, i + 1, 'queue.enqueue', [bodyOf(text)]);
  });

  const take = (session: number, lane: number, wait_ms = 0) => s0.execute(session, lane, 'queue.take', [wait_ms]);
  const sweep = (...sessions: number[]) => s0.apply(encodeSweepEntry(100, sessions));
  const storedCount = () => s0.machine.resourceUsage().queue_messages?.held;

  it('returns the same message for a duplicate request, and excludes the message from the queue size', () => {
    for (let i = 0; i < 3; i++) expect(take(SESSION_B, 1)).to.deep.equal(expectedMessage(1, 'x'));
    expect([s0.query('queue.size', []), storedCount()]).to.deep.equal([1, 2]);
    expect(take(SESSION_C, 1)).to.deep.equal(expectedMessage(2, 'y'));
    expect(take(SESSION_C, 2)).to.equal(null);
  });

  it('deletes the message when a later command confirms all earlier responses', () => {
    take(SESSION_B, 1);
    s0.execute(SESSION_B, 2, 'queue.enqueue', [bodyOf('z')], { confirmed: 1 });
    expect(storedCount()).to.equal(2);
    expect(take(SESSION_B, 1), 'a late duplicate').to.equal('LANE_FORGOTTEN');
    sweep(SESSION_B);
    expect(take(SESSION_C, 1)).to.deep.equal(expectedMessage(2, 'y'));
  });

  it('deletes the message on `lane.confirm`, and does not report a late cancellation as successful', () => {
    take(SESSION_B, 1);
    s0.execute(SESSION_B, 2, 'lane.confirm', [[1]]);
    expect(storedCount()).to.equal(1);
    expect(s0.execute(SESSION_B, 1, 'lane.void', [])).to.equal('LANE_FORGOTTEN');
    expect(take(SESSION_C, 1)).to.deep.equal(expectedMessage(2, 'y'));
  });

  it('requeues the message at its old position if the take is cancelled, and responds to retries with VOID', () => {
    take(SESSION_B, 1);
    for (let i = 0; i < 3; i++) expect(s0.execute(SESSION_B, 1, 'lane.void', [])).to.equal('VOID');
    expect(take(SESSION_B, 1), 'a late duplicate').to.equal('VOID');
    expect([take(SESSION_C, 1), take(SESSION_C, 2)]).to.deep.equal([expectedMessage(1, 'x'), expectedMessage(2, 'y')]);
  });

  it('redelivers the message when the session ends, to the first waiter whose session is still alive', () => {
    take(SESSION_B, 1);
    take(SESSION_B, 2);
    expect(take(SESSION_C, 1, 1000)).to.equal('PENDING');
    expect(take(SESSION_A, 3, 1000)).to.equal('PENDING');
    const { settled } = sweep(SESSION_B, SESSION_C);
    expect(settled.map(({ session, lane, outcome }) => [session, lane, responseOf(outcome)])).to.deep.equal([
      [SESSION_A, 3, expectedMessage(1, 'x')],
    ]);
    expect(s0.query('queue.size', [])).to.equal(1);
  });

  it('requires `lane.confirm` for a message that was delivered to a waiting take', () => {
    take(SESSION_B, 1);
    take(SESSION_B, 2);
    take(SESSION_C, 1, 1000);
    s0.execute(SESSION_A, 3, 'queue.enqueue', [bodyOf('z')]);
    expect(take(SESSION_C, 1)).to.deep.equal(expectedMessage(3, 'z'));
    s0.execute(SESSION_C, 2, 'queue.dequeue', [0], { confirmed: 1 });
    expect(take(SESSION_C, 1), 'the watermark confirmed only the PENDING response').to.deep.equal(
      expectedMessage(3, 'z'),
    );
    s0.execute(SESSION_C, 3, 'lane.confirm', [[1]]);
    expect([take(SESSION_C, 1), storedCount()]).to.deep.equal(['LANE_FORGOTTEN', 2]);
  });

  it('redelivers the message to the next waiter if the waiting take that received it is cancelled', () => {
    take(SESSION_B, 1);
    take(SESSION_B, 2);
    take(SESSION_C, 1, 1000);
    s0.execute(SESSION_A, 3, 'queue.enqueue', [bodyOf('z')]);
    s0.execute(SESSION_A, 4, 'queue.dequeue', [1000]);
    for (let i = 0; i < 2; i++) expect(s0.execute(SESSION_C, 1, 'lane.void', [])).to.equal('VOID');
    expect(
      s0.execute(SESSION_A, 4, 'queue.dequeue', [1000]),
      "an older client's dequeue needs no confirmation",
    ).to.deep.equal(expectedMessage(3, 'z'));
    expect(storedCount()).to.equal(2);
  });

  it('restores unconfirmed deliveries from rows after a restart', () => {
    take(SESSION_B, 1);
    take(SESSION_B, 2);
    take(SESSION_C, 1, 1000);
    const copies = new Tables();
    const restored = new TestReplica(createShardMachine('s0', copies));
    for (const [key, value] of tables.rows()) copies.loadRow(key, value);
    restored.machine.onRestored(s0.time);
    restored.index = s0.index;
    expect(restored.machine.fingerprint()).to.equal(s0.machine.fingerprint());
    for (const replica of [s0, restored]) {
      expect(
        replica.execute(SESSION_B, 3, 'queue.size', [], { confirmed: 1 }),
        'an invalid command still carries a watermark',
      ).to.equal('INVALID');
      expect(replica.execute(SESSION_B, 2, 'lane.void', [])).to.equal('VOID');
      expect(replica.execute(SESSION_C, 1, 'queue.take', [1000])).to.deep.equal(expectedMessage(2, 'y'));
      expect(replica.machine.resourceUsage().queue_messages?.held).to.equal(1);
    }
    expect(restored.machine.fingerprint()).to.equal(s0.machine.fingerprint());
  });

  it("deletes the message immediately for an older client's `queue.dequeue`", () => {
    expect(s0.execute(SESSION_B, 1, 'queue.dequeue', [0])).to.deep.equal(expectedMessage(1, 'x'));
    sweep(SESSION_B);
    expect(storedCount()).to.equal(1);
  });

  it('is stored in a format that the first build of 0.1.0 rejects, unlike a `queue.dequeue`', () => {
    const { ask, tables } = createQueueShard({}, VERSION_OF_0_1_0);
    for (const text of ['x', 'y']) ask(SESSION_A, 'queue.enqueue', [bodyOf(text)]);
    ask(SESSION_B, 'queue.dequeue', [0]);
    expect(tables.version).to.equal(2);
    ask(SESSION_B, 'queue.take', [0]);
    expect(tables.version).to.equal(3);
  });
});
