/** Tests which Raft group the display follows, the note on a redirect, and the wait for a running node. */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import { allGroupNames } from '../../../../../protocol/schema/routing.js';
import { parseCommand } from '../../../../../tui/commands/parser/parse.js';
import { runInGroup } from '../../../../../tui/commands/runtime/command-group.js';
import { CommandCall } from '../../../../../tui/connection/command-call.js';
import type { CommandGroup } from '../../../../../tui/connection/selection.js';
import { createCommandContext, FakeCluster, FakeSupervisor, runLine } from '../../../../support/tui/command-fakes.js';

describe('the Raft group of a command', () => {
  const noLeader = new ConcordError('NO_LEADER');

  async function followedBy(line: string): Promise<CommandGroup[]> {
    const cluster = new FakeCluster({ 'queue.produce': noLeader, 'lock.find': noLeader, log: [] });
    cluster.groups = allGroupNames(4);
    const context = createCommandContext(cluster, new FakeSupervisor());
    const followed: CommandGroup[] = [];
    context.view.display = { group: () => 's0', follow: (group) => followed.push(group) };
    await runLine(context, line);
    return followed;
  }

  for (const [line, group, subject] of [
    ['enqueue 5', 's3', 'queue default'],
    ['produce jobs 5', 's1', 'queue jobs'],
    ['trace produce jobs 5', 's1', 'queue jobs'],
    ['write jobs 5', 's1', 'key jobs'],
    ['lock deploy', 'c', 'locks'],
    ['stat a.txt', 'c', 'files'],
  ] as const)
    it(`is displayed as ${group} (${subject}) after \`${line}\`, even if the command fails`, async () => {
      expect(await followedBy(line)).to.deep.equal([{ group, subject }]);
    });

  it('stays after commands that use no single group', async () => {
    for (const line of ['log', 'kill n1', 'help', 'queues']) expect(await followedBy(line), line).to.deep.equal([]);
  });

  it('is named in a note if another node than the chosen one served the command', async () => {
    const notesOf = async (line: string) => {
      const command = parseCommand(line);
      const call = new CommandCall(
        command,
        createCommandContext(new FakeCluster()),
        new AbortController().signal,
        () => ({}),
      );
      await runInGroup(command, call, async () => ({ result: null, node: 'n1', group: 's0' }));
      return [...call.notes];
    };
    expect(await notesOf('enqueue 5 @n2')).to.deep.equal(['redirected from n2 to n1, the leader of s0']);
    expect(await notesOf('write city Oslo @n2')).to.deep.equal([]);
    expect(await notesOf('enqueue 5 @n1')).to.deep.equal([]);
    expect(await notesOf('enqueue 5')).to.deep.equal([]);
  });
});

describe('a command for a running node that is not connected yet', () => {
  it('waits for the connection after `start`', async () => {
    const cluster = new FakeCluster();
    const { members } = cluster;
    cluster.members = members.map((member) => ({ ...member, connected: false }));
    setTimeout(() => Object.assign(cluster, { members }), 30);
    await runLine(createCommandContext(cluster, new FakeSupervisor()), 'start n1');
    expect(cluster.members).to.equal(members);
  });
});
