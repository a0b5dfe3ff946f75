/** Tests `tail` on log files in a temporary directory. */
import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { executeLine } from '../../../../tui/commands/runtime/execute.js';
import type { CommandContext } from '../../../../tui/connection/command-call.js';
import type { Supervisor } from '../../../../tui/supervisor/types.js';
import { stub } from '../../../support/stub.js';
import { createCommandContext, FakeCluster } from '../../../support/tui/command-fakes.js';
import { localNode } from '../../../support/tui/fake-cluster.js';

describe('tail', () => {
  let directory: string;
  const logOf = (id: string) => join(directory, id, 'node.log');
  const entry = (second: number, msg: string) =>
    `${JSON.stringify({ level: 30, time: new Date(second * 1000).toISOString(), msg })}\n`;
  const tail = (line: string, overrides: Partial<CommandContext> = {}, signal = new AbortController().signal) => {
    const nodes = ['n1', 'n2'].map((id) => ({ ...localNode(id), data: join(directory, id) }));
    const supervisor = async () => stub<Supervisor>({ nodes, watch: () => () => {} });
    return executeLine(line, { ...createCommandContext(new FakeCluster()), supervisor, ...overrides }, signal);
  };

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-logs-'));
    for (const id of ['n1', 'n2']) mkdirSync(join(directory, id));
    writeFileSync(logOf('n1'), entry(1, 'first') + entry(3, 'third'));
    writeFileSync(logOf('n2'), entry(2, 'second'));
  });

  afterEach(() => rmSync(directory, { recursive: true }));

  it('returns the latest lines in order of time if it cannot print them', async () => {
    const texts = async (line: string) =>
      ((await tail(line)).result as { lines: { text: string }[] }).lines.map(({ text }) => text);
    expect(await texts('tail')).to.deep.equal(['first', 'second', 'third']);
    expect(await texts('tail n2')).to.deep.equal(['second']);
  });

  it('follows a rotation to a file that is already longer than the old one, until it is cancelled', async () => {
    const controller = new AbortController();
    const printed: string[] = [];
    const printLine = async (text: string) => {
      if (printed.push(text.slice(9)) === 1) {
        renameSync(logOf('n2'), `${logOf('n2')}.1`);
        writeFileSync(logOf('n2'), entry(4, 'after the rotation') + entry(5, 'last'));
      }
      if (text.endsWith('last')) controller.abort();
      return true;
    };
    const { error } = await tail('tail n2', { printLine }, controller.signal);
    expect([...printed, error?.code]).to.deep.equal(['n2 second', 'n2 after the rotation', 'n2 last', 'CANCELLED']);
  });

  it('says where the logs of a remote cluster are', async () => {
    expect((await tail('tail', { supervisor: async () => null })).error?.message).to.include("on a node's machine");
  });

  it('rejects an unknown node', async () => {
    expect((await tail('tail n7')).error?.code).to.equal('UNKNOWN_NODE');
  });
});
