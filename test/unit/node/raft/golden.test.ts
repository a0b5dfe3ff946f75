/**
 * Runs the scripts in test/golden/raft against the Raft core and compares their traces. `UPDATE=1` rewrites the traces.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../../mutations/project-files.js';
import { runScript } from '../../../support/raft/golden/script.js';

describe('Raft golden traces', () => {
  const directory = join(projectRoot(), 'test/golden/raft');
  const names = readdirSync(directory).filter((name) => name.endsWith('.txt'));

  for (const name of names)
    it(name.replace('.txt', '').replaceAll('-', ' '), () => {
      const file = join(directory, name);
      const script = readFileSync(file, 'utf8');
      const actual = runScript(script);
      if (process.env['UPDATE'] === '1') writeFileSync(file, actual);
      else expect(actual).to.equal(script);
    });

  it("regenerates a script's trace if its output is missing or wrong", () => {
    const script = readFileSync(join(directory, names[0] ?? ''), 'utf8');
    const commandsOnly = script.replaceAll(/^ {4}.*\n/gm, '');
    expect(runScript(commandsOnly), 'missing output is added').to.equal(script);
    expect(runScript(script.replace(/^ {4}\w/m, '    ?')), 'wrong output is corrected').to.equal(script);
  });
});
