/** A generated reference consists of an index, such as `api.md`, and a directory of the same name with its pages. */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';

const PAGE_WORDS_MAX = 8000;

export interface Reference {
  readonly index: string;
  /** The text of each page, by file name. */
  readonly pages: ReadonlyMap<string, string>;
}

export function toFileName(title: string): string {
  return `${title.toLowerCase().replace(/\W+/g, '-')}.md`;
}

export function joinBlocks(blocks: readonly string[]): string {
  return `${blocks.filter((block) => block !== '').join('\n\n')}\n`;
}

export function readReference(directory: string): Reference {
  const names = readdirSync(directory).filter((name) => name.endsWith('.md'));
  return {
    index: readFileSync(`${directory}.md`, 'utf8'),
    pages: new Map(names.map((name) => [name, readFileSync(join(directory, name), 'utf8')])),
  };
}

/** Also deletes the pages that the reference no longer has. */
export function writeReference(directory: string, { index, pages }: Reference): void {
  mkdirSync(directory, { recursive: true });
  writeFileSync(`${directory}.md`, index);
  for (const [name, text] of pages) writeFileSync(join(directory, name), text);
  for (const name of readReference(directory).pages.keys()) if (!pages.has(name)) rmSync(join(directory, name));
}

/** Fails if a page on disk is outdated, missing, left over or too long. */
export function expectReference(directory: string, expected: Reference): void {
  const { index, pages } = readReference(directory);
  const outdated = (path: string) => `${path} is outdated; run \`npm run golden\``;
  expect([...pages.keys()], outdated(directory)).to.have.members([...expected.pages.keys()]);
  expect(index, outdated(`${directory}.md`)).to.equal(expected.index);
  for (const [name, text] of pages) {
    expect(text, outdated(name)).to.equal(expected.pages.get(name));
    expect(text.split(/\s+/).length, `${name} has too many words; split the page`).to.be.at.most(PAGE_WORDS_MAX);
  }
}
