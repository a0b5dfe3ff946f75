/** Reads of clients at a node: answered once they are confirmed, and told truly why when they are not. */
import { expect } from 'chai';
import { WorkBudget } from '../../node/requests/work-budget.js';
import type { ErrorCode } from '../../protocol/errors.js';
import { OPERATIONS } from '../../protocol/operations.js';
import { GroupsWorld, Listener } from './groups-world.js';
import { bodyOf } from './replica.js';

const READS_MAX = 65_536;

describe('client reads on a node', () => {
  let world: GroupsWorld;
  let client: Listener;
  let correlation: number;

  beforeEach(() => {
    world = new GroupsWorld(['n1', 'n2', 'n3']);
    for (const group of ['c', 's0']) world.lead('n1', group);
    client = new Listener();
    correlation = 0;
  });

  /** Asks a node for the size of the queue, or in `c` for the members; nothing happens yet. */
  function ask(id = 'n1', options: { group?: string; deadline_ms?: number } = {}): number {
    const { group = 's0', deadline_ms = 5000 } = options;
    const what = group === 'c' ? 'member.list' : 'queue.size';
    const place = { group, deadline_ms, name: '', fence: '', operation: OPERATIONS[what].number };
    const body = bodyOf(what, []);
    world.reads(id).read(client, { kind: 'read', correlation: ++correlation, ...place, body });
    return correlation;
  }

  function expectCode(of: number, code: ErrorCode): void {
    world.until(() => client.said[of] !== undefined);
    expect(client.failure(of)).to.include({ code, definite: true });
  }

  it('serves reads on the leader and on followers', () => {
    const asked = ['n1', 'n2'].map((id) => ask(id));
    world.until(() => client.answers.length === 2);
    expect(asked.map((one) => client.said[one])).to.deep.equal([0, 0]);
  });

  it('rejects a read with OVERLOADED while its operation has exhausted its time budget', () => {
    const machine = world.node('n1').replica('s0')?.machine;
    if (machine !== undefined) machine.afterOperation = () => (world.now += 60);
    const asked = [ask(), ask(), ask(), ask('n1', { group: 'c' })];
    world.until(() => client.answers.length === 4);
    expect([client.said[asked[0] ?? 0], client.said[asked[1] ?? 0], client.said[asked[3] ?? 0]]).not.to.include(
      'OVERLOADED',
    );
    expect(client.failure(asked[2] ?? 0)).to.include({ code: 'OVERLOADED', definite: true });
  });

  it('restores the time budget within a second after the process was suspended during a read', () => {
    const budget = new WorkBudget(() => world.now, 100);
    budget.spend(() => (world.now += 60_000));
    expect(budget.isExhausted).to.equal(true);
    world.now += 1000;
    expect(budget.isExhausted).to.equal(false);
  });

  it('rejects a read for an unknown Raft group with NO_SUCH_GROUP', () => {
    expectCode(ask('n1', { group: 's9' }), 'NO_SUCH_GROUP');
  });

  it('rejects a read with DEADLINE if no majority confirms it in time', () => {
    for (const id of ['n2', 'n3']) world.unreached.add(`${id}/s0`);
    expectCode(ask('n1', { deadline_ms: 50 }), 'DEADLINE');
  });

  it("applies each read's own deadline, even if it arrives just as another read times out", () => {
    for (const id of ['n2', 'n3']) world.unreached.add(`${id}/s0`);
    const first = ask('n1', { deadline_ms: 50 });
    world.turn();
    world.now += 50;
    const second = ask('n1', { deadline_ms: 100 });
    world.turn();
    expect([first, second].map((one) => client.said[one])).to.deep.equal(['DEADLINE', undefined]);
    world.pass(100);
    expect(client.said[second]).to.equal('DEADLINE');
  });

  it('confirms reads from the same loop iteration with one read index request', () => {
    const { multiRaft } = world.node('n1');
    const heard: string[] = [];
    const receive = multiRaft.receive.bind(multiRaft);
    multiRaft.receive = (from, message, now) => {
      heard.push(message.kind);
      receive(from, message, now);
    };
    const asked = [1, 2, 3].map(() => ask('n2'));
    world.until(() => client.answers.length === 3);
    expect(asked.map((one) => client.said[one])).to.deep.equal([0, 0, 0]);
    expect(heard.filter((kind) => kind === 'read_index')).to.have.length(1);
  });

  it('rejects with NO_LEADER on a follower that is still loading its state, and waits on a loading leader', () => {
    const replica = world.replica('n2', 's0');
    replica.suspend(replica.machine);
    expectCode(ask('n2', { deadline_ms: 50 }), 'NO_LEADER');
    const leader = world.replica('n1', 's0');
    leader.suspend(leader.machine);
    expectCode(ask('n1', { deadline_ms: 50 }), 'DEADLINE');
    leader.resume(leader.applied);
    replica.resume(replica.applied);
    const asked = ask('n2');
    world.until(() => client.said[asked] !== undefined);
    expect(client.said[asked]).to.equal(0);
  });

  it('rejects a pending read with RETRY or NO_LEADER if the leader changes', () => {
    const { raft } = world.replica('n1', 's0');
    for (const id of ['n2', 'n3']) world.unreached.add(`${id}/s0`);
    const asked = ask();
    world.turn();
    world.unreached.clear();
    raft.transferLeadership('n2', world.now);
    world.until(() => raft.leader === 'n2');
    expect(client.said[asked]).to.be.oneOf(['RETRY', 'NO_LEADER']);
  });

  it('rejects a read immediately with OVERLOADED if too many are waiting, and serves the others', () => {
    for (let i = 0; i < READS_MAX; i++) ask();
    expect(client.answers).to.have.length(0);
    const refused = ask();
    expect(client.answers).to.have.length(1);
    expectCode(refused, 'OVERLOADED');
    world.turn();
    expect(client.answers).to.have.length(READS_MAX + 1);
    const after = ask();
    world.turn();
    expect(client.said[after]).to.equal(0);
  });

  it('rejects a keepalive with OVERLOADED if too many reads of group c are waiting, without ending the session', () => {
    const session = world.open('n1');
    for (let i = 0; i < READS_MAX; i++) ask('n1', { group: 'c' });
    world.reads('n1').keepalive(client, { kind: 'keepalive', correlation: ++correlation, session });
    expectCode(correlation, 'OVERLOADED');
    world.turn();
    world.reads('n1').keepalive(client, { kind: 'keepalive', correlation: ++correlation, session });
    world.turn();
    expect(client.said[correlation]).to.equal(true);
  });
});
