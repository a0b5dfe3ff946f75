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
    ['pause n1 n2', 'NOT_RUNNING'],
    ['start n3 n1', 'ALREADY'],
  ] as const)
    it(`changes no node if \`${line}\` fails with ${code}`, async () => {
      const supervisor = new FakeSupervisor();
      supervisor.updateNode('n2', { state: 'killed', pid: null });
      const { reply, requests } = await run(line, supervisor);
      expect([reply.error?.code, reply.error?.definite, requests]).to.deep.equal([code, true, []]);
    });

  function supervisorWith(states: Readonly<Record<string, 'killed' | 'paused'>>): FakeSupervisor {
    const supervisor = new FakeSupervisor();
    for (const [id, state] of Object.entries(states))
      supervisor.updateNode(id, state === 'killed' ? { state, pid: null } : { state });
    return supervisor;
  }

  for (const [line, state, request, note] of [
    ['start n1 n2', 'killed', 'start n2', 'n1 was already running'],
    ['kill n2 n3', 'killed', 'kill n3', 'n2 was already down'],
    ['stop n2 n3', 'killed', 'stop n3', 'n2 was already down'],
    ['pause n1 n2', 'paused', 'pause n1', 'n2 was already paused'],
    ['resume n1 n2', 'paused', 'resume n2', 'n1 was already running'],
  ] as const)
    it(`changes only the node that needs it for \`${line}\` while n2 is ${state}`, async () => {
      const { reply, requests } = await run(line, supervisorWith({ n2: state }));
      expect([reply.error, requests, reply.notes]).to.deep.equal([null, [request], [note]]);
    });

  for (const [line, hint] of [
    ['start n1 n2', 'Run `resume n1` and `start n2`.'],
    ['resume n1 n2', 'Run `start n2` and `resume n1`.'],
    ['pause n2 n3', 'Run `start n2` first, or only `pause n3`.'],
  ] as const)
    it(`changes no node and names the right commands if \`${line}\` cannot change one node`, async () => {
      const { reply, requests } = await run(line, supervisorWith({ n1: 'paused', n2: 'killed' }));
      expect([reply.error?.code, reply.error?.hint, requests]).to.deep.equal(['NOT_RUNNING', hint, []]);
    });

  it('suggests `resume` for `start` of one paused node, as for several', async () => {
    const { reply, requests } = await run('start n1', supervisorWith({ n1: 'paused' }));
    expect([reply.error?.code, reply.error?.hint, requests]).to.deep.equal(['ALREADY', 'Run `resume n1`.', []]);
  });

  it('suggests no start if all nodes to kill are already down', async () => {
    const { reply } = await run('kill n1 n2', supervisorWith({ n1: 'killed', n2: 'killed' }));
    expect(reply.error).to.include({ code: 'NOT_RUNNING', hint: 'No action is needed.' });
  });

  for (const line of ['pause n1,n2', 'pause n1, n2'])
    it(`suggests spaces between the nodes of \`${line}\``, async () => {
      expect((await run(line)).reply.error?.hint).to.equal('Separate the nodes with spaces: `pause n1 n2`.');
    });

  it('has all its nodes as the targets of a drill step', () => {
    expect(listTargets(parseCommand('pause n1 n2'))).to.deep.equal(['n1', 'n2']);
  });
});
