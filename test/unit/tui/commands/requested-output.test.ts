/** Tests `--json` and `--raw` at the prompt of the TUI. */
import { expect } from 'chai';
import { parseCommand } from '../../../../tui/commands/parser/parse.js';
import { errorReply, successReply } from '../../../../tui/commands/runtime/execute.js';
import { formatRequestedOutput } from '../../../../tui/commands/runtime/render.js';

describe('the output that a flag requests at the prompt', () => {
  const format = (line: string, result: unknown) =>
    formatRequestedOutput({ ...successReply(line, { result }, 1), parsed: parseCommand(line) });

  it('is the JSON reply with --json, also for an error', () => {
    expect(JSON.parse(format('size --json', 5)?.[0] ?? '')).to.include({ ok: true, result: 5 });
    const failure = { ...errorReply('size --json', new Error('x'), 1), parsed: parseCommand('size --json') };
    expect(JSON.parse(formatRequestedOutput(failure)?.[0] ?? '')).to.include({ ok: false });
  });

  it('is the unquoted value with --raw, and the usual reply without a flag', () => {
    expect([format('read k --raw', 'a b\nc'), format('read k', 'a')]).to.deep.equal([['a b', 'c'], null]);
  });
});
