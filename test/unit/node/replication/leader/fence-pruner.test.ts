/** Tests that shards discard old fencing tokens only once they cannot be held, in batches, and equally on all nodes. */

import { expect } from 'chai';
import {
  EXEMPTIONS_PER_ENTRY_MAX,
  encodeCommandEntry,
  encodeFirstCommandEntry,
} from '../../../../../node/engine/log-entries.js';
import { FENCE_PRUNE_THRESHOLD, FencePruner } from '../../../../../node/replication/leader/fence-pruner.js';
import { toProposal } from '../../../../../node/replication/replicas/replica.js';
import type { OperationName } from '../../../../../protocol/schema/operations.js';
import { GroupsFixture, RecordingClient } from '../../../../support/node/groups-fixture.js';
import { commandEnvelope } from '../../../../support/services/test-replica.js';

const LONG_TTL_MS = 1_000_000;
/** The lowest fencing token that these tests use by default. */
const FIRST_TOKEN = 1000;

/** The state of `c` in which no lock is held, and `nextToken` is the next token to be issued. */
const viewWithoutLocks = (nextToken: number) => ({
  index: nextToken - 1,
  held: { count: 0, from: () => [], has: () => false },
});

describe('low-water mark of fencing tokens', () => {
  let fixture: GroupsFixture;
  /** The lowest held token as reported by each node's replica of `c`, by node ID. */
  let lowest: Record<string, number>;
  let session: number;
  let lane: number;

  function startCluster(ids: readonly string[]): void {
    fixture = new GroupsFixture(ids);
    fixture.makeLeader('n1', 's0');
    fixture.makeLeader('n1', 'c');
    lowest = Object.fromEntries(ids.map((id) => [id, 0]));
    const floors = ids.map((id) => new FencePruner(fixture.replica(id, 's0'), () => viewWithoutLocks(lowest[id] ?? 0)));
    fixture.onIteration = () => {
      for (const floor of floors) floor.onIterationEnd(fixture.now);
    };
    session = fixture.openSession('n1', LONG_TTL_MS);
    lane = 0;
  }

  beforeEach(() => startCluster(['n1', 'n2', 'n3']));

  const shard = (id = 'n1') => fixture.replica(id, 's0');
  const tokenCount = (id = 'n1') => shard(id).machine.fences.size;
  const floor = (id = 'n1') => shard(id).machine.fences.floor(0);

  /**
   * Runs one fenced command for each of `count` locks, numbered from `from`. By default, a lock's token is its number.
   */
  function presentTokens(count: number, from = FIRST_TOKEN, tokenOf = (number: number) => number): void {
    for (let i = 0; i < count; i++) {
      lane++;
      const fence = `lock-${from + i}:${tokenOf(from + i)}`;
      const envelope = commandEnvelope('s0', session, lane, 'queue.size', [], { fence, confirmed: lane - 1 });
      shard().propose(toProposal(encodeFirstCommandEntry(session, envelope)), null);
    }
    fixture.runUntilIdle();
  }

  /** Runs a fenced read and returns its response. */
  function fencedRead(fence: string): unknown {
    lane++;
    const client = new RecordingClient();
    const envelope = commandEnvelope('s0', session, lane, 'queue.size', [], { fence, confirmed: lane - 1 });
    shard().propose(toProposal(encodeFirstCommandEntry(session, envelope)), fixture.createWaiter(client, 1, session));
    fixture.runUntilIdle();
    fixture.runUntil(() => client.responses.length > 0);
    return client.outcomes[1];
  }

  it('rises once enough tokens have accumulated, and every node discards the tokens below it', () => {
    presentTokens(FENCE_PRUNE_THRESHOLD + 1);
    for (const id of ['n1', 'n2', 'n3']) lowest[id] = FIRST_TOKEN + 500;
    fixture.advance(1000);
    for (const id of ['n1', 'n2', 'n3']) {
      expect(floor(id), id).to.equal(FIRST_TOKEN + 500);
      expect(tokenCount(id), id).to.equal(FENCE_PRUNE_THRESHOLD + 1 - 500);
      expect(shard(id).counts.rejectedProposals, `rejected proposals on ${id}`).to.equal(0);
    }
    expect(fencedRead(`lock-${FIRST_TOKEN}:${FIRST_TOKEN + 499}`)).to.equal('FENCED');
    expect(fencedRead(`lock-${FIRST_TOKEN}:${FIRST_TOKEN + 500}`)).to.equal(0);
  });

  it('does not rise while few tokens have accumulated', () => {
    presentTokens(FENCE_PRUNE_THRESHOLD);
    lowest['n1'] = FIRST_TOKEN + 500;
    fixture.advance(2000);
    expect([floor(), tokenCount()]).to.deep.equal([0, FENCE_PRUNE_THRESHOLD]);
  });

  it('adds no log entry while no token can be discarded', () => {
    presentTokens(FENCE_PRUNE_THRESHOLD + 1);
    lowest['n1'] = FIRST_TOKEN;
    const { last } = shard().raft.log;
    fixture.advance(5000);
    expect(shard().raft.log.last).to.equal(last);
    expect(floor()).to.equal(0);
  });

  it("follows the shard leader's own replica of the coordination group, even if that replica lags, and never falls", () => {
    presentTokens(FENCE_PRUNE_THRESHOLD + 1);
    lowest = { n1: FIRST_TOKEN + 10, n2: FIRST_TOKEN + 900, n3: FIRST_TOKEN + 5 };
    fixture.advance(1000);
    expect(floor()).to.equal(FIRST_TOKEN + 10);
    fixture.makeLeader('n3', 's0');
    presentTokens(50, FIRST_TOKEN + 2000);
    fixture.advance(1000);
    expect(floor('n3'), 'the low-water mark never falls').to.equal(FIRST_TOKEN + 10);
  });

  it('is proposed again if the leader did not accept the first proposal', () => {
    presentTokens(FENCE_PRUNE_THRESHOLD + 1);
    // A leader accepts no proposals during a leadership transfer, and the target never receives the transfer.
    fixture.unreachableReplicas.add('n3/s0');
    expect(shard().raft.transferLeadership('n3', fixture.now)).to.equal(true);
    lowest['n1'] = FIRST_TOKEN + 500;
    fixture.runUntilIdle();
    expect(floor()).to.equal(0);
    fixture.unreachableReplicas.clear();
    lowest = { n1: FIRST_TOKEN + 500, n2: FIRST_TOKEN + 500, n3: FIRST_TOKEN + 500 };
    fixture.runUntil(() => floor() === FIRST_TOKEN + 500);
  });

  it('discards a large number of tokens over several log entries', () => {
    startCluster(['n1']);
    const { rows_max } = shard().machine.work;
    const count = FENCE_PRUNE_THRESHOLD + 2 * rows_max;
    presentTokens(count);
    lowest['n1'] = FIRST_TOKEN + count;
    fixture.runUntil(() => tokenCount() < count);
    expect(tokenCount()).to.equal(count - rows_max);
    fixture.runUntil(() => tokenCount() <= FENCE_PRUNE_THRESHOLD);
  });

  it('exempts several entries of held tokens per commit, and passes only those of the first entry', () => {
    fixture.onIteration = () => {};
    const held = Array.from({ length: 2500 }, (_, i) => ({ lock: `held-${i}`, token: FIRST_TOKEN + i }));
    const from = (lowest: number) => held.filter(({ token }) => token >= lowest);
    const view = { index: 100_000, held: { count: held.length, from, has: () => true } };
    const pruner = new FencePruner(shard(), () => view);
    presentTokens(FENCE_PRUNE_THRESHOLD + held.length + 1, 10_000);
    const runRound = () => {
      pruner.onIterationEnd(fixture.now);
      fixture.advance(100);
      return [shard().machine.fences.exemptTokens.size, floor()];
    };
    expect(runRound()).to.deep.equal([2000, FIRST_TOKEN + EXEMPTIONS_PER_ENTRY_MAX]);
    expect(runRound()).to.deep.equal([2500, FIRST_TOKEN + 2000 + EXEMPTIONS_PER_ENTRY_MAX]);
    expect(runRound()).to.deep.equal([2500, view.index + 1]);
  });

  it('is the lowest token held in the coordination group, or the next unissued token if no lock is held', () => {
    // Disables the test's own fence pruners, so that only the node's real pruner runs, with real locks.
    fixture.onIteration = () => {};
    const c = fixture.replica('n1', 'c');
    const runLockCommand = (number: number, name: 'lock.acquire' | 'lock.release', argument: unknown) => {
      const client = new RecordingClient();
      const envelope = commandEnvelope('c', session, number, name, argument as never);
      c.propose(toProposal(encodeCommandEntry(envelope)), fixture.createWaiter(client, 1, session));
      fixture.runUntilIdle();
      return client.outcomes[1];
    };
    const [[, , token]] = runLockCommand(1, 'lock.acquire', [1, [['deploy', 3]], 0, 0, 0, 0, '']) as [
      [string, number, number],
    ];
    runLockCommand(2, 'lock.acquire', [2, [['build', 3]], 0, 0, 0, 0, '']);
    // Tokens of locks that were released long ago.
    presentTokens(FENCE_PRUNE_THRESHOLD + 1, FIRST_TOKEN, () => 1);
    fixture.runUntil(() => tokenCount() <= FENCE_PRUNE_THRESHOLD);
    expect(floor()).to.equal(token);
    expect(fencedRead(`deploy:${token}`)).to.equal(0);
    runLockCommand(3, 'lock.release', [1, 'deploy', 0, 0]);
    runLockCommand(4, 'lock.release', [2, 'build', 0, 0]);
    presentTokens(FENCE_PRUNE_THRESHOLD + 1, FIRST_TOKEN, () => token);
    fixture.runUntil(() => floor('n3') > token);
    expect(floor('n3')).to.equal(c.applied + 1);
    expect(fencedRead(`deploy:${token}`)).to.equal('FENCED');
  });
});

describe('pruning of fencing tokens beside long-held locks', () => {
  const GROUPS = ['s0', 'c'] as const;
  type Group = (typeof GROUPS)[number];
  let fixture: GroupsFixture;
  let session: number;
  let lanes: Record<Group, number>;

  function run(group: Group, name: OperationName, argument: unknown, fence = ''): unknown {
    const client = new RecordingClient();
    const lane = ++lanes[group];
    const envelope = commandEnvelope(group, session, lane, name, argument as never, { fence, confirmed: lane - 1 });
    const entry = group === 'c' ? encodeCommandEntry(envelope) : encodeFirstCommandEntry(session, envelope);
    fixture.replica('n1', group).propose(toProposal(entry), fixture.createWaiter(client, 1, session));
    fixture.runUntilIdle();
    return client.outcomes[1];
  }

  /** Acquires 50 locks per command, and returns their fences. */
  function acquire(prefix: string, count: number): string[] {
    return Array.from({ length: count / 50 }).flatMap((_, batch) => {
      const locks = Array.from({ length: 50 }, (_, i) => [`${prefix}-${batch}-${i}`, 3]);
      const grants = run('c', 'lock.acquire', [1, locks, 0, 0, 0, 0, '']) as [string, number, number][];
      return grants.map(([lock, , token]) => `${lock}:${token}`);
    });
  }

  const release = (fence: string) => run('c', 'lock.release', [1, fence.split(':')[0], 0, 0]);
  const isAccepted = (group: Group, fence: string) =>
    (group === 'c' ? run(group, 'lock.waits', [1], fence) : run(group, 'queue.size', [], fence)) !== 'FENCED';
  const fencesOf = (group: string) => fixture.replica('n1', group).machine.fences;

  /** Locks each of `count` new names, uses its token in the group, and releases it. Returns the fences. */
  function presentNewLocks(group: Group, count: number): string[] {
    return Array.from({ length: count / 50 }).flatMap(() => {
      const fences = acquire(`order${lanes.c}`, 50);
      expect(fences.filter((fence) => !isAccepted(group, fence))).to.deep.equal([]);
      fences.forEach(release);
      fixture.advance(300);
      return fences;
    });
  }

  function start(): void {
    fixture = new GroupsFixture();
    fixture.makeLeader('n1', 's0');
    fixture.makeLeader('n1', 'c');
    session = fixture.openSession('n1', LONG_TTL_MS);
    lanes = { c: 0, s0: 0 };
  }

  /** Runs `afterFirstStep` while the pruner's first entries are still proposals. */
  function pruneAll(group: Group, afterFirstStep = () => {}): void {
    const steps = fixture.node('n1').fencePrunerOf(fixture.replica('n1', group)).pruneAll();
    steps.next();
    afterFirstStep();
    do fixture.advance(25);
    while (!steps.next().done);
  }

  for (const group of GROUPS)
    it(`erases even a few released tokens and exemptions in group ${group} on request, and no held token`, () => {
      start();
      const held = acquire('held', EXEMPTIONS_PER_ENTRY_MAX + 50);
      const released = presentNewLocks(group, 50);
      pruneAll(group, () => held.push(...acquire('late', 50)));
      expect(fencesOf(group).size).to.equal(0);
      expect(held.filter((fence) => !isAccepted(group, fence))).to.deep.equal([]);
      expect(released.filter((fence) => isAccepted(group, fence))).to.deep.equal([]);
      held.forEach(release);
      pruneAll(group);
      expect([fencesOf(group).size, fencesOf(group).exemptTokens.size]).to.deep.equal([0, 0]);
    });

  it('copies no names of held locks into a group without tokens, on request', () => {
    start();
    acquire('held', 50);
    pruneAll('s0');
    expect(fencesOf('s0').exemptTokens.size).to.equal(0);
  });

  for (const group of GROUPS)
    it(`discards released tokens in group ${group}, and accepts held tokens that the group has never seen`, () => {
      start();
      const held = acquire('leader', 450);
      const [released = ''] = presentNewLocks(group, 2000);
      expect(fencesOf(group).size).to.be.at.most(FENCE_PRUNE_THRESHOLD);
      expect(held.filter((fence) => !isAccepted(group, fence))).to.deep.equal([]);
      expect(isAccepted(group, released)).to.equal(false);
    });

  it('ends the exemptions of released locks', () => {
    start();
    const countExemptLeaders = () => [...fencesOf('s0').exemptTokens.scan('leader', 'leaderz')].length;
    const [kept = '', ...others] = acquire('leader', 450);
    presentNewLocks('s0', 1500);
    expect(countExemptLeaders()).to.equal(450);
    others.forEach(release);
    presentNewLocks('s0', 1500);
    expect(countExemptLeaders()).to.equal(1);
    expect([isAccepted('s0', kept), isAccepted('s0', others[0] ?? '')]).to.deep.equal([true, false]);
  });

  it('adds no exemption while the held locks outnumber the tokens that could be discarded', () => {
    start();
    acquire('leader', 500);
    presentNewLocks('s0', 1400);
    expect([fencesOf('s0').size, fencesOf('s0').exemptTokens.size]).to.deep.equal([1400, 0]);
  });
});

describe('fenced read', () => {
  it('is rejected if sent as a plain read, with a hint to send it as a command', () => {
    const fixture = new GroupsFixture();
    fixture.makeLeader('n1', 's0');
    const client = new RecordingClient();
    const read = { kind: 'read', correlation: 1, deadline_ms: 1000, group: 's0', name: '', operation: 18 } as const;
    fixture.readHandlerOf('n1').read(client, { ...read, fence: 'deploy:5', body: Buffer.from([0x90]) });
    fixture.advance(100);
    expect(client.failure(1)).to.deep.include({ code: 'INVALID', definite: true });
    expect(client.failure(1)?.message).to.include('as a command');
  });
});

describe('count of commands rejected with FENCED', () => {
  it('is kept only by the leader, and includes commands that were waiting', () => {
    const fixture = new GroupsFixture(['n1', 'n2', 'n3']);
    fixture.makeLeader('n1', 's0');
    fixture.makeLeader('n1', 'c');
    const session = fixture.openSession('n1');
    let lane = 0;
    const run = (name: 'queue.size' | 'queue.dequeue', argument: [] | [number], fence: string) => {
      lane++;
      const envelope = commandEnvelope('s0', session, lane, name, argument as [], { fence });
      const waiter = fixture.createWaiter(new RecordingClient(), lane, session);
      fixture.replica('n1', 's0').propose(toProposal(encodeFirstCommandEntry(session, envelope)), waiter);
      fixture.runUntilIdle();
    };
    run('queue.dequeue', [1000], 'deploy:5');
    run('queue.size', [], 'deploy:9');
    run('queue.size', [], 'deploy:5');
    run('queue.size', [], 'deploy:9');
    fixture.advance(200);
    expect(fixture.replica('n1', 's0').counts.fenceRejections).to.equal(2);
    expect(fixture.replica('n2', 's0').counts.fenceRejections).to.equal(0);
  });
});
