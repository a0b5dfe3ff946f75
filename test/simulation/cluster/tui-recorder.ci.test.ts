/** Tests recording a simulated cluster for the TUI: node status and messages, replayed forwards and backwards. */
import { expect } from 'chai';
import { absenceOf } from '../../../tui/screen/state/selectors.js';
import { waitForLeader } from '../scenarios/scenario-helpers.js';
import { SimulatedCluster } from './cluster.js';
import { TuiRecorder } from './tui-recorder.js';

/** Runs three nodes through one failover. `attach` is called before they start. */
async function runFailover(attach: (cluster: SimulatedCluster) => void): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster(4711);
  attach(cluster);
  cluster.start('n1', 'n2', 'n3');
  const first = await waitForLeader(cluster, 's0');
  await cluster.advance(500);
  cluster.kill(first);
  await waitForLeader(cluster, 's0', first);
  // The recorder polls the Raft log once per second.
  await cluster.advance(1500);
  return cluster;
}

describe('TUI recording of a simulated cluster', () => {
  it("does not change the simulation's trace", async () => {
    const unrecorded = await runFailover(() => {});
    const recorded = await runFailover((cluster) => new TuiRecorder(cluster));
    expect(recorded.trace).to.deep.equal(unrecorded.trace);
    expect(recorded.time.eventCount).to.equal(unrecorded.time.eventCount);
  });

  it('omits fenced counter updates from the event log', async () => {
    const cluster = new SimulatedCluster(4711);
    const recorder = new TuiRecorder(cluster);
    // An owner ID contains a dot.
    cluster.note('c1.2 increments the counter with token 7: true');
    cluster.note('the network is partitioned');
    cluster.start('n1', 'n2', 'n3');
    await waitForLeader(cluster, 's0');
    const texts = [...recorder.toRecording('counter').actions()].flatMap(({ action }) =>
      action.kind === 'event' ? [action.event.text] : [],
    );
    expect(texts).to.include('the network is partitioned');
    expect(texts.filter((text) => text.includes('increments the counter'))).to.deep.equal([]);
  });

  it('shows node failures, the failover and messages in flight', async () => {
    const recorders: TuiRecorder[] = [];
    await runFailover((cluster) => void recorders.push(new TuiRecorder(cluster)));
    const recording = recorders[0]?.toRecording('three nodes', 'two nodes lead s0');
    if (recording === undefined) throw new Error('no recording was made');
    expect(recording.opensAt, 'the recording opens at the invariant violation').to.equal(recording.endTime);
    const last = recording.stateAt(recording.endTime);
    expect(last.feed.at(-1)?.text).to.equal('two nodes lead s0');
    const killed = last.feed.find(({ text }) => text.endsWith(' is killed'));
    const id = killed?.text.split(' ')[0] ?? '';
    const absenceAt = (at: number) => {
      const state = recording.stateAt(at);
      return absenceOf(state, state.nodes[id] as NonNullable<(typeof state.nodes)[string]>);
    };
    expect(absenceAt((killed?.at ?? 0) - 100)).to.equal(null);
    expect(absenceAt(recording.endTime)).to.equal('killed');
    expect(last.feed.map(({ text }) => text).join('\n')).to.match(new RegExp(`${id} was killed.* took over`));
    expect(last.log.at(-1)).to.include.keys('index', 'term', 'command', 'on');

    const voteRequest = [...recording.actions()].find(
      ({ at, action }) => at > (killed?.at ?? 0) && action.kind === 'message' && action.text.includes('vote request'),
    );
    const [message] = recording.stateAt(voteRequest?.at ?? 0).messages;
    expect(message?.from).to.not.equal(id);
    expect(message?.sent).to.equal(voteRequest?.at);
    expect(
      message?.due === null || (message?.due ?? 0) > (voteRequest?.at ?? 0),
      'the message is in flight or lost',
    ).to.equal(true);
    expect(
      recording.adjacentUpdateTime(recording.adjacentUpdateTime(voteRequest?.at ?? 0, 1), -1),
      'back again',
    ).to.equal(voteRequest?.at);
  });
});
