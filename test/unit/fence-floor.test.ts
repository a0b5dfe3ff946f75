/** Shards forget old fencing tokens: not before nobody can hold them, not one at a time, and on every node alike. */
import { expect } from 'chai';
import { FENCE_PRUNE_THRESHOLD, FencePruner } from '../../node/leader/fence-floor.js';
import { toProposal } from '../../node/replicas/replica.js';
import { encodeCommandEntry, encodeFirstCommandEntry } from '../../node/services/entry.js';
import { PRUNED_TOKENS_MAX } from '../../node/services/fences.js';
import { GroupsWorld, Listener } from './groups-world.js';
import { envelopeOf } from './replica.js';

const LONG_MS = 1_000_000;
/** Tokens of the locks in these tests begin behind it. */
const FIRST = 1000;

describe('low-water mark of fencing tokens', () => {
  let world: GroupsWorld;
  /** The lowest token held, as each node's replica of `c` would tell it. */
  let lowest: Record<string, number>;
  let session: number;
  let lane: number;

  function begin(ids: readonly string[]): void {
    world = new GroupsWorld(ids);
    world.lead('n1', 's0');
    world.lead('n1', 'c');
    lowest = Object.fromEntries(ids.map((id) => [id, 0]));
    const floors = ids.map((id) => new FencePruner(world.replica(id, 's0'), () => lowest[id] ?? 0));
    world.onTurn = () => {
      for (const floor of floors) floor.onIterationEnd(world.now);
    };
    session = world.open('n1', LONG_MS);
    lane = 0;
  }

  beforeEach(() => begin(['n1', 'n2', 'n3']));

  const shard = (id = 'n1') => world.replica(id, 's0');
  const marks = (id = 'n1') => shard(id).machine.fences.size;
  const floor = (id = 'n1') => shard(id).machine.fences.floor(0);

  /** Fenced commands for so many locks, each with the next token unless it is said which. */
  function use(count: number, from = FIRST, tokenOf = (number: number) => number): void {
    for (let i = 0; i < count; i++) {
      lane++;
      const fence = `lock-${from + i}:${tokenOf(from + i)}`;
      const envelope = envelopeOf('s0', session, lane, 'queue.size', [], { fence, confirmed: lane - 1 });
      shard().propose(toProposal(encodeFirstCommandEntry(session, envelope)), null);
    }
    world.turn();
  }

  /** What a fenced read is answered now. */
  function ask(fence: string): unknown {
    lane++;
    const client = new Listener();
    const envelope = envelopeOf('s0', session, lane, 'queue.size', [], { fence, confirmed: lane - 1 });
    shard().propose(toProposal(encodeFirstCommandEntry(session, envelope)), world.waiter(client, 1, session));
    world.turn();
    world.until(() => client.answers.length > 0);
    return client.said[1];
  }

  it('rises once enough tokens have accumulated, and every node discards the tokens below it', () => {
    use(FENCE_PRUNE_THRESHOLD + 1);
    for (const id of ['n1', 'n2', 'n3']) lowest[id] = FIRST + 500;
    world.pass(1000);
    for (const id of ['n1', 'n2', 'n3']) {
      expect(floor(id), id).to.equal(FIRST + 500);
      expect(marks(id), id).to.equal(FENCE_PRUNE_THRESHOLD + 1 - 500);
      expect(shard(id).counts.rejectedProposals, `rejected proposals on ${id}`).to.equal(0);
    }
    expect(ask(`lock-${FIRST}:${FIRST + 499}`)).to.equal('FENCED');
    expect(ask(`lock-${FIRST}:${FIRST + 500}`)).to.equal(0);
  });

  it('does not rise while few tokens have accumulated', () => {
    use(FENCE_PRUNE_THRESHOLD);
    lowest['n1'] = FIRST + 500;
    world.pass(2000);
    expect([floor(), marks()]).to.deep.equal([0, FENCE_PRUNE_THRESHOLD]);
  });

  it('adds no log entry while no token can be discarded', () => {
    use(FENCE_PRUNE_THRESHOLD + 1);
    lowest['n1'] = FIRST;
    const { last } = shard().raft.log;
    world.pass(5000);
    expect(shard().raft.log.last).to.equal(last);
    expect(floor()).to.equal(0);
  });

  it("follows the shard leader's own replica of `c`, even if that replica lags, and never falls", () => {
    use(FENCE_PRUNE_THRESHOLD + 1);
    lowest = { n1: FIRST + 10, n2: FIRST + 900, n3: FIRST + 5 };
    world.pass(1000);
    expect(floor()).to.equal(FIRST + 10);
    world.lead('n3', 's0');
    use(50, FIRST + 2000);
    world.pass(1000);
    expect(floor('n3'), 'the low-water mark never falls').to.equal(FIRST + 10);
  });

  it('is proposed again if the leader did not accept the first proposal', () => {
    use(FENCE_PRUNE_THRESHOLD + 1);
    // While it hands over, a leader takes nothing; its transfer target never hears of it.
    world.unreached.add('n3/s0');
    expect(shard().raft.transferLeadership('n3', world.now)).to.equal(true);
    lowest['n1'] = FIRST + 500;
    world.turn();
    expect(floor()).to.equal(0);
    world.unreached.clear();
    lowest = { n1: FIRST + 500, n2: FIRST + 500, n3: FIRST + 500 };
    world.until(() => floor() === FIRST + 500);
  });

  it('discards a large number of tokens over several log entries', () => {
    begin(['n1']);
    use(PRUNED_TOKENS_MAX + FENCE_PRUNE_THRESHOLD + 10);
    lowest['n1'] = FIRST + PRUNED_TOKENS_MAX + FENCE_PRUNE_THRESHOLD + 10;
    world.until(() => marks() <= FENCE_PRUNE_THRESHOLD + 10);
    expect(marks()).to.equal(FENCE_PRUNE_THRESHOLD + 10);
    world.until(() => marks() === 0);
  });

  it('is the lowest token held in the coordination group, or the next unissued token if no lock is held', () => {
    // The groups' own watcher, and real locks.
    world.onTurn = () => {};
    const c = world.replica('n1', 'c');
    const lock = (number: number, name: 'lock.acquire' | 'lock.release', argument: unknown) => {
      const client = new Listener();
      const envelope = envelopeOf('c', session, number, name, argument as never);
      c.propose(toProposal(encodeCommandEntry(envelope)), world.waiter(client, 1, session));
      world.turn();
      return client.said[1];
    };
    const [[, , token]] = lock(1, 'lock.acquire', [1, [['deploy', 3]], 0, 0, 0, 0, '']) as [[string, number, number]];
    lock(2, 'lock.acquire', [2, [['build', 3]], 0, 0, 0, 0, '']);
    // Locks of long ago.
    use(FENCE_PRUNE_THRESHOLD + 1, FIRST, () => 1);
    world.until(() => marks() === 0);
    expect(floor()).to.equal(token);
    expect(ask(`deploy:${token}`)).to.equal(0);
    lock(3, 'lock.release', [1, 'deploy', 0, 0]);
    lock(4, 'lock.release', [2, 'build', 0, 0]);
    use(FENCE_PRUNE_THRESHOLD + 1, FIRST, () => token);
    world.until(() => marks('n3') === 0);
    expect(floor('n3')).to.equal(c.applied + 1);
    expect(ask(`deploy:${token}`)).to.equal('FENCED');
  });
});

describe('fenced read', () => {
  it('is rejected if sent as a plain read, with a hint to send it as a command', () => {
    const world = new GroupsWorld();
    world.lead('n1', 's0');
    const client = new Listener();
    const read = { kind: 'read', correlation: 1, deadline_ms: 1000, group: 's0', name: '', operation: 18 } as const;
    world.reads('n1').read(client, { ...read, fence: 'deploy:5', body: Buffer.from([0x90]) });
    world.pass(100);
    expect(client.failure(1)).to.deep.include({ code: 'INVALID', definite: true });
    expect(client.failure(1)?.message).to.include('as a command');
  });
});

describe('count of commands rejected with FENCED', () => {
  it('is kept only by the leader, and includes commands that were waiting', () => {
    const world = new GroupsWorld(['n1', 'n2', 'n3']);
    world.lead('n1', 's0');
    world.lead('n1', 'c');
    const session = world.open('n1');
    let lane = 0;
    const run = (name: 'queue.size' | 'queue.dequeue', argument: [] | [number], fence: string) => {
      lane++;
      const envelope = envelopeOf('s0', session, lane, name, argument as [], { fence });
      const waiter = world.waiter(new Listener(), lane, session);
      world.replica('n1', 's0').propose(toProposal(encodeFirstCommandEntry(session, envelope)), waiter);
      world.turn();
    };
    run('queue.dequeue', [1000], 'deploy:5');
    run('queue.size', [], 'deploy:9');
    run('queue.size', [], 'deploy:5');
    run('queue.size', [], 'deploy:9');
    world.pass(200);
    expect(world.replica('n1', 's0').counts.fencedCommands).to.equal(2);
    expect(world.replica('n2', 's0').counts.fencedCommands).to.equal(0);
  });
});
