/** Tests the commands that accept several nodes, such as `kill n1 n2`. */
import { expect } from 'chai';
import { parseCommand } from '../../../../../tui/commands/parser/parse.js';
import { listTargets } from '../../../../../tui/tools/drill/fault-commands.js';
import { createCommandContext, FakeCluster, FakeSupervisor, runLine } from '../../../../support/tui/command-fakes.js';

describe('a command with several nodes', () => {
  async function run(line: string, supervisor = new FakeSupervisor()) {
    const reply = await runLine(createCommandContext(new FakeCluster(), supervisor), line);
    return { reply, requests: supervisor.requests.map((request) => request.join(' ')) };
  }

  it('acts on each node, returns a row for each, and names the command that undoes it', async () => {
    const { reply, requests } = await run('kill n1 n3');
    expect(requests).to.deep.equal(['kill n1', 'kill n3']);
    expect(reply.result).to.deep.equal(['n1', 'n3'].map((node) => ({ node, state: 'killed', pid: null })));
    expect(reply.summary).to.equal('n1 and n3 are killed until `start n1 n3`');
  });

  for (const [line, code] of [
    ['kill n1 n9', 'UNKNOWN_NODE'],
    ['kill n1 n1', 'USAGE'],
    ['kill n1 all', 'USAGE'],
    ['stop n1 n2', 'NOT_RUNNING'],
    ['start n2 n1', 'ALREADY'],
  ] as const)
    it(`changes no node if \`${line}\` fails with ${code}`, async () => {
      const supervisor = new FakeSupervisor();
      supervisor.updateNode('n2', { state: 'killed', pid: null });
      const { reply, requests } = await run(line, supervisor);
      expect([reply.error?.code, reply.error?.definite, requests]).to.deep.equal([code, true, []]);
    });

  it('has all its nodes as the targets of a drill step', () => {
    expect(listTargets(parseCommand('pause n1 n2'))).to.deep.equal(['n1', 'n2']);
  });
});
