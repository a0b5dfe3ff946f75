/**
 * Tests the --fence flag (a lock's fencing token): commands that a Raft group serves send it, and all others reject it.
 */
import { expect } from 'chai';
import { toExecLines } from '../../../../../tui/cli/program.js';
import { listCommands } from '../../../../../tui/commands/parser/command-lookup.js';
import { joinShellArguments, parseCommand } from '../../../../../tui/commands/parser/index.js';
import { isPrefixCommand } from '../../../../../tui/commands/parser/prefix-commands.js';
import { executeLine } from '../../../../../tui/commands/runtime/execute.js';
import { failureOf } from '../../../../support/failure.js';
import { createQueueCluster, runBatchText } from '../../../../support/tui/batch-harness.js';
import { createCommandContext, type FakeCluster, type RecordedRequest } from '../../../../support/tui/command-fakes.js';

const fencesSentTo = ({ requests }: FakeCluster) =>
  requests.map(({ name, options }: RecordedRequest) => [name, options?.fence]);

/** Executes a command line and returns its reply. */
const runOnCluster = (cluster: FakeCluster, line: string) =>
  executeLine(line, createCommandContext(cluster), new AbortController().signal);

describe('--fence flag', () => {
  it('parses "lock:token" in every flag syntax', () => {
    const fence = { lock: 'build', token: 118 };
    for (const line of ['size --fence build:118', 'size --fence=build:118', 'size() --fence "build:118" @n2'])
      expect(parseCommand(line).flags, line).to.deep.equal({ fence });
    expect(parseCommand('enqueue 5 --fence a:b:7').flags).to.deep.equal({ fence: { lock: 'a:b', token: 7 } });
  });

  it('rejects a malformed fence with USAGE and its position', () => {
    for (const fence of ['build', 'build:', ':118', 'build:x', 'build:0', 'build:1.5', '{a:1}', '""']) {
      const { code, details } = failureOf(() => parseCommand(`size --fence ${fence}`));
      expect([code, details['position']], fence).to.deep.equal(['USAGE', 13]);
    }
    expect(failureOf(() => parseCommand('size --fence')).code).to.equal('USAGE');
  });

  it('is accepted by every command that a Raft group serves, and rejected with an explanation by all others', () => {
    let acceptedCount = 0;
    for (const [name, command] of listCommands()) {
      // Skip prefix commands, because the command that follows the prefix decides whether --fence is supported.
      if (isPrefixCommand(command)) continue;
      // Remove a trailing @node, which must be the last token.
      for (const example of command.examples.map((item) => item.replace(/ @n\d$/, ''))) {
        const line = `${example} --fence build:118`;
        if (command.supportsFence === true) {
          expect(parseCommand(line).flags, line).to.deep.include({ fence: { lock: 'build', token: 118 } });
          acceptedCount++;
        } else {
          const { code, message, details } = failureOf(() => parseCommand(line));
          expect([name, code, details['position']]).to.deep.equal([name, 'USAGE', example.length + 1]);
          expect(message, line).to.equal('this command does not support --fence');
        }
      }
    }
    expect(acceptedCount).to.be.above(5);
    for (const name of ['status', 'nodes', 'log', 'metrics', 'transfer', 'kill', 'partition', 'use', 'help'])
      expect(listCommands().find(([item]) => item === name)?.[1].supportsFence, name).to.equal(undefined);
  });

  it('is sent with the requests of queue commands only if it is given', async () => {
    const cluster = createQueueCluster();
    for (const line of ['enqueue 5', 'size', 'dequeue']) {
      expect(await runOnCluster(cluster, `${line} --fence build:118 --timeout 1s`)).to.include({ ok: true });
      expect(await runOnCluster(cluster, line)).to.include({ ok: true });
    }
    expect(fencesSentTo(cluster)).to.deep.equal([
      ['queue.enqueue', 'build:118'],
      ['queue.enqueue', undefined],
      ['queue.size', 'build:118'],
      ['queue.size', undefined],
      ['queue.dequeue', 'build:118'],
      ['queue.dequeue', undefined],
    ]);
  });

  it('is rejected by `status` before any request is sent', async () => {
    const cluster = createQueueCluster();
    const { ok, error } = await runOnCluster(cluster, 'status --fence build:118');
    expect(ok).to.equal(false);
    expect(error).to.include({ code: 'USAGE', definite: true });
    expect(cluster.requests).to.be.empty;
  });

  it('is passed through shell arguments unchanged', () => {
    for (const args of [
      ['enqueue', '5', '--fence', 'build:118'],
      ['enqueue', '5', '--fence=build:118'],
      ['size', '--fence', 'my lock:118'],
    ]) {
      const { flags } = parseCommand(joinShellArguments(args));
      expect(flags).to.deep.equal({
        fence: { lock: args.at(-1)?.startsWith('my') ? 'my lock' : 'build', token: 118 },
      });
      expect(toExecLines(args)).to.deep.equal([joinShellArguments(args)]);
    }
  });

  it('accepts batch file variables for the lock, the token or the whole fence', async () => {
    const cluster = createQueueCluster();
    const { totals, lines } = await runBatchText(
      [
        'version: 1',
        'vars: {lock: build, known: "build:117"}',
        'steps:',
        '  - {run: enqueue("build:119"), expect: {field: result.id, equals: 1}, capture: {token: result.id}}',
        '  - {run: dequeue, capture: {fence: result}}',
        `  - "size --fence build:\${token}"`,
        `  - "size --fence \${lock}:\${token}"`,
        `  - "size --fence \${known}"`,
        `  - "size --fence \${fence}"`,
        '',
      ].join('\n'),
      { cluster },
    );
    expect(totals, lines.join('\n')).to.include({ held: 6, code: 0 });
    expect(fencesSentTo(cluster).slice(2)).to.deep.equal([
      ['queue.size', 'build:1'],
      ['queue.size', 'build:1'],
      ['queue.size', 'build:117'],
      ['queue.size', 'build:119'],
    ]);
  });
});
