/** Keeps tests from reaching internals through casts, which hide a renamed or removed member from the compiler. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';

const DOUBLE_CAST = /\bas\s+(?:unknown|never|any)\s+as\b/g;

function findDoubleCastLines(source: string): number[] {
  return [...source.matchAll(DOUBLE_CAST)].map(({ index }) => source.slice(0, index).split('\n').length);
}

describe('double casts', () => {
  it('are found by their line number, also across a line break', () => {
    const cast = (...words: string[]) => ['value', ...words].join(' as ');
    const lines = [cast('T'), cast('unknown', 'T'), cast('never'), cast('never\n', 'T')];
    expect(findDoubleCastLines(lines.join(';\n'))).to.deep.equal([2, 4]);
  });

  it('are absent from the tests', () => {
    const directory = join(projectRoot(), 'test');
    const files = readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((path) => /\.tsx?$/.test(path));
    expect(files).to.include('support/stub.ts');
    const casts = files.flatMap((path) =>
      findDoubleCastLines(readFileSync(join(directory, path), 'utf8')).map((line) => `test/${path}:${line}`),
    );
    expect(casts, `use test/support/stub.ts instead of the casts at ${casts.join(', ')}`).to.deep.equal([]);
  });
});
