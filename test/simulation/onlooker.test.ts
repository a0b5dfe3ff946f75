/** The cluster of the simulator on the screen: what its nodes tell and send each other, forward and back. */
import { expect } from 'chai';
import { absenceOf } from '../../tui/session/selectors.js';
import { SimulatedCluster } from './cluster.js';
import { Onlooker } from './onlooker.js';
import { led } from './words.js';

/** Three nodes that lose their leader, and get another one. */
async function played(look: (cluster: SimulatedCluster) => void): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster(4711);
  look(cluster);
  cluster.start('n1', 'n2', 'n3');
  const first = await led(cluster, 's0');
  await cluster.pass(500);
  cluster.kill(first);
  await led(cluster, 's0', first);
  // The log is looked at once a second.
  await cluster.pass(1500);
  return cluster;
}

describe('TUI recording of a simulated cluster', () => {
  it("does not change the simulation's trace", async () => {
    const alone = await played(() => {});
    const watched = await played((cluster) => new Onlooker(cluster));
    expect(watched.trace).to.deep.equal(alone.trace);
    expect(watched.time.events).to.equal(alone.time.events);
  });

  it('shows node failures, the failover and messages in flight', async () => {
    const eyes: Onlooker[] = [];
    await played((cluster) => void eyes.push(new Onlooker(cluster)));
    const recording = eyes[0]?.recording('three nodes', 'two nodes lead s0');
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

    const asks = [...recording.actions()].find(
      ({ at, action }) => at > (killed?.at ?? 0) && action.kind === 'message' && action.text.includes('vote request'),
    );
    const [message] = recording.stateAt(asks?.at ?? 0).messages;
    expect(message?.from).to.not.equal(id);
    expect(message?.sent).to.equal(asks?.at);
    expect(message?.due === null || (message?.due ?? 0) > (asks?.at ?? 0), 'the message is in flight or lost').to.equal(
      true,
    );
    expect(recording.adjacentUpdateTime(recording.adjacentUpdateTime(asks?.at ?? 0, 1), -1), 'back again').to.equal(
      asks?.at,
    );
  });
});
