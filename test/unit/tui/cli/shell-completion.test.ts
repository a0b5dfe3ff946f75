/** Tests `concord completion` by running the generated script in bash. */
import { execFileSync } from 'node:child_process';
import { expect } from 'chai';
import { Command } from 'commander';
import { generateCompletionScript, SHELLS } from '../../../../tui/cli/completion.js';
import { PassthroughCommand } from '../../../../tui/cli/program.js';
import { addGlobalOptions } from '../../../../tui/config/global-options.js';
import { createDrillCommand } from '../../../../tui/tools/drill/options.js';

describe('shell completion script', () => {
  const program = addGlobalOptions(new Command('concord'));
  for (const commandName of ['enqueue', 'queue', 'remove', 'exit'])
    program.addCommand(new PassthroughCommand(commandName, `${commandName}!`, () => ''));
  program.addCommand(createDrillCommand());

  /** Returns bash's completions for the last of these arguments. */
  function complete(...args: string[]): string[] {
    const typed = args.map((arg) => `'${arg}'`).join(' ');
    const line = `COMP_WORDS=(concord ${typed}); COMP_CWORD=${args.length}; _concord; echo "\${COMPREPLY[@]}"`;
    const script = `${generateCompletionScript('bash', program)}\n${line}`;
    return execFileSync('bash', ['-c', script], { encoding: 'utf8' }).trim().split(' ');
  }

  it('completes commands, their choices and their flags', () => {
    expect(complete('en')).to.deep.equal(['enqueue']);
    expect(complete('queue', 'jobs', 'pa')).to.deep.equal(['pause']);
    expect(complete('remove', 'n4', '--fo')).to.deep.equal(['--force']);
    expect(complete('drill', '--ju')).to.deep.equal(['--junit']);
  });

  it('completes global options and skips their values', () => {
    expect(complete('--conn')).to.deep.equal(['--connect']);
    expect(complete('enqueue', '--conn')).to.deep.equal(['--connect']);
    // This is how bash splits `--connect a:1,b:2 queue jobs pa`.
    expect(complete('--connect', 'a', ':', '1,b', ':', '2', 'queue', 'jobs', 'pa')).to.deep.equal(['pause']);
  });

  it('offers --yes only for destructive commands', () => {
    expect(complete('remove', '--y')).to.deep.equal(['--yes']);
    expect(complete('enqueue', '--y')).to.deep.equal(['']);
  });

  it('is generated for every supported shell, with descriptions quoted', () => {
    program.addCommand(new Command('odd').description("it's"));
    for (const shell of SHELLS) expect(generateCompletionScript(shell, program)).to.include('enqueue');
    expect(generateCompletionScript('fish', program)).to.include(`-a odd -d 'it'\\''s'`);
  });
});
