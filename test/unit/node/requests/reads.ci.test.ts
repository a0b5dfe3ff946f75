/**
 * Tests client reads on a node: each is served once its read index is confirmed, or fails with an accurate error code.
 */
import { expect } from 'chai';
import { DEFAULT_RAFT_SETTINGS } from '../../../../node/raft/types.js';
import { WorkBudget } from '../../../../node/requests/work-budget.js';
import type { ErrorCode } from '../../../../protocol/errors.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { GroupsFixture, RecordingClient } from '../../../support/node/groups-fixture.js';
import { encodeArgument } from '../../../support/services/test-replica.js';

const WAITING_READS_MAX = 65_536;

describe('client reads on a node', () => {
  let fixture: GroupsFixture;
  let client: RecordingClient;
  let correlation: number;

  beforeEach(() => {
    fixture = new GroupsFixture(['n1', 'n2', 'n3']);
    for (const group of ['c', 's0']) fixture.makeLeader('n1', group);
    client = new RecordingClient();
    correlation = 0;
  });

  /**
   * Submits a read of a queue's size, or of the member list if the group is `c`, without running the node. Returns the
   * read's correlation ID.
   */
  function submitRead(id = 'n1', options: { group?: string; deadline_ms?: number } = {}): number {
    const { group = 's0', deadline_ms = 5000 } = options;
    const operation = group === 'c' ? 'member.list' : 'queue.size';
    const header = { group, deadline_ms, name: '', fence: '', operation: OPERATIONS[operation].number };
    const body = encodeArgument(operation, []);
    fixture.readHandlerOf(id).read(client, { kind: 'read', correlation: ++correlation, ...header, body });
    return correlation;
  }

  function expectCode(requestId: number, code: ErrorCode): void {
    fixture.runUntil(() => client.outcomes[requestId] !== undefined);
    expect(client.failure(requestId)).to.include({ code, definite: true });
  }

  it('serves reads on the leader and on followers', () => {
    const submitted = ['n1', 'n2'].map((id) => submitRead(id));
    fixture.runUntil(() => client.responses.length === 2);
    expect(submitted.map((id) => client.outcomes[id])).to.deep.equal([0, 0]);
  });

  it('rejects a read with OVERLOADED while its operation has exhausted its time budget', () => {
    const machine = fixture.node('n1').replica('s0')?.machine;
    if (machine !== undefined) machine.afterOperation = () => (fixture.now += 60);
    const submitted = [submitRead(), submitRead(), submitRead(), submitRead('n1', { group: 'c' })];
    fixture.runUntil(() => client.responses.length === 4);
    expect([
      client.outcomes[submitted[0] ?? 0],
      client.outcomes[submitted[1] ?? 0],
      client.outcomes[submitted[3] ?? 0],
    ]).not.to.include('OVERLOADED');
    expect(client.failure(submitted[2] ?? 0)).to.include({ code: 'OVERLOADED', definite: true });
  });

  it('refills the time budget for reads within a second after the process was suspended during a read', () => {
    const budget = new WorkBudget(() => fixture.now, 100);
    budget.spend(() => (fixture.now += 60_000));
    expect(budget.isExhausted).to.equal(true);
    fixture.now += 1000;
    expect(budget.isExhausted).to.equal(false);
  });

  it('rejects a read for an unknown Raft group with NO_SUCH_GROUP', () => {
    expectCode(submitRead('n1', { group: 's9' }), 'NO_SUCH_GROUP');
  });

  it('rejects a read with DEADLINE if no majority confirms it in time', () => {
    for (const id of ['n2', 'n3']) fixture.unreachableReplicas.add(`${id}/s0`);
    expectCode(submitRead('n1', { deadline_ms: 50 }), 'DEADLINE');
  });

  it("applies each read's own deadline, even if it arrives just as another read times out", () => {
    for (const id of ['n2', 'n3']) fixture.unreachableReplicas.add(`${id}/s0`);
    const first = submitRead('n1', { deadline_ms: 50 });
    fixture.runUntilIdle();
    fixture.now += 50;
    const second = submitRead('n1', { deadline_ms: 100 });
    fixture.runUntilIdle();
    expect([first, second].map((id) => client.outcomes[id])).to.deep.equal(['DEADLINE', undefined]);
    fixture.advance(100);
    expect(client.outcomes[second]).to.equal('DEADLINE');
  });

  it('confirms reads from the same loop iteration with one read index request', () => {
    const { multiRaft } = fixture.node('n1');
    const received: string[] = [];
    const receive = multiRaft.receive.bind(multiRaft);
    multiRaft.receive = (from, message, now) => {
      received.push(message.kind);
      receive(from, message, now);
    };
    const submitted = [1, 2, 3].map(() => submitRead('n2'));
    fixture.runUntil(() => client.responses.length === 3);
    expect(submitted.map((id) => client.outcomes[id])).to.deep.equal([0, 0, 0]);
    expect(received.filter((kind) => kind === 'read_index')).to.have.length(1);
  });

  it('rejects with NO_LEADER on a follower that is still loading its state, and waits on a loading leader', () => {
    const replica = fixture.replica('n2', 's0');
    replica.suspend(replica.machine);
    expectCode(submitRead('n2', { deadline_ms: 50 }), 'NO_LEADER');
    const leader = fixture.replica('n1', 's0');
    leader.suspend(leader.machine);
    expectCode(submitRead('n1', { deadline_ms: 50 }), 'DEADLINE');
    leader.resume(leader.applied);
    replica.resume(replica.applied);
    const submitted = submitRead('n2');
    fixture.runUntil(() => client.outcomes[submitted] !== undefined);
    expect(client.outcomes[submitted]).to.equal(0);
  });

  it('rejects a pending read with RETRY or NO_LEADER if the leader changes', () => {
    const { raft } = fixture.replica('n1', 's0');
    for (const id of ['n2', 'n3']) fixture.unreachableReplicas.add(`${id}/s0`);
    const submitted = submitRead();
    fixture.runUntilIdle();
    // The leader asks the other follower after this time.
    fixture.advance(DEFAULT_RAFT_SETTINGS.thrift_ms);
    fixture.unreachableReplicas.clear();
    raft.transferLeadership('n2', fixture.now);
    fixture.runUntil(() => raft.leader === 'n2');
    expect(client.outcomes[submitted]).to.be.oneOf(['RETRY', 'NO_LEADER']);
  });

  it('rejects a read immediately with OVERLOADED if too many are waiting, and serves the others', () => {
    for (let i = 0; i < WAITING_READS_MAX; i++) submitRead();
    expect(client.responses).to.have.length(0);
    const rejected = submitRead();
    expect(client.responses).to.have.length(1);
    expectCode(rejected, 'OVERLOADED');
    fixture.runUntilIdle();
    expect(client.responses).to.have.length(WAITING_READS_MAX + 1);
    const after = submitRead();
    fixture.runUntilIdle();
    expect(client.outcomes[after]).to.equal(0);
  });

  it('rejects a keepalive with OVERLOADED if too many reads of group c are waiting, without ending the session', () => {
    const session = fixture.openSession('n1');
    for (let i = 0; i < WAITING_READS_MAX; i++) submitRead('n1', { group: 'c' });
    fixture.readHandlerOf('n1').keepalive(client, { kind: 'keepalive', correlation: ++correlation, session });
    expectCode(correlation, 'OVERLOADED');
    fixture.runUntilIdle();
    fixture.readHandlerOf('n1').keepalive(client, { kind: 'keepalive', correlation: ++correlation, session });
    fixture.runUntilIdle();
    expect(client.outcomes[correlation]).to.equal(true);
  });
});
