/** Tests the decisions behind replica comparison and skipped entries, and how `health` describes them. */
import { expect } from 'chai';
import { BadRow } from '../../../../../node/engine/tables/tables.js';
import { InvariantError } from '../../../../../node/raft/types.js';
import {
  compareDigests,
  replicaToRebuild,
  updateDifference,
} from '../../../../../node/replication/integrity/compare-digests.js';
import { SkippedEntries } from '../../../../../node/replication/integrity/skipped-entries.js';
import { isConfinedToReplica } from '../../../../../node/replication/replicas/stop.js';
import { StorageError } from '../../../../../node/storage/errors.js';
import type { SkippedEntry } from '../../../../../node/storage/identity.js';
import type { GroupState, ReplicaStop } from '../../../../../protocol/schema/node-state.js';
import { SKIPPED_ENTRIES_MAX } from '../../../../../protocol/wire/messages.js';
import { integrityProblems } from '../../../../../tui/health/integrity-problems.js';

describe('replica comparison result', () => {
  /**
   * `hashes` has one character for each of n1, n2, ...: the hash of the replica's only table, or `-` if it is absent.
   */
  function compare(hashes: string, learners: readonly string[] = []) {
    const ids = [...hashes].map((_, i) => `n${i + 1}`);
    const digests = ids.flatMap((id, i) => (hashes[i] === '-' ? [] : [[id, [['table', hashes.charAt(i)]]] as const]));
    return compareDigests(7, new Map(digests), {
      voters: ids.filter((id) => !learners.includes(id)),
      outgoing: [],
      learners,
    });
  }

  it('names the replicas that differ from the majority, and the differing tables', () => {
    expect(compare('aab')).to.deep.include({ nodes: ['n3'], majority: ['n1', 'n2'], tables: ['table'] });
  });

  it('finds no majority if the only two voters that respond differ, and does not count learners', () => {
    expect(compare('ab-')).to.deep.include({ nodes: ['n1', 'n2'], majority: [], absent: ['n3'] });
    expect(compare('abcaa', ['n4', 'n5']).majority).to.deep.equal([]);
  });

  it('keeps a differing replica flagged until it has been compared with another replica', () => {
    const known = updateDifference(undefined, compare('aab'));
    expect(updateDifference(known, compare('aa-'))?.nodes).to.deep.equal(['n3']);
    expect(updateDifference(known, compare('--b'))?.nodes).to.deep.equal(['n3']);
    expect(updateDifference(known, compare('-aa'))).to.equal(undefined);
  });

  it('clears the flag of a replica that has left the Raft group', () => {
    expect(updateDifference(compare('aab'), compare('aa'))).to.equal(undefined);
  });

  it('allows a rebuild only if the same replica differs twice from a majority that includes the leader', () => {
    expect(replicaToRebuild('n1', compare('aab'), compare('aab'))).to.equal('n3');
    for (const [leader, first, second] of [
      ['n3', 'aab', 'aab'],
      ['n1', 'aaa', 'aab'],
      ['n1', 'aba', 'aab'],
      ['n1', 'aab', 'a-b'],
    ] as const)
      expect(replicaToRebuild(leader, compare(first), compare(second)), `${first} ${second}`).to.equal(undefined);
  });
});

describe('list of skipped log entries', () => {
  it('applies an addition immediately, and reports it as durable once it is saved', () => {
    const saves: (() => void)[] = [];
    const skipped = new SkippedEntries([], (_, done) => saves.push(done));
    skipped.add([['s0', 5, 2]], () => {});
    expect([skipped.has('s0', 5, 2), skipped.has('s0', 5, 3), skipped.isDurable(['s0', 5, 2])]).to.eql([
      true,
      false,
      false,
    ]);
    saves[0]?.();
    expect(skipped.isDurable(['s0', 5, 2])).to.equal(true);
  });

  it('evicts the oldest entry of the Raft group with the most entries when full, and does not add that entry back', () => {
    const fullList = Array.from({ length: SKIPPED_ENTRIES_MAX }, (_, i): SkippedEntry => ['s0', i + 1, 1]);
    const skipped = new SkippedEntries(fullList, (_, done) => done());
    expect(skipped.add([['s1', 1, 1]], () => {})).to.have.length(1);
    expect(skipped.add(fullList, () => {})).to.deep.equal([]);
    expect([skipped.has('s0', 1, 1), skipped.has('s0', 2, 1), skipped.has('s1', 1, 1)]).to.eql([false, true, true]);
  });
});

describe('exception containment', () => {
  it('treats an exception as limited to one replica, unless it comes from the disk or from a Raft invariant', () => {
    const diskError = Object.assign(new Error('read failed'), { code: 'EIO' });
    const runtimeError = Object.assign(new RangeError('offset'), { code: 'ERR_OUT_OF_RANGE' });
    expect([new TypeError(), new BadRow('a row'), runtimeError, undefined].every(isConfinedToReplica)).to.equal(true);
    expect(
      [diskError, new StorageError('ROT', 'base', 0, 'bad'), new InvariantError()].some(isConfinedToReplica),
    ).to.equal(false);
  });
});

describe('integrity problems reported by `health`', () => {
  const stopped: ReplicaStop = { cause: 'entry', index: 9, term: 1, operation: 'queue.ack', error: 'a bug' };
  const problemsOf = (...states: readonly Partial<GroupState>[]) =>
    integrityProblems(
      's3',
      states.map((state, i) => ({ id: `n${i + 1}`, state: state as GroupState })),
    ).map(({ description }) => ({ description: String(description) }));

  it('suggests `skip` only if every replica is stopped because of a log entry', () => {
    expect(problemsOf({ stopped }, { stopped })[0]?.description).to.contain('`skip s3 9`');
    expect(problemsOf({ stopped }, {})[0]?.description).to.equal(
      's3 is stopped on n1: entry 9 (queue.ack) threw "a bug"; a rebuild is pending',
    );
    expect(problemsOf({ stopped: { ...stopped, cause: 'rows' } })[0]?.description).not.to.contain('skip');
  });

  it('suggests starting a replica that is down, instead of `skip`', () => {
    const voters = ['n1', 'n2', 'n3'];
    expect(problemsOf({ stopped, voters }, { stopped, voters })[0]?.description).to.match(/"a bug"; start n3 first$/);
  });

  it("suggests a leadership transfer only if the leader's state differs from the majority", () => {
    const differs = { index: 9, nodes: ['n1'], majority: ['n2', 'n3'], tables: ['messages'] };
    expect(problemsOf({ role: 'leader' }, { differs })[0]?.description).to.contain('`transfer n2 --group s3`');
    expect(problemsOf({}, { differs, role: 'leader' })[0]?.description).not.to.contain('transfer');
  });
});
