/** Tests which drills are rejected before they run, because their cluster cannot have their faults. */
import { expect } from 'chai';
import { parseBatch } from '../../../../../tui/tools/batch/read.js';
import type { ClusterObservation } from '../../../../../tui/tools/drill/drill-cluster.js';
import { requireInjectable } from '../../../../../tui/tools/drill/preflight.js';
import { failureOf } from '../../../../support/failure.js';
import { nodeState } from '../../../../support/tui/command-fakes.js';
import { FakeDrillCluster } from '../../../../support/tui/fake-drill-cluster.js';

async function observe(size = 3, ...userCommands: string[]): Promise<ClusterObservation> {
  const cluster = new FakeDrillCluster(size);
  await cluster.type(...userCommands);
  return cluster.observe();
}

/** A cluster that is reached by address, and whose nodes have no fault injection. */
async function observeDeployed(): Promise<ClusterObservation> {
  const { status } = await observe();
  const members = status.members.map((member) => ({ ...member, state: nodeState(member.id) }));
  return { status: { ...status, members }, processes: null };
}

function check(cluster: ClusterObservation, steps: readonly unknown[], rest = {}, isReadonly = false): void {
  const text = JSON.stringify({ version: 1, steps, ...rest }, null, 1);
  requireInjectable(parseBatch(text, 'd.yaml', { set: new Map() }), cluster, isReadonly);
}

const CAPTURE = { run: 'groups drill', capture: { leader: 'result.0.leader' } };
// biome-ignore lint/suspicious/noTemplateCurlyInString: these are variables of a batch file.
const [KILL_CAPTURED, RESTART_EACH] = ['kill ${leader}', 'restart n${i}'];

describe('drill preflight', () => {
  const rejections: readonly [string, () => Promise<ClusterObservation>, unknown[], string, object?][] = [
    ['a kill without a supervisor', observeDeployed, [CAPTURE, KILL_CAPTURED], 'processes of a local cluster'],
    ['a partition without --faults', observeDeployed, ['partition leader'], 'disabled on n1, n2 and n3'],
    ['bit rot without --faults', observeDeployed, ['rot n2 a.txt'], 'disabled on n2;'],
    ['a power cut without held writes', observe, ['kill all'], 'hold-writes', { temp: true, faults: 'hold-writes' }],
    ['an unknown node', observe, ['partition n1 | n2 n7'], 'no node n7; its nodes are n1, n2 and n3'],
    ['an unknown node in a later repetition', observe, [{ do: [RESTART_EACH], repeat: 4 }], 'no node n4'],
    ['`all` where it cannot stand for nodes', observe, ['remove all --yes'], 'no node all'],
    ['fewer nodes than the file declares', observe, ['kill leader'], 'written for 5 nodes', { temp: { nodes: 5 } }],
    ['a partition of one node', () => observe(1), ['partition leader'], 'no links'],
    ['a follower of one node', () => observe(1), ['kill follower'], 'no follower'],
    ['a partition that exists', () => observe(3, 'partition n1'), ['partition n1 | n2'], 'already has this fault'],
    ['a kill of a node that is down', () => observe(3, 'kill n3'), ['kill n3'], 'n3 is down'],
  ];
  for (const [title, getCluster, steps, text, rest] of rejections)
    it(`rejects ${title}`, async () => {
      const cluster = await getCluster();
      const { code, message } = failureOf(() => check(cluster, steps, rest));
      expect(code).to.equal('BAD_CONFIG');
      expect(message).to.include(text);
    });

  it('rejects a fault in read-only mode', async () => {
    const cluster = await observe();
    expect(failureOf(() => check(cluster, ['kill n1'], {}, true)).message).to.include('read-only');
  });

  it('reports an obstacle once, at the first step that it prevents', async () => {
    const cluster = await observeDeployed();
    const { message, details } = failureOf(() => check(cluster, ['size', 'kill n1', 'pause n2']));
    expect(message).to.match(/^d\.yaml:5:3: cannot run `kill n1`: /);
    expect(details['count']).to.equal(1);
  });

  it('accepts a drill without faults, and a step that expects its rejection, on any cluster', async () => {
    check(await observeDeployed(), ['size', { run: 'kill n9', expect: { error: 'NO_KEEPER' } }], {
      temp: { nodes: 5 },
    });
  });

  it('accepts nodes that the drill captures, adds or starts first', async () => {
    check(await observe(), [CAPTURE, KILL_CAPTURED, 'add extra', 'kill extra', 'add', 'kill n4']);
    check(await observe(3, 'kill n3'), ['start n3', 'kill n3']);
  });
});
