import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { expectReference, writeReference } from '../../support/docs/reference-pages.js';

describe('the check of a generated reference', () => {
  const reference = { index: 'index', pages: new Map([['queues.md', 'queues']]) };
  let root = '';
  let directory = '';

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'concord-reference-'));
    directory = join(root, 'api');
    writeReference(directory, reference);
  });
  afterEach(() => rmSync(root, { recursive: true }));

  for (const [fault, inject] of Object.entries({
    'an outdated index': () => writeFileSync(`${directory}.md`, 'old'),
    'an outdated page': () => writeFileSync(join(directory, 'queues.md'), 'old'),
    'a leftover page': () => writeFileSync(join(directory, 'old.md'), 'old'),
    'a missing page': () => rmSync(join(directory, 'queues.md')),
  }))
    it(`fails on ${fault} until the reference is regenerated`, () => {
      inject();
      expect(() => expectReference(directory, reference)).to.throw('is outdated');
      writeReference(directory, reference);
      expectReference(directory, reference);
    });

  it('fails on a page of 10,000 words', () => {
    const long = { ...reference, pages: new Map([['queues.md', 'word '.repeat(10_000)]]) };
    writeReference(directory, long);
    expect(() => expectReference(directory, long)).to.throw('too many words');
  });
});
