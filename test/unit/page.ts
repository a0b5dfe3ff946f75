/** Pages of the project with parts that the code writes, between `<!-- generated: name -->` and `<!-- end -->`. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { projectRoot } from '../mutations/source.js';

/** A page as it stands. With UPDATE=1 its part `name` is written anew first. */
export function readGeneratedPage(path: string, name: string, text: string): string {
  const file = join(projectRoot(), path);
  const page = readFileSync(file, 'utf8');
  if (process.env['UPDATE'] === '1') writeFileSync(file, replaceSection(page, name, text));
  return readFileSync(file, 'utf8');
}

/** The page with `text` as its part `name`. @throws Error when it has none */
export function replaceSection(page: string, name: string, text: string): string {
  const begin = `<!-- generated: ${name} -->`;
  const start = page.indexOf(begin) + begin.length;
  const end = page.indexOf('<!-- end -->', start);
  if (!page.includes(begin) || end < 0) throw new Error(`the page has no generated section ${name}`);
  return `${page.slice(0, start)}\n${text}\n${page.slice(end)}`;
}

/** The code in the two columns of the table on a page, step by step. */
export function readCodeColumns(path: string): (readonly [string, string])[] {
  const page = readFileSync(join(projectRoot(), path), 'utf8');
  const table = page.slice(page.indexOf('<table>'), page.indexOf('</table>'));
  return [...table.matchAll(/<tr><td>\n\n```js\n(.*?)\n```\n\n<\/td><td>\n\n```js\n(.*?)\n```/gs)].map(
    ([, left = '', right = '']) => [left, right],
  );
}
