/** Tests the text descriptions of log entries, which must be one short line without terminal control characters. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  decodeEntry,
  encodeBootstrapEntry,
  encodeCommandEntry,
  encodeExpireEntry,
  encodeFirstCommandEntry,
  encodePlaceEntry,
  encodeRemovalEntry,
  encodeShardsSettledEntry,
  encodeSweepEntry,
  encodeTickEntry,
  encodeTimestampEntry,
  encodeTokenFloorEntry,
} from '../../../../node/engine/log-entries.js';
import { explainEntry } from '../../../../node/state-machine/explain.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import { HELD_LINE_STATE, TAKE_MODE } from '../../../../protocol/schema/services/cache.js';
import { testMember } from '../../../support/services/cluster-map-fixture.js';
import { anyEntry } from '../../../support/services/entry-arbitraries.js';
import { commandEnvelope, encodedValue } from '../../../support/services/test-replica.js';

const SESSION_A = 11;
const SESSION_B = 12;

describe('log entry descriptions', () => {
  const describeEntry = (entry: Buffer): [string, number, string] => {
    const { kind, session, command } = explainEntry(entry);
    return [kind, session, command];
  };
  const describeEnqueue = (value: unknown): string =>
    describeEntry(encodeCommandEntry(commandEnvelope('s0', SESSION_A, 1, 'queue.enqueue', [encode(value)])))[2];

  const record = [encode(1), 2, 0, []];
  for (const [operation, argument, command, summary] of [
    ['line.take', [3, 0], 'take k X', 'cache requests k to write it (exclusive)'],
    ['line.take', [2, 0], 'take k E', 'cache requests k to read it'],
    ['line.give', [['k', 1, 0, 0, null]], 'give k, keep I', 'cache drops its clean copy of k'],
    ['line.give', [['k', 1, 0, 0, record]], 'give k, keep I', 'cache writes back k and drops its copy'],
    ['line.give', [['k', 1, 1, 0, record]], 'give k, keep S', 'cache writes back k and keeps it shared'],
    ['lane.void', [], 'void command 20', "cancel the session's command 20, unless it has finished"],
    ['lock.convert', [1, 'k', 1, 0, 0], 'convert k s (owner 1)', 'convert k shared (owner 1)'],
  ] as const)
    it(`summarizes \`${command}\` as \`${summary}\`, and keeps the released text`, () => {
      const envelope = commandEnvelope('s0', SESSION_A, 20, operation, argument as never, { name: 'k' });
      expect(explainEntry(encodeCommandEntry(envelope))).to.include({ command, summary });
    });

  it('describes basic queue, session and lane commands', () => {
    expect(
      describeEntry(encodeCommandEntry(commandEnvelope('s0', SESSION_A, 1, 'queue.enqueue', [encodedValue(5)]))),
    ).to.deep.equal(['command', SESSION_A, 'enqueue(5)']);
    expect(
      describeEntry(encodeFirstCommandEntry(9, commandEnvelope('s0', SESSION_A, 1, 'queue.dequeue', [0]))),
    ).to.deep.equal(['command', SESSION_A, 'dequeue']);
    expect(describeEntry(encodeCommandEntry(commandEnvelope('s0', SESSION_A, 2, 'queue.dequeue', [1500])))[2]).to.equal(
      'dequeue --wait 1500ms',
    );
    expect(
      describeEntry(encodeCommandEntry(commandEnvelope('s0', SESSION_A, 2, 'queue.dequeue', [120_000])))[2],
    ).to.equal('dequeue --wait 2m');
    expect(
      describeEntry(encodeCommandEntry(commandEnvelope('c', 0, 0, 'session.open', ['cli-1', 10_000]))),
    ).to.deep.equal(['command', 0, 'open session cli-1 10s']);
    expect(
      describeEntry(encodeCommandEntry(commandEnvelope('c', SESSION_A, 1, 'session.close', [SESSION_B])))[2],
    ).to.equal('close session 12');
    expect(describeEntry(encodeCommandEntry(commandEnvelope('s0', SESSION_A, 3, 'lane.void', [])))[2]).to.equal(
      'void command 3',
    );
    expect(
      describeEntry(encodeCommandEntry(commandEnvelope('s0', SESSION_A, 3, 'lane.confirm', [[1, 2]])))[2],
    ).to.equal('confirm 1 2');
  });

  it('describes work queue commands in CLI syntax', () => {
    const describeCommand = <N extends OperationName>(operation: N, argument: ArgumentOf<N>, name = 'jobs') =>
      describeEntry(encodeCommandEntry(commandEnvelope('s0', SESSION_A, 1, operation, argument, { name })))[2];
    const job = encodedValue({ id: 7 });
    expect(describeCommand('queue.produce', [[[job, 0, 4, '', 0]], 0])).to.equal('jobs: produce {"id":7}');
    expect(describeCommand('queue.produce', [[[job, 5000, 9, 'a', 60_000]], 0], '')).to.equal(
      'produce {"id":7} --priority 9 --dedup a --delay 5s --expire 1m',
    );
    expect(describeCommand('queue.consume', [10, 20_000, 0, true])).to.equal(
      'jobs: consume --n 10 --wait 20s --auto-ack',
    );
    expect(describeCommand('queue.ack', [[[42, 1]], [['done', job, 0, 4]]])).to.equal(
      'jobs: ack 42.1 --produce done {"id":7}',
    );
    expect(describeCommand('queue.nack', [42, 1, null, true])).to.equal('jobs: nack 42.1 --release');
    expect(describeCommand('queue.extend', [42, 1, 30_000])).to.equal('jobs: extend 42.1 30s');
    expect(describeCommand('queue.reject', [42, 1, 'no such id'])).to.equal('jobs: reject 42.1 "no such id"');
    expect(describeCommand('queue.set', [3, null, 60_000, null, null])).to.equal(
      'jobs: set concurrency=3 visibility=1m',
    );
    expect(describeCommand('queue.configure', [[['keep_ms', 60_000]]])).to.equal('jobs: set keep=1m');
    expect(describeCommand('queue.purge', ['gone'] as never)).to.equal('jobs: queue.purge (malformed)');
  });

  it('describes cache commands in the format that their operations declare', () => {
    const describeCommand = <N extends OperationName>(operation: N, argument: ArgumentOf<N>, fence = '') =>
      describeEntry(
        encodeCommandEntry(commandEnvelope('s0', SESSION_A, 2, operation, argument, { name: 'city', fence })),
      )[2];
    expect(describeCommand('line.take', [TAKE_MODE.X, 0])).to.equal('take city X');
    expect(describeCommand('line.give', [['city', 5, HELD_LINE_STATE.S, 0, null]])).to.equal('give city, keep S');
    expect(describeCommand('line.write', [encode('Balikpapan'), 0, null], 'build:5')).to.equal(
      'write city "Balikpapan" --fence build:5',
    );
    expect(describeCommand('line.write', [encode(2), 5000, ['version', 7]])).to.equal(
      'write city 2 --if-version 7 --expire 5s',
    );
    expect(describeCommand('line.write', [encode(2), 0, ['value', encode(1)]])).to.equal('cas city 1 2');
    expect(describeCommand('line.write', [null, 0, null])).to.equal('del city');
    expect(describeCommand('line.write', ['not bytes'] as never)).to.equal('city: line.write (malformed)');
  });

  it('prefixes a command with its queue name, unless the queue is the default queue', () => {
    const describeCommand = (name: string) =>
      describeEntry(
        encodeCommandEntry(commandEnvelope('s0', SESSION_A, 2, 'queue.dequeue', [0], { name, fence: 'deploy:5' })),
      )[2];
    expect(['', 'default', 'jobs', 'a\u001b[2J'].map(describeCommand)).to.deep.equal([
      'dequeue --fence deploy:5',
      'dequeue --fence deploy:5',
      'jobs: dequeue --fence deploy:5',
      'a\ufffd[2J: dequeue --fence deploy:5',
    ]);
  });

  it("shows a command's fencing token", () => {
    const describeFenced = (name: 'queue.dequeue' | 'queue.size', argument: [number] | [], fence: string) =>
      describeEntry(encodeCommandEntry(commandEnvelope('s0', SESSION_A, 2, name, argument as [], { fence })))[2];
    expect(describeFenced('queue.size', [], 'deploy:5')).to.equal('queue.size --fence deploy:5');
    expect(describeFenced('queue.dequeue', [1000], 'a\u001b[2J:5')).to.equal('dequeue --wait 1s --fence a\ufffd[2J:5');
  });

  it('describes lock and semaphore commands in CLI syntax, with their owner', () => {
    const describeCommand = <N extends OperationName>(name: N, argument: ArgumentOf<N>): string =>
      describeEntry(encodeCommandEntry(commandEnvelope('c', SESSION_A, 1, name, argument)))[2];
    expect(describeCommand('lock.acquire', [3, [['red', 3]], 30_000, 0, 0, 0, ''])).to.equal(
      'acquire red --mode x --wait 30s (owner 3)',
    );
    expect(
      describeCommand('lock.acquire', [
        3,
        [
          ['red', 3],
          ['blue', 1],
        ],
        0,
        5000,
        500,
        7,
        'why',
      ]),
    ).to.equal('try red blue --mode x,s --hold 5s --delay 500ms --note why (owner 3)');
    expect(describeCommand('lock.release', [3, 'red', 0, 0])).to.equal('release red (owner 3)');
    expect(describeCommand('lock.release', [3, 'red', 118, 2])).to.equal('release red --token 118 x2 (owner 3)');
    expect(describeCommand('lock.convert', [3, 'red', 2, 1000, 0])).to.equal('convert red u --wait 1s (owner 3)');
    expect(describeCommand('lock.revoke', ['red', 10_000])).to.equal('revoke red --after 10s');
    expect(describeCommand('lock.revoke', ['red', 0])).to.equal('revoke red');
    expect(describeCommand('lock.news', [5, 60_000])).to.equal('lock events after 5 --wait 1m');
    expect(describeCommand('lock.find', ['red'])).to.equal('lock red');
    expect(describeCommand('lock.list', ['r*', 0, 9])).to.equal('locks r*');
    expect(describeCommand('lock.list', ['r*', SESSION_B, 9])).to.equal('locks r* of 12');
    expect(describeCommand('lock.waits', [9])).to.equal('waits');
    expect(describeCommand('lock.fence', ['red', 118])).to.equal('fence red:118');
    expect(describeCommand('sem.set', ['pool', 3])).to.equal('sem pool set 3');
    expect(describeCommand('sem.acquire', [3, 'pool', 2, 1000])).to.equal('sem pool acquire 2 --wait 1s (owner 3)');
    expect(describeCommand('sem.release', [3, 'pool', 2])).to.equal('sem pool release 2 (owner 3)');
    expect(describeCommand('sem.find', ['pool'])).to.equal('sem pool');
    for (const name of Object.keys(OPERATIONS) as OperationName[]) {
      if (!/^(lock|sem)\./.test(name)) continue;
      expect(describeCommand(name, ['?', '?', '?', '?', '?', '?', '?', '?'] as never), name).to.equal(
        `${name} (malformed)`,
      );
    }
  });

  it('describes member joins and leaves', () => {
    const describeCommand = <N extends OperationName>(name: N, argument: ArgumentOf<N>): string =>
      describeEntry(encodeCommandEntry(commandEnvelope('c', SESSION_A, 1, name, argument)))[2];
    expect(describeCommand('member.join', ['n4', '127.0.0.1:7104', 'a4'])).to.equal('join n4 at 127.0.0.1:7104');
    expect(describeCommand('member.leave', ['n4'])).to.equal('leave n4');
    expect(describeCommand('member.leave', [4] as never)).to.equal('member.leave (malformed)');
    expect(describeCommand('shard.map', [])).to.equal('shard.map');
  });

  it('describes the entries that a leader proposes without a client, such as sweeps and ticks', () => {
    expect(describeEntry(encodeSweepEntry(50, [SESSION_A, SESSION_B]))).to.deep.equal([
      'sweep',
      0,
      'sweep 2 sessions ended by 50',
    ]);
    expect(describeEntry(encodeExpireEntry([SESSION_A]))).to.deep.equal(['expire', 0, 'expire 1 session: 11']);
    expect(describeEntry(encodeTickEntry())).to.deep.equal(['tick', 0, 'tick']);
    expect(describeEntry(encodeTokenFloorEntry(50))).to.deep.equal([
      'fences',
      0,
      'fencing tokens below 50 are no longer held',
    ]);
    const timestamps = [1_700_000_000_000, 0, Number.MAX_SAFE_INTEGER].map(
      (wall) => describeEntry(encodeTimestampEntry(wall, false))[2],
    );
    expect(timestamps).to.deep.equal(['date 2023-11-14T22:13:20.000Z', 'date unknown', 'date 9007199254740991']);
    expect(describeEntry(encodeBootstrapEntry('test#1', 32, 3, [testMember('n1'), testMember('n2')]))).to.deep.equal([
      'found',
      0,
      'bootstrap 32 shards on n1 n2',
    ]);
    const moves = [
      ['s3', 1, ['n1', 'n4'], 'n4'],
      ['s4', 1, ['n1'], ''],
    ] as const;
    expect(describeEntry(encodePlaceEntry(moves))).to.deep.equal(['place', 0, 'place s3 on n1 n4 led by n4, s4 on n1']);
    expect(describeEntry(encodeShardsSettledEntry([['s3', 2]]))).to.deep.equal(['settled', 0, 'settled s3']);
    expect(describeEntry(encodeRemovalEntry([['n3', 7]]))).to.deep.equal(['gone', 0, 'removed n3']);
    expect(describeEntry(Buffer.from([200]))).to.deep.equal(['unknown', 0, 'unknown entry of kind 200']);
  });

  it('shows values in CLI syntax, and truncates long values', () => {
    expect(describeEnqueue('resize:17')).to.equal('enqueue("resize:17")');
    expect(describeEnqueue({ a: [1, Buffer.from([0, 255])] })).to.equal('enqueue({"a":[1,"hex:00ff"]})');
    expect([...describeEnqueue('x'.repeat(500))].length).to.equal(80);
    expect(describeEnqueue('x'.repeat(5000))).to.equal('enqueue(5003 bytes)');
    expect(
      describeEntry(encodeCommandEntry(commandEnvelope('s0', SESSION_A, 1, 'queue.enqueue', [Buffer.from([0xc1])])))[2],
    ).to.equal('enqueue(hex:c1)');
  });

  it('removes control and invisible characters from values', () => {
    expect(describeEnqueue('\u001b[2J\u202e\u2066\u0085')).to.not.match(/[\p{Cc}\p{Cf}]/u);
  });

  it('decodes each kind of entry to the fields that were encoded', () => {
    const envelope = commandEnvelope('s0', SESSION_A, 1, 'queue.dequeue', [0]);
    expect(decodeEntry(encodeFirstCommandEntry(2 ** 47, envelope))).to.deep.include({
      kind: 'firstCommand',
      openAtIndex: 2 ** 47,
    });
    expect(decodeEntry(encodeTokenFloorEntry(2 ** 40))).to.deep.equal({ kind: 'fences', floor: 2 ** 40 });
    expect(decodeEntry(encodeSweepEntry(7, [1, 2]))).to.deep.equal({ kind: 'sweep', horizon: 7, sessions: [1, 2] });
    expect(decodeEntry(encodeExpireEntry([1, 2]))).to.deep.equal({ kind: 'expire', sessions: [1, 2] });
    const members = [testMember('n1')];
    expect(decodeEntry(encodeBootstrapEntry('test#1', 4, 3, members))).to.deep.equal({
      kind: 'found',
      cluster: 'test#1',
      shards: 4,
      copies: 3,
      members,
    });
    expect(decodeEntry(encodePlaceEntry([['s1', 2, ['n1'], '']]))).to.deep.equal({
      kind: 'place',
      moves: [['s1', 2, ['n1'], '']],
    });
    expect(decodeEntry(encodeShardsSettledEntry([['s1', 2]]))).to.deep.equal({ kind: 'settled', shards: [['s1', 2]] });
    expect(decodeEntry(encodeRemovalEntry([['n1', 2]]))).to.deep.equal({ kind: 'gone', members: [['n1', 2]] });
    expect(decodeEntry(encodeTickEntry())).to.deep.equal({ kind: 'tick' });
  });

  it('returns short, printable text for arbitrary bytes', async () => {
    await fc.assert(
      fc.property(fc.oneof(anyEntry('c'), anyEntry('s0')), (entry) => {
        const { command: text, bytes: length } = explainEntry(entry);
        expect([...text].length).to.be.within(1, 80);
        expect(text).to.not.match(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Cs}]/u);
        expect(length).to.equal(entry.length);
      }),
      { numRuns: 1000 },
    );
  });
});
