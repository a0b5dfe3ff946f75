/** Tests that a node responds to every admin request, whether the data comes from memory or from disk. */
import { expect } from 'chai';
import { encodeFirstCommandEntry, encodeTickEntry } from '../../../../node/engine/log-entries.js';
import { toProposal } from '../../../../node/replication/replicas/replica.js';
import { AdminHandler } from '../../../../node/requests/admin.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { GroupsFixture, RecordingClient } from '../../../support/node/groups-fixture.js';
import { commandEnvelope } from '../../../support/services/test-replica.js';
import { stub } from '../../../support/stub.js';

interface ListedLogEntry {
  readonly index: number;
  readonly term: number;
  readonly kind: string;
  readonly session: number | null;
  readonly command: string;
  readonly bytes: number;
  readonly on: string[];
  readonly deduplicated: boolean;
}

describe('admin requests', () => {
  let fixture: GroupsFixture;
  let client: RecordingClient;
  let adminByNode: Map<string, AdminHandler>;
  let diskReads: number;
  /** First indexes of the entry batches whose disk read fails, as if the Raft log had just compacted them. */
  let compactedIndexes: Set<number>;
  let checkpoint: number;
  let correlation: number;

  function startCluster(ids: readonly string[], log_cache_bytes_max?: number): void {
    fixture = new GroupsFixture(ids, log_cache_bytes_max === undefined ? {} : { log_cache_bytes_max });
    adminByNode = new Map(ids.map((self) => [self, createAdmin(self)]));
    fixture.onIteration = () => {
      for (const handler of adminByNode.values()) handler.checkTransfers(fixture.now);
    };
    client = new RecordingClient();
    diskReads = 0;
    compactedIndexes = new Set();
    checkpoint = 0;
    correlation = 0;
    fixture.makeLeader('n1', 's0');
    fixture.makeLeader('n1', 'c');
  }

  function createAdmin(self: string): AdminHandler {
    return new AdminHandler({
      handleInvitation: () => {},
      handleCertificate: () => {},
      reportQuorum: () => ({ contacts: [], views: [] }),
      readMessages: () => stub(),
      handleBackup: () => {},
      handleAdvance: () => {},
      pruneTokens: () => {},
      compareReplicas: () => {},
      skip: () => {},
      reportException: (_, error) => {
        throw error;
      },
      self,
      now: () => fixture.now,
      replica: (group) => fixture.node(self).replica(group),
      notLeaderError: (replica) => fixture.notLeaderError(replica),
      loadBatch: (run, done) => {
        diskReads++;
        done(compactedIndexes.has(run.first) ? null : (run.location as Buffer));
      },
      checkpointIndex: () => checkpoint,
      status: () => ({ node: self }),
      listLogins: () => {},
      listSessions: () => ['rows'],
      metrics: (pattern) => [[`metric ${pattern}`, {}, 1]],
      describePlacement: (name) => ({ name }),
      handleCache: (word, argument, _, done) => done({ word, ...argument }),
      compactor: { start() {}, state: null, readReport: () => null },
      handleFiles: () => {
        throw new Error('unexpected admin request for files');
      },
      wake: () => {},
    });
  }

  beforeEach(() => startCluster(['n1', 'n2', 'n3']));

  function sendRequest(
    requestName: string,
    argument: unknown = null,
    options: { node?: string; deadline_ms?: number } = {},
  ): number {
    const { node = 'n1', deadline_ms = 1000 } = options;
    adminByNode
      .get(node)
      ?.handle(client, { kind: 'admin', correlation: ++correlation, deadline_ms, word: requestName, argument });
    fixture.runUntilIdle();
    return correlation;
  }

  function responseTo(requestId: number): unknown {
    return client.outcomes[requestId];
  }

  function errorTextOf(requestId: number): string {
    const failure = client.failure(requestId);
    return `${failure?.code}: ${failure?.message}`;
  }

  it('rejects an unknown request or an invalid argument, and states the reason', () => {
    expect(errorTextOf(sendRequest('dance'))).to.equal('UNKNOWN_COMMAND: unknown admin request dance');
    expect(errorTextOf(sendRequest('log', { group: 's9', count: 1 }))).to.equal(
      'NO_SUCH_GROUP: this node has no Raft group s9',
    );
    for (const argument of [null, 7, [], { group: 's0' }, { group: 's0', count: -1 }, { group: 5, count: 1 }])
      expect(errorTextOf(sendRequest('log', argument)), JSON.stringify(argument)).to.match(/^INVALID: log: /);
    expect(errorTextOf(sendRequest('transfer', { group: 's0' }))).to.match(/^INVALID: transfer: /);
  });

  it('serves `status` on any node, but `sessions` only on the leader of the coordination group', () => {
    expect(responseTo(sendRequest('status', null, { node: 'n2' }))).to.deep.equal({ node: 'n2' });
    expect(responseTo(sendRequest('sessions'))).to.deep.equal(['rows']);
    expect(responseTo(sendRequest('sessions', null, { node: 'n2' }))).to.equal('NOT_LEADER');
  });

  it('accepts a queue name for `ring`, and reports all members if no name is given', () => {
    expect(responseTo(sendRequest('ring', { name: 'jobs' }, { node: 'n3' }))).to.deep.equal({ name: 'jobs' });
    expect(responseTo(sendRequest('ring'))).to.deep.equal({ name: '' });
    expect(errorTextOf(sendRequest('ring', { name: 5 }))).to.match(/^INVALID: ring: /);
  });

  it('accepts a pattern for `metrics`, and defaults to all metrics', () => {
    expect(responseTo(sendRequest('metrics', { pattern: 'disk_*' }, { node: 'n3' }))).to.deep.equal([
      ['metric disk_*', {}, 1],
    ]);
    expect(responseTo(sendRequest('metrics', {}))).to.deep.equal([['metric ', {}, 1]]);
    expect(responseTo(sendRequest('metrics'))).to.deep.equal([['metric ', {}, 1]]);
    for (const pattern of [7, 'x'.repeat(256), ['a']])
      expect(errorTextOf(sendRequest('metrics', { pattern })), `${pattern}`).to.match(/^INVALID: metrics: /);
  });

  describe('the `log` request', () => {
    let session: number;
    /** Index of the tick entry that precedes the commands. */
    let tickIndex: number;

    function appendEntries(): void {
      // A leader's first batch also logs the time, so only the second tick has a batch of its own.
      for (let i = 0; i < 2; i++) {
        fixture.replica('n1', 's0').propose(toProposal(encodeTickEntry()), null);
        fixture.runUntilIdle();
      }
      tickIndex = fixture.replica('n1', 's0').raft.log.last;
      session = fixture.openSession('n1');
      for (let lane = 1; lane <= 5; lane++) {
        const body = encode('x'.repeat(100 * lane));
        const entry = encodeFirstCommandEntry(session, commandEnvelope('s0', session, lane, 'queue.enqueue', [body]));
        fixture.replica('n1', 's0').propose(toProposal(entry), null);
        fixture.runUntilIdle();
      }
      fixture.advance(200);
    }

    const readLog = (argument: object, node = 'n1') =>
      responseTo(sendRequest('log', { group: 's0', ...argument }, { node })) as ListedLogEntry[];
    /** Returns the indexes of the listed log entries, relative to the term's no-op entry. */
    const listIndexes = (count: number, from?: number) =>
      readLog(from === undefined ? { count } : { count, from: tickIndex + from }).map(({ index }) => index - tickIndex);

    it('marks a retry of a command that has run, but not one whose first attempt was rejected for a gap', () => {
      appendEntries();
      for (const lane of [5, 7, 6, 7]) {
        const envelope = commandEnvelope('s0', session, lane, 'queue.enqueue', [encode(lane)]);
        fixture.replica('n1', 's0').propose(toProposal(encodeFirstCommandEntry(session, envelope)), null);
        fixture.runUntilIdle();
      }
      fixture.advance(200);
      for (const node of ['n1', 'n2'])
        expect(readLog({ count: 5 }, node).map((row) => row.deduplicated)).to.deep.equal([
          false,
          true,
          false,
          false,
          false,
        ]);
    });

    it('lists the last log entries, or the entries from a given index', () => {
      appendEntries();
      expect(listIndexes(6)).to.deep.equal([0, 1, 2, 3, 4, 5]);
      expect(listIndexes(2)).to.deep.equal([4, 5]);
      expect(listIndexes(2, 3)).to.deep.equal([3, 4]);
      expect(listIndexes(9, 5)).to.deep.equal([5]);
      expect(listIndexes(9, 6)).to.deep.equal([]);
      expect(listIndexes(0)).to.deep.equal([]);
      expect(readLog({ count: 1000 })).to.have.length(tickIndex + 5);
      expect(readLog({ count: 1, from: 0 })[0]?.index).to.equal(1);
    });

    it('describes each entry and lists the nodes on which the leader knows it to be durable', () => {
      appendEntries();
      const [first, second] = readLog({ count: 6 });
      const { term } = fixture.replica('n1', 's0').raft;
      expect(first).to.deep.include({
        index: tickIndex,
        term,
        kind: 'tick',
        session: null,
        bytes: 1,
        on: ['n1', 'n2', 'n3'],
      });
      expect(second).to.deep.include({ index: tickIndex + 1, term, kind: 'command', session });
      expect(second?.command).to.contain('enqueue');
      fixture.stalledReplicas.add('n2/s0');
      fixture.replica('n1', 's0').propose(toProposal(Buffer.from([20])), null);
      fixture.runUntilIdle();
      expect(readLog({ count: 1 })[0]?.on).to.deep.equal(['n1', 'n3']);
    });

    it('lists only the follower itself as holding an entry when sent to a follower', () => {
      appendEntries();
      expect(readLog({ count: 1 }, 'n2')[0]?.on).to.deep.equal(['n2']);
    });

    it('reads entries from disk if they are no longer cached in memory', () => {
      appendEntries();
      const fromMemory = readLog({ count: 100 });
      expect(diskReads).to.equal(0);
      startCluster(['n1', 'n2', 'n3'], 0);
      appendEntries();
      const fromDisk = readLog({ count: 100 });
      expect(diskReads).to.be.above(3);
      const summarize = (rows: ListedLogEntry[]) =>
        rows.map(({ index, kind, command, bytes }) => ({ index, kind, command, bytes }));
      expect(summarize(fromDisk)).to.deep.equal(summarize(fromMemory));
    });

    it('reports the compacted entries and the checkpoint that replaces them', () => {
      appendEntries();
      const { raft } = fixture.replica('n1', 's0');
      checkpoint = tickIndex + 3;
      raft.compact(tickIndex + 2, checkpoint);
      const [compactedRow, ...remainingRows] = readLog({ count: 1000 });
      const command = `entries up to ${tickIndex + 2} were compacted; the checkpoint at ${tickIndex + 3} replaces them`;
      expect(compactedRow).to.deep.equal({
        index: tickIndex + 2,
        term: raft.term,
        kind: 'released',
        session: null,
        command,
        bytes: 0,
        on: [],
        summary: command,
        deduplicated: false,
      });
      expect(remainingRows.map(({ index }) => index - tickIndex)).to.deep.equal([3, 4, 5]);
      // A request for a few entries inside the compacted range returns the first entries that still exist.
      expect(listIndexes(2, 1)).to.deep.equal([2, 3, 4]);
      expect(listIndexes(2, 3)).to.deep.equal([3, 4]);
      expect(listIndexes(3)).to.deep.equal([3, 4, 5]);
    });

    it('responds even if entries are compacted while they are being read', () => {
      startCluster(['n1', 'n2', 'n3'], 0);
      appendEntries();
      const { raft } = fixture.replica('n1', 's0');
      for (let index = tickIndex; index <= tickIndex + 2; index++) compactedIndexes.add(index);
      expect(readLog({ count: 6 }).map(({ index, kind }) => [index - tickIndex, kind])).to.deep.equal(
        [3, 4, 5].map((index) => [index, 'command']),
      );
      raft.compact(tickIndex + 2, tickIndex + 2);
      checkpoint = tickIndex + 2;
      expect(readLog({ count: 6 }).map(({ kind }) => kind)).to.deep.equal([
        'released',
        'command',
        'command',
        'command',
      ]);
    });

    it('returns at most 500 entries per response', () => {
      for (let i = 0; i < 600; i++) fixture.replica('n1', 's0').propose(toProposal(Buffer.from([20])), null);
      fixture.runUntilIdle();
      const rows = readLog({ count: 2 ** 40 });
      expect([rows.length, rows.at(-1)?.index]).to.deep.equal([500, fixture.replica('n1', 's0').raft.log.last]);
    });
  });

  describe('the `transfer` request', () => {
    const transfer = (to: string, options: { node?: string; deadline_ms?: number; group?: string } = {}) =>
      sendRequest('transfer', { group: options.group ?? 's0', to }, options);

    it('responds once the target is leader, and transfers leadership of only the named Raft group', () => {
      const term = fixture.replica('n1', 's0').raft.term;
      const requestId = transfer('n2');
      expect(responseTo(requestId)).to.deep.equal({ group: 's0', from: 'n1', to: 'n2', term: term + 1 });
      expect(fixture.replica('n2', 's0').raft.isLeader).to.equal(true);
      expect(fixture.replica('n1', 'c').raft.isLeader).to.equal(true);
    });

    it('rejects a request to a follower, a target that is the leader or unknown, and a concurrent transfer', () => {
      expect(errorTextOf(transfer('n2', { node: 'n2' }))).to.match(/^NOT_LEADER: n1/);
      expect(errorTextOf(transfer('n1'))).to.match(/^ALREADY: n1/);
      expect(errorTextOf(transfer('n9'))).to.match(/^TRANSFER_FAILED: n9 cannot lead s0 now/);
      expect(errorTextOf(transfer('n2', { group: 's9' }))).to.match(/^NO_SUCH_GROUP/);
      fixture.unreachableReplicas.add('n2/s0');
      const first = transfer('n2');
      expect(errorTextOf(transfer('n3'))).to.match(/^TRANSFER_FAILED/);
      expect(responseTo(first)).to.equal(undefined);
    });

    it('fails if the target does not become leader in time, and the old leader keeps leading', () => {
      fixture.unreachableReplicas.add('n2/s0');
      const requestId = transfer('n2', { deadline_ms: 300 });
      expect(adminByNode.get('n1')?.deadline()).to.equal(fixture.now + 300);
      fixture.advance(290);
      expect(responseTo(requestId)).to.equal(undefined);
      fixture.advance(20);
      expect(errorTextOf(requestId)).to.match(/^TRANSFER_FAILED: n2 did not become leader of s0 in time/);
      expect(adminByNode.get('n1')?.deadline()).to.equal(Number.POSITIVE_INFINITY);
      fixture.advance(1000);
      expect(fixture.replica('n1', 's0').raft.isLeader).to.equal(true);
    });

    it('fails after the maximum duration of a leadership transfer, even if the client deadline is longer', () => {
      fixture.unreachableReplicas.add('n2/s0');
      const requestId = transfer('n2', { deadline_ms: 4_000_000_000 });
      fixture.advance(10_000);
      expect(responseTo(requestId)).to.equal('TRANSFER_FAILED');
    });
  });
});
