/** Tests that `health`, `status`, `remove` and the TUI count the copies of files. */
import { expect } from 'chai';
import { computeTolerance } from '../../../../protocol/schema/failure-tolerance.js';
import type { FileCensus, FileCopiesState, LackingFiles, NodeState } from '../../../../protocol/schema/node-state.js';
import {
  canFilesBlockRemoval,
  countAbandonedFiles,
  findAbsentHolderObstacle,
  findFileObstacle,
  findLastCopyObstacle,
} from '../../../../tui/commands/definitions/cluster/removal-obstacles.js';
import { formatToleranceLines } from '../../../../tui/commands/definitions/cluster/tolerance-text.js';
import type { ClusterStatus } from '../../../../tui/health/cluster-status.js';
import { findUncheckedMembers } from '../../../../tui/health/file-copies.js';
import { describeProblems } from '../../../../tui/health/problems.js';
import { groupState, nodeState } from '../../../support/tui/command-fakes.js';
import { healthyEvents } from '../../../support/tui/fake-cluster.js';
import { RenderedScreen } from '../../../support/tui/rendered-screen.js';

const IDS = ['n1', 'n2', 'n3'];
const AMOUNT = { files: 58, versions: 58, bytes: 61e6 };
const FETCHING: LackingFiles = { ...AMOUNT, obstacle: null };

/** Each argument lists the holders of 58 files. */
function censusOf(...holders: string[]): FileCensus {
  return { groups: holders.map((on) => ({ on: on.split(' ').filter(Boolean), ...AMOUNT })), unlisted: null };
}

function copies(census: FileCensus | null, own: Partial<FileCopiesState> = {}): Partial<NodeState> {
  return { file_copies: { census, confirmed: true, lacking: null, unreadable: false, ...own } };
}

/** A null in `changes` is a node that is down. */
function statusWith(census: FileCensus | null, changes: Record<string, Partial<NodeState> | null> = {}): ClusterStatus {
  const members = IDS.map((id) => {
    const state = changes[id] === null ? null : nodeState(id, { ...copies(census), ...changes[id] });
    return { id, address: '', condition: state === null ? 'down' : 'up', reason: '', state };
  });
  return { cluster: 'local', groups: ['c', 's0'], members };
}

describe('cluster status with files', () => {
  it('survives one failure without a warning while the last copy of an upload is in flight', () => {
    const status = statusWith(censusOf('n1 n2', 'n2 n3', 'n1 n2 n3'));
    expect(describeProblems(status)).to.deep.equal([]);
    expect(computeTolerance(status)).to.include({ node_failures: 1, node_failures_left: 1, limited_by_files: false });
  });

  it('survives no failure while one node has the only copies, and reports what the others lack', () => {
    const census = censusOf('n1');
    const status = statusWith(census, {
      n2: copies(census, { lacking: FETCHING }),
      n3: copies(census, { lacking: { ...AMOUNT, versions: 60, obstacle: 'space' } }),
    });
    expect(describeProblems(status)).to.deep.equal([
      'n2 is fetching 58 files (61.0 MB)',
      'n3 has no disk space for 58 files and 2 earlier versions (61.0 MB)',
      'too few nodes have 58 files (61.0 MB): the only copies are on n1',
    ]);
    const tolerance = computeTolerance(status);
    expect(tolerance).to.include({ node_failures: 0, node_failures_left: 0, memory_write_failures: 1 });
    const [line] = formatToleranceLines(
      tolerance,
      IDS.map((id) => ({ id, zone: null })),
    );
    expect(line).to.match(/^survives no node failure .*; files have too few copies/);
  });

  it('does not count a node that has not confirmed its copies', () => {
    const census = censusOf('n1 n2');
    const status = statusWith(census, { n2: copies(census, { confirmed: false }) });
    expect(computeTolerance(status).node_failures).to.equal(0);
    expect(describeProblems(status)).to.include('n2 is checking which files it has');
  });

  it('survives no failure until a node has counted the copies', () => {
    expect(computeTolerance(statusWith(null)).node_failures).to.equal(0);
  });

  it('uses the census of the node that has applied the most entries', () => {
    const groups = { c: groupState({ applied: 999 }), s0: groupState() };
    const status = statusWith(censusOf('n1 n2 n3'), { n3: { ...copies(censusOf('n3')), groups } });
    expect(computeTolerance(status).node_failures).to.equal(0);
  });

  it('survives no zone failure while all copies are in one zone', () => {
    const zones = { n1: 'a', n2: 'a', n3: 'b', n4: 'c' };
    const members = Object.entries(zones).map(([id, zone]) => ({
      id,
      zone,
      address: '',
      connected: true,
      leaving: false,
    }));
    const replica = groupState({ voters: ['n2', 'n3', 'n4'] });
    const toleranceWith = (holders: string) => {
      const state = { ...copies(censusOf(holders)), members, replicas: 3, groups: { c: replica } };
      const nodes = members.map(({ id }) => ({
        id,
        address: '',
        condition: 'up',
        reason: '',
        state: nodeState(id, state),
      }));
      return computeTolerance({ groups: ['c'], members: nodes });
    };
    expect(toleranceWith('n1 n2')).to.include({ node_failures: 1, zone_failures: 0, limited_by_files: true });
    expect(toleranceWith('n1 n3')).to.include({ node_failures: 1, zone_failures: 1, limited_by_files: false });
  });

  it('reports lost files, but not a lost earlier version', () => {
    expect(describeProblems(statusWith(censusOf(''))).join()).to.match(
      /^58 files have no copy on any node: see .*lost/,
    );
    const earlier = statusWith({ groups: [{ on: [], ...AMOUNT, files: 0 }], unlisted: null });
    expect(describeProblems(earlier)).to.deep.equal([]);
    expect(computeTolerance(earlier).node_failures).to.equal(1);
  });

  it('distinguishes files on a node that is down from lost files, and counts them for its removal', () => {
    const status = statusWith(censusOf('n3', 'n2 n3'), { n3: null });
    const problems = describeProblems(status);
    expect(problems).to.include('no running node has 58 files (61.0 MB): the only copies are on n3');
    expect(problems.join()).not.to.contain('no copy');
    expect([countAbandonedFiles(status, 'n3'), findLastCopyObstacle(status, 'n3')]).to.deep.equal([58, null]);
    expect(findAbsentHolderObstacle(status, 'n3')?.reason).to.equal('it is down, and has the last copy of 58 files');
  });

  it('does not rule out copies on a node that is down, is checking its disk or cannot read it', () => {
    const census = censusOf('');
    expect(findUncheckedMembers(statusWith(census))).to.deep.equal([]);
    const changes = { n1: null, n2: copies(census, { confirmed: false }), n3: copies(census, { unreadable: true }) };
    expect(findUncheckedMembers(statusWith(census, changes))).to.deep.equal(IDS);
    expect(describeProblems(statusWith(census, changes))).to.include(
      'n3 could not read some of its file contents when it started',
    );
  });

  it('keeps naming the only holder while it is leaving', () => {
    const members = IDS.map((id) => ({ id, address: '', connected: true, leaving: id === 'n1' }));
    const status = statusWith(censusOf('n1'), Object.fromEntries(IDS.map((id) => [id, { members }])));
    expect(describeProblems(status)).to.include('too few nodes have 58 files (61.0 MB): the only copies are on n1');
  });

  it('blocks a removal if a remaining node has no space for a file that it must take over', () => {
    const census = censusOf('n1 n2');
    const status = statusWith(census, { n3: copies(census, { lacking: { ...AMOUNT, obstacle: 'space' } }) });
    expect(canFilesBlockRemoval(status, 'n1')).to.equal(true);
    expect(findFileObstacle(status, 'n1', { path: 'a', on: IDS })).to.equal(null);
    expect(findFileObstacle(status, 'n1', { path: 'b', on: ['n1', 'n2'] })?.reason).to.contain('n3 has no space');
  });

  it('refuses to kill a running node that has last copies', () => {
    const status = statusWith(censusOf('n3'));
    expect(countAbandonedFiles(status, 'n3')).to.equal(0);
    expect(findLastCopyObstacle(status, 'n3')?.reason).to.equal(
      '--force kills n3, which has the last copy of 58 files',
    );
    expect(findLastCopyObstacle(status, 'n2')).to.equal(null);
  });
});

describe('the TUI with files that lack copies', () => {
  for (const [columns, rows] of [
    [120, 40],
    [80, 24],
  ] as const)
    it(`shows a node's progress, too few copies and lost files, at ${columns}x${rows}`, async () => {
      const screen = new RenderedScreen({ columns, rows });
      const report = (census: FileCensus, lacking: LackingFiles | null = null) => {
        for (const node of IDS)
          screen.observe({
            kind: 'status',
            node,
            whole: false,
            state: copies(census, node === 'n3' ? { lacking } : {}),
          });
        return screen.advance(500).text();
      };
      try {
        screen.observe(...healthyEvents(1000));
        expect(await report(censusOf('n1 n2'), FETCHING))
          .to.contain('fetching 61.0 MB')
          .and.contain('AVAILABLE, but n3');
        expect(await report(censusOf('n1 n2'), { ...FETCHING, bytes: 30e6 })).to.contain('fetching 30.0 MB');
        expect(await report(censusOf('n1'))).to.contain('AVAILABLE, but files have too few copies');
        expect(await report(censusOf(''))).to.contain('FILES LOST');
        expect(await report(censusOf('n1 n2 n3')))
          .to.contain('any one node can fail')
          .and.not.contain('fetching');
      } finally {
        screen.close();
      }
    });
});
