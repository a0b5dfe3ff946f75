/** Tests that `health`, `doctor` and the TUI's header agree on the same reports. */
import { expect } from 'chai';
import type { NodeState } from '../../../../protocol/schema/node-state.js';
import { describeProblems } from '../../../../tui/health/problems.js';
import { summarizeHealth } from '../../../../tui/screen/state/health-summary.js';
import { diagnoseCluster } from '../../../../tui/tools/doctor/findings.js';
import { groupState, nodeState } from '../../../support/tui/command-fakes.js';
import { upEvent } from '../../../support/tui/fake-cluster.js';
import { HeadlessScreen } from '../../../support/tui/headless-screen.js';

const NODE_IDS = ['n1', 'n2', 'n3'];
const FILE_COPIES = { confirmed: true, lacking: null, unreadable: false, census: { groups: [], unlisted: null } };

/** Returns what each front end shows if n3 reports `change`. */
function render(change: Partial<NodeState>) {
  const states = NODE_IDS.map((id) => nodeState(id, { file_copies: FILE_COPIES, ...(id === 'n3' && change) }));
  const members = states.map((state) => ({ id: state.node, address: '', condition: 'up', reason: '', state }));
  const status = { cluster: 'local', groups: ['c', 's0'], members };
  const { state } = new HeadlessScreen().observe(
    ...NODE_IDS.map(upEvent),
    ...states.map((state) => ({ kind: 'status', node: state.node, whole: true, state }) as const),
  );
  return {
    problems: describeProblems(status),
    findings: diagnoseCluster(status, new Map()).map(({ what }) => what),
    header: summarizeHealth({ ...state, now: state.now + 1500 }),
  };
}

describe('the conditions of a cluster', () => {
  const withoutN2 = NODE_IDS.map((id) => ({ id, address: '', connected: id !== 'n2', leaving: false }));
  const incoming = { from: 'n1', bytes: 0, failures: 1, problem: 'space' } as const;
  const problemCases: Readonly<Record<string, Partial<NodeState>>> = {
    'the clock of n2 is wrong': { clocks: { agreed: true, ahead_ms: { n2: 600_000 } } },
    'deliveries have stopped in s0': { pressure: { stopped: ['s0'], dropped: 0 } },
    'n3 has dropped job history': { pressure: { stopped: [], dropped: 7 } },
    'n3 is resyncing': { repair: { unheard: [], damaged: [] } },
    'n3 is catching up': { starting: true },
    'n3 needs a snapshot': { groups: { c: groupState(), s0: groupState({ incoming }) } },
    'n3 has no connection to n2': { members: withoutN2 },
    'n3 could not read some files': { file_copies: { ...FILE_COPIES, unreadable: true } },
  };
  for (const [warning, change] of Object.entries(problemCases))
    it(`fail \`health\` and \`doctor\`, and make the header warn, if ${warning}`, () => {
      const { problems, findings, header } = render(change);
      expect(problems).to.have.length(1);
      expect(findings).to.deep.equal(problems);
      expect(header).to.include({ level: 'warn', remedyCommand: 'health' });
      expect(header.texts[0]).to.equal(`, but ${warning}`);
    });

  it('include different versions only in `doctor`, so that a rolling upgrade can wait for `health`', () => {
    const { problems, findings, header } = render({ version: '0.2.0' });
    expect([problems.length, findings.length, header.level]).to.deep.equal([0, 1, 'good']);
  });
});
