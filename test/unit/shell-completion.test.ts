/** `concord completion`: bash itself completes lines with what it prints. */
import { execFileSync } from 'node:child_process';
import { expect } from 'chai';
import { Command } from 'commander';
import { createDrillCommand } from '../../tui/drill/options.js';
import { addGlobalOptions } from '../../tui/options.js';
import { generateCompletionScript, SHELLS } from '../../tui/shell/completion.js';
import { PassthroughCommand } from '../../tui/shell/program.js';

describe('shell completion script', () => {
  const program = addGlobalOptions(new Command('concord'));
  for (const word of ['enqueue', 'queue', 'remove', 'exit'])
    program.addCommand(new PassthroughCommand(word, `${word}!`, () => ''));
  program.addCommand(createDrillCommand());

  /** What bash makes of these words, the last of them being typed. */
  function completed(...words: string[]): string[] {
    const typed = words.map((word) => `'${word}'`).join(' ');
    const line = `COMP_WORDS=(concord ${typed}); COMP_CWORD=${words.length}; _concord; echo "\${COMPREPLY[@]}"`;
    const script = `${generateCompletionScript('bash', program)}\n${line}`;
    return execFileSync('bash', ['-c', script], { encoding: 'utf8' }).trim().split(' ');
  }

  it('completes commands, their choices and their flags', () => {
    expect(completed('en')).to.deep.equal(['enqueue']);
    expect(completed('queue', 'jobs', 'pa')).to.deep.equal(['pause']);
    expect(completed('remove', 'n4', '--fo')).to.deep.equal(['--force']);
    expect(completed('drill', '--ju')).to.deep.equal(['--junit']);
  });

  it('completes global options and skips their values', () => {
    expect(completed('--conn')).to.deep.equal(['--connect']);
    expect(completed('enqueue', '--conn')).to.deep.equal(['--connect']);
    // So bash takes `--connect a:1,b:2 queue jobs pa` apart.
    expect(completed('--connect', 'a', ':', '1,b', ':', '2', 'queue', 'jobs', 'pa')).to.deep.equal(['pause']);
  });

  it('offers --yes only for destructive commands', () => {
    expect(completed('remove', '--y')).to.deep.equal(['--yes']);
    expect(completed('enqueue', '--y')).to.deep.equal(['']);
  });

  it('is generated for every supported shell, with descriptions quoted', () => {
    program.addCommand(new Command('odd').description("it's"));
    for (const shell of SHELLS) expect(generateCompletionScript(shell, program)).to.include('enqueue');
    expect(generateCompletionScript('fish', program)).to.include(`-a odd -d 'it'\\''s'`);
  });
});
