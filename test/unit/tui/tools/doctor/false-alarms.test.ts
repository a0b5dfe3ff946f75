/** Tests that `health` reports only lasting problems, and that `doctor` gives no harmful advice. */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import type { GroupState, LinkFailure, NodeState } from '../../../../../protocol/schema/node-state.js';
import { readOwnNode } from '../../../../../tui/config/own-node.js';
import type { ClusterStatus } from '../../../../../tui/health/cluster-status.js';
import { diagnoseCluster } from '../../../../../tui/tools/doctor/findings.js';
import { unreachableFinding, withOwnProcess } from '../../../../../tui/tools/doctor/own-process.js';
import {
  createCommandContext,
  FakeCluster,
  groupState,
  nodeState,
  type RecordedRequest,
  runForResult,
  runLine,
} from '../../../../support/tui/command-fakes.js';

const NODE_IDS = ['n1', 'n2', 'n3'];
const HEALTHY_RESULT = { healthy: true, problems: [] };

/** Creates a CLI context. `stateOf` returns a node's status for its nth poll (from 0), or null for no response. */
function contextWithNodeStates(stateOf: (id: string, round: number) => Partial<NodeState> | null) {
  const rounds = new Map<string, number>();
  const status = ({ options }: RecordedRequest) => {
    const id = options?.node ?? '';
    const round = rounds.get(id) ?? 0;
    rounds.set(id, round + 1);
    const state = stateOf(id, round);
    return state === null ? new ConcordError('UNREACHABLE') : nodeState(id, state);
  };
  return createCommandContext(new FakeCluster({ status }));
}

const steadyGroup = (id: string, overrides: Partial<GroupState> = {}) =>
  groupState({ role: id === 'n1' ? 'leader' : 'follower', ...overrides });
/**
 * Returns a node's Raft group state just after a leadership transfer, when only the new leader n1 knows that it leads.
 */
const transferringGroup = (id: string) => steadyGroup(id, { leader: id === 'n1' ? 'n1' : '', since_ms: 2 });

describe('health command', () => {
  it('ignores leadership transfers, even if every status poll catches one', async () => {
    const context = contextWithNodeStates((id, round) => ({
      groups: {
        c: (round % 2 ? steadyGroup : transferringGroup)(id),
        s0: (round % 2 ? transferringGroup : steadyGroup)(id),
      },
    }));
    expect(await runForResult(context, 'health')).to.deep.equal(HEALTHY_RESULT);
  });

  it('waits for a restarted node to connect', async () => {
    const members = NODE_IDS.map((id) => ({ id, address: '', connected: id === 'n3', leaving: false }));
    const context = contextWithNodeStates((id, round) =>
      id === 'n3' && round === 0 ? { members, started_ms: 50 } : {},
    );
    expect(await runForResult(context, 'health')).to.deep.equal(HEALTHY_RESULT);
  });

  it('reports healthy while a new learner with no leader installs a snapshot', async () => {
    const voters = ['n1', 'n2'];
    const added = groupState({ role: 'learner', leader: '', installing: true });
    const context = contextWithNodeStates((id) => ({
      groups: { c: steadyGroup(id), s0: id === 'n3' ? added : steadyGroup(id, { voters }) },
    }));
    expect(await runForResult(context, 'health')).to.deep.equal(HEALTHY_RESULT);
  });

  for (const [role, unresponsive] of [
    ['follower', 'n3'],
    ['leader', 'n1'],
  ])
    it(`fails for a ${role} that only the client cannot reach, but reports no outage`, async () => {
      const context = contextWithNodeStates((id) =>
        id === unresponsive ? null : { responsive: id === 'n1' ? ['n2', 'n3'] : [] },
      );
      const { result: health, unwell } = await runLine(context, 'health');
      expect(unwell).to.equal(true);
      expect(health).to.have.property('problems').with.length(1);
      expect(health)
        .to.have.nested.property('problems[0]')
        .that.contains(`${unresponsive} is up, but this client cannot reach it`);
    });

  it('reports a node that hung just before the status poll, although its connections are open', async () => {
    const context = contextWithNodeStates((id, round) =>
      id === 'n3' ? null : { responsive: round === 0 ? NODE_IDS : ['n2'] },
    );
    expect(await runForResult(context, 'health')).to.have.nested.property('problems[0]', 'n3 is down');
  });

  it('reports a lost quorum after a single status poll', async () => {
    const context = contextWithNodeStates((id, round) => {
      expect(round).to.equal(0);
      return id === 'n2' ? { groups: { c: transferringGroup(id), s0: transferringGroup(id) } } : null;
    });
    expect(JSON.stringify(await runForResult(context, 'health'))).to.contain('no majority');
  });
});

describe('advice from `concord doctor`', () => {
  function clusterStatusWithout(unresponsive: readonly string[], cause: LinkFailure['cause']): ClusterStatus {
    const unreachable = { cause, address: 'host:1', message: 'details' };
    const members = NODE_IDS.map((id) => ({
      ...{ id, address: '', leaving: false, connected: !unresponsive.includes(id) },
      ...(unresponsive.includes(id) && { unreachable }),
    }));
    return {
      cluster: 'test',
      groups: ['c'],
      members: NODE_IDS.map((id) => {
        const state = unresponsive.includes(id) ? null : nodeState(id, { members });
        return { id, address: '', condition: state === null ? 'down' : 'up', reason: '', state };
      }),
    };
  }
  const findingsText = (clusterStatus: ClusterStatus) => JSON.stringify(diagnoseCluster(clusterStatus, new Map()));
  const node = readOwnNode('', { CONCORD_NODE_ID: 'n3', CONCORD_NODE_LISTEN: '127.0.0.1:1' });

  for (const cause of ['dns', 'timeout', 'certificate', 'network'] as const)
    it(`shows the connection failure cause "${cause}", and advises neither starting nor removing the peer`, () => {
      for (const unresponsive of [['n3'], ['n2', 'n3']]) {
        const text = findingsText(clusterStatusWithout(unresponsive, cause));
        expect(text.toLowerCase()).to.contain(`cannot connect to host:1 (${cause}: details)`);
        expect(text).not.to.match(/\bstart\b|remove/i);
      }
    });

  it('mentions removal only for a stopped node, and only while there is a quorum', () => {
    expect(findingsText(clusterStatusWithout(['n3'], 'refused'))).to.contain('remove n3 --force');
    expect(findingsText(clusterStatusWithout(['n2', 'n3'], 'refused')))
      .to.contain('concord-node recover')
      .and.not.contain('remove');
  });

  it('reports unknown availability, and advises no removal, if a Raft group could not be checked', () => {
    const clusterStatus = clusterStatusWithout(['n3'], 'refused');
    const members = clusterStatus.members.map((member) =>
      member.id === 'n2' ? { ...member, state: null, condition: 'unreachable', isUpViaPeers: true as const } : member,
    );
    expect(findingsText({ ...clusterStatus, groups: ['c', 's9'], members }))
      .to.contain('s9: availability is unknown')
      .and.not.contain('--force');
  });

  it('includes the path of a missing data directory in the remedy if no node responds', () => {
    const own = { node: { ...node, dataDirectory: '/srv/n3' }, isRunning: false, lacksData: true };
    expect(unreachableFinding('no answer', own).mend).to.contain('/srv/n3');
  });

  it('mentions systemd commands only on a machine with systemd', () => {
    const own = { node, isRunning: false, lacksData: false };
    expect(unreachableFinding('no answer', own).mend).not.to.match(/systemctl|journalctl/);
    expect(unreachableFinding('no answer', { ...own, hasSystemd: true }).mend).to.contain('systemctl');
  });

  it('mentions differing names if a peer handshake fails', () => {
    expect(findingsText(clusterStatusWithout(['n3'], 'certificate'))).to.contain('Changing the name');
  });

  for (const [certificate, step] of [
    ['foreign_name', 'a new secret'],
    ['foreign_ca', 'a new secret'],
    ['invalid', 'renew'],
  ] as const)
    it(`advises "${step}" in doctor and in the error's hint if the client rejects a certificate as ${certificate}`, () => {
      const details = { certificate };
      expect(new ConcordError('UNREACHABLE', 'no answer', { details }).hint).to.contain(step);
      expect(unreachableFinding('no answer', null, details).mend).to.contain(step);
    });

  it('does not advise recovery if certificate errors caused the loss of quorum', () => {
    expect(findingsText(clusterStatusWithout(['n2', 'n3'], 'certificate'))).not.to.contain('recover');
  });

  it('advises starting the local node only if it has data and is not running', () => {
    const adviceIf = (isRunning: boolean, lacksData: boolean) =>
      findingsText(withOwnProcess(clusterStatusWithout(['n3'], 'refused'), { node, isRunning, lacksData }));
    expect(adviceIf(false, false)).to.contain('then start the node');
    expect(adviceIf(true, false)).not.to.match(/\bstart\b|remove/i);
    expect(adviceIf(false, true))
      .to.contain('does not have its data')
      .and.not.match(/\bstart\b/i);
    expect(unreachableFinding('no answer', { node, isRunning: true, lacksData: false }).mend).not.to.match(
      /\bstart\b/i,
    );
  });
});
