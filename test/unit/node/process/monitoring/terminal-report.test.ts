/** Tests the sentences that a node prints in a terminal, with simulated time. */
import { expect } from 'chai';
import { TerminalReport } from '../../../../../node/process/monitoring/terminal-report.js';
import type { ReportedState } from '../../../../../node/process/monitoring/terminal-sentences.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';

/** Returns a state of n1. `leaders` has the leader of each of the shards s0, s1 and so on. */
function stateOf(connected: Record<string, boolean>, leaders: readonly string[], term = 1): ReportedState {
  return {
    node: 'n1',
    members: Object.entries({ n1: true, ...connected }).map(([id, isUp]) => ({ id, connected: isUp })),
    groups: Object.fromEntries(leaders.map((leader, i) => [`s${i}`, { leader, term }])),
  };
}

describe("a node's report to its terminal", () => {
  let env: FakeEnv;
  let report: TerminalReport;
  let state: ReportedState | undefined;
  const printed: string[] = [];

  beforeEach(() => {
    env = new FakeEnv(1);
    state = undefined;
    printed.length = 0;
    report = new TerminalReport(
      (sentence) => printed.push(sentence),
      env.scheduler,
      () => state,
    );
  });

  async function sentencesAfter(next: ReportedState): Promise<string[]> {
    printed.length = 0;
    state = next;
    await env.pass(5000);
    return printed;
  }

  async function becomeMember(first: ReportedState): Promise<string[]> {
    report.onEvent('member', { cluster: 'prod#1a2b' });
    return sentencesAfter(first);
  }

  it('names the missing initial members once', async () => {
    expect(await sentencesAfter(stateOf({ n2: true, n3: false }, ['']))).to.deep.equal([
      'waiting for n3: a new cluster starts when all initial members are connected',
    ]);
  });

  it('reports the elections of many groups in one sentence for each leader', async () => {
    expect(await becomeMember(stateOf({ n2: true }, [...Array(32).fill('n1'), 'n2']))).to.deep.equal([
      'connected to n2',
      'won the election in groups s0, s1, s2, s3, s4 and 27 more (term 1)',
      'follows n2 in group s32 (term 1)',
    ]);
  });

  it('reports a lost leader once, however many terms pass, and then the new leader', async () => {
    await becomeMember(stateOf({ n2: true }, ['n2']));
    expect(await sentencesAfter(stateOf({ n2: false }, [''], 2))).to.deep.equal([
      'lost contact with n2',
      'waiting for a leader of group s0; no contact with n2',
    ]);
    expect(await sentencesAfter(stateOf({ n2: false }, [''], 3))).to.deep.equal([]);
    expect(await sentencesAfter(stateOf({ n2: true }, ['n2'], 4))).to.include('follows n2 in group s0 (term 4)');
  });

  it('reports a member that joins before the first sample', async () => {
    state = stateOf({}, []);
    report.onEvent('member', { cluster: 'prod#1a2b' });
    await env.pass(1);
    expect(await sentencesAfter(stateOf({ n2: false }, []))).to.deep.equal(['n2 joined the cluster']);
  });

  it('reports the members that join and leave', async () => {
    await becomeMember(stateOf({ n2: true }, []));
    expect(await sentencesAfter(stateOf({ n3: false }, []))).to.deep.equal([
      'n3 joined the cluster',
      'n2 left the cluster',
    ]);
  });

  it('limits a repeated warning without hiding an error, and prints the warning again later', async () => {
    for (let i = 0; i < 100; i++) report.onEvent('deliveries stopped', { group: `s${i}` });
    report.onEvent('audit', { user: 'ann' });
    report.onEvent('internal error', { what: 'compare', err: new Error('no rows') });
    await env.pass(10_001);
    report.onEvent('deliveries stopped', { group: 's7' });
    expect(printed.slice(2)).to.deep.equal([
      'warning: deliveries stopped (group: s2)',
      'more "deliveries stopped" events are in the log',
      'error: internal error (what: compare, no rows)',
      'warning: deliveries stopped (group: s7)',
    ]);
  });
});
