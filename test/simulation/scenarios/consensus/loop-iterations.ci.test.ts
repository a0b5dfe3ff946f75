/**
 * Tests the number of loop iterations per command, because each costs CPU time. Only input that has an effect may cause
 * one.
 */
import { expect } from 'chai';
import { startCluster } from '../scenario-helpers.js';

const COMMAND_COUNT = 50;

describe("a node's main loop", () => {
  it('runs two iterations per command on the leader and on one follower, and far fewer on the follower whose replication is deferred', async () => {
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
    // The leader runs one iteration for the command, and one for the disk write that completes the majority. Its
    // preferred follower runs one for the entry and one for its own disk write. The other follower handles several
    // entries per iteration.
    const [leader, ...followers] = perCommand;
    expect([leader, ...followers.sort()]).to.deep.equal([2, 0, 2]);
  });
});
