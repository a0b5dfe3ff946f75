/** The scripts in test/golden/raft: what the core does in the situations that matter, word for word. UPDATE=1 writes what it does now. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../mutations/source.js';
import { perform } from './golden/script.js';

describe('Raft golden traces', () => {
  const folder = join(projectRoot(), 'test/golden/raft');
  const names = readdirSync(folder).filter((name) => name.endsWith('.txt'));

  for (const name of names)
    it(name.replace('.txt', '').replaceAll('-', ' '), () => {
      const file = join(folder, name);
      const script = readFileSync(file, 'utf8');
      const now = perform(script);
      if (process.env['UPDATE'] === '1') writeFileSync(file, now);
      else expect(now).to.equal(script);
    });

  it("regenerates a script's trace if its output is missing or wrong", () => {
    const script = readFileSync(join(folder, names[0] ?? ''), 'utf8');
    const bare = script.replaceAll(/^ {4}.*\n/gm, '');
    expect(perform(bare), 'missing output is added').to.equal(script);
    expect(perform(script.replace(/^ {4}\w/m, '    ?')), 'wrong output is corrected').to.equal(script);
  });
});
