/** Keeps the client from reading a result by counting commas, which hides a wrong position from its reader. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';

const DIRECTORIES = ['protocol/client', 'tui'];
const COMMENT_OR_STRING = /^\s*(?:\/\/|\/?\*).*|'(?:[^'\\\n]|\\.)*'/gm;
const SKIPPED_POSITION = /(?<!\/)\[\s*,|,\s*,/g;
/** A callback or loop that takes the value of a `[key, value]` entry. */
const ENTRY_VALUE = /(?:\(|, |for (?:await )?\(const )\[, (?:\w+|\{[^{}]*\})\](?=[,)]| of )/g;
/** The groups of a match and the parts of a text have no declaration. */
const TEXT_PARTS = /\[[^;[\]]*\] =[^;]*?\.(?:exec|split)\(/g;

function findSkippingLines(source: string): number[] {
  const keepLineBreaks = (text: string) => text.replace(/[^\n]+/g, 'x');
  const code = [COMMENT_OR_STRING, ENTRY_VALUE, TEXT_PARTS].reduce(
    (rest, allowed) => rest.replace(allowed, keepLineBreaks),
    source,
  );
  return [...new Set([...code.matchAll(SKIPPED_POSITION)].map(({ index }) => code.slice(0, index).split('\n').length))];
}

describe('skipped positions', () => {
  it('are found in declarations, assignments and parameters', () => {
    const lines = [
      'const [, , left_ms = 0] = line ?? [];',
      'const [, held] = receipt.value;',
      '[, cursor] = page;',
      'jobs.map(([id, , delivery]) => delivery);',
      'const [\n  ,\n  size,\n] = row;',
    ];
    expect(findSkippingLines(lines.join('\n'))).to.deep.equal([1, 2, 3, 4, 5]);
  });

  it('are allowed for the value of an entry and the parts of a text', () => {
    const lines = [
      'entries.sort(([, a], [, b]) => b - a);',
      'for (const [, { size }] of files) total += size;',
      "const [, name = ''] = /^(\\w+)/.exec(text) ?? [];",
    ];
    expect(findSkippingLines(lines.join('\n'))).to.deep.equal([]);
  });

  it('are absent from the client library and the terminal', () => {
    const files = DIRECTORIES.flatMap((directory) =>
      readdirSync(join(projectRoot(), directory), { recursive: true, encoding: 'utf8' })
        .filter((path) => path.endsWith('.ts'))
        .map((path) => join(directory, path)),
    );
    expect(files).to.include('protocol/client/cluster.ts');
    const places = files.flatMap((path) =>
      findSkippingLines(readFileSync(join(projectRoot(), path), 'utf8')).map((line) => `${path}:${line}`),
    );
    expect(places, `declare the tuple with params(), and use its toFields at ${places.join(', ')}`).to.deep.equal([]);
  });
});
