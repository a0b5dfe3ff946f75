/** Every turn costs processor time, even on an idle node. There is one only where something comes of what has arrived, and none for what is sent. */
import { expect } from 'chai';
import { startCluster } from './words.js';

const COMMAND_COUNT = 50;

describe("a node's main loop", () => {
  it('runs one iteration for each input that has an effect, and no others', async () => {
    const cluster = await startCluster();
    const client = await cluster.result(cluster.client('client'));
    const iterationCounts = () =>
      cluster.ids.map((id) => {
        const [row] = cluster.node(id).metrics.rows('concord_turn_seconds_count') as [string, object, number][];
        return row?.[2] ?? 0;
      });
    await cluster.result(client.queue().enqueue('the first one opens a session'));
    const before = iterationCounts();
    for (let i = 0; i < COMMAND_COUNT; i++) await cluster.result(client.queue().enqueue(i));
    const perCommand = iterationCounts().map((count, i) => Math.round((count - (before[i] ?? 0)) / COMMAND_COUNT));
    // The leader has a turn for the command, and one for the disk that makes the majority. The follower that it counts on has one for the entry and one for its
    // disk; the other one has these for several entries together.
    expect(perCommand).to.deep.equal([2, 1, 2]);
  });
});
