/** Tests drill results: each guarantee is reported as violated if the responses that clients received violate it. */
import { readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import type { Queue } from '../../../../../protocol/client/index.js';
import type { CallOptions } from '../../../../../protocol/client/session/types.js';
import type { Cluster } from '../../../../../protocol/client/types.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { resolveConfigFile } from '../../../../../tui/supervisor/locate.js';
import { formatJunit } from '../../../../../tui/tools/batch/junit.js';
import { readBatch } from '../../../../../tui/tools/batch/read.js';
import { checkHistory, isUpheld, type LoadCall, type LoadOperation } from '../../../../../tui/tools/drill/checker.js';
import type { FaultReport } from '../../../../../tui/tools/drill/fault-witness.js';
import { DrillLoad } from '../../../../../tui/tools/drill/load.js';
import {
  type DrillResult,
  formatDrillJson,
  formatDrillText,
  hasPassed,
  listFailures,
  toJunitSuite,
} from '../../../../../tui/tools/drill/report.js';
import { stub } from '../../../../support/stub.js';

/** Builds a successful call that starts at `started_ms` and returns `value` 1 ms later. */
function completedCall(
  verb: LoadOperation,
  started_ms: number,
  value: number | null,
  overrides: Partial<LoadCall> = {},
): LoadCall {
  return {
    verb,
    started_ms,
    completed_ms: started_ms + 1,
    outcome: 'done',
    code: '',
    value,
    isRetry: false,
    ...overrides,
  };
}

const UNKNOWN_OUTCOME = { outcome: 'unknown', code: 'TIMEOUT' } as const;

/** A history without violations: two messages, two lock holders and two written values. */
const VALID_HISTORY: readonly LoadCall[] = [
  completedCall('produce', 0, 1),
  completedCall('produce', 10, 2),
  completedCall('dequeue', 20, 1),
  completedCall('dequeue', 30, 2),
  completedCall('dequeue', 40, null),
  completedCall('acquire', 0, 7),
  completedCall('acquire', 10, 9),
  completedCall('write', 0, 1),
  completedCall('read', 10, 1),
  completedCall('write', 20, 2),
  completedCall('read', 30, 2),
];

/** Returns the violations in `calls`, keyed by guarantee. */
function violationsOf(calls: readonly LoadCall[]): Record<string, readonly string[]> {
  const { promises } = checkHistory(calls, 0, 100);
  return Object.fromEntries(promises.filter((item) => !isUpheld(item)).map((item) => [item.promise, item.broken]));
}

describe('drill checker', () => {
  it('reports no violations for a correct history', () => {
    expect(violationsOf(VALID_HISTORY)).to.deep.equal({});
  });

  it('reports a message that was acknowledged but never delivered', () => {
    expect(violationsOf([...VALID_HISTORY, completedCall('produce', 50, 3)])).to.deep.equal({
      'nothing lost': ['message 3 was acknowledged but never delivered'],
    });
  });

  it('does not report a message as lost if a timed-out dequeue may have taken it, or its produce timed out', () => {
    const timedOutDequeue = completedCall('dequeue', 60, null, UNKNOWN_OUTCOME);
    expect(violationsOf([...VALID_HISTORY, completedCall('produce', 50, 3), timedOutDequeue])).to.deep.equal({});
    expect(violationsOf([...VALID_HISTORY, completedCall('produce', 50, 3, UNKNOWN_OUTCOME)])).to.deep.equal({});
    expect(
      violationsOf([
        ...VALID_HISTORY,
        completedCall('produce', 50, 3),
        completedCall('produce', 50, 4),
        timedOutDequeue,
      ]),
    ).to.have.key('nothing lost');
  });

  it('reports an undelivered message as unverifiable if the cluster was unavailable at the end', () => {
    const timedOutDequeue = completedCall('dequeue', 60, null, UNKNOWN_OUTCOME);
    const { promises } = checkHistory(
      [...VALID_HISTORY, completedCall('produce', 50, 3), timedOutDequeue],
      0,
      100,
      false,
    );
    expect(promises.filter((item) => !isUpheld(item))).to.deep.equal([
      {
        promise: 'nothing lost',
        checked: 3,
        broken: ['cannot verify 1 message: the cluster was unavailable at the end of the drill, and may still have it'],
        broken_ms: [100],
      },
    ]);
    expect(checkHistory(VALID_HISTORY, 0, 100, false).promises.every(isUpheld), 'all messages were delivered').to.equal(
      true,
    );
  });

  it('reports a message that was delivered twice', () => {
    expect(violationsOf([...VALID_HISTORY, completedCall('dequeue', 50, 1)])).to.deep.equal({
      'nothing doubled': ['message 1 was delivered twice'],
    });
  });

  it('reports a fencing token that is lower than an earlier token, or issued twice', () => {
    expect(violationsOf([...VALID_HISTORY, completedCall('acquire', 50, 8)])).to.deep.equal({
      'tokens rising': ['fencing token 8 was issued after token 9'],
    });
    expect(violationsOf([...VALID_HISTORY, completedCall('acquire', 50, 9)])).to.deep.equal({
      'tokens rising': ['fencing token 9 was issued twice'],
    });
  });

  it('accepts fencing tokens in any order for concurrent acquires', () => {
    const concurrent = [
      completedCall('acquire', 50, 12, { completed_ms: 60 }),
      completedCall('acquire', 51, 11, { completed_ms: 70 }),
    ];
    expect(violationsOf([...VALID_HISTORY, ...concurrent])).to.deep.equal({});
  });

  it('reports a stale read after a newer value was acknowledged or read', () => {
    expect(violationsOf([...VALID_HISTORY, completedCall('read', 50, 1)])).to.deep.equal({
      'no stale read': ['a read returned value 1 after value 2 had been written'],
    });
    const unseen = completedCall('write', 40, 3, UNKNOWN_OUTCOME);
    const seen = [
      completedCall('write', 45, 4, { completed_ms: 90 }),
      completedCall('read', 50, 4),
      completedCall('read', 60, 2),
    ];
    expect(violationsOf([...VALID_HISTORY, unseen, ...seen])).to.have.key('no stale read');
    expect(violationsOf([...VALID_HISTORY, completedCall('read', 50, null)])).to.deep.equal({
      'no stale read': ['a read returned nothing after value 2 had been written'],
    });
  });

  it('allows a write with an unknown outcome to take effect late', () => {
    const calls = [
      ...VALID_HISTORY,
      completedCall('write', 40, 3, UNKNOWN_OUTCOME),
      completedCall('write', 50, 4),
      completedCall('read', 60, 3),
    ];
    expect(violationsOf(calls)).to.deep.equal({});
  });

  it('fails a guarantee for which no responses were checked', () => {
    expect(Object.keys(violationsOf([]))).to.deep.equal([
      'nothing lost',
      'nothing doubled',
      'tokens rising',
      'no stale read',
    ]);
  });

  it('measures the longest outage for each kind of call, including an outage that lasts until the end', () => {
    const calls = [
      ...[0, 10, 70, 80].map((at) => completedCall('read', at, null)),
      completedCall('read', 30, null, UNKNOWN_OUTCOME),
      completedCall('write', 10, 1),
    ];
    const { outages, failed, errors } = checkHistory(calls, 0, 100);
    const outageOf = (verb: LoadOperation) => outages.find((item) => item.verb === verb);
    expect(outageOf('read')).to.deep.equal({ verb: 'read', from_ms: 11, ms: 60 });
    expect(outageOf('write')).to.deep.equal({ verb: 'write', from_ms: 11, ms: 89 });
    expect(outages[0]?.ms, 'a kind of call that never succeeded').to.equal(100);
    expect([failed, errors]).to.deep.equal([1, { TIMEOUT: 1 }]);
  });
});

describe('drill workload', () => {
  it('stops even if the cluster is unavailable, and reports that the queue was not drained', async () => {
    let isAvailable = true;
    const respond = async <T>(value: T): Promise<T> => {
      if (!isAvailable) throw new ConcordError('NO_LEADER', 'no leader');
      return value;
    };
    // If the cluster is unavailable, the dequeue blocks until its caller aborts it.
    const dequeue = ({ signal }: CallOptions = {}) =>
      isAvailable
        ? Promise.resolve(undefined)
        : new Promise<never>((_, reject) => {
            const cancelled = () => reject(new ConcordError('CANCELLED', 'cancelled'));
            if (signal?.aborted) cancelled();
            signal?.addEventListener('abort', cancelled);
          });
    const cluster = stub<Cluster>({
      members: [],
      queue: <Job, Result>() => stub<Queue<Job, Result>>({ dequeue, produce: () => respond(stub()) }),
      cache: () => stub({ set: () => respond(stub()), get: <V>() => respond(0 as V), delete: () => respond(stub()) }),
      lock: () => stub({ acquire: () => respond(stub({ token: 1, release: () => respond(undefined) })) }),
    });
    const clock = { now: () => 0, sleep: () => new Promise<void>((resolve) => setImmediate(resolve)) };
    const load = new DrillLoad(
      [cluster],
      { allowedOutage_ms: 1000, cacheDurability: 'memory', messageBytes: 0 },
      clock,
    );
    await load.start();
    isAvailable = false;
    expect(await load.stop(new AbortController().signal)).to.equal(false);
  });
});

describe('drill report', () => {
  const result: DrillResult = {
    ...checkHistory(VALID_HISTORY, 0, 100),
    ...{ drill: 'leader-killed', file: 'd.yaml', ms: 12_345, allowed_ms: 5000, steps: 4, missed: [], missed_ms: [] },
    ...{ not_run: 0, apps: [], faults: [], undone: [], not_undone: [] },
  };
  const fault: FaultReport = {
    ...{ command: 'kill leader', fault: 'kill', nodes: ['n1'], at_ms: 1500, verified: true, evidence: 'n1 <ended>' },
    ...{ group: 's0', lost_quorums: [], old_leader: 'n1', old_term: 1, new_leader: 'n2', new_term: 2 },
  };

  it('gives the evidence of each fault in the text, the JSON and the JUnit report', () => {
    const verified = { ...result, faults: [fault] };
    expect(formatDrillText(verified)).to.match(/fault 1 +ok +kill leader: n1 <ended>$/m);
    expect(JSON.parse(formatDrillJson(verified)).result).to.deep.include({
      faults: [fault],
      undone: [],
      not_undone: [],
    });
    expect(formatJunit('drills', [toJunitSuite(verified)])).to.include(
      '"fault 1" time="0"><system-out>kill leader: n1 &#60;ended&#62;<',
    );
  });

  it('fails if an app has failed, and shows its last lines and the steps that did not run', () => {
    const app = { name: 'w', problem: 'exited with code 1', at_ms: 7, lines: ['cannot ship'] };
    const crashed = { ...result, not_run: 2, apps: [app] };
    expect(listFailures(crashed)).to.deep.equal([{ at_ms: 7, text: 'app w exited with code 1' }]);
    expect(formatDrillText(crashed)).to.match(/\| cannot ship\nleader-killed: FAILED.*FAIL 4 steps, 2 not run/s);
  });

  it('wraps long evidence at the full width of a narrow terminal', () => {
    const text = formatDrillText({ ...result, faults: [{ ...fault, evidence: 'word '.repeat(20).trim() }] }, '', 70);
    expect(text).to.match(/^ {2}fault 1 {2}ok {3}kill leader:( word){7}\n {4}word( word){12}$/m);
  });

  it('fails if a fault was not verified, and names it as the first failure', () => {
    const unverified = { ...result, faults: [{ ...fault, verified: false }] };
    expect(hasPassed(unverified)).to.equal(false);
    expect(listFailures(unverified)).to.deep.equal([{ at_ms: 1500, text: 'not verified: kill leader' }]);
  });

  it('fails if a fault was not undone, and names the command that undoes it', () => {
    const text = formatDrillText({ ...result, not_undone: [{ problem: 'n1 is down', command: 'start n1' }] });
    expect(text).to.match(/FAILED[\s\S]*cleanup +FAIL n1 is down: run `start n1`$/m);
  });

  it('names the file of the recording after a replay command that does not', () => {
    expect(formatDrillText(result, 'a.recording', 100, 'replay')).to.match(/ replay \(saved as a\.recording\)$/m);
  });

  it('passes only if outages are within the limit, all guarantees hold and all steps succeeded', () => {
    expect(hasPassed(result)).to.equal(true);
    expect(hasPassed({ ...result, allowed_ms: 10 })).to.equal(false);
    expect(hasPassed({ ...result, missed: ['line 3: kill n1: NO_KEEPER'] })).to.equal(false);
    expect(
      hasPassed({ ...result, ...checkHistory([...VALID_HISTORY, completedCall('dequeue', 50, 1)], 0, 100) }),
    ).to.equal(false);
  });

  it('lists each guarantee and its violations in the text report', () => {
    const text = formatDrillText({
      ...result,
      ...checkHistory([...VALID_HISTORY, completedCall('dequeue', 50, 1)], 0, 100),
    });
    expect(text).to.match(/^leader-killed: FAILED, 12\.3 s$/m);
    expect(text).to.match(/nothing doubled +FAIL message 1 was delivered twice$/m);
    expect(text).to.match(/nothing lost +ok +2 responses checked$/m);
  });

  it('names the first failure and its time in the recording', () => {
    expect(
      listFailures({ ...result, ...checkHistory([...VALID_HISTORY, completedCall('dequeue', 50, 1)], 20, 100) }),
    ).to.deep.equal([{ at_ms: 31, text: 'message 1 was delivered twice' }]);
    const missed = { ...result, missed: ['line 3: size: 0'], missed_ms: [2500] };
    expect(formatDrillText(missed, 'a.recording')).to.match(
      /recording +concord replay a\.recording, at 2\.5 s: step failed: line 3: size: 0$/m,
    );
    expect(formatDrillText(result, 'a.recording')).to.match(/recording +concord replay a\.recording$/m);
    expect(formatDrillText(result)).to.not.include('recording');
  });

  it('prints the result as one JSON object', () => {
    const { command, ok, result: json } = JSON.parse(formatDrillJson(result));
    expect([command, ok]).to.deep.equal(['drill d.yaml', true]);
    expect(json).to.deep.include({ drill: 'leader-killed', passed: true, calls: VALID_HISTORY.length });
  });

  it('writes JUnit XML and escapes special characters in names and errors', () => {
    const xml = formatJunit('drills', [
      toJunitSuite({ ...result, allowed_ms: 10 }),
      { name: 'a<b', ms: 0, cases: [{ name: 'played', outcome: 'error', message: 'no "n1"\n\u0007' }] },
    ]);
    expect(xml).to.include('<testsuite name="leader-killed" tests="6" failures="1" errors="0" time="12.345">');
    expect(xml).to.include('<testsuite name="a&#60;b" tests="1" failures="0" errors="1" time="0">');
    expect(xml).to.include('<error message="no &#34;n1&#34;&#10;\uFFFD"/>');
  });
});

describe('bundled drills', () => {
  const directory = join(dirname(resolveConfigFile(null)), 'drills');
  for (const name of readdirSync(directory).filter((name) => name.endsWith('.yaml')))
    it(`parses ${name} without errors, with a temporary cluster as its target`, () => {
      expect(readBatch(join(directory, name), { set: new Map() }).target.kind).to.equal('temp');
    });
});
