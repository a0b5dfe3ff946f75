/** Tests that the one-line health summary is accurate at each stage of a failure, and suggests a remedy. */
import { expect } from 'chai';
import type { Fault } from '../../../../../protocol/schema/node-state.js';
import { summarizeHealth } from '../../../../../tui/screen/state/health-summary.js';
import { downEvent, groupState, leaderState, statusEvent, upEvent } from '../../../../support/tui/fake-cluster.js';
import { HeadlessScreen, healthyScreen } from '../../../../support/tui/headless-screen.js';

/** Formats the health summary as the screen shows it. */
function formatSummary(screen: HeadlessScreen): string {
  const { label, texts, remedyCommand } = summarizeHealth(screen.state);
  return `${label}${texts[0]}${remedyCommand === '' ? '' : `: ${remedyCommand}`}`;
}

const localClusterScreen = () => healthyScreen().setProcesses(['n1'], ['n2'], ['n3']);

describe('cluster health summary', () => {
  it('goes from AVAILABLE through ELECTING to UNAVAILABLE as nodes fail', () => {
    const screen = localClusterScreen();
    expect(formatSummary(screen)).to.equal('AVAILABLE, any one node can fail');
    screen.setProcesses(['n1', 'killed'], ['n2'], ['n3']);
    expect(formatSummary(screen)).to.equal('ELECTING new leaders for 2 of 2 groups');
    screen.observe(statusEvent('n2', { c: leaderState('n2', { term: 4 }), s0: leaderState('n2', { term: 8 }) }));
    expect(formatSummary(screen)).to.equal('AVAILABLE, but one more failure stops it: start n1');
    screen.setProcesses(['n1', 'killed'], ['n2'], ['n3', 'paused']);
    expect(formatSummary(screen)).to.equal('UNAVAILABLE without n1 and n3: start n1');
  });

  it('tolerates a brief leadership transfer, but reports an election after a second without a leader', () => {
    const leaderless = groupState({ term: 8, leader: '' });
    const screen = localClusterScreen().observe(
      ...['n1', 'n2', 'n3'].map((id) => statusEvent(id, { c: groupState({ term: 3 }), s0: leaderless })),
    );
    screen.observe(statusEvent('n1', { c: leaderState('n1', { term: 3 }), s0: leaderless }));
    expect(formatSummary(screen)).to.equal('AVAILABLE, any one node can fail');
    expect(formatSummary(screen.advance(1000))).to.equal('ELECTING new leaders for 1 of 2 groups');
  });

  it('shows the progress of the log replay until a majority of the nodes has caught up', () => {
    const screen = localClusterScreen();
    const report = (node: string, applied: number, last = 1000) => {
      const log = { first: 1, last, commit: last, applied };
      const replica = node === 'n1' ? leaderState('n1', log) : groupState(log);
      const groups = { c: replica, s0: replica };
      // A node sends `starting` only in its first report, and never withdraws it.
      const state = applied === 0 ? { ...screen.state.nodes[node]?.told, starting: true, groups } : { groups };
      screen.observe({ kind: 'status', node, whole: applied === 0, state });
    };
    for (const node of ['n1', 'n2', 'n3']) report(node, 0);
    expect(formatSummary(screen)).to.equal('STARTING: replaying the log, 0%. Commands wait');
    report('n1', 1000);
    report('n2', 500);
    expect(formatSummary(screen)).to.equal('STARTING: replaying the log, 50%. Commands wait');
    report('n2', 1000);
    expect(formatSummary(screen)).to.match(/^AVAILABLE/);
    for (const node of ['n1', 'n2']) report(node, 1001, 1100);
    expect(formatSummary(screen), 'later entries are no replay').to.match(/^AVAILABLE/);
  });

  it('does not report too few copies while the nodes check their files', () => {
    const screen = localClusterScreen();
    const file_copies = { census: null, confirmed: false, lacking: null, unreadable: false };
    for (const node of ['n1', 'n2', 'n3'])
      screen.observe({ kind: 'status', node, whole: false, state: { file_copies } });
    expect(formatSummary(screen)).to.equal('AVAILABLE, but n1, n2 and n3 are checking files');
  });

  it('reports the stages of cluster startup', () => {
    const screen = new HeadlessScreen();
    expect(formatSummary(screen)).to.equal('CONNECTING');
    expect(formatSummary(screen.setProcesses(['n1', 'starting'], ['n2', 'starting']))).to.equal('STARTING');
    const leaderless = groupState({ leader: '', term: 1 });
    screen.setProcesses(['n1'], ['n2']).observe(upEvent('n1'), statusEvent('n1', { c: leaderless, s0: leaderless }));
    screen.observe(upEvent('n2'), statusEvent('n2', { c: leaderless, s0: leaderless }));
    expect(formatSummary(screen)).to.equal('STARTING: electing leaders');
  });

  it('reports a node that is isolated from its peers, even though the TUI can reach it', () => {
    const screen = localClusterScreen().observe(
      statusEvent('n3', { c: groupState({ term: 3, leader: '', commit: 17 }), s0: groupState({ leader: '' }) }),
    );
    screen.advance(2000);
    expect(formatSummary(screen)).to.equal('AVAILABLE, but one more failure stops it while n3 is missing');
  });

  it('reports an injected fault', () => {
    const fault: Fault = { fault: 'fill', peer: null, way: null, ms: null, percent: null };
    const screen = localClusterScreen().observe({
      kind: 'status',
      node: 'n2',
      whole: false,
      state: { faults: [fault] },
    });
    expect(formatSummary(screen)).to.equal('AVAILABLE, but faults are injected on n2: heal');
  });

  it('reports the fullest limit until its node withdraws the warning', () => {
    const warning = {
      metric: 'queue_fullest_messages',
      group: 's0',
      subject: 'unfinished jobs',
      limit: 10,
      remedy: '',
    };
    const report = (...sizes: number[]) => {
      const near_limits = sizes.map((held) => ({ ...warning, queue: `q${held}`, held }));
      return { kind: 'status', node: 'n1', whole: false, state: { near_limits } } as const;
    };
    const screen = localClusterScreen().observe(report(8, 9));
    expect(formatSummary(screen)).to.equal('AVAILABLE, but queue q9 is at 90% of its limit of unfinished jobs: health');
    expect(formatSummary(screen.observe(report()))).not.to.contain('limit');
  });

  it('reports a limit of a single node, although that cluster is always at risk', () => {
    const near_limits = [{ metric: 'files', group: 'c', subject: 'files', held: 8, limit: 10, remedy: '' }];
    const members = [{ id: 'n1', address: '', connected: true, leaving: false }];
    const group = leaderState('n1', { voters: ['n1'] });
    const screen = new HeadlessScreen().observe(
      upEvent('n1'),
      statusEvent('n1', { c: group, s0: group }, { members, near_limits }),
    );
    expect(formatSummary(screen)).to.equal('AVAILABLE, but Raft group c is at 80% of its limit of files: health');
  });

  it('reports a node that is near its connection limit', () => {
    const level = { metric: 'client_connections', subject: 'client connections', held: 9, limit: 10 };
    const state = { connection_warnings: [{ ...level, group: '', node: 'n1', remedy: '' }] };
    const screen = localClusterScreen().observe({ kind: 'status', node: 'n1', whole: false, state });
    expect(formatSummary(screen)).to.equal('AVAILABLE, but n1 is at 90% of its limit of client connections: health');
  });

  it('reports the certificate that expires first', () => {
    const certificateExpiry = (node: string, day: number) =>
      ({ kind: 'status', node, whole: false, state: { certificate_ends: Date.UTC(2027, 0, day) } }) as const;
    const screen = localClusterScreen().observe(certificateExpiry('n1', 3), certificateExpiry('n2', 2));
    expect(formatSummary(screen)).to.equal('AVAILABLE, but the certificate of n2 expires on 2027-01-02');
  });

  it('does not offer `heal` for a certificate in a narrow header', () => {
    const faults = [{ fault: 'partition', peer: null, way: 'both', ms: null, percent: null, client: 'bob' }] as const;
    const state = { certificate_ends: Date.UTC(2027, 0, 2), faults };
    const screen = localClusterScreen().observe({ kind: 'status', node: 'n1', whole: false, state });
    const { texts, remedyCommand } = summarizeHealth(screen.state);
    expect([remedyCommand, ...texts.slice(1)]).to.deep.equal(['heal', ', with faults', '']);
  });

  it('names the CA certificate that expires', () => {
    const state = { certificate_ends: Date.UTC(2027, 0, 2), expiring_ca: 'CN=Issuing' };
    const screen = localClusterScreen().observe({ kind: 'status', node: 'n1', whole: false, state });
    expect(formatSummary(screen)).to.include('the CA certificate "CN=Issuing" of n1 expires on 2027-01-02');
  });

  for (const [reason, state] of [
    ['certificate expires', { certificate_ends: Date.UTC(2027, 0, 2), expiring_ca: 'CN=Issuing' }],
    ['disk is nearly full', { space: 'low' }],
  ] as const)
    it(`reports that a ${reason} within the 31 cells that a long cluster name leaves of 80 columns`, () => {
      const screen = localClusterScreen().observe({ kind: 'status', node: 'n1', whole: false, state });
      expect(summarizeHealth(screen.state).texts.find(({ length }) => length <= 31)).to.include(reason);
    });

  it('warns about a node that only the TUI cannot reach, because its state is unknown', () => {
    const members = ['n1', 'n2', 'n3'].map((id) => ({ id, address: '', connected: true, leaving: false }));
    const screen = healthyScreen().observe({
      kind: 'status',
      node: 'n1',
      whole: false,
      state: { members, responsive: ['n2', 'n3'] },
    });
    expect(formatSummary(screen.observe(downEvent('n3', 'ETIMEDOUT')))).to.equal(
      'AVAILABLE, but the TUI cannot reach n3: health',
    );
  });

  it('reports an expired certificate', () => {
    const state = { certificate_ends: Date.UTC(2027, 0, 2), certificate_expired: true };
    const screen = localClusterScreen().observe({ kind: 'status', node: 'n1', whole: false, state });
    expect(formatSummary(screen)).to.equal('AVAILABLE, but the certificate of n1 expired on 2027-01-02');
  });

  it('reports the connection error if no node responds', () => {
    const screen = healthyScreen();
    for (const id of ['n1', 'n2', 'n3']) screen.observe(downEvent(id, 'ECONNREFUSED'));
    expect(formatSummary(screen)).to.equal('NO RESPONSE from any node: ECONNREFUSED');
  });
});
